package transfer

import (
	"bytes"
	"errors"
	"io"
	"net/http"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"github.com/apache/arrow-go/v18/arrow"
	"github.com/apache/arrow-go/v18/arrow/array"
	"github.com/apache/arrow-go/v18/arrow/memory"
	"github.com/apache/arrow-go/v18/parquet/pqarrow"
	"github.com/prometheus/prometheus/model/histogram"
	"github.com/prometheus/prometheus/model/labels"
	writev2 "github.com/prometheus/prometheus/prompb/io/prometheus/write/v2"
	"github.com/prometheus/prometheus/storage/remote"

	"herringbone/storage/series"
	"herringbone/storage/series/seriestest"
)

// strictNode returns a node that fails the test if a request breaks a rule that remote write 2.0 has for senders.
func strictNode(t *testing.T) *Node {
	return newTestNode(t, &seriestest.Memory{}, func(_ http.ResponseWriter, r *http.Request) bool {
		body, readErr := io.ReadAll(r.Body)
		r.Body = io.NopCloser(bytes.NewReader(body))
		request, err := remote.DecodeWriteV2Request(bytes.NewReader(body))
		if err := errors.Join(readErr, err); err != nil {
			t.Error(err)
			return false
		}
		if !strings.HasPrefix(r.UserAgent(), "herringbone/") {
			t.Errorf("the user agent is %q", r.UserAgent())
		}
		for _, s := range request.Timeseries {
			if (len(s.Samples) > 0) == (len(s.Histograms) > 0) {
				t.Errorf("a TimeSeries has %d floats and %d histograms", len(s.Samples), len(s.Histograms))
			}
			if !slices.IsSortedFunc(s.Samples, func(a, b writev2.Sample) int { return int(a.Timestamp - b.Timestamp) }) {
				t.Errorf("the samples are out of order: %v", s.Samples)
			}
		}
		return false
	})
}

func TestFloatsAndHistogramsAreSentApart(t *testing.T) {
	w, m := &Writer{Node: strictNode(t)}, newMessage()
	mixed := new(storedIterator).over([]series.Sample{{T: from}}, []series.Histogram{{T: from + 1, H: &histogram.Histogram{}}})
	err := errors.Join(w.series(t.Context(), m, labels.FromStrings("__name__", "m"), mixed), w.flush(t.Context(), m))
	if err != nil || w.Written.Load() != 2 {
		t.Errorf("%d of 2 samples were written, error %v", w.Written.Load(), err)
	}
}

func TestRowsAreSentInTimeOrder(t *testing.T) {
	schema := arrow.NewSchema([]arrow.Field{{Name: "time", Type: arrow.FixedWidthTypes.Timestamp_ms}, {Name: "v", Type: arrow.PrimitiveTypes.Float64}}, nil)
	rows, err := array.TableFromJSON(memory.DefaultAllocator, schema, []string{`[{"time":3000,"v":3}, {"time":1000,"v":1}, {"time":2000,"v":2}]`})
	if err != nil {
		t.Fatal(err)
	}
	var file bytes.Buffer
	name := filepath.Join(t.TempDir(), "a.parquet")
	if err := errors.Join(pqarrow.WriteTable(rows, &file, 10, nil, pqarrow.DefaultWriterProps()), os.WriteFile(name, file.Bytes(), 0o600)); err != nil {
		t.Fatal(err)
	}
	f, err := OpenParquet(t.Context(), name, tableOptions(t, ""))
	if err != nil {
		t.Fatal(err)
	}
	w := &Writer{Node: strictNode(t)}
	if err := errors.Join(w.WriteParquet(t.Context(), f), f.Close()); err != nil || w.Written.Load() != 3 {
		t.Errorf("%d of 3 samples were written, error %v", w.Written.Load(), err)
	}
}
