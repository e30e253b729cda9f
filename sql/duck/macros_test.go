package duck

import (
	"fmt"
	"math/rand/v2"
	"testing"

	"herringbone/internal/seed"
	"herringbone/internal/tier"
)

// Every call is compared, value and type, with the built-in function's.
func TestMacrosEqualTheBuiltIn(t *testing.T) {
	rng := seed.Rand(t)
	i := open(t, Options{Threads: 2})
	fill := fmt.Sprintf(`CREATE TABLE times AS
		SELECT make_timestamptz(((hash(range + %[1]d) %% 4000000000000000000)::BIGINT - 2000000000000000000) // (CASE range %% 3 WHEN 0 THEN 1 WHEN 1 THEN 1000 ELSE 100000 END)) AS t FROM range(800)
		UNION ALL SELECT make_timestamptz(sign * (1::BIGINT << bits) + step * 499999) -- Around the limits of fastFloor.
			FROM (VALUES (1), (-1)) a(sign), range(51, 55) b(bits), range(-4, 5) c(step)
		UNION ALL SELECT make_timestamptz(week * 604800000000 + 345600000000 + step) -- Around the start of a bucket.
			FROM (VALUES (-15000), (-7446), (0), (7445), (15000)) a(week), range(-1, 2) b(step)
		UNION ALL SELECT unnest([NULL, 'infinity', '-infinity', '1970-01-01 00:00:00+00', '2000-01-03 00:00:00+00', '1969-12-31 23:59:59.999999+00', '1582-10-10 12:00:00+00'])::TIMESTAMPTZ`, rng.Uint32())
	if err := i.Exec(t.Context(), fill); err != nil {
		t.Fatal(err)
	}
	parts := []string{"microseconds", "millisecond", "milliseconds", "second", "Seconds", "minute", "MIN", "hour", "hours", "day", "days",
		"week", "weeks", "month", "quarter", "year", "isoyear", "decade", "century", "millennium"}
	casts := []string{"t", "t::TIMESTAMP", "CASE WHEN isfinite(t) THEN t::DATE END", "t - TIMESTAMPTZ '2001-02-03 04:05:06+00'"}
	for _, part := range tier.First(4, parts) {
		for _, c := range casts {
			same(t, i, "date_trunc", Quote(part), c)
			same(t, i, "datetrunc", Quote(part), c)
		}
	}
	same(t, i, "date_trunc", "CASE WHEN epoch_us(t) % 2 = 0 THEN 'hour' WHEN epoch_us(t) % 3 = 0 THEN 'month' END", "t")
	for range tier.Size(2, 25, 75) {
		w := randomWidth(rng)
		offset := fmt.Sprintf("INTERVAL '%d seconds'", rng.IntN(10_000_000)-5_000_000)
		origin := fmt.Sprintf("make_timestamptz(%d)", rng.Int64N(4e15)-2e15)
		same(t, i, "time_bucket", w, "t")
		same(t, i, "time_bucket", w, "t", offset)
		same(t, i, "time_bucket", w, "t", origin)
		same(t, i, "time_bucket", w, "t", "'Europe/Berlin'")
		same(t, i, "time_bucket", w, "t::TIMESTAMP")
		same(t, i, "time_bucket", w, "t::TIMESTAMP", offset)
		same(t, i, "time_bucket", w, "t::TIMESTAMP", origin+"::TIMESTAMP")
		same(t, i, "time_bucket", w, casts[2])
		same(t, i, "time_bucket", w, casts[2], "DATE '2001-01-01'")
	}
	for _, w := range []string{"'1 minute'", "'300s'", "'1 month'", "'nonsense'", "NULL", "60"} {
		same(t, i, "time_bucket", w, "t")
		same(t, i, "time_bucket", w, "t::TIMESTAMP")
		same(t, i, "time_bucket", w, "t", "INTERVAL '7 seconds'")
		same(t, i, "time_bucket", w, "t", "'Europe/Berlin'")
	}
	same(t, i, "time_bucket", "INTERVAL '1 hour'", "t", "INTERVAL '1 month 3 days'")
	same(t, i, "time_bucket", "INTERVAL '1 hour'", "t", "'infinity'::TIMESTAMPTZ")
	for _, w := range []string{"'1 microsecond'", "'1 week'", "'26000 days'", "'27000 days'", "to_seconds(epoch_us(t) % 7 + 7)"} {
		same(t, i, "time_bucket", w, "t")
		same(t, i, "time_bucket", w, "t", "make_timestamptz(-1234567890123457)")
	}
	// DuckDB has no date_bin, but time_bucket with an origin is the same in UTC.
	for _, w := range []string{"'1 microsecond'", "'7 minutes'", "INTERVAL 1 WEEK", "'26000 days'", "'27000 days'", "to_seconds(epoch_us(t) % 7 + 7)"} {
		for _, c := range []struct{ call, want string }{
			{"date_bin(%s, t)", "system.main.time_bucket(%s, t, make_timestamptz(0))"},
			{"date_bin(%s, t::TIMESTAMP)", "system.main.time_bucket(%s, t::TIMESTAMP, make_timestamp(0))"},
			{"date_bin(%s, t, '2031-02-03 04:05:06.7+01')", "system.main.time_bucket(%s, t, TIMESTAMPTZ '2031-02-03 04:05:06.7+01')"},
		} {
			call, want := fmt.Sprintf(c.call, w), fmt.Sprintf(c.want, w)
			text := fmt.Sprintf(`SELECT t, m::VARCHAR, b::VARCHAR FROM (SELECT t, %s AS m, %s AS b FROM times WHERE isfinite(t))
				WHERE m IS DISTINCT FROM b OR typeof(m) <> typeof(b)`, call, want)
			if got, err := query(i, text, Params{}); err != nil || len(got) > 0 {
				t.Errorf("%s: got %v, %v", call, got[:min(len(got), 3)], err)
			}
		}
	}
}

