package compactor

import (
	"errors"
	"math/rand/v2"
	"slices"
	"strings"
	"testing"
	"time"

	"herringbone/compactor/compacttest"
	"herringbone/compactor/plan"
	"herringbone/storage/catalog"
	"herringbone/storage/series"
)

// refusedFor runs maintenance for three days, and checks that the rules stay refused and nothing changes.
func (w *downsamplingWorld) refusedFor(rules []plan.Rule) {
	w.t.Helper()
	w.rules = rules
	w.start()
	for range 4 {
		err := w.RunOnce(w.t.Context(), OnceOptions{Expire: true, Collect: true})
		if !errors.Is(err, plan.ErrRefused) || !strings.Contains(err.Error(), "downsampling rules") {
			w.t.Fatalf("rules %v: %v", ruleList(rules), err)
		}
		w.must(w.worker.Settle(w.t.Context()))
		if kinds := w.catalog.Snapshot().Kinds("default"); w.expiredBySize() || !slices.Equal(kinds, []catalog.Kind{catalog.Samples}) {
			w.t.Fatalf("rules %v: %d of %d samples are left, in %v", ruleList(rules), w.stored(), w.written, kinds)
		}
		w.now = w.now.Add(18 * time.Hour)
	}
}

func TestWithdrawingARuleThatAnImportAwaitsIsGuarded(t *testing.T) {
	for _, scope := range []series.Tenant{WholeStore, "default"} {
		w := newDownsamplingWorld(t, rand.New(rand.NewPCG(1, 1)), "m")
		rule := dropRule(6*time.Hour, compacttest.Selector(t, "__name__", "m|n"))
		w.disk, w.scope, w.steady, w.rules = 0, scope, true, []plan.Rule{rule}
		w.start()
		w.backfill(36, func() {})
		keeping := rule
		keeping.KeepSamples = true
		w.refusedFor(nil)
		w.refusedFor([]plan.Rule{keeping})
		w.refusedFor([]plan.Rule{dropRule(6*time.Hour, compacttest.Selector(t, "__name__", "typo"))})
		w.rules = []plan.Rule{rule}
		if scope == WholeStore {
			w.rules[0].Resolution /= 2
		}
		w.start()
		for range 8 {
			w.step(61 * time.Minute)
		}
		if w.expiredBySize() || w.stored() != w.written || w.usedBytes() > w.limit {
			t.Errorf("%d bytes hold %d of %d samples", w.usedBytes(), w.stored(), w.written)
		}
	}
}

func TestRuleWithLargeAggregatesIsGuarded(t *testing.T) {
	for _, keep := range []bool{false, true} {
		w := newDownsamplingWorld(t, rand.New(rand.NewPCG(1, 1)), "m")
		w.disk, w.steady = 0, true
		w.start()
		w.backfill(8, func() {})
		rule := dropRule(2*time.Minute, nil)
		rule.KeepSamples = keep
		w.refusedFor([]plan.Rule{rule})

		w.limit *= 20 // The aggregates fit.
		w.start()
		for range 3 {
			w.step(61 * time.Minute)
		}
		if len(w.rig.Live(rule.Kind())) == 0 || w.expiredBySize() {
			t.Error("the rule was not applied under a higher limit")
		}
	}
}
