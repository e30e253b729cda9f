package remote

import (
	"bytes"
	"errors"
	"io"
	"math"
	"mime"
	"net/http"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"unicode/utf8"

	"github.com/prometheus/common/model"
	"github.com/prometheus/prometheus/model/exemplar"
	"github.com/prometheus/prometheus/model/labels"
	"github.com/prometheus/prometheus/model/textparse"

	"herringbone/storage/series"
)

// textLines reads texts as exporters have them: Prometheus' format or OpenMetrics. Samples without a time have the
// time at.
type textLines struct {
	more    extraLabels
	at      int64
	media   string // The format to try first; "" until it is known.
	parsing string // The format of the running parser.
	// mediaGuessed is set while media is a guess, because a later piece may end with "# EOF".
	mediaGuessed bool
	metadata     series.Metadata
	kind         model.MetricType // From the last TYPE line. A restarted parser has forgotten it.

	part []byte // The open series as the text has it: in exports one has many lines.
	key  []byte // The same as a key; nil: none is open.

	point    metricPoint
	ending   truncationCheck
	canceled func() error
}

// metricPoint is a run of OpenMetrics samples that share one _created line: a counter, or the buckets, count and sum of a
// histogram or summary. The parser can look ahead for that line, but takes quadratic time when there is none.
type metricPoint struct {
	labels uint64 // Hash of the labels other than the name, le and quantile.
	start  int64  // From the last _created line.
	from   int    // The first sample in the batch that the next _created line applies to.
	spills int    // decoder.spills when from was set.
}

const openMetrics = "application/openmetrics-text"

func newTextLines(p importParams) (lineFormat, error) {
	t := &textLines{more: p.extra, at: p.now, canceled: p.ctx.Err}
	switch media, _, _ := mime.ParseMediaType(p.contentType); media {
	case openMetrics:
		t.media = openMetrics
	case "", "text/plain", "application/x-www-form-urlencoded", "application/octet-stream": // As curl says of any file.
	default:
		return nil, refuse(http.StatusUnsupportedMediaType, "unsupported content type %.100q, use text/plain or %s", p.contentType, openMetrics)
	}
	return t, nil
}

var endOfMetrics = []byte("# EOF")

// longLines is false, because the parser panics on a label of more than 16 MiB, and quotes a whole invalid line in its error.
func (*textLines) longLines() bool { return false }

// cut ends a piece before a metric family or after a _created line, if it can, so that samples stay with their _created line.
func (t *textLines) cut(piece []byte) int {
	// Searching backwards is slow, and most large files have neither, so a fast forward search comes first.
	if comment := []byte("\n# "); bytes.Contains(piece[len(piece)/2:], comment) {
		if at := bytes.LastIndex(piece, comment); at > len(piece)/2 && !bytes.HasPrefix(piece[at+1:], endOfMetrics) {
			return at + 1
		}
	}
	if !bytes.Contains(piece[afterLastLine(piece[:len(piece)/2]):], []byte("_created")) {
		return afterLastLine(piece)
	}
	for end := afterLastLine(piece); end > len(piece)/2; {
		start := afterLastLine(piece[:end-1])
		line := bytes.TrimPrefix(bytes.TrimLeft(piece[start:end], " \t"), []byte(`{"`))
		if bytes.HasSuffix(line[:bytes.IndexAny(line, "{\" \n")], []byte("_created")) {
			return end
		}
		end = start
	}
	return afterLastLine(piece)
}

// withFraction finds a value followed by a timestamp in seconds, which only OpenMetrics has. The value cannot be the end
// of a label value or a metric name.
var withFraction = regexp.MustCompile(`(?m)^[^#\n]*[ }][-+]?([0-9.][-+0-9.eE]*|(?i:nan|inf|infinity)) [0-9]+\.[0-9]+\r?$`)

// textLabelBytes is the memory of one label in the parser.
const textLabelBytes = 128

// labelsBound returns an upper bound for the number of labels of any series in a piece.
func labelsBound(piece []byte) (most int) {
	count := func(b []byte, c byte) int { return bytes.Count(b, []byte{c}) }
	for rest := piece; len(rest) > 0; {
		line, next, _ := bytes.Cut(rest, []byte("\n"))
		if !bytes.HasPrefix(line, []byte("#")) && (count(line, '"')%2 != 0 || bytes.Contains(line, []byte(`\"`))) {
			return max(most, count(rest, '=')) // The parser lets a label value continue on the next line.
		}
		most, rest = max(most, count(line, '=')), next
	}
	return most
}

