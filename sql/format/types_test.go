package format_test

import (
	"bytes"
	"context"
	"encoding/csv"
	"encoding/json"
	"fmt"
	"math"
	"strings"
	"testing"

	"github.com/apache/arrow-go/v18/arrow"
	"github.com/apache/arrow-go/v18/arrow/array"
	"github.com/apache/arrow-go/v18/arrow/decimal128"
	"github.com/apache/arrow-go/v18/arrow/ipc"
	"github.com/apache/arrow-go/v18/arrow/memory"
	"github.com/apache/arrow-go/v18/parquet/file"
	"github.com/apache/arrow-go/v18/parquet/pqarrow"
	"github.com/google/go-cmp/cmp"

	"herringbone/internal/seed"
	"herringbone/sql/duck"
	"herringbone/sql/format"
)

func openDuck(t testing.TB, lossless bool) *duck.Instance {
	t.Helper()
	d, err := duck.Open(duck.Options{Unlocked: true})
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(d.Close)
	if err := d.Exec(context.Background(), fmt.Sprintf("SET arrow_lossless_conversion = %v", lossless)); err != nil {
		t.Fatal(err)
	}
	return d
}

// result is a schema and its batches; they live as long as the test.
type result struct {
	schema  *arrow.Schema
	batches []arrow.RecordBatch
}

// run returns the rows of a query as DuckDB exports them.
func run(t testing.TB, d *duck.Instance, sql string) result {
	t.Helper()
	rows, err := d.Query(context.Background(), sql, duck.Params{})
	if err != nil {
		t.Fatalf("%s: %v", sql, err)
	}
	defer rows.Close()
	r := result{schema: rows.Schema()}
	for rows.Next() {
		rows.Batch().Retain()
		t.Cleanup(rows.Batch().Release)
		r.batches = append(r.batches, rows.Batch())
	}
	if rows.Err() != nil {
		t.Fatalf("%s: %v", sql, rows.Err())
	}
	return r
}

// encode writes r in a format.
func encode(t testing.TB, f format.Format, r result, o format.Options) []byte {
	t.Helper()
	out, err := tryEncode(f, r, o)
	if err != nil {
		t.Fatalf("%s: %v", f, err)
	}
	return out
}

func tryEncode(f format.Format, r result, o format.Options) ([]byte, error) {
	var out bytes.Buffer
	e, err := format.New(f, &out, r.schema, o)
	if err != nil {
		return nil, err
	}
	for _, b := range r.batches {
		if err := e.Write(b); err != nil {
			return nil, err
		}
	}
	err = e.Close()
	return out.Bytes(), err
}

// readIPC reads an Arrow stream with the stock reader.
func readIPC(t testing.TB, stream []byte) result {
	t.Helper()
	rd, err := ipc.NewReader(bytes.NewReader(stream))
	if err != nil {
		t.Fatal(err)
	}
	r := result{schema: rd.Schema()}
	for rd.Next() {
		rd.RecordBatch().Retain()
		r.batches = append(r.batches, rd.RecordBatch())
	}
	if rd.Err() != nil {
		t.Fatal(rd.Err())
	}
	return r
}

func readParquet(t testing.TB, data []byte) result {
	t.Helper()
	f, err := file.NewParquetReader(bytes.NewReader(data))
	if err != nil {
		t.Fatal(err)
	}
	rd, err := pqarrow.NewFileReader(f, pqarrow.ArrowReadProperties{BatchSize: 1024}, memory.DefaultAllocator)
	if err != nil {
		t.Fatal(err)
	}
	table, err := rd.ReadTable(context.Background())
	if err != nil {
		t.Fatal(err)
	}
	r := result{schema: table.Schema()}
	tr := array.NewTableReader(table, 1<<20)
	for tr.Next() {
		tr.RecordBatch().Retain()
		r.batches = append(r.batches, tr.RecordBatch())
	}
	return r
}

