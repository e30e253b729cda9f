package remote

import (
	"bytes"
	"cmp"
	"context"
	"errors"
	"fmt"
	"net/http"
	"net/url"
	"slices"
	"strconv"
	"strings"
	"time"
	"unicode/utf8"

	"github.com/influxdata/line-protocol/v2/lineprotocol"
	"golang.org/x/text/encoding/unicode"
	"golang.org/x/text/transform"

	"herringbone/remote/pipeline"
	"herringbone/storage/series"
)

// InfluxOptions control how line protocol becomes series. Each field becomes one series, named after the measurement
// and the field, with the tags as labels.
type InfluxOptions struct {
	// MaxSeries is more series than the store could ever hold, so a larger request must not be retried. 0 is unlimited.
	MaxSeries int
	Separator string
	// SkipSingleField omits the field from the name if the line has no other field.
	SkipSingleField bool
	// DatabaseLabel is the label for the request's database or bucket; "" for none.
	DatabaseLabel string
	// Databases are always listed by SHOW DATABASES.
	Databases []string
}

const (
	influxV3Path = "/api/v3/write_lp"

	// policyLabel keeps the retention policies of InfluxDB 1 apart. Points of defaultPolicy do not get it.
	policyLabel, defaultPolicy = "rp", "autogen"
	// renamedDatabasePrefix starts the label for the database, on a point that has a different tag with the usual name.
	renamedDatabasePrefix = "influx_"
	// renamedPolicyTag is the label for a tag named policyLabel, on a point that gets its policy in that label.
	renamedPolicyTag = "exported_" + policyLabel

	// maxLineFields limits the fields of one line, which are held in memory until its timestamp has been read.
	maxLineFields = 1 << 16
)

// precisions are the names of timestamp units in the three InfluxDB APIs. For 0, the unit is guessed per line.
var precisions = map[string]time.Duration{
	"n": time.Nanosecond, "ns": time.Nanosecond, "nanosecond": time.Nanosecond,
	"u": time.Microsecond, "us": time.Microsecond, "µ": time.Microsecond, "microsecond": time.Microsecond,
	"ms": time.Millisecond, "millisecond": time.Millisecond,
	"s": time.Second, "second": time.Second, "m": time.Minute, "h": time.Hour,
	"auto": 0,
}

// influxDecoder decodes the lines of one request.
type influxDecoder struct {
	*decoder
	options    InfluxOptions
	now        int64
	unit       time.Duration
	database   string
	policy     string // The retention policy.
	extra      extraLabels
	hiddenTabs bool // See hiddenTab.
	inDDL      bool // See nextSection.

	stringReason series.Reason // For string fields. A write that has numbers too tolerates them, but an import reports them.

	slots     *slots  // nil in an import, which always searches for conflicts.
	fractions []int32 // With slots, the fraction of each sample of the batch.

	oneUnit bool          // All guessed units must be the same, as in a file.
	guessed time.Duration // The first of them.

	// Of the current line:
	name    []byte // The measurement, or the value of the tag __name__.
	nameTag bool
	tags    []byte // Encoded as in a series key.
	tagHash uint64 // See hashOfTag. It leaves out the extra labels, which all lines have.
	fields  []influxField
	strings int // String fields, which cannot be stored.
	example []byte

	fraction int32 // The nanoseconds that truncation to milliseconds removes from the timestamp.
}

type influxField struct {
	name  []byte
	value float64
}

// decodeInflux turns line protocol into a batch. Bad lines are rejected one by one.
func (h *handler) decodeInflux(r *http.Request, req *request, l *lease) error {
	ctx, query := r.Context(), r.URL.Query()
	d := influxDecoder{decoder: &req.decoder, options: h.opts.Influx, now: h.opts.Now().UnixMilli(), stringReason: series.ReasonText, slots: new(slots)}
	var err error
	if req.allOrNothing, err = d.readParameters(r.URL.Path, query); err != nil {
		return err
	}
	if err := h.inflate(ctx, r.Header.Get("Content-Encoding"), req, l); err != nil {
		return err
	}
	h.resetDecoder(ctx, req, l, h.expandedBounds())
	text, err := d.normalize(req.decoded)
	if err != nil {
		return err
	}
	err = d.decodeLines(ctx, text, 1)
	if limit := d.options.MaxSeries; limit > 0 && len(d.batch.Entries) > limit && countSeries(&d.batch) > limit { // Even if memory ran out first.
		return refuse(http.StatusRequestEntityTooLarge, "the request has more than %d series, which cannot fit into storage.memory; send fewer series or raise the limit", limit)
	}
	if err != nil {
		return err
	}
	h.databases.add(l.tenant, d.database)
	return d.rejectCollisions()
}

