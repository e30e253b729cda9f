package scrub

import (
	"context"
	"crypto/sha256"
	"errors"
	"os"
	"path/filepath"
	"strings"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/google/go-cmp/cmp"

	"herringbone/internal/fsys"
	"herringbone/storage/bucket"
	"herringbone/storage/manifest"
	"herringbone/storage/series"
)

func TestScrubFindsDamage(t *testing.T) {
	unlimited := func(o *Options) { o.BytesPerSecond = 0 }
	tests := map[string]struct {
		harm func(y *testNode, name string)
		want string // In the finding; "" is none.
	}{
		"a sound file":                {func(*testNode, string) {}, ""},
		"a changed first byte":        {func(y *testNode, name string) { y.flip(name, 0) }, "SHA-256"},
		"a changed last byte":         {func(y *testNode, name string) { y.flip(name, 3*scrubChunk) }, "SHA-256"},
		"a file that is missing":      {func(y *testNode, name string) { y.must(os.Remove(y.path(name))) }, "missing"},
		"a file that is too short":    {func(y *testNode, name string) { y.must(os.Truncate(y.path(name), 5)) }, "5 bytes"},
		"a file that is too long":     {func(y *testNode, name string) { y.must(os.Truncate(y.path(name), 5*scrubChunk)) }, "bytes"},
		"a file that is zeros inside": {func(y *testNode, name string) { y.flip(name, scrubChunk) }, "SHA-256"},
	}
	for name, tt := range tests {
		t.Run(name, func(t *testing.T) {
			y := newTestNode(t, unlimited)
			large := func(f *manifest.File) { f.Size = 3*scrubChunk + 1 }
			files := y.add(large, large, large)
			tt.harm(y, files[1].Name)
			err := y.Scrub(t.Context())
			if tt.want == "" {
				y.must(err)
			} else if err == nil || !strings.Contains(err.Error(), tt.want) || !strings.Contains(err.Error(), files[1].Name) {
				t.Fatalf("scrub says %v", err)
			}
			var want []string
			if tt.want != "" {
				want = []string{files[1].ID}
			}
			if diff := cmp.Diff(want, y.quarantined()); diff != "" {
				t.Error(diff)
			}
			if got := y.metric("herringbone_compactor_quarantined_file"); got != float64(len(want)) {
				t.Errorf("%v files named", got)
			}
			if n := y.metric("herringbone_compactor_scrubbed_files_total"); n != 3 {
				t.Errorf("%v files read", n)
			}
			if left := y.metric("herringbone_compactor_scrub_left_bytes"); left != 0 {
				t.Errorf("%v bytes left at the end", left)
			}
			y.must(y.Scrub(t.Context())) // It says it once.
		})
	}
}

func TestScrubAcquitsWhatIsSoundAgain(t *testing.T) {
	y := newTestNode(t, func(o *Options) { o.BytesPerSecond = 0 })
	f := y.add(nil)[0]
	y.flip(f.Name, 7)
	if y.Scrub(t.Context()) == nil {
		t.Fatal("nothing found")
	}
	y.flip(f.Name, 7)
	y.must(y.Scrub(t.Context()))
	if got := y.quarantined(); got != nil || y.metric("herringbone_compactor_quarantined_files") != 0 {
		t.Errorf("in quarantine: %v", got)
	}
}

func TestScrubDoesNotBlameWhatWasRemovedMeanwhile(t *testing.T) {
	y := newTestNode(t, func(o *Options) { o.BytesPerSecond = 0 })
	f := y.add(nil)[0]
	y.remove(f)
	y.must(y.bucket.Delete(t.Context(), f.Name))
	y.must(y.Pass(t.Context(), &f, Verdict{What: "the object is missing"}))
	if got := y.quarantined(); got != nil {
		t.Errorf("in quarantine: %v", got)
	}
}

func TestScrubNamesABoundedNumberOfFiles(t *testing.T) {
	y := newTestNode(t, nil)
	for range maxNames + 5 {
		f := y.add(nil)[0]
		y.must(y.catalog.Quarantine(t.Context(), f.ID, "test"))
	}
	if _, err := y.Quarantined(t.Context()); err != nil {
		t.Fatal(err)
	}
	if n := y.metric("herringbone_compactor_quarantined_file"); n != maxNames {
		t.Errorf("%v files named", n)
	}
	if n := y.metric("herringbone_compactor_quarantined_files"); n != maxNames+5 {
		t.Errorf("%v files counted", n)
	}
}

func TestScrubReadsAtABoundedRate(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		root := t.TempDir()
		b, err := bucket.Dir(fsys.OS, root)
		if err != nil {
			t.Fatal(err)
		}
		if err := os.WriteFile(filepath.Join(root, "x"), make([]byte, 4<<20), 0o600); err != nil {
			t.Fatal(err)
		}
		began := time.Now() // Of a clock that only waiting moves.
		if _, err := NewWalk(1<<20).Read(t.Context(), b, &manifest.File{Name: "x", Size: 4 << 20, SHA256: sha256.Sum256(make([]byte, 4<<20))}); err != nil {
			t.Fatal(err)
		}
		if took := time.Since(began); took < 3*time.Second || took > 4*time.Second {
			t.Errorf("4 MiB at 1 MiB/s took %v", took)
		}
	})
}