// cases: an expression, the name of its type, its value in JSON and, unless it
// is the same without quotes, in CSV.
var cases = []struct{ sql, typ, json, csv string }{
	{"true", "BOOLEAN", "true", ""},
	{"(-128)::tinyint", "TINYINT", "-128", ""},
	{"(-32768)::smallint", "SMALLINT", "-32768", ""},
	{"(-2147483648)::integer", "INTEGER", "-2147483648", ""},
	{"9223372036854775807::bigint", "BIGINT", "9223372036854775807", ""},
	{"(-9223372036854775808)::bigint", "BIGINT", "-9223372036854775808", ""},
	{"255::utinyint", "UTINYINT", "255", ""},
	{"65535::usmallint", "USMALLINT", "65535", ""},
	{"4294967295::uinteger", "UINTEGER", "4294967295", ""},
	{"18446744073709551615::ubigint", "UBIGINT", "18446744073709551615", ""},
	{"99999999999999999999999999999999999999::hugeint", "HUGEINT", "99999999999999999999999999999999999999", ""},
	{"(-18446744073709551616)::hugeint", "HUGEINT", "-18446744073709551616", ""},
	{"10000000000000000000::uhugeint", "UHUGEINT", "10000000000000000000", ""},
	{"0.1::float", "FLOAT", "0.1", ""},
	{"0.1::double", "DOUBLE", "0.1", ""},
	{"1e300::double", "DOUBLE", "1e+300", ""},
	{"'-0'::double", "DOUBLE", "-0", ""},
	{"'nan'::double", "DOUBLE", `"NaN"`, ""},
	{"'inf'::double", "DOUBLE", `"+Inf"`, ""},
	{"'-inf'::float", "FLOAT", `"-Inf"`, ""},
	{"1.20::decimal(4,2)", "DECIMAL(4,2)", "1.20", ""},
	{"(-0.05)::decimal(18,2)", "DECIMAL(18,2)", "-0.05", ""},
	{"0.00000000000000000000000000000000000001::decimal(38,38)", "DECIMAL(38,38)", "0.00000000000000000000000000000000000001", ""},
	{"'é \"x\",\ny\u2028'", "VARCHAR", `"é \"x\",\ny` + "\u2028" + `"`, "\"é \"\"x\"\",\ny\u2028\""},
	{"''", "VARCHAR", `""`, `""`},
	{"chr(1) || chr(127)", "VARCHAR", `"\u0001` + "\x7f\"", "\x01\x7f"},
	{"'\\xAB\\x00'::blob", "BLOB", `"qwA="`, ""},
	{"'01011'::bit", "BIT", `"01011"`, ""},
	{"uuid '2fa1e5c2-1111-4222-8333-444444444444'", "UUID", `"2fa1e5c2-1111-4222-8333-444444444444"`, ""},
	{"date '2020-02-29'", "DATE", `"2020-02-29"`, ""},
	{"date '1900-03-01'", "DATE", `"1900-03-01"`, ""},
	{"'-infinity'::date", "DATE", `"-infinity"`, ""},
	{"time '23:59:59.5'", "TIME", `"23:59:59.500"`, ""},
	{"'12:00:01.000000009'::time_ns", "TIME_NS", `"12:00:01.000000009"`, ""},
	{"'12:00:01.000001-15:30'::timetz", "TIMETZ", `"12:00:01.000001-15:30"`, ""},
	{"timestamp '1969-12-31 23:59:59.999999'", "TIMESTAMP", `"1969-12-31T23:59:59.999999"`, ""},
	{"'2020-01-01 00:00:00'::timestamp_s", "TIMESTAMP_S", `"2020-01-01T00:00:00"`, ""},
	{"'2020-01-01 00:00:00.12'::timestamp_ms", "TIMESTAMP_MS", `"2020-01-01T00:00:00.120"`, ""},
	{"'2020-01-01 00:00:00.123456789'::timestamp_ns", "TIMESTAMP_NS", `"2020-01-01T00:00:00.123456789"`, ""},
	{"timestamptz '2026-11-22 09:00:00.123Z'", "TIMESTAMPTZ", `"2026-11-22T09:00:00.123Z"`, ""},
	{"timestamptz '0001-01-01 00:00:00Z' - interval 1 day", "TIMESTAMPTZ", `"0000-12-31T00:00:00Z"`, ""},
	{"timestamptz '12345-01-01 00:00:00Z'", "TIMESTAMPTZ", `"+12345-01-01T00:00:00Z"`, ""},
	{"'infinity'::timestamptz", "TIMESTAMPTZ", `"infinity"`, ""},
	{"interval '14 months -2 days 03:04:05.006'", "INTERVAL", `"1 year 2 months -2 days 03:04:05.006"`, ""},
	{"interval '-1 second'", "INTERVAL", `"-00:00:01"`, ""},
	{"'b'::enum('a','b')", "ENUM", `"b"`, ""},
	{"[1,null,3]", "INTEGER[]", "[1,null,3]", `"[1,null,3]"`},
	{"[1,2,3]::integer[3]", "INTEGER[3]", "[1,2,3]", `"[1,2,3]"`},
	{"['a','x\"']", "VARCHAR[]", `["a","x\""]`, `"[""a"",""x\""""]"`},
	{"['nan'::double, 'inf']", "DOUBLE[]", `["NaN","+Inf"]`, `"[""NaN"",""+Inf""]"`},
	{"['b'::enum('a','b'), null]", "ENUM[]", `["b",null]`, `"[""b"",null]"`},
	{"{'a': 1, 'b c': null::varchar}", `STRUCT(a INTEGER, "b c" VARCHAR)`, `{"a":1,"b c":null}`, `"{""a"":1,""b c"":null}"`},
	{"map{'k': 1.5::double, 'l': null}", "MAP(VARCHAR, DOUBLE)", `{"k":1.5,"l":null}`, `"{""k"":1.5,""l"":null}"`},
	{"map{1: [true]}", "MAP(INTEGER, BOOLEAN[])", `{"1":[true]}`, `"{""1"":[true]}"`},
	{"[{'t': timestamptz '2020-01-01 00:00:00Z', 'h': 7::hugeint, 'u': uuid '2fa1e5c2-1111-4222-8333-444444444444'}]",
		"STRUCT(t TIMESTAMPTZ, h HUGEINT, u UUID)[]", `[{"t":"2020-01-01T00:00:00Z","h":7,"u":"2fa1e5c2-1111-4222-8333-444444444444"}]`,
		`"[{""t"":""2020-01-01T00:00:00Z"",""h"":7,""u"":""2fa1e5c2-1111-4222-8333-444444444444""}]"`},
	{"union_value(num := 2)::union(num integer, str varchar)", "UNION(num INTEGER, str VARCHAR)", `{"num":2}`, `"{""num"":2}"`},
	{"row(1, 'x')", "STRUCT(INTEGER, VARCHAR)", `[1,"x"]`, `"[1,""x""]"`},
	{`'{"a": [1]}'::json`, "JSON", `"{\"a\": [1]}"`, `"{""a"": [1]}"`},
	{"'-123456789012345678901234567890123456789012'::bignum", "BIGNUM", "-123456789012345678901234567890123456789012", ""},
}

