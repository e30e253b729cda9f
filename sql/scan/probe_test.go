package scan

import (
	"fmt"
	"math"
	"slices"
	"strings"
	"testing"

	"github.com/prometheus/prometheus/model/labels"

	"herringbone/sql/plan"
	"herringbone/storage/budget"
	"herringbone/storage/series"
)

// writeFile flushes a file in which each host of the metric m has ten samples per second, from a time on.
func (r *rig) writeFile(from int64, samples int, hosts ...string) {
	r.t.Helper()
	b := &series.Batch{}
	for _, host := range hosts {
		b.Entries = append(b.Entries, series.Entry{Key: series.AppendKey(nil, labels.FromStrings("__name__", "m", "host", host)), Samples: int32(samples)})
		for i := range int64(samples) {
			b.Samples = append(b.Samples, series.Sample{T: from + i*100, V: float64(i)})
		}
	}
	if w, err := r.store.Append(r.t.Context(), tenant, b); err != nil || len(w.Rejected) > 0 {
		r.t.Fatal(err, w.Rejected)
	}
	r.flush()
}

// deliveries shows every step, as if none were enough, and describes what the worker gets for each. If groupBy is not nil, the goal
// is the last or first value of these groups.
func (r *rig) deliveries(st *Statement, ref Ref, goal Goal, groupBy []string) (got []string) {
	r.t.Helper()
	tables, err := st.Look([]Ref{ref}, Needs{})
	r.must(err)
	table := tables[0]
	if groupBy != nil {
		goal.Groups, err = table.FindGroups(groupBy, goal.Desc)
		r.must(err)
	}
	steps, whyNot, err := table.Steps(goal)
	r.must(err)
	if whyNot != "" {
		return []string{whyNot}
	}
	for step, err := range steps.All() {
		r.must(err)
		if err = table.Show(step); steps.Abandon(step, err) {
			got = append(got, "abandoned")
			continue
		}
		r.must(err)
		switch {
		case step.probe:
			got = append(got, fmt.Sprint("probe ", table.indexed.Rows))
		case table.indexed != nil:
			got = append(got, fmt.Sprint("index ", table.indexed.Rows))
		default:
			got = append(got, fmt.Sprint("scan ", len(table.sources)))
		}
	}
	return got
}

func between(ref Ref, minT, maxT int64) Ref {
	ref.Filter.MinT, ref.Filter.MaxT, ref.Filter.Ranges = minT, maxT, []series.TimeRange{{MinT: minT, MaxT: maxT}}
	return ref
}

func TestProbesOfOneFile(t *testing.T) {
	t.Parallel()
	r := newRig(t)
	r.writeFile(start, 10_000, "a", "b", "c", "d")
	all, newest := r.ref("m"), Goal{Desc: true, Rows: 10}
	for name, c := range map[string]struct {
		env     Env
		ref     Ref
		goal    Goal
		groupBy []string
		want    string
	}{
		"the newest rows":            {ref: all, goal: newest, want: "probe 40, probe 640, scan 1"},
		"the oldest rows":            {ref: all, goal: Goal{Rows: 10}, want: "probe 40, probe 640, scan 1"},
		"before a time":              {ref: between(all, plan.MinTime, start+900_050), goal: newest, want: "probe 40, probe 640, scan 1"},
		"after a time":               {ref: between(all, start+50, plan.MaxTime), goal: Goal{Rows: 10}, want: "probe 40, probe 640, scan 1"},
		"fewer rows than series":     {ref: between(all, plan.MinTime, start+900_050), goal: Goal{Desc: true, Rows: 1}, want: "probe 4, probe 64, scan 1"},
		"a second probe of too many": {ref: all, goal: Goal{Desc: true, Rows: 500}, want: "probe 2000, scan 1"},
		"a first probe of too many":  {ref: all, goal: Goal{Desc: true, Rows: 6000}, want: "scan 1"},
		"few rows in all":            {ref: r.ref("m", in("host", "a")), goal: newest, want: "index 10000"},
		"last values":                {ref: all, goal: Goal{Desc: true}, groupBy: []string{"host"}, want: "probe 12, scan 1"},
		"first values":               {ref: all, groupBy: []string{"host"}, want: "probe 12, scan 1"},
		"indexed=false":              {env: Env{NoIndex: true}, ref: all, goal: newest, want: "the query reads only 1 source"},
	} {
		st, _ := r.begin(c.env)
		if got := strings.Join(r.deliveries(st, c.ref, c.goal, c.groupBy), ", "); got != c.want {
			t.Errorf("%s: got %q, want %q", name, got, c.want)
		}
	}
}

