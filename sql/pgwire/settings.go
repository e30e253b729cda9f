package pgwire

import (
	"cmp"
	"errors"
	"maps"
	"regexp"
	"strconv"
	"strings"
	"time"

	"herringbone/sql"
	"herringbone/sql/duck"
	"herringbone/sql/syntax"
)

// maxSettingBytes is the maximum length of a setting's value.
const maxSettingBytes = 256

// setting is a run-time parameter.
type setting struct {
	name, initial string
	reported      bool // The client is told about its value.
	// check returns the value to use when a client sets one. If it is nil, the setting cannot be changed.
	check func(value string) (string, error)
}

var settingList = []setting{
	{"application_name", "", true, anyValue},
	{"bytea_output", "hex", false, fixed("hex", "hex")},
	{"client_encoding", "UTF8", true, fixed("UTF8", "utf8", "utf-8", "unicode", "sql_ascii")},
	{"client_min_messages", "notice", false, anyValue},
	{"DateStyle", "ISO, MDY", true, fixed("ISO, MDY", "iso")},
	{"default_transaction_isolation", "read committed", false, fixed("read committed", "read committed")},
	{"default_transaction_read_only", "on", true, fixed("on", "")},
	{"dialect", "postgresql", false, checkDialect},
	{"extra_float_digits", "1", false, anyValue},
	{"idle_in_transaction_session_timeout", "0", false, anyValue},
	{"in_hot_standby", "off", true, nil},
	{"integer_datetimes", "on", true, nil},
	{"IntervalStyle", "postgres", true, fixed("postgres", "postgres")},
	{"is_superuser", "off", true, nil},
	{"jit", "off", false, anyValue},
	{"lc_collate", "C", false, nil},
	{"lock_timeout", "0", false, anyValue},
	{"max_identifier_length", "1024", false, nil},
	{"max_index_keys", "32", false, nil},
	{"search_path", "public", false, checkSearchPath},
	{"server_encoding", "UTF8", true, nil},
	{"server_version", "15.0", true, nil},
	{"server_version_num", "150000", false, nil},
	{"standard_conforming_strings", "on", true, fixed("on", "on")},
	{"statement_timeout", "0", false, func(v string) (string, error) { _, err := parseTimeout(v); return v, err }},
	{"TimeZone", "UTC", true, checkZone},
	{"transaction_isolation", "read committed", false, fixed("read committed", "read committed")},
	{"transaction_read_only", "on", false, fixed("on", "")},
}

// knownSettings are the settings by their names in lower case.
var knownSettings = func() map[string]setting {
	m := map[string]setting{}
	for _, s := range settingList {
		m[syntax.Fold(s.name)] = s
	}
	return m
}()

func anyValue(v string) (string, error) { return v, nil }

// fixed accepts a value that contains one of the spellings, and leaves the setting at its only value.
func fixed(only string, spellings ...string) func(string) (string, error) {
	return func(v string) (string, error) {
		for _, s := range spellings {
			if strings.Contains(syntax.Fold(v), s) {
				return only, nil
			}
		}
		return "", errors.New("only " + only + " is supported")
	}
}

// posixOffset matches whole hours west of Greenwich, as JDBC sends them for a zone without a name.
var posixOffset = regexp.MustCompile(`^(?:GMT|UTC)([+-])0?(\d+)(?::00)?$`)

// checkZone also accepts offsets with PostgreSQL's sign. Users of other protocols would expect UTC+2 to be east of Greenwich.
func checkZone(name string) (string, error) {
	return sql.ParseZone(posixOffset.ReplaceAllString(name, "Etc/GMT$1$2"))
}

func checkDialect(name string) (string, error) {
	if name = syntax.Fold(name); name != "duckdb" && name != "postgresql" {
		return "", errors.New("expected duckdb or postgresql")
	}
	return name, nil
}

// parseTimeout parses milliseconds, or a number with one of PostgreSQL's units.
func parseTimeout(v string) (time.Duration, error) {
	if _, err := strconv.Atoi(v); err == nil {
		v += "ms"
	}
	d, err := time.ParseDuration(strings.NewReplacer(" ", "", "min", "m").Replace(v))
	if err != nil || d < 0 {
		return 0, errors.New("expected a duration such as 30s")
	}
	return d, nil
}

