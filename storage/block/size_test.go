package block

import (
	"context"
	"slices"
	"testing"
	"time"

	"github.com/golang/snappy"
	"github.com/prometheus/prometheus/model/labels"
	"github.com/prometheus/prometheus/prompb"

	"herringbone/adapter/bench/workload"
	"herringbone/storage/series"
)

// benchLoad makes the series that the load program writes.
func benchLoad(t testing.TB, count int, long time.Duration) []one {
	t.Helper()
	l := workload.DefaultLoad()
	l.Series, l.Duration, l.Start = count, long, time.UnixMilli(start)
	requests, err := workload.NewRequests(l, count)
	if err != nil {
		t.Fatal(err)
	}
	var all []one
	for {
		body, _, ok := requests.Next(l.Steps())
		if !ok {
			return sorted(all)
		}
		raw, err := snappy.Decode(nil, body)
		if err != nil {
			t.Fatal(err)
		}
		var r prompb.WriteRequest
		if err := r.Unmarshal(raw); err != nil {
			t.Fatal(err)
		}
		for i, from := range r.Timeseries { // All series, in the same order each time.
			if len(all) == i {
				b := labels.NewScratchBuilder(len(from.Labels))
				for _, l := range from.Labels {
					b.Add(l.Name, l.Value)
				}
				all = append(all, one{b.Labels(), &series.Samples{}})
			}
			for _, s := range from.Samples {
				all[i].s.AppendFloat(s.Timestamp, s.Value, 0)
			}
		}
	}
}

// BenchmarkSize says where the bytes of files go, on samples like those of the load
// program: six hours as they are flushed and merged, and a day.
func BenchmarkSize(b *testing.B) {
	for _, c := range []struct {
		name  string
		level int
		count int
		long  time.Duration
	}{
		{"flushed", 0, 4000, time.Hour},
		{"part of a day", 1, 2000, 6 * time.Hour},
		{"day", 2, 600, 24 * time.Hour},
	} {
		all := benchLoad(b, c.count, c.long)
		o := LevelOptions(c.level)
		o.Labels = LabelsByUse(func(yield func(labels.Labels) bool) {
			for _, x := range all {
				if !yield(x.ls) {
					return
				}
			}
		})
		f := write(b, o, all)
		b.Run(c.name+"/write", func(b *testing.B) {
			before := cpuTime()
			for b.Loop() {
				write(b, o, all)
			}
			reportBytes(b, f)
			b.ReportMetric(float64(cpuTime()-before)/float64(f.meta.Rows)/float64(b.N), "cpu-ns/sample")
		})
		b.Run(c.name+"/read", func(b *testing.B) {
			r := f.open(b)
			before := cpuTime()
			for b.Loop() {
				if err := r.Each(context.Background(), func(labels.Labels, *series.Samples) error { return nil }); err != nil {
					b.Fatal(err)
				}
			}
			b.ReportMetric(float64(cpuTime()-before)/float64(f.meta.Rows)/float64(b.N), "cpu-ns/sample")
		})
	}
}

// reportBytes reports the bytes a sample of a file: of its columns, and of what
// stands behind them.
func reportBytes(b *testing.B, f written) {
	layout, err := f.open(b).Layout(context.Background())
	if err != nil {
		b.Fatal(err)
	}
	bytes := map[string]int64{"all": f.meta.Size, "tail": f.meta.Size}
	for _, g := range layout.RowGroups {
		bytes["tail"] -= g.Bytes
		for name, n := range g.Columns {
			if !slices.Contains([]string{columnTime, columnValue}, name) {
				name = "others"
			}
			bytes[name] += n
		}
	}
	for name, n := range bytes {
		b.ReportMetric(float64(n)/float64(f.meta.Rows), name+"-B/sample")
	}
}
