package table

import (
	"bytes"
	"errors"
	"fmt"
	"slices"
	"strings"

	"github.com/prometheus/prometheus/model/labels"

	"herringbone/storage/series"
)

const (
	maxTitleRows = 100
	// sampleBytes limits the text whose rows decide the mapping. The first piece of a longer file must be at least this long.
	sampleBytes = 1 << 20
)

// CSV imports a CSV file in pieces. Call Scan, and then Decode, for each, and EndTable after the last one.
type CSV struct {
	options  Options
	importer Importer

	header      []string // nil with the format option.
	headerLine  int
	firstData   int         // Earlier lines are titles, the header or units.
	width       int         // The number of columns, without those that trailing delimiters add to the header.
	maxCells    int         // The length of the header, or of the rows if they end with delimiters.
	minCells    int         // A shorter row lacks its time, a label or all values.
	influx      bool        // The file can have annotations and several tables.
	annotations annotations // Of the current table.
	upcoming    annotations // Of the next table.
}

// NewCSV returns an importer for one file.
func NewCSV(o Options) *CSV { return &CSV{options: o, importer: Importer{RowName: "line"}} }

// Mapping returns the mapping of the current table, or nil before the first one.
func (c *CSV) Mapping() *Mapping { return c.importer.Mapping }

// Scan returns the length of the complete records in a piece, and the largest number of fields in one of them.
// more says whether the file continues.
func (c *CSV) Scan(piece []byte, more bool) (end, fields int) {
	if c.options.delimiter == 0 {
		c.options.delimiter = c.findDelimiter(piece[:min(len(piece), sampleBytes)])
	}
	r := records{text: piece, delimiter: c.options.delimiter, more: more}
	for n := r.skip(); n > 0; n = r.skip() {
		fields = max(fields, n)
	}
	return r.at, fields
}

var separatorLine = lazyRegexp(`^"?sep=([^"\r\n])"?\r?\n`) // Excel's.

// findDelimiter prefers a delimiter that yields a time heading, and then the one that gives most rows the same number
// of fields. A comma is the last choice, because it can be in every number.
func (c *CSV) findDelimiter(text []byte) byte {
	if m := separatorLine().FindSubmatch(text); m != nil {
		return m[1][0]
	}
	best, bestScore := byte(','), 0
	for _, delimiter := range []byte(";\t|,") {
		r := records{text: text, delimiter: delimiter}
		scores := map[int]int{} // By number of fields.
		for range maxTitleRows + 50 {
			fields, bonus := 0, 0
			ok, _ := r.next(func(field []byte, _ bool) {
				if fields++; len(field) < 100 && c.isTimeHeading(string(field)) {
					bonus = 2
				}
			})
			if !ok {
				break
			}
			if scores[fields] += 1 + bonus; fields > 1 && scores[fields] > bestScore {
				best, bestScore = delimiter, scores[fields]
			}
		}
	}
	if bytes.HasPrefix(text, []byte("time,")) { // Our own export, whatever its labels contain.
		return ','
	}
	return best
}

func (c *CSV) isTimeHeading(text string) bool {
	text = strings.TrimSpace(text)
	return oneOf(text, timeNames...) || !isDigits(text) && slices.Contains(c.options.time, text)
}

func isDigits(text string) bool { return strings.Trim(text, "0123456789") == "" }

// Decode imports a piece that consists of complete records. first is the number of its first line. An error ends the import.
func (c *CSV) Decode(piece []byte, first, maxLabels int, sink Sink) error {
	c.importer.Sink, c.options.MaxLabels = sink, maxLabels
	r := records{text: piece, delimiter: c.options.delimiter, line: first}
	if c.Mapping() == nil {
		if err := c.begin(r); err != nil {
			return err
		}
	}
	for row := new(Row); r.read(row, &c.options); {
		if row.Number < c.firstData {
			continue
		}
		data, err := c.classify(row)
		if err != nil {
			return errors.Join(c.importer.Flush(), err)
		}
		if !data {
			continue
		}
		c.checkWidth(row, r.at == len(piece) && piece[len(piece)-1] != '\n')
		if err := c.importer.Add(row); err != nil {
			return err
		}
	}
	return c.importer.Flush()
}

