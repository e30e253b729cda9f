package head

import (
	"maps"
	"math"
	"reflect"
	"slices"
	"testing"

	"github.com/prometheus/prometheus/model/histogram"
	promlabels "github.com/prometheus/prometheus/model/labels"
	"github.com/prometheus/prometheus/model/value"
	"github.com/prometheus/prometheus/tsdb/record"

	"herringbone/internal/seed"
	"herringbone/storage/series"
)

// TestPace reads back what series have whose samples come at a steady pace, with gaps, at any
// times, or twice, newest first too. Steady ones take no memory for their times.
func TestPace(t *testing.T) {
	rng := seed.Rand(t)
	const step = 15_000
	paces := map[string]func(before int64) int64{
		"steady": func(before int64) int64 { return before + step },
		"gaps": func(before int64) int64 {
			return before + step*[]int64{1, 1, 1, 2, math.MaxUint32 / step, math.MaxUint32/step + 1}[rng.IntN(6)]
		},
		"jittered":     func(before int64) int64 { return before + step + rng.Int64N(5) },
		"slow":         func(before int64) int64 { return before + math.MaxUint16 + rng.Int64N(30)/29*(2*rng.Int64N(2)-1) },
		"minutes":      func(before int64) int64 { return before + 20*step + rng.Int64N(50)/49 },
		"any":          func(before int64) int64 { return before - step + rng.Int64N(3*step) },
		"twice":        func(before int64) int64 { return before + step*rng.Int64N(2) },
		"newest first": func(before int64) int64 { return before - step },
		"back": func(before int64) int64 {
			return before - step*[]int64{1, 1, 1, 2, math.MaxInt32/step + 1, math.MaxUint32 / step, math.MaxUint32/step + 1}[rng.IntN(7)]
		},
	}
	for _, name := range slices.Sorted(maps.Keys(paces)) {
		next := paces[name]
		t.Run(name, func(t *testing.T) {
			for range 200 {
				g := NewGeneration(NewRegistry(series.DefaultLimits()))
				m := g.EnsureTenant("a")
				known := m.Known().Ensure(promlabels.FromStrings("__name__", "m"), NewScratch(), 0)
				if err := m.Define([]*Series{known}); err != nil {
					t.Fatal(err)
				}
				s, want, at, count := m.Series(known), map[int64]float64{}, rng.Int64N(1<<41), 1+rng.IntN(300)
				var grown int64
				repeat := []int{1, 1, 40, 200}[rng.IntN(4)] // How often each value occurs.
				for i := range count {
					grown += s.MergeLast(series.Histogram{T: at}, float64(i/repeat))
					want[at], at = float64(i/repeat), next(at)
				}
				times := slices.Sorted(maps.Keys(want))
				minT, maxT := times[rng.IntN(len(times))], times[rng.IntN(len(times))]
				if rng.IntN(2) == 0 {
					minT, maxT = times[0], times[len(times)-1]
				}
				var got series.Samples
				Prefetch([]*Chunks{s, s}, minT) // Changes nothing, and waits for no lock.
				s.Read(&got, minT, maxT)
				times = slices.DeleteFunc(times, func(t int64) bool { return t < minT || t > maxT })
				if !slices.Equal(got.Times, times) {
					t.Fatalf("times %v, want %v", got.Times, times)
				}
				for i, at := range got.Times {
					if got.Values[i] != want[at] {
						t.Fatalf("%v at %d, want %v", got.Values[i], at, want[at])
					}
				}
				// Other paces end chunks early.
				if most := int64(count)*2 + 2*minUnits*unitBytes; name == "steady" && grown > most {
					t.Fatalf("%d samples take %d bytes, want at most %d", count, grown, most)
				}
			}
		})
	}
}