// rejectCollisions reports the points that only truncation gives the same timestamp, because InfluxDB would keep them all.
// A point with exactly the timestamp of an earlier one overwrites it, as in InfluxDB.
func (d *influxDecoder) rejectCollisions() error {
	if !slices.ContainsFunc(d.fractions, func(f int32) bool { return f != d.fractions[0] }) {
		return nil
	}
	if err := d.reserve(slotBytes * int64(len(*d.slots))); err != nil || !d.slots.mayRepeat() {
		return err
	}
	return pipeline.RejectConflicts(&d.batch, d.fractions, &d.setAside, d.reserve)
}

// countSeries returns the number of distinct keys.
func countSeries(b *series.Batch) int {
	hashes := make([]uint64, len(b.Entries))
	for i, e := range b.Entries {
		hashes[i] = series.HashKey(e.Key)
	}
	slices.Sort(hashes)
	return len(slices.Compact(hashes))
}

func (d *influxDecoder) readParameters(path string, query url.Values) (allOrNothing bool, err error) {
	precision := cmp.Or(query.Get("precision"), "ns")
	if path == influxV3Path {
		precision = cmp.Or(query.Get("precision"), "auto")
	}
	var known bool
	if d.unit, known = precisions[precision]; !known {
		return false, refuse(http.StatusBadRequest, "unknown precision %.20q; use ns, us, ms, s, m, h or auto", precision)
	}
	partial, err := strconv.ParseBool(cmp.Or(query.Get("accept_partial"), "true"))
	if err != nil {
		return false, refuse(http.StatusBadRequest, "accept_partial must be true or false, not %.20q", query.Get("accept_partial"))
	}
	d.database = cmp.Or(query.Get("db"), query.Get("bucket"))
	d.policy = query.Get("rp")
	d.extra, err = parseExtraLabels(query["extra_label"])
	return !partial, err
}

// normalize returns the body of a write as UTF-8 without a byte order mark, as plainReader does for an import.
func (d *influxDecoder) normalize(body []byte) ([]byte, error) {
	if len(body) == 0 || body[0] < utf8.RuneSelf { // No mark starts like that, so nearly all writes need no copy.
		return body, nil
	}
	size := 3 * len(body) / 2 // Two bytes of UTF-16 become at most three of UTF-8.
	if err := d.charge(int64(size)); err != nil {
		return nil, err
	}
	text := make([]byte, size)
	n, _, err := unicode.BOMOverride(transform.Nop).Transform(text, body, true)
	return text[:n], err
}

// InfluxDB accepts tabs in names and tags, but the line-protocol library does not. While a body is parsed, its tabs are
// replaced by U+FFFF, which Unicode reserves for such internal use.
var tab, hiddenTab = []byte("\t"), []byte("\uffff")

// hideTabs returns the body with its tabs hidden.
func (d *influxDecoder) hideTabs(body []byte) ([]byte, error) {
	for line := range bytes.Lines(body) { // Tabs in the indentation become spaces.
		blankOut(line[:len(line)-len(bytes.TrimLeft(line, " \t"))], ' ')
	}
	tabs := bytes.Count(body, tab)
	if d.hiddenTabs = tabs > 0 && !bytes.Contains(body, hiddenTab); !d.hiddenTabs {
		return body, nil
	}
	if err := d.charge(int64(len(body) + 2*tabs)); err != nil {
		return nil, err
	}
	return bytes.ReplaceAll(body, tab, hiddenTab), nil
}

func (d *influxDecoder) restoreTabs(text []byte) []byte {
	if d.hiddenTabs && bytes.Contains(text, hiddenTab) {
		return bytes.ReplaceAll(text, hiddenTab, tab)
	}
	return text
}