// EndTable rejects the rows of the current table if none of its columns turned out to have values.
func (c *CSV) EndTable() {
	if m, rows := c.Mapping(), c.importer.rows; rows > 0 && m.count(roleValue) == 0 {
		c.importer.Sink.Reject(series.ReasonUntranslated, rows, func() string { return fmt.Sprintf("line %d: %v", c.headerLine, m.errNoValues()) })
	}
	c.importer.rows = 0
}

// firstRows reads the rows that decide the mapping.
func (c *CSV) firstRows(r records) (rows []Row) {
	for start, cells := r.at, 0; len(rows) < SampleRows && (len(rows) < 2 || cells < SampleCells && r.at-start < sampleBytes); {
		var row Row
		if !r.read(&row, &c.options) {
			break
		}
		rows, cells = append(rows, row), cells+len(row.Cells)
	}
	return rows
}

// otherFormats are the signatures of files that may be mistaken for CSV.
var otherFormats = []struct{ signature, advice string }{
	{"PK\x03\x04", "a zip archive or an Excel workbook: extract it, or save it as CSV"},
	{"\xfd7zXZ", "compressed with xz: decompress it, or use gzip or zstd"},
	{"BZh91AY&SY", "compressed with bzip2: decompress it, or use gzip or zstd"},
	{"PAR1\x15", "a Parquet file: use herringbone import parquet"},
}

// begin finds the header and the first data row, and maps the columns.
func (c *CSV) begin(r records) error {
	for _, f := range otherFormats {
		if bytes.HasPrefix(r.text, []byte(f.signature)) {
			return invalid("the input is %s", f.advice)
		}
	}
	rows := c.firstRows(r)
	if len(rows) == 0 {
		return nil
	}
	if c.options.format != nil {
		start := slices.IndexFunc(rows, c.isFormattedData)
		if start < 0 {
			return invalid("line %d: neither this nor a later row has a time or a number in the columns that %s specifies", rows[0].Number, option("format"))
		}
		c.firstData = rows[start].Number
		if err := c.setMapping(Header{}, rows[start:]); err != nil {
			return err
		}
		c.keepData(rows[:start])
		return nil
	}
	if shorthandHeader().Match(r.text) {
		return invalid("types in the header, as in host|tag, are not supported; move them to a #datatype row, or map the columns with %s", option("format"))
	}
	at, rival := c.findHeader(rows)
	if at < 0 {
		at = c.findHeaderWithoutDates(rows)
	}
	if i := slices.IndexFunc(rows, func(row Row) bool { return errors.Is(row.Err, errBareCR) }); i >= 0 && (at < 0 || i <= at) {
		return invalid("line %d: %v", rows[i].Number, errBareCR)
	}
	if rival >= 0 {
		return invalid("both line %d and line %d could be the header; set %s to the heading of the time column in the right one, or map the columns with %s",
			rows[rival].Number, rows[at].Number, option("time_column"), option("format"))
	}
	if at < 0 {
		return errNoHeader(rows)
	}
	for i := range rows[:at] {
		if err := c.annotate(&rows[i]); err != nil {
			return err
		}
	}
	header := c.setHeader(&rows[at])
	header.titles = rows[:at]
	c.firstData, rows = rows[at].Number+1, rows[at+1:]
	const maxUnitRows = 2 // Data loggers write them below the header.
	if n := slices.IndexFunc(rows, func(row Row) bool { return hasDigitCell(&row) }); n > 0 && n <= maxUnitRows && !c.influx {
		c.firstData, header.units, rows = rows[n].Number, rows[:n], rows[n:]
	}
	if end := slices.IndexFunc(rows, func(row Row) bool { return c.isHeader(&row) }); c.influx && end >= 0 {
		rows = rows[:end]
	}
	if err := c.setMapping(header, slices.DeleteFunc(rows, func(row Row) bool { return c.isHeader(&row) || c.isComment(&row) })); err != nil {
		return err
	}
	if i := slices.IndexFunc(header.titles, c.Mapping().isData); i >= 0 {
		return invalid("line %d looks like data, but is above the header in line %d; move the header to the top, or map the columns with %s", header.titles[i].Number, c.headerLine, option("format"))
	}
	c.keepData(header.units)
	return nil
}

