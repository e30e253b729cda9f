package duck

import (
	"cmp"
	"fmt"
)

// Settings change the meaning of one query. The zero value is DuckDB's dialect in UTC.
type Settings struct {
	Zone       string // An IANA name, or "" for UTC.
	PostgreSQL bool   // Divide integers and sort NULLs as PostgreSQL does.
	Unordered  bool   // Rows without an ORDER BY need not keep the order of their files.
}

// unlockedSettings are exempt from lock_configuration. Users cannot reach them, because package syntax rejects SET.
const unlockedSettings = "['TimeZone', 'integer_division', 'default_null_order', 'preserve_insertion_order']"

// Configure applies settings until the next Clear.
func (i *Instance) Configure(s Settings) error {
	if s == i.settings {
		return nil
	}
	nulls := "nulls_last"
	if s.PostgreSQL {
		nulls = "nulls_last_on_asc_first_on_desc"
	}
	statements := []string{
		"SET TimeZone = " + Quote(cmp.Or(s.Zone, "UTC")), fmt.Sprint("SET integer_division = ", s.PostgreSQL), "SET default_null_order = " + Quote(nulls),
	}
	if s.Unordered != i.settings.Unordered {
		statements = append(statements, fmt.Sprint("SET preserve_insertion_order = ", !s.Unordered))
	}
	if s.Zone != i.settings.Zone {
		for name := range zonedMacros {
			if i.created[name] {
				if err := i.run("DROP MACRO memory.main."+name, Params{}); err != nil {
					return err
				}
				delete(i.created, name)
			}
		}
	}
	i.settings = s // Also after an error, so that Clear undoes the statements that have run.
	for _, statement := range statements {
		if err := i.run(statement, Params{}); err != nil {
			return err
		}
	}
	return nil
}

// zonedMacros replace macros outside UTC.
var zonedMacros = map[string]func() string{
	"date_trunc":  func() string { return create("date_trunc", zonedTrunc("date_trunc")) },
	"datetrunc":   func() string { return create("datetrunc", zonedTrunc("datetrunc")) },
	"time_bucket": macros["time_bucket"], // It ignores the session's zone.
}

// zonedTrunc keeps the two occurrences of a repeated hour apart.
func zonedTrunc(name string) []overload {
	width := fmt.Sprintf("CASE WHEN lower(p) IN ('hour', 'hours') THEN %d END", hour)
	body := fmt.Sprintf("coalesce(make_timestamptz(epoch_us(t) - ((epoch_us(t) + date_part('timezone', t) * %d) %% (%s) + %d) %% %[3]d), system.main.%s(p, t))",
		second, width, hour, name)
	return append(handedOn(name, "p VARCHAR, t DATE", "p VARCHAR, t TIMESTAMP", "p VARCHAR, t INTERVAL"), overload{"p VARCHAR, t TIMESTAMPTZ", body})
}
