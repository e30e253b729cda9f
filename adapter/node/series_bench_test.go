package node

import (
	"fmt"
	"log/slog"
	"path/filepath"
	"syscall"
	"testing"

	"github.com/prometheus/client_golang/prometheus"

	"herringbone/storage"
	"herringbone/storage/bucket"
	"herringbone/storage/catalog"
	"herringbone/storage/fsys"
	"herringbone/storage/series"
)

// BenchmarkNewSeries appends one sample to series that nobody has seen before: they are registered,
// logged, synced and kept. CPU is that of the process, with the collection of garbage.
func BenchmarkNewSeries(b *testing.B) {
	const perBatch = 2000
	s := benchStore(b)
	batch := &series.Batch{Entries: make([]series.Entry, perBatch), Samples: make([]series.Sample, perBatch)}
	keys, cpu := make([][]byte, perBatch), int64(0)
	for n := 0; b.Loop(); n++ {
		b.StopTimer()
		for i := range keys {
			keys[i] = newSeriesKey(keys[i][:0], n*perBatch+i)
			batch.Entries[i] = series.Entry{Key: keys[i], Samples: 1}
			batch.Samples[i] = series.Sample{T: 1_700_000_000_000, V: float64(n)}
		}
		before := cpuTime(b)
		b.StartTimer()
		if _, err := s.Append(b.Context(), series.DefaultTenant, batch); err != nil {
			b.Fatal(err)
		}
		b.StopTimer()
		cpu += cpuTime(b) - before
		b.StartTimer()
	}
	b.ReportMetric(float64(b.Elapsed().Nanoseconds())/float64(b.N)/perBatch, "ns/series")
	b.ReportMetric(float64(cpu)/float64(b.N)/perBatch, "cpu-ns/series")
}

func cpuTime(b *testing.B) int64 {
	var used syscall.Rusage
	if err := syscall.Getrusage(syscall.RUSAGE_SELF, &used); err != nil {
		b.Fatal(err)
	}
	return used.Utime.Nano() + used.Stime.Nano()
}

// newSeriesKey is the key of one of very many series, with a label whose values are
// as many as every fifth of them.
func newSeriesKey(key []byte, i int) []byte {
	for _, p := range [][2]string{
		{"__name__", fmt.Sprintf("node_metric_number_%d_total", i%200)}, {"cluster", "eu-central-1"}, {"cpu", fmt.Sprint(i % 16)},
		{"id", fmt.Sprintf("container-%08x", i/5)}, {"instance", fmt.Sprintf("host-%04d.example.org:9100", i/200)},
		{"job", "node-exporter"}, {"mode", "user"}, {"namespace", "monitoring"},
	} {
		key = series.AppendKeyLabel(key, p[0], p[1])
	}
	return key
}

// benchStore is a store that flushes nothing by itself.
func benchStore(b *testing.B) *storage.Store {
	o := storage.DefaultOptions()
	o.Dir = b.TempDir()
	objects, err := bucket.Dir(fsys.OS, filepath.Join(o.Dir, "objects"))
	if err != nil {
		b.Fatal(err)
	}
	c, err := catalog.OpenSQLite(b.Context(), filepath.Join(o.Dir, "catalog.db"), catalog.DefaultOptions(), nil)
	if err != nil {
		b.Fatal(err)
	}
	s, err := storage.Open(b.Context(), fsys.OS, objects, c, o, prometheus.NewRegistry(), slog.New(slog.DiscardHandler))
	if err == nil {
		err = s.Replay(b.Context())
	}
	if err != nil {
		b.Fatal(err)
	}
	b.Cleanup(func() {
		_ = s.Close()
		_ = c.Close()
	})
	return s
}
