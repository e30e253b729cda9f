package sqlrows

import (
	"errors"
	"fmt"
	"io/fs"
	"maps"
	"math"
	"os"
	"path/filepath"
	"strings"
	"syscall"
	"testing"

	"github.com/prometheus/prometheus/model/labels"

	"herringbone/internal/seed"
	"herringbone/sql"
	"herringbone/storage/manifest"
	"herringbone/storage/series"
)

// What large and small statements leave free of testDisk.
const headroom, smallHeadroom = testDisk / 10, testDisk / 40

// usedBytes returns the size of the files in the cache and the workers' directories. It counts neither holes nor a second link.
func (r *remoteRig) usedBytes() (bytes int64) {
	seen := map[uint64]bool{}
	for _, dir := range []string{r.cacheDir, r.workersDir} {
		_ = filepath.Walk(dir, func(_ string, info fs.FileInfo, err error) error {
			if err != nil || info.IsDir() {
				return nil // It may have been removed meanwhile.
			}
			if st := info.Sys().(*syscall.Stat_t); !seen[st.Ino] {
				seen[st.Ino] = true
				bytes += min(st.Size, st.Blocks*512)
			}
			return nil
		})
	}
	return bytes
}

// fileSamples per series make a file of about 750 kB with 8 series, and an extract of about 90 kB with one.
const fileSamples = 12_000

const firstTwoDays = "time < '2026-01-03 00:00:00+00'"

func TestScanNeedsOnlyFreeDiskSpace(t *testing.T) {
	t.Parallel()
	const cacheBytes, onePod, threePods = 2 << 20, "pod = 'pod-1'", "pod IN ('pod-1', 'pod-2', 'pod-3')"
	r := newRemoteRig(t, cacheBytes, 500<<10)
	r.fill(seed.Rand(t), 4, 8, fileSamples)
	for _, c := range []struct {
		name, where string
		free        int64
		series      int
		class       error
	}{
		{name: "extracts beyond sql.max_temp", where: threePods, free: testDisk, series: 4 * 3},
		{name: "files beyond the cache", where: "true", free: headroom + 7<<20, series: 4 * 8}, // Bytes that are arriving can count twice.
		{name: "files beyond the disk", where: "true", free: headroom + 2<<20, class: series.ErrLimit},
		{name: "neither extracts nor files fit", where: threePods, free: smallHeadroom, class: series.ErrLimit},
		{name: "small extracts on a nearly full disk", where: onePod, free: headroom / 2, series: 4},
		{name: "small downloads on a nearly full disk", where: firstTwoDays, free: headroom / 2, series: 2 * 8},
		{name: "small downloads on a full disk", where: firstTwoDays, free: smallHeadroom, class: series.ErrOverload},
		{name: "few rows on a full disk", where: onePod + " AND time < '2026-01-02 00:00:00+00'", series: 1},
	} {
		r.free.Store(c.free)
		var rows []string
		var err error
		r.cold(func() { rows, err = r.ask(sql.Request{SQL: "SELECT count(value) FROM m WHERE " + c.where}) })
		if !errors.Is(err, c.class) || err == nil && rows[0] != fmt.Sprint(c.series*fileSamples) {
			t.Errorf("%s: got %v: %v", c.name, rows, err)
		}
		for _, advice := range []string{"MiB of files", "downsampled", "Iceberg"} {
			if err != nil && !strings.Contains(err.Error(), advice) {
				t.Errorf("%s: the error lacks %q: %v", c.name, advice, err)
			}
		}
		if u := r.cache.Usage(); u.Pinned != 0 || u.Evictable > cacheBytes {
			t.Errorf("%s: afterwards, the cache has %+v", c.name, u)
		}
	}

	r.free.Store(testDisk)
	scan := func() { r.mustAsk(sql.Request{SQL: "SELECT count(value) FROM m"}) }
	first := r.cold(scan)
	before := r.remote.fetched.Load()
	scan()
	if again := r.remote.fetched.Load() - before; again > first*2/3 {
		t.Errorf("with half of the files in the cache, a scan fetched %d of %d bytes", again, first)
	}
}

// The selected series has a tenth of the rows but nearly all bytes, so the limit is reached only while it is copied.
func TestUnexpectedlyLargeExtractFallsBack(t *testing.T) {
	t.Parallel()
	const samples = 21_000
	rng, r := seed.Rand(t), newRemoteRig(t, 1<<30, 80<<10)
	var points []point
	for pod := range 10 {
		ls := podLabels(pod)
		for i := range int64(samples) {
			points = append(points, point{ls, start + i, 0})
		}
	}
	for i := range samples {
		points[i].v = rng.Float64()
	}
	r.write(points...)
	r.flush()
	r.cold(func() {
		if got := r.mustAsk(sql.Request{SQL: "SELECT count(value) FROM m WHERE pod = 'pod-0'"}); got[0] != fmt.Sprint(samples) {
			t.Errorf("got %v rows", got)
		}
	})
}