func (t *textLines) decode(d *decoder, piece []byte, first int, last bool) error {
	piece = normalizeLines(piece)
	const minLabel = len(`a="",`)
	if err := d.reserve(textLabelBytes * int64(min(labelsBound(piece), len(piece)/minLabel))); err != nil {
		return err
	}
	if t.media == "" {
		t.media, t.mediaGuessed = "text/plain", !last
		hasEOF := bytes.HasPrefix(piece, endOfMetrics) || bytes.Contains(piece, []byte("\n# EOF"))
		if hasEOF || withFraction.Match(piece[:min(len(piece), 64<<10)]) {
			t.media = openMetrics
		}
	}
	if last && t.media == openMetrics && !t.concludes(piece, first) {
		piece = piece[:afterLastLine(piece)] // An unfinished line can look valid.
		d.rejectLine(first+bytes.Count(piece, []byte("\n")), errTruncated)
	} else if t.media != openMetrics {
		piece = t.ending.trim(d, piece, first, last, textTimestamp)
	}
	t.point.from, t.point.spills = 0, d.spills // Each piece has a new batch.
	if err := t.parse(d, piece, first); err != nil {
		return err
	}
	t.close(d)
	if last {
		return t.beginFamily(d, nil)
	}
	return nil
}

// normalizeLines returns a copy with Unix line endings and without indentation, which the parser would include in the metric name.
func normalizeLines(piece []byte) []byte {
	out := make([]byte, 0, len(piece))
	for line := range bytes.Lines(piece) {
		line, crlf := bytes.CutSuffix(bytes.TrimLeft(line, " \t"), []byte("\r\n"))
		if out = append(out, line...); crlf {
			out = append(out, '\n')
		}
	}
	return out
}

var errTruncated = errors.New(`the file is truncated: OpenMetrics must end with "# EOF"`)

// concludes reports whether the last piece ends an OpenMetrics text. A single line, as typed for curl, needs no "# EOF".
func (*textLines) concludes(piece []byte, first int) bool {
	text := bytes.TrimSpace(piece)
	return len(text) == 0 || bytes.HasSuffix(text, endOfMetrics) || first == 1 && bytes.IndexByte(text, '\n') < 0
}

// close ends the open series.
func (t *textLines) close(d *decoder) {
	if t.key != nil {
		d.close(t.key)
		t.key = nil
	}
}

// beginFamily adds the metadata of the previous metric family to the batch, unless metric is the same family.
func (t *textLines) beginFamily(d *decoder, metric []byte) error {
	previous := t.metadata
	if previous.Metric == string(metric) {
		return nil
	}
	t.metadata, t.point = series.Metadata{Metric: string(metric), Type: metricTypes[0]}, metricPoint{}
	if previous.Metric == "" {
		return nil
	}
	return d.describe(previous)
}

// parse reads lines with Prometheus' parser. That stops at a line that it cannot read, and is started again behind it.
func (t *textLines) parse(d *decoder, piece []byte, first int) error {
	body := make([]byte, 0, len(piece)+16) // With space for what the parser adds, so that it does not copy it.
	body = append(body, piece...)
	if len(body) > 0 && body[len(body)-1] != '\n' {
		body = append(body, '\n')
	}
	end := len(body)
	body = append(append(body, endOfMetrics...), '\n') // A comment in Prometheus' format.
	for from := 0; from < end; {
		if err := t.canceled(); err != nil {
			return err
		}
		read, syntax, err := t.parseSome(d, body[from:], t.media)
		if read == 0 && err == nil && t.media != openMetrics { // The "# EOF" of a large file is in a later piece.
			read, _, err = t.parseSome(d, body[from:], openMetrics)
		}
		if err != nil {
			return err
		}
		if read > 0 { // The error may be in the rest of the last valid line, so the next line gets its own attempt.
			next := lineEnd(body, from+read) + 1
			from, first = next, first+bytes.Count(body[from:next], []byte("\n"))
			continue
		}
		// The parser may have stopped at one of these lines or after them, so it is restarted to find out.
		if n, lines := ignoredLines(body[from:end]); n > 0 {
			from, first = from+n, first+lines
		} else {
			d.rejectLine(first, syntax)
			from, first = lineEnd(body, from)+1, first+1
		}
	}
	return nil
}

// ignoredLines returns the size and number of the blank and "# EOF" lines at the start of text. The OpenMetrics parser
// stops at both, but several documents may follow each other.
func ignoredLines(text []byte) (size, lines int) {
	for line := range bytes.Lines(text) {
		if trimmed := bytes.TrimSpace(line); len(trimmed) > 0 && !bytes.Equal(trimmed, endOfMetrics) {
			break
		}
		size, lines = size+len(line), lines+1
	}
	return size, lines
}

