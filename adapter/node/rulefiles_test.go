package node

import (
	"cmp"
	"errors"
	"log/slog"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/prometheus/client_golang/prometheus"

	"herringbone/adapter/access"
	"herringbone/adapter/config"
	"herringbone/adapter/datadir"
	"herringbone/storage/series"
)

func writeRuleFile(t *testing.T, path, expr string) {
	t.Helper()
	if err := os.WriteFile(path, []byte("groups: [{name: g, rules: [{record: r, expr: '"+expr+"'}]}]"), 0o600); err != nil {
		t.Fatal(err)
	}
}

func TestStartWithInvalidRuleFiles(t *testing.T) {
	t.Parallel()
	for name, c := range map[string]struct {
		copy         string // Replaces the saved set.
		tenant       string // Replaces rules.tenant.
		ranUnwatched bool
		unreadable   bool
		queryNode    bool
		want, state  string
		wantMissing  float64
	}{
		"the whole previous set is used": {want: "a b", state: ruleFilesStale},
		"a file cannot be read":          {unreadable: true, want: "a b", state: ruleFilesStale},
		"the copy is corrupt":            {copy: "{", state: ruleFilesMissing, wantMissing: 1},
		"the copy has a later format":    {copy: `{"format": 2}`, state: ruleFilesMissing, wantMissing: 1},
		"the tenant has changed":         {tenant: "other", state: ruleFilesMissing, wantMissing: 1},
		"the setting was off in between": {ranUnwatched: true, state: ruleFilesMissing, wantMissing: 1},
		"a query node does not page":     {copy: "{", queryNode: true, state: ruleFilesMissing},
	} {
		t.Run(name, func(t *testing.T) {
			dir, cfg := t.TempDir(), config.Default()
			cfg.RuleFiles = []string{filepath.Join(dir, "1.yml"), filepath.Join(dir, "2.yml")}
			var f *ruleFiles
			var reg *prometheus.Registry
			start := func(watch bool) (expressions []string) {
				cfg.Rules.WatchFiles, reg = watch, prometheus.NewRegistry()
				f = newRuleFiles(dir, !c.queryNode, reg, slog.New(slog.DiscardHandler))
				groups, err := f.loadAtStart(cfg)
				if err != nil {
					t.Fatal(err)
				}
				for _, g := range groups {
					expressions = append(expressions, g.Rules[0].Expr)
				}
				return expressions
			}
			writeRuleFile(t, cfg.RuleFiles[0], "a")
			writeRuleFile(t, cfg.RuleFiles[1], "b")
			start(true)
			start(!c.ranUnwatched)

			writeRuleFile(t, cfg.RuleFiles[0], "changed")
			if c.unreadable {
				cfg.RuleFiles[1] += ".absent"
			} else {
				writeRuleFile(t, cfg.RuleFiles[1], "sum(")
			}
			if c.copy != "" {
				if err := os.WriteFile(filepath.Join(dir, "rule-files.json"), []byte(c.copy), 0o600); err != nil {
					t.Fatal(err)
				}
			}
			cfg.Rules.Tenant = cmp.Or(c.tenant, cfg.Rules.Tenant)
			for range 2 {
				got := strings.Join(start(true), " ")
				if p := f.problem.Load(); got != c.want || p == nil || p.State != c.state || !strings.Contains(p.Error, "2.yml") {
					t.Errorf("started with the rules %q and the problem %+v", got, p)
				}
			}
			if got, err := reg.Gather(); err != nil || got[0].Metric[0].Gauge.GetValue() != c.wantMissing {
				t.Errorf("metrics %v, error %v", got, err)
			}
		})
	}
}

func TestSavingRuleFilesIsRetried(t *testing.T) {
	t.Parallel()
	dir, cfg := filepath.Join(t.TempDir(), "absent"), config.Default()
	cfg.RuleFiles, cfg.Rules.WatchFiles = []string{filepath.Join(t.TempDir(), "1.yml")}, true
	writeRuleFile(t, cfg.RuleFiles[0], "a")
	n := &node{cfg: cfg, registry: prometheus.NewRegistry()}
	n.ruleFiles = newRuleFiles(dir, true, n.registry, slog.New(slog.DiscardHandler))
	if groups, err := n.ruleFiles.loadAtStart(cfg); err != nil || len(groups) != 1 {
		t.Fatalf("%d groups, error %v", len(groups), err)
	}
	if err := os.Mkdir(dir, 0o700); err != nil {
		t.Fatal(err)
	}
	newReloader(n).checkRuleFiles()
	if saved, err := datadir.SavedRuleFiles(dir, cfg.Rules.Tenant); err != nil || len(saved) != 1 {
		t.Errorf("%d files are saved, error %v", len(saved), err)
	}
}

