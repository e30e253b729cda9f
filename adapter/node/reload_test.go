package node

import (
	"log/slog"
	"net/http"
	"runtime"
	"runtime/debug"
	"strings"
	"testing"

	"herringbone/adapter/config"
)

// What is asked for while the log is replayed holds at once for the process, and for the
// rest when the node is ready.
func TestReloadBeforeReady(t *testing.T) {
	o := Options{Load: func() (config.Config, error) {
		c := config.Default()
		c.Log.Level, c.Query.MaxSamples, c.Runtime.Profiles = "debug", 5, true
		return c, nil
	}}
	n := newNode(o, config.Default(), slog.New(slog.DiscardHandler), new(slog.LevelVar))
	r := newReloader(n)
	text, err := r.reload()
	if err != nil || !strings.Contains(text, "query.max_samples") || !strings.Contains(text, "The node is opening") {
		t.Errorf("%q, %v", text, err)
	}
	if n.level.Level() != slog.LevelDebug || !n.routes.profiles.Load() || !r.missed {
		t.Errorf("level %v, profiles %v, to be done again %v", n.level.Level(), n.routes.profiles.Load(), r.missed)
	}
	if n.cfg.Query.MaxSamples == 5 {
		t.Error("the configuration changed under what is being opened")
	}
}

// A configuration that cannot be applied changes nothing, as the error says: here it is not
// known how large the log may be, because there is no data directory.
func TestFailedReloadChangesNothing(t *testing.T) {
	o := Options{DataDir: t.TempDir() + "/none", Load: func() (config.Config, error) {
		c := config.Default()
		c.Log.Level, c.Runtime.Profiles = "debug", true
		return c, nil
	}}
	n := newNode(o, config.Default(), slog.New(slog.DiscardHandler), new(slog.LevelVar))
	r := newReloader(n)
	r.opened = true
	if text, err := r.reload(); err == nil {
		t.Fatalf("applied: %s", text)
	}
	if n.level.Level() != slog.LevelInfo || n.routes.profiles.Load() || n.cfg.Log.Level != "info" {
		t.Errorf("level %v, profiles %v, configuration %+v", n.level.Level(), n.routes.profiles.Load(), n.cfg.Log)
	}
}

func TestReloadIsAdmin(t *testing.T) {
	r := newRoutes(false)
	r.reload = says("reloaded")
	if w := ask(r.handler(), "POST", "/-/reload"); w.Code != http.StatusForbidden || !strings.Contains(w.Body.String(), "--web.enable-admin-api") {
		t.Errorf("admin API off: %d %s", w.Code, w.Body)
	}
	r.admin = true
	if w := ask(r.handler(), "POST", "/-/reload", "Sec-Fetch-Site", "cross-site"); w.Code != http.StatusForbidden {
		t.Errorf("sent by another site: %d", w.Code)
	}
	for method, want := range map[string]int{"POST": 200, "PUT": 200, "GET": 405} {
		if w := ask(r.handler(), method, "/-/reload"); w.Code != want {
			t.Errorf("%s: %d, want %d", method, w.Code, want)
		}
	}
}

func TestTuningKeepsTheAutomaticConcurrency(t *testing.T) {
	defer runtime.GOMAXPROCS(runtime.GOMAXPROCS(8))
	defer debug.SetMemoryLimit(debug.SetMemoryLimit(16 << 30))
	n := tenantNode(t)
	before := n.compactor.Concurrency()
	if err := n.tune(n.cfg); err != nil || before != 2 || n.compactor.Concurrency() != 2 {
		t.Errorf("%d jobs before and %d after, want 2; the error is %v", before, n.compactor.Concurrency(), err)
	}
}
