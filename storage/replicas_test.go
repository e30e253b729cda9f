package storage

import (
	"cmp"
	"context"
	"errors"
	"log/slog"
	"math"
	"path/filepath"
	"slices"
	"syscall"
	"testing"
	"time"

	"github.com/prometheus/client_golang/prometheus"
	promlabels "github.com/prometheus/prometheus/model/labels"
	"github.com/prometheus/prometheus/tsdb/record"

	"herringbone/internal/fsys"
	"herringbone/internal/fsys/fsystest"
	"herringbone/storage/bucket"
	"herringbone/storage/catalog"
	"herringbone/storage/catalog/catalogtest"
	"herringbone/storage/head"
	"herringbone/storage/series"
)

// prompt are other nodes that take everything at once. It is the origin of this one.
type prompt struct {
	Nobody
	origin uint64
}

func (p prompt) Origin() uint64 { return p.origin }

// replica opens a node whose frames have an origin. A second one of the same directory is the
// first after a crash.
func replica(t *testing.T, fs fsys.FS, dir string, origin uint64) *Store {
	t.Helper()
	return reopened(t, fs, dir, func(o *Options) { o.Peers, o.Shard = prompt{origin: origin}, 0 })
}

// alone is replica for a node without others.
func alone(t *testing.T, fs fsys.FS, dir string) *Store {
	t.Helper()
	return reopened(t, fs, dir, func(*Options) {})
}

func reopened(t *testing.T, fs fsys.FS, dir string, change func(*Options)) *Store {
	t.Helper()
	b, err := bucket.Dir(fsys.OS, filepath.Join(dir, "objects"))
	if err != nil {
		t.Fatal(err)
	}
	c, err := catalog.OpenSQLite(t.Context(), catalogtest.In(t, dir), catalog.DefaultOptions(), nil)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() {
		if err := c.Close(); err != nil {
			t.Error(err)
		}
	})
	o := DefaultOptions()
	o.Dir, o.AppendWait = dir, time.Second
	change(&o)
	in, err := Open(t.Context(), fs, b, c, o, prometheus.NewRegistry(), slog.New(slog.DiscardHandler))
	if err != nil {
		t.Fatal(err)
	}
	if err := in.Replay(t.Context()); err != nil {
		t.Fatal(err)
	}
	return in
}

// writeOne writes a sample of one series, of which seenInMemory returns what queries see.
func writeOne(t *testing.T, in *Store, at int64, v float64) error {
	t.Helper()
	b := samples(1)
	b.Samples[0] = series.Sample{T: at, V: v}
	_, err := in.Append(t.Context(), series.DefaultTenant, b)
	return err
}

func seenInMemory(t *testing.T, in *Store) map[int64]float64 {
	t.Helper()
	view, err := in.View()
	if err != nil {
		t.Fatal(err)
	}
	defer view.Close()
	all := map[int64]float64{}
	for _, g := range view.Generations {
		for _, tenant := range g.Tenants() {
			for _, ms := range tenant.All() {
				var s series.Samples
				ms.Read(&s, math.MinInt64, math.MaxInt64)
				for i, at := range s.Times {
					all[at] = s.Values[i]
				}
			}
		}
	}
	return all
}

// framesOf are a definition of the series of writeOne and a sample in a layer, as another node sends them.
func framesOf(origin uint64, layer uint16, at int64, v float64) [][]byte {
	d := head.NewDefinitions().WriteRefs(series.DefaultTenant, []record.RefSeries{{Labels: promlabels.FromStrings("__name__", "m0")}})
	w := head.NewRecordWriter()
	w.Begin(series.DefaultTenant)
	w.Floats([]record.RefSample{{T: at, V: v}}, false)
	return [][]byte{d.Frame(head.FrameHeader{Origin: origin, Number: 1}), w.Frame(head.FrameHeader{Layer: layer, Origin: origin, Number: 2})}
}

// cutOff are other nodes that have begun another generation, and cannot be reached any more since.
type cutOff struct {
	prompt
	since uint64 // A generation; 0: they can be reached.
}

func (c *cutOff) Ready() error {
	if c.since > 0 {
		return series.ErrNotReady
	}
	return nil
}

func (c *cutOff) Wait(_ context.Context, generation, _ uint64) (series.Placed, error) {
	c.since = generation
	return series.Placed{Generation: generation + 1}, nil
}

// A write that has to be repeated in a later generation is not, where nobody else would get it: the others
// acknowledge writes of that generation, and nothing would tell which is later.
func TestWriteIsNotRepeatedAlone(t *testing.T) {
	others := &cutOff{prompt: prompt{origin: 7}}
	in := reopened(t, fsys.OS, t.TempDir(), func(o *Options) { o.Peers, o.Shard = others, 0 })
	if err := writeOne(t, in, 1000, 1); !errors.Is(err, series.ErrNotReady) {
		t.Errorf("write: %v", err)
	}
	list, err := in.Positions()
	if err != nil || len(list) == 0 {
		t.Fatalf("%v, %v", list, err)
	}
	for _, p := range list {
		if p.Generation > others.since {
			t.Errorf("it is in the log at %+v", p)
		}
	}
}