func TestConcurrentStatementsShareTheDisk(t *testing.T) {
	t.Parallel()
	const room = 2200 << 10 // For two files.
	for name, c := range map[string]struct{ cacheBytes, headroom int64 }{
		"a cache that is smaller than the files": {1 << 20, headroom},
		"a cache that is larger than the disk":   {1 << 40, smallHeadroom},
	} {
		r := newRemoteRig(t, c.cacheBytes, 1)
		r.fill(seed.Rand(t), 4, 8, fileSamples)
		r.cold(func() { r.free.Store(c.headroom + room) })
		open, err := r.engine.Run(t.Context(), tenant, sql.Request{SQL: "SELECT * FROM m WHERE " + firstTwoDays})
		if err != nil {
			t.Fatalf("%s: %v", name, err)
		}
		_, sameErr := r.ask(sql.Request{SQL: "SELECT count(value) FROM m WHERE " + firstTwoDays})
		otherDays := sql.Request{SQL: "SELECT count(value) FROM m WHERE time >= '2026-01-03 00:00:00+00'"}
		if _, err := r.ask(otherDays); !errors.Is(err, series.ErrOverload) || !strings.Contains(err.Error(), "other SQL queries") {
			t.Errorf("%s: while another statement fills the disk: %v", name, err)
		}
		if err := errors.Join(sameErr, open.Close()); err != nil {
			t.Fatalf("%s: %v", name, err)
		}
		r.mustAsk(otherDays) // It has to evict the first statement's files.
		if used := r.usedBytes(); used > room {
			t.Errorf("%s: %d bytes are in use", name, used)
		}
	}
}

func TestUnflushedRowsOnANearlyFullDisk(t *testing.T) {
	t.Parallel()
	r := newRig(t, func(_ *rig, o *sql.EngineOptions) {
		o.DiskSpace = func() (int64, int64, error) { return 90 << 20, 1 << 30, nil }
	})
	var points []point
	for i := range int64(25_000) {
		points = append(points, point{podLabels(0), start + i, 1})
	}
	r.write(points...)
	if got := r.mustAsk(sql.Request{SQL: "SELECT count(*) FROM m"}); got[0] != "25000" {
		t.Errorf("got %v rows", got)
	}
}

// cachedExtracts returns the modification times of the extracts in the cache, which are the files without checksums.
func (r *remoteRig) cachedExtracts() map[string]int64 {
	found := map[string]int64{}
	paths, _ := filepath.Glob(filepath.Join(r.cacheDir, "*", "*.data"))
	for _, path := range paths {
		_, noSums := os.Stat(strings.TrimSuffix(path, ".data") + ".sums")
		if info, err := os.Stat(path); err == nil && noSums != nil {
			found[path] = info.ModTime().UnixNano()
		}
	}
	return found
}

func TestRepeatedScanCopiesNothing(t *testing.T) {
	t.Parallel()
	r := newRemoteRig(t, 1<<30, 1<<30)
	r.fill(seed.Rand(t), 2, 8, fileSamples)
	r.cold(func() {})
	ask := func(when, where string, rows, copies int) {
		t.Helper()
		before := r.cachedExtracts()
		got := r.mustAsk(sql.Request{SQL: "SELECT count(value) FROM m WHERE " + where})
		made := r.cachedExtracts()
		maps.DeleteFunc(made, func(path string, modified int64) bool { return before[path] == modified })
		if got[0] != fmt.Sprint(rows) || len(made) != copies {
			t.Errorf("%s: got %v rows and %d new extracts, want %d and %d", when, got, len(made), rows, copies)
		}
	}
	const pods, all = "pod IN ('pod-1', 'pod-2')", 4 * fileSamples
	ask("at first", pods+" AND time >= '2026-01-01 00:00:01+00'", all-4, 2)
	ask("with another start", pods, all, 1)
	ask("repeated", pods, all, 0)
	ask("with other series", "pod IN ('pod-1', 'pod-3')", all, 2)
	for path := range r.cachedExtracts() {
		if err := os.WriteFile(path, []byte("corrupt"), 0o600); err != nil {
			t.Fatal(err)
		}
	}
	ask("after corruption", pods, all, 2)
	deleted := []*labels.Matcher{matcher(labels.MatchEqual, "pod", "pod-1")}
	r.hide(manifest.Tombstone{Matchers: deleted, MinT: start, MaxT: start})
	ask("after deleting a sample", pods, all-1, 0)
	r.hide(manifest.Tombstone{Matchers: deleted, MinT: math.MinInt64, MaxT: math.MaxInt64})
	ask("after deleting a series", pods, all/2, 2)
}
