package sqlrows

import (
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/prometheus/prometheus/model/labels"

	"herringbone/internal/seed"
	"herringbone/internal/tier"
	"herringbone/sql"
	"herringbone/sql/duck"
	"herringbone/storage/budget"
	"herringbone/storage/limits"
	"herringbone/storage/manifest"
	"herringbone/storage/series"
)

func TestUnorderedLimitDownloadsOnlyTheFilesItNeeds(t *testing.T) {
	t.Parallel()
	r := newRemoteRig(t, 2<<20, 1<<30) // Two of the four files fit.
	r.fill(seed.Rand(t), 4, 8, 12_000)
	for _, c := range []struct {
		statement   string
		rows, files int
	}{
		{"SELECT * FROM m LIMIT 10", 10, 1},
		{"SELECT * FROM m LIMIT 10 OFFSET 0", 10, 1},
		{"SELECT * FROM m LIMIT 10 OFFSET 95995", 10, 2},
		{"SELECT * FROM samples LIMIT 10", 10, 1},
		{"SELECT * FROM m WHERE epoch_ms(time) % 86400000 = 0 LIMIT 9", 9, 2},
		{"WITH some_rows AS (FROM m LIMIT 10) SELECT count(*) FROM some_rows", 1, 1},
		{"SELECT * FROM m LIMIT 10::INTEGER OFFSET '5'", 10, 1},
		{"SELECT * FROM m ORDER BY time DESC LIMIT 10::BIGINT", 10, 1},
		{"SELECT * FROM m LIMIT 0", 0, 0},
		{"SELECT * FROM (SELECT pod, count(*) FROM m GROUP BY pod) t LIMIT 0", 0, 0},
		{"SELECT * FROM (SELECT * FROM m ORDER BY time LIMIT 0) t", 0, 1},
		{"SELECT * FROM (SELECT * FROM m LIMIT 0) t", 0, 1},
		{"SELECT * FROM (SELECT * FROM m) t WHERE 1 = 0", 0, 0},
		{"SELECT 1, pod FROM m WHERE value > 0 AND false", 0, 0},
		{"SELECT * FROM m WHERE 1 <> 1", 0, 0},
		{"SELECT * FROM m WHERE NULL", 0, 0},
		{"SELECT * FROM m ORDER BY value LIMIT 0", 0, 0},
	} {
		var rows []string
		fetched := r.cold(func() { rows = r.mustAsk(sql.Request{SQL: c.statement}) })
		files := 0
		for f := range r.store.Snapshot().All() {
			if r.cache.Has(f.Name) {
				files++
			}
		}
		if len(rows) != c.rows || files != c.files || c.files == 0 && fetched > 0 {
			t.Errorf("%s: got %d rows from %d files (%d bytes), want %d from %d", c.statement, len(rows), files, fetched, c.rows, c.files)
		}
	}
}

// sparse selects 16 rows per day.
const sparse = "FROM m WHERE epoch_ms(time) % 86400000 < 2000"

// limitRig has five daily files. The oldest sample is in a later file, and the newest is in memory.
func limitRig(t *testing.T) *rig {
	r := newRig(t, nil)
	r.fill(seed.Rand(t), 5, 4, 1_500)
	r.write(point{podLabels(2), start - day, -3})
	r.flush()
	r.write(point{podLabels(3), start + 6*day, -4})
	return r
}

// Clients page with OFFSET, so each page must have the same rows in the same order as in a scan of everything.
func TestUnorderedLimitReturnsTheFirstRowsOfTheWholeScan(t *testing.T) {
	tier.In(t, tier.Normal)
	t.Parallel()
	r := limitRig(t)
	stopsEarly := map[string]bool{
		"FROM m LIMIT 5":                                   true,
		"FROM m WHERE value < 0 LIMIT 3":                   true,
		"SELECT min(value) FROM (FROM m LIMIT 7000)":       true,
		"FROM m WHERE pod = 'pod-1' LIMIT 1600":            false,
		"FROM m LIMIT 5 OFFSET 5":                          true,
		"FROM m LIMIT 5 OFFSET 11998":                      true,
		"FROM m LIMIT 5 OFFSET 30000":                      true,
		"(FROM m) LIMIT 5 OFFSET 11998":                    true,
		"FROM m LIMIT 10001":                               false,
		"FROM m ORDER BY value LIMIT 5":                    false,
		"SELECT count(*) FROM m LIMIT 1":                   false,
		"SELECT count(*) OVER () FROM m LIMIT 1":           false,
		"SELECT DISTINCT value > 2 FROM m LIMIT 1":         false,
		"SELECT value > 2 FROM m GROUP BY 1 LIMIT 1":       false,
		"SELECT 1 FROM m USING SAMPLE 3 ROWS LIMIT 1":      false,
		"SELECT 1 FROM m a JOIN m b USING (time) LIMIT 1":  false,
		"FROM (SELECT count(*) FROM (FROM m) u) v LIMIT 1": false,
	}
	for _, limit := range []int{20, 50, 60, 1000} {
		stopsEarly[fmt.Sprint(sparse, " LIMIT ", limit)] = true
	}
	for statement, stops := range stopsEarly {
		got, want := r.mustAsk(sql.Request{SQL: statement}), r.mustAsk(sql.Request{SQL: statement, Whole: true})
		if len(got) == 0 || !slices.Equal(got, want) {
			t.Errorf("%s:\n got %.1000s\nwant %.1000s", statement, fmt.Sprint(got), fmt.Sprint(want))
		}
		if plan := r.plan(statement); strings.Contains(plan, "ProgressiveEvalExec") != stops {
			t.Errorf("%s: want progressive=%t:\n%s", statement, stops, plan)
		}
	}
}