// A sample in the highest layer, or in one above it that only logs of released versions have, can be
// replaced, also when the log is read again.
func TestWriteAboveTheHighestLayer(t *testing.T) {
	for _, layer := range []uint16{head.MaxLayer, head.MaxLayer + 2, math.MaxUint16} {
		dir := t.TempDir()
		in := replica(t, fsys.OS, dir, 7)
		g, err := in.Generation()
		if err != nil {
			t.Fatal(err)
		}
		if _, err := in.Place(t.Context(), g, framesOf(9, layer, 1000, 100)); err != nil {
			t.Fatal(err)
		}
		in = replica(t, fsys.OS, dir, 8)
		if got := seenInMemory(t, in)[1000]; got != 100 {
			t.Errorf("layer %d: %v after a start", layer, got)
		}
		if g, err = in.Generation(); err != nil {
			t.Fatal(err)
		}
		if _, err := in.Place(t.Context(), g, framesOf(9, layer, 1000, 100)); err != nil {
			t.Fatal(err)
		}
		for v := range 3 {
			if err := writeOne(t, in, 1000, float64(v)); err != nil {
				t.Fatalf("layer %d: %v", layer, err)
			}
			if got := seenInMemory(t, in)[1000]; got != float64(v) {
				t.Errorf("layer %d: %v, written was %d", layer, got, v)
			}
		}
		in = replica(t, fsys.OS, dir, 10)
		if got := seenInMemory(t, in)[1000]; got != 2 {
			t.Errorf("layer %d: %v after another start", layer, got)
		}
		if err := in.Flush(t.Context()); err != nil {
			t.Errorf("layer %d: %v", layer, err)
		}
	}
}

// While a generation takes writes, its frames go to the log: others are told only of those there that
// follow each other.
func TestNothingIsRestoredToTheOpenGeneration(t *testing.T) {
	in := replica(t, fsys.OS, t.TempDir(), 7)
	g, err := in.Generation()
	if err != nil {
		t.Fatal(err)
	}
	frames := framesOf(9, 0, 500, 1)
	if err := in.Restore(g, frames[0]); !errors.Is(err, series.ErrNotReady) {
		t.Errorf("restored: %v", err)
	}
	if _, err := in.Place(t.Context(), g, frames); err != nil {
		t.Fatal(err)
	}
	if told, err := in.Positions(); err != nil || !slices.Equal(told, []series.Position{{Generation: g, Origin: 9, Number: 2}}) {
		t.Errorf("others are told of %v, %v", told, err)
	}
}

// fetching are other nodes of which a read fetches an earlier generation, just when this one begins a flush.
type fetching struct {
	prompt
	restore func(generation uint64)
}

func (f *fetching) Complete(_ context.Context, generation uint64) error {
	f.restore(generation)
	return nil
}

// A generation that a read has fetched from other nodes is flushed before later ones: what comes before a flushed one
// counts as flushed.
func TestFetchedGenerationIsFlushedFirst(t *testing.T) {
	others := &fetching{prompt: prompt{origin: 7}}
	in := reopened(t, fsys.OS, t.TempDir(), func(o *Options) { o.Peers, o.Shard = others, 0 })
	first, err := in.Generation()
	if err != nil {
		t.Fatal(err)
	}
	if err := in.Follow(first + 2); err != nil {
		t.Fatal(err)
	}
	if err := writeOne(t, in, 1000, 1); err != nil {
		t.Fatal(err)
	}
	others.restore = func(flushing uint64) {
		if flushing != first+2 {
			return
		}
		for _, frame := range framesOf(9, 0, 500, 1) {
			if err := in.Restore(first+1, frame); err != nil {
				t.Error(err)
			}
		}
	}
	if err := in.Flush(t.Context()); err != nil {
		t.Fatal(err)
	}
	var rows int64
	for f := range in.catalog.Snapshot().All() {
		rows += f.Rows
	}
	if rows != 2 {
		t.Errorf("%d samples are in files, of 2", rows)
	}
}

// After a sync that failed, others get the frames that were written before, and are not told of any
// that they cannot get.
func TestFramesOfABrokenLog(t *testing.T) {
	disk, dir := fsystest.NewCrash(), t.TempDir()
	if err := fsys.MkdirAll(disk, dir); err != nil {
		t.Fatal(err)
	}
	in := replica(t, disk, dir, 7)
	g, err := in.Generation()
	if err != nil {
		t.Fatal(err)
	}
	if _, err := in.Place(t.Context(), g, framesOf(9, 0, 500, 1)); err != nil {
		t.Fatal(err)
	}
	if err := writeOne(t, in, 1000, 1); err != nil {
		t.Fatal(err)
	}
	acknowledged, err := in.Positions()
	if err != nil {
		t.Fatal(err)
	}
	disk.SetHook(fsystest.FailNth(fsystest.Write, 1, syscall.ENOSPC))
	if writeOne(t, in, 2000, 1) == nil {
		t.Fatal("a write that is not on the disk is acknowledged")
	}
	disk.SetHook(nil)
	told, err := in.Positions()
	if err != nil {
		t.Fatal(err)
	}
	for _, p := range acknowledged {
		got := uint64(0)
		err := in.Frames(g, []series.Position{{Generation: g, Origin: p.Origin}}, func([]byte) error { got++; return nil })
		if err != nil || got != p.Number {
			t.Errorf("%d frames of origin %d, of %d: %v", got, p.Origin, p.Number, err)
		}
	}
	slices.SortFunc(told, func(a, b series.Position) int { return cmp.Compare(a.Origin, b.Origin) })
	if !slices.Equal(told, acknowledged) {
		t.Errorf("others are told of %v, not of %v", told, acknowledged)
	}
}
