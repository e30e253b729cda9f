package e2e

import (
	"bytes"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"math"
	"math/rand/v2"
	"net/http"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/prometheus/prometheus/model/labels"
	"golang.org/x/sys/unix"

	"herringbone/internal/fsys/fsystest"
	"herringbone/internal/seed"
	"herringbone/internal/tier"
)

// sizeLimitConfig shortens only the grace period, and the timeouts that must be below it.
const sizeLimitConfig = `
query: {timeout: 10ms}
sql: {enabled: false, timeout: 10ms, max_timeout: 10ms}
collection: {grace: 20ms}
`

// A node with a size limit ingests three times the capacity of its disk, and retains the newest samples without gaps.
func TestSizeLimitOnASmallDisk(t *testing.T) {
	tier.In(t, tier.Load)
	t.Parallel()
	const disk, limit, perBatch, step = 32 << 20, 16 << 20, 6000, 10_000
	fsystest.SmallDisk(t, disk, func(dir string) {
		n := newNode(t, sizeLimitConfig)
		n.move(filepath.Join(dir, "data"))
		n.args = append(n.args, "--storage.tsdb.retention.size=16MB")
		n.startReady()
		metric := func(name string) float64 {
			v, err := n.metricValue("herringbone_" + name)
			if err != nil {
				t.Fatal(err)
			}
			return v
		}
		r, at := rand.New(rand.NewPCG(1, 1)), seed.Start(t).AddDate(-1, 0, 0).UnixMilli()
		var first []point // All samples of the first series.
		var peak int64
		for metric("storage_flushed_bytes_total") < 3*disk {
			batch := make([]sent, 10)
			for i := range batch {
				batch[i].labels = labels.FromStrings("__name__", "m", "i", fmt.Sprint(i))
				for k := range int64(perBatch) {
					batch[i].points = append(batch[i].points, floatPoint(at+k*step, r.NormFloat64()))
				}
			}
			at, first = at+perBatch*step, append(first, batch[0].points...)
			n.mustSend(protocolOne, batch)
			peak = max(peak, dataBytes(n.dir))
		}
		t.Logf("files and WAL used at most %.1f MiB; %.1f MiB of the disk are free", float64(peak)/(1<<20), metric("disk_free_bytes")/(1<<20))
		if failed := metric("storage_flush_failures_total"); failed > 0 {
			t.Errorf("%v flushes failed", failed)
		}
		await(t, "usage near the limit", time.Minute, func() error {
			if used := metric("compactor_size_used_bytes"); used > limit || used < limit/2 {
				return fmt.Errorf("%.0f bytes are used", used)
			}
			return nil
		})
		n.process.stop()
		n.fsck()
		n.configure(func(string) string { return "" })
		n.startReady()
		all, err := n.readSamples(0, math.MaxInt64/2, labels.MustNewMatcher(labels.MatchEqual, "i", "0"))
		got := all[labels.FromStrings("__name__", "m", "i", "0").String()]
		if err != nil || len(got) < len(first)/10 || !slices.EqualFunc(got, first[len(first)-len(got):], point.equal) {
			t.Errorf("the %d samples that are left of %d are too few, or not the newest: %v", len(got), len(first), err)
		}
		n.process.stop()
	})
}

// Imports, backfills and compaction stop before the disk is full, so that live writes continue. A running import waits.
func TestDiskSpaceIsReservedForLiveWrites(t *testing.T) {
	tier.In(t, tier.Normal)
	t.Parallel()
	const disk = 32 << 20
	fsystest.SmallDisk(t, disk, func(dir string) {
		n := newNode(t, "compaction: {interval: 1h, level0_files: 2}")
		n.move(filepath.Join(dir, "data"))
		n.args = append(n.args, "--storage.tsdb.retention.size=16MB")
		n.startReady()
		n.mustDo(http.MethodPost, "/-/expire", "", "")
		r := rand.New(rand.NewPCG(1, 1))
		today := daysAgo(t, 0)
		for day := 2; day < 22; day++ { // More than half of the limit.
			history := sent{labels: labels.FromStrings("__name__", "history")}
			for k := range int64(65_000) {
				history.points = append(history.points, floatPoint(today.AddDate(0, 0, -day).UnixMilli()+k, r.NormFloat64()))
			}
			n.mustSend(protocolOne, []sent{history})
			n.flush()
		}
		write := func(age time.Duration) error {
			_, err := n.do(http.MethodPost, "/write?precision=ms", "", fmt.Appendf(nil, "m value=1 %d\n", time.Now().Add(-age).UnixMilli()))
			return err
		}
		wantError := func(err error, text string) {
			t.Helper()
			if err == nil || !strings.Contains(err.Error(), text) {
				t.Errorf("want an error with %q, got %v", text, err)
			}
		}
		body, input := io.Pipe()
		imported := make(chan int, 1)
		go func() {
			defer close(imported)
			if response, err := http.Post(n.url("/api/v1/import/prometheus"), "text/plain", body); err == nil {
				imported <- response.StatusCode
			}
		}()
		piece := bytes.Repeat([]byte("#"+strings.Repeat(" ", 1000)+"\nimported 1 1\n"), 8000)
		if _, err := input.Write(piece); err != nil { // It is larger than the buffers, so the import has started.
			t.Fatal(err)
		}
		filler, err := os.Create(filepath.Join(dir, "filler"))
		if err != nil {
			t.Fatal(err)
		}
		defer filler.Close()
		fill := func() { // It is repeated, because the catalog grows.
			var space unix.Statfs_t
			size, err := filler.Seek(0, io.SeekEnd)
			if err := errors.Join(err, unix.Statfs(dir, &space)); err != nil {
				t.Fatal(err)
			}
			size += int64(space.Bavail)*space.Bsize - disk/45
			if err := errors.Join(filler.Truncate(size), unix.Fallocate(int(filler.Fd()), 0, 0, size)); err != nil {
				t.Fatal(err)
			}
		}
		fill()
		go func() { _, _ = input.Write(piece); input.Close() }()

		_, err = n.do(http.MethodPost, "/api/v1/import/prometheus", "", []byte("imported 1\n"))
		wantError(err, "are paused")
		wantError(write(2*time.Hour), "are paused")
		for range 3 { // Two are of the same day.
			if err := write(0); err != nil {
				t.Fatal(err)
			}
			n.flush()
			fill()
		}
		_, err = n.do(http.MethodPost, "/-/compact", "", nil)
		wantError(err, "reserved for live writes")
		if len(imported) > 0 {
			t.Errorf("the import ended with %d on a full disk", <-imported)
		}

		if err := errors.Join(filler.Truncate(0), write(2*time.Hour)); err != nil {
			t.Error(err)
		}
		if status := <-imported; status != http.StatusNoContent {
			t.Errorf("the import ended with %d", status)
		}
		n.process.stop()
	})
}

// dataBytes returns the size of the data files and the WAL, apart from files that are deleted meanwhile.
func dataBytes(dir string) (bytes int64) {
	for _, sub := range []string{"wal", "objects/default"} {
		_ = filepath.Walk(filepath.Join(dir, sub), func(_ string, info fs.FileInfo, err error) error {
			if err == nil {
				bytes += info.Size()
			}
			return nil
		})
	}
	return bytes
}
