package sql

import (
	"cmp"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/apache/arrow-go/v18/arrow"
	"github.com/apache/arrow-go/v18/arrow/array"
	"github.com/prometheus/common/model"

	"herringbone/sql/duck"
	"herringbone/sql/syntax"
	"herringbone/sql/worker"
	"herringbone/storage/series"
)

// periods returns the length of the period that ends at each step of a call, whose range must be valid. It also reports
// whether the steps follow calendar months.
func (q *query) periods(call *syntax.PromQL) (periods []time.Duration, monthly bool, err error) {
	start, end, micros, _ := call.Range()
	step := time.Duration(micros) * time.Microsecond
	if step < 24*time.Hour {
		return fixedPeriods(call, step), false, nil
	}
	text, err := q.stepText(call)
	if err != nil {
		return nil, false, err
	}
	if fixed, err := model.ParseDuration(text); err == nil { // DuckDB never prints an INTERVAL as a PromQL duration.
		return fixedPeriods(call, time.Duration(fixed)), false, nil
	}
	interval, err := q.parseInterval(text)
	if err != nil {
		return nil, false, err
	}
	// With mixed signs, calendar steps need not advance: '1 month -30 days' goes backward in February.
	if interval.Months < 0 || interval.Days < 0 || interval.Nanoseconds < 0 {
		return fixedPeriods(call, step), false, nil
	}
	monthly = interval.Months > 0
	isUTC := cmp.Or(q.request.Settings.Zone, "UTC") == "UTC"
	if isUTC && !monthly && step%time.Millisecond == 0 { // All days are equally long, so there is no need to query the boundaries.
		return slices.Repeat([]time.Duration{step}, int(1+(end-start)/micros)), false, nil
	}
	if monthly {
		if err := q.warnAboutMonthlyStart(time.UnixMicro(start)); err != nil {
			return nil, false, err
		}
	}
	periods, err = q.calendarPeriods(call, text)
	return periods, monthly, err
}

// fixedPeriods is periods for evenly spaced steps.
func fixedPeriods(call *syntax.PromQL, step time.Duration) []time.Duration {
	start, end, _, _ := call.Range()
	step = step.Truncate(time.Millisecond) // As the PromQL engine does.
	steps := 1 + (series.FloorDiv(end, 1000)-series.FloorDiv(start, 1000))/max(step.Milliseconds(), 1)
	return slices.Repeat([]time.Duration{step}, int(steps))
}

// stepText returns the value of a call's step argument as text.
func (q *query) stepText(call *syntax.PromQL) (step string, err error) {
	statement, err := q.session.SQL(q.ctx, q.statement.StepQuery(call, q.request.ImplicitCasts))
	if err != nil {
		return "", err
	}
	err = q.eachValue(statement, q.request.Params, func(column arrow.Array, row int) { step = strings.Clone(column.ValueStr(row)) })
	return strings.TrimSpace(step), err
}

func (q *query) parseInterval(text string) (interval arrow.MonthDayNanoInterval, err error) {
	err = q.eachValue("SELECT $1::INTERVAL", duck.Params{Positional: []any{text}}, func(column arrow.Array, row int) {
		interval = column.(*array.MonthDayNanoInterval).Value(row)
	})
	return interval, err
}

// warnAboutMonthlyStart warns if monthly steps do not start at local midnight, or start on a day that can be a month's last. Such a
// start is usually midnight on the first in another time zone.
func (q *query) warnAboutMonthlyStart(start time.Time) error {
	const shortestMonth = 28
	const wallClock = "SELECT system.main.epoch_ms($1::TIMESTAMPTZ::TIMESTAMP)"
	warnings, zone := series.PartialOf(q.ctx), cmp.Or(q.request.Settings.Zone, "UTC")
	return q.eachValue(wallClock, duck.Params{Positional: []any{start}}, func(column arrow.Array, row int) {
		switch local := column.(*array.Int64).Value(row); {
		case time.UnixMilli(local).UTC().Day() >= shortestMonth:
			warnings.Lacks(fmt.Sprintf("the steps start on day %d or later in the session's time zone, %s, so their periods are "+
				"not calendar months; start on the first of a month in that zone", shortestMonth, zone))
		case local%series.DayMillis != 0:
			warnings.Lacks(fmt.Sprintf("the steps do not start at midnight in the session's time zone, %s, so their periods are "+
				"not calendar months, and the last one can be missing; write the start and end as dates without an offset", zone))
		}
	})
}

// boundariesQuery returns start + n * interval up to the end. Adding to the previous step instead would carry the shift from a
// short month or a skipped hour into all later steps. DuckDB computes it, because Go's time zone rules can differ from the
// statement's. A time zone can skip a whole day, so two boundaries can be equal, and n = -1 may not be before the start.
const boundariesQuery = `SELECT DISTINCT $1::TIMESTAMPTZ + n * $3::INTERVAL AS boundary
	FROM system.main.generate_series(-2, $4::BIGINT) AS steps(n) WHERE boundary <= $2::TIMESTAMPTZ ORDER BY 1`

// calendarPeriods is periods for an interval in the session's time zone.
func (q *query) calendarPeriods(call *syntax.PromQL, interval string) (periods []time.Duration, err error) {
	from, to, step, _ := call.Range()
	start, end := time.UnixMicro(from), time.UnixMicro(to)
	enoughSteps := 2*(to-from)/step + 1 // Months and days are longer than half their nominal length.
	var boundaries []time.Time
	err = q.eachValue(boundariesQuery, duck.Params{Positional: []any{start, end, interval, enoughSteps}}, func(column arrow.Array, row int) {
		if t, ok := timestampAt(column, row); ok {
			boundaries = append(boundaries, time.UnixMicro(t).Truncate(time.Millisecond))
		}
	})
	if err != nil {
		return nil, err
	}
	first := slices.IndexFunc(boundaries, start.Truncate(time.Millisecond).Equal)
	if first < 1 {
		return nil, fmt.Errorf("the interval %.50q has no steps", interval)
	}
	for i := first; i < len(boundaries); i++ {
		periods = append(periods, boundaries[i].Sub(boundaries[i-1]))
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
