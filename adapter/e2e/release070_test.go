package e2e

import (
	"encoding/json"
	"errors"
	"net/http"
	"strings"
	"testing"

	"herringbone/internal/tier"
)

// This file tests the store that release 0.7.0 wrote. testdata/released/README.md describes it.

const release070 = "4336c93c"

// store070 is a node that runs on the release's store, and what the release returned.
type store070 struct {
	node *runningNode

	Config string
	Tokens map[string]string // For "operator" and for each tenant.
	// Responses stay the same even if compaction splits the year or downsamples the second source.
	Responses []releasedResponse
	// StoredResponses list the files, and the raw and downsampled rows of each source. Compaction may change them.
	StoredResponses []releasedResponse
}

func TestRelease070(t *testing.T) {
	tier.In(t, tier.Short)
	t.Parallel()
	for name, prepare := range waysToOpen(release070) {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			var s store070
			if err := json.Unmarshal(unzip(t, release070+"/expected.json.gz"), &s); err != nil || len(s.Responses) == 0 || len(s.StoredResponses) == 0 {
				t.Fatalf("the fixture has %d and %d responses, error %v", len(s.Responses), len(s.StoredResponses), err)
			}
			s.node = newNode(t, strings.Replace(s.Config, "compaction: {", "compaction: {enabled: false, ", 1))
			prepare(t, s.node.dir)
			s.node.startReady()
			s.node.checkResponses(t, s.StoredResponses)
			s.node.checkResponses(t, s.Responses)
			s.checkBlockedQueries(t)

			t.Log("compacting")
			s.node.process.stop()
			s.node.configure(func(string) string { return s.Config })
			s.node.startReady()
			s.node.withToken(s.Tokens["operator"]).mustDo(http.MethodPost, "/-/compact", "", "")
			s.node.checkResponses(t, s.Responses)
			s.checkBlockedQueries(t)
			s.node.process.stop()
			s.node.fsck()
		})
	}
}

// checkBlockedQueries checks that both entries block their queries, and no others.
func (s store070) checkBlockedQueries(t *testing.T) {
	t.Helper()
	const expensive, cheap = "/api/v1/query?query=expensive_total", "/api/v1/query?query=cheap"
	wantBlocked := func(client *server, path, reason string) {
		t.Helper()
		_, err := client.get(path)
		if rejected, ok := errors.AsType[*answerError](err); !ok || rejected.status != http.StatusUnprocessableEntity || !strings.Contains(string(rejected.body), reason) {
			t.Errorf("%s: error %v, want status 422 with %q", path, err, reason)
		}
	}
	tenant := s.node.withToken(s.Tokens["blocked"])
	wantBlocked(tenant, expensive, "Use the recording rule")
	s.node.withToken(s.Tokens["year"]).mustDo(http.MethodGet, expensive, "", "")

	dashboard := tenant.withHeader("X-Dashboard-Uid", "pods")
	wantBlocked(dashboard.withHeader("X-Panel-Id", "7"), cheap, "This panel is too expensive")
	dashboard.withHeader("X-Panel-Id", "8").mustDo(http.MethodGet, cheap, "", "")
}
