package transfer

import (
	"bufio"
	"bytes"
	"context"
	"encoding/csv"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"math"
	"net/http"
	"net/url"
	"regexp"
	"slices"
	"strconv"
	"strings"

	"github.com/prometheus/common/model"
	"github.com/prometheus/prometheus/model/labels"
	"github.com/prometheus/prometheus/model/textparse"
	"github.com/prometheus/prometheus/model/value"
	"github.com/prometheus/prometheus/tsdb/chunkenc"

	"herringbone/sql/format"
)

// Count is what became of an export.
type Count struct {
	Series, Samples int64
	// What was skipped, because the format cannot represent it.
	Histograms, StalenessMarkers int64
}

// floats calls series for each series and sample for each of its floats.
func (e *Export) floats(ctx context.Context, begin func(labels.Labels) error, sample func(t int64, v float64) error) (c Count, err error) {
	set, closed, err := e.read(ctx, e.MinT, e.MaxT)
	if err != nil {
		return c, err
	}
	defer func() { err = errors.Join(err, closed()) }()
	var it chunkenc.Iterator
	for set.Next() {
		s := set.At()
		if err := begin(s.Labels()); err != nil {
			return c, err
		}
		c.Series++
		chunks := s.Iterator(nil)
		for chunks.Next() {
			it = chunks.At().Chunk.Iterator(it)
			for kind := it.Next(); kind != chunkenc.ValNone; kind = it.Next() {
				t, v := timeAndValue(it, kind)
				switch {
				case value.IsStaleNaN(v):
					c.StalenessMarkers++
					continue
				case kind != chunkenc.ValFloat && !e.SkipHistograms:
					return c, errHistograms(fmt.Sprintf("%.500s", s.Labels().String()))
				case kind != chunkenc.ValFloat:
					c.Histograms++
					continue
				}
				c.Samples++
				e.OmittedStarts = e.OmittedStarts || it.AtST() != 0
				if err := sample(t, v); err != nil {
					return c, err
				}
			}
			if it.Err() != nil {
				return c, it.Err()
			}
		}
		if chunks.Err() != nil {
			return c, chunks.Err()
		}
	}
	return c, set.Err()
}

// timeAndValue returns the current sample. The value of a histogram is its sum, which shows whether it is a staleness marker.
func timeAndValue(it chunkenc.Iterator, kind chunkenc.ValueType) (int64, float64) {
	if kind == chunkenc.ValFloat {
		return it.At()
	}
	t, h := it.AtFloatHistogram(nil)
	return t, h.Sum
}

func errHistograms(of string) error {
	return fmt.Errorf(`this format cannot represent the native histograms of %s: use "herringbone export parquet", or leave them out with --skip-histograms`, of)
}

// OpenMetrics writes lines with times, as promtool tsdb create-blocks-from openmetrics reads them.
func (e *Export) OpenMetrics(ctx context.Context, to io.Writer) (Count, error) {
	w := bufio.NewWriterSize(to, 64<<10)
	var prefix []byte
	c, err := e.floats(ctx, func(ls labels.Labels) error {
		prefix = appendSeries(prefix[:0], ls)
		if !parsesAs(prefix, ls) {
			return errUnrepresentable("OpenMetrics", ls)
		}
		return nil
	}, func(t int64, v float64) error {
		line := append(append(w.AvailableBuffer(), prefix...), ' ')
		line = append(appendFloat(line, v), ' ')
		line = appendSeconds(line, t)
		_, err := w.Write(append(line, '\n'))
		return err
	})
	if err != nil {
		return c, err
	}
	_, err = w.WriteString("# EOF\n")
	return c, errors.Join(err, w.Flush())
}

// parsesAs reports whether Prometheus' OpenMetrics parser reads text as the series ls.
func parsesAs(text []byte, ls labels.Labels) bool {
	p := textparse.NewOpenMetricsParser(slices.Concat(text, []byte(" 0\n# EOF\n")), labels.NewSymbolTable())
	if entry, err := p.Next(); err != nil || entry != textparse.EntrySeries {
		return false
	}
	var got labels.Labels
	p.Labels(&got)
	return labels.Equal(got, ls)
}

