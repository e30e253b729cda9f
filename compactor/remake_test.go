package compactor

import (
	"fmt"
	"maps"
	"slices"
	"testing"
	"time"

	"herringbone/compactor/compacttest"
	"herringbone/compactor/plan"
	"herringbone/internal/seed"
	"herringbone/storage/manifest"
	"herringbone/storage/series"
)

// Each series keeps its raw samples or is reduced to some resolution. Deletes and merges of days must remove no other interval from
// any resolution, and aggregates that PromQL may use instead of a series' originals must cover all of those.
func TestDeletesWhereSamplesWereDroppedModel(t *testing.T) {
	const days, minute, hour = 16, 60_000, 3_600_000
	resolutions := []int64{30 * minute, hour, 2 * hour, 3 * hour, 6 * hour}
	for world := range worlds(12) {
		t.Run(fmt.Sprint(world), func(t *testing.T) {
			t.Parallel()
			r := seed.Rand(t)
			y, setLimit := newLimitedNode(t)
			first := series.Day(y.now.UnixMilli()) - days - 3
			base := map[string]int64{} // The resolution to which a series is reduced.
			var rules []plan.Rule
			for _, i := range r.Perm(len(resolutions))[:3] {
				rule := plan.Rule{Tenant: "default", Resolution: resolutions[i], KeepSamples: true}
				if len(rules) < 1+world%2 {
					rule.KeepSamples, rule.Matchers = false, compacttest.Selector(t, "i", fmt.Sprint(len(rules)))
					base[fmt.Sprint(len(rules))] = rule.Resolution
				}
				rules = append(rules, rule)
			}
			setLimit(0, func(o *Options) { o.Rules = rules })
			all, step := randomSeries(r, first*series.DayMillis+1, 15*minute, days*96), []int64{1, days}[world/2%2]
			for day := first; day < first+days; day += step { // Single days are downsampled before they are merged.
				y.now = time.UnixMilli((day + step + 1) * series.DayMillis)
				y.importAs(series.UnitDay, 1, all, day, day+step)
				y.maintain(6)
			}
			y.maintain(8)
			want := y.aggregateRows()
			for range 5 {
				if r.IntN(3) == 0 { // The same samples arrive again, for a series that keeps them and one that does not.
					day := first + r.Int64N(days)
					y.importAs(series.UnitDay, 1, []compacttest.Series{all[0], all[3]}, day, day+1)
					y.maintain(3)
				}
				name, from := fmt.Sprint(r.IntN(4)), first*series.DayMillis+r.Int64N(days*series.DayMillis)
				to := from + r.Int64N(series.DayMillis)
				y.rig.AddTombstone(from, to, compacttest.Selector(t, "i", name)...)
				y.must(y.CleanTombstones(t.Context()))
				y.runUntil(y.now.AddDate(0, 0, r.IntN(20)))
				y.maintain(6)
				if b := base[name]; b > 0 {
					from, to = from-from%b, to-to%b+b
				}
				for _, resolution := range resolutions {
					table := fmt.Sprintf(`%s{__name__="m", i=%q}`, manifest.Aggregates(resolution), name)
					rows, edge := want[table], to-to%resolution+resolution // Raw samples after the delete must keep this interval.
					if _, had := rows[edge]; had && base[name] == 0 && edge-to > 15*minute && edge%series.DayMillis != 0 && y.aggregateRows()[table][edge] == 0 {
						t.Fatalf("%s has lost the interval at %d", table, edge)
					}
					maps.DeleteFunc(rows, func(end int64, _ float64) bool { return end >= from && end-resolution <= to })
				}
				got := y.aggregateRows()
				for table, rows := range want {
					for end, value := range rows {
						if got[table][end] != value {
							t.Fatalf("%s at %d is %v, want %v; rules %v", table, end, got[table][end], value, rules)
						}
					}
				}
				y.checkAggregateCounts()
			}
			if len(want) < 5 || !slices.ContainsFunc(slices.Collect(y.catalog.Snapshot().All()), func(f *manifest.File) bool { return f.SamplesDropped }) {
				t.Errorf("no samples were dropped, or only %d series have aggregates", len(want))
			}
		})
	}
}

// checkAggregateCounts compares the number of samples in aggregates with that in the originals which they may replace.
func (y *testNode) checkAggregateCounts() {
	y.t.Helper()
	counts, raw := map[*manifest.File]map[string]int64{}, map[string]*series.Samples{}
	for f := range y.catalog.Snapshot().All() {
		if counts[f] = map[string]int64{}; f.Kind == manifest.Samples {
			for _, s := range y.rig.Samples(f) {
				counts[f][s.Labels.String()], raw[f.ID+s.Labels.String()] = int64(s.Samples.Len()), s.Samples
			}
			continue
		}
		for name, buckets := range y.rig.ReadBuckets(f) {
			for _, n := range buckets.Counts {
				counts[f][name] += n
			}
		}
	}
	for a, bySeries := range counts {
		if a.Kind == manifest.Samples || a.SamplesDropped {
			continue
		}
		for name, got := range bySeries {
			want, replaces, kinds := int64(0), true, map[manifest.Kind]bool{}
			for f := range counts {
				n := counts[f][name]
				if samples := raw[f.ID+name]; samples != nil {
					from, to := samples.Range(plan.UnitOfFile(a).First(), plan.UnitOfFile(a).End()-1)
					n = int64(to - from)
				}
				if n > 0 && (f.Kind == manifest.Samples || f.SamplesDropped) && plan.Overlap(plan.UnitOfFile(a), plan.UnitOfFile(f)) {
					want, replaces, kinds[f.Kind] = want+n, replaces && a.MayReplace(f), true
				}
			}
			if replaces && len(kinds) == 1 && got != want {
				y.t.Fatalf("%s of %s covers %d samples, but its originals have %d", a.Kind, name, got, want)
			}
		}
	}
}
