package node

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"net/http"
	"net/http/httptest"
	"regexp"
	"strings"
	"testing"
	"time"

	"github.com/google/go-cmp/cmp"
	"github.com/google/pprof/profile"

	"herringbone/adapter/access"
	"herringbone/adapter/diagnostics"
	"herringbone/storage/queries"
)

// Whoever finds profiles off is told how to turn them on; a node that replays shows them.
func TestProfiles(t *testing.T) {
	r := newRoutes(false)
	r.life.enter(phaseReplaying)
	h := r.handler()
	for _, path := range []string{profilesPath, profilesPath + "heap", profilesPath + "profile"} {
		if w := ask(h, "GET", path); w.Code != http.StatusForbidden || !strings.Contains(w.Body.String(), "--web.enable-admin-api") {
			t.Errorf("%s while off: %d %s", path, w.Code, w.Body)
		}
	}
	r.profiles.Store(true)
	for path, want := range map[string]string{
		profilesPath:                          "full goroutine stack dump",
		profilesPath + "goroutine?debug=1":    "TestProfiles",
		profilesPath + "heap?debug=1":         "HeapAlloc",
		profilesPath + "trace?seconds=0.01":   "go 1.",
		profilesPath + "symbol":               "num_symbols",
		profilesPath + "cmdline":              "test",
		profilesPath + "threadcreate?debug=1": "threadcreate",
		"/metrics":                            `herringbone_http_requests_total{code="403",handler="pprof"} 3`,
	} {
		if w := ask(h, "GET", path); w.Code != http.StatusOK || !strings.Contains(w.Body.String(), want) {
			t.Errorf("%s: %d %.300s, want %q", path, w.Code, w.Body, want)
		}
	}
	if w := ask(h, "GET", "/debug/pprof"); w.Code != http.StatusTemporaryRedirect && w.Code != http.StatusMovedPermanently {
		t.Errorf("without the last slash: %d", w.Code)
	}
}

// The server's times for reading and writing do not cut a profile that takes longer.
func TestProfileOutlastsTimeouts(t *testing.T) {
	r := newRoutes(true)
	s := httptest.NewUnstartedServer(r.handler())
	s.Config.ReadTimeout, s.Config.WriteTimeout = 200*time.Millisecond, 500*time.Millisecond
	s.Start()
	defer s.Close()
	res, err := http.Get(s.URL + profilesPath + "profile?seconds=1")
	if err != nil {
		t.Fatal(err)
	}
	defer res.Body.Close()
	p, err := profile.Parse(res.Body)
	if err != nil || p.DurationNanos < int64(s.Config.WriteTimeout) {
		t.Errorf("status %d, profile %v, error %v", res.StatusCode, p, err)
	}
}

// newRoutes is the HTTP surface over a store that answers everything with its
// own name.
func newRoutes(admin bool) *routes {
	l, reg := new(life), newRegistry()
	return &routes{life: l, metrics: newMetrics(reg, l), gatherer: reg, admin: admin, auth: &access.Authenticator{}, access: &access.API{}, queries: &queries.HTTP{}, diagnostics: &diagnostics.Service{Tracker: queries.NewTracker()}}
}

func says(text string) http.Handler {
	return http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) { fmt.Fprint(w, text) })
}

func ask(h http.Handler, method, path string, header ...string) *httptest.ResponseRecorder {
	req := httptest.NewRequest(method, path, nil)
	for i := 0; i+1 < len(header); i += 2 {
		req.Header.Set(header[i], header[i+1])
	}
	w := httptest.NewRecorder()
	h.ServeHTTP(w, req)
	return w
}