func errUnrepresentable(format string, ls labels.Labels) error {
	return fmt.Errorf("%s cannot represent the labels of %.500q exactly: export as jsonl, parquet or tsdb, or exclude the series with --match", format, ls.String())
}

// appendSeconds writes a timestamp in seconds. It always has a fraction, which distinguishes it from the
// milliseconds of the Prometheus text format.
func appendSeconds(to []byte, millis int64) []byte {
	seconds := float64(millis) / 1000
	if int64(seconds*1000) != millis { // Prometheus' parser truncates, so it would be off by a millisecond.
		return strconv.AppendFloat(to, seconds+math.Copysign(0.0001, seconds), 'f', 4, 64)
	}
	const exactBelow = 1e15 // The float has all digits of the integer, which is cheaper to format.
	if millis >= 1000 && millis < exactBelow {
		to = strconv.AppendInt(to, millis, 10)
		return slices.Insert(to, len(to)-3, '.')
	}
	return strconv.AppendFloat(to, seconds, 'f', 3, 64)
}

func appendFloat(to []byte, v float64) []byte {
	if math.IsInf(v, 1) {
		return append(to, "+Inf"...)
	}
	return strconv.AppendFloat(to, v, 'g', -1, 64)
}

var escaped = strings.NewReplacer(`\`, `\\`, "\n", `\n`, `"`, `\"`)

// appendSeries writes a series as OpenMetrics has it: names that are not of letters, digits, _ and : are quoted.
func appendSeries(to []byte, ls labels.Labels) []byte {
	quoted := func(text string) { to = append(append(append(to, '"'), escaped.Replace(text)...), '"') }
	metric := ls.Get(labels.MetricName)
	begun := !model.LegacyValidation.IsValidMetricName(metric)
	if begun {
		to = append(to, '{')
		quoted(metric)
	} else {
		to = append(to, metric...)
	}
	ls.Range(func(l labels.Label) {
		if l.Name == labels.MetricName {
			return
		}
		if begun {
			to = append(to, ',')
		} else {
			to = append(to, '{')
		}
		begun = true
		if model.LegacyValidation.IsValidLabelName(l.Name) {
			to = append(to, l.Name...)
		} else {
			quoted(l.Name)
		}
		to = append(to, '=')
		quoted(l.Value)
	})
	if begun {
		to = append(to, '}')
	}
	return to
}

// Columns of CSV and Parquet beside the labels.
const (
	timeColumn  = "time"
	valueColumn = "value"
)

// reservedHeading matches the label names whose CSV column gets the prefix label_. The CSV importer removes it again.
var reservedHeading = regexp.MustCompile(`^(label_)*(time|value)$`)

// CSV writes one row per sample: its time, labels and value.
func (e *Export) CSV(ctx context.Context, to io.Writer) (Count, error) {
	names, err := e.labelNames(ctx)
	if err != nil {
		return Count{}, err
	}
	cell := func(text string) string { return text }
	if e.Spreadsheet {
		cell = format.Inert
		if _, err := io.WriteString(to, "\ufeff"); err != nil {
			return Count{}, err
		}
	}
	fields := []string{timeColumn}
	for _, name := range names {
		if reservedHeading.MatchString(name) {
			name = "label_" + name
		}
		fields = append(fields, cell(name))
	}
	fields = append(fields, valueColumn)
	w := bufio.NewWriterSize(to, 64<<10)
	if err := csv.NewWriter(w).WriteAll([][]string{fields}); err != nil {
		return Count{}, err
	}
	// A row with an empty time and value is what all rows of a series have between the two, and a newline.
	fields[0], fields[len(fields)-1] = "", ""
	var template bytes.Buffer
	templates := csv.NewWriter(&template)
	c, err := e.floats(ctx, func(ls labels.Labels) error {
		for i, name := range names {
			fields[i+1] = cell(ls.Get(name))
		}
		template.Reset()
		if err := templates.WriteAll([][]string{fields}); err != nil {
			return err
		}
		return ls.Validate(func(l labels.Label) error {
			if _, found := slices.BinarySearch(names, l.Name); !found {
				return fmt.Errorf("label %q first appeared after the CSV header was written: run the export again", l.Name)
			}
			if !e.Spreadsheet && (strings.Contains(l.Name, "\r\n") || strings.Contains(l.Value, "\r\n")) { // It is read as "\n".
				return errUnrepresentable("CSV", ls)
			}
			return nil
		})
	}, func(t int64, v float64) error {
		row := append(appendTime(w.AvailableBuffer(), t), template.Bytes()[:template.Len()-1]...)
		if math.IsInf(v, 0) { // A spreadsheet takes the sign for the start of a formula.
			row = append(row, cell(string(appendFloat(nil, v)))...)
		} else {
			row = appendFloat(row, v)
		}
		_, err := w.Write(append(row, '\n'))
		return err
	})
	return c, errors.Join(err, w.Flush())
}

// labelNames returns the sorted label names of the selected series, always including __name__.
func (e *Export) labelNames(ctx context.Context) ([]string, error) {
	got, err := e.Node.send(ctx, request{method: http.MethodGet, path: "api/v1/labels", query: e.query()})
	if err != nil {
		return nil, err
	}
	var all struct{ Data []string }
	err = json.NewDecoder(got.Body).Decode(&all)
	names := append(all.Data, labels.MetricName)
	slices.Sort(names)
	return slices.Compact(names), errors.Join(err, got.Body.Close())
}

func (e *Export) query() url.Values {
	q := url.Values{"start": {formatTime(e.MinT)}, "end": {formatTime(e.MaxT)}}
	for _, matchers := range e.Selectors {
		q.Add("match[]", selector(matchers))
	}
	return q
}

// JSONLines writes what GET /api/v1/export answers.
func (e *Export) JSONLines(ctx context.Context, to io.Writer) (c Count, err error) {
	query := e.query()
	query.Set("skip_histograms", strconv.FormatBool(e.SkipHistograms))
	got, err := e.Node.send(ctx, request{method: http.MethodGet, path: "api/v1/export", query: query})
	if err != nil {
		return c, err
	}
	defer func() { err = errors.Join(err, got.Body.Close()) }()
	var previous []byte
	for lines := bufio.NewReaderSize(got.Body, 64<<10); ; {
		line, err := lines.ReadBytes('\n')
		if errors.Is(err, io.EOF) && len(line) == 0 {
			break
		}
		if err != nil {
			return c, fmt.Errorf("the response was cut off: %w", err)
		}
		if bytes.HasPrefix(line, []byte(`{"error":`)) {
			return c, e.reportedError(line)
		}
		if _, err := to.Write(line); err != nil {
			return c, err
		}
		// A long series continues on the next line. Each sample has one value and one timestamp.
		at := max(0, bytes.Index(line, []byte(`"values":[`)))
		if !bytes.Equal(line[:at], previous) {
			c.Series, previous = c.Series+1, line[:at]
		}
		c.Samples += int64(bytes.Count(line[at:], []byte(","))+1) / 2
	}
	// A missing trailer counts as 0.
	c.Histograms, _ = strconv.ParseInt(got.Trailer.Get("X-Histograms-Left-Out"), 10, 64)
	starts, _ := strconv.Atoi(got.Trailer.Get("X-Start-Timestamps-Left-Out"))
	e.OmittedStarts = starts > 0
	return c, nil
}

// reportedError returns the error in the last line of a response that failed after it had begun.
func (e *Export) reportedError(line []byte) error {
	var last struct{ Error string }
	if err := json.Unmarshal(line, &last); err != nil {
		return fmt.Errorf("the response was cut off: %w", err)
	}
	return fmt.Errorf("%v ended the export: %s", e.Node, last.Error)
}