// A constant chunk must not absorb a value that is equal to its own but has other bits.
func TestConstantChunksCompareBits(t *testing.T) {
	for _, pair := range [][2]float64{{0, math.Copysign(0, -1)}, {math.NaN(), math.Float64frombits(value.StaleNaN)}} {
		const count = 200
		for odd := range count {
			m, want := oneSeries(t), slices.Repeat(pair[:1], count)
			want[odd] = pair[1]
			for i, v := range want {
				m.MergeLast(series.Histogram{T: int64(i)}, v)
			}
			var got series.Samples
			m.Read(&got, 0, count)
			if !slices.EqualFunc(got.Values, want, func(a, b float64) bool { return math.Float64bits(a) == math.Float64bits(b) }) {
				t.Fatalf("got %v, want %v", got.Values, want)
			}
		}
	}
}

func oneSeries(t *testing.T) *Chunks {
	t.Helper()
	known := NewRegistry(series.Limits{})
	m := NewGeneration(known).EnsureTenant(series.DefaultTenant)
	s := known.EnsureTenant(series.DefaultTenant).Ensure(promlabels.FromStrings("__name__", "m"), NewScratch(), 0)
	if err := m.Define([]*Series{s}); err != nil {
		t.Fatal(err)
	}
	return m.Series(s)
}

// write is one write, with the layer that it had at last.
type write struct {
	layer  uint16
	sample record.RefSample
	h      *histogram.Histogram
}

func (w write) mergeInto(m *Chunks) (next uint16) {
	_, next = w.merge(m)
	return next
}

func (w write) merge(m *Chunks) (grown int64, next uint16) {
	if w.h != nil {
		grown, next, _ = m.MergeHistograms([]series.Histogram{{T: w.sample.T, H: w.h}}, w.layer)
		return grown, next
	}
	grown, next, _ = m.MergeFloats([]record.RefSample{w.sample}, w.layer)
	return grown, next
}

// isAt reports whether a sample that was read is the one that was written.
func (w write) isAt(s *series.Samples, i int) bool {
	if h := s.HistogramAt(i); h != nil || w.h != nil {
		return h != nil && w.h != nil && h.H.Equals(w.h)
	}
	return math.Float64bits(s.Values[i]) == math.Float64bits(w.sample.V)
}

// Nodes that get the same writes in any order, some of them twice, have the same samples;
// and of two writes one after the other the later one is seen.
func TestMergedInAnyOrder(t *testing.T) {
	rnd := seed.Rand(t)
	for range 300 {
		first := oneSeries(t)
		var writes []write
		last := map[int64]write{}
		for range 1 + rnd.IntN(60) {
			w := write{sample: record.RefSample{T: int64(rnd.IntN(25)), V: float64(rnd.IntN(4))}}
			switch rnd.IntN(8) {
			case 0:
				w.sample.V = math.Float64frombits(value.StaleNaN)
			case 1:
				w.h = &histogram.Histogram{Count: uint64(rnd.IntN(3))}
			}
			for { // As whoever writes does.
				writes = append(writes, w)
				next := w.mergeInto(first)
				if next == 0 {
					break
				}
				w.layer = next
			}
			if _, has := last[w.sample.T]; !has || w.h != nil || !value.IsStaleNaN(w.sample.V) {
				last[w.sample.T] = w
			}
		}
		var want, got series.Samples
		first.Read(&want, math.MinInt64, math.MaxInt64)
		for i, at := range want.Times {
			if w := last[at]; !w.isAt(&want, i) {
				t.Fatalf("at %d: %v %+v, last written %+v", at, want.Values[i], want.HistogramAt(i), w)
			}
		}
		if want.Len() != len(last) {
			t.Fatalf("%d samples of %d times", want.Len(), len(last))
		}
		other := oneSeries(t)
		for _, i := range append(rnd.Perm(len(writes)), rnd.IntN(len(writes))) {
			writes[i].mergeInto(other)
		}
		other.Read(&got, math.MinInt64, math.MaxInt64)
		if !reflect.DeepEqual(plainly(&got), plainly(&want)) {
			t.Fatalf("in another order\n%v\nnot\n%v\nof %+v", plainly(&got), plainly(&want), writes)
		}
	}
}