// While it opens and replays, the node is healthy, says how far it is, and puts
// every call off instead of answering from half its data.
func TestRoutesThroughLife(t *testing.T) {
	r := newRoutes(true)
	h := r.handler()
	flushed := 0
	paths := []string{"/api/v1/write", "/api/v1/query", "/api/v1/read", "/federate", "/-/flush"}

	wantRefused := func(status string, done, total int64) {
		t.Helper()
		w := ask(h, "GET", "/-/ready")
		var got report
		if err := json.Unmarshal(w.Body.Bytes(), &got); err != nil {
			t.Fatalf("%v in %s", err, w.Body)
		}
		if diff := cmp.Diff(report{Status: status, Done: done, Total: total}, got); diff != "" || w.Code != 503 || w.Header().Get("Retry-After") == "" {
			t.Errorf("ready: %d, headers %v (-want +got):\n%s", w.Code, w.Header(), diff)
		}
		for _, p := range paths {
			w := ask(h, "POST", p)
			if w.Code != 503 || w.Header().Get("Retry-After") == "" || !strings.Contains(w.Body.String(), status) ||
				strings.Contains(w.Body.String(), "of the WAL") != (status == "replaying") {
				t.Errorf("%s while %s: %d %v %s", p, status, w.Code, w.Header(), w.Body)
			}
		}
		for _, p := range []string{"/-/healthy", "/metrics", "/version", "/"} {
			if w := ask(h, "GET", p); w.Code != 200 {
				t.Errorf("%s while %s: %d", p, status, w.Code)
			}
		}
	}

	wantRefused("opening", 0, 0)
	progress := func() (int64, int64) { return 3 << 20, 8 << 20 }
	r.life.progress.Store(&progress)
	r.life.enter(phaseReplaying)
	wantRefused("replaying", 3<<20, 8<<20)
	r.open(&api{write: says("write"), query: says("query"), flush: func(context.Context) error { flushed++; return nil }})
	wantRefused("replaying", 3<<20, 8<<20)

	r.life.enter(phaseReady)
	if w := ask(h, "GET", "/-/ready"); w.Code != 200 {
		t.Errorf("ready: %d %s", w.Code, w.Body)
	}
	for path, want := range map[string]string{"/api/v1/write": "write", "/api/v1/query": "query", "/api/v1/read": "query", "/federate": "query"} {
		if w := ask(h, "POST", path); w.Code != 200 || w.Body.String() != want {
			t.Errorf("%s: %d %s", path, w.Code, w.Body)
		}
	}
	if w := ask(h, "POST", "/-/flush"); w.Code != 204 || flushed != 1 {
		t.Errorf("flush: %d, %d flushes", w.Code, flushed)
	}

	r.life.enter(phaseStopping)
	r.life.enter(phaseReady) // A replay that ended too late.
	wantRefused("stopping", 3<<20, 8<<20)
}

// Who balances queries and writes apart hears of each whether it would be answered. The plain
// question keeps its answer while one of them would not.
func TestReadyForQueriesAndWrites(t *testing.T) {
	r := newRoutes(false)
	var queries, writes error
	r.life.probes = map[string]probe{
		"queries": func(context.Context) error { return queries },
		"writes":  func(context.Context) error { return writes },
	}
	h := r.handler()
	want := func(plain, forQueries, forWrites int) {
		t.Helper()
		for path, want := range map[string]int{"": plain, "?for=queries": forQueries, "?for=writes": forWrites, "?for=query": 400} {
			if w := ask(h, "GET", "/-/ready"+path); w.Code != want || (w.Code == 503) != (w.Header().Get("Retry-After") != "") {
				t.Errorf("/-/ready%s: %d %v %s, want %d", path, w.Code, w.Header(), w.Body, want)
			}
		}
	}
	want(503, 503, 503)
	r.life.enter(phaseReady)
	want(200, 200, 200)
	queries = errors.New("the catalog does not answer")
	want(200, 503, 200)
	if w := ask(h, "GET", "/-/ready?for=queries"); !strings.Contains(w.Body.String(), queries.Error()) {
		t.Errorf("the reason is missing: %s", w.Body)
	}
	queries, writes = nil, errors.New("the disk is full")
	want(200, 200, 503)
	alone := func() error { return errors.New("no other node is reached") }
	r.life.replicas.Store(&alone)
	want(503, 503, 503)
}

// While a node that stops finishes what it has begun, it refuses other calls and says that it is
// not ready.
func TestDrain(t *testing.T) {
	r := newRoutes(false)
	began, end, ended := make(chan struct{}), make(chan struct{}), make(chan int)
	r.open(&api{
		query: http.HandlerFunc(func(http.ResponseWriter, *http.Request) {
			close(began)
			<-end
		}),
		write: says("write"),
	})
	r.life.enter(phaseReady)
	h := r.handler()
	go func() { ended <- ask(h, "GET", "/api/v1/query").Code }()
	<-began
	r.life.enter(phaseStopping)
	out, cancel := context.WithCancel(t.Context())
	cancel()
	r.drain(out) // It does not wait for longer than it may.
	for _, path := range []string{"/api/v1/write", "/-/ready"} {
		if w := ask(h, "GET", path); w.Code != 503 || !strings.Contains(w.Body.String(), "stopping") {
			t.Errorf("%s: %d %s", path, w.Code, w.Body)
		}
	}
	close(end)
	if code := <-ended; code != 200 {
		t.Errorf("the call that had begun: %d", code)
	}
	r.drain(t.Context())
}

