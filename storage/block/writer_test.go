package block

import (
	"bytes"
	"context"
	"crypto/sha256"
	"errors"
	"fmt"
	"hash/crc32"
	"math"
	"math/rand/v2"
	"slices"
	"testing"

	"github.com/google/go-cmp/cmp"
	"github.com/parquet-go/parquet-go"
	"github.com/prometheus/prometheus/model/labels"
	"github.com/prometheus/prometheus/model/value"

	"herringbone/internal/seed"
	"herringbone/storage/block/encoding"
	"herringbone/storage/series"
)

// TestLayout compares with what parquet-go and the samples say.
func TestLayout(t *testing.T) {
	all := oddSeries(rand.New(rand.NewPCG(3, 4)), 60)
	f := write(t, Options{Labels: []string{"id", "time", "foo", "Foo"}, PageRows: 100, RowGroupRows: 1000}, all)
	l, err := f.open(t).Layout(context.Background())
	if err != nil {
		t.Fatal(err)
	}
	if diff := cmp.Diff([]string{"id", "foo", "Foo"}, l.Labels); diff != "" {
		t.Error(diff)
	}
	if diff := cmp.Diff([]string{"id", "foo", "^Foo"}, l.Columns); diff != "" {
		t.Error(diff)
	}
	if diff := cmp.Diff([]string{"Value", "__labels__", "größe.é 世界", "time"}, l.MapLabels); diff != "" {
		t.Error(diff)
	}
	if !l.Stale || !l.Histograms || !l.Starts {
		t.Errorf("stale %v, histograms %v, starts %v", l.Stale, l.Histograms, l.Starts)
	}
	p, err := parquet.OpenFile(bytes.NewReader(f.bytes), f.meta.Size)
	if err != nil {
		t.Fatal(err)
	}
	if len(l.RowGroups) < 3 || len(l.RowGroups) != len(p.RowGroups()) {
		t.Fatalf("%d row groups, parquet-go finds %d", len(l.RowGroups), len(p.RowGroups()))
	}
	row := int64(0)
	for i, g := range l.RowGroups {
		meta := p.Metadata().RowGroups[i]
		if g.FirstRow != row || g.Rows != meta.NumRows || g.Bytes != meta.TotalCompressedSize {
			t.Errorf("row group %d is %+v", i, g)
		}
		sum := int64(0)
		for _, n := range g.Columns {
			sum += n
		}
		if sum != g.Bytes || g.Columns["value"] == 0 || g.Columns["__labels__"] == 0 {
			t.Errorf("row group %d has columns %v of %d bytes", i, g.Columns, g.Bytes)
		}
		wantBounds(t, all, g)
		row += g.Rows
	}
}

// wantBounds computes the bounds of a row group from the samples.
func wantBounds(t *testing.T, all []one, g RowGroup) {
	t.Helper()
	want := RowGroup{}
	row := int64(0)
	for _, x := range all {
		for _, ts := range x.s.Times {
			if row >= g.FirstRow && row < g.FirstRow+g.Rows {
				name := x.ls.Get("__name__")
				if want.Rows == 0 {
					want.MinName, want.MinT, want.MaxT = name, ts, ts
				}
				want.Rows++
				want.MaxName, want.MinT, want.MaxT = name, min(want.MinT, ts), max(want.MaxT, ts)
			}
			row++
		}
	}
	if g.MinName != want.MinName || g.MaxName != want.MaxName || g.MinT != want.MinT || g.MaxT != want.MaxT {
		t.Errorf("row group at %d has names %s … %s, times %d … %d; want %+v", g.FirstRow, g.MinName, g.MaxName, g.MinT, g.MaxT, want)
	}
}

func TestLayoutOfPlainFile(t *testing.T) {
	x := one{labels.FromStrings("__name__", "a", "job", "x"), floats(1, 2)}
	f := write(t, Options{Labels: []string{"job"}}, []one{x})
	l, err := f.open(t).Layout(context.Background())
	if err != nil || l.Stale || l.Histograms || l.Starts || l.MapLabels != nil {
		t.Errorf("%+v, %v", l, err)
	}
	x.s.AppendFloat(3, math.Float64frombits(value.StaleNaN), 0)
	l, err = write(t, Options{}, []one{x}).open(t).Layout(context.Background())
	if err != nil || !l.Stale || !slices.Equal(l.MapLabels, []string{"job"}) {
		t.Errorf("with a marker: %+v, %v", l, err)
	}
}

