package syntax

import (
	"fmt"
	"math"
	"strconv"
	"strings"
	"testing"
	"time"

	"herringbone/internal/tier"
)

// TestTimesOfAnyCondition: a filter lets through every row that satisfies a condition
// on time, however it is written. DuckDB judges the condition without any bound, over
// the rows next to the bound's ends and others.
func TestTimesOfAnyCondition(t *testing.T) {
	conditions := tier.Size(60, 300, 3000)
	rng, pick := chance(t)
	w := timeWriter{rng.IntN, pick}
	bounded, wrong := 0, 0
	for range conditions {
		where, params := w.condition(2), Params{}
		for i := 1; strings.Contains(where, "$"+strconv.Itoa(i)); i++ {
			params[strconv.Itoa(i)] = w.text()
		}
		st := mustParse(t, "SELECT 1 FROM t WHERE "+where, params)
		ask(t, st, params)
		f := st.Tables[0].Filter
		if f.MinT == math.MinInt64 && f.MaxT == math.MaxInt64 {
			continue
		}
		hidden, err := newJudge().rows(fmt.Sprintf("SELECT time::VARCHAR FROM (SELECT make_timestamptz(1000 * ms) AS time FROM (VALUES %s) v(ms)) WHERE %s", outside(f), where), params)
		if err != nil {
			continue // The statement fails with any rows.
		}
		bounded++
		if len(hidden) > 0 {
			wrong++
			t.Errorf("%s %v: rows are read from %d to %d, without %v", where, params, f.MinT, f.MaxT, hidden)
		}
		if wrong > 20 {
			t.FailNow()
		}
	}
	if bounded < conditions/5 {
		t.Errorf("only %d of %d conditions ran and had a bound", bounded, conditions)
	}
}

// outside are times, in milliseconds, that a filter does not let through: those next to
// its ends and some that are far from them.
func outside(f Filter) string {
	const first, last = -9_000_000_000_000_000, 9_000_000_000_000_000 // Years that DuckDB has.
	var times []string
	for _, far := range []int64{0, 1, 999, 3_600_000, syntaxDay, 31 * syntaxDay, 400 * syntaxDay} {
		if f.MinT > first+500*syntaxDay {
			times = append(times, fmt.Sprintf("(%d)", min(f.MinT-1, last)-far))
		}
		if f.MaxT < last-500*syntaxDay {
			times = append(times, fmt.Sprintf("(%d)", max(f.MaxT+1, first)+far))
		}
	}
	return strings.Join(append(times, "(NULL)"), ", ")
}

// timeWriter writes random conditions on the column time.
type timeWriter struct {
	below func(n int) int
	pick  func(of ...string) string
}

func (w timeWriter) condition(depth int) string {
	if depth > 0 && w.below(3) == 0 {
		return "(" + w.condition(depth-1) + w.pick(" AND ", " OR ", " AND NOT ") + w.condition(depth-1) + ")"
	}
	switch w.below(8) {
	case 0:
		return "time " + w.pick("", "NOT ") + "BETWEEN " + w.value(2) + " AND " + w.value(2)
	case 1:
		return w.value(2) + w.pick(" < ", " <= ", " > ", " >= ", " = ") + "time"
	case 2:
		return "NOT time" + w.pick(" < ", " <= ", " > ", " >= ", " <> ") + w.value(2)
	case 3:
		return "time" + w.pick(" IN (", " NOT IN (") + w.value(1) + ", " + w.value(1) + ")"
	default:
		return "time" + w.pick(" < ", " <= ", " > ", " >= ", " = ") + w.value(2)
	}
}