// rejectOpenQuotes rejects the lines with a string that is never closed, and overwrites them with spaces. A string may
// contain newlines, so the library would skip all lines up to the next quote as part of the bad one. A record that spans
// lines and has a syntax error counts as such a line, followed by others.
func (d *influxDecoder) rejectOpenQuotes(ctx context.Context, body []byte, first int) error {
	if bytes.IndexByte(body, '"') < 0 {
		return nil
	}
	singleUntil := 0 // Lines inside a rejected record cannot start another that spans lines, which keeps the work linear.
	for from := 0; from < len(body); {
		if err := ctx.Err(); err != nil {
			return err
		}
		text, firstLine := body[from:], body[from:lineEnd(body, from)]
		if from < singleUntil {
			text = firstLine
		}
		n, closed := influxLineLength(text)
		if n > len(firstLine) && (!closed || d.hasSyntaxError(text[:min(n+1, len(text))])) {
			singleUntil = from + bytes.LastIndexByte(text[:n], '\n')
			n, closed = len(firstLine), false
		}
		if !closed {
			d.setAside.Reject(series.ReasonUntranslated, 1, func() string {
				return fmt.Sprintf("at line %d: a string field has no closing quote, or spans lines in an invalid record", first+bytes.Count(body[:from], []byte("\n")))
			})
			blankOut(firstLine, ' ')
		}
		from += n + 1
	}
	return nil
}

func (d *influxDecoder) hasSyntaxError(record []byte) bool {
	lines := lineprotocol.NewDecoderWithBytes(record)
	if !lines.Next() {
		return false
	}
	_, err := d.readLine(lines)
	var syntax *lineprotocol.DecodeError
	return errors.As(err, &syntax)
}

// influxLineLength returns the length of the first line without its final newline, and whether its strings are closed.
func influxLineLength(text []byte) (n int, closed bool) {
	n, closed = len(text)-len(bytes.TrimLeft(text, " ")), true
	comment := n < len(text) && text[n] == '#'
	for inFields := false; n < len(text) && text[n] != '\n'; n++ {
		switch {
		case comment || !closed || n > 0 && text[n-1] == '\\':
		case text[n] == ' ':
			inFields = true
		case inFields && bytes.HasPrefix(text[n:], []byte(`="`)):
			var length int
			if length, closed = influxStringLength(text[n+2:]); closed {
				n += 2 + length
			}
		}
	}
	return n, closed
}

// influxStringLength finds the closing quote of a string. A quote in a later line closes it only at the end of a field.
func influxStringLength(text []byte) (n int, closed bool) {
	for ; n < len(text); n++ {
		switch text[n] {
		case '\\':
			n++
		case '"':
			return n, n+1 == len(text) || strings.IndexByte(", \r\n", text[n+1]) >= 0 || bytes.IndexByte(text[:n], '\n') < 0
		}
	}
	return 0, false
}

// readLine parses one line and returns its timestamp. An error concerns only this line.
func (d *influxDecoder) readLine(lines *lineprotocol.Decoder) (int64, error) {
	measurement, err := lines.Measurement()
	if err != nil {
		return 0, err
	}
	d.name, d.nameTag, d.fraction = d.restoreTabs(measurement), false, 0
	if err := d.readTags(lines); err != nil {
		return 0, err
	}
	if err := d.readFields(lines); err != nil {
		return 0, err
	}
	text, err := lines.TimeBytes()
	if err != nil || text == nil {
		return d.now, err
	}
	return d.timestamp(text)
}

func (d *influxDecoder) readTags(lines *lineprotocol.Decoder) error {
	label := d.options.DatabaseLabel
	addDatabase := label != "" && d.database != "" && !d.extra.has(label)
	addPolicy := d.policy != "" && d.policy != defaultPolicy && label != policyLabel && !d.extra.has(policyLabel)
	d.tags, d.tagHash = d.tags[:0], 0
	for n := 1; ; n++ {
		name, value, err := lines.NextTag()
		if addPolicy && string(name) == policyLabel {
			name = []byte(renamedPolicyTag)
		}
		switch {
		case err != nil:
			return err
		case name == nil:
			if addDatabase {
				d.addTag([]byte(label), []byte(d.database))
			}
			if addPolicy {
				d.addTag([]byte(policyLabel), []byte(d.policy))
			}
			d.tags = d.extra.appendTo(d.tags)
			return nil
		case n > maxLineFields:
			return fmt.Errorf("a line of measurement %.100q has more than %d tags", d.name, maxLineFields)
		case string(name) == metricName:
			d.name, d.nameTag = d.restoreTabs(value), true
		case len(d.extra) == 0 || !d.extra.has(string(name)):
			if addDatabase && string(name) == label { // The tag keeps the name, and the database still separates series.
				label = renamedDatabasePrefix + label
				addDatabase = string(value) != d.database && !d.extra.has(label)
			}
			d.addTag(d.restoreTabs(name), d.restoreTabs(value))
		}
	}
}

func (d *influxDecoder) addTag(name, value []byte) {
	start := len(d.tags)
	d.tags = series.AppendKeyLabel(d.tags, name, value)
	d.tagHash += hashOfTag(d.tags[start:])
}