// errNoHeader explains why no row was recognised as the header. A file can have one, but lack a time column.
func errNoHeader(rows []Row) error {
	data := slices.IndexFunc(rows, func(row Row) bool { return hasDigitCell(&row) })
	followsHeader := data > 0 && len(rows[data].Cells) > 1 && len(rows[data-1].Cells) == len(rows[data].Cells)
	if !followsHeader {
		return invalid("no header row found: none of the first %d lines has a column named time, timestamp or date, or is followed by dates; set %s, or %s for a file without a header, for example 1:time:rfc3339,2:label:host,3:metric:temperature",
			maxTitleRows, option("time_column"), option("format"))
	}
	header := &rows[data-1]
	has := func(name string) bool {
		return slices.ContainsFunc(header.Cells, func(cell Cell) bool { return oneOf(strings.TrimSpace(cell.Text), name) })
	}
	if has("year") && has("month") {
		return invalid("line %d: separate columns for the year, month and day are not supported; combine them into one column with times such as 2026-01-31 12:00", header.Number)
	}
	return invalid("no time column found in the header in line %d: none is named time, timestamp or date, or has dates in a known format; set %s, and %s if necessary",
		header.Number, option("time_column"), option("time_format"))
}

// keepData moves the start of the data up to the first skipped row that the mapping can read.
func (c *CSV) keepData(skipped []Row) {
	m := c.Mapping()
	for i, r := range slices.DeleteFunc(skipped, func(r Row) bool { return c.isComment(&r) }) {
		// Without a time column, text cannot be told from unreadable values, so only the first row can be a header.
		if _, err := m.timestamp(&r); err == nil && (m.times != nil || i > 0 || m.isData(r)) {
			c.firstData = r.Number
			return
		}
	}
}

// isData reports whether a row has a valid time and a number or a boolean.
func (m *Mapping) isData(r Row) bool {
	if _, err := m.timestamp(&r); err != nil {
		return false
	}
	for i := range min(len(r.Cells), len(m.columns)) {
		if number, _ := splitUnit(r.textAt(i)); (m.IsValue(i) || m.columns[i].role == roleOpen) && isNumber(number) || m.IsValue(i) && isBoolean(number) {
			return true
		}
	}
	return false
}

func isBoolean(text string) bool { return oneOf(text, "true", "t", "on", "false", "f", "off") }

// hasDigitCell reports whether a row has anything like a number or a time.
func hasDigitCell(r *Row) bool {
	return slices.ContainsFunc(r.Cells, func(cell Cell) bool {
		text := strings.TrimSpace(cell.Text)
		return startsWithDigit(text) || isNumber(text) || formatOf(text) != ""
	})
}

func (c *CSV) isComment(r *Row) bool {
	return strings.HasPrefix(r.textAt(0), "#") && len(r.Cells) == 1 || c.influx && isAnnotation(r)
}

// isHeader reports whether a row among the data is a header instead.
func (c *CSV) isHeader(r *Row) bool {
	if c.header != nil && slices.EqualFunc(r.Cells, c.header, func(cell Cell, heading string) bool { return cell.Text == heading }) {
		return true
	}
	return len(r.Cells) > 1 && slices.ContainsFunc(r.Cells, func(cell Cell) bool { return c.isTimeHeading(cell.Text) }) &&
		!slices.ContainsFunc(r.Cells, func(cell Cell) bool { return formatOf(strings.TrimSpace(cell.Text)) != "" })
}

// isFormattedData reports whether a row has a time or a value where the format option expects one.
func (c *CSV) isFormattedData(r Row) (data bool) {
	for i, column := range c.options.format[:min(len(r.Cells), len(c.options.format))] {
		switch text := r.textAt(i); {
		case column.role == roleTime && c.isTimeHeading(text):
			return false
		case column.role == roleTime:
			data = data || startsWithDigit(text)
		case column.role == roleValue:
			number, _ := splitUnit(text)
			data = data || isNumber(number) || isBoolean(text)
		}
	}
	return data || r.Err != nil
}

