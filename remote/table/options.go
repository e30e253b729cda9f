package table

import (
	"errors"
	"fmt"
	"net/url"
	"slices"
	"strconv"
	"strings"
	"time"
	_ "time/tzdata" // Containers often have no time zone database.

	"github.com/prometheus/prometheus/model/labels"
	"golang.org/x/text/encoding/charmap"
)

// Options say how to read a table. ParseOptions sets the unexported fields, and the caller the others.
type Options struct {
	Extra     []labels.Label // Set on every series. An empty value removes the label.
	Now       int64          // The timestamp of rows if the format option has no time column.
	Separator string         // Between an InfluxDB measurement and its field.
	MaxLabels int            // Rows with more labels are rejected; 0 for no limit.

	time, labels, values, ignore []string // Columns, by heading or number.
	rename                       []string // COLUMN=NAME
	format                       []column // By position. It replaces the header.
	metric, timeFormat           string
	zone                         *time.Location
	zoneSet, shortRows           bool
	delimiter, decimal           byte
	encoding                     *charmap.Charmap
	ignoredAnnotations           []string
	missing                      []string // Cells that count as empty.

	warnings []string // Of the file that is being read.
}

// warn records a guess that the user should check.
func (o *Options) warn(format string, args ...any) {
	const maxWarnings = 8 // They must fit in response headers.
	if len(o.warnings) == maxWarnings {
		return
	}
	if text := fmt.Sprintf(format, args...); !slices.Contains(o.warnings, text) {
		o.warnings = append(o.warnings, text)
	}
}

// maxColumnOptions bounds the options that are compared with every heading.
const maxColumnOptions = 1000

// maxMissingValues bounds the options that are compared with every cell.
const maxMissingValues = 20

// ParseOptions reads the URL parameters of an import. The flags of the import commands have the same names.
func ParseOptions(q url.Values) (o Options, err error) {
	o = Options{
		time: q["time_column"], labels: q["label_column"], values: q["value_column"], ignore: q["ignore_column"], rename: q["column"],
		metric: q.Get("metric"), timeFormat: q.Get("time_format"), Separator: "_", ignoredAnnotations: q["ignore_annotation"], missing: q["missing_value"],
	}
	for _, name := range o.ignoredAnnotations {
		if !slices.Contains(annotationNames, name) {
			return o, invalid("%s must be one of %s, not %.40q", option("ignore_annotation"), strings.Join(annotationNames, ", "), name)
		}
	}
	byColumn := len(o.time) + len(o.labels) + len(o.values) + len(o.ignore) + len(o.rename)
	switch {
	case len(o.time) > 2:
		return o, invalid("%s takes one column, or a date column and then a time-of-day column", option("time_column"))
	case len(o.missing) > maxMissingValues:
		return o, invalid("%s is set %d times, the limit is %d", option("missing_value"), len(o.missing), maxMissingValues)
	case byColumn > maxColumnOptions:
		return o, invalid("there are %d column options, the limit is %d", byColumn, maxColumnOptions)
	case byColumn > 0 && q.Get("format") != "":
		return o, invalid("%s maps all columns, so it cannot be combined with other column options", option("format"))
	}
	if err := checkTimeFormat(o.timeFormat); err != nil {
		return o, invalid("%s %v", option("time_format"), err)
	}
	shortRows := q.Get("short_rows")
	if o.shortRows = shortRows == "accept"; !o.shortRows && shortRows != "" && shortRows != "reject" {
		return o, invalid("%s must be accept or reject, not %.20q", option("short_rows"), shortRows)
	}
	zone := q.Get("time_zone")
	o.zoneSet = zone != ""
	if seconds, ok := parseOffset(zone); ok {
		o.zone = time.FixedZone(zone, seconds)
	} else if o.zone, err = time.LoadLocation(zone); err != nil || o.zone == time.Local {
		return o, invalid("%s must be a name such as Europe/Berlin or UTC, or an offset such as UTC-05:00, not %.40q", option("time_zone"), zone)
	}
	if err := o.parseCharacters(q); err != nil {
		return o, err
	}
	return o, o.parseFormat(q.Get("format"))
}

func (o *Options) parseCharacters(q url.Values) error {
	switch text := q.Get("delimiter"); {
	case text == "tab" || text == `\t`:
		o.delimiter = '\t'
	case len(text) > 1 || strings.ContainsAny(text, "\"\r\n"):
		return invalid("delimiter %.20q must be a single character, or tab", text)
	case text != "":
		o.delimiter = text[0]
	}
	switch text := q.Get("decimal"); text {
	case ".", ",":
		o.decimal = text[0]
	case "":
	default:
		return invalid(`%s must be "." or ",", not %.20q`, option("decimal"), text)
	}
	plain := strings.NewReplacer(" ", "", "-", "").Replace
	name := plain(q.Get("encoding"))
	for _, e := range charmap.All {
		if c, ok := e.(*charmap.Charmap); ok && strings.EqualFold(plain(c.String()), name) {
			o.encoding = c
		}
	}
	if o.encoding == nil && name != "" && !strings.EqualFold(name, "utf8") {
		return invalid("%s must be utf-8 or a single-byte encoding such as windows-1252 or iso-8859-2, not %.40q", option("encoding"), q.Get("encoding"))
	}
	return nil
}

// parseFormat reads a column mapping in the syntax of VictoriaMetrics, such as 1:time:unix_s,2:metric:cpu.
func (o *Options) parseFormat(format string) error {
	for part := range strings.SplitSeq(format, ",") {
		if part == "" {
			continue
		}
		if err := o.parseFormatColumn(part); err != nil {
			return invalid("format: %.100q %v", part, err)
		}
	}
	if o.format != nil && !slices.ContainsFunc(o.format, func(c column) bool { return c.role == roleValue }) {
		return invalid("format must have at least one metric column, such as 2:metric:temperature")
	}
	return nil
}

func (o *Options) parseFormatColumn(text string) error {
	number, rest, _ := strings.Cut(text, ":")
	kind, name, _ := strings.Cut(rest, ":")
	n, err := strconv.Atoi(number)
	if err != nil || n < 1 || n > 10_000 {
		return errors.New("must start with a column number between 1 and 10000")
	}
	role, known := map[string]role{"time": roleTime, "label": roleLabel, "metric": roleValue}[kind]
	switch {
	case !known:
		return errors.New("must have the type time, label or metric, such as 1:time:rfc3339")
	case name == "":
		return errors.New("is missing a name after the type")
	case role == roleTime:
		if err := checkTimeFormat(name); err != nil {
			return err
		}
		o.timeFormat, name = name, ""
	}
	for len(o.format) < n {
		o.format = append(o.format, column{role: roleIgnored})
	}
	o.format[n-1] = column{role: role, name: name, explicit: true, renamed: true}
	return nil
}
