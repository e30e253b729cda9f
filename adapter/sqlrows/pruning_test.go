package sqlrows

import (
	"fmt"
	"math/rand/v2"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/prometheus/prometheus/model/labels"

	"herringbone/internal/seed"
	"herringbone/internal/tier"
	"herringbone/sql"
	"herringbone/sql/duck"
	"herringbone/storage/manifest"
	"herringbone/storage/restrict"
	"herringbone/storage/series"
)

// writeNoise writes series whose values do not compress, at equal distances.
func (r *rig) writeNoise(rng *rand.Rand, from, length, samples int64, sets ...labels.Labels) {
	b := &series.Batch{}
	for _, ls := range sets {
		b.Entries = append(b.Entries, series.Entry{Key: series.AppendKey(nil, ls), Samples: int32(samples)})
		for i := range samples {
			b.Samples = append(b.Samples, series.Sample{T: from + i*length/samples, V: rng.Float64()})
		}
	}
	if w, err := r.store.Append(r.t.Context(), tenant, b); err != nil || len(w.Rejected) > 0 {
		r.t.Fatal(err, w.Rejected)
	}
}

var otherMetric = labels.FromStrings("__name__", "other", "pod", "pod-0")

// checkFetches compares the bytes that a statement fetches with those of the statements that make up its optimised form.
func (r *remoteRig) checkFetches(statement string, optimised ...string) {
	r.t.Helper()
	var want int64
	for _, text := range optimised {
		want += r.cold(func() { r.mustAsk(sql.Request{SQL: "SELECT count(*) " + text}) })
	}
	got := r.cold(func() { r.mustAsk(sql.Request{SQL: "SELECT count(*) " + statement}) })
	r.t.Logf("%d bytes, optimised %d: %s", got, want, statement)
	if got == 0 || got > 2*want {
		r.t.Errorf("%s fetched %d bytes, and its optimised form %d", statement, got, want)
	}
}

func TestUsualFiltersFetchLittle(t *testing.T) {
	t.Parallel()
	rng, r := seed.Rand(t), newRemoteRig(t, 1<<30, 1<<30)
	for d := range int64(8) {
		r.writeNoise(rng, start+d*day, day, tier.Size[int64](500, 12_000, 12_000), podLabels(0), podLabels(1), otherMetric)
	}
	r.flush()
	r.mustAsk(sql.Request{SQL: "SELECT count(*) FROM samples"}) // The indexes stay in memory from now on.
	days := func(table string, first, last int) string {
		return fmt.Sprintf("FROM %s WHERE time >= '2026-01-0%d' AND time < '2026-01-0%d'", table, first, last+1)
	}
	age := time.Now().UnixMilli() - start
	for _, c := range [][]string{
		{fmt.Sprintf("FROM m WHERE time BETWEEN now() - to_minutes(%d) AND now() - to_minutes(%[1]d - 1200)", age/60_000), days("m", 1, 1)},
		{fmt.Sprintf("FROM m WHERE time >= current_date - %s AND time < current_date - %[1]s + 2", "(current_date - DATE '2026-01-01')::INT"), days("m", 1, 2)},
		{"FROM m WHERE time::date = '2026-01-03'", days("m", 3, 3)},
		{"FROM m WHERE date_trunc('day', time) = DATE '2026-01-03'", days("m", 3, 3)},
		{"FROM (" + days("m", 1, 1) + " UNION ALL " + days("m", 8, 8) + ")", days("m", 1, 1), days("m", 8, 8)},
		{"FROM m WHERE time < '2026-01-02' OR time >= '2026-01-08'", days("m", 1, 1), days("m", 8, 8)},
		{days("(SELECT * FROM m) t", 3, 3) + " AND pod = 'pod-1'", days("m", 3, 3) + " AND pod = 'pod-1'"},
		{"FROM (WITH c AS (SELECT time, value FROM m) " + days("c", 3, 3) + ")", days("m", 3, 3)},
		{days("m JOIN other USING (time, pod)", 3, 3), "FROM (" + days("m", 3, 3) + ") JOIN (" + days("other", 3, 3) + ") USING (time, pod)"},
	} {
		r.checkFetches(c[0], c[1:]...)
	}
}

