package transfer

import (
	"bytes"
	"errors"
	"fmt"
	"math"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/apache/arrow-go/v18/arrow"
	"github.com/parquet-go/parquet-go"
	"github.com/prometheus/prometheus/model/histogram"

	"herringbone/storage/series"
	"herringbone/storage/series/seriestest"
)

// readParquet returns the number of samples in a file.
func readParquet(t *testing.T, name string, content []byte) (int, error) {
	t.Helper()
	if err := os.WriteFile(name, content, 0o600); err != nil {
		t.Fatal(err)
	}
	f, err := OpenParquet(t.Context(), name, tableOptions(t, ""))
	if err != nil {
		return 0, err
	}
	var b tableBatch
	err = errors.Join(f.Read(&b, math.MaxInt64), f.Close())
	return len(b.Batch.Samples), err
}

func TestUnusualParquetFiles(t *testing.T) {
	type row struct {
		Time  int64   `parquet:"time"`
		Power float64 `parquet:"power"`
		Host  string  `parquet:"host,plain"`
	}
	var file bytes.Buffer
	if err := parquet.Write(&file, []row{{1769860800, 1, "aaaa"}, {1769860800, 2, "mmmm"}, {1769860800, 3, "zzzz"}}); err != nil {
		t.Fatal(err)
	}
	name := filepath.Join(t.TempDir(), "a.parquet")
	if n, err := readParquet(t, name, bytes.Replace(file.Bytes(), []byte("mmmm"), []byte("mmml"), 1)); n != 0 || !strings.Contains(fmt.Sprint(err), "checksum") {
		t.Errorf("a flipped bit: %d samples, %v", n, err)
	}
	// This changes the logical type of host from 1, a string, to 9, which is reserved.
	unknown := bytes.Replace(file.Bytes(), []byte("host\x25\x00\x4c\x1c"), []byte("host\x25\x00\x4c\x9c"), 1)
	if n, err := readParquet(t, name, unknown); n != 3 || err != nil || bytes.Equal(unknown, file.Bytes()) {
		t.Errorf("an unknown logical type: %d samples, %v", n, err)
	}
	emptyPage, err := os.ReadFile("testdata/empty-page.parquet") // A version 2 page of nulls is marked as compressed.
	if err != nil {
		t.Fatal(err)
	}
	if n, err := readParquet(t, name, emptyPage); n != 2 || err != nil {
		t.Errorf("an empty page: %d samples, %v", n, err)
	}
}

func TestParquetImportRejectsNaNZeroThreshold(t *testing.T) {
	type row struct {
		Name      string   `parquet:"__name__"`
		Time      int64    `parquet:"time"`
		Value     *float64 `parquet:"value"`
		Histogram []byte   `parquet:"__histogram__"`
	}
	var rows []row
	for i, h := range []series.Histogram{
		{H: &histogram.Histogram{ZeroThreshold: math.NaN()}}, {FH: &histogram.FloatHistogram{ZeroThreshold: math.NaN()}}, {H: &histogram.Histogram{}},
	} {
		rows = append(rows, row{Name: "h", Time: 1769860800 + int64(i), Histogram: h.AppendEncoded(nil)})
	}
	name := filepath.Join(t.TempDir(), "a.parquet")
	if err := parquet.WriteFile(name, rows); err != nil {
		t.Fatal(err)
	}
	f, err := OpenParquet(t.Context(), name, tableOptions(t, ""))
	if err != nil {
		t.Fatal(err)
	}
	var b tableBatch
	if err := errors.Join(f.Read(&b, math.MaxInt64), f.Close()); err != nil {
		t.Fatal(err)
	}
	if len(b.Batch.Histograms) != 1 || len(b.Rejected) != 1 || b.Rejected[0].Count != 2 || !strings.Contains(b.Rejected[0].Example, "zero threshold") {
		t.Errorf("read %d histograms, rejected %v", len(b.Batch.Histograms), b.Rejected)
	}
}

// The file has no checksums, so the damage reaches the decoders, including those of the map.
func TestCorruptParquetDoesNotPanic(t *testing.T) {
	str, name := arrow.BinaryTypes.String, filepath.Join(t.TempDir(), "a.parquet")
	writeParquet(t, name, []arrow.Field{{Name: "time", Type: str}, {Name: "v", Type: arrow.PrimitiveTypes.Float64}, {Name: "tags", Type: arrow.MapOf(str, str), Nullable: true}},
		`[{"time":"2026-01-01","v":1,"tags":[{"key":"a","value":"b"},{"key":"c","value":null}]},{"time":"2026-01-02","v":2},{"time":"2026-01-03","v":3,"tags":[]}]`)
	content, err := os.ReadFile(name)
	if n, readErr := readParquet(t, name, content); err != nil || readErr != nil || n != 3 {
		t.Fatal(n, err, readErr)
	}
	unreadable := 0
	for i := range content {
		corrupt := bytes.Clone(content)
		corrupt[i] ^= 1 << (i % 7)
		if _, err := readParquet(t, name, corrupt); errors.Is(err, errUnreadableParquet) {
			unreadable++
		}
	}
	if unreadable == 0 {
		t.Error("no damage reached the decoders")
	}
}

func TestUploadWarnings(t *testing.T) {
	n, got := newTestNode(t, &seriestest.Memory{}, nil), ""
	n.Warn = func(text string) { got += text }
	counts, err := n.Upload(t.Context(), "api/v1/import/csv", nil, strings.NewReader("Fecha,a\n2026-01-31 12:00,1\n"))
	if err != nil || counts.Written != 1 || !strings.Contains(got, "--time-zone") {
		t.Errorf("%v, %v, warnings: %q", counts, err, got)
	}
}
