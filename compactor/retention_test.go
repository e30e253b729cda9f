package compactor

import (
	"errors"
	"fmt"
	"math/rand/v2"
	"strings"
	"testing"
	"time"

	"github.com/google/go-cmp/cmp"
	"github.com/prometheus/prometheus/model/labels"

	"herringbone/compactor/compacttest"
	"herringbone/compactor/plan"
	"herringbone/internal/seed"
	"herringbone/storage/manifest"
)

const hours = 24 * time.Hour // A day.

func TestExpireRefusesToTakeAwayTooMuch(t *testing.T) {
	y := newTestNode(t, func(o *Options) { o.DefaultKeep, o.Collect.MinFiles = 30*hours, 5 })
	for range 6 {
		y.add(y.on(60, 40))
	}
	y.add(y.on(3, 0))
	before := y.live()
	err := y.Expire(t.Context(), y.now)
	if !errors.Is(err, plan.ErrRefused) || !strings.Contains(err.Error(), "retention.max_share") {
		t.Fatalf("expired: %v", err)
	}
	if diff := cmp.Diff(before, y.live()); diff != "" || len(y.catalog.Snapshot().Tombstones("default")) > 0 {
		t.Errorf("something was taken away all the same: %s", diff)
	}
	if y.metric("herringbone_compactor_refused_total") != 1 {
		t.Error("not counted")
	}
	y.rebuild(func(o *Options) { o.DefaultKeep, o.Collect.MinFiles, o.MaxExpireShare = 30*hours, 5, 1 })
	y.must(y.Expire(t.Context(), y.now))
	if n := len(y.live()); n != 1 {
		t.Errorf("%d files live", n)
	}
}

// A compacted store has few files; by default they are not all taken away at
// once without a word, neither from view nor from the disk.
func TestDefaultsRefuseToTakeAwayACompactedStore(t *testing.T) {
	y := newTestNode(t, nil)
	var files []manifest.File
	for d := 400; d > 0; d -= 10 {
		files = append(files, y.add(y.on(d, d-9))...)
	}
	y.rebuild(func(o *Options) { o.DefaultKeep = time.Hour })
	if err := y.Expire(t.Context(), y.now); !errors.Is(err, plan.ErrRefused) {
		t.Errorf("expired: %v", err)
	}
	if n := len(y.live()); n != len(files) {
		t.Errorf("%d files are left of %d", n, len(files))
	}
	y.remove(files...)
	if err := y.Collect(t.Context(), y.now.Add(2*hours)); !errors.Is(err, plan.ErrRefused) {
		t.Errorf("collected: %v", err)
	}
	if !y.has(files[0].Name) {
		t.Error("an object is deleted")
	}
}

// The rules say which row is visible; whatever was written and compacted when,
// after Expire the catalog says the same, to the roundness of cutoffs.
func TestExpireShowsWhatTheRulesSay(t *testing.T) {
	seed := seed.For(t)
	r := rand.New(rand.NewPCG(seed, 2))
	for range 10 {
		y := newTestNode(t, nil)
		rules := randomRules(t, r)
		keep := time.Duration(r.IntN(40)) * hours
		y.rebuild(func(o *Options) { o.Retention, o.DefaultKeep, o.MaxExpireShare = rules, keep, 1 })
		expire := func() {
			y.must(y.Expire(t.Context(), y.now))
			if p := y.Status().Pending; len(p) > 0 && p[0].Clock { // The last run was over a day ago.
				y.must(y.RunOnce(t.Context(), OnceOptions{Expire: true, Confirm: p[0].ID}))
			}
		}
		for range 6 {
			older := r.IntN(100)
			y.add(y.on(older, r.IntN(older+1)))
			if r.IntN(2) == 0 {
				expire()
			}
			if r.IntN(2) == 0 {
				y.must(y.Settle(t.Context()))
			}
			y.now = y.now.Add(time.Duration(r.IntN(72)) * time.Hour)
		}
		expire()
		version := y.catalog.Snapshot().Version()
		y.must(y.Expire(t.Context(), y.now))
		if v := y.catalog.Snapshot().Version(); v != version {
			t.Fatalf("seed %d: retention changed the catalog twice at one time, to version %d", seed, v)
		}
		for range 200 {
			ls := compacttest.ParseLabels(fmt.Sprintf("m%d env=e%d zone=z%d", r.IntN(3), r.IntN(3), r.IntN(3)))
			want := policyOf(y.tuned()).Cutoff("default", definition(rules, keep, ls), y.now)
			for f := range y.catalog.Snapshot().All() {
				if f.Level > 0 {
					continue // Rows that a job has dropped are not this test's to know.
				}
				at := f.MinT + r.Int64N(f.MaxT-f.MinT+1)
				if hidden := y.catalog.Snapshot().Mask(f).Of(ls).Covers(at, at); hidden != (at <= want) {
					t.Fatalf("seed %d: %s at %d, rules %v, cutoff %d: hidden %t", seed, ls, at, rules, want, hidden)
				}
			}
		}
	}
}

func randomRules(t *testing.T, r *rand.Rand) []plan.RetentionRule {
	var rules []plan.RetentionRule
	for range r.IntN(4) {
		label := []string{"__name__", "env", "zone"}[r.IntN(3)]
		value := map[string]string{"__name__": "m", "env": "e", "zone": "z"}[label] + fmt.Sprint(r.IntN(3))
		rules = append(rules, plan.RetentionRule{Matchers: compacttest.Selector(t, label, value), Keep: time.Duration(r.IntN(60)) * hours})
	}
	return rules
}

// definition is the rule in one sentence: the shortest of those that match, or
// else the default.
func definition(rules []plan.RetentionRule, keep time.Duration, ls labels.Labels) time.Duration {
	shortest, found := time.Duration(0), false
	for _, rule := range rules {
		matches := true
		for _, m := range rule.Matchers {
			matches = matches && m.Matches(ls.Get(m.Name))
		}
		if matches && (!found || shortest == 0 || rule.Keep != 0 && rule.Keep < shortest) {
			shortest, found = rule.Keep, true
		}
	}
	if !found {
		return keep
	}
	return shortest
}

func jobRule(job string, keep time.Duration) plan.RetentionRule {
	return plan.RetentionRule{Matchers: plan.Selector{labels.MustNewMatcher(labels.MatchRegexp, "job", job)}, Keep: keep}
}
