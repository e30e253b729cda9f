package format_test

import (
	"bytes"
	"fmt"
	"math"
	"math/rand/v2"
	"strconv"
	"strings"
	"testing"

	"github.com/apache/arrow-go/v18/arrow"
	"github.com/apache/arrow-go/v18/arrow/array"
	"github.com/apache/arrow-go/v18/arrow/memory"

	"herringbone/internal/seed"
	"herringbone/sql/format"
)

// resultWithRuns returns batches whose string columns have runs of all lengths. Some are slices of larger ones.
func resultWithRuns(rng *rand.Rand, batches, rows int) result {
	text := func(name string) arrow.Field {
		return arrow.Field{Name: name, Type: arrow.BinaryTypes.String, Nullable: true}
	}
	r := result{schema: arrow.NewSchema([]arrow.Field{
		text("a"), text("b"), text("null"), {Name: "time", Type: arrow.FixedWidthTypes.Timestamp_us},
		text("unique"), {Name: "value", Type: arrow.PrimitiveTypes.Float64}, text("c"), text("d"),
	}, nil)}
	words := []string{"NULL", "", "x", "xx", "y", `"`, "a,b", "=1"}
	const day = 86_400_000_000
	times := []int64{0, -1, day - 1, day, -day, 20_000 * day, math.MaxInt64, math.MaxInt64 - 1, -math.MaxInt64, 1 - math.MaxInt64}
	b, current := array.NewRecordBuilder(memory.DefaultAllocator, r.schema), make([]string, r.schema.NumFields())
	for range batches {
		for range rows {
			for _, c := range []int{0, 1, 6, 7} {
				if rng.IntN(2+3*c) == 0 {
					current[c] = words[rng.IntN(len(words))]
				}
				if current[c] == "NULL" {
					b.Field(c).AppendNull()
				} else {
					b.Field(c).(*array.StringBuilder).Append(current[c])
				}
			}
			b.Field(2).AppendNull()
			b.Field(3).(*array.TimestampBuilder).Append(arrow.Timestamp(times[rng.IntN(len(times))]))
			b.Field(4).(*array.StringBuilder).Append(fmt.Sprint(rng.Uint64()))
			b.Field(5).(*array.Float64Builder).Append(float64(rng.IntN(10)) / 2)
		}
		r.batches = append(r.batches, b.NewRecordBatch().NewSlice(rng.Int64N(3), int64(rows)))
	}
	return r
}

// A batch of one row has no runs, and no earlier date to reuse.
func TestRunsAgreeWithSingleRows(t *testing.T) {
	whole := resultWithRuns(seed.Rand(t), 3, 500)
	single := result{schema: whole.schema}
	for _, b := range whole.batches {
		for i := range b.NumRows() {
			single.batches = append(single.batches, b.NewSlice(i, i+1))
		}
	}
	for _, f := range []format.Format{format.CSV, format.JSON, format.JSONL} {
		for _, o := range []format.Options{{}, {Spreadsheet: true}} {
			if !bytes.Equal(encode(t, f, whole, o), encode(t, f, single, o)) {
				t.Errorf("%s with %+v differs", f, o)
			}
		}
	}
}

// The result has two row groups, and one column whose dictionary is too large in the first.
func TestParquetWithRuns(t *testing.T) {
	want := resultWithRuns(seed.Rand(t), 7, 10_000)
	got := readParquet(t, encode(t, format.Parquet, want, format.Options{}))
	for i, f := range got.schema.Fields() {
		if !arrow.TypeEqual(f.Type, want.schema.Field(i).Type) {
			t.Errorf("column %s has the type %s", f.Name, f.Type)
		}
	}
	if !bytes.Equal(encode(t, format.JSONL, got, format.Options{}), encode(t, format.JSONL, want, format.Options{})) {
		t.Error("the values differ")
	}
}

func TestIntegralFloats(t *testing.T) {
	rng := seed.Rand(t)
	values := []float64{0, math.Copysign(0, -1), 1 << 53, 1<<53 - 1, -1 << 53, 1 << 63, 1 << 60, 1e20}
	for range 2000 {
		values = append(values, float64(int64(rng.Uint64())>>rng.IntN(64)))
	}
	b := array.NewFloat64Builder(memory.DefaultAllocator)
	b.AppendValues(values, nil)
	schema := arrow.NewSchema([]arrow.Field{{Name: "v", Type: b.Type()}}, nil)
	r := result{schema, []arrow.RecordBatch{array.NewRecordBatch(schema, []arrow.Array{b.NewArray()}, int64(len(values)))}}
	lines := strings.Fields(string(encode(t, format.CSV, r, format.Options{})))[1:]
	for i, v := range values {
		if want := strconv.FormatFloat(v, 'f', -1, 64); lines[i] != want {
			t.Errorf("%s, want %s", lines[i], want)
		}
	}
}
