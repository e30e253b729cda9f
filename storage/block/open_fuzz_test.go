package block

import (
	"bytes"
	"context"
	"encoding/binary"
	"hash/crc32"
	"math/rand/v2"
	"testing"

	"github.com/prometheus/prometheus/model/labels"

	"herringbone/storage/aggregate"
	"herringbone/storage/block/encoding"
	"herringbone/storage/series"
)

// FuzzOpen opens bytes whose tail checksum is right, whatever they are, and
// reads all of them: nothing may panic or take memory out of proportion.
func FuzzOpen(f *testing.F) {
	whole := small(f)
	f.Add(whole.bytes, whole.meta.Tail)
	empty := write(f, Options{}, nil)
	f.Add(empty.bytes, empty.meta.Tail)
	f.Fuzz(func(t *testing.T, b []byte, tail int64) {
		if tail < 0 || tail > int64(len(b)) {
			return
		}
		r, err := Open(bytes.NewReader(b), int64(len(b)), "x", tail, crc32.Checksum(b[tail:], encoding.Castagnoli))
		if err != nil {
			return
		}
		readEverything(r)
	})
}

// FuzzOpenAggregates is FuzzOpen for the other form.
func FuzzOpenAggregates(f *testing.F) {
	whole := writeAggregates(f, Options{PageRows: 3}, aggregated(rand.New(rand.NewPCG(1, 2)), 2))
	f.Add(whole.bytes, whole.meta.Tail)
	f.Fuzz(func(t *testing.T, b []byte, tail int64) {
		if tail < 0 || tail > int64(len(b)) {
			return
		}
		r, err := OpenAggregates(bytes.NewReader(b), int64(len(b)), "x", tail, crc32.Checksum(b[tail:], encoding.Castagnoli))
		if err != nil {
			return
		}
		_, _ = r.Layout(context.Background())
		_, _ = r.Metrics(context.Background())
		if r.own.rows < 1<<20 {
			_ = r.Each(context.Background(), func(labels.Labels, *aggregate.Buckets) error { return nil })
		}
	})
}

// FuzzIndex is FuzzOpen behind the compression, which a fuzzer does not find its
// way through.
func FuzzIndex(f *testing.F) {
	whole := small(f)
	z := encoding.TakeInflater()
	blob := whole.bytes[whole.meta.Tail:] // Magic, version, codec, two lengths, the body; see FORMAT.md.
	raw, size := binary.LittleEndian.Uint64(blob[6:]), binary.LittleEndian.Uint64(blob[14:])
	body, err := z.Inflate(nil, blob[22:22+size], int(raw))
	if err != nil {
		f.Fatal(err)
	}
	f.Add(body, whole.bytes[:whole.meta.Tail])
	f.Fuzz(func(t *testing.T, body, pages []byte) {
		blob := append([]byte(samples.Magic), 2, 0)
		blob = binary.LittleEndian.AppendUint64(blob, uint64(len(body)))
		blob = binary.LittleEndian.AppendUint64(blob, uint64(len(body)))
		blob = append(blob, body...)
		blob = binary.LittleEndian.AppendUint32(blob, crc32.Checksum(blob, encoding.Castagnoli))
		parsed, err := parse(&samples, blob, int64(len(pages)), z)
		if err != nil {
			return
		}
		x := parsed.whole
		for g := range x.Groups {
			for kind := range x.Groups[g].Pages {
				p := &x.Groups[g].Pages[kind]
				p.Crc = crc32.Checksum(pages[p.Offset:p.Offset+int64(p.Size)], encoding.Castagnoli)
			}
		}
		r := OpenCached(bytes.NewReader(pages), footerEnd, "x", 0, 0, nil, nil)
		r.own = parsed
		readEverything(r)
	})
}

// small is a file with every column in use: the fuzzer is slow with long ones.
func small(f *testing.F) written {
	s := floats(1, 2, 3, 4)
	s.AppendFloat(5, 6, 1)
	h := oddHistograms()[0]
	h.T = 7
	s.AppendHistogram(h)
	return write(f, Options{Labels: []string{"id"}, PageRows: 3}, []one{
		{labels.FromStrings("__name__", "a", "id", "1"), floats(1, 1)},
		{labels.FromStrings("__name__", "b", "foo", "x"), s},
	})
}

func readEverything(r *Reader) {
	ctx := context.Background()
	_, _ = labelNames(ctx, r, query(nil, minTime, maxTime))
	_, _ = labelValues(ctx, r, "id", query([]*labels.Matcher{labels.MustNewMatcher(labels.MatchRegexp, "foo", ".*x")}, minTime, maxTime))
	_ = r.Verify(ctx)
	if has, _ := r.Summary(ctx); has.Rows < 1<<20 {
		_, _ = r.Metrics(context.Background())
	}
	rows := 0
	_ = r.Each(context.Background(), func(_ labels.Labels, s *series.Samples) error {
		if rows += s.Len(); rows > 1<<20 {
			return series.ErrLimit // A few bytes may stand for many rows, in time.
		}
		return nil
	})
}
