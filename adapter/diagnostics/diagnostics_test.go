package diagnostics

import (
	"bytes"
	"context"
	"errors"
	"io"
	"log/slog"
	"maps"
	"net/http"
	"net/http/httptest"
	"regexp"
	"slices"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"herringbone/adapter/access"
	"herringbone/adapter/access/accesstest"
	"herringbone/remote/rejected"
	"herringbone/ring/member"
	"herringbone/storage/queries"
	"herringbone/storage/series"
)

// testCluster has the nodes a, b and c, in header mode. Clients call a, whose Peers it implements.
type testCluster struct {
	t       *testing.T
	nodes   map[string]*Service
	routes  *http.ServeMux
	hung    string
	listErr error
}

// operator is the tenant header of a caller who sees all tenants.
const operator = ""

func inCluster(t *testing.T, test func(*testing.T, *testCluster)) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		c := &testCluster{t: t, nodes: map[string]*Service{}, routes: http.NewServeMux()}
		for _, name := range []string{"a", "b", "c"} {
			c.nodes[name] = &Service{
				Node: name, Tracker: queries.NewTracker(), Rejected: rejected.NewList(slog.New(slog.DiscardHandler)),
				ConfirmDeletions: func(context.Context) error { return nil },
			}
		}
		a, auth := c.nodes["a"], &access.Authenticator{Configured: access.ByHeader}
		a.Peers = c
		auth.Connect(&accesstest.Store{})
		if err := auth.Read(t.Context()); err != nil {
			t.Fatal(err)
		}
		for path, h := range map[string]http.Handler{
			"/active": a.ActiveQueries(), "/top": a.TopQueries(), "/rejected": a.RejectedWrites(), "/cancel/{id}": a.CancelQuery(),
			"/elections": http.HandlerFunc(a.ServeElections),
		} {
			c.routes.Handle(path, auth.Guard(access.Requirement{Right: access.Read, OfAll: true}, h))
		}
		test(t, c)
	})
}

func (c *testCluster) List(context.Context) ([]member.Peer, error) {
	return []member.Peer{{Name: "b"}, {Name: "c"}}, c.listErr
}

func (c *testCluster) Send(ctx context.Context, to member.Peer, request []byte) (io.ReadCloser, error) {
	if to.Name == c.hung {
		<-ctx.Done()
		return nil, ctx.Err()
	}
	w := httptest.NewRecorder()
	c.nodes[to.Name].ServePeer(w, httptest.NewRequestWithContext(ctx, http.MethodPost, "/", bytes.NewReader(request)))
	if w.Code != http.StatusOK {
		return nil, errors.New(w.Body.String())
	}
	return io.NopCloser(w.Body), nil
}

// expect checks a response. Its body must match all patterns, except that it must not match one that starts with "!".
func (c *testCluster) expect(tenant, path string, code int, patterns ...string) {
	c.t.Helper()
	r, w := httptest.NewRequestWithContext(c.t.Context(), http.MethodGet, path, nil), httptest.NewRecorder()
	if tenant != operator {
		r.Header.Set(access.TenantHeader, tenant)
	}
	c.routes.ServeHTTP(w, r)
	violated := func(pattern string) bool {
		pattern, forbidden := strings.CutPrefix(pattern, "!")
		return regexp.MustCompile(pattern).Match(w.Body.Bytes()) == forbidden
	}
	if w.Code != code || slices.ContainsFunc(patterns, violated) {
		c.t.Errorf("%s for %q: %d %s\nwant %d %s", path, tenant, w.Code, w.Body, code, patterns)
	}
}

// begin starts a query of the tenant shop. header has names and values.
func (c *testCluster) begin(node, text string, header ...string) (ctx context.Context, q *queries.Running) {
	queries.WithClient(http.HandlerFunc(func(_ http.ResponseWriter, r *http.Request) {
		ctx, q = c.nodes[node].Tracker.Begin(r.Context(), queries.Query{Tenants: series.TenantSet{"shop"}, Kind: queries.PromQL, Text: text})
	})).ServeHTTP(nil, c.request(header...))
	return ctx, q
}

func (c *testCluster) request(header ...string) *http.Request {
	r := httptest.NewRequestWithContext(c.t.Context(), http.MethodPost, "/", nil)
	for pair := range slices.Chunk(header, 2) {
		r.Header.Add(pair[0], pair[1])
	}
	return r
}

func (c *testCluster) run(node, text string, took time.Duration, header ...string) {
	_, q := c.begin(node, text, header...)
	time.Sleep(took)
	q.End(nil)
}

func (c *testCluster) reject(node string, tenant series.Tenant, message string, header ...string) {
	time.Sleep(time.Second)
	from := rejected.SenderOf(c.request(header...))
	from.Tenant = tenant
	c.nodes[node].Rejected.Add(from, 400, series.Rejection{Reason: series.ReasonFuture, Count: 5, Example: message})
}

func TestRankingIsMergedBeforeItsLimit(t *testing.T) {
	inCluster(t, func(_ *testing.T, c *testCluster) {
		for _, node := range slices.Sorted(maps.Keys(c.nodes)) {
			c.run(node, "only_"+node, 3*time.Second, "X-Rule-Uid", "rule-"+node)
			c.run(node, "spread", 2*time.Second, "X-Dashboard-Uid", "pods", "X-Panel-Id", node)
		}
		c.expect("shop", "/top?limit=1", 200, "only_a", "!spread")
		c.expect("shop", "/top?limit=1&scope=cluster", 200, `"panel":"c".*"spread","count":3,"failed":0,"seconds":6,"longest_seconds":2`, "!only|warnings")
		c.expect("shop", "/top?limit=1&scope=cluster&by=longest", 200, "only_a")
		c.expect("shop", "/top?limit=1&scope=cluster&group=source", 200, `{"dashboard":"pods"},"count":3`)
		c.expect("shop", "/top?scope=cluster&group=panel", 200, `{"grafana_rule":"rule-b"},"count":1.*"panel":"b"},"count":1`)
		time.Sleep(30 * time.Minute)
		c.expect("shop", "/top?scope=cluster&window=10m", 200, `"queries":\[\]`)
	})
}

