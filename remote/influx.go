package remote

import (
	"encoding/json"
	"errors"
	"fmt"
	"net/http"
	"strconv"
	"strings"
	"time"

	"github.com/influxdata/line-protocol/v2/lineprotocol"

	"herringbone/storage/series"
)

// InfluxOptions say how lines become series. Each field is one: its metric is called as measurement and
// field, with the separator between, and the tags are its labels.
type InfluxOptions struct {
	Separator string
	// SkipSingleField leaves the field out of the name where a line has no other.
	SkipSingleField bool
	// DatabaseLabel has the database or bucket that a request names; "" for none.
	DatabaseLabel string
}

// precisions are the names that Influx' three APIs have for units of time.
var precisions = map[string]time.Duration{
	"": time.Nanosecond, "n": time.Nanosecond, "ns": time.Nanosecond, "nanosecond": time.Nanosecond,
	"u": time.Microsecond, "us": time.Microsecond, "µ": time.Microsecond, "microsecond": time.Microsecond,
	"ms": time.Millisecond, "millisecond": time.Millisecond,
	"s": time.Second, "second": time.Second, "m": time.Minute, "h": time.Hour,
	"auto": 0,
}

// lines decodes the lines of one request.
type lines struct {
	*decoder
	options  InfluxOptions
	now      time.Time
	unit     time.Duration // Of times; 0: each tells by its size.
	database string

	tags   []byte // As they stand in keys, for all fields of a line.
	fields []influxField
	failed int // Lines.
	first  error
}

type influxField struct {
	name  []byte
	value float64
}

// decodeInflux makes a batch of lines. Those that cannot be read are set aside, each alone.
func (h *handler) decodeInflux(r *http.Request, req *request, l *lease) error {
	ctx, form := r.Context(), r.URL.Query()
	unit, known := precisions[form.Get("precision")]
	if !known {
		return refuse(http.StatusBadRequest, "unknown precision %.20q, use ns, us, ms, s, m or h", form.Get("precision"))
	}
	if err := h.inflate(ctx, r.Header.Get("Content-Encoding"), req, l); err != nil {
		return err
	}
	h.resetDecoder(ctx, req, l, h.expandedBounds())
	d := lines{decoder: &req.decoder, options: h.opts.Influx, now: h.opts.Now(), unit: unit}
	for _, name := range []string{"db", "bucket"} {
		if d.database == "" {
			d.database = form.Get(name)
		}
	}
	text := lineprotocol.NewDecoderWithBytes(req.decoded)
	for text.Next() {
		if err := d.line(text); err != nil {
			var broken *lineprotocol.DecodeError
			if !errors.As(err, &broken) && !errors.Is(err, errLine) {
				return err
			}
			if d.failed++; d.first == nil {
				d.first = err
			}
		}
	}
	if d.failed > 0 {
		d.setAside.Reject(series.ReasonUntranslated, d.failed, func() string { return d.first.Error() })
	}
	return nil
}

// errLine is the error of a line that can be read and not be meant.
var errLine = series.Errorf(series.ErrInvalid, "bad line")

