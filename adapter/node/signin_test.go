package node

import (
	"fmt"
	"net/http"
	"net/http/httptest"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/jackc/pgx/v5/pgconn"
	"github.com/prometheus/prometheus/model/labels"

	"herringbone/adapter/access"
	"herringbone/adapter/config"
	"herringbone/adapter/oidc/oidctest"
	"herringbone/storage/series"
	"herringbone/storage/storagetest"
)

// signOnNode runs a node in which the members of team-NAME read and write {team="NAME"}.
func signOnNode(t testing.TB, provider *oidctest.Provider) *node {
	cfg := config.Default()
	cfg.Tenants.Mode, cfg.SelfMonitoring.Enabled, cfg.Postgres.Listen = "token", false, storagetest.FreeAddress(t)
	cfg.OIDC = []config.OIDCIssuer{{
		Issuer: provider.URL, Audience: config.StringList{oidctest.Audience}, SignIn: config.OIDCSignIn{ClientID: "ui"},
		Rules: []config.OIDCRule{{Claims: map[string]string{"groups": "team-(.+)"}, Tenant: "default", Permissions: []string{"read", "write"}, Selectors: []string{`{team="$1"}`}}},
	}}
	n := runNodeWith(t, cfg)
	if err := n.applyProcess(cfg); err != nil {
		t.Fatal(err)
	}
	return n
}

func TestSignOn(t *testing.T) {
	provider := oidctest.New(t)
	n := signOnNode(t, provider)
	x := teams{node: n, t: t, root: n.routes.handler()}
	identity := x.ok(provider.Token(map[string]any{"groups": "team-a"}), "GET /api/v1/status/identity", "")
	for _, want := range []string{`"user":"alice"`, `"grants":[{"tenant":"default","permissions":["read","write"],"selectors":["{team=\"a\"}"]}]`} {
		if !strings.Contains(identity, want) {
			t.Errorf("the identity lacks %s: %s", want, identity)
		}
	}
	if methods := x.ok("", "GET /api/v1/status/sign_in", ""); !strings.Contains(methods, `"tokenEndpoint":"`+provider.URL+`/token"`) {
		t.Errorf("sign-in methods: %s", methods)
	}
	if policy := send(x.root, http.MethodGet, "/", "", nil).Header().Get("Content-Security-Policy"); !strings.Contains(policy, "connect-src 'self' "+provider.URL+";") {
		t.Errorf("the web UI cannot reach the provider: %s", policy)
	}

	operator, err := access.IssueOperatorToken(t.Context(), n.dir.Catalog, "operator")
	x.check(err)
	if want := fmt.Sprintf(`herringbone_oidc_provider_up{issuer=%q,jwks=""} 1`, provider.URL); !strings.Contains(x.ok(operator.Text, "GET /metrics", ""), want) {
		t.Errorf("/metrics lacks %s", want)
	}

	// An idle connection ends with its token, which can expire before the connection is open on a busy machine.
	var conn *pgconn.PgConn
	for lifetime := int64(2); conn == nil && lifetime <= 64; lifetime *= 2 {
		token := provider.Token(map[string]any{"groups": "team-a", "exp": time.Now().Unix() + lifetime})
		conn, err = pgconn.Connect(t.Context(), fmt.Sprintf("postgres://alice:%s@%s/default?sslmode=disable", token, n.cfg.Postgres.Listen))
	}
	x.check(err)
	if err := conn.WaitForNotification(t.Context()); err == nil || !strings.Contains(err.Error(), `the token of user "alice" has expired`) {
		t.Errorf("the connection ended with %v", err)
	}
	x.check(conn.Close(t.Context()))
}

func TestUnusableIssuerOnlyWarns(t *testing.T) {
	up, down, twice := oidctest.New(t), oidctest.New(t), oidctest.New(t)
	down.Down.Store(true)
	cfg := config.Default()
	cfg.OIDC = []config.OIDCIssuer{{Issuer: up.URL}, {Issuer: down.URL}, {Issuer: twice.URL}, {Issuer: twice.URL, JWKSURL: twice.URL + "/keys"}}
	var out strings.Builder
	if err := CheckConnectivity(t.Context(), cfg, &out); err != nil {
		t.Fatal(err)
	}
	for _, want := range []string{"oidc[0]: found 1 key", "WARNING: oidc[1]", "502", "WARNING: oidc[3]", "the same key"} {
		if !strings.Contains(out.String(), want) {
			t.Errorf("the output lacks %q:\n%s", want, &out)
		}
	}
	if w := send(signOnNode(t, down).routes.handler(), http.MethodGet, "/-/ready", "", nil); w.Code != http.StatusOK {
		t.Errorf("readiness without the provider: %d %s", w.Code, w.Body)
	}
}

// BenchmarkSignOn reports the CPU time of a small query with an OpenID Connect token of 1.5 KB, relative to one of our
// tokens with the same selector. It alternates between the two. There is no network, which would add the same to both.
func BenchmarkSignOn(b *testing.B) {
	provider := oidctest.New(b)
	n := signOnNode(b, provider)
	own, err := access.IssueToken(b.Context(), n.dir.Catalog, &access.Token{
		Name: "a", Tenants: []series.Tenant{series.DefaultTenant}, Permissions: []access.Permission{access.Read}, Selectors: []string{`{team="a"}`},
	})
	if err != nil {
		b.Fatal(err)
	}
	key := series.AppendKey(nil, labels.FromStrings("__name__", "m", "team", "a"))
	batch := &series.Batch{Entries: []series.Entry{{Key: key, Samples: 1}}, Samples: []series.Sample{{T: time.Now().UnixMilli(), V: 1}}}
	if _, err := n.store.Append(b.Context(), series.DefaultTenant, batch); err != nil {
		b.Fatal(err)
	}
	root := n.routes.handler()
	measure := func(token string) time.Duration {
		header, before := http.Header{"Authorization": {"Bearer " + token}}, processCPU(b)
		for range 100 {
			r, w := httptest.NewRequest(http.MethodGet, "/api/v1/query?query=m", nil), httptest.NewRecorder()
			r.Header = header
			root.ServeHTTP(w, r)
			if !strings.Contains(w.Body.String(), `"team":"a"`) {
				b.Fatal(w.Body)
			}
		}
		return processCPU(b) - before
	}
	user := provider.Token(map[string]any{"groups": append(slices.Repeat([]string{"an-unrelated-group"}, 45), "team-a")})
	var withOwn, withUser time.Duration
	for b.Loop() {
		withOwn += measure(own.Text)
		withUser += measure(user)
	}
	b.ReportMetric(float64(withUser)/float64(withOwn), "cpu-ratio")
	b.ReportMetric(float64(withOwn.Microseconds())/100/float64(b.N), "µs/query")
}
