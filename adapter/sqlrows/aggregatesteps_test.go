package sqlrows

import (
	"fmt"
	"math"
	"math/rand/v2"
	"slices"
	"testing"

	"github.com/prometheus/prometheus/model/labels"
	"github.com/prometheus/prometheus/model/value"

	"herringbone/internal/seed"
	"herringbone/internal/tier"
	"herringbone/sql"
	"herringbone/storage/aggregate"
	"herringbone/storage/manifest"
	"herringbone/storage/restrict"
	"herringbone/storage/series"
)

const hour = int64(3_600_000)

// addDays commits a file of aggregates for each of some days, which count from start. Every series has a sample at midnight,
// so two consecutive files share an interval. Later samples are three per interval, and some are staleness markers.
// Hourly rows have replaced the samples, and daily rows are derived from them.
func (r *rig) addDays(rng *rand.Rand, all []labels.Labels, days ...int64) {
	for _, d := range days {
		daily := unit{start/day + d, 1, map[string]*aggregate.Buckets{}}
		u, byName := unit{start/day + d, 1, map[string]*aggregate.Buckets{}}, map[string]labels.Labels{}
		for _, ls := range all {
			var s series.Samples
			for at := int64(0); at < day; at += hour / 3 {
				v := float64(rng.IntN(1000))
				if at > 0 && rng.IntN(10) == 0 {
					v = math.Float64frombits(value.StaleNaN)
				}
				s.Times, s.Values = append(s.Times, start+d*day+at), append(s.Values, v)
			}
			byName[ls.String()], u.series[ls.String()] = ls, &aggregate.Buckets{}
			aggregate.Append(u.series[ls.String()], &s, hour)
			daily.series[ls.String()] = &aggregate.Buckets{}
			aggregate.Append(daily.series[ls.String()], &s, day)
		}
		r.addUnit(u, byName, hour)
		r.commitUnit(daily, byName, day, false)
	}
}

func TestDownsampledStepsReturnTheRowsOfAWholeScan(t *testing.T) {
	inBothStores(t, func(t *testing.T, r *rig, emptyCache func()) {
		rng, all := seed.Rand(t), stepSeries()
		r.addDays(rng, all, 1, 0, 2)
		r.addDays(rng, all[1:], 4, 5) // One series has ended.
		// Each of these ends among the rows at a midnight that two files share.
		for _, statement := range []string{
			`FROM "c@1h" ORDER BY time DESC, job, Zone LIMIT 170`,
			`FROM "c@1h" ORDER BY time, job, Zone LIMIT 195`,
			`FROM "c@1d" ORDER BY time DESC, job, Zone LIMIT 10`,
			`FROM "c@1d" ORDER BY time, job, Zone LIMIT 10`,
			`FROM "c@1h" WHERE epoch_ms(time) % 86400000 = 0 ORDER BY time DESC, job, Zone LIMIT 10`,
			`FROM "c@1h" WHERE epoch_ms(time) % 86400000 = 0 ORDER BY time, job, Zone LIMIT 10`,
		} {
			r.sameAsWhole(sql.Request{SQL: statement})
		}
		nearMidnight := func() int64 { return start + rng.Int64N(7)*day + (rng.Int64N(5)-2)*hour/2 }
		for range tier.Size(2, 4, 12) {
			for range tier.Size(6, 15, 40) {
				table := oneOf(rng, `"c@1h"`, `"c@1h"`, `"c@1d"`)
				filter := oneOf(rng, restrict.Filter{}, r.filter(`{Zone!="b"}`), r.filter(`{job="shop"}`, `{Zone="a"}`))
				conditions := []string{`"max" < 300`, "epoch_ms(time) % 86400000 = 0", "time <= " + instant(nearMidnight()), "time >= " + instant(nearMidnight())}
				emptyCache()
				r.sameAsWhole(sql.Request{SQL: timeOrdered(rng, table, "sum", conditions...), Filter: filter})
				r.checkFirstRows(sql.Request{SQL: fmt.Sprintf("FROM %s WHERE %s", table, oneOf(rng, append(conditions, "true")...)), Filter: filter}, oneOf(rng, 1, 20, 200, 2000))
			}
			from := nearMidnight()
			r.hide(manifest.Tombstone{Matchers: []*labels.Matcher{matcher(labels.MatchEqual, "Zone", oneOf(rng, "a", "c", ""))}, MinT: from, MaxT: from + oneOf(rng, 0, hour, day)})
		}
	})
}

// checkFirstRows checks that a statement with an unsorted LIMIT returns that many different rows of its whole result.
func (r *rig) checkFirstRows(request sql.Request, limit int) {
	r.t.Helper()
	all := r.mustAsk(request)
	request.SQL += fmt.Sprint(" LIMIT ", limit)
	got := r.mustAsk(request)
	slices.Sort(got)
	if n, want := len(got), min(limit, len(all)); n != want || len(slices.Compact(slices.Clone(got))) != want {
		r.t.Errorf("%s with %s: got %d rows, want %d different ones", request.SQL, request.Filter, n, want)
	}
	if i := slices.IndexFunc(got, func(row string) bool { return !slices.Contains(all, row) }); i >= 0 {
		r.t.Errorf("%s with %s: %s is not in the table", request.SQL, request.Filter, got[i])
	}
}

// Clients page with OFFSET, so the pages must not depend on the step that returns them.
func TestDownsampledPagesAreThoseOfTheWholeScan(t *testing.T) {
	t.Parallel()
	r := newRig(t, nil)
	r.addDays(seed.Rand(t), stepSeries(), 0, 1, 2, 3)
	for _, offset := range []int{0, 150, 300, 600} {
		r.sameAsWhole(sql.Request{SQL: fmt.Sprint(`FROM "c@1h" LIMIT 50 OFFSET `, offset)})
	}
}

func TestDownsampledLimitReadsOnlyTheFilesItNeeds(t *testing.T) {
	locallyAndInABucket(t, func(t *testing.T, r tappedRig) {
		r.addDays(r.rng, append(stepSeries(), jobSeries("billing", mark)), 0, 1, 2, 3, 4, 5)
		for statement, want := range map[string]int{
			`FROM "c@1h" LIMIT 10`:                                     1,
			`FROM "c@1h" LIMIT 300`:                                    2,
			`FROM "c@1h" ORDER BY time DESC LIMIT 1`:                   1,
			`FROM "c@1h" ORDER BY time LIMIT 10`:                       1,
			`SELECT job, last(sum, time) FROM "c@1h" GROUP BY job`:     1,
			`SELECT max(sum) FROM (FROM "c@1h" ORDER BY time LIMIT 9)`: 1,
			`SELECT count(*) FROM "c@1h"`:                              6,
		} {
			for _, filter := range []restrict.Filter{{}, r.filter(`{job!="billing"}`)} {
				rows := r.mustAsk(sql.Request{SQL: statement, Filter: filter})
				if _, files := r.tap.take(); len(rows) == 0 || len(files) != want {
					t.Errorf("%s with %s: got %d rows from %d files, want %d files", statement, filter, len(rows), len(files), want)
				}
			}
		}
	})
}
