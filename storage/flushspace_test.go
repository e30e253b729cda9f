package storage

import (
	"errors"
	"math/rand/v2"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"syscall"
	"testing"

	"herringbone/internal/fsys"
	"herringbone/internal/fsys/fsystest"
	"herringbone/internal/seed"
	"herringbone/storage/bucket"
	"herringbone/storage/bucket/cache"
	"herringbone/storage/bucket/objectstore"
	"herringbone/storage/series"
)

const smallDiskBytes = 16 << 20

// crampedStore has an object store, and a WAL that is allowed to take the whole disk.
type crampedStore struct {
	*rig
	rng   *rand.Rand
	fault outageFault
	rows  int64 // Acknowledged samples.
}

func newCrampedStore(t *testing.T, disk string, peers Peers, shard int) *crampedStore {
	c := &crampedStore{rig: &rig{t: t, fs: fsys.OS, dir: disk, opts: DefaultOptions()}, rng: seed.Rand(t)}
	c.opts.Dir, c.opts.MaxLogBytes, c.opts.AppendWait, c.opts.Peers, c.opts.Shard = disk, smallDiskBytes, 0, peers, shard
	objects, err := bucket.Dir(fsystest.Unsynced(fsys.OS), t.TempDir())
	if err != nil {
		t.Fatal(err)
	}
	uploads := &faultyUploads{beforePut: func(string) error { return c.fault.upload }}
	uploads.objects = objects
	cached, err := cache.Open(uploads, filepath.Join(disk, "cache"), smallDiskBytes/10, nil)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = cached.Close() })
	c.wrap = func(bucket.Bucket) bucket.Bucket { return cached }
	c.wrapCatalog = func(inner Catalog) Catalog { return faultyCommits{inner, &c.fault.commit} }
	c.open()
	t.Cleanup(func() { c.close() })
	return c
}

// appendTo writes new, incompressible samples to a store.
func (c *crampedStore) appendTo(s *Store) error {
	const count = 10_000
	b := &series.Batch{Entries: []series.Entry{{Key: series.AppendKeyLabel(nil, "__name__", "m"), Samples: count}}}
	for i := range int64(count) {
		b.Samples = append(b.Samples, series.Sample{T: c.rows + i, V: c.rng.Float64()})
	}
	_, err := s.Append(c.t.Context(), tenant, b)
	if err == nil {
		c.rows += count
	}
	return err
}

func (c *crampedStore) write() error { return c.appendTo(c.store) }

// fill calls write during an outage until the store rejects it for lack of disk space.
func (c *crampedStore) fill(write func() error) {
	c.t.Helper()
	var err error
	for err == nil {
		if c.store.failure.err == nil {
			_ = c.store.FlushDue(c.t.Context()) // As Run would.
		}
		err = write()
	}
	if !errors.Is(err, series.ErrOverload) || !errors.Is(err, c.store.failure.err) || !strings.Contains(err.Error(), "disk space is needed for flushing") {
		c.t.Errorf("the write fails with: %v", err)
	}
	if size := c.store.logBytes(); size < smallDiskBytes/4 { // A failed commit leaves its file in the cache.
		c.t.Errorf("writes are rejected with only %d bytes of WAL", size)
	}
}

// expectRecovery ends the outage, and checks that all samples are flushed and that writes are accepted.
func (c *crampedStore) expectRecovery(wantRows int64) {
	c.t.Helper()
	c.fault = outageFault{}
	if err := errors.Join(c.store.FlushDue(c.t.Context()), c.store.Flush(c.t.Context())); err != nil {
		c.t.Fatal(err)
	}
	var rows int64
	for f := range c.catalog.Snapshot().All() {
		rows += f.Rows
	}
	if rows != wantRows {
		c.t.Errorf("%d rows in files, want %d", rows, wantRows)
	}
	if err := c.write(); err != nil {
		c.t.Error(err)
	}
}

