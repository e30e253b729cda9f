package encoding

import (
	"fmt"

	"github.com/prometheus/prometheus/model/histogram"
	writev2 "github.com/prometheus/prometheus/prompb/io/prometheus/write/v2"

	"herringbone/storage/series"
)

// ParseHistogram decodes any Histogram message of remote write 2.0, also one that another program wrote. The result shares no memory with b.
func ParseHistogram(b []byte, t, start int64) (series.Histogram, error) {
	var msg writev2.Histogram
	if err := msg.Unmarshal(b); err != nil {
		return series.Histogram{}, fmt.Errorf("decode histogram: %w", err)
	}
	h := series.Histogram{T: t, Start: start}
	if msg.IsFloatHistogram() {
		h.FH = msg.ToFloatHistogram()
		h.FH.PositiveSpans, h.FH.NegativeSpans = spans(h.FH.PositiveSpans), spans(h.FH.NegativeSpans)
	} else {
		h.H = msg.ToIntHistogram()
		h.H.PositiveSpans, h.H.NegativeSpans = spans(h.H.PositiveSpans), spans(h.H.NegativeSpans)
	}
	return h, nil
}

// spans gives no spans one form.
func spans(s []histogram.Span) []histogram.Span {
	if len(s) == 0 {
		return nil
	}
	return s
}
