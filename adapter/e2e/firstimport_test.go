package e2e

import (
	"errors"
	"fmt"
	"log/slog"
	"net/http"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/prometheus/prometheus/model/labels"
	"github.com/prometheus/prometheus/storage"
	"github.com/prometheus/prometheus/tsdb"

	"herringbone/internal/seed"
	"herringbone/internal/tier"
)

// The history of TestMigrationIntoAnEmptyStore has samples on the first days of each month.
const migratedMonths, migratedDays, migratedPerDay = 3, 2, 5760

// This follows docs/migrating/prometheus.md on the first day of a store, with a history that fits only after downsampling.
func TestMigrationIntoAnEmptyStore(t *testing.T) {
	tier.In(t, tier.Load)
	t.Parallel()
	limit := tier.Size(2<<20, 16<<20, 16<<20)
	const ofTenant, ofStore = "tenants: {retention_size: {default: %dB}}\n", "storage: {retention_size: %dB}\n" // The latter is at least 16 MiB.
	settings := fmt.Sprintf(tier.Size(ofTenant, ofStore, ofStore), limit) + "downsampling: [{resolution: 1h, after: 30d, keep_samples: false}]\n"
	first, seriesCount := time.Date(2024, time.March, 1, 0, 0, 0, 0, time.UTC), limit/(migratedMonths*migratedDays*migratedPerDay*6)
	blocks := writeMigratedBlocks(t, first, seriesCount)

	n := startMonitoredStore(t, settings+sizeLimitConfig)
	wantNoChange := func() {
		t.Helper()
		if out := runCommand(t, true, "retention", "status", "--url="+n.url("")); !strings.Contains(out, "No changes are pending") {
			t.Error(out)
		}
	}
	reload := func(more string) {
		n.configure(func(string) string { return settings + sizeLimitConfig + more })
		n.mustDo(http.MethodPost, "/-/reload", "", "")
	}
	for month := range migratedMonths {
		wantNoChange()
		start, end := first.AddDate(0, month, 0).Format(time.RFC3339), first.AddDate(0, month+1, 0).Add(-time.Millisecond).Format(time.RFC3339Nano)
		runCommand(t, true, "import", "tsdb", blocks, "--start="+start, "--end="+end, "--url="+n.url(""))
		n.flush()
		reload("compaction: {settle: 0s, level0_age: 0s, late_age: 0s}\n") // Instead of waiting for an hour.
		n.mustDo(http.MethodPost, "/-/compact", "", "")
		reload("")
		dropped, err := n.metricValue(`herringbone_compactor_rows_total{what="dropped"}`)
		if want := (month + 1) * migratedDays * migratedPerDay * seriesCount; err != nil || int(dropped) != want {
			t.Errorf("%.0f of %d samples were downsampled: %v", dropped, want, err)
		}
	}
	if raw, err := n.metricValue("herringbone_storage_flushed_bytes_total"); err != nil || raw <= float64(limit) {
		t.Errorf("the raw samples have %.0f bytes, and should exceed the limit: %v", raw, err)
	}
	n.mustDo(http.MethodPost, "/-/expire", "", "") // It applies whatever would apply a day later.

	n.process.stop()
	n.configure(func(string) string { return settings }) // Queries need their default timeout.
	n.startReady()
	wantNoChange()
	for month := range migratedMonths {
		for day := range migratedDays {
			end := first.AddDate(0, month, day+1)
			complete, err := n.queryRange(fmt.Sprint("count_over_time(m[1d]) == ", migratedPerDay), end, end)
			if err != nil || len(complete) != seriesCount {
				t.Errorf("%d of %d series are complete on the day before %v: %v", len(complete), seriesCount, end, err)
			}
		}
	}
}

// startMonitoredStore starts an empty store with self-monitoring, and waits for its first retention run. That run races with the
// first scrape, so it tries several stores, and prefers one that has a pending change.
func startMonitoredStore(t *testing.T, config string) *runningNode {
	for left := tier.Size(1, 6, 6); ; left-- {
		n := newNode(t, config)
		n.args = slices.DeleteFunc(n.args, func(arg string) bool { return arg == "--self-monitoring=false" })
		n.startReady()
		await(t, "the first retention run", time.Minute, func() error {
			at, err := n.metricValue(`herringbone_compactor_last_success_timestamp_seconds{step="expire"}`)
			if err == nil && at == 0 {
				return errors.New("it has not finished")
			}
			return err
		})
		if left == 1 || strings.Contains(n.mustDo(http.MethodGet, "/api/v1/status/compactor", "", ""), `"waiting"`) {
			return n
		}
		n.process.stop()
	}
}

// writeMigratedBlocks returns a Prometheus data directory with a block for each month. Its random values take over 6 bytes each.
func writeMigratedBlocks(t *testing.T, first time.Time, seriesCount int) string {
	const day = int64(24 * time.Hour / time.Millisecond)
	must := func(err error) {
		if err != nil {
			t.Fatal(err)
		}
	}
	dir, r := t.TempDir(), seed.Rand(t)
	for month := range migratedMonths {
		w, err := tsdb.NewBlockWriter(slog.New(slog.DiscardHandler), dir, 31*day)
		must(err)
		start := first.AddDate(0, month, 0).UnixMilli() + 1
		for i := range seriesCount {
			appender, ls := w.Appender(t.Context()), labels.FromStrings("__name__", "m", "i", fmt.Sprint(i))
			var ref storage.SeriesRef
			for k := range int64(migratedDays * migratedPerDay) {
				ref, err = appender.Append(ref, ls, start+k*day/migratedPerDay, r.NormFloat64())
				must(err)
			}
			must(appender.Commit())
		}
		_, err = w.Flush(t.Context())
		must(err)
		must(w.Close())
	}
	return dir
}
