package duck

import (
	"cmp"
	"fmt"
	"slices"
	"strings"
)

// DuckDB rounds zoned timestamps by its calendar library, row by row, several
// times slower than plain ones. In UTC, widths without months need no calendar:
// they are integer arithmetic on microseconds. The macros below hide date_trunc,
// datetrunc and time_bucket, do that arithmetic, and hand everything else
// (months, time zones, infinite times, other types) to the built-in functions.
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
	list := []macro{{name: "date_trunc", definition: trunc}, {name: "datetrunc", definition: trunc}, {name: "time_bucket", definition: timeBucket}}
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

// floor rounds the time t down to origin plus a multiple of width, all in
// microseconds, also before the origin. It is NULL for an infinite time. No
// intermediate result leaves the 64 bits, as long as width is below 2^61.
// It avoids the operators that postgresMacros hide.
func floor(width, origin string) string {
	return fmt.Sprintf("make_timestamptz(subtract(%[1]s, %[4]s(subtract(%[4]s(%[1]s, %[2]s), %[4]s(%[3]s, %[2]s)) + 2 * (%[2]s), %[2]s)))",
		"epoch_us("+tryCast("t", "TIMESTAMPTZ")+")", width, origin, "system.main.mod")
}

const (
	millisecond = 1_000
	second      = 1_000 * millisecond
	minute      = 60 * second
	hour        = 60 * minute
	day         = 24 * hour

	monday1970 = 4 * day                 // 1970-01-05, a Monday.
	monday2000 = 946_857_600_000_000     // 2000-01-03: time_bucket's origin.
	widest     = 100_000_000_000_000_000 // About 3,000 years.
)

func dateTrunc(s Settings) string {
	width := fmt.Sprintf(`CASE lower(p) WHEN 'millisecond' THEN %d WHEN 'milliseconds' THEN %[1]d
		WHEN 'second' THEN %d WHEN 'seconds' THEN %[2]d WHEN 'minute' THEN %d WHEN 'minutes' THEN %[3]d
		WHEN 'hour' THEN %d WHEN 'hours' THEN %[4]d WHEN 'day' THEN %d WHEN 'days' THEN %[5]d
		WHEN 'week' THEN %d WHEN 'weeks' THEN %[6]d END`,
		millisecond, second, minute, hour, day, 7*day)
	origin, t := fmt.Sprint(monday1970), "t"
	if s.Zone != "" { // The built-in function merges the two occurrences of a repeated hour.
		width = fmt.Sprintf("CASE WHEN lower(p) IN ('hour', 'hours') THEN %d END", hour)
		origin = fmt.Sprint("date_part('timezone', ", tryCast("t", "TIMESTAMPTZ"), ")::BIGINT * ", -second) // It is a DOUBLE for a constant NULL.
	}
	if s.PostgreSQL {
		t = zonedDate(t)
	}
	return "(p, t) AS " + shortcut(isZoned, floor(width, origin), "system.main.date_trunc(p, "+t+")")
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
	return "(w, t) AS " + shortcut(isZoned, floor(width, fmt.Sprint(monday2000)), "system.main.time_bucket(w, t)") +
		", (w, t, o) AS " + shortcut(isZoned, floor(width, origin), "system.main.time_bucket(w, t, CASE WHEN true THEN o END)")
}()
