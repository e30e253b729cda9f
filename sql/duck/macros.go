package duck

import (
	"cmp"
	"fmt"
	"slices"
	"strings"
)

// DuckDB rounds zoned timestamps by its calendar library, row by row, several
// times slower than plain ones. In UTC, widths without months need no calendar:
// they are arithmetic on microseconds. The macros below hide date_trunc,
// datetrunc and time_bucket, do that arithmetic, and hand everything else
// (months, time zones, distant times, other types) to the built-in functions.
// DuckDB has no date_bin, so that macro has its own general case.
//
// The parameters have no types, because DuckDB cannot choose among typed overloads for an aggregate, a window function or
// a correlated column. Conditions on typeof are resolved when the query is planned.

type macro struct {
	name       string
	definition string // The parameters and body of each overload.
	mention    string // What a statement that needs the macro contains, if not its name.
	operator   bool   // DuckDB cannot infer the types of parameters in its arguments.
	wholeWord  bool   // Its name is a part of common words, as tan is of instance.
}

// mentionedIn reports whether a statement, in lower case, may need the macro.
func (m macro) mentionedIn(sql string) bool {
	if !m.wholeWord {
		return strings.Contains(sql, cmp.Or(m.mention, m.name))
	}
	for word := range strings.FieldsFuncSeq(sql, func(r rune) bool { return r < 'a' || r > 'z' }) {
		if word == m.name {
			return true
		}
	}
	return false
}

func (s Settings) macros() []macro {
	trunc := dateTrunc(s)
	list := []macro{
		{name: "date_trunc", definition: trunc}, {name: "datetrunc", definition: trunc},
		{name: "time_bucket", definition: timeBucket}, {name: "date_bin", definition: dateBin},
		{name: "date_sub", operator: true, definition: dateSub}, {name: "datesub", operator: true, definition: dateSub},
	}
	list = slices.Concat(list, mathMacros, insertedMacros)
	if s.PostgreSQL {
		if list = append(list, postgresMacros...); s.Zone != "" {
			list = append(list, elapsedMinus)
		}
	}
	return list
}

// addMacros creates the macros that sql mentions. Creating all of them whenever an
// instance is opened would take a third of the time of that.
func (i *Instance) addMacros(sql string, operators bool) error {
	lower := strings.ToLower(sql)
	for _, m := range i.settings.macros() {
		if i.created[m] || m.operator && !operators || !m.mentionedIn(lower) {
			continue
		}
		if err := i.run(`CREATE MACRO main."`+m.name+`"`+m.definition, Params{}); err != nil {
			return fmt.Errorf("create macro %s: %w", m.name, err)
		}
		i.created[m] = true
	}
	return nil
}

func (i *Instance) dropMacros(drop func(macro) bool) error {
	for m := range i.created {
		if !drop(m) {
			continue
		}
		if err := i.run(`DROP MACRO memory.main."`+m.name+`"`, Params{}); err != nil {
			return fmt.Errorf("drop macro %s: %w", m.name, err)
		}
		delete(i.created, m)
	}
	return nil
}

const (
	zonedType = "'TIMESTAMP WITH TIME ZONE'"
	isZoned   = "typeof(t) = " + zonedType
)

// shortcut is special if the condition holds and special is not NULL, and otherwise general. It has the type of general.
func shortcut(condition, special, general string) string {
	return fmt.Sprintf("coalesce(cast_to_type(CASE WHEN %s THEN %s END, %s), %[3]s)", condition, special, general)
}

// tryCast converts an argument of any type. Without the CASE, DuckDB would no longer infer the type of $1::DATE.
func tryCast(x, to string) string { return "TRY_CAST(CASE WHEN true THEN " + x + " END AS " + to + ")" }

// microsOfT is the time t in microseconds, or NULL if it is infinite.
var microsOfT = "epoch_us(" + tryCast("t", "TIMESTAMPTZ") + ")"