// lossy are the names that types have without arrow_lossless_conversion.
var lossy = strings.NewReplacer("UHUGEINT", "DECIMAL(38,0)", "HUGEINT", "DECIMAL(38,0)", "UUID", "VARCHAR", "JSON", "VARCHAR")

// TestEveryType: each of DuckDB's types, with a NULL behind it, in every format
// and back. Arrow batches are fed as DuckDB exports them and as a stream reader
// that knows the extension types hands them out.
func TestEveryType(t *testing.T) {
	for _, lossless := range []bool{true, false} {
		d := openDuck(t, lossless)
		for _, c := range cases {
			typ := c.typ
			if !lossless {
				if typ == "BIT" || typ == "TIMETZ" {
					continue // Not what they were; duck.Open asks for the lossless export.
				}
				typ = lossy.Replace(typ)
			}
			t.Run(fmt.Sprintf("%v/%s", lossless, c.sql), func(t *testing.T) {
				r := run(t, d, "SELECT v FROM (SELECT 1 o, "+c.sql+" AS v UNION ALL SELECT 2, NULL) ORDER BY o")
				checkText(t, r, typ, c.json, c.csv)
				checkText(t, readIPC(t, rawIPC(t, r)), typ, c.json, c.csv)
				checkBinary(t, r, c.json)
			})
		}
	}
}

// rawIPC is how the child process hands batches over.
func rawIPC(t testing.TB, r result) []byte {
	t.Helper()
	var out bytes.Buffer
	w := ipc.NewWriter(&out, ipc.WithSchema(r.schema))
	for _, b := range r.batches {
		if err := w.Write(b); err != nil {
			t.Fatal(err)
		}
	}
	if err := w.Close(); err != nil {
		t.Fatal(err)
	}
	return out.Bytes()
}

func checkText(t *testing.T, r result, typ, value, csvValue string) {
	t.Helper()
	quoted, _ := json.Marshal(typ)
	want := `{"columns":[{"name":"v","type":` + strings.NewReplacer(`\u003c`, "<", `\u003e`, ">").Replace(string(quoted)) + `}],"rows":[` + "\n[" + value + "],\n[null]\n" + `],"row_count":2}` + "\n"
	got := encode(t, format.JSON, r, format.Options{})
	if diff := cmp.Diff(want, string(got)); diff != "" {
		t.Errorf("JSON: %s", diff)
	}
	if !json.Valid(got) {
		t.Errorf("not JSON: %s", got)
	}
	if diff := cmp.Diff(`{"v":`+value+"}\n"+`{"v":null}`+"\n", string(encode(t, format.JSONL, r, format.Options{}))); diff != "" {
		t.Errorf("JSON lines: %s", diff)
	}
	if csvValue == "" {
		csvValue = strings.Trim(value, `"`)
	}
	out := encode(t, format.CSV, r, format.Options{})
	if diff := cmp.Diff("v\r\n"+csvValue+"\r\n\"\"\r\n", string(out)); diff != "" {
		t.Errorf("CSV: %s", diff)
	}
	if rows, err := csv.NewReader(bytes.NewReader(out)).ReadAll(); err != nil || len(rows) != 3 {
		t.Errorf("CSV read back: %q %v", rows, err)
	}
	if out := encode(t, format.Pretty, r, format.Options{}); !strings.HasSuffix(string(out), "(2 rows)\n") {
		t.Errorf("pretty: %s", out)
	}
}

