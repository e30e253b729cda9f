package transfer

import (
	"bytes"
	"encoding/base64"
	"errors"
	"fmt"
	"net/url"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/apache/arrow-go/v18/arrow"
	"github.com/apache/arrow-go/v18/arrow/array"
	"github.com/apache/arrow-go/v18/arrow/flight"
	"github.com/apache/arrow-go/v18/arrow/memory"
	"github.com/apache/arrow-go/v18/parquet"
	"github.com/apache/arrow-go/v18/parquet/pqarrow"
	"github.com/prometheus/prometheus/model/labels"

	"herringbone/internal/tier"
	"herringbone/remote/table"
	"herringbone/storage/series"
	"herringbone/storage/series/seriestest"
)

func tableOptions(t *testing.T, query string) table.Options {
	t.Helper()
	q, err := url.ParseQuery(query)
	if err != nil {
		t.Fatal(err)
	}
	o, err := table.ParseOptions(q)
	if err != nil {
		t.Fatal(err)
	}
	return o
}

func writeParquet(t *testing.T, name string, fields []arrow.Field, rows string) {
	t.Helper()
	schema := arrow.NewSchema(fields, nil)
	batch, _, err := array.RecordFromJSON(memory.DefaultAllocator, schema, strings.NewReader(rows))
	if err != nil {
		t.Fatal(err)
	}
	var file bytes.Buffer
	w, err := pqarrow.NewFileWriter(schema, &file, nil, pqarrow.DefaultWriterProps())
	if err != nil {
		t.Fatal(err)
	}
	if err := errors.Join(w.Write(batch), w.Close(), os.MkdirAll(filepath.Dir(name), 0o700), os.WriteFile(name, file.Bytes(), 0o600)); err != nil {
		t.Fatal(err)
	}
}

