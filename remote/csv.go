package remote

import (
	"bytes"
	"encoding/csv"
	"errors"
	"fmt"
	"io"
	"math"
	"net/http"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/prometheus/prometheus/model/labels"

	"herringbone/storage/series"
)

// csvLines reads tables as people have them. The parameter format says what the columns are, as VictoriaMetrics has
// it; without it a line that has a column for the time says so. Lines above the first one with a time or a number
// are titles.
type csvLines struct {
	more      extraLabels
	metric    string // The parameter metric: of values that have no other name.
	now       int64  // Of lines without a time.
	comma     byte   // 0 until it is known.
	columns   []csvColumn
	special   []int // The time and name columns, which a short row lacks.
	minFields int   // A row needs this many fields to reach its first value.
	exported  bool  // The file has the header of herringbone export csv, so its labels are taken literally.
	begun     bool  // A data row was seen.
	header    int   // The line that names the columns; 0 if the format parameter does.
	title     error // What was wrong with the first line until then, and its number.
	titleRow  int
	titles    int

	keys  map[string]int // Of the piece's series, in samples.
	order []string
	list  [][]series.Sample
	bytes int // Of keys, order and list.

	// The current row.
	at     int64
	values []csvSample
	labels []byte // Encoded as in a key.
	key    []byte
}

type csvSample struct {
	metric string
	v      float64
}

type csvKind uint8

const (
	csvIgnored csvKind = iota
	csvTime
	csvLabel
	csvMetric // Its values are those of the metric name.
	csvName   // It names the metric of csvValue.
	csvValue
)

type csvColumn struct {
	kind csvKind
	name string
	time func(string) (int64, error)
}

func newCSVLines(p importParams) (lineFormat, error) {
	q := p.query
	c := &csvLines{more: p.extra, metric: q.Get("metric"), now: p.now, keys: map[string]int{}}
	if text := q.Get("delimiter"); text != "" {
		if len(text) != 1 || strings.ContainsAny(text, "\"\r\n") {
			return nil, refuse(http.StatusBadRequest, "delimiter %.20q must be a single character", text)
		}
		c.comma = text[0]
	}
	for part := range strings.SplitSeq(q.Get("format"), ",") {
		if part == "" {
			continue
		}
		if err := c.parseColumn(part); err != nil {
			return nil, refuse(http.StatusBadRequest, "format: %.100q %v", part, err)
		}
	}
	if c.columns != nil && !slices.ContainsFunc(c.columns, func(col csvColumn) bool { return col.kind == csvMetric }) {
		return nil, refuse(http.StatusBadRequest, "format must have at least one metric column, such as 2:metric:temperature")
	}
	return c, nil
}

// parseColumn reads one column of VictoriaMetrics' format, as 1:time:unix_s.
func (c *csvLines) parseColumn(text string) error {
	number, rest, _ := strings.Cut(text, ":")
	kind, name, _ := strings.Cut(rest, ":")
	n, err := strconv.Atoi(number)
	if err != nil || n < 1 || n > 10_000 {
		return errors.New("must start with a column number between 1 and 10000")
	}
	column := csvColumn{name: name}
	switch kind {
	case "time":
		column.kind = csvTime
		if column.time, err = timeFormat(name); err != nil {
			return err
		}
	case "label":
		column.kind = csvLabel
	case "metric":
		column.kind = csvMetric
	default:
		return errors.New("must have the type time, label or metric, such as 1:time:rfc3339")
	}
	if name == "" {
		return errors.New("is missing a name after the type")
	}
	if len(c.columns) < n {
		c.columns = append(c.columns, make([]csvColumn, n-len(c.columns))...)
	}
	c.columns[n-1] = column
	return nil
}

func timeFormat(name string) (func(string) (int64, error), error) {
	unit := func(perMilli float64) func(string) (int64, error) {
		return func(text string) (int64, error) {
			n, err := strconv.ParseFloat(text, 64)
			if err != nil || math.IsNaN(n) || math.Abs(n/perMilli) > math.MaxInt64/2 {
				return 0, fmt.Errorf("%.40q is not a number", text)
			}
			return int64(math.Round(n / perMilli)), nil
		}
	}
	switch name {
	case "unix_s":
		return unit(0.001), nil
	case "unix_ms":
		return unit(1), nil
	case "unix_ns":
		return unit(1e6), nil
	case "rfc3339":
		return anyTime, nil
	}
	layout, custom := strings.CutPrefix(name, "custom:")
	if !custom {
		return nil, errors.New("must have the time format unix_s, unix_ms, unix_ns, rfc3339, or custom: followed by a Go time layout")
	}
	return func(text string) (int64, error) {
		t, err := time.ParseInLocation(layout, text, time.UTC)
		if err != nil {
			return 0, err
		}
		return t.UnixMilli(), checkZone(layout, t)
	}, nil
}