// With and without pruning, statements return the same rows, in any zone and dialect and for a restricted user.
func TestPruningKeepsResults(t *testing.T) {
	t.Parallel()
	rng, r := seed.Rand(t), newRemoteRig(t, 1<<30, 1<<30)
	first := time.Date(2025, 10, 23, 0, 0, 0, 0, time.UTC).UnixMilli() // Daylight saving time in Europe ends three days later.
	samples := tier.Size[int64](7*24, 7*24*120, 7*24*120)
	r.writeNoise(rng, first, 7*day, samples, podLabels(0), podLabels(1), podLabels(2), otherMetric)
	r.hide(manifest.Tombstone{Matchers: []*labels.Matcher{matcher(labels.MatchEqual, "pod", "pod-1")}, MinT: first + day/2, MaxT: first + 2*day})
	r.writeNoise(rng, first, 7*day, 7*24, podLabels(0))
	r.flush()
	r.writeNoise(rng, first, 7*day, 7*12, podLabels(0), podLabels(1))

	pick := func(of ...string) string { return of[rng.IntN(len(of))] }
	condition := func() string {
		at := time.UnixMilli(first + rng.Int64N(7*4)*day/4).UTC()
		value := pick(at.Format("'2006-01-02'"), at.Format("'2006-01-02 15:04:05'"), at.Format("TIMESTAMPTZ '2006-01-02 15:04:05+00'"),
			at.Format("current_date - (current_date - DATE '2006-01-02')::INT")) // It does not change between the two runs.
		operand := pick("time", "time::date", "date_trunc('day', time)", "date_trunc('hour', time)", "date_trunc('week', time::timestamp)")
		return operand + pick(" = ", " < ", " <= ", " > ", " >= ") + value + pick("", "", " AND pod = 'pod-0'", " AND pod <> 'pod-2'")
	}
	for range tier.Size(2, 12, 400) {
		text := fmt.Sprintf("SELECT count(*), bit_xor(hash(q)) FROM ("+pick(
			"FROM @m WHERE %s OR %s",
			"FROM @m WHERE %s OR %s ORDER BY time DESC, pod LIMIT 50",
			"FROM (FROM @m WHERE %s) WHERE %s",
			"WITH c AS (FROM @m) FROM c WHERE %s UNION ALL FROM c WHERE %s",
			"FROM @m JOIN @other USING (time, pod) WHERE %s OR %s",
			"FROM @other ASOF JOIN @m USING (pod, time) WHERE %s AND %s",
		)+") q", condition(), condition())
		request := sql.Request{ReadOnly: true, Settings: duck.Settings{
			Zone: pick("", "", "Europe/Berlin", "Pacific/Kiritimati", "America/St_Johns"), PostgreSQL: rng.IntN(2) == 0,
		}}
		if rng.IntN(3) == 0 {
			request.Filter = restrict.New([]*labels.Matcher{matcher(labels.MatchNotEqual, "pod", "pod-1")})
		}
		var got []string
		request.SQL = strings.ReplaceAll(text, "@", "")
		r.cold(func() { got = r.mustAsk(request) })
		// No filter is applied through OFFSET.
		request.SQL = strings.NewReplacer("@m", "(FROM m OFFSET 0)", "@other", "(FROM other OFFSET 0)").Replace(text)
		if want := r.mustAsk(request); !slices.Equal(got, want) {
			t.Errorf("%s with %+v and filter %q: got %v, want %v", text, request.Settings, request.Filter, got, want)
		}
	}
}

// A delete is looked up only for the needed times, so the other rows of a file must not reach the statement.
func TestPrunedRowsDoNotReachExpressions(t *testing.T) {
	t.Parallel()
	h := history{rig: newRig(t, nil)}
	h.write(point{podLabels(0), start, 1}, point{podLabels(1), start + day/2, 2})
	h.hide(manifest.Tombstone{Matchers: []*labels.Matcher{matcher(labels.MatchEqual, "pod", "pod-1")}, MinT: start, MaxT: start + day})
	h.same(sql.Request{Scan: true, SQL: `SELECT count(*) FROM (FROM m WHERE CASE WHEN value = 2 THEN error(pod) ELSE true END)
		WHERE date_trunc('hour', time) = '2026-01-01'`}, []string{"1"})
}

// The worker computes bounds with parameters, and with the macros of a PostgreSQL session.
func TestBoundsInSessions(t *testing.T) {
	t.Parallel()
	r := newRig(t, nil)
	r.write(point{podLabels(0), start - 9*day, 1}, point{podLabels(0), start + day/2, 1}, point{podLabels(0), start + 9*day, 1})
	r.flush()
	age := (time.Now().UnixMilli() - start) / day
	for where, param := range map[string]any{
		"time::date = '2026-01-01' AND (time >= $1::timestamptz OR $1 = '')": "",
		"time::date = $1":       "2026-01-01",
		"time::date = $1::date": time.UnixMilli(start),
		"date_trunc('week', time) = date_trunc('week', TIMESTAMPTZ '2026-01-01') AND time > $1":          time.UnixMilli(start),
		"time BETWEEN date_trunc('day', now() - $1::interval) AND now() - $1::interval + INTERVAL 4 DAY": fmt.Sprint(age+2, " days"),
	} {
		for _, settings := range []duck.Settings{{}, {Zone: "Asia/Kolkata", PostgreSQL: true}} {
			request := sql.Request{SQL: "EXPLAIN FROM m WHERE " + where, Params: duck.Params{Positional: []any{param}}, Settings: settings, ReadOnly: true}
			if plan := strings.Join(r.mustAsk(request), "\n"); !strings.Contains(plan, "pruned: by time 2,") {
				t.Errorf("%s with %+v:\n%s", where, settings, plan)
			}
		}
	}
}