func TestFlushRoute(t *testing.T) {
	tests := map[string]struct {
		admin  bool
		method string
		header []string
		err    error
		want   int
	}{
		"admin API off":          {method: "POST", want: 403},
		"on":                     {admin: true, method: "POST", want: 204},
		"not a POST":             {admin: true, method: "GET", want: 405},
		"fault":                  {admin: true, method: "POST", err: errors.New("disk full"), want: 500},
		"sent by another site":   {admin: true, method: "POST", header: []string{"Sec-Fetch-Site", "cross-site"}, want: 403},
		"sent by the node's own": {admin: true, method: "POST", header: []string{"Sec-Fetch-Site", "same-origin"}, want: 204},
	}
	for name, tt := range tests {
		t.Run(name, func(t *testing.T) {
			r := newRoutes(tt.admin)
			r.open(&api{flush: func(context.Context) error { return tt.err }})
			r.life.enter(phaseReady)
			if w := ask(r.handler(), tt.method, "/-/flush", tt.header...); w.Code != tt.want {
				t.Errorf("%d %s, want %d", w.Code, w.Body, tt.want)
			}
		})
	}
}

// Only the node's own page may change something from a browser. Behind a proxy that is the
// one of the external URL, whatever host the proxy asks for.
func TestOtherSitesChangeNothing(t *testing.T) {
	r := newRoutes(true)
	if err := r.trust("http://metrics.example"); err != nil {
		t.Fatal(err)
	}
	r.open(&api{write: says(""), query: says(""), sql: says("")})
	r.life.enter(phaseReady)
	h := r.handler()
	for origin, want := range map[string]int{"http://metrics.example": 200, "http://other.example": 403} {
		for _, path := range []string{"/api/v1/write", "/api/v1/sql", "/api/v1/admin/tsdb/delete_series"} {
			if w := ask(h, "POST", path, "Origin", origin); w.Code != want {
				t.Errorf("%s from %s: %d, want %d", path, origin, w.Code, want)
			}
		}
	}
}

// The page is there before the store is; its own tests are in adapter/page.
func TestPageIsServed(t *testing.T) {
	h := newRoutes(false).handler()
	if w := ask(h, "GET", "/"); w.Code != 200 || !strings.Contains(w.Header().Get("Content-Security-Policy"), "default-src 'none'") {
		t.Errorf("%d %v", w.Code, w.Header())
	}
	if w := ask(h, "GET", "/nowhere"); w.Code != 404 {
		t.Errorf("/nowhere: %d", w.Code)
	}
}

// Clients cannot make series of our metrics by asking for paths.
func TestHandlerLabels(t *testing.T) {
	r := newRoutes(false)
	h := r.handler()
	for _, p := range []string{"/api/v1/label/a/values", "/api/v1/label/b/values", "/x", "/y", "/api/v1/z", "/metrics"} {
		ask(h, "GET", p)
	}
	body := ask(h, "GET", "/metrics").Body.String()
	for _, want := range []string{
		`herringbone_http_requests_total{code="503",handler="label_values"} 2`,
		`herringbone_http_requests_total{code="404",handler="other"} 2`,
		`herringbone_http_requests_total{code="200",handler="metrics"} 1`,
	} {
		if !strings.Contains(body, want) {
			t.Errorf("no %s", want)
		}
	}
}

func TestReleaseOf(t *testing.T) {
	for module, want := range map[string]string{
		"v0.315.0":   "3.15.0",
		"v0.305.12":  "3.5.12",
		"v0.400.0":   "4.0.0",
		"v0.47.2":    "3.0.0",
		"":           "3.0.0",
		"v0.315.0-x": "3.15.0",
	} {
		if got := releaseOf(module); got != want {
			t.Errorf("module %q: %s, want %s", module, got, want)
		}
	}
}

func TestAPIVersion(t *testing.T) {
	semantic := regexp.MustCompile(`^\d+\.\d+\.\d+\+herringbone\.[0-9A-Za-z.-]+$`)
	if v := apiVersion(); !semantic.MatchString(v) {
		t.Errorf("%q is no semantic version", v)
	}
}
