package remote

import (
	"fmt"
	"net/http"
	"net/http/httptest"
	"strings"
	"testing"
	"testing/synctest"

	"herringbone/remote/election"
	"herringbone/remote/pipeline"
)

// sendAs writes one sample of a namespace with the token of a team, and returns the status.
func (n pairNode) sendAs(team, namespace, cluster, replica string) int {
	restrictTo(n.handler, "namespace", team)
	w := httptest.NewRecorder()
	line := fmt.Sprintf("up,namespace=%s,cluster=%s,__replica__=%s value=1", namespace, cluster, replica)
	n.ServeHTTP(w, httptest.NewRequest(http.MethodPost, "/write", strings.NewReader(line)))
	return w.Code
}

func TestTeamsHaveSeparateElections(t *testing.T) {
	for name, prefix := range map[string]string{"short selectors": "", "long selectors that differ at the end": strings.Repeat("x", 300)} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				b, shop, billing := newBallot(), prefix+"shop", prefix+"billing"
				n, other := newPairNode(t, b), newPairNode(t, b)
				wantStatus(t, "the series of another team", n.sendAs(billing, shop, "eu", "x"), 400)
				wantStatus(t, "the cluster name of another team", n.sendAs(billing, billing, "eu", "x"), 204)
				wantStatus(t, "an unrestricted writer", other.send(t, "eu", "y"), 204)
				wantStatus(t, "the team's first replica", n.sendAs(shop, shop, "eu", "a"), 204)
				other.sendAs(shop, shop, "eu", "b")
				for node, want := range map[*handler]float64{n.handler: 0, other.handler: 1} {
					if got := registered(t, node, "deduplicated_samples_total", ""); got != want {
						t.Errorf("%v samples deduplicated, want %v", got, want)
					}
				}
				if got := b.elected["default/eu"].Elected; got != "y" { // Earlier releases use this name too.
					t.Errorf("the election of the whole cluster has elected %q", got)
				}
			})
		})
	}
}

func TestTeamFailsOverDespiteRelabelling(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		n := newPairNode(t, newBallot())
		configure(t, n.opts.Pipeline, pipeline.Settings{HATracker: enabledHATracker(), RelabelRules: rules(t, "[{target_label: cluster, replacement: new}]")})
		restrictTo(n.handler, "cluster", "new")
		wantStatus(t, "the first replica", n.send(t, "old", "a"), 204)
		wantStatus(t, "the standby", n.send(t, "old", "b"), 202)
		n.untilElected(t, "old", "b")
	})
}

func TestTeamCannotUseUpTheClustersOfOthers(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		n := newPairNode(t, newBallot())
		unrestricted := n.opts.Filter
		clusters := make([]string, election.MaxClusters+1)
		for i := range clusters {
			clusters[i] = fmt.Sprint(i)
		}
		restrictTo(n.handler, "__name__", "up")
		wantStatus(t, "too many clusters", n.send(t, strings.Join(clusters, ","), "a"), 400)
		wantStatus(t, "another team", n.sendAs("shop", "shop", "eu", "a"), 204)
		n.opts.Filter = unrestricted
		wantStatus(t, "an unrestricted writer", n.send(t, "eu", "a"), 204)
	})
}