// floor rounds the time t down to origin plus a multiple of width, all in
// microseconds, also before the origin. It is NULL for an infinite time. No
// intermediate result leaves the 64 bits, as long as width is below 2^61.
// It avoids the operators that postgresMacros hide.
func floor(width, origin string) string {
	return fmt.Sprintf("make_timestamptz(subtract(%[1]s, %[4]s(subtract(%[4]s(%[1]s, %[2]s), %[4]s(%[3]s, %[2]s)) + 2 * (%[2]s), %[2]s)))",
		microsOfT, width, origin, "system.main.mod")
}

// fastFloor is floor for a width of at most widest. It is NULL unless the result is within 2^52 microseconds of 1970, which
// is from 1827 to 2112.
//
// It uses DOUBLE, because DuckDB checks each integer operation for overflow, which makes even a subtraction several times
// as expensive. Within those limits, all terms are integers below 2^53, so they are exact, and the quotient is never
// rounded up to an integer.
//
// To check the range, the result is scaled by 2^11, so that TRY_CAST fails outside it. A CASE would evaluate t again.
func fastFloor(width, origin string) string {
	const spareBits = 63 - 52
	scaled := func(x string) string { return fmt.Sprintf("(%s * %d)", x, 1<<spareBits) }
	step, phase := "("+width+")::DOUBLE", sqlCall("system.main.mod", origin, width)+"::DOUBLE"
	steps := sqlCall("floor", sqlCall(`system.main."/"`, sqlCall("subtract", microsOfT+"::DOUBLE", phase), step))
	return fmt.Sprintf("make_timestamptz(TRY_CAST(%s * %s + %s AS BIGINT) >> %d)", steps, scaled(step), scaled(phase), spareBits)
}

const (
	millisecond = 1_000
	second      = 1_000 * millisecond
	minute      = 60 * second
	hour        = 60 * minute
	day         = 24 * hour

	monday1970 = 4 * day             // 1970-01-05, a Monday.
	monday2000 = 946_857_600_000_000 // 2000-01-03: time_bucket's origin.
	widest     = 1 << 51             // About 70 years. See fastFloor.
)

func dateTrunc(s Settings) string {
	width := fmt.Sprintf(`CASE lower(p) WHEN 'millisecond' THEN %d WHEN 'milliseconds' THEN %[1]d
		WHEN 'second' THEN %d WHEN 'seconds' THEN %[2]d WHEN 'minute' THEN %d WHEN 'minutes' THEN %[3]d
		WHEN 'hour' THEN %d WHEN 'hours' THEN %[4]d WHEN 'day' THEN %d WHEN 'days' THEN %[5]d
		WHEN 'week' THEN %d WHEN 'weeks' THEN %[6]d END`,
		millisecond, second, minute, hour, day, 7*day)
	special, t := fastFloor(width, fmt.Sprint(monday1970)), "t"
	if s.Zone != "" { // The built-in function merges the two occurrences of a repeated hour, so it must not be used in any year.
		width = fmt.Sprintf("CASE WHEN lower(p) IN ('hour', 'hours') THEN %d END", hour)
		origin := fmt.Sprint("date_part('timezone', ", tryCast("t", "TIMESTAMPTZ"), ")::BIGINT * ", -second) // It is a DOUBLE for a constant NULL.
		special = floor(width, origin)
	}
	if s.PostgreSQL {
		t = zonedDate(t)
	}
	return "(p, t) AS " + shortcut(isZoned, special, "system.main.date_trunc(p, "+t+")")
}

// fixed is true for an interval that always takes the same time, in UTC.
func fixed(interval string) string {
	return fmt.Sprintf("date_part('year', %[1]s) = 0 AND date_part('month', %[1]s) = 0", interval)
}