func TestProbesAmongFiles(t *testing.T) {
	t.Parallel()
	r := newRig(t)
	r.writeFile(start, 10_000, "a", "b", "c")
	r.writeFile(start+series.DayMillis, 10_000, "a", "b", "c", "ended")
	r.writeFile(start+2*series.DayMillis, 10_000, "a", "b", "c")
	r.writeFile(start+3*series.DayMillis, 20, "a", "b", "c")
	written := r.ref("m", in("host", "a", "b", "c"))
	for name, c := range map[string]struct {
		ref     Ref
		goal    Goal
		groupBy []string
		want    string
	}{
		"a probe that the step before covers": {ref: written, goal: Goal{Desc: true, Rows: 3}, want: "index 60, probe 192, scan 2, scan 4"},
		"two probes in all":                   {ref: written, goal: Goal{Rows: 3}, want: "probe 12, probe 192, scan 1, scan 2, scan 4"},
		"series that are still written":       {ref: written, goal: Goal{Desc: true}, groupBy: []string{"host"}, want: "index 60, scan 2, scan 4"},
		"a series that has ended":             {ref: r.ref("m"), goal: Goal{Desc: true}, groupBy: []string{"host"}, want: "scan 4"},
		"one group for all series":            {ref: r.ref("m"), goal: Goal{Desc: true}, groupBy: []string{}, want: "index 60, scan 2, scan 4"},
	} {
		st, _ := r.begin(Env{})
		if got := strings.Join(r.deliveries(st, c.ref, c.goal, c.groupBy), ", "); got != c.want {
			t.Errorf("%s: got %q, want %q", name, got, c.want)
		}
	}
}

func TestShortSeriesGetNoProbe(t *testing.T) {
	t.Parallel()
	r := newRig(t)
	var hosts []string
	for i := range 100 {
		hosts = append(hosts, fmt.Sprint(i))
	}
	r.writeFile(start, 240, hosts...)
	st, _ := r.begin(Env{})
	if got := r.deliveries(st, r.ref("m"), Goal{Desc: true, Rows: 10}, nil); !slices.Equal(got, []string{"scan 1"}) {
		t.Errorf("got %q", got)
	}
}

// The index knows only the ends of a series, so it expects about a hundredth of the samples in the last quarter of an hour.
func TestTooManyRowsByIndexAreScanned(t *testing.T) {
	t.Parallel()
	r := newRig(t)
	const samples, lastMinutes = mostIndexed/2 + 1, start + series.DayMillis - 900_000
	b := &series.Batch{}
	for _, host := range []string{"a", "b"} {
		b.Entries = append(b.Entries, series.Entry{Key: series.AppendKey(nil, labels.FromStrings("__name__", "m", "host", host)), Samples: samples + 1})
		b.Samples = append(b.Samples, series.Sample{T: start})
		for i := range int64(samples) {
			b.Samples = append(b.Samples, series.Sample{T: lastMinutes + i})
		}
	}
	if w, err := r.store.Append(t.Context(), tenant, b); err != nil || len(w.Rejected) > 0 {
		t.Fatal(err, w.Rejected)
	}
	r.flush()
	for _, name := range []string{"m", "samples"} {
		st, session := r.begin(Env{})
		operators, err := show(st, between(r.ref(name), lastMinutes, plan.MaxTime), nil)
		r.must(err)
		dropped := slices.ContainsFunc(session.statements, func(s string) bool { return strings.HasPrefix(s, "DROP TABLE") })
		if !strings.Contains(operators, "ParquetExec") || len(session.tables) != 1 || session.tables[0].rows > mostIndexed || !dropped {
			t.Errorf("%s: the worker got %+v for:\n%s", name, session, operators)
		}
		st, _ = r.begin(Env{})
		if got := r.deliveries(st, r.ref(name), Goal{Desc: true, Rows: 100}, nil); !slices.Equal(got, []string{"abandoned", "scan 1"}) {
			t.Errorf("%s: got the steps %q", name, got)
		}
	}
}