func TestOutageLeavesSpaceToFlush(t *testing.T) {
	for _, name := range []string{"unreachable bucket", "read-only database"} {
		t.Run(name, func(t *testing.T) {
			fsystest.SmallDisk(t, smallDiskBytes, func(disk string) {
				c := newCrampedStore(t, disk, Nobody{}, NoShard)
				c.fault = outageFaults[name]
				c.fill(c.write)

				// After a restart, no flush has failed yet.
				c.close()
				c.open()
				var err error
				for err == nil {
					err = c.write()
				}
				if !errors.Is(err, series.ErrOverload) || !errors.Is(err, syscall.ENOSPC) || !strings.Contains(err.Error(), "needed for flushing") {
					t.Errorf("after a restart, the write fails with: %v", err)
				}
				c.expectRecovery(c.rows)
			})
		})
	}
}

func TestFirstSegmentLeavesSpaceToFlush(t *testing.T) {
	fsystest.SmallDisk(t, smallDiskBytes, func(disk string) {
		// This leaves less room than a full segment and its files need.
		if err := os.WriteFile(filepath.Join(disk, "other"), make([]byte, smallDiskBytes*11/16), 0o600); err != nil {
			t.Fatal(err)
		}
		c := newCrampedStore(t, disk, Nobody{}, NoShard)
		c.fault.upload = objectstore.ErrUnavailable
		var err error
		for err == nil {
			err = c.write()
			_ = c.store.FlushDue(t.Context()) // As Run would.
		}
		if !errors.Is(err, series.ErrOverload) || !strings.Contains(err.Error(), "needed for flushing") {
			t.Errorf("the write fails with: %v", err)
		}
		c.expectRecovery(c.rows)
	})
}

func TestTightDiskAcceptsWritesWithoutTinyFlushes(t *testing.T) {
	for name, free := range map[string]int64{"room for a small segment": 4 << 20, "room for the smallest only": 3 << 19} {
		t.Run(name, func(t *testing.T) {
			fsystest.SmallDisk(t, smallDiskBytes, func(disk string) {
				// The files go to another disk, so that the free space stays the same.
				c := &crampedStore{rig: &rig{t: t, fs: fsys.OS, dir: t.TempDir(), opts: DefaultOptions()}, rng: seed.Rand(t)}
				c.opts.Dir, c.opts.AppendWait = disk, 0
				c.open()
				defer c.close()
				if err := os.WriteFile(filepath.Join(disk, "other"), make([]byte, smallDiskBytes-free), 0o600); err != nil {
					t.Fatal(err)
				}
				const writes = 60
				for range writes {
					if err := errors.Join(c.write(), c.store.FlushDue(t.Context())); err != nil {
						t.Fatal(err)
					}
				}
				if flushes := len(slices.Collect(c.catalog.Snapshot().All())); flushes == 0 || flushes > writes/3 {
					t.Errorf("%d writes caused %d flushes", writes, flushes)
				}
			})
		})
	}
}

// lastFrames keeps the frames that a replica has sent since they were last taken.
type lastFrames struct {
	prompt
	frames [][]byte
}

func (p *lastFrames) Send(_, _ uint64, frame []byte) {
	p.frames = append(p.frames, append([]byte(nil), frame...))
}

func TestReplicatedRecordsLeaveSpaceToFlush(t *testing.T) {
	fsystest.SmallDisk(t, smallDiskBytes, func(disk string) {
		c := newCrampedStore(t, disk, prompt{origin: 1}, 0)
		c.fault.upload = objectstore.ErrUnavailable
		sent := &lastFrames{prompt: prompt{origin: 2}}
		sender := reopened(t, fsystest.Unsynced(fsys.OS), t.TempDir(), func(o *Options) { o.Peers, o.Shard = sent, 0 })
		var placedRows int64
		c.fill(func() error {
			generation, err := c.store.Generation()
			if err := errors.Join(err, sender.Follow(generation), c.appendTo(sender)); err != nil {
				t.Fatal(err)
			}
			placed, err := c.store.Place(t.Context(), generation, sent.frames)
			sent.frames = nil
			if err == nil && placed.Generation == generation {
				placedRows = c.rows
			} else {
				c.rows = placedRows
			}
			return err
		})
		c.expectRecovery(placedRows)
	})
}
