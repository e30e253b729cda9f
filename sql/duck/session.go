package duck

import (
	"cmp"
	"fmt"
	"slices"
)

// Settings change the meaning of one query. The zero value is DuckDB's dialect in UTC.
type Settings struct {
	Zone       string // An IANA name, or "" for UTC.
	PostgreSQL bool   // Divide integers and sort NULLs as PostgreSQL does, and use postgresMacros.
}

// unlockedSettings are exempt from lock_configuration. Users cannot reach them, because package syntax rejects SET.
const unlockedSettings = "['TimeZone', 'integer_division', 'default_null_order']"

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
	valid := s.macros()
	if err := i.dropMacros(func(m macro) bool { return !slices.Contains(valid, m) }); err != nil {
		return err
	}
	i.settings = s // Also after an error, so that Clear undoes the statements that have run.
	for _, statement := range statements {
		if err := i.run(statement, Params{}); err != nil {
			return err
		}
	}
	return nil
}