func TestParquetTables(t *testing.T) {
	str, float := arrow.BinaryTypes.String, arrow.PrimitiveTypes.Float64
	field := func(name string, t arrow.DataType) arrow.Field {
		return arrow.Field{Name: name, Type: t, Nullable: true}
	}
	at, v := field("time", str), field("v", float)
	wide := []arrow.Field{field("l", arrow.ListOf(str)), field("tags", arrow.MapOf(str, str))}
	for i := range 100 {
		wide = append(wide, field(fmt.Sprint("c", i), float))
	}
	wide = append(wide, at, field("host", str))
	const one = `{"time":"1970-01-01T00:00:01Z",`
	for name, tt := range map[string]struct {
		dir, query       string
		fields           []arrow.Field
		rows, want, says string
		rejected         int64
	}{
		"map and partition": {dir: "dc=eu%2F1/day=1", fields: []arrow.Field{at, v, field("tags", arrow.MapOf(str, str))},
			rows: one + `"v":1,"tags":[{"key":"job","value":"a"}]}`, want: `{__name__="v", dc="eu/1", job="a"}:[1000] [1]`},
		"local time": {query: "time_zone=Europe/Berlin", fields: []arrow.Field{field("at", &arrow.TimestampType{Unit: arrow.Microsecond}), v},
			rows: `{"at":"1970-01-01 01:00:01","v":1},{"v":2}`, want: `{__name__="v"}:[1000] [1]`, rejected: 1, says: "row 2"},
		"label option": {query: "label_column=cpu", fields: []arrow.Field{at, v, field("cpu", arrow.PrimitiveTypes.Int8)},
			rows: one + `"v":1,"cpu":3}`, want: `{__name__="v", cpu="3"}:[1000] [1]`},
		"text values": {query: "metric=m", fields: []arrow.Field{at, field("value", str)},
			rows: one + `"value":"1.5"},` + one + `"value":"2 or 3"}`, want: `{__name__="m"}:[1000] [1.5]`, rejected: 1, says: "not a number"},
		"date and time": {fields: []arrow.Field{field("date", &arrow.TimestampType{Unit: arrow.Microsecond}), field("time", arrow.FixedWidthTypes.Time64us), v},
			rows: `{"date":"1970-01-01 00:00:00","time":"00:00:01","v":1}`, want: `{__name__="v"}:[1000] [1]`},
		"null type": {fields: []arrow.Field{at, field("rack", arrow.Null), v}, rows: one + `"v":1}`, want: `{__name__="v"}:[1000] [1]`},
		"several passes": {query: "ignore_column=l", fields: wide, rows: one + `"c0":1,"c99":2,"host":"a","tags":[{"key":"job","value":"b"}]}`,
			want: `{__name__="c0", host="a", job="b"}:[1000] [1] {__name__="c99", host="a", job="b"}:[1000] [2]`},
		"two values":    {fields: []arrow.Field{at, v}, rows: one + `"v":1},` + one + `"v":2}`, want: `{__name__="v"}:[1000] [2]`, rejected: 1, says: "two values"},
		"numeric label": {fields: []arrow.Field{at, v, field("cpu", float)}, rows: one + `"v":1,"cpu":0},` + one + `"v":2,"cpu":1}`, says: "--label-column"},
		"list":          {fields: []arrow.Field{at, v, field("l", arrow.ListOf(str))}, rows: one + `"v":1}`, says: "--ignore-column"},
		"empty list":    {fields: []arrow.Field{at, v, field("__labels__", arrow.ListOf(arrow.Null))}, rows: one + `"v":1,"__labels__":[]}`, want: `{__name__="v"}:[1000] [1]`},
		"duration": {fields: []arrow.Field{field("time", arrow.PrimitiveTypes.Int64), field("at", arrow.FixedWidthTypes.Timestamp_ms), v},
			rows: `{"time":150000000,"at":"2026-01-01 00:00:00Z","v":1}`, says: "--time-column"},
		"empty large list": {fields: []arrow.Field{at, v, field("l", arrow.LargeListOf(arrow.Null))}, rows: one + `"v":1,"l":[]}`, want: `{__name__="v"}:[1000] [1]`},
		"time as a label": {query: "label_column=booted&time_column=time", fields: []arrow.Field{at, v, field("booted", &arrow.TimestampType{Unit: arrow.Millisecond})},
			rows: one + `"v":1,"booted":"2023-11-14 22:13:20"}`, want: `{__name__="v", booted="2023-11-14T22:13:20Z"}:[1000] [1]`},
		"not a time": {fields: []arrow.Field{field("time", float), v}, rows: `{"time":1e300,"v":1}`, rejected: 1, says: "not a time"},
	} {
		file, m := filepath.Join(t.TempDir(), tt.dir, "a.parquet"), &seriestest.Memory{}
		writeParquet(t, file, tt.fields, "["+tt.rows+"]")
		w := &Writer{Node: newTestNode(t, m, nil)}
		f, err := OpenParquet(t.Context(), file, tableOptions(t, tt.query))
		if err == nil {
			err = errors.Join(w.WriteParquet(t.Context(), f), f.Close())
		}
		got, said, rejected := fmt.Sprint(contents(t, m)), fmt.Sprint(err, w.Rejections()), w.Read.Load()-w.Written.Load()
		if got != "map["+tt.want+"]" || rejected != tt.rejected || !strings.Contains(said, tt.says) {
			t.Errorf("%s: stored %s, rejected %d: %s", name, got, rejected, said)
		}
	}
}