// findHeader returns the last row with a time heading above the data, or else the row above the first date. rival is an
// earlier row that could be the header just as well. Either is -1 if there is none.
func (c *CSV) findHeader(rows []Row) (found, rival int) {
	rows = rows[:min(len(rows), maxTitleRows+1)]
	found, rival, column := -1, -1, 0
	chosen := func(r *Row) bool {
		return slices.ContainsFunc(r.Cells, func(cell Cell) bool { return slices.Contains(c.options.time, strings.TrimSpace(cell.Text)) })
	}
	for i := range rows {
		row := &rows[i]
		if len(row.Cells) < 2 {
			continue
		}
		if found >= 0 && (startsWithDigit(row.textAt(column)) || formatOf(row.textAt(column)) != "" || slices.Equal(row.Cells, rows[found].Cells)) {
			break
		}
		at := slices.IndexFunc(row.Cells, func(cell Cell) bool { return c.isTimeHeading(cell.Text) })
		switch {
		case isAnnotation(row): // The header follows.
			found, rival = -1, -1
		case at < 0 || looksLikeDate(row.textAt(at+1)): // "Date,2026-02-01" is a title.
		case found >= 0 && chosen(&rows[found]) && !chosen(row):
		case found >= 0 && chosen(&rows[found]) == chosen(row) && filledCells(&rows[found]) >= filledCells(row):
			found, rival, column = i, found, at
		default:
			found, rival, column = i, -1, at
		}
	}
	for i := 1; found < 0 && i < len(rows); i++ {
		hasDate := func(r Row) bool {
			return slices.ContainsFunc(r.Cells, func(cell Cell) bool { return looksLikeDate(strings.TrimSpace(cell.Text)) })
		}
		switch above := rows[i-1]; {
		case len(above.Cells) < 2 || len(above.Cells) != len(rows[i].Cells):
		case hasDate(above) && hasDate(rows[i]):
			return -1, -1
		case hasDate(rows[i]), c.options.time != nil && !hasDigitCell(&above) && hasDigitCell(&rows[i]):
			found = i - 1
		}
	}
	return found, rival
}

// findHeaderWithoutDates returns the row below the annotations or above the first month, or -1.
func (c *CSV) findHeaderWithoutDates(rows []Row) int {
	for i := 0; i < min(len(rows)-1, maxTitleRows); i++ {
		if row := &rows[i]; isAnnotation(row) || c.isComment(row) || hasDigitCell(row) {
			continue
		}
		if i > 0 && isAnnotation(&rows[i-1]) || slices.ContainsFunc(texts(&rows[i+1]), isMonth) {
			return i
		}
	}
	return -1
}

func filledCells(r *Row) (n int) {
	for i := range r.Cells {
		if r.textAt(i) != "" {
			n++
		}
	}
	return n
}

// escapedHeading matches the headings to which herringbone export csv has added the prefix label_.
var escapedHeading = lazyRegexp(`^(label_)+(time|value)$`)

func (c *CSV) setHeader(r *Row) (h Header) {
	c.header, c.headerLine = texts(r), r.Number
	h.Verbatim = c.header[0] == "time" && c.header[len(c.header)-1] == "value" && slices.Contains(c.header, labels.MetricName)
	c.annotations, c.upcoming = c.upcoming, nil
	if c.annotations["datatype"] == nil && c.annotations.at("default", 0) != "" { // A comment that starts with that word.
		delete(c.annotations, "default")
	}
	h.zone, h.grouped = strings.Join(c.annotations["timezone"], ""), c.annotations["group"] != nil
	c.influx = !h.Verbatim && (slices.Contains(c.header, "_time") || c.annotations["datatype"] != nil)
	for i, heading := range c.header {
		column := Column{Heading: heading, datatype: c.annotations.at("datatype", i), group: c.annotations.at("group", i)}
		switch {
		case !h.Verbatim:
			column.Heading = strings.TrimSpace(heading)
		case escapedHeading().MatchString(heading):
			column.Label = strings.TrimPrefix(heading, "label_")
		}
		if column.datatype == "string" {
			column.Type = String
		}
		h.Columns = append(h.Columns, column)
	}
	return h
}

