package table

import (
	"cmp"
	"errors"
	"fmt"
	"math"
	"slices"
	"strconv"
	"strings"
	"time"
)

// unixUnits are the milliseconds per unit.
var unixUnits = map[string]float64{"unix_s": 1e3, "unix_ms": 1, "unix_us": 1e-3, "unix_ns": 1e-6}

func checkTimeFormat(name string) error {
	if unixUnits[name] != 0 || strings.HasPrefix(name, "custom:") || slices.Contains([]string{"", "rfc3339", "ymd", "dmy", "mdy", "excel"}, name) {
		return nil
	}
	return errors.New("must have the time format rfc3339, ymd, dmy, mdy, unix_s, unix_ms, unix_us, unix_ns, excel, or custom: followed by a Go time layout")
}

// timeFormat reads the timestamps of one table.
type timeFormat struct {
	name     string // "" until a cell decides it.
	inferred bool
	zone     *time.Location

	headingZone string // Text in the header that names a zone. Times without an offset then require the time zone option.
	assumingUTC func() // If set, it is called for the first time without an offset.
}

const clockPattern = `(\d{1,2}):(\d\d)(?::(\d\d)(?:[.,](\d+))?)?(?:[ \x{202f}]?([AaPp])[Mm])?`

var (
	dateTime  = lazyRegexp(`^(\d{1,4})([-/.])(\d{1,2})[-/.](\d{1,4})(?:(?:[Tt]|,? +)` + clockPattern + ` ?(.*))?$`)
	timeOfDay = lazyRegexp(`^` + clockPattern)
	utcOffset = lazyRegexp(`^(?:UTC|GMT)?([-+])(\d\d?)(?::?([0-5]\d))?(?: [A-Z]{3,5})?$`)

	compactLayouts = map[int]string{8: "20060102", 12: "200601021504", 14: "20060102150405", 15: "20060102T150405", 16: "20060102T150405Z07"}
	namedLayouts   = []string{
		"2 Jan 2006", "2-Jan-2006", "2-Jan-06", "Jan 2, 2006", "2 January 2006", "January 2, 2006",
		"2 Jan 2006 15:04:05", "2-Jan-2006 15:04:05", "Jan 2, 2006 15:04:05", "Jan 2, 2006 3:04:05 PM", time.RFC1123, time.RFC1123Z, monthLayout,
	}
)

const monthLayout, hourLayout = "2006-01", "2006010215"

func isMonth(text string) bool { return hasLayout(monthLayout, text) }

func hasLayout(layout, text string) bool {
	t, err := time.Parse(layout, text)
	return err == nil && t.Year() >= 1900 && t.Year() < 2100
}

// Formats of cells that do not decide how to read them.
const eitherOrder, eitherEnd, smallNumber = "either order", "year at either end", "small number"

var midnight = lazyRegexp(`[T ]00?:00(:00(\.0+)?)?Z?$`)

// withoutMidnight returns the date of a cell that a spreadsheet or pandas has written with the time 00:00.
func withoutMidnight(text string) string { return midnight().ReplaceAllLiteralString(text, "") }

// formatOf returns the format that a single cell suggests, or "".
func formatOf(text string) string {
	if m := dateTime().FindStringSubmatch(text); m != nil {
		switch {
		case len(m[1]) == 4:
			return "ymd"
		case m[2] != "." && len(m[1]) == 2 && len(m[4]) == 2 && atoi(m[3]) <= 12:
			return eitherEnd
		case m[2] == "." || atoi(m[1]) > 12:
			return "dmy"
		case atoi(m[3]) > 12:
			return "mdy"
		}
		return eitherOrder
	}
	if layout := compactLayouts[len(text)]; layout != "" && hasLayout(layout, text) {
		return "custom:" + layout
	}
	if n, ok := timeNumber(text); ok {
		return unixFormatOf(n)
	}
	for _, layout := range namedLayouts {
		if _, err := time.Parse(layout, text); err == nil {
			return "custom:" + layout
		}
	}
	return ""
}

// unixFormatOf returns the unit in which n is between 1973 and 5138.
func unixFormatOf(n float64) string {
	switch n = math.Abs(n); {
	case n < 1e8:
		return smallNumber
	case n < 1e11:
		return "unix_s"
	case n < 1e14:
		return "unix_ms"
	case n < 1e17:
		return "unix_us"
	}
	return "unix_ns"
}