func TestForwardedForIsOnlyShown(t *testing.T) {
	inCluster(t, func(_ *testing.T, c *testCluster) {
		for i, node := range []string{"a", "c", "b", "b"} {
			header := []string{"X-Forwarded-For", strings.Repeat("x", 1000), "X-Forwarded-For", "198.51.100." + "0123"[i:i+1]}
			c.run(node, "up", time.Second, header...)
			c.reject(node, "shop", "from "+node, header...)
		}
		const latest = `"forwarded_for":"…x{86}, 198.51.100.3"`
		c.expect("shop", "/top?scope=cluster&group=source", 200, `"client":"192.0.2.1",`+latest+`},"count":4`)
		c.expect("shop", "/rejected?scope=cluster", 200, `"client":"192.0.2.1".*`+latest, `"from b"`,
			`"requests":4,"samples":20,"first":"[^"]*:02Z","last":"[^"]*:08Z","nodes":\["a","b","c"\]`)
		c.expect("shop", "/rejected", 200, `"requests":1,`, "!nodes")
	})
}

func TestEveryNodeAppliesTheViewer(t *testing.T) {
	inCluster(t, func(_ *testing.T, c *testCluster) {
		for node := range c.nodes {
			c.run(node, "secret", time.Second)
			c.begin(node, "secret")
			c.reject(node, "shop", "secret")
		}
		c.reject("b", "", "unauthenticated")
		for _, path := range []string{"/active", "/top", "/rejected"} {
			for _, scope := range []string{"", "?scope=cluster"} {
				c.expect("shop", path+scope, 200, "secret", "!unauthenticated")
				c.expect(operator, path+scope, 200, "secret", `"tenant":"shop"`)
				c.expect("billing", path+scope, 200, `:\[\]`, "!secret|unauthenticated")
			}
		}
		c.expect(operator, "/rejected?scope=cluster", 200, "unauthenticated")

		c.nodes["b"].ConfirmDeletions = func(context.Context) error { return errors.New("no catalog") }
		c.expect("shop", "/active?scope=cluster", 200, "node b is missing", "!@b")
		c.expect(operator, "/active?scope=cluster", 200, "@b")
	})
}

func TestCancelReachesOnlyItsNode(t *testing.T) {
	inCluster(t, func(t *testing.T, c *testCluster) {
		local, _ := c.begin("a", "local")
		time.Sleep(time.Second)
		remote, _ := c.begin("b", "remote")
		c.expect("shop", "/active", 200, `"id":1,`, "!remote|node")
		c.expect("shop", "/active?scope=cluster", 200, `"id":"1@a".*"id":"1@b".*"node":"b"`)
		for _, id := range []string{"1", "1@a", "1@b"} {
			c.expect("billing", "/cancel/"+id, 404)
		}
		for _, id := range []string{"2@b", "1@c", "1@unknown", "1@"} {
			c.expect("shop", "/cancel/"+id, 404)
		}
		if local.Err() != nil || remote.Err() != nil {
			t.Fatal("a failed request has cancelled a query")
		}
		c.expect("shop", "/cancel/1@b", 200)
		if local.Err() != nil || !errors.Is(context.Cause(remote), queries.ErrCancelled) {
			t.Errorf("local query: %v, remote query: %v", local.Err(), context.Cause(remote))
		}
		c.expect("shop", "/cancel/1@a", 200)
		if local.Err() == nil {
			t.Error("the local query still runs")
		}
	})
}

func TestMissingNodesAreNamed(t *testing.T) {
	inCluster(t, func(t *testing.T, c *testCluster) {
		c.begin("c", strings.Repeat("long", 1000))
		c.hung = "b"
		c.expect(operator, "/active?scope=cluster", 200, "1@c", "node b is missing from the result: timed out")
		c.expect("shop", "/active?scope=cluster", 200, "1@c", `\["node b is missing from the result"\]`)
		c.expect("shop", "/cancel/1@b", 503, "node b did not respond")

		c.hung, c.listErr = "", errors.New("no catalog")
		c.expect(operator, "/active?scope=cluster", 200, "1@c", "may be missing")
		c.expect(operator, "/cancel/1@c", 200)
		c.expect(operator, "/cancel/1@unknown", 503)

		const usedByOthers = maxReceivedBytes - 2000
		received := &c.nodes["a"].received
		received.Add(usedByOthers)
		c.expect(operator, "/active?scope=cluster", 200, "node c is missing.*exceed", "!1@c|node b")
		if leaked := received.Load() - usedByOthers; leaked != 0 {
			t.Errorf("%d bytes were not released", leaked)
		}
	})
}

func TestBadParameters(t *testing.T) {
	inCluster(t, func(_ *testing.T, c *testCluster) {
		for _, path := range []string{
			"/top?by=x", "/top?window=2h", "/top?window=-1m", "/top?limit=-1", "/top?group=x", "/cancel/x", "/cancel/@b",
			"/top?scope=all", "/active?scope=all", "/rejected?scope=all", "/elections?scope=all",
		} {
			c.expect("shop", path, 400, "bad_data")
		}
	})
}