// A file that is damaged after it was opened has no layout.
func TestLayoutDamaged(t *testing.T) {
	f, _ := damageable(t)
	for _, at := range []int64{f.meta.Tail + 3, f.meta.Size - 20} {
		r := f.open(t)
		r.file.File = bytes.NewReader(flipped(f.bytes, at))
		if _, err := r.Layout(context.Background()); !errors.Is(err, series.ErrCorrupt) || !errors.As(err, new(*corruptError)) {
			t.Errorf("byte %d: %v", at, err)
		}
	}
}

func flipped(b []byte, at int64) []byte {
	b = bytes.Clone(b)
	b[at] ^= 0x10
	return b
}

// Metrics that share pages are still distinguished.
func TestMetrics(t *testing.T) {
	all := oddSeries(rand.New(rand.NewPCG(5, 6)), 40)
	want := []Metric{}
	for _, x := range all {
		name := x.ls.Get("__name__")
		if len(want) == 0 || want[len(want)-1].Name != name {
			want = append(want, Metric{Name: name})
		}
		m := &want[len(want)-1]
		x.ls.Range(func(l labels.Label) {
			if l.Name != "__name__" {
				m.Labels = append(m.Labels, l.Name)
				slices.Sort(m.Labels)
				m.Labels = slices.Compact(m.Labels)
			}
		})
		for i := range x.s.Len() {
			m.Histograms = m.Histograms || x.s.HistogramAt(i) != nil
			m.Starts = m.Starts || x.s.StartAt(i) != 0
		}
	}
	for _, rows := range []int{30, 100_000} {
		got, err := write(t, Options{Labels: []string{"id"}, PageRows: rows}, all).open(t).Metrics(context.Background())
		if err != nil {
			t.Fatal(err)
		}
		if diff := cmp.Diff(want, got); diff != "" {
			t.Errorf("%d rows a page (-want +got):\n%s", rows, diff)
		}
	}
}

func floats(pairs ...float64) *series.Samples {
	s := &series.Samples{}
	for i := 0; i < len(pairs); i += 2 {
		s.AppendFloat(int64(pairs[i]), pairs[i+1], 0)
	}
	return s
}

func TestMeta(t *testing.T) {
	f := write(t, Options{}, []one{
		{labels.FromStrings("__name__", "a"), floats(50, 1, 60, 2)},
		{labels.FromStrings("__name__", "b"), floats()}, // Left out.
		{labels.FromStrings("__name__", "c"), floats(-7, 1)},
	})
	want := Meta{
		Size: int64(len(f.bytes)), SHA256: sha256.Sum256(f.bytes),
		Tail: f.meta.Tail, TailCRC: crc32.Checksum(f.bytes[f.meta.Tail:], encoding.Castagnoli),
		Rows: 3, Series: 2, MinT: -7, MaxT: 60, MinName: "a", MaxName: "c",
	}
	if d := cmp.Diff(want, f.meta); d != "" {
		t.Errorf("wrong meta (-want +got):\n%s", d)
	}
}

func TestAppendRefuses(t *testing.T) {
	a, b := labels.FromStrings("__name__", "m", "i", "1"), labels.FromStrings("__name__", "m", "i", "2")
	tests := map[string][]one{
		"the same series twice": {{a, floats(2, 1)}, {a, floats(2, 1)}},
		"series out of order":   {{b, floats(1, 1)}, {a, floats(2, 1)}},
		"times out of order":    {{a, floats(2, 1, 1, 1)}},
		"a time twice":          {{a, floats(2, 1, 2, 1)}},
		"no metric name":        {{labels.FromStrings("i", "1"), floats(2, 1)}},
	}
	for name, all := range tests {
		t.Run(name, func(t *testing.T) {
			w, err := NewWriter(&bytes.Buffer{}, Options{})
			if err != nil {
				t.Fatal(err)
			}
			for _, x := range all {
				err = w.Append(x.ls, x.s)
			}
			if !errors.Is(err, series.ErrInvalid) {
				t.Errorf("got %v, want ErrInvalid", err)
			}
			if _, err := w.Close(); !errors.Is(err, series.ErrInvalid) {
				t.Errorf("Close after that: got %v, want the same", err)
			}
		})
	}
}