// scrubAtMost restarts the node, and lets it scrub until it has read some files and loses the leadership. It returns how many it read.
func (y *testNode) scrubAtMost(files float64, change func(*Options)) (read float64, err error) {
	y.t.Helper()
	scrubbed := func() float64 { return y.metric("herringbone_compactor_scrubbed_files_total") }
	y.rebuild(func(o *Options) {
		o.Leads = func() bool { return scrubbed() < files }
		if change != nil {
			change(o)
		}
	})
	_, err = y.RunIfDue(y.t.Context(), NewWalk(0))
	return scrubbed(), err
}

func (y *testNode) wantScrubbed(when string, files, want float64) {
	y.t.Helper()
	read, err := y.scrubAtMost(files, nil)
	y.must(err)
	if read != want {
		y.t.Fatalf("%s: read %v files, want %v", when, read, want)
	}
}

func TestScrubContinuesAfterARestart(t *testing.T) {
	t.Parallel()
	y := newTestNode(t, nil)
	interval := y.opts.Interval
	files := y.add(nil, nil, nil, nil, nil)
	y.flip(files[4].Name, 7)
	overdue := func() time.Duration {
		return time.Duration(y.metric("herringbone_compactor_scrub_overdue_seconds")) * time.Second
	}

	y.wantScrubbed("first run", 2, 2)
	y.now = y.now.Add(interval + time.Hour)
	y.wantScrubbed("second run", 2, 2)
	if left := y.metric("herringbone_compactor_scrub_left_bytes"); left != float64(files[4].Size) || overdue() != time.Hour {
		t.Errorf("%v bytes left and overdue by %v, want one file and an hour", left, overdue())
	}
	y.wantScrubbed("third run", 2, 1)
	if diff := cmp.Diff([]string{files[4].ID}, y.quarantined()); diff != "" || overdue() != 0 {
		t.Fatalf("overdue by %v after the pass; quarantined: %s", overdue(), diff)
	}

	y.wantScrubbed("the next pass, which is due already", 9, 5)
	completed := y.now
	y.now = y.now.Add(interval - time.Second)
	y.flip(files[4].Name, 7)
	y.wantScrubbed("before the pass after that is due", 9, 0)
	if last := y.LastSuccess(); !last.Equal(completed) {
		t.Errorf("the last pass ended at %v, want %v", last, completed)
	}
	if got := y.quarantined(); got != nil {
		t.Errorf("the restored file is still quarantined after a restart: %v", got)
	}

	y.now = completed.Add(2*interval + time.Minute)
	y.wantScrubbed("a node that does not lead", 0, 0)
	if overdue() != time.Minute {
		t.Errorf("a pass that nobody began is overdue by %v, want a minute", overdue())
	}
	y.now = completed.Add(-time.Hour)
	y.wantScrubbed("after the clock went back", 9, 5)
}

// refusing is a bucket that refuses one object, or has an outage from the moment when that object is opened.
type refusing struct {
	bucket.Bucket
	name   string
	outage bool
	down   atomic.Bool
}

func (b *refusing) Open(ctx context.Context, name string) (bucket.Object, error) {
	if name == b.name || b.down.Load() {
		b.down.Store(b.outage)
		return nil, series.Errorf(series.ErrOverload, "the object store is unavailable")
	}
	return b.Bucket.Open(ctx, name)
}

func TestScrubContinuesAfterARefusedObject(t *testing.T) {
	t.Parallel()
	y := newTestNode(t, nil)
	files := y.add(nil, nil, nil)
	read, err := y.scrubAtMost(9, func(o *Options) { o.Bucket = &refusing{Bucket: y.bucket, name: files[1].Name} })
	if read != 3 || err != nil {
		t.Errorf("the pass covered %v of 3 files: %v", read, err)
	}

	check := func(wantSkipped float64) {
		t.Helper()
		skipped, last := y.metric("herringbone_compactor_scrub_skipped_files"), y.LastSuccess()
		if skipped != wantSkipped || last.IsZero() != (wantSkipped > 0) {
			t.Errorf("%v files were skipped, want %v; the last success was at %v", skipped, wantSkipped, last)
		}
	}
	check(1)
	y.wantScrubbed("after a restart", 9, 0)
	check(1)
	y.now = y.now.Add(scrubRetryDelay)
	read, err = y.scrubAtMost(9, func(o *Options) { o.Bucket = &refusing{Bucket: y.bucket, name: files[1].Name} })
	if read != 1 || err != nil {
		t.Errorf("a retry while the fault lasts covered %v files, want 1: %v", read, err)
	}
	y.wantScrubbed("until the next retry", 9, 0)
	check(1)
	y.now = y.now.Add(scrubRetryDelay)
	y.wantScrubbed("the retry, which starts at the skipped file", 9, 2)
	check(0)
	y.now = y.now.Add(scrubRetryDelay)
	y.wantScrubbed("after a successful retry", 9, 0)
	y.now = y.now.Add(y.opts.Interval)
	y.wantScrubbed("the next pass", 9, 3)
	check(0)
}

func TestScrubSkipsNoFileDuringAnOutage(t *testing.T) {
	t.Parallel()
	y := newTestNode(t, nil)
	files := y.add(nil, nil, nil)
	read, err := y.scrubAtMost(9, func(o *Options) { o.Bucket = &refusing{Bucket: y.bucket, name: files[1].Name, outage: true} })
	if read != 1 || !errors.Is(err, series.ErrOverload) || !y.LastSuccess().IsZero() {
		t.Fatalf("read %v files, last pass at %v: %v", read, y.LastSuccess(), err)
	}
	y.wantScrubbed("after the outage", 9, 2)
}