// checkZone rejects a time whose zone is only an abbreviation such as EST. Those are ambiguous, and Go reads them as UTC.
func checkZone(layout string, t time.Time) error {
	if name, _ := t.Zone(); strings.Contains(layout, "MST") && !strings.Contains(layout, "07") && name != "UTC" && name != "GMT" {
		return fmt.Errorf("the time zone %.10q is ambiguous; use UTC or a numeric offset such as -05:00", name)
	}
	return nil
}

// layouts are times whose order of day and month is certain. Those without a zone are in UTC.
var layouts = []string{
	time.RFC3339Nano, "2006-01-02 15:04:05Z07:00", "2006-01-02 15:04:05 Z0700", "2006-01-02 15:04:05 Z07:00", "2006-01-02 15:04:05 MST", "2006-01-02 15:04:05", "2006-01-02T15:04:05",
	"2006-01-02 15:04", "2006-01-02T15:04", time.DateOnly, "2006/01/02 15:04:05", "2006/01/02", "2.1.2006 15:04:05", "2.1.2006 15:04", "2.1.2006",
}

// anyTime reads a time in seconds, or smaller units if it is large, or a date.
func anyTime(text string) (int64, error) {
	if n, err := strconv.ParseFloat(strings.Replace(text, ",", ".", 1), 64); err == nil && !math.IsNaN(n) && math.Abs(n) < 1e20 {
		n *= 1000
		for math.Abs(n) >= 1e14 { // Milliseconds of the year 5138.
			n /= 1000
		}
		return int64(math.Round(n)), nil
	}
	for _, layout := range layouts {
		if t, err := time.ParseInLocation(layout, text, time.UTC); err == nil {
			return t.UnixMilli(), checkZone(layout, t)
		}
	}
	return 0, fmt.Errorf("%.40q is not a time such as 2026-01-31T12:00:00Z or a Unix timestamp; specify other layouts with the format parameter, for example 1:time:custom:01/02/2006", text)
}

func (*csvLines) longLines() bool { return true }

// cut ends a piece after its last complete record.
func (c *csvLines) cut(piece []byte) int {
	end, _ := c.scan(piece, nil)
	return end
}

// scan finds the end of the last complete record and the largest number of fields in any record, without allocating.
// A record with an unclosed quote ends with the line of that quote, and is passed to unclosed. If unclosed is nil, more
// text may follow the piece and close a quote.
func (c *csvLines) scan(piece []byte, unclosed func(from, to int)) (end, maxFields int) {
	if c.comma == 0 {
		c.comma = delimiterOf(piece)
	}
	fields, fieldStart := 1, 0
	for i := 0; i < len(piece); i++ {
		switch b := piece[i]; {
		case b == '"' && i == fieldStart:
			n, closed := c.closingQuote(piece[i+1:])
			if closed {
				i += 1 + n
				continue
			}
			if unclosed == nil && i+1+n == len(piece) {
				return end, max(maxFields, fields)
			}
			i = lineEnd(piece, i) - 1
			if fields = 1; unclosed != nil {
				unclosed(end, i+1)
			}
		case b == c.comma:
			fields, fieldStart = fields+1, i+1
		case b == '\n':
			end, maxFields, fields, fieldStart = i+1, max(maxFields, fields), 1, i+1
		}
	}
	return end, max(maxFields, fields)
}

// closingQuote returns the offset of the quote that ends a field, or of the byte that shows there is none. As in csv.Reader
// with LazyQuotes, a field may contain bare quotes, but not if it spans lines: it would swallow the rows in between.
// For the same reason, a field that spans lines is unclosed once it is longer than pieceBytes.
func (c *csvLines) closingQuote(text []byte) (n int, closed bool) {
	var bareQuote, newline bool
	for ; n < len(text); n++ {
		switch rest := text[n+1:]; {
		case text[n] != '"':
			newline = newline || text[n] == '\n'
		case len(rest) == 0 || rest[0] == c.comma || rest[0] == '\n' || rest[0] == '\r' && (len(rest) == 1 || rest[1] == '\n'):
			return n, true
		case rest[0] == '"':
			n++
		default:
			bareQuote = true
		}
		if newline && (bareQuote || n >= pieceBytes) {
			break
		}
	}
	return n, false
}

