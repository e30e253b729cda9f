package promql

import (
	"bufio"
	"cmp"
	"encoding/json"
	"errors"
	"fmt"
	"math"
	"net/http"
	"strconv"
	"strings"
	"time"

	jsoniter "github.com/json-iterator/go"
	"github.com/prometheus/common/model"
	"github.com/prometheus/prometheus/model/labels"

	"herringbone/promql/queryable"
	"herringbone/storage/limits"
	"herringbone/storage/series"
)

// exportedAtOnce is how many samples a line has at most.
const exportedAtOnce = 10_000

// serveExport answers the samples of the selected series as JSON lines, for POST /api/v1/import of this store or of
// VictoriaMetrics. They are not merged, thinned out or evaluated. The format cannot represent native histograms, so the first
// one fails the export. With skip_histograms=true, the trailer X-Histograms-Left-Out counts them instead.
func (a *API) serveExport(w http.ResponseWriter, r *http.Request) {
	if err := r.ParseForm(); err != nil {
		http.Error(w, fmt.Sprintf("error parsing form values: %v", err), http.StatusBadRequest)
		return
	}
	selectors, err := a.parser.ParseMetricSelectors(r.Form["match[]"])
	if err == nil && len(selectors) == 0 {
		err = errors.New("no match[] parameter provided")
	}
	q := series.Query{MinT: math.MinInt64, MaxT: math.MaxInt64}
	for name, t := range map[string]*int64{"start": &q.MinT, "end": &q.MaxT} {
		if text := r.Form.Get(name); text != "" && err == nil {
			if *t, err = ParseTime(text); err != nil {
				err = fmt.Errorf("%s: %w", name, err)
			}
		}
	}
	skipHistograms, skipErr := strconv.ParseBool(cmp.Or(r.Form.Get("skip_histograms"), "false"))
	if skipErr != nil {
		err = fmt.Errorf("skip_histograms must be true or false, not %.20q", r.Form.Get("skip_histograms"))
	}
	if err != nil {
		http.Error(w, err.Error(), http.StatusBadRequest)
		return
	}
	tenants, err := a.queryable.Tenants(r.Context())
	for _, matchers := range selectors { // Before the first line, while the status can still report it.
		if q.Matchers = matchers; err == nil {
			err = a.queryable.CheckSamplesKept(r.Context(), tenants, q)
		}
	}
	if err != nil {
		http.Error(w, err.Error(), sourceStatus(err))
		return
	}
	w.Header().Set("Content-Type", "application/stream+json")
	w.Header().Set("Trailer", "X-Histograms-Left-Out, X-Start-Timestamps-Left-Out")
	body := &startedWriter{Writer: w}
	e := &exporter{out: bufio.NewWriterSize(body, exportBufferBytes), skipHistograms: skipHistograms}
	for i, matchers := range selectors {
		q.Matchers = matchers
		if err := a.export(r, tenants, q, selectors[:i], e); err != nil {
			if !body.started {
				http.Error(w, err.Error(), sourceStatus(err))
				return
			}
			a.log.Debug("failed to write export response", "err", err)
			e.writeError(w, err)
			panic(http.ErrAbortHandler) // Its status is out: what there is must not be taken for all.
		}
	}
	if err := e.out.Flush(); err != nil {
		panic(http.ErrAbortHandler)
	}
	w.Header().Set("X-Histograms-Left-Out", strconv.Itoa(e.left))
	w.Header().Set("X-Start-Timestamps-Left-Out", strconv.Itoa(e.starts))
}

// ParseTime parses Unix seconds or milliseconds, an RFC 3339 timestamp, a date (midnight UTC), or a
// relative time such as now, -1h or now-7d. It returns Unix milliseconds.
func ParseTime(text string) (int64, error) { return parseTimeAt(text, time.Now()) }