func TestOrderByNameThenLabels(t *testing.T) {
	// A capital letter sorts before __name__: labels.Compare alone would put z first.
	write(t, Options{}, []one{
		{labels.FromStrings("__name__", "a", "A", "2"), floats(1, 1)},
		{labels.FromStrings("__name__", "z", "A", "1"), floats(1, 1)},
	})
}

type failingWriter struct{ after int }

var errDisk = errors.New("disk full")

func (w *failingWriter) Write(b []byte) (int, error) {
	if w.after -= len(b); w.after < 0 {
		return 0, errDisk
	}
	return len(b), nil
}

func TestWriteErrorIsNeverLost(t *testing.T) {
	all := oddSeries(rand.New(rand.NewPCG(1, 1)), 30)
	size := int(write(t, Options{}, all).meta.Size)
	for after := 0; after < size; after += 500 {
		w, err := NewWriter(&failingWriter{after}, Options{RowGroupRows: 100})
		for _, x := range all {
			if err == nil {
				err = w.Append(x.ls, x.s)
			}
		}
		if err == nil {
			_, err = w.Close()
		}
		if !errors.Is(err, errDisk) {
			t.Fatalf("disk full after %d bytes: got %v", after, err)
		}
	}
}

func TestOptionsValidate(t *testing.T) {
	for _, o := range []Options{{PageRows: -1}, {PageRows: maxRows + 1}, {RowGroupRows: -1}, {Effort: 9}, {Effort: -1}} {
		if _, err := NewWriter(&bytes.Buffer{}, o); !errors.Is(err, series.ErrInvalid) {
			t.Errorf("%+v: got %v, want ErrInvalid", o, err)
		}
	}
}

func TestColumns(t *testing.T) {
	many := make([]string, 250)
	for i := range many {
		many[i] = fmt.Sprint("l", i)
	}
	spellings := map[string]string{"pod": "pod", "ifname": "ifName", "hosts": ""}
	tests := map[string]struct{ names, want []string }{
		"capitals":                     {[]string{"ifName", "Foo"}, []string{"ifName", "Foo"}},
		"a pair that differs by case":  {[]string{"Foo", "foo", "bar"}, []string{"^Foo", "foo", "bar"}},
		"three of a kind":              {[]string{"FOO", "Foo", "foo"}, []string{"^F^O^O", "^Foo", "foo"}},
		"one that differs elsewhere":   {[]string{"Pod", "podName", "Hosts"}, []string{"^Pod", "podName", "^Hosts"}},
		"what a capital is written as": {[]string{"^foo", "x"}, []string{"x"}},
		"fixed columns":                {[]string{"__name__", "Time", "value", "__labels__", "__stale__", "x"}, []string{"^Time", "x"}},
		"DuckDB's number of the file":  {[]string{"file_index", "filename"}, []string{"filename"}},
		"what no statement can write":  {[]string{"a\x00b", "a b", `a"b`}, []string{"a b", `a"b`}},
		"no empty name":                {[]string{"", "x", "x"}, []string{"x"}},
		"at most 200":                  {many, many[:200]},
		"case beyond ASCII":            {[]string{"GRÖSSE", "grösse"}, []string{"^G^R^Ö^S^S^E", "grösse"}},
	}
	for name, tt := range tests {
		t.Run(name, func(t *testing.T) {
			_, got := columnNames(&samples, Options{Labels: tt.names, Spellings: spellings})
			if d := cmp.Diff(tt.want, got); d != "" {
				t.Errorf("wrong columns (-want +got):\n%s", d)
			}
		})
	}
}

func TestRowGroupsBreakOnMetrics(t *testing.T) {
	var all []one
	for i := range 10 {
		s := &series.Samples{}
		for k := range 30 {
			s.AppendFloat(int64(k), 1, 0)
		}
		all = append(all, one{labels.FromStrings("__name__", fmt.Sprint("m", i/2), "i", fmt.Sprint(i)), s})
	}
	f := write(t, Options{RowGroupRows: 100}, all)
	pf, err := parquet.OpenFile(bytes.NewReader(f.bytes), f.meta.Size)
	if err != nil {
		t.Fatal(err)
	}
	var rows []int64
	for _, g := range pf.RowGroups() {
		rows = append(rows, g.NumRows())
	}
	if d := cmp.Diff([]int64{60, 60, 60, 60, 60}, rows); d != "" {
		t.Errorf("wrong row groups (-want +got):\n%s", d)
	}
}

