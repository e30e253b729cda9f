package compactor

import (
	"context"
	"fmt"
	"log/slog"
	"path/filepath"
	"syscall"
	"testing"
	"time"

	"github.com/prometheus/client_golang/prometheus"

	"herringbone/internal/fsys"
	"herringbone/storage"
	"herringbone/storage/bucket"
	"herringbone/storage/catalog"
	"herringbone/storage/catalog/catalogtest"
	"herringbone/storage/series"
)

// tenants is a store with many small tenants and its compactor, under a clock that stands.
type tenants struct {
	tb        testing.TB
	now       time.Time
	count     int
	catalog   *catalog.Catalog
	store     *storage.Store
	compactor *Compactor
}

func newTenants(tb testing.TB, dir string, count int) *tenants {
	y := &tenants{tb: tb, now: time.Date(2026, 6, 1, 4, 0, 0, 0, time.UTC), count: count}
	now := func() time.Time { return y.now }
	must := func(err error) {
		if err != nil {
			tb.Fatal(err)
		}
	}
	objects, err := bucket.Dir(fsys.OS, filepath.Join(dir, "objects"))
	must(err)
	co := catalog.DefaultOptions()
	co.Now = now
	y.catalog, err = catalog.OpenSQLite(tb.Context(), filepath.Join(dir, "catalog.db"), co, nil)
	must(err)
	tb.Cleanup(func() { _ = y.catalog.Close() })
	log := slog.New(slog.DiscardHandler)
	so := storage.DefaultOptions()
	so.Dir, so.Now = dir, now
	y.store, err = storage.Open(tb.Context(), fsys.OS, objects, y.catalog, so, prometheus.NewRegistry(), log)
	must(err)
	tb.Cleanup(func() { _ = y.store.Close() })
	must(y.store.Replay(tb.Context()))
	o := DefaultOptions()
	o.Catalog, o.Bucket, o.Node, o.Log, o.Now = y.catalog, objects, so.Node, log, now
	y.compactor, err = New(o)
	must(err)
	return y
}

// hour lets each tenant write a sample a minute of some series, two of each metric.
func (y *tenants) hour(count int) {
	const each = 60
	batch := &series.Batch{Entries: make([]series.Entry, count), Samples: make([]series.Sample, count*each)}
	for i := range batch.Entries {
		var key []byte
		for _, l := range [][2]string{{"__name__", fmt.Sprintf("http_metric_%d_total", i/2)}, {"instance", fmt.Sprintf("host-%d:9100", i%2)}, {"job", "shop"}} {
			key = series.AppendKeyLabel(key, l[0], l[1])
		}
		batch.Entries[i] = series.Entry{Key: key, Samples: each}
	}
	for i := range batch.Samples {
		batch.Samples[i] = series.Sample{T: y.now.Add(time.Duration(i%each) * time.Minute).UnixMilli(), V: float64(i * i % 1009)}
	}
	y.now = y.now.Add(time.Hour)
	for n := range y.count {
		if _, err := y.store.Append(context.Background(), series.Tenant(fmt.Sprintf("team-%d", n)), batch); err != nil {
			y.tb.Fatal(err)
		}
	}
}

func (y *tenants) flush() {
	if err := y.store.Flush(context.Background()); err != nil {
		y.tb.Fatal(err)
	}
}

func (y *tenants) compact() {
	if err := y.compactor.Settle(context.Background()); err != nil {
		y.tb.Fatal(err)
	}
}

// files is how many a tenant has at most.
func (y *tenants) files() (most int) {
	count := map[series.Tenant]int{}
	for f := range y.catalog.Snapshot().All() {
		count[f.Tenant]++
		most = max(most, count[f.Tenant])
	}
	return most
}

// A file costs some kilobytes, a sync and a row of the catalog whatever is in it.
func TestSmallTenantsHaveFewFiles(t *testing.T) {
	y := newTenants(t, catalogtest.Dir(t), 3)
	y.hour(20)
	y.flush()
	if n := y.files(); n != 1 {
		t.Errorf("a small tenant has %d files after its first flush", n)
	}
	for range 19 {
		y.hour(20)
		y.flush()
		y.compact()
		if n := y.files(); n > 8 {
			t.Fatalf("a small tenant has %d files at %v", n, y.now)
		}
	}
	y.now = y.now.Add(4 * time.Hour)
	y.compact()
	if n := y.files(); n != 1 {
		t.Errorf("a small tenant has %d files of a day that is over", n)
	}
	for _, count := range []int{1002, 20} {
		y.hour(count)
		y.flush()
		for f := range y.catalog.Snapshot().All() {
			if f.Level == 0 && f.Partition == "" {
				t.Errorf("a tenant that has grown flushed %d series to %s", count, f.Name)
			}
		}
	}
}

// BenchmarkTenants flushes four hours of many small tenants, each by itself, and compacts them after that and when the
// day is over. CPU is that of the process. Once is enough: -benchtime 1x.
func BenchmarkTenants(b *testing.B) {
	for _, count := range []int{500, 5000} {
		b.Run(fmt.Sprint(count), func(b *testing.B) {
			for b.Loop() {
				y := newTenants(b, b.TempDir(), count)
				measure := func(what string, do func()) {
					began, cpu := time.Now(), processCPU(resources(b))
					do()
					b.ReportMetric(time.Since(began).Seconds(), what+"-s")
					b.ReportMetric((processCPU(resources(b)) - cpu).Seconds(), what+"-cpu-s")
				}
				for range 4 {
					y.hour(20)
					measure("flush", y.flush)
				}
				b.ReportMetric(float64(y.files()), "flushed-files/tenant")
				measure("compact", y.compact)
				y.now = y.now.Add(25 * time.Hour)
				measure("close", y.compact)
				b.ReportMetric(float64(y.files()), "files/tenant")
				b.ReportMetric(float64(resources(b).Maxrss)/1024, "peak-MiB") // Of all that ran in this process.
			}
		})
	}
}

// resources is what this process has used.
func resources(b *testing.B) (u syscall.Rusage) {
	if err := syscall.Getrusage(syscall.RUSAGE_SELF, &u); err != nil {
		b.Fatal(err)
	}
	return u
}

func processCPU(u syscall.Rusage) time.Duration {
	return time.Duration(u.Utime.Nano() + u.Stime.Nano())
}
