package pgcatalog

import (
	"regexp"
	"strings"

	"herringbone/sql/syntax"
)

// checkZone checks the operand of AT TIME ZONE.
func (r *rewriter) checkZone(zone items) {
	if name, ok := r.textValue(zone); ok {
		r.checkZoneName(name)
	} else if len(zone) != 2 || !zone[0].is("current_setting") {
		r.refuse("a time zone must be a string constant or a parameter")
	}
}

// checkZoneName rejects offsets and abbreviations, which have another sign or other daylight saving rules in DuckDB.
func (r *rewriter) checkZoneName(name string) {
	switch syntax.Fold(name) {
	case "", "utc", "gmt", "z":
	default:
		if !strings.Contains(name, "/") {
			r.refuse("time zone %.100q is not supported: use a name such as UTC, Europe/Berlin or Etc/GMT+2", name)
		}
	}
}

var timestampZone = regexp.MustCompile(`\d[-/ ]\d\d?[-/ ]\d\d?[T\s]+\d\d?:[\d:.]+\s+([A-Za-z][\w/+:-]*)\s*(?:['"$,}\]]|$)`)

// checkTimestamps checks the zones of the timestamps in a string token or a parameter.
func (r *rewriter) checkTimestamps(text string) {
	for _, m := range timestampZone.FindAllStringSubmatch(text, -1) {
		r.checkZoneName(m[1])
	}
}