// TestPageIndex checks Parquet's page index and statistics against the values
// that parquet-go finds in the pages.
func TestPageIndex(t *testing.T) {
	all := oddSeries(seed.Rand(t), 40)
	f := write(t, Options{Labels: []string{"id", "foo", "nowhere"}, PageRows: 70, RowGroupRows: 1000}, all)
	pf, err := parquet.OpenFile(bytes.NewReader(f.bytes), f.meta.Size)
	if err != nil {
		t.Fatal(err)
	}
	bounded := 0
	for _, g := range pf.RowGroups() {
		for i, c := range g.ColumnChunks() {
			name := fmt.Sprint(pf.Schema().Columns()[i])
			bounded += checkPageIndex(t, name, c)
		}
	}
	if bounded == 0 {
		t.Error("no page has bounds")
	}
}

func checkPageIndex(t *testing.T, name string, c parquet.ColumnChunk) (bounded int) {
	t.Helper()
	offsets, err := c.OffsetIndex()
	if err != nil {
		t.Fatalf("%s: no offset index: %v", name, err)
	}
	index, indexErr := c.ColumnIndex()
	pages := c.Pages()
	defer pages.Close()
	row := int64(0)
	for i := range offsets.NumPages() {
		if offsets.FirstRowIndex(i) != row {
			t.Fatalf("%s: page %d begins at row %d, index says %d", name, i, row, offsets.FirstRowIndex(i))
		}
		p, err := pages.ReadPage()
		if err != nil {
			t.Fatalf("%s: page %d: %v", name, i, err)
		}
		row += p.NumRows()
		if indexErr == nil {
			checkBounds(t, fmt.Sprintf("%s: page %d", name, i), index, i, p)
			bounded++
		}
		parquet.Release(p)
	}
	return bounded
}

func checkBounds(t *testing.T, about string, index parquet.ColumnIndex, i int, p parquet.Page) {
	t.Helper()
	values := make([]parquet.Value, p.NumValues())
	if n, _ := p.Values().ReadValues(values); n != len(values) {
		t.Fatalf("%s: %d values, want %d", about, n, len(values))
	}
	nulls, compare := int64(0), p.Type().Compare
	for _, v := range values {
		switch {
		case v.IsNull():
			nulls++
		case v.Kind() == parquet.Double && math.IsNaN(v.Double()):
			t.Fatalf("%s: bounds although there is a NaN", about)
		case compare(v, index.MinValue(i)) < 0 || compare(v, index.MaxValue(i)) > 0:
			t.Fatalf("%s: %v is not within %v and %v", about, v, index.MinValue(i), index.MaxValue(i))
		}
	}
	if index.NullCount(i) != nulls || index.NullPage(i) != (int(nulls) == len(values)) {
		t.Fatalf("%s: %d nulls, index says %d, null page %v", about, nulls, index.NullCount(i), index.NullPage(i))
	}
}

// TestPagesCarryParquetChecksums flips a byte of a body: parquet-go must see it.
func TestPagesCarryParquetChecksums(t *testing.T) {
	f := write(t, Options{}, nodeSeries(10, 500, 1))
	at := f.open(t).own.whole.Groups[0].Pages[valuePage]
	b := bytes.Clone(f.bytes)
	b[at.Offset+int64(at.Size)-9] ^= 1
	if _, err := parquetGoRows(b); !errors.Is(err, parquet.ErrCorrupted) {
		t.Errorf("got %v, want ErrCorrupted", err)
	}
}

