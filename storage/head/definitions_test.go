package head

import (
	"fmt"
	"runtime"
	"slices"
	"strings"
	"testing"

	"github.com/prometheus/prometheus/model/labels"
	"github.com/prometheus/prometheus/tsdb/chunks"
	"github.com/prometheus/prometheus/tsdb/record"

	"herringbone/storage/series"
)

func definitionsOf(count, valueBytes int) (refs []record.RefSeries) {
	for i := range count {
		ls := labels.FromStrings("__name__", "m", "id", fmt.Sprint(strings.Repeat("x", valueBytes), i))
		refs = append(refs, record.RefSeries{Ref: chunks.HeadSeriesRef(i), Labels: ls})
	}
	return refs
}

func allocatedBy(f func()) int {
	var before, after runtime.MemStats
	runtime.ReadMemStats(&before)
	f()
	runtime.ReadMemStats(&after)
	return int(after.TotalAlloc - before.TotalAlloc)
}

// Two segments define the same series, each twice.
func TestReplayAllocatesLabelsOnce(t *testing.T) {
	const count, valueBytes = 10_000, 1000
	refs := definitionsOf(count, valueBytes)
	var frames [][]byte
	for some := range slices.Chunk(refs, 100) {
		frame := NewDefinitions().WriteRefs("a", some).Frame(FrameHeader{Origin: 1})
		frames = append(frames, frame, frame)
	}
	registry := NewRegistry(series.DefaultLimits())
	for segment, maxBytesPerSeries := range []int{2 * valueBytes, valueBytes / 4} {
		g := NewGeneration(registry)
		r := NewRecordReader(g, 0)
		allocated := allocatedBy(func() {
			for _, frame := range frames {
				if err := r.Definitions(frame); err != nil {
					t.Fatal(err)
				}
			}
		})
		if allocated/count > maxBytesPerSeries {
			t.Errorf("segment %d allocated %d bytes per series, want at most %d", segment, allocated/count, maxBytesPerSeries)
		}
		sameLabels := func(got *Chunks, want record.RefSeries) bool { return labels.Equal(got.Labels(), want.Labels) }
		if !slices.EqualFunc(g.Tenant("a").All(), refs, sameLabels) {
			t.Errorf("segment %d has other series than were defined", segment)
		}
	}
}

func TestTruncatedDefinitionIsRejected(t *testing.T) {
	var enc record.Encoder
	rec := enc.Series(definitionsOf(1, 3), nil)
	for end := 2; end < len(rec); end++ {
		registry := NewRegistry(series.DefaultLimits())
		err := NewRecordReader(NewGeneration(registry), 0).Origin(1).define("a", rec[:end])
		if err == nil || registry.Len() != 0 {
			t.Errorf("%d of %d bytes: got %d series and the error %v", end, len(rec), registry.Len(), err)
		}
	}
}

// Two generations are live during a flush, so these bytes count twice towards the peak memory.
func TestGenerationBytesPerSeries(t *testing.T) {
	const count, maxBytesPerSeries = 50_000, 88
	registry, scratch := NewRegistry(series.DefaultLimits()), NewScratch()
	var known []*Series
	for i := range count {
		known = append(known, registry.EnsureTenant("a").Ensure(labels.FromStrings("__name__", fmt.Sprint("m", i)), scratch, 0))
	}
	before := heap()
	m := NewGeneration(registry).EnsureTenant("a")
	for some := range slices.Chunk(known, 2000) {
		if err := m.Define(some); err != nil {
			t.Fatal(err)
		}
	}
	if took := (heap() - before) / count; took > maxBytesPerSeries {
		t.Errorf("a series without samples takes %d bytes, want at most %d", took, maxBytesPerSeries)
	}
	for _, s := range known {
		ms := m.Series(s)
		ms.note(kindHistogram | kindStart)
		if want := MetricGroup(s.Labels.Get("__name__")); ms.MetricGroup() != want || ms.Announced() {
			t.Fatalf("%v has the flags %b, want only the group %b and its kinds", s.Labels, ms.flags.Load(), want)
		}
	}
}