func TestWhoSeesTheRuleFileError(t *testing.T) {
	cfg := config.Default()
	cfg.Tenants.Mode, cfg.SelfMonitoring.Enabled = "token", false
	cfg.RuleFiles, cfg.Rules.WatchFiles, cfg.Rules.Tenant = []string{filepath.Join(t.TempDir(), "private.yml")}, true, "own"
	n := runNodeWith(t, cfg)
	x := teams{node: n, t: t, root: n.routes.handler()}
	operator, err := access.IssueOperatorToken(t.Context(), n.dir.Catalog, "operator")
	x.check(err)
	writer, err := access.IssueToken(t.Context(), n.dir.Catalog, &access.Token{Name: "writer", Tenants: []series.Tenant{"own"}, Permissions: []access.Permission{access.Write}})
	x.check(err)
	for name, c := range map[string]struct {
		token, method string
		sees          bool
	}{
		"operator":          {operator.Text, "GET", true},
		"reader":            {x.token("own"), "GET", true},
		"restricted reader": {x.token("own", `{team="a"}`), "GET", false},
		"writer":            {writer.Text, "POST", false},
		"other tenant":      {x.token("other"), "GET", false},
	} {
		got := x.ok(c.token, c.method+" /api/v1/status/identity", "")
		if strings.Contains(got, "ruleFiles") != c.sees || strings.Contains(got, "private.yml") != c.sees {
			t.Errorf("%s: %s", name, got)
		}
	}
}

func TestUnreadableRuleDirectory(t *testing.T) {
	t.Parallel()
	data, dir, cfg := t.TempDir(), t.TempDir(), config.Default()
	cfg.RuleFiles, cfg.Rules.WatchFiles = []string{filepath.Join(dir, "*.yml")}, true
	start := func(what string, wantGroups int, wantProblem bool) {
		t.Helper()
		f := newRuleFiles(data, true, prometheus.NewRegistry(), slog.New(slog.DiscardHandler))
		groups, err := f.loadAtStart(cfg)
		if p := f.problem.Load(); err != nil || len(groups) != wantGroups || (p != nil) != wantProblem {
			t.Errorf("%s: %d groups, problem %+v, error %v", what, len(groups), p, err)
		}
	}
	writeRuleFile(t, filepath.Join(dir, "1.yml"), "a")
	start("readable", 1, false)
	if err := errors.Join(os.RemoveAll(dir), os.Symlink(dir, dir)); err != nil { // Unlike permissions, a loop also stops root.
		t.Fatal(err)
	}
	start("unreadable", 1, true)
	cfg.RuleFiles = nil
	start("no longer configured", 0, false)
}

func TestVanishedRuleDirectory(t *testing.T) {
	t.Parallel()
	for name, c := range map[string]struct {
		pattern, removed string
		unwatched        bool
		keepsRules       bool
	}{
		"the directory before the wildcard": {pattern: "checkout/team/*.yml", removed: "checkout/team", keepsRules: true},
		"its parent":                        {pattern: "checkout/team/*.yml", removed: "checkout", keepsRules: true},
		"before the first of two wildcards": {pattern: "checkout/t*/*.yml", removed: "checkout", keepsRules: true},
		"the target of a link":              {pattern: "link/*/1.yml", removed: "checkout", keepsRules: true},
		"a directory that a wildcard found": {pattern: "checkout/t*/*.yml", removed: "checkout/team"},
		"the last file":                     {pattern: "checkout/team/*.yml", removed: "checkout/team/1.yml"},
		"without rules.watch_files":         {pattern: "checkout/team/*.yml", removed: "checkout", unwatched: true},
	} {
		t.Run(name, func(t *testing.T) {
			data, dir, cfg := t.TempDir(), t.TempDir(), config.Default()
			cfg.RuleFiles = []string{filepath.Join(dir, c.pattern), filepath.Join(dir, "never-there/*.yml")}
			cfg.Rules.WatchFiles = !c.unwatched
			if err := errors.Join(os.MkdirAll(dir+"/checkout/team", 0o700), os.Symlink("checkout", dir+"/link")); err != nil {
				t.Fatal(err)
			}
			writeRuleFile(t, dir+"/checkout/team/1.yml", "a")
			start := func() *ruleFiles {
				f := newRuleFiles(data, true, prometheus.NewRegistry(), slog.New(slog.DiscardHandler))
				if _, err := f.loadAtStart(cfg); err != nil {
					t.Fatal(err)
				}
				return f
			}
			check := func(what string, f *ruleFiles, wantRules, wantProblem bool) {
				t.Helper()
				if p := f.problem.Load(); (len(f.current.Groups) > 0) != wantRules || (p != nil) != wantProblem {
					t.Errorf("%s: %d groups, problem %+v", what, len(f.current.Groups), p)
				}
			}
			running := start()
			check("the first start", running, true, false)
			if err := os.RemoveAll(filepath.Join(dir, c.removed)); err != nil {
				t.Fatal(err)
			}
			check("a restart", start(), c.keepsRules, c.keepsRules)
			check("another restart", start(), c.keepsRules, c.keepsRules)
			choice, err := running.chooseForReload(cfg, cfg)
			if err != nil {
				t.Fatal(err)
			}
			running.use(cfg, choice)
			check("a reload", running, c.keepsRules, c.keepsRules)
		})
	}
}
