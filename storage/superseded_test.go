package storage

import (
	"log/slog"
	"math"
	"os"
	"path/filepath"
	"slices"
	"sync/atomic"
	"testing"
	"time"

	"herringbone/internal/fsys"
	"herringbone/internal/fsys/fsystest"
	"herringbone/storage/bucket"
	"herringbone/storage/catalog"
	"herringbone/storage/manifest"
	"herringbone/storage/oldwal"
	"herringbone/storage/series"
	"herringbone/storage/wal"
)

// revertible is a store whose data directory can be replaced, while its catalog and bucket continue.
type revertible struct {
	*Store
	catalog *catalog.Catalog // The store has only a part of it.
	t       *testing.T
	remote  string
	clock   time.Time
	outage  atomic.Bool
}

func newRevertible(t *testing.T) *revertible {
	r := &revertible{t: t, remote: t.TempDir(), clock: time.UnixMilli(1e12)}
	r.start(t.TempDir())
	t.Cleanup(r.kill)
	return r
}

func (r *revertible) must(err error) {
	r.t.Helper()
	if err != nil {
		r.t.Fatal(err)
	}
}

func (r *revertible) kill() {
	if r.Store != nil {
		r.must(r.Close())
		r.must(r.catalog.Close())
	}
}

func (r *revertible) start(dir string) {
	r.t.Helper()
	r.kill()
	files, with := fsystest.Unsynced(fsys.OS), catalog.DefaultOptions()
	with.Shared, with.Later = true, true
	with.Away = func() error {
		if r.outage.Load() {
			return catalog.ErrUnavailable
		}
		return nil
	}
	c, err := catalog.OpenSQLite(r.t.Context(), filepath.Join(r.remote, "catalog"), with, nil)
	r.must(err)
	b, err := bucket.Dir(files, filepath.Join(r.remote, "objects"))
	r.must(err)
	r.clock = r.clock.Add(time.Second)
	o := DefaultOptions()
	o.Dir, o.Now = dir, func() time.Time { return r.clock }
	r.catalog = c
	r.Store, err = Open(r.t.Context(), files, b, c, o, nil, slog.New(slog.DiscardHandler))
	r.must(err)
	r.must(r.Replay(r.t.Context()))
}

func (r *revertible) snapshot() string {
	dir := r.t.TempDir()
	r.must(os.CopyFS(dir, os.DirFS(r.opts.Dir)))
	return dir
}

func (r *revertible) write(at int64, v float64) {
	r.t.Helper()
	key := series.AppendKeyLabel([]byte(nil), "__name__", "m")
	_, err := r.Append(r.t.Context(), series.DefaultTenant, &series.Batch{Entries: []series.Entry{{Key: key, Samples: 1}}, Samples: []series.Sample{{T: at, V: v}}})
	r.must(err)
}

func (r *revertible) flushAll() {
	r.t.Helper()
	r.outage.Store(false)
	r.must(r.catalog.Await(r.t.Context()))
	r.must(r.Flush(r.t.Context()))
}

// want checks the values and the number of segments that were set aside, after a flush and a restart.
func (r *revertible) want(setAside int, values ...float64) {
	r.t.Helper()
	r.flushAll()
	r.start(r.opts.Dir)
	set, err := r.Select(r.t.Context(), series.DefaultTenant, series.Query{MaxT: math.MaxInt64})
	r.must(err)
	defer set.Close()
	var got series.Samples
	for set.Next() {
		r.must(set.At().Read(&got))
	}
	aside, _ := wal.List(fsys.OS, filepath.Join(r.opts.Dir, oldwal.UnflushedDir, "wal"))
	if !slices.Equal(got.Values, values) || len(aside) != setAside {
		r.t.Errorf("got %v with %d segments set aside, want %v with %d", got.Values, len(aside), values, setAside)
	}
}

func TestRevertedDisk(t *testing.T) {
	for _, flushes := range []int{3, 40} { // The catalog has the details of fewer than 40.
		r := newRevertible(t)
		r.write(1, 1)
		snapshots := []string{r.snapshot(), r.snapshot(), r.snapshot()}
		for range flushes {
			r.write(1, 2)
			r.write(2, 2)
			r.flushAll()
		}
		r.start(snapshots[0])
		r.want(0, 2, 2)
		for i, dir := range snapshots[1:] {
			r.outage.Store(true)
			r.start(dir)
			r.write(2, float64(3+i))
			if i == 1 { // It is killed before it learns the position.
				r.outage.Store(false)
				r.start(dir)
			}
			r.want(0, 2, float64(3+i))
		}
	}
}

// A rebuilt catalog can have the position of another WAL with the same name, and no record of its flushes.
func TestSegmentWithoutARecordIsSetAside(t *testing.T) {
	r := newRevertible(t)
	r.write(1, 1)
	_, err := r.catalog.Commit(t.Context(), manifest.Edit{Token: "other", WAL: &manifest.WALPosition{Node: r.logName(), Segment: 7}})
	r.must(err)
	r.start(r.opts.Dir)
	r.want(1)
}

// The store continues from an early snapshot, and then the original disk returns.
func TestAbandonedSegmentsAreSetAside(t *testing.T) {
	r := newRevertible(t)
	r.write(1, 1)
	early, original := r.snapshot(), r.opts.Dir
	for range 4 {
		r.write(1, 2)
		r.must(r.Freeze())
	}
	r.start(early)
	r.write(1, 3)
	r.want(0, 3)
	r.start(original)
	r.want(4, 3)
}

func TestReusedSegmentNumberIsSetAside(t *testing.T) {
	r := newRevertible(t)
	disk, clock := r.snapshot(), r.clock
	r.start(r.opts.Dir)
	r.write(1, 1)
	r.flushAll()
	r.clock = clock
	r.outage.Store(true)
	r.start(disk)
	r.write(2, 2)
	r.want(1, 1)
}