// settings are the values of one connection, by names in lower case.
type settings struct {
	atStart, session, local map[string]string
	reported                map[string]string
	location                *time.Location // Cached.
}

// start applies the parameters of the startup message. Drivers send some that the user cannot change, so only a wrong
// encoding, timeout or dialect is an error. The client is told which values are in effect.
func (s *settings) start(params map[string]string, dialect string) (warning string, _ error) {
	s.session, s.local, s.reported = map[string]string{}, map[string]string{}, map[string]string{}
	all := map[string]string{"dialect": cmp.Or(dialect, knownSettings["dialect"].initial)}
	for option := range strings.FieldsSeq(params["options"]) {
		if name, value, ok := strings.Cut(strings.TrimPrefix(strings.TrimPrefix(option, "-c"), "--"), "="); ok {
			all[syntax.Fold(strings.ReplaceAll(name, "-", "_"))] = value
		}
	}
	for name, value := range params { // As in PostgreSQL, they override options.
		all[syntax.Fold(name)] = value
	}
	delete(all, "search_path") // It has no effect, and only SET identifies postgres_fdw.
	for name, value := range all {
		switch err := s.set(name, value, false); {
		case err == nil:
		case name == "client_encoding" || name == "statement_timeout" || name == "dialect":
			return "", err
		case name == "timezone":
			warning = err.Error() + "; using UTC"
		}
	}
	s.atStart = maps.Clone(s.session)
	return warning, nil
}

func (s *settings) get(name string) string {
	if v, ok := s.local[name]; ok {
		return v
	}
	if v, ok := s.session[name]; ok {
		return v
	}
	return knownSettings[name].initial
}

func (s *settings) set(name, value string, local bool) error {
	known, ok := knownSettings[name]
	switch {
	case !ok:
		return errorf(undefinedObject, "unrecognized configuration parameter %.100q", name)
	case known.check == nil:
		return errorf(invalidValue, "parameter %q cannot be changed", known.name)
	case len(value) > maxSettingBytes:
		return errorf(invalidValue, "the value of parameter %q exceeds %d bytes", known.name, maxSettingBytes)
	}
	checked, err := known.check(cString(value))
	if name == "search_path" && checked == fdwSearchPath && !s.engine().PostgreSQL {
		err = errFDWDialect
	}
	if err != nil {
		return errorf(invalidValue, "invalid value %q for parameter %q: %v", value, known.name, err)
	}
	delete(s.local, name)
	if checked = strings.Clone(checked); local {
		s.local[name] = checked
	} else {
		s.session[name] = checked
	}
	return nil
}

// reset restores the value that a setting had at the start. name may be "all".
func (s *settings) reset(name string) {
	for key := range knownSettings {
		if key != name && name != "all" {
			continue
		}
		delete(s.local, key)
		delete(s.session, key)
		if v, ok := s.atStart[key]; ok {
			s.session[key] = v
		}
	}
}

func (s *settings) endTransaction() { clear(s.local) }

// unreported returns the values that the client must be told about.
func (s *settings) unreported() map[string]string {
	changed := map[string]string{}
	for key, known := range knownSettings {
		if last, ok := s.reported[key]; known.reported && (!ok || last != s.get(key)) {
			changed[known.name], s.reported[key] = s.get(key), s.get(key)
		}
	}
	return changed
}

func (s *settings) timeout() time.Duration {
	d, _ := parseTimeout(s.get("statement_timeout")) // Checked by set.
	return d
}

func (s *settings) zone() *time.Location {
	if name := s.get("timezone"); s.location == nil || s.location.String() != name {
		var err error
		if s.location, err = time.LoadLocation(name); err != nil {
			s.location = time.UTC
		}
	}
	return s.location
}

// setConfig implements set_config.
func (s *settings) setConfig(name, value string, local bool) (string, error) {
	name = syntax.Fold(name)
	err := s.set(name, value, local)
	return s.get(name), err
}

// engine returns the settings that change the meaning of statements.
func (s *settings) engine() duck.Settings {
	e := duck.Settings{PostgreSQL: s.get("dialect") == "postgresql"}
	if zone := s.get("timezone"); zone != "UTC" {
		e.Zone = zone
	}
	return e
}