const (
	// maxCSVFields bounds a record, because a field of one byte takes csvFieldBytes of memory.
	maxCSVFields  = 100_000
	csvFieldBytes = 256
)

func (c *csvLines) decode(d *decoder, piece []byte, first int, last bool) error {
	_, fields := c.scan(piece, func(from, to int) {
		d.setAside.Reject(series.ReasonUntranslated, 1, func() string {
			return fmt.Sprintf("line %d: a quote is not closed", first+bytes.Count(piece[:from], []byte("\n")))
		})
		blankOut(piece[from:to], c.blank())
	})
	if fields > maxCSVFields {
		return refuse(http.StatusRequestEntityTooLarge, "a row at or after line %d has %d columns, the limit is %d", first, fields, maxCSVFields)
	}
	if err := d.reserve(csvFieldBytes * int64(max(fields, len(c.columns)))); err != nil {
		return err
	}
	if c.columns == nil {
		if err := c.findColumns(piece, first); err != nil {
			return err
		}
	}
	if c.special == nil {
		c.special = []int{}
		c.minFields = 1 + slices.IndexFunc(c.columns, func(column csvColumn) bool { return column.kind == csvMetric || column.kind == csvValue })
		for i, column := range c.columns {
			if column.kind == csvTime || column.kind == csvName {
				c.special = append(c.special, i)
			}
		}
	}
	r := c.reader(piece)
	for {
		fields, err := r.Read()
		if errors.Is(err, io.EOF) {
			break
		}
		line := first
		if err == nil {
			at, _ := r.FieldPos(0)
			line += at - 1
			if err = c.parseRow(fields); err == nil {
				if err := c.addRow(d, line, fields); err != nil {
					return err
				}
			} else if !c.begun && line > c.header {
				c.begun = c.isData(fields)
			}
		} else if wrong := new(csv.ParseError); errors.As(err, &wrong) {
			line += wrong.StartLine - 1
			err = wrong.Err
		}
		c.note(d, line, err)
	}
	if last && !c.begun && c.titles > 0 {
		d.setAside.Reject(series.ReasonUntranslated, c.titles, func() string { return fmt.Sprintf("line %d: %v", c.titleRow, c.title) })
	}
	return c.flush(d)
}

// blank returns a whitespace byte other than the delimiter, so that a row filled with it is one empty field.
func (c *csvLines) blank() byte {
	if c.comma == ' ' {
		return '\t'
	}
	return ' '
}

func (c *csvLines) reader(piece []byte) *csv.Reader {
	r := csv.NewReader(bytes.NewReader(piece))
	r.Comma, r.FieldsPerRecord, r.LazyQuotes, r.ReuseRecord = rune(c.comma), -1, true, true
	return r
}

// isData reports whether a row that could not be parsed has a valid time or value, and so is not a title or a header.
func (c *csvLines) isData(fields []string) (data bool) {
	for i, column := range c.columns[:min(len(c.columns), len(fields))] {
		switch column.kind {
		case csvTime:
			if slices.Contains(timeNames, strings.ToLower(fields[i])) {
				return false
			}
			_, err := column.time(fields[i])
			data = data || err == nil || strings.IndexAny(fields[i], "0123456789") == 0 // A time in the wrong format.
		case csvMetric, csvValue:
			_, err := c.number(fields[i])
			data = data || err == nil
		}
	}
	return data
}

// note rejects an invalid line, unless it is above the first data row.
func (c *csvLines) note(d *decoder, line int, err error) {
	switch {
	case err == nil:
	case c.begun:
		d.aside(line, err)
	default:
		if c.titles++; c.titles == 1 || c.titles == 2 { // The second: the first one names the columns.
			c.title, c.titleRow = err, line
		}
	}
}

// delimiterOf is the character that divides most lines in the same way. A comma is the last choice: it can be in
// every number.
func delimiterOf(piece []byte) byte {
	if exportedColumns(piece) != nil {
		return ','
	}
	best, most := byte(','), 0
	for _, comma := range []byte(";\t|,") {
		counts, lines := map[int]int{}, 0
		for line := range bytes.Lines(piece) {
			if n := bytes.Count(line, []byte{comma}); n > 0 {
				counts[n]++
			}
			if lines++; lines == 50 {
				break
			}
		}
		for _, same := range counts {
			if same > most {
				best, most = comma, same
			}
		}
	}
	return best
}

