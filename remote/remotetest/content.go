// Package remotetest formats write batches as text, so that tests can compare them.
package remotetest

import (
	"fmt"
	"math"
	"strings"

	"github.com/prometheus/prometheus/model/labels"

	"herringbone/storage/series"
)

// Content is a batch as text, with one line per series and one per metadata entry.
type Content struct {
	Series   []string
	Metadata []string
	Rejected map[series.Reason]int // ContentOf leaves this to the caller.
}

// ContentOf copies b, so the result stays valid when the batch is reused.
func ContentOf(b *series.Batch) Content {
	var c Content
	var s, h, x int
	for _, e := range b.Entries {
		var line strings.Builder
		line.WriteString(KeyText(e.Key))
		for _, v := range b.Samples[s : s+int(e.Samples)] {
			line.WriteString(SampleText(v))
		}
		for _, v := range b.Histograms[h : h+int(e.Histograms)] {
			line.WriteString(HistogramText(v))
		}
		for _, v := range b.Exemplars[x : x+int(e.Exemplars)] {
			line.WriteString(ExemplarText(v))
		}
		s, h, x = s+int(e.Samples), h+int(e.Histograms), x+int(e.Exemplars)
		c.Series = append(c.Series, line.String())
	}
	for _, m := range b.Metadata {
		c.Metadata = append(c.Metadata, fmt.Sprintf("%q", m))
	}
	return c
}

// KeyText formats the labels that start a line of Content.Series.
func KeyText(key []byte) string {
	ls, err := series.ParseKey(key, new(labels.ScratchBuilder), series.Limits{})
	if err != nil {
		return "bad labels"
	}
	return ls.String()
}

// SampleText formats a sample with the bits of its value, so that different NaNs do not compare equal.
func SampleText(s series.Sample) string {
	return fmt.Sprintf(" sample(t=%d v=%x start=%d)", s.T, math.Float64bits(s.V), s.Start)
}

// HistogramText formats a histogram as it appears in Content.Series.
func HistogramText(h series.Histogram) string {
	if h.H != nil {
		return fmt.Sprintf(" histogram(t=%d start=%d sum=%x %v)", h.T, h.Start, math.Float64bits(h.H.Sum), *h.H)
	}
	return fmt.Sprintf(" histogram(t=%d start=%d sum=%x %v)", h.T, h.Start, math.Float64bits(h.FH.Sum), *h.FH)
}

// ExemplarText formats an exemplar as it appears in Content.Series.
func ExemplarText(e series.Exemplar) string {
	return fmt.Sprintf(" exemplar(t=%d v=%x %s)", e.T, math.Float64bits(e.V), e.Labels)
}
