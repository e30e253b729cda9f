package head

import (
	"errors"
	"fmt"
	"math"
	"reflect"
	"slices"
	"testing"

	"github.com/prometheus/prometheus/model/labels"
	"github.com/prometheus/prometheus/tsdb/chunks"
	"github.com/prometheus/prometheus/tsdb/record"

	"herringbone/internal/seed"
	"herringbone/storage/series"
)

// The origins have different references for the same series, and overwrite each other's samples. For origin 0, only the order of
// the frames decides which value remains.
func TestParallelReplayEqualsSequential(t *testing.T) {
	const seriesCount, origins = 4 * seriesPerRun, 3
	rng, w := seed.Rand(t), NewRecordWriter()
	var frames [][]byte
	var numbers [origins]uint64
	add := func(origin int, w *RecordWriter) {
		numbers[origin]++
		frames = append(frames, slices.Clone(w.Frame(FrameHeader{Origin: uint64(origin), Number: numbers[origin], Layer: uint16(rng.IntN(3))})))
	}
	for origin := range origins {
		var refs []record.RefSeries
		for ref, id := range rng.Perm(seriesCount) {
			refs = append(refs, record.RefSeries{Ref: chunks.HeadSeriesRef(ref), Labels: labels.FromStrings("__name__", fmt.Sprint("m", id))})
		}
		for some := range slices.Chunk(refs, 100) {
			add(origin, NewDefinitions().WriteRefs("a", some))
			add(origin, NewDefinitions().WriteRefs("a", some))
		}
	}
	for i := range 100 {
		samples := make([]record.RefSample, 300)
		for j := range samples { // Some have no definition.
			samples[j] = record.RefSample{Ref: chunks.HeadSeriesRef(rng.IntN(seriesCount + 10)), T: rng.Int64N(10), V: rng.Float64()}
		}
		w.Begin("a")
		w.Floats(samples, i%4 == 0)
		if i%40 == 0 { // This ends a batch.
			w.Metadata(1, []series.Metadata{{Metric: "m", Help: string(make([]byte, replayBatchBytes))}})
		}
		add(rng.IntN(origins), w)
	}
	scan := func(apply func([]byte) error) (err error) {
		for _, frame := range frames {
			err = errors.Join(err, apply(frame))
		}
		return err
	}
	result := func(replay func(*RecordReader) error) map[string]any {
		g := NewGeneration(NewRegistry(series.DefaultLimits()))
		r, metadata := NewRecordReader(g, 0), 0
		r.Metadata = func(series.Tenant, []series.Metadata, int64) { metadata++ }
		if err := replay(r); err != nil {
			t.Fatal(err)
		}
		state := map[string]any{"counts": fmt.Sprint(r.Counts()), "positions": r.Positions(1), "metadata": metadata, "series": len(g.Tenant("a").All())}
		for _, s := range g.Tenant("a").All() {
			var samples series.Samples
			s.Read(&samples, math.MinInt64, math.MaxInt64)
			state[s.Labels().String()] = plainly(&samples)
		}
		return state
	}
	want := result(func(r *RecordReader) error { return errors.Join(scan(r.Definitions), scan(r.Samples)) })
	for cores := 1; cores <= 3; cores++ {
		got := result(func(r *RecordReader) error {
			p := NewReplay(r, cores)
			return errors.Join(p.Definitions(scan), p.Samples(scan))
		})
		for key := range want {
			if !reflect.DeepEqual(got[key], want[key]) {
				t.Fatalf("%d cores: %s is %v, want %v", cores, key, got[key], want[key])
			}
		}
	}
}
