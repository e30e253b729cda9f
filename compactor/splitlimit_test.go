package compactor

import (
	"fmt"
	"log/slog"
	"slices"
	"strings"
	"testing"
	"time"

	"herringbone/compactor/compacttest"
	"herringbone/compactor/plan"
	"herringbone/compactor/retention"
	"herringbone/internal/seed"
	"herringbone/storage/manifest"
	"herringbone/storage/series"
)

// wideYear is a store with one file for 2025, of many series with few samples. Its months are several times as large.
type wideYear struct {
	*testNode
	year *manifest.File
	log  strings.Builder
}

func newWideYear(t *testing.T) *wideYear {
	t.Parallel()
	y, _ := newLimitedNode(t)
	r := seed.Rand(t)
	var all []compacttest.Series
	for i := range 100 {
		name := fmt.Sprintf("m i=%03d%x%x", i, r.Uint64(), r.Uint64())
		all = append(all, scrape(r, []string{name}, year2025.First()+1, 15*series.DayMillis, 24)...)
	}
	y.rig.Add(year2025, plan.LevelOf(year2025), all)
	return &wideYear{testNode: y, year: y.rig.Live(manifest.Samples)[0]}
}

func (y *wideYear) start(scope series.Tenant, change func(*Options)) {
	y.restartWithRealJobs(func(o *Options) {
		o.Levels.SparseRows, o.Levels.LateAge, o.Levels.CleanAge, o.MaxExpireShare = testSparseRows, 0, 0, 1
		o.SizeLimits = map[series.Tenant]int64{scope: y.year.Size * 100 / 55}
		o.Log = slog.New(slog.NewTextHandler(&y.log, nil))
		change(o)
	})
}

func (y *wideYear) refusals() int { return strings.Count(y.log.String(), "a file was not split") }

func TestSplitExpiresNothingInAStoreThatFits(t *testing.T) {
	first := compacttest.Selector(t, "i", "000.*|none")
	due := dropRule(plan.WholeDay, first)
	partlyDue := due
	partlyDue.After = 300 * series.DayMillis
	for name, c := range map[string]struct {
		change  func(*wideYear, *Options)
		wantRaw int64
	}{
		"a cutoff":          {func(_ *wideYear, o *Options) { o.DefaultKeep = 500 * plan.WholeDay }, 2400},
		"a partly due rule": {func(_ *wideYear, o *Options) { o.Rules = []plan.Rule{partlyDue} }, 2400},
		"a due rule":        {func(_ *wideYear, o *Options) { o.Rules = []plan.Rule{due} }, 2376},
		"a due rule and a sparse year": {func(_ *wideYear, o *Options) {
			o.Rules, o.Levels.SparseRows = []plan.Rule{due}, 10_000
		}, 2376},
		"a delete": {func(y *wideYear, _ *Options) { y.rig.AddTombstone(year2025.First(), year2025.End(), first...) }, 2376},
		"a late sample": {func(y *wideYear, _ *Options) {
			y.rig.Add(series.UnitOf(series.UnitDay, year2025.Day), plan.LevelFlushed, scrape(seed.Rand(y.t), []string{"m"}, year2025.First()+2, 1, 1))
		}, 2401},
	} {
		for _, scope := range []series.Tenant{"default", retention.WholeStore} {
			t.Run(name+" in "+scopeName(scope), func(t *testing.T) {
				y := newWideYear(t)
				y.start(scope, func(o *Options) { c.change(y, o) })
				y.maintain(4) // It fails if samples expire by size.
				if raw := totalRows(y.rig.Live(manifest.Samples)); raw != c.wantRaw || y.refusals() != 1 {
					t.Errorf("%d raw samples after %d refusals, want %d after one", raw, y.refusals(), c.wantRaw)
				}
				y.wantOverdue(plan.RawSizeLimit, name == "a partly due rule")
				if onDisk := (&downsamplingWorld{testNode: y.testNode}).diskBytes(); onDisk > 2*y.year.Size {
					t.Errorf("the bucket has %d bytes, and the year had %d", onDisk, y.year.Size)
				}
				for _, ts := range y.catalog.Snapshot().Tombstones("default") {
					if ts.Cause == manifest.Deleted {
						t.Error("the delete has not completed")
					}
				}
			})
		}
	}
}

func TestRefusedSplitFollowsTheLimit(t *testing.T) {
	for name, years := range map[string]int64{"there is room": 20, "a cutoff waits for it": 1} {
		t.Run(name, func(t *testing.T) {
			y := newWideYear(t)
			y.start("default", func(o *Options) { o.DefaultKeep = 500 * plan.WholeDay })
			y.maintain(1)
			o := y.opts
			o.SizeLimits = map[series.Tenant]int64{"default": years * y.year.Size}
			y.must(y.Tune(o))
			y.now = y.now.Add(time.Hour)
			y.must(y.RunOnce(t.Context(), OnceOptions{Expire: true, Compact: true}))
			if y.catalog.Snapshot().Has(y.year) || y.refusals() != 1 {
				t.Errorf("%d files after %d refusals", len(y.live()), y.refusals())
			}
		})
	}
}

func (y *testNode) wantOverdue(reason plan.RawReason, want bool) {
	y.t.Helper()
	all := y.Status().Overdue
	if slices.ContainsFunc(all, func(o retention.OverdueRecord) bool { return o.Reason == reason && o.Remedy != "" }) != want {
		y.t.Errorf("the status has %+v; want %s: %t", all, reason, want)
	}
}
