package transfer

import (
	"bufio"
	"context"
	"encoding/csv"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"math"
	"net/http"
	"net/url"
	"slices"
	"strconv"
	"strings"

	"github.com/prometheus/common/model"
	"github.com/prometheus/prometheus/model/labels"
	"github.com/prometheus/prometheus/model/value"
	"github.com/prometheus/prometheus/tsdb/chunkenc"
)

// Count is what became of an export.
type Count struct {
	Series, Samples int64
	Left            int64 // Native histograms and staleness markers, which the format has no form for.
}

// floats calls series for each series and sample for each of its floats.
func (e *Export) floats(ctx context.Context, begin func(labels.Labels), sample func(t int64, v float64) error) (c Count, err error) {
	set, closed, err := e.read(ctx, e.MinT, e.MaxT)
	if err != nil {
		return c, err
	}
	defer func() { err = errors.Join(err, closed()) }()
	for set.Next() {
		s := set.At()
		begin(s.Labels())
		c.Series++
		var it chunkenc.Iterator
		chunks := s.Iterator(nil)
		for chunks.Next() {
			it = chunks.At().Chunk.Iterator(it)
			for kind := it.Next(); kind != chunkenc.ValNone; kind = it.Next() {
				if kind != chunkenc.ValFloat {
					c.Left++
					continue
				}
				t, v := it.At()
				if value.IsStaleNaN(v) {
					c.Left++
					continue
				}
				c.Samples++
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

// OpenMetrics writes lines with times, as promtool tsdb create-blocks-from openmetrics reads them.
func (e *Export) OpenMetrics(ctx context.Context, to io.Writer) (Count, error) {
	w := bufio.NewWriterSize(to, 64<<10)
	var prefix, line []byte
	c, err := e.floats(ctx, func(ls labels.Labels) { prefix = appendSeries(prefix[:0], ls) }, func(t int64, v float64) error {
		line = append(append(line[:0], prefix...), ' ')
		line = append(appendFloat(line, v), ' ')
		line = strconv.AppendFloat(line, float64(t)/1000, 'f', -1, 64)
		_, err := w.Write(append(line, '\n'))
		return err
	})
	if err != nil {
		return c, err
	}
	_, err = w.WriteString("# EOF\n")
	return c, errors.Join(err, w.Flush())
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

// CSV writes a line a sample: its time, the labels, and its value.
func (e *Export) CSV(ctx context.Context, to io.Writer) (Count, error) {
	names, err := e.labelNames(ctx)
	if err != nil {
		return Count{}, err
	}
	w := csv.NewWriter(to)
	fields := append(append([]string{timeColumn}, names...), valueColumn)
	for i, name := range names {
		if name == timeColumn || name == valueColumn {
			fields[i+1] = "label_" + name
		}
	}
	if err := w.Write(fields); err != nil {
		return Count{}, err
	}
	c, err := e.floats(ctx, func(ls labels.Labels) {
		for i, name := range names {
			fields[i+1] = ls.Get(name)
		}
	}, func(t int64, v float64) error {
		fields[0] = timeText(t)
		fields[len(fields)-1] = string(appendFloat(nil, v))
		return w.Write(fields)
	})
	w.Flush()
	return c, errors.Join(err, w.Error())
}

// labelNames are those that the series have.
func (e *Export) labelNames(ctx context.Context) ([]string, error) {
	got, err := e.Node.send(ctx, request{method: http.MethodGet, path: "api/v1/labels", query: e.query()})
	if err != nil {
		return nil, err
	}
	var all struct{ Data []string }
	err = json.NewDecoder(got.Body).Decode(&all)
	slices.Sort(all.Data)
	return all.Data, errors.Join(err, got.Body.Close())
}

func (e *Export) query() url.Values {
	q := url.Values{"start": {timeText(e.MinT)}, "end": {timeText(e.MaxT)}}
	for _, matchers := range e.Selectors {
		q.Add("match[]", selector(matchers))
	}
	return q
}

// JSONLines writes what GET /api/v1/export answers. It does not count series and samples.
func (e *Export) JSONLines(ctx context.Context, to io.Writer) (c Count, err error) {
	got, err := e.Node.send(ctx, request{method: http.MethodGet, path: "api/v1/export", query: e.query()})
	if err != nil {
		return c, err
	}
	defer func() { err = errors.Join(err, got.Body.Close()) }()
	if _, err := io.Copy(to, got.Body); err != nil {
		return c, fmt.Errorf("the response was cut off: %w", err)
	}
	c.Left, _ = strconv.ParseInt(got.Trailer.Get("X-Histograms-Left-Out"), 10, 64)
	return c, nil
}
