package block

import (
	"errors"
	"testing"

	"github.com/prometheus/prometheus/model/histogram"
	"github.com/prometheus/prometheus/model/labels"

	"herringbone/storage/block/encoding"
	"herringbone/storage/series"
)

// The page's checksum is valid, so only the codec can notice the malformed row.
func TestOnlySelectedHistogramsAreChecked(t *testing.T) {
	valid := series.EncodeHistogram(&series.Histogram{H: &histogram.Histogram{Count: 1, ZeroCount: 1, Sum: 2}})
	s := &series.Samples{}
	s.AppendEncoded(start, valid, 0)
	s.AppendEncoded(start+1, valid[:len(valid)-1], 0)
	r := write(t, Options{}, []one{{labels.FromStrings("__name__", "h"), s}}).open(t)
	group := &r.own.whole.Groups[0]
	pages := newSampleReader(&r.file)
	defer pages.Close()
	var got series.Samples
	if err := pages.Append(&got, group, 0, 2, start, start, start); err != nil || got.Len() != 1 || got.Histograms[0] != valid {
		t.Errorf("the intact row: %+v, %v", got, err)
	}
	if err := pages.Append(&got, group, 0, 2, start, start+1, start+1); !errors.Is(err, series.ErrCorrupt) {
		t.Errorf("the malformed row: %v", err)
	}
}

// A float's row is empty too, and the check skips a row that repeats the one before it.
func TestAnEmptyHistogramAfterAFloatIsMalformed(t *testing.T) {
	var p histogramPage
	if err := p.index(make([]byte, lengthBytes), 2, []encoding.Run{{Value: 0, N: 1}, {Value: 1, N: 1}}); err != nil {
		t.Fatal(err)
	}
	if rows, err := p.rows(0, 2); err == nil {
		t.Errorf("got %q", rows)
	}
}