func texts(r *Row) []string {
	all := make([]string, len(r.Cells))
	for i, cell := range r.Cells {
		all[i] = cell.Text
	}
	return all
}

func (c *CSV) setMapping(h Header, sample []Row) error {
	c.maxCells = max(len(c.header), usualLength(sample))
	for i := range sample {
		if c.applyDefaults(&sample[i]); c.header != nil && c.tooWide(&sample[i]) {
			sample[i].Err = errors.New("too many columns")
		}
	}
	m, err := NewMapping(&c.options, h, sample)
	if err != nil {
		return err
	}
	c.importer.Mapping = m
	c.minCells = 1 + slices.IndexFunc(m.columns, func(column column) bool { return column.role == roleValue })
	for i, column := range m.columns {
		if column.role != roleOpen || column.name != "" {
			c.width = i + 1
		}
		if column.role == roleTime || column.role == roleName || column.role == roleLabel && c.header != nil {
			c.minCells = max(c.minCells, i+1)
		}
	}
	return nil
}

// usualLength returns the most common number of cells in rows, and the lowest one if there is a tie.
func usualLength(rows []Row) (usual int) {
	counts := map[int]int{}
	for _, r := range rows {
		n := len(r.Cells)
		if counts[n]++; counts[n] > counts[usual] || counts[n] == counts[usual] && n < usual {
			usual = n
		}
	}
	return usual
}

// classify reports whether a row below the header is data. It handles comments and further headers.
func (c *CSV) classify(row *Row) (data bool, err error) {
	if c.isComment(row) {
		if !c.influx {
			return false, nil
		}
		return false, c.annotate(row)
	}
	if c.header == nil || startsWithDigit(row.textAt(c.Mapping().times[0])) || !c.isHeader(row) {
		c.applyDefaults(row)
		return true, nil
	}
	switch {
	case slices.Equal(texts(row), c.header) && c.upcoming == nil:
		return false, nil
	case c.influx:
		c.EndTable()
		return false, c.setMapping(c.setHeader(row), nil)
	}
	return false, invalid("line %d is a header with other columns than line %d; import each table as a separate file", row.Number, c.headerLine)
}

// applyDefaults fills empty cells from the annotation #default, and empties those with a missing value.
func (c *CSV) applyDefaults(row *Row) {
	defaults := c.annotations["default"]
	for i, text := range defaults[:min(len(row.Cells), len(defaults))] {
		if row.Cells[i].Text == "" {
			row.Cells[i].Text = text
		}
	}
	for _, text := range c.options.missing {
		for i := range row.Cells {
			if row.textAt(i) == text {
				row.Cells[i].Text = ""
			}
		}
	}
}

func (c *CSV) tooWide(row *Row) bool {
	return len(row.Cells) > c.maxCells || len(row.Cells) > len(c.header) && slices.ContainsFunc(row.Cells[len(c.header):], func(cell Cell) bool { return strings.TrimSpace(cell.Text) != "" })
}

// checkWidth sets the error of a row whose cells do not line up with the columns.
func (c *CSV) checkWidth(row *Row, unterminated bool) {
	switch n := len(row.Cells); {
	case row.Err != nil:
	case n < c.minCells:
		row.Err = fmt.Errorf("the row ends before column %d", c.minCells)
	case n < c.width && unterminated:
		row.Err = fmt.Errorf("the file is truncated: its last row has %d of %d columns", n, c.width)
	case n < c.width && c.header != nil && !c.options.shortRows: // Clients of the format option may omit trailing columns.
		row.Err = fmt.Errorf("the row has %d of %d columns, so it may be truncated; if the file omits empty cells at the end of a row, set %s to accept", n, c.width, option("short_rows"))
	case c.header != nil && c.tooWide(row):
		row.Err = fmt.Errorf("the row has %d columns, but the header has %d", n, len(c.header))
	case c.header != nil && c.maxCells > len(c.header) && n < c.maxCells && !c.options.shortRows: // The other rows may be shifted.
		row.Err = fmt.Errorf("the row has %d columns, but most rows have %d; check for unquoted delimiters, or set %s to accept", n, c.maxCells, option("short_rows"))
	}
}
