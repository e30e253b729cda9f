package queryable

import (
	"bytes"
	"math"
	"math/rand/v2"
	"testing"

	"github.com/prometheus/prometheus/model/histogram"
	"github.com/prometheus/prometheus/model/labels"
	"github.com/prometheus/prometheus/model/value"
	"github.com/prometheus/prometheus/storage"

	"herringbone/internal/seed"
	"herringbone/storage/series"
	"herringbone/storage/series/seriestest"
)

// randomSamples returns samples whose distances change by amounts at the limits of each width, with values of every kind.
func randomSamples(rng *rand.Rand, n int) []series.Sample {
	special := []float64{0, math.Copysign(0, -1), math.Inf(1), math.NaN(), math.Float64frombits(value.StaleNaN), math.Float64frombits(1), math.Float64frombits(1<<63 | 1)}
	list := make([]series.Sample, n)
	at, distance, v := rng.Int64N(1<<30)-1<<29, int64(1<<21), 0.0
	for i := range list {
		if rng.IntN(2) == 0 {
			change := []int64{1, 1 << 13, 1 << 16, 1 << 19, 1 << 22}[rng.IntN(5)] + rng.Int64N(3) - 1
			if change < distance && rng.IntN(2) == 0 {
				change = -change
			}
			distance += change
		}
		switch rng.IntN(6) {
		case 0:
			v = special[rng.IntN(len(special))]
		case 1:
			v = float64(rng.IntN(1000))
		case 2, 3:
			v = math.Float64frombits(math.Float64bits(v) ^ rng.Uint64()>>rng.IntN(64)<<rng.IntN(64))
		}
		at += distance
		list[i] = series.Sample{T: at, V: v}
	}
	return list
}

// Each series gets the chunks that Prometheus' encoder makes of it, whichever encoder the previous one needed.
func TestChunksAreThoseOfPrometheus(t *testing.T) {
	rng := seed.Rand(t)
	m, b := &seriestest.Memory{}, &series.Batch{}
	for i := range 200 {
		samples := randomSamples(rng, []int{1, 2, 3, 119, 120, 121, 240, 1 + rng.IntN(500)}[i%8])
		e := series.Entry{Key: series.AppendKey(nil, labels.FromStrings("__name__", "m", "i", string(rune('a'+i)))), Samples: int32(len(samples))}
		switch rng.IntN(8) {
		case 0:
			last := &samples[len(samples)-1]
			last.Start = last.T - 1
		case 1:
			e.Histograms = 1
			b.Histograms = append(b.Histograms, series.Histogram{T: samples[0].T + 1, H: &histogram.Histogram{Count: 1, ZeroCount: 1}})
		}
		b.Entries, b.Samples = append(b.Entries, e), append(b.Samples, samples...)
	}
	if _, err := m.Append(t.Context(), series.DefaultTenant, b); err != nil {
		t.Fatal(err)
	}
	q := New(m, series.DefaultTenant, 0)
	for _, r := range []series.TimeRange{{MinT: -1 << 50, MaxT: 1 << 50}, {MinT: 0, MaxT: 1 << 29}} {
		for _, function := range []string{"", StartTimes} {
			compareChunks(t, q, &storage.SelectHints{Start: r.MinT, End: r.MaxT, Func: function})
		}
	}
}

func compareChunks(t *testing.T, q *Queryable, hints *storage.SelectHints) {
	t.Helper()
	all := labels.MustNewMatcher(labels.MatchEqual, "__name__", "m")
	ours, theirs := &chunkQuerier{q.querier(hints.Start, hints.End)}, q.querier(hints.Start, hints.End)
	defer ours.Close()
	defer theirs.Close()
	got, want := ours.Select(t.Context(), true, hints, all), theirs.Select(t.Context(), true, hints, all)
	compared := 0
	for want.Next() {
		if !got.Next() || !labels.Equal(got.At().Labels(), want.At().Labels()) {
			t.Fatalf("%v is missing: %v", want.At().Labels(), got.Err())
		}
		samples := want.At().Iterator(nil).(*iterator)
		samples.plain = hints.Func != StartTimes
		wantChunks, err := storage.ExpandChunks(encodeAnyKind(samples, nil))
		if err != nil {
			t.Fatal(err)
		}
		gotChunks, err := storage.ExpandChunks(got.At().Iterator(nil))
		if err != nil || len(gotChunks) != len(wantChunks) {
			t.Fatalf("%v: %d chunks, want %d: %v", want.At().Labels(), len(gotChunks), len(wantChunks), err)
		}
		for i, w := range wantChunks {
			g := gotChunks[i]
			if g.MinTime != w.MinTime || g.MaxTime != w.MaxTime || g.Chunk.Encoding() != w.Chunk.Encoding() || !bytes.Equal(g.Chunk.Bytes(), w.Chunk.Bytes()) {
				t.Fatalf("%v, chunk %d:\n got %d to %d, %x\nwant %d to %d, %x", want.At().Labels(), i, g.MinTime, g.MaxTime, g.Chunk.Bytes(), w.MinTime, w.MaxTime, w.Chunk.Bytes())
			}
			compared++
		}
	}
	if got.Next() || got.Err() != nil || want.Err() != nil || compared == 0 {
		t.Fatalf("%d chunks were compared: %v, %v", compared, got.Err(), want.Err())
	}
}
