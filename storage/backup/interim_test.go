package backup_test

import (
	"context"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"herringbone/storage/backup"
	"herringbone/storage/bucket"
	"herringbone/storage/bucket/owner"
	"herringbone/storage/manifest"
	"herringbone/storage/series"
)

// slowFiles holds back the uploads of data files. Meanwhile, it runs one function before each WAL upload.
type slowFiles struct {
	bucket.Bucket
	copying   atomic.Bool
	release   chan struct{}
	intervals []func()
	listed    bool // The last listing was of the manifests.
}

func (s *slowFiles) Create(ctx context.Context, name string) (bucket.Writer, error) {
	if series.IsObjectName(name) {
		s.copying.Store(true)
		select {
		case <-s.release:
		case <-ctx.Done():
		}
	}
	return s.Bucket.Create(ctx, name)
}

// List sees the location being claimed before each WAL upload, and again after the manifests were listed.
func (s *slowFiles) List(ctx context.Context, prefix string, each func(bucket.Info) error) error {
	if prefix == owner.Directory && !s.listed && s.copying.Load() && len(s.intervals) > 0 {
		s.intervals[0]()
		if s.intervals = s.intervals[1:]; len(s.intervals) == 0 {
			close(s.release)
		}
	}
	s.listed = strings.HasSuffix(prefix, "/points/")
	return s.Bucket.List(ctx, prefix, each)
}

func TestRestorePointsDuringSlowCopy(t *testing.T) {
	for name, tt := range map[string]struct {
		change    func(*node)
		continues bool
	}{
		"flush":          {func(n *node) { n.write("a", 1, 4); n.flush(); n.write("c", 1, 1) }, true},
		"delete":         {func(n *node) { n.remove("a", 0, 9) }, false},
		"missed segment": {func(n *node) { n.flush(); n.write("c", 1, 1); n.flush(); n.write("d", 1, 1) }, false},
	} {
		t.Run(name, func(t *testing.T) {
			n, l := open(t, t.TempDir()), newLocation(t)
			reader, slow := *l, &slowFiles{Bucket: l.Bucket, release: make(chan struct{})}
			l.Bucket, l.every = slow, 50*time.Millisecond
			c := l.continuous(n)
			n.write("a", 1, 1)
			c.step()
			n.write("a", 2, 2) // It is flushed before the next upload.
			n.flush()
			var want string
			var changed time.Time
			slow.intervals = []func(){
				func() { n.write("b", 1, 3) },
				func() {
					want, changed = n.everything(), l.now.Add(-time.Second/2) // This upload has already read the clock.
					reader.wantRestored(newest, want)
					if tt.change(n); tt.continues {
						want = n.everything()
					}
				},
				func() {
					if reader.wantRestored(newest, want); c.covered().After(changed) != tt.continues {
						t.Errorf("the lag counts from %v, and the change was at %v", c.covered(), changed)
					}
				},
			}
			c.step()
			reader.wantRestored(newest, want)
			c.step()
			reader.wantRestored(newest, n.everything())
		})
	}
}

type exportCounter struct {
	bucket.Bucket
	reads atomic.Int64
}

func (c *exportCounter) Open(ctx context.Context, name string) (bucket.Object, error) {
	if strings.Contains(name, "/catalogs/") {
		c.reads.Add(1)
	}
	return c.Bucket.Open(ctx, name)
}

// Expiry skips most exports, but not that of a running backup which brings an old file back.
func TestExpiryReadsFewExports(t *testing.T) {
	for _, restored := range []bool{false, true} {
		n, l := open(t, t.TempDir()), newLocation(t)
		l.now = time.Date(2026, 1, 1, 1, 0, 0, 0, time.UTC)
		c := l.continuous(n)
		n.write("a", 1, 1)
		n.flush()
		first, f := c.step(), onlyFile(n)
		_, err := n.catalog.Commit(t.Context(), manifest.Edit{Token: f.ID, Remove: []string{f.ID}})
		must(t, err)
		c.step()
		l.now = l.now.Add(23 * time.Hour)
		for i := range 30 {
			if c.step(); i == 15 && restored {
				b, interrupted := l.onDemand(l.restore(backup.Selection{At: first.Time})), &fragile{Bucket: l.Bucket}
				interrupted.left.Store(1) // Only the export is written.
				b.To = interrupted
				if _, err := b.Run(t.Context()); err == nil {
					t.Fatal("the backup was not interrupted")
				}
			}
		}
		counter := &exportCounter{Bucket: l.Bucket}
		l.Bucket, l.now = counter, l.now.Add(2*time.Hour)
		if l.expire(n, 30*day); counter.reads.Load() > 5 || (l.count(f.Name) == 1) != restored {
			t.Errorf("restored %v: read %d exports, and left %d copies of the old file", restored, counter.reads.Load(), l.count(f.Name))
		}
	}
}

// Private WALs are restored in the order of their flushes, whatever their names.
func TestInterimKeepsTheOrderOfPrivateWALs(t *testing.T) {
	for _, flushed := range []bool{false, true} {
		n, l := open(t, t.TempDir()), newLocation(t)
		first, second := n.neighbour(t.TempDir(), "z"), n.neighbour(t.TempDir(), "a")
		reader, slow := *l, &slowFiles{Bucket: l.Bucket, release: make(chan struct{})}
		l.Bucket, l.every = slow, 50*time.Millisecond
		leader, follower := l.continuous(first), l.continuous(second)
		follower.follows = true
		leader.step()
		follower.step()
		first.write("m", 1, 1)
		first.flush()
		if second.write("m", 1, 2); flushed {
			second.flush()
		}
		follower.step()
		slow.intervals = []func(){func() {}, func() { reader.wantRestored(newest, "m [1] [2]\n") }}
		leader.step()
	}
}