func TestDateBinStartsAt1970InUTCInAnyZone(t *testing.T) {
	i := open(t, Options{})
	for _, s := range []Settings{{}, {Zone: "Asia/Kathmandu"}, {Zone: "Asia/Kathmandu", PostgreSQL: true}} {
		if err := i.Configure(s); err != nil {
			t.Fatal(err)
		}
		got := rows(t, i, `SELECT concat_ws(' ', epoch(date_bin('1 week', to_timestamp(8 * 86400)))::BIGINT, date_bin('1 day', TIMESTAMP '2026-01-02 03:00:00'),
			date_bin('1 day', 'infinity'::TIMESTAMPTZ), date_bin('1 day', NULL) IS NULL, date_bin(NULL, now()) IS NULL)`)
		if want := "604800 2026-01-02 00:00:00 infinity true true"; got[0] != want {
			t.Errorf("%+v: got %q, want %q", s, got[0], want)
		}
	}
}

func randomWidth(rng *rand.Rand) string {
	units := []string{"microseconds", "milliseconds", "seconds", "minutes", "hours", "days", "weeks", "months", "years"}
	w := fmt.Sprintf("INTERVAL '%d %s'", rng.IntN(40), units[rng.IntN(len(units))])
	if rng.IntN(4) == 0 {
		w += fmt.Sprintf(" + INTERVAL '%d %s'", rng.IntN(40), units[rng.IntN(len(units))])
	}
	return w
}

// same compares the macro with the built-in function over all times, or, where
// that fails, that both fail.
func same(t *testing.T, i *Instance, name string, args ...string) {
	t.Helper()
	call := "("
	for n, a := range args {
		if n > 0 {
			call += ", "
		}
		call += a
	}
	call += ")"
	const compare = "SELECT t, m::VARCHAR, b::VARCHAR, typeof(m), typeof(b) FROM (SELECT t, %[1]s%[2]s AS m, system.main.%[1]s%[2]s AS b FROM times) WHERE m IS DISTINCT FROM b OR typeof(m) <> typeof(b)"
	got, err := query(i, fmt.Sprintf(compare, name, call), Params{})
	if err == nil && len(got) > 0 {
		t.Errorf("%s%s: %d differ, such as %s", name, call, len(got), got[0])
	}
	if err == nil {
		return
	}
	alone := func(f string) error {
		_, err := query(i, fmt.Sprintf("SELECT max(%s%s) FROM times", f, call), Params{})
		return err
	}
	if m, b := alone(name), alone("system.main."+name); m == nil || b == nil {
		t.Errorf("%s%s: fails as macro: %v; as built-in function: %v", name, call, m, b)
	}
}