func TestFooterNamesTheFile(t *testing.T) {
	f := write(t, Options{Level: 2, Writer: "node-1", Sequence: 77}, []one{{labels.FromStrings("__name__", "a"), floats(50, 1, 60, 2)}})
	pf, err := parquet.OpenFile(bytes.NewReader(f.bytes), f.meta.Size)
	if err != nil {
		t.Fatal(err)
	}
	want := map[string]string{
		"format": "2", "writer": "node-1", "level": "2", "sequence": "77", "min_time": "50", "max_time": "60",
		"rows": "2", "series": "1", "index_offset": fmt.Sprint(f.meta.Tail),
	}
	for key, value := range want {
		if got, _ := pf.Lookup("herringbone." + key); got != value {
			t.Errorf("herringbone.%s is %q, want %q", key, got, value)
		}
	}
}

// TestSeriesInParts: cut anywhere, a series is one series of the same samples.
func TestSeriesInParts(t *testing.T) {
	rnd := seed.Rand(t)
	all := oddSeries(rnd, 30)
	var parts []one
	for _, x := range all {
		for from := 0; from < x.s.Len(); {
			to := from + 1 + rnd.IntN(x.s.Len()-from)
			p := &series.Samples{}
			p.AppendRange(x.s, from, to)
			parts = append(parts, one{x.ls, p}, one{x.ls, &series.Samples{}})
			from = to
		}
	}
	for _, o := range []Options{{}, {PageRows: 30, RowGroupRows: 77, Labels: []string{"id"}}} {
		f := write(t, o, parts)
		checkAll(t, f, all)
		whole := write(t, o, all).meta
		whole.Size, whole.SHA256, whole.Tail, whole.TailCRC = f.meta.Size, f.meta.SHA256, f.meta.Tail, f.meta.TailCRC
		if d := cmp.Diff(whole, f.meta); d != "" {
			t.Errorf("wrong meta (-in one piece +in parts):\n%s", d)
		}
		for i, ref := range allRefs(&f.open(t).File) {
			s := all[i].s
			if ref.MinT != s.Times[0] || ref.MaxT != s.Times[s.Len()-1] || ref.Rows != int64(s.Len()) {
				t.Errorf("series %v is %+v", all[i].ls, ref)
			}
		}
	}
}

// TestLongSeriesFlushesAsItGoes: memory holds one row group, however long a
// series is.
func TestLongSeriesFlushesAsItGoes(t *testing.T) {
	var buf bytes.Buffer
	w, err := NewWriter(&buf, Options{PageRows: 1000, RowGroupRows: 10_000})
	if err != nil {
		t.Fatal(err)
	}
	ls, rnd, s := labels.FromStrings("__name__", "a"), rand.New(rand.NewPCG(1, 2)), &series.Samples{}
	for part := range 100 {
		s.Reset()
		for i := range 1000 {
			s.AppendFloat(int64(part*1000+i), rnd.Float64(), 0)
		}
		if err := w.Append(ls, s); err != nil {
			t.Fatal(err)
		}
		if n := w.pageBytes(); n > 10*8*1024 {
			t.Fatalf("after %d parts %d bytes wait in memory", part, n)
		}
	}
	m, err := w.Close()
	if err != nil || m.Series != 1 || m.Rows != 100_000 {
		t.Errorf("%+v, error %v", m, err)
	}
}

// TestLongSeriesBeginPages: a series that fills half a page does not share one
// that is half full.
func TestLongSeriesBeginPages(t *testing.T) {
	long, short := &series.Samples{}, &series.Samples{}
	for i := range 60 {
		long.AppendFloat(int64(i), 1, 0)
	}
	short.AppendRange(long, 0, 10)
	var all []one
	for i, s := range []*series.Samples{long, long, short, short, long} {
		all = append(all, one{labels.FromStrings("__name__", fmt.Sprint("m", i)), s})
	}
	var rows []int
	for _, g := range write(t, Options{PageRows: 100}, all).open(t).own.whole.Groups {
		rows = append(rows, g.Rows)
	}
	if d := cmp.Diff([]int{60, 80, 60}, rows); d != "" {
		t.Errorf("wrong pages (-want +got):\n%s", d)
	}
}

func TestLevelOptions(t *testing.T) {
	for level := range 7 {
		o := LevelOptions(level)
		if err := o.validate(); err != nil || o.Level != level {
			t.Errorf("level %d: %+v, %v", level, o, err)
		}
		if next := LevelOptions(level + 1); next.RowGroupRows > o.RowGroupRows || next.PageRows < o.PageRows {
			t.Errorf("level %d has %+v, the next %+v", level, o, next)
		}
	}
}
