package transfer

import (
	"bytes"
	"fmt"
	"math"
	"strconv"
	"testing"

	"github.com/google/go-cmp/cmp"
	"github.com/prometheus/prometheus/model/labels"

	"herringbone/internal/seed"
	"herringbone/storage/series"
	"herringbone/storage/series/seriestest"
)

// Series continue in the next row group, some columns have only nulls in a row group, and adjacent series differ in one label.
func TestParquetOfSeveralRowGroups(t *testing.T) {
	rng, m := seed.Rand(t), &seriestest.Memory{}
	for i, length := range []int{3, rowGroupRows - 3, 1, 2, rowGroupRows + 5, 1} {
		samples := make([]series.Sample, length)
		for k := range samples {
			samples[k] = series.Sample{T: from + int64(k)*10 + rng.Int64N(10), V: float64(rng.IntN(100))}
		}
		store(t, m, labels.FromStrings("__name__", fmt.Sprint("m", i/2), "__in_map__", fmt.Sprint(i%2), fmt.Sprint("only", i/2), "x"), samples...)
	}
	var file bytes.Buffer
	if _, err := exportAll(newTestNode(t, m, nil)).Parquet(t.Context(), &file); err != nil {
		t.Fatal(err)
	}
	if !cmp.Equal(contents(t, m), importFile(t, "parquet", file.Bytes())) {
		t.Error("the imported samples differ")
	}
}

func TestSecondsAgreeWithTheFloatFormat(t *testing.T) {
	rng := seed.Rand(t)
	for range 5000 {
		millis := int64(rng.Uint64()) >> rng.IntN(64)
		seconds := float64(millis) / 1000
		want := strconv.FormatFloat(seconds, 'f', 3, 64)
		if int64(seconds*1000) != millis {
			want = strconv.FormatFloat(seconds+math.Copysign(0.0001, seconds), 'f', 4, 64)
		}
		if got := string(appendSeconds([]byte("x "), millis)); got != "x "+want {
			t.Fatalf("%d: %s, want %s", millis, got, want)
		}
	}
}