func TestMacrosAcceptAnyExpression(t *testing.T) {
	i := open(t, Options{})
	for _, s := range []Settings{{}, {Zone: "Asia/Tokyo"}, {Zone: "Asia/Tokyo", PostgreSQL: true}} {
		if err := i.Configure(s); err != nil {
			t.Fatal(err)
		}
		for _, call := range []string{"date_trunc('hour', ", "time_bucket('1 hour', ", "date_bin('1 hour', "} {
			text := fmt.Sprintf(`SELECT t AS alias, %[1]smax(t)) a, %[1]slag(t, 0) OVER ()) b, (SELECT %[1]st)) c, %[1]salias) d
				FROM (SELECT to_timestamp(3700) t) GROUP BY t`, call)
			if got, err := query(i, "SELECT 1 FROM ("+text+") WHERE epoch(a) = 3600 AND a = b AND b = c AND c = d", Params{}); err != nil || len(got) != 1 {
				t.Errorf("%+v: %s: got %v, %v", s, text, got, err)
			}
		}
	}
}

func TestDateBinExplainsAnInvalidStride(t *testing.T) {
	i := open(t, Options{})
	for stride, want := range map[string]string{
		"1 month": "date_bin does not support months or years: use date_trunc",
		"0 hours": "the stride of date_bin must be greater than zero",
	} {
		if _, err := query(i, "SELECT date_bin('"+stride+"', now())", Params{}); ClassOf(err) != InvalidInput || err.Error() != want {
			t.Errorf("%s: got %v, want %q", stride, err, want)
		}
	}
}

// The built-in function finds these calls ambiguous.
func TestTimeBucketTakesZoneForAnyTime(t *testing.T) {
	i := open(t, Options{})
	for _, kind := range []string{"TIMESTAMP", "DATE"} {
		text := "SELECT 1 WHERE time_bucket('1 day', " + kind + " '2026-01-02', 'Asia/Tokyo') = TIMESTAMPTZ '2026-01-01 15:00:00+00'"
		if got, err := query(i, text, Params{}); err != nil || len(got) != 1 {
			t.Errorf("%s: got %v, %v", text, got, err)
		}
	}
}

func TestDateTruncOfNullInATimeZone(t *testing.T) {
	i := open(t, Options{})
	if err := i.Configure(Settings{Zone: "Asia/Tokyo"}); err != nil {
		t.Fatal(err)
	}
	if got := rows(t, i, "SELECT typeof(date_trunc('day', $1::TIMESTAMPTZ))", nil); got[0] != "TIMESTAMP WITH TIME ZONE" {
		t.Errorf("got %v, want a timestamp with a zone", got)
	}
}

func TestPostgreSQLJSONRejectsUnnamedRows(t *testing.T) {
	i := open(t, Options{})
	if _, err := query(i, "SELECT __pg_json([row(1, 2)])", Params{}); ClassOf(err) != InvalidInput {
		t.Errorf("got %v, want a rejection", err)
	}
}

func TestPostgreSQLNullTestsOfUnnamedRows(t *testing.T) {
	got := rows(t, open(t, Options{}), `SELECT concat_ws(' ', __pg_null_row(row(NULL::INT, NULL::INT), false) IS NULL,
		__pg_null_row(row(1, NULL::INT), false) IS NULL, __pg_null_row(row(1, NULL::INT), true) IS NOT NULL, __pg_null_row(row(1, 2), true) IS NOT NULL)`)
	if want := "true false false true"; got[0] != want {
		t.Errorf("got %q, want %q", got[0], want)
	}
}

func TestDateSubAcceptsWhatTheBuiltInDoes(t *testing.T) {
	i := open(t, Options{})
	rows(t, i, "CREATE TABLE spans AS SELECT 'hour' AS part, to_timestamp(n * 100000) AS startdate FROM range(3) t(n)")
	for _, arguments := range []string{
		"part, startdate, '2026-01-01 05:00+05'", "'hour', '2026-01-01 05:00', DATE '2026-02-01'", "'hour', '01:00', TIME '05:00'",
		"'month', DATE '2026-01-31', TIMESTAMP '2026-02-28'", "'day', NULL, startdate", "'day', startdate, 'infinity'",
		"'hour', min(startdate), max(startdate)", "'hour', lag(startdate) OVER (ORDER BY startdate), startdate",
		"'hour', enddate := DATE '2026-02-01', startdate := DATE '2026-01-01'",
	} {
		got := rows(t, i, "SELECT date_sub("+arguments+") FROM spans ORDER BY 1")
		if want := rows(t, i, "SELECT system.main.date_sub("+arguments+") FROM spans ORDER BY 1"); fmt.Sprint(got) != fmt.Sprint(want) {
			t.Errorf("date_sub(%s) is %v, want %v", arguments, got, want)
		}
	}
}
