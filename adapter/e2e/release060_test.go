package e2e

import (
	"encoding/json"
	"fmt"
	"net/http"
	"strings"
	"testing"
	"time"

	"github.com/google/go-cmp/cmp"
	"github.com/google/go-cmp/cmp/cmpopts"

	"herringbone/internal/tier"
)

// This file tests the store that release 0.6.0 wrote. testdata/released/README.md describes it.

const release060 = "fe4d3734"

// store060 is a node that runs on the release's store, and what the release returned.
type store060 struct {
	node *runningNode

	// AcceptedConfig is the configuration without the two pending changes, and Config is the one with them.
	AcceptedConfig, Config string
	Tokens                 map[string]string // For "operator" and for each tenant.
	Pending                []pendingRetention
	// Responses were returned with Config, and AcceptedResponses with AcceptedConfig.
	Responses, AcceptedResponses []releasedResponse
}

type pendingRetention struct {
	ID, Tenant, State string
	Deadline          string `json:"applies_at"`
}

func TestRelease060(t *testing.T) {
	tier.In(t, tier.Short)
	t.Parallel()
	for name, prepare := range waysToOpen(release060) {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			var s store060
			if err := json.Unmarshal(unzip(t, release060+"/expected.json.gz"), &s); err != nil || len(s.Pending) != 2 || len(s.Responses) == 0 {
				t.Fatalf("the fixture has %d changes and %d responses, error %v", len(s.Pending), len(s.Responses), err)
			}
			s.node = newNode(t, s.Config)
			prepare(t, s.node.dir)
			s.node.startReady()
			operator := s.node.withToken(s.Tokens["operator"])

			// This runs retention, and applies nothing because one change is held.
			await(t, "a retention run", time.Minute, func() error {
				return wantStatus(operator, http.MethodPost, "/-/expire", http.StatusConflict)
			})
			s.awaitPending(t, s.Pending, name != "backup") // A restore restarts the wait.
			s.node.checkResponses(t, s.Responses)
			operator.mustDo(http.MethodPost, "/-/flush", "", "")
			operator.mustDo(http.MethodPost, "/-/compact", "", "")
			s.node.checkResponses(t, s.Responses)

			t.Log("undoing both changes")
			s.node.configure(func(string) string { return s.AcceptedConfig })
			operator.mustDo(http.MethodPost, "/-/reload", "", "")
			s.awaitPending(t, nil, false)
			s.node.checkResponses(t, s.AcceptedResponses)

			s.checkTeamLimit(t)
			s.node.process.stop()
			s.node.fsck()
		})
	}
}

func (n *runningNode) checkResponses(t *testing.T, responses []releasedResponse) {
	t.Helper()
	for _, want := range responses {
		body, ok := want.request(t, n)
		if !ok {
			continue
		}
		if diff := want.diff(t, body); diff != "" {
			t.Errorf("%s (-released +now):\n%.3000s", want.Path, diff)
		}
	}
}

func (s store060) awaitPending(t *testing.T, want []pendingRetention, sameDeadline bool) {
	t.Helper()
	options := cmp.Options{cmpopts.EquateEmpty()}
	if !sameDeadline {
		options = append(options, cmpopts.IgnoreFields(pendingRetention{}, "Deadline"))
	}
	await(t, "the pending changes", time.Minute, func() error {
		var status struct {
			Data struct {
				Pending []pendingRetention `json:"pending_changes"`
			}
		}
		text := s.node.withToken(s.Tokens["operator"]).mustDo(http.MethodGet, "/api/v1/status/compactor", "", "")
		if err := json.Unmarshal([]byte(text), &status); err != nil {
			return err
		}
		if diff := cmp.Diff(want, status.Data.Pending, options); diff != "" {
			return fmt.Errorf("-want +got:\n%s", diff)
		}
		return nil
	})
}

// checkTeamLimit checks the default limit and its override, which are stored in the tenant's settings.
func (s store060) checkTeamLimit(t *testing.T) {
	t.Helper()
	tenant := s.node.withToken(s.Tokens["teams"])
	for team, limit := range map[string]int{"billing": 1, "shop": 2} {
		for pod := range limit {
			tenant.mustDo(http.MethodPost, "/write", "text/plain", fmt.Sprintf("live,namespace=%s,pod=%d value=1", team, pod))
		}
		_, err := tenant.do(http.MethodPost, "/write", "text/plain", fmt.Appendf(nil, "live,namespace=%s,pod=extra value=1", team))
		if err == nil || !strings.Contains(err.Error(), "active_series_per_team") {
			t.Errorf("series %d of the team %s: error %v", limit+1, team, err)
		}
	}
}