// errEarlyEOF describes a line at which the parser reported the end of its input.
var errEarlyEOF = errors.New("unexpected NUL byte or end of input")

var errTextAfterValue = errors.New("unexpected text after the value; a timestamp must follow exactly one space")

// hasTextAfterValue reports whether anything but padding or an exemplar follows the value of an OpenMetrics sample
// without a timestamp. The parser returns such a sample as valid, although the text may be its timestamp.
// rest starts with the space before the value.
func hasTextAfterValue(rest []byte) bool {
	value := rest[1:lineEnd(rest, 1)]
	n := bytes.IndexAny(value, " \x00")
	return n >= 0 && !bytes.HasPrefix(value[n:], []byte(" # {")) && len(bytes.Trim(value[n:], " \t\x00")) > 0
}

// parseSome reads lines up to the first syntax error, or through a run of lines of one series. read is the offset in body
// at which the last valid token ends. If read is 0, syntax applies to the first line. err fails the whole request.
func (t *textLines) parseSome(d *decoder, body []byte, media string) (read int, syntax, err error) {
	t.parsing = media
	text, err := textparse.New(body, media, labels.NewSymbolTable(), textparse.ParserOptions{})
	if text == nil {
		return 0, nil, err
	}
	seen := func(part []byte) []byte {
		if len(part) > 0 { // It is a part of body, so their ends tell where.
			read = max(read, cap(body)-cap(part)+len(part))
		}
		return part
	}
	for {
		entry, syntax := text.Next()
		if errors.Is(syntax, io.EOF) {
			return read, errEarlyEOF, nil
		}
		if syntax != nil {
			return read, syntax, nil
		}
		var err error
		switch entry {
		case textparse.EntryHelp:
			name, help := text.Help()
			err = t.beginFamily(d, seen(name))
			t.metadata.Help = string(help)
		case textparse.EntryType:
			name, kind := text.Type()
			err = t.beginFamily(d, seen(name))
			t.metadata.Type, t.kind = string(kind), kind
		case textparse.EntryUnit:
			name, unit := text.Unit()
			err = t.beginFamily(d, seen(name))
			t.metadata.Unit = string(unit)
		case textparse.EntryComment:
			err = t.comment(d, seen(text.Comment()))
		case textparse.EntrySeries:
			part, at, v := text.Series()
			if at == nil && media == openMetrics && hasTextAfterValue(body[cap(body)-cap(part)+len(part):]) {
				return read, errTextAfterValue, nil
			}
			if err = t.sample(d, text, seen(part), at, v); err == nil && media == t.media {
				if n, err := t.continueSeries(d, part, body[read:]); n > 0 || err != nil {
					return read + n, nil, err // The parser has not seen these lines, so the caller starts another.
				}
			}
		}
		if err != nil {
			return read, nil, err
		}
	}
}

// comment reads a UNIT line, which is a comment to the parser of Prometheus' format.
func (t *textLines) comment(d *decoder, line []byte) error {
	rest, isUnit := bytes.CutPrefix(line, []byte("# UNIT "))
	name, unit, found := bytes.Cut(rest, []byte(" "))
	if !isUnit || !found || !bytes.HasSuffix(name, unit) || !utf8.Valid(rest) {
		return nil
	}
	err := t.beginFamily(d, name)
	t.metadata.Unit = string(unit)
	return err
}

// sample adds one to the series that a part of the text names.
func (t *textLines) sample(d *decoder, text textparse.Parser, part []byte, timestamp *int64, v float64) error {
	at, inSeconds := t.at, false
	if timestamp != nil {
		at, inSeconds = t.millis(*timestamp)
	}
	if t.key == nil || !bytes.Equal(part, t.part) {
		var ls labels.Labels
		text.Labels(&ls)
		ls = normalizeBound(ls, t.kind)
		if t.media != openMetrics && (!t.mediaGuessed || !inSeconds) {
			t.point = metricPoint{} // In Prometheus' format, _created is an ordinary series.
		} else if t.trackPoint(d, ls, v) {
			return nil
		}
		t.close(d)
		if err := t.open(d, ls); err != nil {
			return err
		}
		t.part = append(t.part[:0], part...)
	}
	if err := d.count(); err != nil {
		return err
	}
	d.sample(series.Sample{T: at, V: v, Start: t.point.start})
	for x := (exemplar.Exemplar{}); text.Exemplar(&x); x = (exemplar.Exemplar{}) {
		own := exemplarLabels{builder: &d.builder}
		d.builder.Reset()
		x.Labels.Range(func(l labels.Label) { own.add([]byte(l.Name), []byte(l.Value)) })
		if !x.HasTs {
			x.Ts = at
		}
		d.exemplar(series.Exemplar{T: x.Ts, V: x.Value}, own)
	}
	return nil
}

