package sql

import (
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/apache/arrow-go/v18/arrow"
	"github.com/prometheus/common/model"

	"herringbone/sql/duck"
	"herringbone/sql/syntax"
	"herringbone/sql/worker"
	"herringbone/storage/series"
)

// periods returns the length of the period that ends at each step of a call, whose range must be valid.
func (q *query) periods(call *syntax.PromQL) ([]time.Duration, error) {
	start, end, micros, _ := call.Range()
	step := time.Duration(micros) * time.Microsecond
	if step >= 24*time.Hour {
		text, err := q.stepText(call)
		if err != nil {
			return nil, err
		}
		fixed, err := model.ParseDuration(text)
		if err != nil { // DuckDB never prints an INTERVAL as a PromQL duration.
			return q.calendarPeriods(time.UnixMicro(start), time.UnixMicro(end), text)
		}
		step = time.Duration(fixed)
	}
	step = step.Truncate(time.Millisecond) // As the PromQL engine does.
	steps := 1 + (series.FloorDiv(end, 1000)-series.FloorDiv(start, 1000))/max(step.Milliseconds(), 1)
	return slices.Repeat([]time.Duration{step}, int(steps)), nil
}

// stepText returns the value of a call's step argument as text.
func (q *query) stepText(call *syntax.PromQL) (step string, err error) {
	statement, err := q.session.SQL(q.ctx, q.statement.StepQuery(call))
	if err != nil {
		return "", err
	}
	err = q.eachValue(statement, q.request.Params, func(column arrow.Array, row int) { step = strings.Clone(column.ValueStr(row)) })
	return strings.TrimSpace(step), err
}

// boundariesQuery returns the start of the first period, and all steps. Go's time package would resolve short months and
// clock changes differently, so the steps could not be joined with the user's own generate_series.
const boundariesQuery = `SELECT $1::TIMESTAMPTZ - $3::INTERVAL
	UNION ALL FROM system.main.generate_series($1::TIMESTAMPTZ, $2::TIMESTAMPTZ, $3::INTERVAL) ORDER BY 1`

// calendarPeriods is periods for an interval in the session's time zone.
func (q *query) calendarPeriods(start, end time.Time, interval string) (periods []time.Duration, err error) {
	var boundaries []time.Time
	err = q.eachValue(boundariesQuery, duck.Params{Positional: []any{start, end, interval}}, func(column arrow.Array, row int) {
		if t, ok := timestampAt(column, row); ok {
			boundaries = append(boundaries, time.UnixMicro(t).Truncate(time.Millisecond))
		}
	})
	if err != nil {
		return nil, err
	}
	if len(boundaries) < 2 {
		return nil, fmt.Errorf("the interval %.50q has no steps", interval)
	}
	for i, t := range boundaries[1:] {
		periods = append(periods, t.Sub(boundaries[i]))
	}
	return periods, nil
}

// eachValue calls each for every row of the first column of a small result.
func (q *query) eachValue(statement string, params duck.Params, each func(column arrow.Array, row int)) (err error) {
	rows, err := q.session.Query(q.ctx, statement, params, worker.QueryOptions{MaxBytes: duck.MaxMeta})
	if err != nil {
		return err
	}
	defer rows.Close()
	defer func() { // The worker is not trusted to send valid arrays.
		if p := recover(); p != nil {
			err = series.Errorf(series.ErrCorrupt, "corrupt result batch: %v", p)
		}
	}()
	for rows.Next() {
		column := rows.Batch().Column(0)
		for row := range column.Len() {
			each(column, row)
		}
	}
	return rows.Err()
}
