package scan

import (
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"github.com/prometheus/prometheus/model/labels"

	"herringbone/sql/plan"
	"herringbone/storage/budget"
	"herringbone/storage/series"
)

// These tests count what a statement's worker gets.

func TestNamedMetricsCopyOnlyTheirUnflushedRows(t *testing.T) {
	t.Parallel()
	r := newRig(t)
	for _, metric := range []string{"a", "b", "c"} {
		r.write(11_000, "__name__", metric)
	}
	for _, c := range []struct {
		names []string
		rows  int64
		files int
	}{
		{[]string{"a", "b"}, 22_000, 2},
		{[]string{"a", "b"}, 22_000, 2}, // The files exist now.
		{[]string{"", "b", "c", "missing"}, 22_000, 2},
		{[]string{"a", "missing"}, 11_000, 0},
	} {
		st, session := r.begin(Env{})
		_, err := show(st, r.ref("samples", in("__name__", c.names...)), nil)
		r.must(err)
		if rows, files := st.Report().UnflushedRows, len(session.files()); rows != c.rows || files != c.files {
			t.Errorf("%q: got %d rows in %d files, want %d in %d", c.names, rows, files, c.rows, c.files)
		}
		if scans := strings.Count(strings.Join(session.statements, "\n"), "read_parquet("); scans != min(c.files, 1) {
			t.Errorf("%q: the view has %d scans", c.names, scans)
		}
	}
	if written, err := os.ReadDir(filepath.Join(r.opts.Dir, "unflushed")); len(written) != 3 {
		t.Errorf("the statements wrote %d files, want one for each metric: %v", len(written), err)
	}
}

// twelveLabels returns a series of the metric m with the label host and eleven others.
func twelveLabels(host string) []string {
	pairs := []string{"__name__", "m", "host", host}
	for i := range 11 {
		pairs = append(pairs, fmt.Sprint("label", i), "x")
	}
	return pairs
}

func TestUnusedLabelsAreNotLoaded(t *testing.T) {
	t.Parallel()
	const timeValueHost, withStale, withAllLabels = 3, 4, 15
	r := newRig(t)
	loads := func(what string, env Env, want ...loadedTable) {
		t.Helper()
		st, session := r.begin(env)
		ref := r.ref("m", in("host", "a", "b"))
		ref.Columns = []string{"host", "value"}
		_, err := show(st, ref, nil)
		r.must(err)
		if !slices.Equal(session.tables, want) {
			t.Errorf("%s: loaded %+v, want %+v", what, session.tables, want)
		}
	}
	r.write(100, twelveLabels("a")...)
	loads("unflushed rows", Env{}, loadedTable{100, withStale})

	r.flush()
	r.write(50, twelveLabels("b")...)
	loads("rows by index, which include the unflushed ones", Env{}, loadedTable{150, timeValueHost})
	loads("unflushed rows next to a file", Env{NoIndex: true}, loadedTable{50, withStale})

	r.write(1, twelveLabels("a")...)
	loads("unflushed rows that overwrite a file", Env{NoIndex: true}, loadedTable{51, withAllLabels})
}

// Both statements select 100,000 of a file's 1.7 million rows, which would be too many cells with all labels.
func TestManyRowsAreReadByIndexOnlyIfAScanWouldReadFarMore(t *testing.T) {
	t.Parallel()
	r := newRig(t)
	for host := range 17 {
		r.write(100_000, twelveLabels(fmt.Sprint(host))...)
	}
	r.flush()
	oneSeries, shortTime := r.ref("m", in("host", "7")), r.ref("m")
	shortTime.Filter.MaxT = start + 100*5881
	shortTime.Filter.Ranges = []series.TimeRange{{MinT: plan.MinTime, MaxT: shortTime.Filter.MaxT}}
	for name, c := range map[string]struct {
		ref    Ref
		loaded []loadedTable
		files  int
	}{
		"in few row groups": {oneSeries, nil, 1},
		"in all row groups": {shortTime, []loadedTable{{17 * 5882, 3}}, 0},
	} {
		st, session := r.begin(Env{})
		c.ref.Columns = []string{"host", "value"}
		_, err := show(st, c.ref, nil)
		r.must(err)
		if !slices.Equal(session.tables, c.loaded) || len(session.files()) != c.files {
			t.Errorf("%s: got the tables %+v and %d files", name, session.tables, len(session.files()))
		}
	}
}

