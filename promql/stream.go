package promql

import (
	"io"
	"math"
	"net/http"
	"slices"
	"strconv"
	"sync"

	jsoniter "github.com/json-iterator/go"
	"github.com/prometheus/prometheus/model/exemplar"
	"github.com/prometheus/prometheus/model/labels"
	prom "github.com/prometheus/prometheus/promql"
	apiv1 "github.com/prometheus/prometheus/web/api/v1"
)

// web/api/v1 encodes an answer into one slice and then writes that. For matrices
// and other large answers our codec returns a slice that only stands for the answer, and the writer
// that gets it encodes the answer itself, piece by piece. The text is the same.

// streamFrom is the number of samples, label sets or strings from which a list is streamed.
const streamFrom = 1000

// pieceBytes is about the size of a piece.
const pieceBytes = 64 << 10

// streams are the answers that were encoded to a slice that stands for them.
type streams struct{ byFirst sync.Map } // *byte to *apiv1.Response.

// take returns the answer that b stands for, once; nil if b stands for none.
func (s *streams) take(b []byte) *apiv1.Response {
	if len(b) == 0 {
		return nil
	}
	resp, _ := s.byFirst.LoadAndDelete(&b[0])
	r, _ := resp.(*apiv1.Response)
	return r
}

// codec is web/api/v1's JSON codec, with streaming.
type codec struct {
	apiv1.JSONCodec
	streams *streams
}

// Encode implements apiv1.Codec. The slice is written, or the process has a bug:
// web/api/v1 does nothing in between that could fail.
func (c codec) Encode(resp *apiv1.Response) ([]byte, error) {
	if !streamable(resp.Data) {
		return c.JSONCodec.Encode(resp)
	}
	b := make([]byte, 1)
	c.streams.byFirst.Store(&b[0], resp)
	return b, nil
}

// streamable reports whether data is streamed. An empty matrix is not, which serveExplain relies on.
func streamable(data any) bool {
	switch data := data.(type) {
	case []labels.Labels:
		return len(data) >= streamFrom
	case []string:
		return len(data) >= streamFrom
	case []exemplar.QueryResult:
		return len(data) > 0
	case *apiv1.QueryData:
		switch v := data.Result.(type) {
		case prom.Matrix:
			return len(v) > 0
		case prom.Vector:
			return v.TotalSamples() >= streamFrom
		}
	}
	return false
}

type streamWriter struct {
	http.ResponseWriter
	streams *streams
}

// Write cuts the connection when an answer breaks off: its status is out.
func (w *streamWriter) Write(b []byte) (int, error) {
	resp := w.streams.take(b)
	if resp == nil {
		return w.ResponseWriter.Write(b)
	}
	if err := writeResponse(w.ResponseWriter, resp); err != nil {
		panic(http.ErrAbortHandler)
	}
	return len(b), nil
}

// WriteHeader removes a repeated Vary: both compressing handlers have set it.
func (w *streamWriter) WriteHeader(code int) {
	w.Header()["Vary"] = slices.Compact(w.Header()["Vary"])
	w.ResponseWriter.WriteHeader(code)
}

func (w *streamWriter) Flush() {
	if f, ok := w.ResponseWriter.(http.Flusher); ok {
		f.Flush()
	}
}

func (w *streamWriter) Unwrap() http.ResponseWriter { return w.ResponseWriter }

// jsonStream writes JSON in pieces.
type jsonStream struct{ *jsoniter.Stream }

// piece sends what there is, if it is enough.
func (s jsonStream) piece() {
	if s.Buffered() >= pieceBytes && s.Error == nil {
		_ = s.Flush() // The stream keeps the error.
	}
}

// writeResponse writes what jsoniter makes of resp.
func writeResponse(w io.Writer, resp *apiv1.Response) error {
	s := jsonStream{jsoniter.ConfigCompatibleWithStandardLibrary.BorrowStream(w)}
	defer s.Pool().ReturnStream(s.Stream)
	s.WriteObjectStart()
	s.field("status", resp.Status)
	s.WriteMore()
	s.WriteObjectField("data")
	s.data(resp.Data)
	for _, f := range []struct {
		name string
		list []string
	}{{"warnings", resp.Warnings}, {"infos", resp.Infos}} {
		if len(f.list) > 0 {
			s.WriteMore()
			s.field(f.name, slices.Sorted(slices.Values(f.list))) // They come in the order of a map.
		}
	}
	s.WriteObjectEnd()
	if s.Error != nil {
		return s.Error
	}
	return s.Flush()
}

func (s jsonStream) field(name string, v any) {
	s.WriteObjectField(name)
	s.WriteVal(v)
}

func (s jsonStream) data(data any) {
	switch data := data.(type) {
	case []labels.Labels:
		array(s, data, s.labels)
	case []string:
		escaped := func(text string) { s.WriteVal(text) } // Also what means something in HTML.
		array(s, data, func(text *string) { s.text(*text, escaped) })
	case []exemplar.QueryResult:
		array(s, data, s.exemplars)
	case metadataGroups:
		s.metadata(data)
	case *apiv1.QueryData:
		s.queryData(data)
	}
}

func (s jsonStream) exemplars(one *exemplar.QueryResult) {
	s.WriteObjectStart()
	s.WriteObjectField("seriesLabels")
	s.labels(&one.SeriesLabels)
	s.WriteMore()
	s.WriteObjectField("exemplars")
	array(s, one.Exemplars, func(e *exemplar.Exemplar) { s.WriteVal(e) })
	s.WriteObjectEnd()
}