var (
	timeNames  = []string{"time", "timestamp", "ts", "date", "datetime", "date time", "_time", "zeit", "datum", "zeitstempel"}
	valueNames = []string{"value", "_value"}
	nameNames  = []string{labels.MetricName, "metric", "metric_name", "_measurement"}
)

// findColumns finds the line that names the columns. A column of numbers is a metric, any other one a label; where
// there is a column value, all others are labels, or name the metric.
func (c *csvLines) findColumns(piece []byte, first int) error {
	if columns := exportedColumns(piece); columns != nil && c.comma == ',' {
		c.columns, c.header, c.exported = columns, first, true
		return nil
	}
	r := c.reader(piece)
	var names []string
	is := func(known []string) func(string) bool {
		return func(name string) bool { return slices.Contains(known, strings.ToLower(name)) }
	}
	for n := 0; n < 100; n++ {
		fields, err := r.Read()
		if errors.Is(err, io.EOF) {
			break
		}
		if err != nil {
			continue
		}
		for i := range fields {
			fields[i] = strings.TrimSpace(fields[i])
		}
		if names == nil {
			if len(fields) > 1 && slices.ContainsFunc(fields, is(timeNames)) {
				line, _ := r.FieldPos(0)
				names, c.header = slices.Clone(fields), first+line-1
				c.columns = make([]csvColumn, len(names))
			}
			continue
		}
		for i, text := range fields { // Until each column had a value.
			if i < len(names) && c.columns[i].kind == csvIgnored && !nothing(text) {
				c.columns[i] = csvColumn{kind: csvLabel, name: names[i]}
				if _, err := c.number(text); err == nil {
					c.columns[i] = csvColumn{kind: csvMetric, name: nameOfHeading(names[i])}
				}
			}
		}
	}
	if names == nil {
		return refuse(http.StatusBadRequest, "no header row found: none of the first 100 lines has a column named time, timestamp or date; specify the columns, for example format=1:time:rfc3339,2:label:host,3:metric:temperature")
	}
	c.columns[slices.IndexFunc(names, is(timeNames))] = csvColumn{kind: csvTime, time: anyTime}
	value, name := slices.IndexFunc(names, is(valueNames)), slices.IndexFunc(names, is(nameNames))
	if value < 0 || name < 0 && c.metric == "" {
		return nil
	}
	for i := range c.columns {
		if c.columns[i].kind == csvMetric {
			c.columns[i] = csvColumn{kind: csvLabel, name: names[i]}
		}
	}
	c.columns[value].kind = csvValue
	if name >= 0 {
		c.columns[name].kind = csvName
	}
	return nil
}

// nameOfHeading makes a name that PromQL needs no quotes for, of a heading as "CPU load (%)".
func nameOfHeading(heading string) string {
	var b strings.Builder
	for _, r := range heading {
		switch {
		case r >= 'a' && r <= 'z' || r >= 'A' && r <= 'Z' || r == '_' || r == ':' || r >= '0' && r <= '9' && b.Len() > 0:
			b.WriteRune(r)
		case b.Len() > 0 && !strings.HasSuffix(b.String(), "_"):
			b.WriteByte('_')
		}
	}
	if name := strings.TrimRight(b.String(), "_"); name != "" {
		return name
	}
	return heading
}

// nothing reports whether a field has no value.
func nothing(text string) bool { return text == "" || strings.EqualFold(text, "null") || text == `\N` }

// number reads a value. Where commas do not divide fields, they are decimal.
func (c *csvLines) number(text string) (float64, error) {
	plain := text
	if strings.Contains(text, ",") {
		decimal, thousands := ".", ","
		if c.comma != ',' && strings.LastIndexByte(text, ',') > strings.LastIndexByte(text, '.') {
			decimal, thousands = ",", "."
		}
		plain = strings.Replace(strings.ReplaceAll(text, thousands, ""), decimal, ".", 1)
	}
	v, err := strconv.ParseFloat(plain, 64)
	if err != nil && !errors.Is(err, strconv.ErrRange) {
		return 0, fmt.Errorf("%.40q is not a number", text)
	}
	return v, nil
}