func parseTimeAt(text string, now time.Time) (int64, error) {
	if n, err := strconv.ParseFloat(text, 64); err == nil && !math.IsNaN(n) && !math.IsInf(n, 0) {
		if math.Abs(n) < 1e11 { // In seconds that is the year 5138, in milliseconds 1973.
			n *= 1000
		}
		return int64(n), nil
	}
	for _, layout := range []string{time.RFC3339Nano, time.DateOnly} {
		if t, err := time.Parse(layout, text); err == nil {
			return t.UnixMilli(), nil
		}
	}
	if text == "now" {
		return now.UnixMilli(), nil
	}
	if ago, ok := strings.CutPrefix(strings.TrimPrefix(text, "now"), "-"); ok {
		if d, err := model.ParseDuration(ago); err == nil {
			return now.Add(-time.Duration(d)).UnixMilli(), nil
		}
	}
	return 0, fmt.Errorf("invalid time %.40q: expected Unix seconds, an RFC 3339 timestamp such as 2026-01-31T12:00:00Z, a date such as 2026-01-31, or a relative time such as now-1h", text)
}

// export writes the series of a query but for those that earlier selectors had.
func (a *API) export(r *http.Request, tenants series.TenantSet, q series.Query, earlier [][]*labels.Matcher, e *exporter) (err error) {
	if err := limits.QueryOf(r.Context()).CheckSelection(q); err != nil {
		return err
	}
	set, err := queryable.Tenants{Of: a.opts.Source}.Select(r.Context(), tenants, q)
	if err != nil {
		return err
	}
	defer func() { err = errors.Join(err, set.Close()) }()
	if err := a.queryable.CheckSamplesKept(r.Context(), tenants, q); err != nil { // Samples may have been dropped since the first check.
		return err
	}
	return e.writeSet(r.Context(), set, earlier)
}

// exporter writes lines.
type exporter struct {
	out    *bufio.Writer
	line   *jsoniter.Stream
	left   int // Histograms.
	starts int // Omitted start timestamps.

	skipHistograms bool

	reserved int64 // Bytes of query memory.
}

func (e *exporter) write(ls labels.Labels, s *series.Samples) error {
	if e.line == nil {
		e.line = jsoniter.NewStream(jsoniter.ConfigCompatibleWithStandardLibrary, nil, 4096)
	}
	for from := 0; from < s.Len(); from += exportedAtOnce {
		to := min(s.Len(), from+exportedAtOnce)
		var at []int64
		line := e.line
		line.Reset(nil)
		line.WriteRaw(`{"metric":{`)
		first := true
		ls.Range(func(l labels.Label) {
			if !first {
				line.WriteMore()
			}
			first = false
			line.WriteObjectField(l.Name)
			line.WriteString(l.Value)
		})
		line.WriteRaw(`},"values":[`)
		for i := from; i < to; i++ {
			isStale := s.IsStale(i)
			if s.IsHistogram(i) && !isStale {
				if !e.skipHistograms {
					return errHistogramInExport(ls)
				}
				e.left++
				continue
			}
			if len(at) > 0 {
				line.WriteMore()
			}
			if i < len(s.Starts) && s.Starts[i] != 0 {
				e.starts++
			}
			at = append(at, s.Times[i])
			if isStale {
				line.WriteNil()
			} else {
				writeNumber(line, s.Values[i])
			}
		}
		line.WriteRaw(`],"timestamps":[`)
		for i, t := range at {
			if i > 0 {
				line.WriteMore()
			}
			line.WriteInt64(t)
		}
		line.WriteRaw("]}\n")
		if len(at) == 0 {
			continue
		}
		if _, err := e.out.Write(line.Buffer()); err != nil {
			return err
		}
	}
	return nil
}

func errHistogramInExport(ls labels.Labels) error {
	return series.Errorf(series.ErrInvalid, `JSON lines cannot represent the native histograms of %.500s: use "herringbone export parquet", `+
		"or leave them out with --skip-histograms (skip_histograms=true over HTTP)", ls.String())
}

// writeError ends a response that has begun with a line that names the cause. A trailer cannot do that, because the response
// is aborted next. Nothing more can be done if the client has left.
func (e *exporter) writeError(w http.ResponseWriter, cause error) {
	_ = json.NewEncoder(e.out).Encode(map[string]string{"error": cause.Error()})
	_ = e.out.Flush()
	_ = http.NewResponseController(w).Flush()
}

func writeNumber(line *jsoniter.Stream, v float64) {
	switch {
	case math.IsNaN(v):
		line.WriteRaw(`"NaN"`)
	case math.IsInf(v, 1):
		line.WriteRaw(`"Infinity"`)
	case math.IsInf(v, -1):
		line.WriteRaw(`"-Infinity"`)
	default:
		line.WriteRaw(strconv.FormatFloat(v, 'g', -1, 64))
	}
}
