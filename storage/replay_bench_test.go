package storage

import (
	"flag"
	"fmt"
	"log/slog"
	"path/filepath"
	"runtime"
	"syscall"
	"testing"
	"time"

	"github.com/prometheus/client_golang/prometheus"
	"github.com/prometheus/prometheus/model/labels"

	"herringbone/internal/fsys"
	"herringbone/internal/seed"
	"herringbone/storage/bucket"
	"herringbone/storage/catalog"
	"herringbone/storage/catalog/catalogtest"
	"herringbone/storage/series"
)

var (
	replaySeries  = flag.Int("replay.series", 200_000, "series in the WAL of BenchmarkReplay")
	replayScrapes = flag.Int("replay.scrapes", 40, "samples of each series in the WAL of BenchmarkReplay")
)

// BenchmarkReplay measures a start after a crash. By default, the WAL has ten minutes of scrapes at an interval of 15 seconds.
func BenchmarkReplay(b *testing.B) {
	must := func(err error) {
		b.Helper()
		if err != nil {
			b.Fatal(err)
		}
	}
	o := DefaultOptions()
	o.Dir = b.TempDir()
	o.GenerationBytes = 1 << 40 // Nothing is flushed.
	objects, err := bucket.Dir(fsys.OS, filepath.Join(o.Dir, "objects"))
	must(err)
	c, err := catalog.OpenSQLite(b.Context(), catalogtest.In(b, o.Dir), catalog.DefaultOptions(), nil)
	must(err)
	defer c.Close()
	start := func() *Store {
		s, err := Open(b.Context(), fsys.OS, objects, c, o, prometheus.NewRegistry(), slog.New(slog.DiscardHandler))
		must(err)
		must(s.Replay(b.Context()))
		return s
	}
	writer := start()
	must(writeScrapes(b, writer))
	must(writer.Close())
	processCPU := func() time.Duration {
		var u syscall.Rusage
		must(syscall.Getrusage(syscall.RUSAGE_SELF, &u))
		return time.Duration(u.Utime.Nano() + u.Stime.Nano())
	}
	var cpu time.Duration
	b.ResetTimer()
	for range b.N {
		b.StopTimer()
		runtime.GC()
		b.StartTimer()
		before := processCPU()
		s := start()
		cpu += processCPU() - before
		if got := s.KnownSeriesIn(series.DefaultTenant); int(got) != *replaySeries {
			b.Fatalf("replayed %d series, want %d", got, *replaySeries)
		}
		must(s.Close())
	}
	b.ReportMetric(cpu.Seconds()/float64(b.N), "cpu-s/op")
}

// writeScrapes writes counters and constants, in requests of Prometheus' default size.
func writeScrapes(b *testing.B, s *Store) error {
	const perRequest, perPod = 2000, 500
	keys, values := make([][]byte, *replaySeries), make([]float64, *replaySeries)
	for i := range keys {
		pod := i / perPod
		keys[i] = series.AppendKey(nil, labels.FromStrings("__name__", fmt.Sprint("app_metric_", i%100), "cluster", "production",
			"handler", fmt.Sprint("/api/", i%perPod/100), "instance", fmt.Sprintf("10.0.%d.%d:8080", pod/256, pod%256),
			"job", fmt.Sprint("service-", pod%50), "namespace", fmt.Sprint("team-", pod%20), "pod", fmt.Sprint("pod-", pod)))
	}
	rng, first := seed.Rand(b), time.Now().Add(-time.Duration(*replayScrapes)*15*time.Second).UnixMilli()
	var batch series.Batch
	for scrape := range int64(*replayScrapes) {
		for i, key := range keys {
			values[i] += float64(i % 2 * rng.IntN(100))
			batch.Entries = append(batch.Entries, series.Entry{Key: key, Samples: 1})
			batch.Samples = append(batch.Samples, series.Sample{T: first + scrape*15_000 + int64(i/perPod), V: values[i]})
			if len(batch.Entries) < perRequest && i < len(keys)-1 {
				continue
			}
			if _, err := s.Append(b.Context(), series.DefaultTenant, &batch); err != nil {
				return err
			}
			batch.Reset()
		}
	}
	return nil
}
