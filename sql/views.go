package sql

import (
	"cmp"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/prometheus/common/model"
	"github.com/prometheus/prometheus/model/histogram"
	"github.com/prometheus/prometheus/model/labels"

	"herringbone/sql/plan"
	"herringbone/sql/syntax"
	"herringbone/sql/tables"
	"herringbone/storage/series"
)

// This file evaluates a tenant's PromQL views.
//
// A view is one finite table, whatever statement reads it. A statement's filter only says which steps can be left out, and DuckDB
// still applies every condition. So it is enough that no row depends on the evaluated range: the steps are fixed, promql.API.CheckView
// has rejected expressions that could, and approximate results fail. Label filters are not passed on to the expression, because
// that would change the result of x / scalar(sum(x)).

// loadViews creates the table of each view that the statement reads. Like loadPromQL, it runs before anything else reserves memory.
func (q *query) loadViews() error {
	isView := func(ref syntax.Table) bool {
		_, ok := q.schema.Views.Find(ref)
		return ok
	}
	if !slices.ContainsFunc(q.statement.Tables, isView) {
		return nil
	}
	if err := q.current(); err != nil {
		return err
	}
	// Resolving drops the filters of generated tables, which relate has yet to make.
	defer copy(q.statement.Tables, slices.Clone(q.statement.Tables))
	if _, err := q.resolve(); err != nil { // Time bounds cross a join only once the columns are known.
		return err
	}
	for i, ref := range q.statement.Tables {
		view, ok := q.schema.Views.Find(ref)
		if !ok {
			continue
		}
		rows, err := q.evaluateView(view, ref.Filter)
		if err == nil {
			err = q.loadPromTable(tables.View(ref), fmt.Sprint("__view_", i), rows, rows.labelColumns(), len(rows.sets))
		}
		if err != nil {
			return fmt.Errorf("view %q: %w", view.Name, err)
		}
		q.memory.Settle(0)
	}
	return nil
}

// viewSteps returns the times of the first and last rows that a filter can let through. first > last if there are none.
func viewSteps(view tables.PromQLView, f syntax.Filter, until time.Time) (first, last int64) {
	step := view.Step.Milliseconds()
	first, last = max(f.MinT, view.Since.UnixMilli()), min(f.MaxT, until.UnixMilli()-step)
	if first > last { // Rounding could overflow.
		return first, last
	}
	return (first + step - 1) / step * step, last / step * step
}

// evaluateView returns the rows that the statement needs, or more. A preview starts with the last day.
func (q *query) evaluateView(view tables.PromQLView, f syntax.Filter) (*viewTable, error) {
	first, last := viewSteps(view, f, q.schema.Views.Until)
	if q.statement.Describe || first > last {
		return q.newViewTable(view), nil
	}
	from := first
	enough, isPreview := cmp.Or(q.subquery(), q.statement).PreviewRows()
	forgetSeries := q.admitted.SeriesCheckpoint()
	for span := int64(series.DayMillis); ; span *= 8 {
		if isPreview && !q.request.Whole {
			from = max(first, last+view.Step.Milliseconds()-span)
		}
		table := q.newViewTable(view)
		if err := table.evaluate(from, last); err != nil {
			return nil, fmt.Errorf("rows from %s to %s: %w", plan.Instant(from), plan.Instant(last), err)
		}
		if from == first || int64(table.rows) >= enough {
			q.report.views = append(q.report.views, fmt.Sprintf("%s, rows from %s to %s", view.Name, plan.Instant(from), plan.Instant(last)))
			return table, nil
		}
		forgetSeries()
		q.memory.Settle(0)
	}
}

// viewTable has rows of a view.
type viewTable struct {
	pointTable
	view tables.PromQLView
	sets []labels.Labels
}

func (q *query) newViewTable(view tables.PromQLView) *viewTable {
	return &viewTable{pointTable: pointTable{query: q, nanIsNull: true}, view: view}
}