// pandas writes such columns, and records their Arrow types in the file.
func TestParquetWithDurationsAndCategories(t *testing.T) {
	const groups, rows = 3, 100 // An int8 can number the categories of only one row group.
	fields := []arrow.Field{
		{Name: "time", Type: arrow.FixedWidthTypes.Timestamp_ms},
		{Name: "host", Type: &arrow.DictionaryType{IndexType: arrow.PrimitiveTypes.Int8, ValueType: arrow.BinaryTypes.String}},
		{Name: "latency", Type: arrow.PrimitiveTypes.Int64},
	}
	schema := arrow.NewSchema(fields, nil)
	fields[2].Type = arrow.FixedWidthTypes.Duration_ms
	var file bytes.Buffer
	w, err := pqarrow.NewFileWriter(schema, &file, nil, pqarrow.DefaultWriterProps())
	if err != nil {
		t.Fatal(err)
	}
	recorded := base64.StdEncoding.EncodeToString(flight.SerializeSchema(arrow.NewSchema(fields, nil), memory.DefaultAllocator))
	if err := w.AppendKeyValueMetadata("ARROW:schema", recorded); err != nil {
		t.Fatal(err)
	}
	for g := range groups {
		var lines []string
		for i := range rows {
			lines = append(lines, fmt.Sprintf(`{"time":1000,"host":"h%d","latency":7}`, g*rows+i))
		}
		batch, _, err := array.RecordFromJSON(memory.DefaultAllocator, schema, strings.NewReader("["+strings.Join(lines, ",")+"]"))
		if err != nil {
			t.Fatal(err)
		}
		if err := w.Write(batch); err != nil {
			t.Fatal(err)
		}
	}
	name, m := filepath.Join(t.TempDir(), "a.parquet"), &seriestest.Memory{}
	if err := errors.Join(w.Close(), os.WriteFile(name, file.Bytes(), 0o600)); err != nil {
		t.Fatal(err)
	}
	f, err := OpenParquet(t.Context(), name, tableOptions(t, ""))
	if err != nil {
		t.Fatal(err)
	}
	if err := errors.Join((&Writer{Node: newTestNode(t, m, nil)}).WriteParquet(t.Context(), f), f.Close()); err != nil {
		t.Fatal(err)
	}
	if got := contents(t, m); len(got) != groups*rows || !strings.Contains(fmt.Sprint(got), `{__name__="latency", host="h299"}:[1000] [7]`) {
		t.Errorf("%d series: %.300s", len(got), fmt.Sprint(got))
	}
}

// DuckDB writes pages that are larger than Arrow reads by default.
func TestParquetWithLargePage(t *testing.T) {
	const rows, valueBytes = 70_000, 1000 // One page of 67 MiB.
	schema := arrow.NewSchema([]arrow.Field{
		{Name: "time", Type: arrow.FixedWidthTypes.Timestamp_ms},
		{Name: "note", Type: arrow.BinaryTypes.String},
		{Name: "v", Type: arrow.PrimitiveTypes.Float64},
	}, nil)
	b := array.NewRecordBuilder(memory.DefaultAllocator, schema)
	note := strings.Repeat("x", valueBytes)
	for i := range rows {
		b.Field(0).(*array.TimestampBuilder).Append(arrow.Timestamp(1000 + i))
		b.Field(1).(*array.StringBuilder).Append(note)
		b.Field(2).(*array.Float64Builder).Append(1)
	}
	var file bytes.Buffer
	properties := parquet.NewWriterProperties(parquet.WithDictionaryDefault(false), parquet.WithDataPageSize(1<<30), parquet.WithStats(false))
	w, err := pqarrow.NewFileWriter(schema, &file, properties, pqarrow.DefaultWriterProps())
	if err != nil {
		t.Fatal(err)
	}
	name := filepath.Join(t.TempDir(), "a.parquet")
	if err := errors.Join(w.Write(b.NewRecordBatch()), w.Close(), os.WriteFile(name, file.Bytes(), 0o600)); err != nil {
		t.Fatal(err)
	}
	f, err := OpenParquet(t.Context(), name, tableOptions(t, ""))
	if err != nil {
		t.Fatal(err)
	}
	m := &seriestest.Memory{}
	if err := errors.Join((&Writer{Node: newTestNode(t, m, nil)}).WriteParquet(t.Context(), f), f.Close()); err != nil {
		t.Fatalf("%.300v", err)
	}
	if got := contents(t, m); len(got) != 1 || !strings.Contains(fmt.Sprint(got), fmt.Sprint(" ", 1000+rows-1, "]")) {
		t.Errorf("%d series, or not all samples", len(got))
	}
}

