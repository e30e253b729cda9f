package syntax

import (
	"fmt"
	"math"
	"strings"
	"testing"
	"time"

	"herringbone/internal/tier"
)

// awkwardTimes are moments at which local time or date arithmetic jumps.
var awkwardTimes = []struct{ zone, at string }{
	{"", "2026-03-30T00:00:00Z"}, {"", "2026-03-31T00:00:00Z"}, {"", "2027-01-01T00:00:00Z"}, {"", "2028-02-29T00:00:00Z"},
	{"Europe/Berlin", "2026-10-25T01:00:00Z"}, {"Europe/Berlin", "2026-03-30T01:00:00Z"}, {"America/Havana", "2026-11-01T05:00:00Z"},
	{"America/Santiago", "2026-09-06T04:00:00Z"}, {"Australia/Lord_Howe", "2026-04-04T15:00:00Z"}, {"Asia/Kathmandu", "2026-05-30T18:15:00Z"},
	{"Pacific/Apia", "2011-12-30T10:00:00Z"},
}

// useZone sets the time zone of the shared DuckDB until the end of a test, which must not be parallel.
func useZone(t *testing.T, zone string) {
	if zone != "" {
		newJudge().must(t, "SET TimeZone = "+QuoteText(zone))
		t.Cleanup(func() { newJudge().must(t, "SET TimeZone = 'UTC'") })
	}
}

// filtersAt returns a statement with its final filters.
func filtersAt(t *testing.T, clock Clock, text string, schema Schema) *Statement {
	t.Helper()
	st, err := ParseIn(clock, newJudge().tree(t, text), text, nil)
	if err != nil {
		t.Fatalf("%s: %v", text, err)
	}
	ask(t, st, nil)
	st.Resolve(schema)
	return st
}

// No row outside a filter satisfies the condition, whenever before its deadline the statement runs.
func TestBoundsHoldUntilTheDeadline(t *testing.T) {
	rng, pick := chance(t)
	w := timeWriter{rng.IntN, pick}
	cases, checked := tier.Size(1, 20, 400), 0
	for _, awkward := range awkwardTimes {
		t.Run(awkward.zone+" "+awkward.at, func(t *testing.T) {
			useZone(t, awkward.zone)
			at, _ := time.Parse(time.RFC3339, awkward.at)
			for range cases {
				timeout := []time.Duration{time.Minute, time.Minute, 2 * time.Hour}[rng.IntN(3)]
				start := at.Add(-time.Second - time.Duration(rng.Int64N(int64(50*time.Second))))
				clock := Clock{Zone: awkward.zone, Start: start, Deadline: start.Add(timeout)}
				where := w.truncatedCondition(at)
				f := filtersAt(t, clock, "FROM t WHERE "+where, withLabels()).Tables[0].Filter
				if f.MinT == math.MinInt64 && f.MaxT == math.MaxInt64 {
					continue
				}
				runs := fmt.Sprintf("%d, %d, %d - 1, %[3]d, %[3]d + 500000", start.UnixMicro(), clock.Deadline.UnixMicro(), at.UnixMicro())
				simulated := strings.NewReplacer("now()", "run", "current_date", "run::DATE", "localtimestamp", "run::TIMESTAMP").Replace(where)
				lost, err := newJudge().rows(fmt.Sprintf(`SELECT time::VARCHAR, run::VARCHAR
					FROM (SELECT make_timestamptz(1000 * ms) AS time FROM (VALUES %s, (%d)) v(ms) WHERE NOT (%s)), (SELECT make_timestamptz(unnest([%s])) AS run)
					WHERE %s`, outside(f), at.UnixMilli(), inRanges("ms", f), runs, simulated), nil)
				if err == nil {
					checked++
				}
				if len(lost) > 0 {
					t.Errorf("%s reads %v, without the row at %s if it runs at %s", where, f.Ranges, lost[0][0], lost[0][1])
				}
			}
		})
	}
	if all := cases * len(awkwardTimes); checked < all/3 {
		t.Errorf("only %d of %d conditions ran and had a bound", checked, all)
	}
}

func (w timeWriter) truncatedCondition(around time.Time) string {
	operand := "time"
	for range w.below(3) {
		operand = w.converted(operand)
	}
	value := func() string {
		if w.below(4) == 0 {
			layout := w.pick("'2006-01-02'", "'2006-01-02 15:04:05'", "'2006-01-02 15:04:05-09'", "'2006-01-02 15:04:05+09'")
			return w.pick("", "", w.kind()+" ") + around.Add(time.Duration(w.below(49)-24)*time.Hour).Format(layout)
		}
		e := w.pick("now()", "now()", "current_date", "localtimestamp")
		for range w.below(4) {
			if w.below(3) == 0 {
				e = w.converted(e)
			} else {
				e = "(" + e + w.pick(" - ", " - ", " + ") + "INTERVAL " + w.pick("1 MONTH", "1 MONTH", "1 DAY", "1 YEAR", "'12 hours'", "'-1 day'", "'0.5 s'", "'1 month 20 s'") + ")"
			}
		}
		return e
	}
	switch op := w.pick(" < ", " <= ", " > ", " >= ", " = "); w.below(6) {
	case 0:
		return operand + " BETWEEN " + value() + " AND " + value()
	case 1:
		return operand + " IN (" + value() + ", " + value() + ")"
	case 2:
		return value() + op + operand
	default:
		return operand + op + value()
	}
}

func (w timeWriter) converted(e string) string {
	bucket := "time_bucket('" + w.pick("700 ms", "7 s", "90 s", "5 hours", "1 day", "1 week", "1 month") + "', " + e +
		w.pick("", "", "", ", TIMESTAMPTZ '2001-02-03 04:05:06.5'", ", DATE '2040-01-31'", ", INTERVAL 1 MONTH", ", 'America/Adak'") + ")"
	return w.pick(bucket, bucket, e+"::DATE", e+"::"+w.pick("TIMESTAMP", "TIMESTAMPTZ"), "date_trunc('day', "+e+")",
		"date_trunc('"+w.pick("second", "minute", "HOURS", "week", "month", "quarter", "year", "decade")+"', "+e+")",
		"("+e+" AT TIME ZONE '"+w.pick("UTC", "Pacific/Kiritimati", "America/Adak")+"')")
}

// The replacements for the clock have the values of DuckDB's own functions, also where the local date is not that of UTC.
func TestClockFunctions(t *testing.T) {
	for _, zone := range []string{"Pacific/Kiritimati", "Pacific/Pago_Pago"} {
		t.Run(zone, func(t *testing.T) {
			useZone(t, zone)
			for _, e := range []string{"now()", "current_timestamp", "current_date", "today()", "localtimestamp", "ago('1 month')"} {
				row := newJudge().must(t, "SELECT epoch_ms(now()) || ' ' || epoch_ms(("+e+")::TIMESTAMPTZ)")[0][0]
				var now, want int64
				if _, err := fmt.Sscan(row, &now, &want); err != nil {
					t.Fatal(err)
				}
				clock := Clock{Zone: zone, Start: time.UnixMilli(now), Deadline: time.UnixMilli(now)}
				f := filtersAt(t, clock, "FROM t WHERE time = "+e, withLabels()).Tables[0].Filter
				if f.MinT > want || f.MaxT < want || f.MinT == math.MinInt64 || f.MaxT == math.MaxInt64 {
					t.Errorf("%s is %d, and the filter is %v", e, want, f.Ranges)
				}
			}
		})
	}
}