// parseRow reads the time and values of a row. It takes time in proportion to the row, however wide the header is.
func (c *csvLines) parseRow(fields []string) error {
	c.values = c.values[:0]
	empty := true
	for i := range fields {
		trimmed := strings.TrimSpace(fields[i])
		if !c.exported || i == 0 || i >= len(c.columns)-1 {
			fields[i] = trimmed
		}
		empty = empty && trimmed == ""
	}
	if empty {
		return nil
	}
	if len(fields) < c.minFields {
		return fmt.Errorf("the row ends before column %d, which has the first value", c.minFields)
	}
	if n := len(c.columns); c.header > 0 && len(fields) > n && slices.ContainsFunc(fields[n:], func(f string) bool { return f != "" }) {
		return fmt.Errorf("the row has %d columns, but the header has %d", len(fields), n)
	}
	at, name := c.now, c.metric
	for _, i := range c.special {
		column, text := c.columns[i], ""
		if i < len(fields) {
			text = fields[i]
		}
		switch column.kind {
		case csvTime:
			var err error
			if at, err = column.time(text); err != nil {
				return fmt.Errorf("column %d: %w", i+1, err)
			}
		case csvName:
			name = text
		}
	}
	c.at = at
	for i, column := range c.columns[:min(len(c.columns), len(fields))] {
		if column.kind == csvIgnored && c.header > 0 && !nothing(fields[i]) {
			return fmt.Errorf("column %d is empty in the first 100 lines, so it could be a label or a metric; map the columns with the format parameter", i+1)
		}
		if column.kind != csvMetric && column.kind != csvValue || nothing(fields[i]) {
			continue
		}
		v, err := c.number(fields[i])
		if err != nil {
			return fmt.Errorf("column %d: %w", i+1, err)
		}
		metric := column.name
		if column.kind == csvValue {
			metric = name
		}
		c.values = append(c.values, csvSample{metric, v})
	}
	c.begun = c.begun || len(c.values) > 0
	return nil
}

// addRow adds the values that parseRow found. Each repeats all labels of the row, so the labels are counted first.
func (c *csvLines) addRow(d *decoder, line int, fields []string) error {
	if len(c.values) == 0 {
		return nil
	}
	c.labels = c.labels[:0]
	count := 1 // The metric name.
	for i, column := range c.columns[:min(len(c.columns), len(fields))] {
		if column.kind == csvLabel && fields[i] != "" && !c.more.has(column.name) {
			c.labels = series.AppendKeyLabel(c.labels, column.name, fields[i])
			count++
		}
	}
	if limit := d.labelLimits.Labels; limit > 0 && count > limit {
		d.setAside.Reject(series.ReasonLabels, len(c.values), func() string {
			return fmt.Sprintf("line %d: %d labels, the limit is %d (storage.limits.labels_per_series)", line, count, limit)
		})
		return nil
	}
	c.labels = c.more.appendTo(c.labels)
	for _, one := range c.values {
		if c.sample(one); c.bytes >= pieceBytes {
			if err := c.flush(d); err != nil {
				return err
			}
		}
	}
	return nil
}

// sample adds a value of the current row to its series.
func (c *csvLines) sample(s csvSample) {
	const seriesOverhead = 128
	c.key = c.key[:0]
	if !c.more.has(labels.MetricName) {
		c.key = series.AppendKeyLabel(c.key, labels.MetricName, s.metric)
	}
	c.key = append(c.key, c.labels...)
	n, known := c.keys[string(c.key)]
	if !known {
		key := string(c.key)
		n = len(c.order)
		c.keys[key], c.order, c.list = n, append(c.order, key), append(c.list, nil)
		c.bytes += len(key) + seriesOverhead
	}
	c.list[n] = append(c.list[n], series.Sample{T: c.at, V: s.v})
	c.bytes += int(sampleBytes)
}

// flush moves the collected series to the batch.
func (c *csvLines) flush(d *decoder) error {
	for i, text := range c.order {
		if err := d.open(); err != nil {
			return err
		}
		key, err := d.keys.Take(len(text))
		if err != nil {
			return err
		}
		for _, s := range c.list[i] {
			if err := d.count(); err != nil {
				return err
			}
			d.sample(s)
		}
		d.close(append(key, text...))
	}
	clear(c.keys)
	clear(c.order)
	clear(c.list)
	c.order, c.list, c.bytes = c.order[:0], c.list[:0], 0
	return nil
}