// normalizeBound formats the le label of a histogram or the quantile label of a summary as Prometheus does ("1" becomes
// "1.0"). The parser does so only if it has read the TYPE line itself, which would split one series into two.
func normalizeBound(ls labels.Labels, kind model.MetricType) labels.Labels {
	name := model.BucketLabel
	if kind == model.MetricTypeSummary {
		name = model.QuantileLabel
	} else if kind != model.MetricTypeHistogram {
		return ls
	}
	value := ls.Get(name)
	if bound, err := strconv.ParseFloat(value, 64); err == nil {
		if normal := labels.FormatOpenMetricsFloat(bound); normal != value {
			return labels.NewBuilder(ls).Set(name, normal).Labels()
		}
	}
	return ls
}

// familySuffixes follow the name of a counter, histogram or summary in the names of its series.
var familySuffixes = []string{"", "_total", "_bucket", "_count", "_sum", "_created"}

// trackPoint is called for each OpenMetrics line that starts another series. It reports whether that is a _created line,
// whose value then becomes the start timestamp of the samples before it.
func (t *textLines) trackPoint(d *decoder, ls labels.Labels, v float64) (created bool) {
	var ignored []string
	suffix, inFamily := strings.CutPrefix(ls.Get(metricName), t.metadata.Metric)
	switch kind := model.MetricType(t.metadata.Type); {
	case !inFamily || !slices.Contains(familySuffixes, suffix):
		t.point = metricPoint{}
		return false
	case kind == model.MetricTypeHistogram:
		ignored = []string{model.BucketLabel}
	case kind == model.MetricTypeSummary:
		ignored = []string{model.QuantileLabel}
	case kind != model.MetricTypeCounter:
		return false
	}
	p := &t.point
	var hash uint64
	if hash, d.scratch = ls.HashWithoutLabels(d.scratch, ignored...); hash != p.labels {
		*p = metricPoint{labels: hash, from: len(d.batch.Samples), spills: d.spills}
		t.part = t.part[:0] // A _created line leaves the previous series open, whose next line must not join this point.
	}
	if p.spills != d.spills { // The earlier samples are already stored.
		p.from, p.spills = 0, d.spills
	}
	if suffix != "_created" {
		return false
	}
	p.start = 0
	if math.Abs(v*1000) < series.MaxStoredTime { // An invalid start timestamp must not get the samples rejected.
		p.start = int64(v * 1000)
	}
	for i := p.from; i < len(d.batch.Samples); i++ {
		d.batch.Samples[i].Start = p.start
	}
	p.from = len(d.batch.Samples)
	return true
}

// open begins a series.
func (t *textLines) open(d *decoder, ls labels.Labels) error {
	open := d.open
	if p := t.point; p.labels != 0 && p.from < len(d.batch.Samples) && d.reserved < 2*spillBytes {
		open = d.openInBatch // Earlier samples of this point may still get a start timestamp.
	}
	if err := open(); err != nil {
		return err
	}
	if len(t.more) > 0 {
		builder := labels.NewBuilder(ls)
		for _, l := range t.more {
			builder.Set(l.Name, l.Value)
		}
		ls = builder.Labels()
	}
	size := 0
	ls.Range(func(l labels.Label) { size += len(l.Name) + len(l.Value) + labelOverhead })
	key, err := d.keys.Take(size)
	if err != nil {
		return err
	}
	t.key = series.AppendKey(key, ls)
	return nil
}

// millis converts a timestamp from the parser, and reports whether the text has it in seconds. OpenMetrics has seconds,
// which its parser multiplies by 1000, and Prometheus' format has milliseconds. Implausible values are read in the other unit.
func (t *textLines) millis(parsed int64) (ms int64, inSeconds bool) {
	if t.parsing == openMetrics {
		// The format of the file decides, not the parser that stands in for some lines. A fraction is always of a second.
		if (t.media == openMetrics || parsed%1000 != 0) && parsed >= -1e14 && parsed <= 1e14 {
			return parsed, true
		}
		parsed /= 1000
	}
	if parsed > -1<<31 && parsed < 1<<31 {
		return parsed * 1000, true
	}
	return parsed, false
}