// Runs of samples arrive forwards, backwards and shuffled, and overlap, repeat and overwrite each other. The series must
// agree with a map about which timestamps it has, and must store each of them once.
func TestSearchAgainstModel(t *testing.T) {
	rng := seed.Rand(t)
	for range 300 {
		m, model := oneSeries(t), map[int64]write{}
		unit := []int64{1, 15_000, math.MaxUint32 / 40}[rng.IntN(3)] // With the last one, chunks end early.
		for range 1 + rng.IntN(12) {
			at, step := rng.Int64N(1000)-500, (1+rng.Int64N(3))*[]int64{1, 1, -1}[rng.IntN(3)]
			shuffled, histograms, values := rng.IntN(4) == 0, rng.IntN(5) == 0, []int{1, 2, 1 << 30}[rng.IntN(3)]
			for range rng.IntN(300) {
				if at += step + rng.Int64N(20)/19; shuffled {
					at = rng.Int64N(1000) - 500
				}
				w := write{sample: record.RefSample{T: unit * at, V: float64(rng.IntN(values))}}
				if histograms {
					w.h = &histogram.Histogram{Count: uint64(w.sample.V)}
				}
				old, exists := model[w.sample.T]
				replaces := exists && (old.sample.V != w.sample.V || (old.h == nil) != (w.h == nil))
				if w.layer = w.mergeInto(m); w.layer > 0 != replaces {
					t.Fatalf("writing %+v returned layer %d; the model has %+v (%v)", w, w.layer, old, exists)
				}
				if replaces {
					w.mergeInto(m)
				}
				model[w.sample.T] = w
			}
		}
		var got series.Samples
		m.Read(&got, math.MinInt64, math.MaxInt64)
		if want := slices.Sorted(maps.Keys(model)); !slices.Equal(got.Times, want) {
			t.Fatalf("timestamps are %v, want %v", got.Times, want)
		}
		for i, at := range got.Times {
			if !model[at].isAt(&got, i) {
				t.Fatalf("got %v at %d, want %+v", got.Values[i], at, model[at])
			}
		}
	}
}

// In any order of arrival, every sample is found again, and the index stays small and cheap to insert into.
func TestIndexIsBounded(t *testing.T) {
	const count = 50_000
	for name, times := range arrivalOrders(count) {
		m, written := oneSeries(t), map[int64]bool{}
		for _, at := range slices.Concat(times, times) {
			if _, _, repeated := m.MergeFloats([]record.RefSample{{T: at, V: float64(at)}}, 0); repeated != written[at] {
				t.Fatalf("%s: repeated is %v at %d", name, repeated, at)
			}
			written[at] = true
		}
		limit, ranges, leaves := count/4, 0, m.rare.index.leaves
		if name == "random" || name == "interleaved" {
			limit = count
		}
		for _, leaf := range leaves {
			if ranges += len(leaf); len(leaf) > 512 {
				t.Errorf("%s: a leaf has %d ranges", name, len(leaf))
			}
		}
		if ranges > limit || len(leaves) > 2000 {
			t.Errorf("%s: the index has %d ranges in %d leaves", name, ranges, len(leaves))
		}
	}
}

func plainly(s *series.Samples) (all [][3]uint64) {
	for i, at := range s.Times {
		one := [3]uint64{uint64(at), math.Float64bits(s.Values[i])}
		if h := s.HistogramAt(i); h != nil {
			one[2] = 1 + h.H.Count
		}
		all = append(all, one)
	}
	return all
}

// Samples that arrive in order need no index, and neither does a retry of the last one.
func TestMergeInOrder(t *testing.T) {
	m := oneSeries(t)
	for at := range int64(200) {
		if _, next, _ := m.MergeFloats([]record.RefSample{{T: at, V: 1}}, 0); next != 0 {
			t.Fatalf("at %d: layer %d", at, next)
		}
	}
	if grown, next, _ := m.MergeFloats([]record.RefSample{{T: 199, V: 1}}, 0); grown != 0 || next != 0 || m.rare != nil {
		t.Errorf("a sample written twice takes %d bytes, layer %d", grown, next)
	}
	if grown, _, _ := m.MergeFloats([]record.RefSample{{T: 7, V: 1}}, 0); grown == 0 {
		t.Error("the memory of the index is not counted")
	}
}