// value writes an expression that mostly is a time.
func (w timeWriter) value(depth int) string {
	if depth > 0 {
		switch w.below(9) {
		case 0, 1, 2:
			return w.value(depth-1) + w.pick(" + ", " - ") + w.interval()
		case 3:
			return "date_trunc(" + w.pick("'second'", "'hour'", "'day'", "'week'", "'month'", "'year'") + ", " + w.value(depth-1) + ")"
		case 4:
			return "(" + w.value(depth-1) + ")::" + w.kind()
		case 5:
			return w.pick("coalesce(NULL, ", "greatest(", "least(") + w.value(depth-1) + ", " + w.value(depth-1) + ")"
		case 6:
			return "((" + w.value(depth-1) + ") AT TIME ZONE " + w.pick("'UTC'", "'Europe/Berlin'", "'America/New_York'") + ")"
		}
	}
	text := "'" + w.text() + "'"
	switch w.below(12) {
	case 0, 1:
		return text
	case 2, 3, 4, 5:
		return w.kind() + " " + text
	case 6:
		return w.pick("CAST(", "TRY_CAST(") + text + " AS " + w.kind() + ")"
	case 7:
		return w.pick("$1", "$1::TIMESTAMP", "$1::TIMESTAMPTZ", "CAST($1 AS DATE)")
	case 8:
		return w.pick("to_timestamp(1767225600.0004)", "make_timestamp(1767225600000001)", "epoch_ms(1767225599999)", "make_date(2026, 2, 28)", "make_timestamptz(2026, 3, 29, 1, 59, 59.9999, 'Europe/Berlin')", "NULL")
	default:
		return w.pick("now()", "current_timestamp", "current_date", "today()", "get_current_timestamp()", "localtimestamp", "ago("+w.interval()+")")
	}
}

func (w timeWriter) kind() string {
	return w.pick("TIMESTAMP", "TIMESTAMP", "TIMESTAMPTZ", "TIMESTAMPTZ", "DATE", "TIMESTAMP_S", "TIMESTAMP_MS", "TIMESTAMP_NS", "VARCHAR")
}

// text writes a time as people and programs do, and as they should not.
func (w timeWriter) text() string {
	if w.below(12) == 0 {
		return w.pick("infinity", "-infinity", "epoch", "290000-12-31", "12026-01-01 00:00:00", "0044-03-15 (BC)", "0001-01-01", "2026-02-30", "2026-01-02 24:00:00", "soon", "")
	}
	at := time.Date(2026, 1, 1, 0, 0, 0, 0, time.UTC).AddDate(w.below(3)-1, w.below(12), w.below(31)).Add(time.Duration(w.below(86_400)) * time.Second)
	text := at.Format(w.pick("2006-01-02", "2006-01-02 15:04:05", "2006-01-02 15:04:05", "2006-01-02T15:04:05", "2006-01-02 15:04", "2006-1-2 15:04:05", "2006-01-02 15:04:59"))
	if strings.Count(text, ":") == 2 {
		text += w.pick("", "", ".5", ".001", ".0005", ".000999", ".123456", ".9999999", ".000000001", ".1234567891", ".")
		text += w.pick("", "", "Z", "+00", "+01", "+01:00", "-05:30", "+14:00", "-00:00", " UTC", " Europe/Berlin", " +02", "z")
	}
	return text
}

func (w timeWriter) interval() string {
	n := w.pick("0", "1", "2", "9", "30", "59", "90", "1001", "-3")
	unit := w.pick("SECOND", "MINUTE", "HOUR", "DAY", "WEEK", "MONTH", "QUARTER", "YEAR", "MILLISECOND")
	switch w.below(8) {
	case 0:
		return "INTERVAL (" + n + w.pick(".9", ".5", ".0", ".04") + ") " + unit
	case 1:
		return "INTERVAL '" + n + w.pick("", ".5", ".9") + " " + unit + w.pick("", "S") + "'"
	case 2:
		return "INTERVAL '" + n + " days " + n + " hours'"
	case 3:
		return "INTERVAL '" + w.pick("1 month -1 day", "1 year 2 months", "00:00:01.9", "1 day ago", "-1 month") + "'"
	case 4:
		return w.pick("to_seconds", "to_minutes", "to_hours", "to_days", "to_months", "to_milliseconds") + "(" + w.pick(n, n+".6", "'"+n+"'", "CAST("+n+" AS BOOLEAN)", n+"::DOUBLE", "("+n+" + 1)") + ")"
	default:
		return "INTERVAL " + strings.TrimPrefix(n, "-") + " " + unit
	}
}
