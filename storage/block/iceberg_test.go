package block

import (
	"bytes"
	"context"
	"errors"
	"io"
	"slices"
	"testing"

	"github.com/google/go-cmp/cmp"
	"github.com/parquet-go/parquet-go/deprecated"
	"github.com/parquet-go/parquet-go/format"
	"github.com/prometheus/prometheus/model/labels"

	"herringbone/internal/seed"
	"herringbone/storage/series"
)

// icebergOptions suit oddSeries, whose labels "Value" and "__labels__" have no field.
func icebergOptions() Options {
	return Options{
		Labels: []string{"id", "time", "Value", "Foo", "foo", "__labels__", "größe.é 世界"}, PageRows: 100, RowGroupRows: 500, Iceberg: true,
		Fields: []series.Field{
			{ID: 101, Label: "foo", Column: "foo"}, {ID: 102, Label: "unused", Column: "unused"}, {ID: 103, Label: "id", Column: "id"},
			{ID: 104, Label: "Foo", Column: "label_foo"}, {ID: 107, Label: "time", Column: "label_time"}, {ID: 108, Label: "größe.é 世界", Column: "gr__e"},
		},
	}
}

func TestIcebergRoundTrip(t *testing.T) {
	rnd, o := seed.Rand(t), icebergOptions()
	columns := map[string]string{}
	for _, f := range o.Fields {
		columns[f.Label] = f.Column
	}
	inMicros := func(rows []row) []row {
		for _, r := range rows {
			for _, name := range []string{columnTime, columnStart, columnFirstTime, columnLastTime, columnStaleTime} {
				if _, ok := r[name]; ok {
					r[name] += "000"
				}
			}
		}
		return rows
	}

	all := oddSeries(rnd, 30)
	f := write(t, o, all)
	checkAll(t, f, all)
	checkPresence(t, f, all, true)
	readForeign(t, f.bytes, inMicros(wantRows(all, columns)))

	buckets := aggregated(rnd, 30)
	f = writeAggregates(t, o, buckets)
	checkAggregates(t, f, buckets)
	readForeign(t, f.bytes, inMicros(wantAggregateRows(buckets, columns)))
}

func TestIcebergFooter(t *testing.T) {
	rnd := seed.Rand(t)
	samples, aggregates := write(t, icebergOptions(), oddSeries(rnd, 15)), writeAggregates(t, icebergOptions(), aggregated(rnd, 15))
	for _, tt := range []struct {
		file   written
		reader *Reader
		fixed  []FixedColumn
	}{
		{samples, samples.open(t), SampleColumns()},
		{aggregates, &Reader{aggregates.openAggregates(t).File}, AggregateColumns()},
	} {
		footer, err := tt.reader.readFooter()
		if err != nil {
			t.Fatal(err)
		}
		want := []int32{0, 1, 101, 103, 104, 107, 108, 2, 0, LabelsKeyID, LabelsValueID} // The root and key_value have none.
		for _, c := range tt.fixed[2:] {
			want = append(want, c.ID)
		}
		var got []int32
		for _, e := range footer.Schema {
			got = append(got, e.FieldID)
			if ts, ok := e.LogicalType.Value.(*format.TimestampType); ok {
				converted, _ := e.ConvertedType.Get()
				if _, micros := ts.Unit.Value.(*format.MicroSeconds); !micros || !ts.IsAdjustedToUTC || converted != deprecated.TimestampMicros {
					t.Errorf("column %s is not in microseconds", e.Name)
				}
			}
		}
		if !slices.Equal(got, want) {
			t.Errorf("field IDs are %v, want %v", got, want)
		}
		wantStats := []format.PageEncodingStats{
			{PageType: format.DictionaryPage, Encoding: format.Plain, Count: 1}, {PageType: format.DataPage, Encoding: format.RLEDictionary, Count: 1},
		}
		if got := footer.RowGroups[0].Columns[0].MetaData.EncodingStats; !slices.Equal(got, wantStats) {
			t.Errorf("encoding statistics of __name__ are %v", got)
		}

		l, err := tt.reader.Layout(context.Background())
		if err != nil {
			t.Fatal(err)
		}
		if d := cmp.Diff(
			[]any{true, []string{"foo", "id", "Foo", "time", "größe.é 世界"}, []int32{101, 103, 104, 107, 108}, []string{"Value", "__labels__"}},
			[]any{l.Iceberg, l.Labels, l.IDs, l.MapLabels},
		); d != "" {
			t.Errorf("wrong layout (-want +got):\n%s", d)
		}
		if g := l.RowGroups[0]; g.MinT < tt.file.meta.MinT || g.MaxT > tt.file.meta.MaxT+fiveMinutes {
			t.Errorf("the first row group spans %d to %d, which is not in milliseconds", g.MinT, g.MaxT)
		}
		if e, err := Examine(bytes.NewReader(tt.file.bytes), tt.file.meta.Size, "x"); err != nil || !e.Iceberg || e.Meta != tt.file.meta {
			t.Errorf("examined %+v, %v", e, err)
		}
	}
}

// Every time that a node accepts fits in microseconds. Any other is an error, and does not wrap around.
func TestIcebergTimeRange(t *testing.T) {
	ls, s := labels.FromStrings("__name__", "m"), &series.Samples{}
	s.AppendFloat(-series.MaxStoredTime, 1, series.MaxStoredTime)
	s.AppendFloat(-1, 2, 0)
	s.AppendFloat(series.MaxStoredTime, 3, -series.MaxStoredTime)
	checkAll(t, write(t, icebergOptions(), []one{{ls, s}}), []one{{ls, s}})

	for _, times := range [][2]int64{{series.MaxStoredTime + 1, 0}, {1, -series.MaxStoredTime - 1}} {
		w, err := NewWriter(io.Discard, icebergOptions())
		if err != nil {
			t.Fatal(err)
		}
		s.Reset()
		s.AppendFloat(times[0], 1, times[1])
		if err = w.Append(ls, s); err == nil {
			_, err = w.Close()
		}
		if !errors.Is(err, series.ErrInvalid) {
			t.Errorf("time and start time %d: got %v", times, err)
		}
	}
}