func TestRowsByIndexLeaveTheNode(t *testing.T) {
	t.Parallel()
	r := newRig(t)
	r.writeFile(start, 4000, "a", "b", "c", "d")
	all, err := budget.NewBudget(budget.BudgetOptions{Size: 1 << 30})
	r.must(err)
	reservation := all.Open()
	defer reservation.Close()
	st, _ := r.begin(Env{Memory: reservation})
	st.ctx = budget.WithReservation(st.ctx, reservation)
	operators, err := show(st, r.ref("m"), nil)
	r.must(err)
	if !strings.Contains(operators, "SeriesIndexExec") || reservation.Held() > 4*selectedSeriesBytes {
		t.Errorf("the statement holds %d bytes after:\n%s", reservation.Held(), operators)
	}
}

func TestProbesReleaseTheirMemory(t *testing.T) {
	t.Parallel()
	r := newRig(t)
	r.writeFile(start, 10_000, "a", "b", "c", "d")
	all, err := budget.NewBudget(budget.BudgetOptions{Size: 1 << 30})
	r.must(err)
	held := func(goal Goal) (int64, []string) {
		reservation := all.Open()
		defer reservation.Close()
		st, session := r.begin(Env{Memory: reservation})
		st.ctx = budget.WithReservation(st.ctx, reservation)
		r.deliveries(st, r.ref("samples"), goal, nil)
		return reservation.Held(), slices.DeleteFunc(session.statements, func(s string) bool { return !strings.HasPrefix(s, "DROP TABLE") })
	}
	without, _ := held(Goal{Desc: true, Rows: 100_000})
	if with, dropped := held(Goal{Desc: true, Rows: 10}); with != without || len(dropped) != 2 {
		t.Errorf("the scan holds %d bytes after two probes and %d without; the worker ran %q", with, without, dropped)
	}
}

func TestShortestWindow(t *testing.T) {
	ended, goesOn := run{near: 100, far: 0, interval: 10, nearSample: true}, run{near: 100, far: 0, interval: 10}
	single := run{near: -5, far: -5, interval: math.Inf(1), nearSample: true}
	for name, c := range map[string]struct {
		runs       []run
		rows, want int64
	}{
		"the last sample":        {[]run{ended}, 1, 100},
		"all samples":            {[]run{ended}, 11, 0},
		"more than there are":    {[]run{ended}, 12, math.MinInt64},
		"a series that goes on":  {[]run{goesOn}, 1, 90},
		"two series":             {[]run{ended, goesOn}, 5, 80},
		"a lone sample far away": {[]run{ended, single}, 12, -5},
		"no series":              {nil, 1, math.MinInt64},
	} {
		if got := shortestWindow(c.runs, c.rows); got != c.want {
			t.Errorf("%s: got the cut %d, want %d", name, got, c.want)
		}
	}
}

func TestFindGroupsStaysWithinTheMemoryLimit(t *testing.T) {
	t.Parallel()
	r := newRig(t)
	var hosts []string
	for i := range 5000 {
		hosts = append(hosts, fmt.Sprintf("%0200d", i))
	}
	r.writeFile(start, 1, hosts...)
	all, err := budget.NewBudget(budget.BudgetOptions{Size: 1 << 30})
	r.must(err)
	for limit, fits := range map[int64]bool{2 << 20: false, 4 << 20: true} {
		reservation := all.Open()
		reservation.SetLimit(limit, func(needs int64) error { return fmt.Errorf("needs %d bytes", needs) })
		st, _ := r.begin(Env{Memory: reservation})
		tables, err := st.Look([]Ref{r.ref("m")}, Needs{})
		r.must(err)
		groups, err := tables[0].FindGroups([]string{"host"}, true)
		if (err == nil) != fits || fits && groups.Count != len(hosts) {
			t.Errorf("with %d bytes: got %+v, %v", limit, groups, err)
		}
		if reservation.Err() != nil || reservation.Held() != 0 {
			t.Errorf("with %d bytes: the statement holds %d, and has the error %v", limit, reservation.Held(), reservation.Err())
		}
		reservation.Close()
	}
}