// A time that is written to again and again keeps its latest value, takes no more memory than one
// that was written to twice, and no more time: the test would not end.
func TestWrittenToAgainAndAgain(t *testing.T) {
	for name, written := range map[string]func(i int) write{
		"floats": func(i int) write { return write{sample: record.RefSample{T: 5, V: float64(i % 1000)}} },
		"histograms": func(i int) write {
			return write{sample: record.RefSample{T: 5}, h: &histogram.Histogram{Count: uint64(i % 1000)}}
		},
		"both": func(i int) write {
			if w := (write{sample: record.RefSample{T: 5, V: float64(i)}}); i%2 == 0 {
				return w
			}
			return write{sample: record.RefSample{T: 5}, h: &histogram.Histogram{Count: uint64(i)}}
		},
	} {
		m, second := oneSeries(t), int64(0)
		m.MergeFloats([]record.RefSample{{T: 4}, {T: 6}}, 0)
		held := int64(0)
		for i := range MaxLayer + 1 {
			w := written(i)
			grown, next := w.merge(m)
			if held += grown; next > 0 {
				w.layer = next
				grown, next = w.merge(m)
				held += grown
			}
			if int(w.layer) != i || next != 0 {
				t.Fatalf("%s: write %d has the layer %d, and is to have %d", name, i, w.layer, next)
			}
			switch {
			case i == 1:
				second = held
			case i > 1 && held > second+1000:
				t.Fatalf("%s: after %d writes %d bytes, after two %d", name, i, held, second)
			}
		}
		var got series.Samples
		m.Read(&got, 0, 10)
		if want := written(MaxLayer); got.Len() != 3 || !want.isAt(&got, 1) {
			t.Errorf("%s: %+v, last written %+v", name, got, want)
		}
		if next := (write{sample: record.RefSample{T: 5, V: -1}}).mergeInto(m); next != MaxLayer+1 {
			t.Errorf("%s: above the highest layer is %d", name, next)
		}
	}
}

// Logs can have layers above the highest one that is written now. Their order counts, too.
func TestMergedAboveTheHighestLayer(t *testing.T) {
	m := oneSeries(t)
	for _, layer := range []uint16{MaxLayer + 2, math.MaxUint16, MaxLayer, 0, MaxLayer + 1} {
		write{layer: layer, sample: record.RefSample{T: 1, V: float64(layer)}}.mergeInto(m)
	}
	var got series.Samples
	if m.Read(&got, 0, 10); got.Len() != 1 || got.Values[0] != math.MaxUint16 {
		t.Errorf("%+v", got)
	}
	if next := (write{layer: MaxLayer + 1, sample: record.RefSample{T: 1, V: 1}}).mergeInto(m); next <= MaxLayer {
		t.Errorf("it can be replaced in layer %d", next)
	}
}

// In a log without layers the last sample of a time is seen, however often it was written to, be they
// floats or histograms, but for staleness markers behind other values.
func TestMergeLast(t *testing.T) {
	m, stale := oneSeries(t), math.Float64frombits(value.StaleNaN)
	for i := range math.MaxUint16 + 11 {
		if i%2 == 0 {
			m.MergeLast(series.Histogram{T: 1}, float64(i))
		} else {
			m.MergeLast(series.Histogram{T: 1, H: &histogram.Histogram{Count: uint64(i)}}, 0)
		}
	}
	m.MergeLast(series.Histogram{T: 1}, stale)
	m.MergeLast(series.Histogram{T: 2}, stale)
	m.MergeLast(series.Histogram{T: 2}, 9)
	m.MergeLast(series.Histogram{T: 2}, 7)
	var got series.Samples
	m.Read(&got, 0, 10)
	if h := got.HistogramAt(0); got.Len() != 2 || h == nil || h.H.Count != math.MaxUint16+10 || got.HistogramAt(1) != nil || got.Values[1] != 7 {
		t.Errorf("%+v", plainly(&got))
	}
}