func TestPreviewCSV(t *testing.T) {
	var out strings.Builder
	err := PreviewCSV(strings.NewReader("\ufefftime;host;a\r2026-01-31;x;1,5\r2026-02-01;x;oops\r"), tableOptions(t, ""), &out)
	for _, want := range []string{`("host"): label host`, "metric a, decimal comma", `a{host="x"} 1.5 at 2026-01-31T00:00:00Z`, "rejected: 1 value (for example line 3"} {
		if !errors.Is(err, ErrUnreadableValues) || !strings.Contains(out.String(), want) {
			t.Errorf("%v; no %q in:\n%s", err, want, &out)
		}
	}
}

func TestOmissions(t *testing.T) {
	m := &seriestest.Memory{}
	store(t, m, labels.FromStrings("__name__", "m"), series.Sample{T: from, V: 1})
	e := exportAll(newTestNode(t, m, nil))
	if got := e.Omissions(t.Context()); len(got) != 1 || !strings.Contains(got[0], "do not include exemplars") {
		t.Errorf("with only samples: %q", got)
	}
	if _, err := m.Append(t.Context(), series.DefaultTenant, &series.Batch{Metadata: []series.Metadata{{Metric: "m", Type: "gauge", Help: "A gauge."}}}); err != nil {
		t.Fatal(err)
	}
	if got := e.Omissions(t.Context()); len(got) != 2 || !strings.Contains(got[1], "node has metric metadata") {
		t.Errorf("with metadata: %q", got)
	}
}

func TestConflictsAcrossBatches(t *testing.T) {
	tier.In(t, tier.Normal)
	// Long labels make batches short. Each series occurs once in each half of the file.
	const count = 6000
	padding := strings.Repeat("x", 1000)
	fields := []arrow.Field{{Name: "time", Type: arrow.BinaryTypes.String}, {Name: "host", Type: arrow.BinaryTypes.String}}
	for _, name := range []string{"a", "b", "c", "d"} {
		fields = append(fields, arrow.Field{Name: name, Type: arrow.PrimitiveTypes.Float64})
	}
	for _, second := range []int{1, 2} {
		csv, rows := []string{"time,host,a"}, []string{}
		for _, v := range []int{1, second} {
			for i := range count {
				csv = append(csv, fmt.Sprintf("2026-01-01T00:00:00Z,%s%d,%d", padding, i, v))
				rows = append(rows, fmt.Sprintf(`{"time":"2026-01-01T00:00:00Z","host":"%s%d","a":%d,"b":1,"c":1,"d":1}`, padding, i, v))
			}
		}
		n, file := newTestNode(t, &seriestest.Memory{}, nil), filepath.Join(t.TempDir(), "a.parquet")
		got, err := n.Upload(t.Context(), "api/v1/import/csv", nil, strings.NewReader(strings.Join(csv, "\n")))
		if got.Written != 2*count || (err != nil) != (second == 2) || err != nil && !strings.Contains(err.Error(), "two values") {
			t.Errorf("CSV with second value %d: %v, %.300v", second, got, err)
		}
		writeParquet(t, file, fields, "["+strings.Join(rows, ",")+"]")
		f, err := OpenParquet(t.Context(), file, tableOptions(t, ""))
		if err != nil {
			t.Fatal(err)
		}
		w := &Writer{Node: n}
		err = errors.Join(w.WriteParquet(t.Context(), f), f.Close())
		if w.Written.Load() != 8*count || second == 1 && err != nil || second == 2 && !errors.Is(err, ErrReplacedValues) {
			t.Errorf("Parquet with second value %d: %d written, %.300v", second, w.Written.Load(), err)
		}
	}
}

func TestInputsOfOtherKinds(t *testing.T) {
	if _, err := OpenParquet(t.Context(), t.TempDir(), tableOptions(t, "")); !strings.Contains(fmt.Sprint(err), "specify the files") {
		t.Errorf("directory: %v", err)
	}
	for want, text := range map[string]string{"zip": "PK\x03\x04\x14\x00", "xz": "\xfd7zXZ\x00\x00", "bzip2": "BZh91AY&SY\x01"} {
		if err := PreviewCSV(strings.NewReader(text), tableOptions(t, ""), &strings.Builder{}); !strings.Contains(fmt.Sprint(err), want) {
			t.Errorf("%s: %v", want, err)
		}
	}
}