func timeNumber(text string) (float64, bool) {
	n, err := strconv.ParseFloat(strings.Replace(text, ",", ".", 1), 64)
	return n, err == nil && math.Abs(n) < 1e19
}

// infer picks the format of most cells. It fails if the cells have more than one reading.
func (f *timeFormat) infer(cells []string) error {
	votes, examples, best := map[string]int{}, map[string]string{}, ""
	for _, text := range cells {
		name := formatOf(text)
		if name == "" {
			continue
		}
		if votes[name]++; votes[name] > votes[best] {
			best = name
		}
		examples[name] = cmp.Or(examples[name], text)
	}
	switch {
	case votes["dmy"] > 0 && votes["mdy"] > 0:
		return fmt.Errorf("%.40q has the day first, but %.40q has the month first; set %s to dmy or mdy", examples["dmy"], examples["mdy"], option("time_format"))
	case best == eitherOrder && votes["dmy"] > 0:
		best = "dmy"
	case (best == eitherOrder || best == eitherEnd) && votes["mdy"] > 0:
		best = "mdy"
	case best == eitherOrder:
		return fmt.Errorf("%.40q could have the day or the month first; set %s to dmy or mdy", examples[best], option("time_format"))
	case best == eitherEnd:
		return fmt.Errorf("%.40q could have the year first or last; set %s to ymd, dmy or mdy", examples[best], option("time_format"))
	case best == "unix_s" && !slices.ContainsFunc(cells, func(text string) bool { return !hasLayout(hourLayout, text) }):
		return fmt.Errorf("%.40q could be a date with an hour or a Unix timestamp; set %s to custom:%s or unix_s", examples[best], option("time_format"), hourLayout)
	case best == smallNumber:
		return fmt.Errorf("%.40q is too small for a current Unix timestamp; set %s to excel for spreadsheet serial dates, or to unix_s", examples[best], option("time_format"))
	}
	f.name, f.inferred = best, true
	return nil
}

// parse returns a Unix timestamp in milliseconds.
func (f *timeFormat) parse(text string) (int64, error) {
	if f.name == "" {
		if err := f.infer([]string{text}); err != nil {
			return 0, err
		}
	}
	switch layout, custom := strings.CutPrefix(f.name, "custom:"); {
	case f.name == "":
		return 0, fmt.Errorf("%.40q is not a time such as 2026-01-31T12:00:00Z or a Unix timestamp; set %s, for example to custom:Jan 2 2006", text, option("time_format"))
	case custom:
		return f.parseLayout(layout, text)
	case f.name == "ymd" || f.name == "dmy" || f.name == "mdy":
		return f.parseDate(text)
	}
	n, ok := timeNumber(text)
	if !ok || f.inferred && unixFormatOf(n) != f.name {
		return 0, f.mismatch(text)
	}
	if unit := unixUnits[f.name]; unit > 0 && unit < 1 {
		if exact, err := strconv.ParseInt(text, 10, 64); err == nil { // Truncated, as in line protocol.
			return time.UnixMicro(exact / int64(math.Round(1e-3/unit))).UnixMilli(), nil
		}
	}
	if f.name == "excel" { // Days since 1899-12-30.
		n = (n - 25569) * 86400e3
	} else {
		n *= unixUnits[f.name]
	}
	if math.Abs(n) > math.MaxInt64/2 {
		return 0, f.mismatch(text)
	}
	if f.name == "excel" {
		return f.inZone(time.UnixMilli(int64(math.Round(n))).UTC())
	}
	return int64(math.Round(n)), nil
}

func (f *timeFormat) mismatch(text string) error {
	return fmt.Errorf("%.40q is not a time in the format %.40s; see %s", text, f.name, option("time_format"))
}

func (f *timeFormat) parseLayout(layout, text string) (int64, error) {
	t, err := time.ParseInLocation(layout, text, time.UTC)
	switch name, _ := t.Zone(); {
	case err != nil:
		return 0, f.mismatch(text)
	case strings.Contains(layout, "Z07") || strings.Contains(layout, "-07"):
		return t.UnixMilli(), nil
	case strings.Contains(layout, "MST"): // Go gives abbreviations the offset 0, and does not apply that of "GMT+2".
		return f.withZone(t.UTC(), name)
	}
	return f.inZone(t)
}

