package block

import (
	"bytes"
	"fmt"
	"math"
	"math/rand/v2"
	"testing"

	"github.com/parquet-go/parquet-go"
	"github.com/parquet-go/parquet-go/format"
	"github.com/prometheus/prometheus/model/labels"

	"herringbone/internal/seed"
	"herringbone/storage/series"
)

// both are series of which one's pages are shorter in PLAIN and the other's in
// BYTE_STREAM_SPLIT, with nulls and every odd float among them.
func both(rnd *rand.Rand) []one {
	counter, gauge := &series.Samples{}, &series.Samples{}
	v := 1e9
	for i := range 3000 {
		t := start + int64(i)*15_000
		v += math.Floor(1e6 * rnd.Float64())
		counter.AppendFloat(t, v, 0)
		gauge.AppendFloat(t, float64(i%7)/10, 0) // Comes round again.
	}
	for i, odd := range oddFloats {
		counter.Values[100*i] = odd
	}
	mixed := &series.Samples{}
	for i := range 1000 {
		if i%10 == 3 {
			h := oddHistograms()[0]
			h.T = counter.Times[i]
			mixed.AppendHistogram(h)
			continue
		}
		mixed.AppendFloat(counter.Times[i], counter.Values[i], 0)
	}
	return []one{
		{labels.FromStrings("__name__", "counter"), counter},
		{labels.FromStrings("__name__", "gauge"), gauge},
		{labels.FromStrings("__name__", "mixed"), mixed},
	}
}

// encodings counts the pages of column value by encoding, as their headers say.
func encodings(t *testing.T, f written) map[bool]int {
	t.Helper()
	n := map[bool]int{}
	for _, g := range f.open(t).own.whole.Groups {
		n[g.Pages[valuePage].Split]++
	}
	return n
}

func TestPagesChooseTheirEncoding(t *testing.T) {
	all := both(seed.Rand(t))
	f := write(t, Options{PageRows: 1000}, all)
	if n := encodings(t, f); n[false] == 0 || n[true] == 0 {
		t.Fatalf("pages in BYTE_STREAM_SPLIT and not: %v; want some of both", n)
	}
	checkAll(t, f, all)
	readForeign(t, f.bytes, wantRows(all, nil))
	pf, err := parquet.OpenFile(bytes.NewReader(f.bytes), f.meta.Size)
	if err != nil {
		t.Fatal(err)
	}
	for _, c := range pf.Metadata().RowGroups[0].Columns {
		has := bytes.Contains(fmt.Append(nil, c.MetaData.Encoding), []byte(format.ByteStreamSplit.String()))
		if want := c.MetaData.PathInSchema[0] == "value"; has != want {
			t.Errorf("column %v has encodings %v", c.MetaData.PathInSchema, c.MetaData.Encoding)
		}
	}
}

// A large flush estimates, which overlooks the runs in a slow counter, and aligns only timestamps that series share.
func TestCompactionTriesTheEncodings(t *testing.T) {
	rnd, s := seed.Rand(t), &series.Samples{}
	at, v := int64(start), 1e6
	for range 5760 {
		at += 15_000 + 50*rnd.Int64N(3)
		v++
		s.AppendFloat(at, v, 0)
	}
	all := []one{{labels.FromStrings("__name__", "scrapes_total"), s}}
	if n := encodings(t, write(t, LevelOptions(2), all)); n[true] > 0 {
		t.Errorf("%d pages in BYTE_STREAM_SPLIT, in a file that Spark's default reader could read otherwise", n[true])
	}
	noisy := &series.Samples{} // The estimate favours BYTE_STREAM_SPLIT for it.
	for _, at := range s.Times {
		noisy.AppendFloat(at, 1+rnd.Float64(), 0)
	}
	all = sorted(append(all, one{labels.FromStrings("__name__", "load"), noisy}))
	for _, iceberg := range []bool{false, true} {
		slowCounter := func(level int) Group {
			o := LevelOptions(level)
			o.Iceberg, o.RowGroupRows = iceberg, s.Len()
			f := write(t, o, all)
			checkAll(t, f, all)
			return f.open(t).own.whole.Groups[1]
		}
		flushed := slowCounter(0)
		for level := 1; level <= 3; level++ {
			compacted := slowCounter(level)
			for _, column := range []int{pageTime, pageValue} {
				if got, before := compacted.Pages[column].Size, flushed.Pages[column].Size; got > before*9/10 {
					t.Errorf("level %d, Iceberg %v: %s takes %d bytes, and %d in a flush", level, iceberg, samples.name(column), got, before)
				}
			}
		}
	}
}
