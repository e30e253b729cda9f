package remote

import (
	"context"
	"fmt"
	"syscall"
	"testing"
	"time"

	"github.com/prometheus/prometheus/prompb"
	writev2 "github.com/prometheus/prometheus/prompb/io/prometheus/write/v2"

	"herringbone/storage/series"
)

// benchSeries is what a node exporter's series look like: 150 bytes of labels.
func benchSeries(i int) []string {
	return []string{
		"__name__", fmt.Sprintf("node_cpu_seconds_total_%d", i/64), "cluster", "production-eu-1", "cpu", fmt.Sprint(i % 8),
		"instance", fmt.Sprintf("node-%03d.example.org:9100", i/64), "job", "node-exporter", "mode", []string{"idle", "user", "system", "iowait"}[i%4],
	}
}

const benchSamples = 2000

func benchOne(b testing.TB) []byte {
	req := &prompb.WriteRequest{}
	for i := range benchSamples {
		req.Timeseries = append(req.Timeseries, prompb.TimeSeries{
			Labels:  labelsOne(benchSeries(i)),
			Samples: []prompb.Sample{{Value: float64(i) * 1.37, Timestamp: now.UnixMilli() + int64(i%7)}},
		})
	}
	return encode(b, req)
}

func benchTwo(b testing.TB) []byte {
	req, table := &writev2.Request{}, writev2.NewSymbolTable()
	for i := range benchSamples {
		req.Timeseries = append(req.Timeseries, writev2.TimeSeries{
			LabelsRefs: refsTwo(&table, benchSeries(i)),
			Samples:    []writev2.Sample{{Value: float64(i) * 1.37, Timestamp: now.UnixMilli() + int64(i%7)}},
			Metadata:   writev2.Metadata{Type: 1, HelpRef: table.Symbolize("Seconds the CPUs spent in each mode."), UnitRef: table.Symbolize("seconds")},
		})
	}
	req.Symbols = table.Symbols()
	return encode(b, req)
}

func cpuTime() time.Duration {
	var u syscall.Rusage
	if err := syscall.Getrusage(syscall.RUSAGE_SELF, &u); err != nil {
		return 0
	}
	return time.Duration(u.Utime.Nano() + u.Stime.Nano())
}

func decodeVersion(d *decoder, v version, body []byte) error {
	if v == versionTwo {
		return d.decodeTwo(body)
	}
	return d.decodeOne(body)
}

// sinkFunc is a Sink that only counts.
type sinkFunc func(*series.Batch) (series.Written, error)

func (f sinkFunc) Append(_ context.Context, _ series.Tenant, b *series.Batch) (series.Written, error) {
	return f(b)
}