func (f *timeFormat) parseDate(text string) (int64, error) {
	if f.name == "ymd" && len(text) > 10 && text[10] == 'T' {
		if t, err := time.Parse(time.RFC3339, text); err == nil {
			return t.UnixMilli(), nil
		}
	}
	m := dateTime().FindStringSubmatch(text)
	if m == nil {
		return 0, f.mismatch(text)
	}
	yearText, month, day := m[4], atoi(m[3]), atoi(m[1])
	switch f.name {
	case "ymd":
		yearText, day = m[1], atoi(m[4])
	case "mdy":
		month, day = day, month
	}
	year, hour, minute, second := atoi(yearText), atoi(m[5]), atoi(m[6]), atoi(m[7])
	shortYear := len(yearText) == 2 && (f.name != "ymd" || !f.inferred)
	if shortYear {
		year = 1969 + (year+31)%100
	}
	if m[9] != "" && hour <= 12 {
		if hour %= 12; strings.EqualFold(m[9], "p") {
			hour += 12
		}
	}
	t := time.Date(year, time.Month(month), day, hour, minute, second, atoi((m[8] + "000")[:3])*1e6, time.UTC)
	if len(yearText) != 4 && !shortYear || int(t.Month()) != month || t.Day() != day || minute > 59 || second > 59 {
		return 0, f.mismatch(text)
	}
	if m[7] == "" && strings.HasPrefix(m[10], "-") && strings.Contains(m[10], ":") && !strings.Contains(text, "T") {
		return 0, fmt.Errorf("%.40q could be an interval or have a UTC offset; keep only one time of an interval, or set %s to a layout such as custom:2006-01-02 15:04-07:00", text, option("time_format"))
	}
	return f.withZone(t, m[10])
}

// withZone converts a wall-clock time, given in UTC, that is followed by an offset, an abbreviation or nothing.
func (f *timeFormat) withZone(wall time.Time, zone string) (int64, error) {
	if zone == "" {
		return f.inZone(wall)
	}
	if oneOf(zone, "Z", "UTC", "GMT") {
		return wall.UnixMilli(), nil
	}
	if seconds, ok := parseOffset(zone); ok {
		return wall.UnixMilli() - int64(seconds)*1000, nil
	}
	for _, t := range f.readings(wall) {
		if name, _ := t.Zone(); name == zone {
			return t.UnixMilli(), nil
		}
	}
	return 0, fmt.Errorf("the time zone %.20q is ambiguous; set %s to a zone that uses it, such as America/New_York for EST", zone, option("time_zone"))
}

// parseOffset reads a UTC offset such as +01 or GMT-05:00.
func parseOffset(text string) (seconds int, ok bool) {
	m := utcOffset().FindStringSubmatch(text)
	if m == nil || atoi(m[2]) > 14 {
		return 0, false
	}
	return atoi(m[1]+"1") * (atoi(m[2])*60 + atoi(m[3])) * 60, true
}

// inZone converts a wall-clock time, given in UTC, from the zone of the file.
func (f *timeFormat) inZone(wall time.Time) (int64, error) {
	if f.headingZone != "" {
		return 0, fmt.Errorf("%.40q in the header names a time zone; set %s to UTC, a name such as Europe/Berlin or an offset such as UTC-05:00", f.headingZone, option("time_zone"))
	}
	if f.assumingUTC != nil {
		f.assumingUTC()
		f.assumingUTC = nil
	}
	if f.zone == time.UTC {
		return wall.UnixMilli(), nil
	}
	all := f.readings(wall)
	if len(all) != 1 {
		return 0, fmt.Errorf("%s occurs %d times in %v, because the clocks change; add the UTC offset to it", wall.Format(time.DateTime), len(all), f.zone)
	}
	return all[0].UnixMilli(), nil
}

// readings returns the instants at which clocks in the zone show a time.
func (f *timeFormat) readings(wall time.Time) (all []time.Time) {
	for _, shift := range []time.Duration{-24 * time.Hour, 24 * time.Hour} {
		_, offset := wall.Add(shift).In(f.zone).Zone()
		t := wall.Add(-time.Duration(offset) * time.Second).In(f.zone)
		if _, actual := t.Zone(); actual == offset && !slices.ContainsFunc(all, t.Equal) {
			all = append(all, t)
		}
	}
	return all
}

// atoi converts digits that a pattern has matched. An absent group is 0.
func atoi(digits string) int {
	if digits == "" {
		return 0
	}
	n, _ := strconv.Atoi(digits)
	return n
}