func (d *influxDecoder) readFields(lines *lineprotocol.Decoder) error {
	d.fields, d.strings = d.fields[:0], 0
	for {
		name, value, err := lines.NextField()
		if err != nil || name == nil {
			return err
		}
		if len(d.fields) == maxLineFields {
			return fmt.Errorf("a line of measurement %.100q has more than %d fields", d.name, maxLineFields)
		}
		if number, ok := numberOf(value); ok {
			d.fields = append(d.fields, influxField{d.restoreTabs(name), number})
		} else {
			d.strings, d.example = d.strings+1, name
		}
	}
}

func numberOf(v lineprotocol.Value) (float64, bool) {
	switch v.Kind() {
	case lineprotocol.Float:
		return v.FloatV(), true
	case lineprotocol.Int:
		return float64(v.IntV()), true
	case lineprotocol.Uint:
		return float64(v.UintV()), true
	case lineprotocol.Bool:
		if v.BoolV() {
			return 1, true
		}
		return 0, true
	}
	return 0, false
}

// addLine adds the samples of the line that was just read. An error fails the request.
func (d *influxDecoder) addLine(t int64) error {
	if d.strings > 0 {
		d.setAside.RejectMetric(d.stringReason, string(d.name), d.strings, func() string {
			return fmt.Sprintf("field %.100q of %.100q is a string; only numbers and booleans are stored", d.example, d.name)
		})
	}
	single := d.options.SkipSingleField && len(d.fields)+d.strings == 1
	line := hashOfLine(d.tagHash, t)
	for _, f := range d.fields {
		d.scratch = append(d.scratch[:0], d.name...)
		// InfluxDB stores a Prometheus series with the tag __name__ and the field "value". It gets its name back.
		if !single && (!d.nameTag || string(f.name) != "value") {
			d.scratch = append(append(d.scratch, d.options.Separator...), f.name...)
		}
		if err := d.open(); err != nil {
			return err
		}
		if err := d.count(); err != nil {
			return err
		}
		key, err := d.keys.Take(len(metricName) + len(d.scratch) + labelOverhead + len(d.tags))
		if err != nil {
			return err
		}
		d.sample(series.Sample{T: t, V: f.value})
		if d.slots != nil && len(d.batch.Samples) > len(d.fractions) { // A sample from the future is not added.
			d.slots.add(line, d.scratch)
			d.fractions = append(d.fractions, d.fraction)
		}
		d.close(append(series.AppendKeyLabel(key, []byte(metricName), d.scratch), d.tags...))
	}
	return nil
}

// timestamp converts a timestamp to milliseconds, rounding down, and sets d.fraction. A unit of 0 is guessed.
func (d *influxDecoder) timestamp(text []byte) (int64, error) {
	n, err := strconv.ParseInt(string(text), 10, 64)
	if err != nil {
		return 0, fmt.Errorf("timestamp %.40q is not a 64-bit integer", text)
	}
	unit := d.unit
	if unit == 0 { // The coarsest unit that gives a date within 200 years of 1970.
		const maxHours = 200 * 365 * 24
		for _, unit = range []time.Duration{time.Second, time.Millisecond, time.Microsecond, time.Nanosecond} {
			if hours := n / int64(time.Hour/unit); hours < maxHours && hours > -maxHours {
				break
			}
		}
		if d.oneUnit && n != 0 {
			if d.guessed = cmp.Or(d.guessed, unit); unit != d.guessed {
				return 0, fmt.Errorf("timestamp %d does not look like the earlier ones, which are in units of %v; if it is correct, set --precision (precision)", n, d.guessed)
			}
		}
	}
	var ms int64
	if unit < time.Millisecond {
		perMillisecond := int64(time.Millisecond / unit)
		ms = series.FloorDiv(n, perMillisecond)
		d.fraction = int32((n - ms*perMillisecond) * int64(unit))
	} else if ms = n * unit.Milliseconds(); ms/unit.Milliseconds() != n {
		return 0, fmt.Errorf("timestamp %d in units of %v is out of range; check the precision parameter", n, unit)
	}
	// Small numbers are what people type to try things out.
	if unit < time.Second && n >= 1e6 && ms < wrongUnitBefore {
		return 0, fmt.Errorf("timestamp %d in units of %v is %s; check the precision parameter", n, unit, time.UnixMilli(ms).UTC().Format(time.RFC3339))
	}
	return ms, nil
}