// With tombstones or deduplication, even a scan of everything has no fixed order, so this checks only which rows are returned.
func TestUnorderedLimitReturnsNoDeletedOrOverwrittenRows(t *testing.T) {
	t.Parallel()
	r := limitRig(t)
	r.hide(manifest.Tombstone{Matchers: []*labels.Matcher{matcher(labels.MatchEqual, "pod", "pod-0")}, MinT: start + day, MaxT: start + day + 1000})
	r.write(point{podLabels(0), start, -1}, point{podLabels(1), start + 500, -2}) // They overwrite rows of the first file.
	r.flush()
	r.write(point{podLabels(1), start + 2*day, -5}) // It stays in memory, and overwrites a row of the third.
	all := r.mustAsk(sql.Request{SQL: sparse})
	for _, limit := range []int{1, 20, 50, 60, 1000} {
		statement := fmt.Sprint(sparse, " LIMIT ", limit)
		got := r.mustAsk(sql.Request{SQL: statement})
		slices.Sort(got)
		if n, want := len(got), min(limit, len(all)); n != want || len(slices.Compact(got)) != want {
			t.Errorf("%s: got %d rows, want %d different ones", statement, n, want)
		}
		for _, row := range got {
			if !slices.Contains(all, row) {
				t.Errorf("%s: %s is not in the table", statement, row)
			}
		}
		if plan := r.plan(statement); !strings.Contains(plan, "ProgressiveEvalExec") {
			t.Errorf("%s does not stop early:\n%s", statement, plan)
		}
	}
}

func TestLimitHoldsTheRowsOfOnlyOneStep(t *testing.T) {
	t.Parallel()
	limit := &limits.Limits{MemoryPerQuery: 18 << 20}
	r := newRig(t, func(_ *rig, o *sql.EngineOptions) {
		o.Gate = limits.New(limits.Options{Of: func(series.Tenant) *limits.Limits { return limit }})
		var err error
		if o.Memory, err = budget.NewBudget(budget.BudgetOptions{Size: 64 << 20, Wait: time.Second}); err != nil {
			t.Fatal(err)
		}
	})
	r.fill(seed.Rand(t), 16, 4, 1_500)
	// Every step finds the same 4 MB in the first file, and none finds enough rows.
	scan := fmt.Sprintf("SELECT repeat('x', 1000) FROM m WHERE epoch_ms(time) - %d < 500000", start)
	for _, statement := range []string{scan + " LIMIT 5000", scan + " ORDER BY time LIMIT 5000"} {
		if rows, err := r.ask(sql.Request{SQL: statement}); err != nil || len(rows) != 4000 {
			t.Errorf("%s: got %d rows, %v; want 4000", statement, len(rows), err)
		}
	}
}

func TestLimitAsDriversSendIt(t *testing.T) {
	t.Parallel()
	r := limitRig(t)
	for _, clause := range []string{"LIMIT $n", "LIMIT $n::INTEGER", "LIMIT $n::int8 OFFSET $n::int2", "ORDER BY time DESC LIMIT $n::int4"} {
		for _, n := range []any{int64(7), "7"} {
			request := sql.Request{SQL: "FROM m " + clause, Params: duck.Params{Named: map[string]any{"n": n}}}
			rows := r.mustAsk(request)
			request.SQL = "EXPLAIN " + request.SQL
			if plan := strings.Join(r.mustAsk(request), "\n"); len(rows) != 7 || !strings.Contains(plan, "ProgressiveEvalExec") {
				t.Errorf("%s with %#v: got %d rows from:\n%s", clause, n, len(rows), plan)
			}
		}
	}
}

// These statements look as if they only ask for columns, but their results depend on the table.
func TestFalseConditionsThatReturnRows(t *testing.T) {
	t.Parallel()
	const all = "30002"
	limitRig(t).counts("of all rows", map[string]string{
		"SELECT count(*) + (SELECT count(*) FROM m) FROM m WHERE 1 = 0":                             all,
		"SELECT * REPLACE (count(*) + (SELECT count(*) FROM m) AS n) FROM (SELECT 1 n) WHERE false": all,
		"SELECT 1 FROM m WHERE 1 = 0 UNION ALL SELECT count(*) FROM m":                              all,
		"(SELECT 1 FROM m LIMIT 0) UNION ALL SELECT count(*) FROM m":                                all,
		"SELECT n FROM (SELECT count(*) n FROM m) WHERE 1 = 1":                                      all,
		"SELECT n FROM (SELECT count(*) n FROM m) WHERE 1 <> 0 AND true":                            all,
		"SELECT n FROM (SELECT count(*) n FROM m) WHERE 1 = 0 OR n > 0":                             all,
		"SELECT 30002 FROM m WHERE false HAVING (SELECT count(*) FROM m) > count(*)":                all,
		"SELECT count(*) FROM m LIMIT NULL":                                                         all,
	})
}