// timeBucket ignores the session's zone.
var timeBucket = func() string {
	// The width has no declared type, so that it can be a string, as in the built-in function.
	const w = "w::INTERVAL"
	// The built-in function refuses what is not above 0, and days with a time.
	width := fmt.Sprintf(`CASE WHEN %[1]s AND epoch_us(%[3]s) BETWEEN 1 AND %[2]d
		AND (date_part('day', %[3]s) = 0 OR (date_part('hour', %[3]s) = 0 AND date_part('minute', %[3]s) = 0 AND date_part('microsecond', %[3]s) = 0))
		THEN epoch_us(%[3]s) END`, fixed(w), widest, w)
	offset := tryCast("o", "INTERVAL")
	origin := fmt.Sprintf(`CASE WHEN typeof(o) = %s THEN epoch_us(`+tryCast("o", "TIMESTAMPTZ")+`)
		WHEN typeof(o) = 'INTERVAL' AND %s AND epoch_us(%s) BETWEEN -%d AND %[4]d THEN %d + epoch_us(%[3]s) END`,
		zonedType, fixed(offset), offset, widest, monday2000)
	// The CASE makes a string literal a VARCHAR, so that it names a zone also if t is a DATE or a TIMESTAMP.
	return "(w, t) AS " + shortcut(isZoned, fastFloor(width, fmt.Sprint(monday2000)), "system.main.time_bucket(w, t)") +
		", (w, t, o) AS " + shortcut(isZoned, fastFloor(width, origin), "system.main.time_bucket(w, t, CASE WHEN true THEN o END)")
}()

// dateBin defines date_bin(stride, t, origin), which rounds t down to origin plus a multiple of stride. Unlike in
// time_bucket, a day always has 24 hours. PostgreSQL requires the origin. Without one, it is 1970-01-01 in UTC, as in InfluxDB 3.
var dateBin = func() string {
	// A string has the type of the other timestamp. If both are strings or dates, they are timestamps with a zone.
	like := func(x, other string) string {
		return sqlCall("replace_type", typedNull(x), "NULL::VARCHAR", typedNull(other))
	}
	typeOfBoth := sqlCall("coalesce", like("t", "origin"), like("origin", "t"))
	resultType := zonedDate(retype(typeOfBoth, "VARCHAR", "TIMESTAMPTZ"))
	arguments := sqlCall("row", "stride::INTERVAL", sqlCall("cast_to_type", "t", resultType), sqlCall("cast_to_type", "origin", resultType))

	const stride, t, origin = "__v[1]", "__v[2]", "__v[3]"
	micros := func(x string) string { return sqlCall("epoch_us", x) }
	modStride := func(x string) string { return sqlCall("system.main.mod", x, micros(stride)) }
	// mod is negative before the origin, so it is applied again after adding the stride.
	sinceStart := modStride(modStride(sqlCall("subtract", micros(t), micros(origin))) + " + " + micros(stride))
	start := sqlCall("subtract", micros(t), sinceStart)

	general := once(arguments, "CASE"+
		reject("NOT ("+fixed(stride)+")", "date_bin does not support months or years: use date_trunc")+
		reject(micros(stride)+" <= 0", "the stride of date_bin must be greater than zero")+
		" WHEN NOT isfinite("+t+") THEN "+t+
		" WHEN "+hasType(t, "TIMESTAMP")+" THEN "+sqlCall("cast_to_type", sqlCall("make_timestamp", start), t)+
		" ELSE "+sqlCall("cast_to_type", sqlCall("make_timestamptz", start), t)+" END")

	const interval = "stride::INTERVAL"
	width := fmt.Sprintf("CASE WHEN %s AND %s BETWEEN 1 AND %d THEN %[2]s END", fixed(interval), micros(interval), widest)
	special := fastFloor(width, micros(tryCast("origin", "TIMESTAMPTZ")))
	// This is shortcut with one copy of general, which is long.
	body := fmt.Sprintf("coalesce(cast_to_type(CASE WHEN %s THEN %s END, %s), %s)", isZoned, special, resultType, general)
	return "(stride, t, origin := 'epoch') AS " + body
}()

// dateSub hides the times from DuckDB's pruning, which assumes that date_sub is monotonic in them. It is not in the hour that
// is repeated when daylight saving time ends. A string gets the type of the other time, as in the built-in function.
var dateSub = func() string {
	hidden := func(t, other string) string {
		return "CASE WHEN " + t + " IS NOT NULL THEN " + sqlCall("replace_type", t, "NULL::VARCHAR", typedNull(other)) + " END"
	}
	return "(part, startdate, enddate) AS " + sqlCall("system.main.date_sub", "part", hidden("startdate", "enddate"), hidden("enddate", "startdate"))
}()