// line decodes one line.
func (d *lines) line(text *lineprotocol.Decoder) error {
	measurement, err := text.Measurement()
	if err != nil {
		return err
	}
	d.tags, d.fields = d.tags[:0], d.fields[:0]
	named := d.options.DatabaseLabel == "" || d.database == ""
	for {
		name, value, err := text.NextTag()
		if err != nil {
			return err
		}
		if name == nil {
			break
		}
		named = named || string(name) == d.options.DatabaseLabel
		d.tags = series.AppendKeyLabel(d.tags, name, value)
	}
	if !named {
		d.tags = series.AppendKeyLabel(d.tags, d.options.DatabaseLabel, d.database)
	}
	all := 0
	for {
		name, value, err := text.NextField()
		if err != nil {
			return err
		}
		if name == nil {
			break
		}
		all++
		if number, ok := numberOf(value); ok {
			d.fields = append(d.fields, influxField{name, number})
			continue
		}
		d.setAside.Reject(series.ReasonText, 1, func() string {
			return fmt.Sprintf("field %.100q of %.100q is a text, and only numbers and booleans are stored", name, measurement)
		})
	}
	at, err := text.TimeBytes()
	if err != nil {
		return err
	}
	t, err := d.time(at)
	if err != nil {
		return err
	}
	for _, f := range d.fields {
		name := f.name
		if all == 1 && d.options.SkipSingleField {
			name = nil
		}
		if err := d.field(measurement, name, t, f.value); err != nil {
			return err
		}
	}
	return nil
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

// field adds one sample.
func (d *lines) field(measurement, name []byte, t int64, v float64) error {
	if err := d.open(); err != nil {
		return err
	}
	if err := d.count(); err != nil {
		return err
	}
	size := len(metricName) + len(measurement) + len(d.options.Separator) + len(name) + labelOverhead + len(d.tags)
	if d.written -= int64(size); d.written < 0 {
		return refuse(http.StatusRequestEntityTooLarge, "the tags of all fields of the request add up to too many bytes: send fewer lines at once")
	}
	key, err := d.keys.Take(size)
	if err != nil {
		return err
	}
	d.scratch = append(d.scratch[:0], measurement...)
	if len(name) > 0 {
		d.scratch = append(append(d.scratch, d.options.Separator...), name...)
	}
	d.sample(series.Sample{T: t, V: v})
	d.close(append(series.AppendKeyLabel(key, []byte(metricName), d.scratch), d.tags...))
	return nil
}

// earliest is what no agent measures before: a time that is older has another unit.
var earliest = time.Date(1990, 1, 1, 0, 0, 0, 0, time.UTC)

// time returns the time of a line in milliseconds; that of its arrival if it has none.
func (d *lines) time(text []byte) (int64, error) {
	if text == nil {
		return d.now.UnixMilli(), nil
	}
	n, err := strconv.ParseInt(string(text), 10, 64)
	if err != nil {
		return 0, fmt.Errorf("time %.40q: %w", text, errLine)
	}
	unit := d.unit
	if unit == 0 { // As InfluxDB 3 guesses it.
		for _, unit = range []time.Duration{time.Second, time.Millisecond, time.Microsecond, time.Nanosecond} {
			if n/int64(time.Hour/unit) < 24*365*200 {
				break
			}
		}
	}
	if unit >= time.Millisecond {
		ms := n * int64(unit/time.Millisecond)
		if n != 0 && ms/n != int64(unit/time.Millisecond) {
			return 0, fmt.Errorf("time %d in units of %v is out of range; is precision= right? %w", n, unit, errLine)
		}
		n = ms
	} else {
		n /= int64(time.Millisecond / unit)
	}
	if n < earliest.UnixMilli() && len(text) > 6 {
		return 0, fmt.Errorf("time %s in units of %v is %s; is precision= right? %w", text, unit, time.UnixMilli(n).UTC().Format(time.RFC3339), errLine)
	}
	return n, nil
}

// influxError is the answer of InfluxDB's three APIs: each has its own names.
type influxError struct {
	Code    string `json:"code"`
	Message string `json:"message"`
	Error   string `json:"error"`
}

func (h *handler) answerInflux(w http.ResponseWriter, r *http.Request, req *request, err error) int {
	if err == nil {
		err = rejectionError(req.written)
	}
	status, retryAfter := statusOf(err)
	if err == nil {
		w.WriteHeader(status)
		return status
	}
	if retryAfter != "" {
		w.Header().Set("Retry-After", retryAfter)
	}
	code := map[int]string{401: "unauthorized", 404: "not found", 413: "request too large", 429: "too many requests", 500: "internal error", 503: "unavailable"}[status]
	if code == "" {
		code = "invalid"
	}
	text, encodeErr := json.Marshal(influxError{Code: code, Message: err.Error(), Error: err.Error()})
	w.Header().Set("X-Influxdb-Error", oneLine(err.Error()))
	send(w, jsonType, status, text, encodeErr)
	h.log(r.Context(), status, err)
	return status
}

// InfluxQueryPath is where clients of InfluxDB 1 send statements by POST before they write.
const InfluxQueryPath = "/query"

// ServeInfluxQuery answers what clients of InfluxDB 1 ask before they write: databases need not be made.
// Other statements are refused.
func ServeInfluxQuery(w http.ResponseWriter, r *http.Request) {
	q := strings.TrimSpace(r.FormValue("q"))
	type result struct {
		Statement int   `json:"statement_id"`
		Series    []any `json:"series,omitempty"`
	}
	answer := struct {
		Results []result `json:"results,omitempty"`
		Error   string   `json:"error,omitempty"`
	}{Results: []result{{}}}
	status := http.StatusOK
	switch upper := strings.ToUpper(q); {
	case strings.HasPrefix(upper, "CREATE "):
	case strings.HasPrefix(upper, "SHOW DATABASES"):
		answer.Results[0].Series = []any{map[string]any{"name": "databases", "columns": []string{"name"}, "values": [][]string{}}}
	default:
		status, answer.Results = http.StatusBadRequest, nil
		answer.Error = "InfluxQL is not supported: ask with PromQL (/api/v1/query) or SQL (/api/v1/sql)"
	}
	text, err := json.Marshal(answer)
	send(w, jsonType, status, text, err)
}

// ServeInfluxHealth answers GET /health and /ping as clients of InfluxDB want it. err is why the node does not
// take writes now, or nil.
func ServeInfluxHealth(w http.ResponseWriter, r *http.Request, version string, err error) {
	w.Header().Set("X-Influxdb-Version", version)
	w.Header().Set("X-Influxdb-Build", "Herringbone")
	if r.URL.Path == "/ping" && r.URL.Query().Get("verbose") == "" {
		w.WriteHeader(http.StatusNoContent)
		return
	}
	answer := map[string]any{"name": "herringbone", "status": "pass", "message": "ready for queries and writes", "checks": []string{}, "version": version}
	status := http.StatusOK
	if err != nil {
		status, answer["status"], answer["message"] = http.StatusServiceUnavailable, "fail", err.Error()
	}
	text, encodeErr := json.Marshal(answer)
	send(w, jsonType, status, text, encodeErr)
}