// evaluate adds the rows from the time first to last. It makes one query, because the results cache retains one range per expression.
func (table *viewTable) evaluate(first, last int64) error {
	q, step := table.query, table.view.Step
	start, end := time.UnixMilli(first).Add(step), time.UnixMilli(last).Add(step)
	if err := checkViewZone(q.request.Settings.Zone, step, first, end.UnixMilli()); err != nil {
		return err
	}
	const durationBytes = 8
	steps := 1 + (last-first)/step.Milliseconds()
	if err := q.memory.Grow(q.ctx, steps*durationBytes); err != nil {
		return err
	}
	ctx := series.WithLack(q.ctx) // Apart from the statement's other warnings.
	err := q.engine.opts.PromQL(ctx, q.tenant, table.view.Expr, start, end, slices.Repeat([]time.Duration{step}, int(steps)), false, table.addPoint)
	// BI tools hide warnings, so they are errors.
	switch notes := series.PartialOf(ctx); {
	case err != nil:
		return err
	case len(notes.Warnings()) > len(notes.Lack()): // The node doubts that it is current.
		return series.Errorf(series.ErrNotReady, "%s", notes.Warnings()[len(notes.Lack())])
	case len(notes.Lack()) > 0:
		return series.Errorf(series.ErrInvalid, "a view fails on any warning: %s", notes.Lack()[0])
	}
	return nil
}

// checkViewZone returns an error if a period between two times, in milliseconds, could span a local midnight.
func checkViewZone(name string, step time.Duration, from, to int64) error {
	zone, err := time.LoadLocation(name)
	if err != nil {
		return err
	}
	// Offsets last for more than a day, so it is enough to check each day and the end.
	for day := from; day < to+series.DayMillis; day += series.DayMillis {
		t := time.UnixMilli(min(day, to)).In(zone)
		if _, seconds := t.Zone(); time.Duration(seconds)*time.Second%step != 0 {
			return series.Errorf(series.ErrInvalid, "steps of %s do not add up to days in the time zone %s (%s); "+
				"give the view a step of 15m", model.Duration(step), name, t.Format("-07:00"))
		}
	}
	return nil
}

// addPoint receives the points of one series after the other.
func (table *viewTable) addPoint(ls labels.Labels, t int64, v float64, h *histogram.FloatHistogram) error {
	if h != nil {
		return series.Errorf(series.ErrInvalid, "the expression returns a native histogram; apply histogram_count, histogram_sum or histogram_quantile to it")
	}
	if n := len(table.sets); n == 0 || !labels.Equal(ls, table.sets[n-1]) {
		if err := ls.Validate(table.checkDeclared); err != nil {
			return err
		}
		table.sets = append(table.sets, ls)
	}
	return table.add(int64(len(table.sets)-1), t-table.view.Step.Milliseconds(), v, nil)
}

func (table *viewTable) checkDeclared(l labels.Label) error {
	if l.Name == labels.MetricName || slices.Contains(table.view.Labels, l.Name) {
		return nil
	}
	return series.Errorf(series.ErrInvalid, "the expression returns the label %q; add it to the view's labels, or remove it with an aggregation", l.Name)
}

// labelColumns returns the columns of the table of series. They are numbered, because a label could have the name of another column.
func (table *viewTable) labelColumns() (columns []plan.ArrowColumn[int64]) {
	for i, label := range table.view.Labels {
		columns = append(columns, plan.OptionalTextColumn(fmt.Sprint("l", i), func(id int64) string { return table.sets[id].Get(label) }))
	}
	return columns
}

func (table *viewTable) columns() string {
	list := []string{"value"}
	for _, c := range table.view.Table().Columns {
		if c.Kind == plan.Label {
			list = append(list, fmt.Sprintf("l%d AS %s", slices.Index(table.view.Labels, c.Label), syntax.QuoteName(c.Name)))
		}
	}
	return strings.Join(list, ", ")
}