// labels writes what WriteVal does.
func (s jsonStream) labels(ls *labels.Labels) {
	s.WriteObjectStart()
	first := true
	ls.Range(func(l labels.Label) {
		if !first {
			s.WriteMore()
		}
		first = false
		s.text(l.Name, s.WriteString)
		s.SetBuffer(append(s.Buffer(), ':'))
		s.text(l.Value, s.WriteString)
	})
	s.WriteObjectEnd()
}

// text writes a string, nearly always in a fraction of the time that write takes, which
// writes those that are not plain.
func (s jsonStream) text(text string, write func(string)) {
	if !plain(text) {
		write(text)
		return
	}
	s.SetBuffer(append(append(append(s.Buffer(), '"'), text...), '"'))
}

// plain reports whether JSON for browsers has a string as it is.
func plain(text string) bool {
	for i := range len(text) {
		if c := text[i]; c < ' ' || c > '~' || c == '"' || c == '\\' || c == '<' || c == '>' || c == '&' {
			return false
		}
	}
	return true
}

func (s jsonStream) queryData(d *apiv1.QueryData) {
	s.WriteObjectStart()
	s.field("resultType", d.ResultType)
	s.WriteMore()
	s.WriteObjectField("result")
	switch v := d.Result.(type) {
	case prom.Matrix:
		array(s, v, s.series)
	case prom.Vector:
		array(s, v, func(sample *prom.Sample) { s.WriteVal(*sample) })
	}
	if d.Stats != nil {
		s.WriteMore()
		s.field("stats", d.Stats)
	}
	s.WriteObjectEnd()
}

// series writes one series of a matrix, which may itself be large.
func (s jsonStream) series(one *prom.Series) {
	s.WriteObjectStart()
	s.WriteObjectField("metric")
	s.labels(&one.Metric)
	if len(one.Floats) > 0 {
		s.WriteMore()
		s.WriteObjectField("values")
		s.floats(one.Floats)
	}
	if len(one.Histograms) > 0 {
		s.WriteMore()
		s.WriteObjectField("histograms")
		array(s, one.Histograms, func(p *prom.HPoint) { s.WriteVal(*p) })
	}
	s.WriteObjectEnd()
}

// floats writes the points of a series. A value that repeats is formatted once.
func (s jsonStream) floats(points []prom.FPoint) {
	value := make([]byte, 0, 32)
	var times timestampWriter
	b := append(s.Buffer(), '[')
	for i, p := range points {
		if i == 0 || math.Float64bits(p.F) != math.Float64bits(points[i-1].F) {
			value = appendValue(value[:0], p.F)
		}
		if i > 0 {
			b = append(b, ',')
		}
		b = times.append(append(b, '['), p.T)
		b = append(append(append(b, ',', '"'), value...), '"', ']')
		if len(b) < pieceBytes {
			continue
		}
		s.SetBuffer(b)
		s.piece()
		if s.Error != nil {
			return
		}
		b = s.Buffer()
	}
	s.SetBuffer(append(b, ']'))
}

// timestampWriter is appendTimestamp for the steps of a series, whose seconds mostly differ only in the last four digits.
type timestampWriter struct {
	leading int64   // The other digits of the previous timestamp.
	digits  [6]byte // Their text.
}

func (w *timestampWriter) append(b []byte, t int64) []byte {
	if hasTenDigits := t >= 1e12 && t < 1e13; !hasTenDigits {
		return appendTimestamp(b, t)
	}
	if leading := t / 1e7; leading != w.leading {
		w.leading = leading
		w.digits = [6]byte(strconv.AppendInt(w.digits[:0], leading, 10))
	}
	s, d := uint32(t%1e7)/1000, &w.digits
	b = append(b, d[0], d[1], d[2], d[3], d[4], d[5], byte('0'+s/1000), byte('0'+s/100%10), byte('0'+s/10%10), byte('0'+s%10))
	return appendMillis(b, t%1000)
}

// appendTimestamp appends the text of jsonutil.MarshalTimestamp: seconds, with three decimals unless they are all zero.
func appendTimestamp(b []byte, t int64) []byte {
	if t < 0 {
		b, t = append(b, '-'), -t
	}
	return appendMillis(strconv.AppendInt(b, t/1000, 10), t%1000)
}

func appendMillis(b []byte, ms int64) []byte {
	if ms != 0 {
		b = append(b, '.', byte('0'+ms/100), byte('0'+ms/10%10), byte('0'+ms%10))
	}
	return b
}

// appendValue appends the text of jsonutil.MarshalFloat, without the quotes.
func appendValue(b []byte, f float64) []byte {
	switch abs := math.Abs(f); {
	case abs >= 1 && abs < 1<<53 && f == math.Trunc(f):
		return strconv.AppendInt(b, int64(f), 10)
	case abs != 0 && (abs < 1e-6 || abs >= 1e21):
		return strconv.AppendFloat(b, f, 'e', -1, 64)
	}
	return strconv.AppendFloat(b, f, 'f', -1, 64)
}

func array[T any](s jsonStream, list []T, write func(*T)) {
	s.WriteArrayStart()
	for i := range list {
		if i > 0 {
			s.WriteMore()
		}
		write(&list[i])
		s.piece()
		if s.Error != nil {
			return // Nobody reads on.
		}
	}
	s.WriteArrayEnd()
}