// checkBinary reads Arrow and Parquet back; what these have no type for is text
// there, so the values are compared as text.
func checkBinary(t *testing.T, r result, value string) {
	t.Helper()
	text := func(r result) string {
		rows := encode(t, format.JSONL, r, format.Options{})
		var out []string
		for line := range strings.Lines(string(rows)) {
			v := strings.TrimSuffix(strings.TrimPrefix(line, `{"v":`), "}\n")
			var s string
			if json.Unmarshal([]byte(v), &s) == nil && v != "null" {
				v = s
			}
			out = append(out, v)
		}
		return strings.Join(out, "|")
	}
	want := value
	var s string
	if json.Unmarshal([]byte(value), &s) == nil {
		want = s
	}
	want += "|null"
	if got := text(readIPC(t, encode(t, format.Arrow, r, format.Options{}))); got != want {
		t.Errorf("Arrow: %s, want %s", got, want)
	}
	if strings.HasPrefix(value, `[1,"x"]`) {
		want = `{"f1":1,"f2":"x"}|null` // Parquet's members have names.
	}
	if strings.HasPrefix(value, `{"1":`) || strings.HasPrefix(value, `{"k":`) {
		want = value + "|null"
	}
	if got := text(readParquet(t, encode(t, format.Parquet, r, format.Options{}))); got != want {
		t.Errorf("Parquet: %s, want %s", got, want)
	}
}

// TestNumbersAgreeWithDuckDB prints random wide numbers and compares with
// DuckDB's own text.
func TestNumbersAgreeWithDuckDB(t *testing.T) {
	rng := seed.Rand(t)
	d := openDuck(t, true)
	var values []string
	for range 300 {
		digits := strings.TrimLeft(fmt.Sprintf("%019d%019d", rng.Uint64N(1e19), rng.Uint64N(1e19))[rng.IntN(38):], "0")
		if rng.IntN(2) == 0 {
			digits = "-" + digits
		}
		values = append(values, "('"+digits+"0')")
	}
	values = append(values, "('170141183460469231731687303715884105727')", "('-170141183460469231731687303715884105728')", "('0')")
	for _, typ := range []string{"HUGEINT", "UHUGEINT", "DECIMAL(38,7)", "DECIMAL(18,3)", "BIGNUM", "BIGINT"} {
		r := run(t, d, fmt.Sprintf("SELECT v, v::VARCHAR FROM (SELECT try_cast(col0 AS %s) v FROM (VALUES %s)) WHERE v IS NOT NULL", typ, strings.Join(values, ",")))
		checkPairs(t, typ, r)
	}
	r := run(t, d, "SELECT v, v::VARCHAR FROM (SELECT to_months((hash(i) % 100)::INT - 50) + to_days((hash(i+1) % 9)::INT - 4) + to_seconds((hash(i+2) % 100000)::INT - 50000) v FROM range(500) r(i))")
	checkPairs(t, "INTERVAL", r)
	r = run(t, d, "SELECT v, strftime(v, '%Y-%m-%dT%H:%M:%S.%f') FROM (SELECT make_timestamp((hash(i) % 250000000000000000)::BIGINT // 1000 * 1000 - 62000000000000000 + 1) v FROM range(500) r(i))")
	checkPairs(t, "TIMESTAMP", r)
}

func checkPairs(t *testing.T, typ string, r result) {
	t.Helper()
	rows, err := csv.NewReader(bytes.NewReader(encode(t, format.CSV, r, format.Options{}))).ReadAll()
	if err != nil || len(rows) < 10 {
		t.Fatalf("%s: %d rows, %v", typ, len(rows), err)
	}
	for _, row := range rows[1:] {
		if row[0] != row[1] {
			t.Errorf("%s: %s, DuckDB says %s", typ, row[0], row[1])
		}
	}
}