// What Continuous says without a look at the samples is true of them, in whatever order they came.
func TestContinuous(t *testing.T) {
	rng := seed.Rand(t)
	proven := 0
	for range 2000 {
		m := oneSeries(t)
		for range 1 + rng.IntN(40) {
			w := write{sample: record.RefSample{T: rng.Int64N(60), V: float64(rng.IntN(2))}}
			if rng.IntN(200) == 0 {
				w.sample.V = math.Float64frombits(value.StaleNaN)
			}
			if next := w.mergeInto(m); next > 0 {
				w.layer = next
				w.mergeInto(m)
			}
		}
		var got series.Samples
		m.Read(&got, math.MinInt64, math.MaxInt64)
		gap, marked := int64(0), slices.ContainsFunc(got.Values, value.IsStaleNaN)
		for i, at := range got.Times[1:] {
			gap = max(gap, at-got.Times[i])
		}
		asked := rng.Int64N(60)
		minT, maxT, ok := m.Continuous(asked)
		if ok && (marked || gap > asked || minT != got.Times[0] || maxT != got.Times[got.Len()-1]) {
			t.Fatalf("samples at %v (markers: %v) have one in any %d ms from %d to %d", got.Times, marked, asked, minT, maxT)
		}
		if ok {
			proven++
		}
	}
	if proven < 100 {
		t.Errorf("it is known of %d series", proven)
	}
	m := oneSeries(t)
	for at := range int64(100) {
		write{sample: record.RefSample{T: 15_000 * at}}.mergeInto(m)
	}
	if _, _, ok := m.Continuous(15_000); !ok {
		t.Error("it is not known of a steady series")
	}
}

// Samples that all replace others are seen at once in the layer of Above.
func TestAbove(t *testing.T) {
	m := oneSeries(t)
	batch := []record.RefSample{{T: 1, V: 1}, {T: 2, V: 2}}
	if layer := m.Above(batch); layer != 0 {
		t.Errorf("layer %d where there is nothing", layer)
	}
	m.MergeFloats(batch, 0)
	if layer := m.Above(batch); layer != 0 {
		t.Errorf("layer %d for the same samples", layer)
	}
	for want := uint16(1); want < 4; want++ {
		batch[0].V, batch[1].V = batch[0].V-1, batch[1].V-1
		layer := m.Above(batch)
		if _, next, _ := m.MergeFloats(batch, layer); layer != want || next != 0 {
			t.Errorf("write %d has the layer %d, and is to have %d", want, layer, next)
		}
	}
	if layer := m.Above([]record.RefSample{{T: 2, V: 9}, {T: 3, V: 9}}); layer != 0 {
		t.Errorf("layer %d with a new sample", layer)
	}
}

// Lists of histograms are searched linearly, so they must stay short, in whatever order the samples arrive.
func TestHistogramListsAreShort(t *testing.T) {
	const count = 1000
	m, order := oneSeries(t), seed.Rand(t).Perm(count)
	for round := range 2 {
		for _, at := range order {
			_, _, repeated := m.MergeHistograms([]series.Histogram{{T: int64(at), H: &histogram.Histogram{}}}, 0)
			if repeated != (round == 1) {
				t.Fatalf("round %d, timestamp %d: repeated is %v", round, at, repeated)
			}
		}
	}
	for _, l := range m.rare.histograms {
		if len(l.list) > maxHistograms {
			t.Errorf("a list has %d histograms", len(l.list))
		}
	}
	var got series.Samples
	if m.Read(&got, 0, count); got.Len() != count || !slices.IsSorted(got.Times) {
		t.Errorf("read %d of %d histograms, sorted: %v", got.Len(), count, slices.IsSorted(got.Times))
	}
}
