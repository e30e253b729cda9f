package block

import (
	"bytes"
	"fmt"
	"io"
	"maps"
	"math"
	"strings"
	"testing"

	"github.com/google/go-cmp/cmp"
	"github.com/parquet-go/parquet-go"

	"herringbone/internal/seed"
	"herringbone/internal/tier"
	"herringbone/storage/series"
)

// row is a row as a foreign reader sees it, in text, column by column.
type row map[string]string

// wantRows are the rows of a file with these label columns, by label.
func wantRows(all []one, columns map[string]string) []row {
	var rows []row
	for _, x := range all {
		for i := range x.s.Len() {
			r := labelsRow(x.ls, columns)
			addWantSample(r, x.s, i)
			rows = append(rows, r)
		}
	}
	return rows
}

// columnsOf are the names of columns by their labels.
func columnsOf(f *form, o Options) map[string]string {
	columns := map[string]string{}
	chosen, names := columnNames(f, o)
	for i, label := range chosen {
		columns[label] = names[i]
	}
	return columns
}

func addWantSample(r row, s *series.Samples, i int) {
	r["time"] = fmt.Sprint(s.Times[i])
	r["__stale__"] = fmt.Sprint(s.IsStale(i))
	if st := s.StartAt(i); st != 0 {
		r["__start_time__"] = fmt.Sprint(st)
	}
	h := s.HistogramAt(i)
	if h == nil {
		r["value"] = hex(s.Values[i])
		return
	}
	b := h.AppendEncoded(nil)
	count, sum := s.Histograms[i].CountAndSum()
	r["__histogram__"], r["__hist_count__"], r["__hist_sum__"] = fmt.Sprintf("%x", b), hex(count), hex(sum)
}

func hex(v float64) string { return fmt.Sprintf("%016x", math.Float64bits(v)) }

// parquetGoRows reads a file with parquet-go's generic reader.
func parquetGoRows(b []byte) ([]row, error) {
	f, err := parquet.OpenFile(bytes.NewReader(b), int64(len(b)))
	if err != nil {
		return nil, err
	}
	leaves := f.Schema().Columns()
	var rows []row
	for _, g := range f.RowGroups() {
		reader := g.Rows()
		buf := make([]parquet.Row, 100)
		for {
			n, err := reader.ReadRows(buf)
			for _, r := range buf[:n] {
				rows = append(rows, parquetGoRow(r, leaves))
			}
			if err == io.EOF {
				break
			}
			if err != nil {
				return nil, err
			}
		}
		if err := reader.Close(); err != nil {
			return nil, err
		}
	}
	return rows, nil
}

func parquetGoRow(values parquet.Row, leaves [][]string) row {
	r := row{}
	var keys, rest []string
	for _, v := range values {
		path := leaves[v.Column()]
		switch {
		case v.IsNull():
		case len(path) == 3 && path[2] == "key":
			keys = append(keys, v.String())
		case len(path) == 3:
			rest = append(rest, v.String())
		case v.Kind() == parquet.Double:
			r[path[0]] = hex(v.Double())
		case path[0] == "__histogram__":
			r[path[0]] = fmt.Sprintf("%x", v.ByteArray())
		case v.Kind() == parquet.Int64:
			r[path[0]] = fmt.Sprint(v.Int64())
		default:
			r[path[0]] = v.String()
		}
	}
	for i := range keys {
		keys[i] += "=" + rest[i]
	}
	r["__labels__"] = strings.Join(keys, ",")
	return r
}

// diffRows reports the first row that differs: cmp is slow for so many.
func diffRows(t *testing.T, want, got []row) {
	t.Helper()
	if len(want) != len(got) {
		t.Errorf("%d rows, want %d", len(got), len(want))
	}
	for i := range min(len(want), len(got)) {
		if !maps.Equal(want[i], got[i]) {
			t.Fatalf("row %d differs (-want +got):\n%s", i, cmp.Diff(want[i], got[i]))
		}
	}
}

func foreignCases(t *testing.T) map[string]struct {
	o   Options
	all []one
} {
	rnd := seed.Rand(t)
	odd := oddSeries(rnd, 60)
	return map[string]struct {
		o   Options
		all []one
	}{
		"empty":               {Options{Labels: []string{"id"}}, nil},
		"all kinds":           {Options{Labels: []string{"id", "foo", "Foo", "größe.é 世界"}}, odd},
		"no label columns":    {Options{}, odd},
		"small pages":         {Options{PageRows: 10, RowGroupRows: 300, Labels: []string{"id", "nowhere"}}, odd},
		"long label pages":    {Options{Labels: nodeColumns}, nodeSeries(140, 1000, rnd.Uint64())},
		"one series a row":    {Options{Labels: nodeColumns}, nodeSeries(3000, 1, rnd.Uint64())},
		"floats only, no map": {Options{Labels: nodeColumns}, nodeSeries(50, 100, rnd.Uint64())},
	}
}

// readForeign reads a file of either form with other programs' readers.
func readForeign(t *testing.T, b []byte, want []row) {
	t.Helper()
	for reader, read := range map[string]func([]byte) ([]row, error){"parquet-go": parquetGoRows, "arrow": arrowRows} {
		got, err := read(b)
		if err != nil {
			t.Fatalf("%s: %v", reader, err)
		}
		diffRows(t, want, got)
	}
}

func TestForeignReadersReadTheSame(t *testing.T) {
	tier.In(t, tier.Normal)
	tier.WithoutRace(t, "its input is very large")
	for name, tt := range foreignCases(t) {
		t.Run(name, func(t *testing.T) {
			f := write(t, tt.o, tt.all)
			readForeign(t, f.bytes, wantRows(tt.all, columnsOf(&samples, tt.o)))
		})
	}
}