// The overlaps of unflushed rows are found from what Look saw, so the worker must not get more than that.
func TestUnflushedRowsAreThoseOfLook(t *testing.T) {
	t.Parallel()
	r := newRig(t)
	r.write(10, "__name__", "m")
	st, session := r.begin(Env{})
	tables, err := st.Look([]Ref{r.ref("m")}, Needs{})
	r.must(err)
	r.write(20, "__name__", "m")
	r.must(tables[0].Show(Step{}))
	if len(session.tables) != 1 || session.tables[0].rows != 10 {
		t.Errorf("loaded %+v", session.tables)
	}
}

func TestRowsAreScannedIfReadingByIndexNeedsTooMuchMemory(t *testing.T) {
	t.Parallel()
	r := newRig(t)
	b := &series.Batch{}
	for i := range 5000 {
		b.Entries = append(b.Entries, series.Entry{Key: series.AppendKey(nil, labels.FromStrings(twelveLabels(fmt.Sprint(i))...)), Samples: 1})
		b.Samples = append(b.Samples, series.Sample{T: start})
	}
	_, err := r.store.Append(t.Context(), tenant, b)
	r.must(err)
	r.flush()
	for limit, operator := range map[int64]string{2 << 20: "ParquetExec", 32 << 20: "SeriesIndexExec"} {
		all, err := budget.NewBudget(budget.BudgetOptions{Size: 1 << 30})
		r.must(err)
		reservation := all.Open()
		reservation.SetLimit(limit, func(needs int64) error { return fmt.Errorf("needs %d bytes", needs) })
		st, _ := r.begin(Env{Memory: reservation})
		st.ctx = budget.WithReservation(st.ctx, reservation)
		ref := r.ref("m")
		ref.Columns = []string{"value"}
		if operators, err := show(st, ref, nil); err != nil || !strings.Contains(operators, operator) {
			t.Errorf("with %d bytes: got %v for:\n%s", limit, err, operators)
		}
		reservation.Close()
	}
}

// Each statement selects 1/100 of a local file, which is too many rows to read by index with all labels.
func TestLocalDeliveryFollowsTheRowGroupsAndNotEarlierScans(t *testing.T) {
	t.Parallel()
	r := newRig(t)
	for host := range 400 {
		pairs := []string{"__name__", "m", "host", fmt.Sprintf("%03d", host), "rack", fmt.Sprint(host % 20)}
		for i := range 30 {
			pairs = append(pairs, fmt.Sprint("tag", i), "x")
		}
		r.write(10_000, pairs...)
	}
	r.flush()
	adjacent, scattered := r.ref("m", in("host", "007", "008", "009", "010")), r.ref("m", in("rack", "7"))
	scattered.Filter.MaxT = start + 100*1999
	scattered.Filter.Ranges = []series.TimeRange{{MinT: plan.MinTime, MaxT: scattered.Filter.MaxT}}
	for i, c := range []struct {
		ref      Ref
		operator string
	}{
		{scattered, "ExtractExec: files=1, rows copied by series index=40000,"},
		{adjacent, "ParquetExec: level=0, files=1,"},
		{r.ref("m"), "ParquetExec: level=0, files=1,"},
		{scattered, "ExtractExec: files=1, rows copied by series index=40000,"},
	} {
		st, _ := r.begin(Env{})
		if operators, err := show(st, c.ref, nil); err != nil || !strings.Contains(operators, c.operator) {
			t.Errorf("statement %d: got %v for:\n%s", i, err, operators)
		}
	}
}