// TestBitsSurvive: every NaN payload and every digit in the binary formats, by
// the stock readers' own accessors.
func TestBitsSurvive(t *testing.T) {
	stale := math.Float64frombits(0x7ff0000000000002)
	b := array.NewRecordBuilder(memory.DefaultAllocator, arrow.NewSchema([]arrow.Field{
		{Name: "value", Type: arrow.PrimitiveTypes.Float64, Nullable: true},
		{Name: "time", Type: &arrow.TimestampType{Unit: arrow.Microsecond, TimeZone: "UTC"}, Nullable: true},
		{Name: "n", Type: arrow.PrimitiveTypes.Int64, Nullable: true},
	}, nil))
	values := []float64{stale, math.Float64frombits(0xfff8000000000123), math.Copysign(0, -1), math.Inf(1), math.MaxFloat64, 5e-324}
	for i, v := range values {
		b.Field(0).(*array.Float64Builder).Append(v)
		b.Field(1).(*array.TimestampBuilder).Append(arrow.Timestamp(1_700_000_000_123_456 + i))
		b.Field(2).(*array.Int64Builder).Append(math.MaxInt64 - int64(i))
	}
	batch := b.NewRecordBatch()
	in := result{batch.Schema(), []arrow.RecordBatch{batch}}
	for name, out := range map[string]result{
		"arrow":   readIPC(t, encode(t, format.Arrow, in, format.Options{})),
		"parquet": readParquet(t, encode(t, format.Parquet, in, format.Options{})),
	} {
		if out.schema.Field(1).Type.(*arrow.TimestampType).TimeZone != "UTC" {
			t.Errorf("%s: time is %s", name, out.schema.Field(1).Type)
		}
		got := out.batches[0]
		for i, v := range values {
			gotV := got.Column(0).(*array.Float64).Value(i)
			if math.Float64bits(gotV) != math.Float64bits(v) {
				t.Errorf("%s: value %d is %x, want %x", name, i, math.Float64bits(gotV), math.Float64bits(v))
			}
			if ts := got.Column(1).(*array.Timestamp).Value(i); int64(ts) != 1_700_000_000_123_456+int64(i) {
				t.Errorf("%s: time %d is %d", name, i, ts)
			}
			if n := got.Column(2).(*array.Int64).Value(i); n != math.MaxInt64-int64(i) {
				t.Errorf("%s: n %d is %d", name, i, n)
			}
		}
	}
}

// TestParquetKeepsNothing: the batch is the caller's again after Write, and he
// may put other rows in its memory.
func TestParquetKeepsNothing(t *testing.T) {
	schema := arrow.NewSchema([]arrow.Field{{Name: "s", Type: arrow.BinaryTypes.String}, {Name: "d", Type: &arrow.Decimal128Type{Precision: 38}}}, nil)
	var out bytes.Buffer
	e, err := format.New(format.Parquet, &out, schema, format.Options{})
	if err != nil {
		t.Fatal(err)
	}
	var want []string
	for i := range 50 {
		b := array.NewRecordBuilder(memory.DefaultAllocator, schema)
		for k := range 100 {
			text := fmt.Sprintf("%d-%d-%s", k, i, strings.Repeat("x", 20))
			b.Field(0).(*array.StringBuilder).Append(text)
			b.Field(1).(*array.Decimal128Builder).Append(decimal128.FromI64(int64(i*k - 100)))
			want = append(want, text)
		}
		batch := b.NewRecordBatch()
		if err := e.Write(batch); err != nil {
			t.Fatal(err)
		}
		for _, c := range batch.Columns() {
			for _, buf := range c.Data().Buffers() {
				if buf != nil {
					clear(buf.Bytes())
				}
			}
		}
	}
	if err := e.Close(); err != nil {
		t.Fatal(err)
	}
	var got []string
	for _, b := range readParquet(t, out.Bytes()).batches {
		for i := range int(b.NumRows()) {
			got = append(got, b.Column(0).(*array.String).Value(i))
		}
	}
	if diff := cmp.Diff(want, got); diff != "" {
		t.Error(diff)
	}
	rd, err := file.NewParquetReader(bytes.NewReader(out.Bytes()))
	if err != nil {
		t.Fatal(err)
	}
	for i := range 2 {
		chunk, err := rd.MetaData().RowGroup(0).ColumnChunk(i)
		if err != nil {
			t.Fatal(err)
		}
		if stats, err := chunk.Statistics(); err == nil && stats != nil && stats.HasMinMax() {
			t.Errorf("column %d has statistics of memory that was not its own: %v", i, stats)
		}
	}
}
