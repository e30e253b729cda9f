package merge

import (
	"bytes"
	"fmt"
	"math/rand/v2"
	"testing"

	"github.com/prometheus/prometheus/model/labels"

	"herringbone/compactor/compacttest"
	"herringbone/compactor/plan"
	"herringbone/storage/block"
	"herringbone/storage/manifest"
	"herringbone/storage/series"
)

// BenchmarkLargePartition merges four flushes of one histogram metric, with the default limits.
func BenchmarkLargePartition(b *testing.B) {
	for _, c := range []struct{ series, samples int }{{200_000, 60}, {200_000, 2}, {1_000_000, 2}} {
		b.Run(fmt.Sprintf("series=%d/samples=%d", c.series, c.samples), func(b *testing.B) {
			for b.Loop() {
				r := newRig(b, Options{})
				for flush := range 4 {
					r.Commit(r.Write(day(compacttest.Day), plan.LevelFlushed, manifest.Samples, func(buf *bytes.Buffer) (block.Meta, error) {
						return flushHistogram(buf, c.series, flush*c.samples, c.samples)
					}))
				}
				j := r.job(plan.Merge, manifest.Samples, plan.LevelFlushed, day(compacttest.Day), r.Live(manifest.Samples)...)
				j.MaxSeries = defaultMemoryBytes / 4 / plan.SeriesMemory
				base, w := baseHeap(), &heapWatch{every: int64(c.series / 1000)}
				r.x.opts.Bucket = &observed{r.Bucket, w.look}
				before := cpuTime()
				res := r.run(j)
				b.ReportMetric(float64(cpuTime()-before)/float64(res.InputRows), "cpu-ns/sample")
				b.ReportMetric(float64(w.live-base)/(1<<20), "live-MiB")
			}
		})
	}
}

func flushHistogram(buf *bytes.Buffer, count, firstScrape, scrapes int) (block.Meta, error) {
	o := block.LevelOptions(plan.LevelFlushed)
	o.BlockSeries = block.DefaultBlockSeries
	o.Labels = []string{"instance", "job", "le", "namespace", "node", "pod", "uid"}
	w, err := block.NewWriter(buf, o)
	if err != nil {
		return block.Meta{}, err
	}
	rng := rand.New(rand.NewPCG(1, uint64(firstScrape)))
	var s series.Samples
	for i := range count {
		pod, value := i/36, float64(10*firstScrape)
		s.Reset()
		for k := range scrapes {
			value += float64(rng.IntN(10))
			s.AppendFloat(compacttest.Day*series.DayMillis+int64((firstScrape+k)*15_000+pod%15_000), value, 0)
		}
		err := w.Append(labels.FromStrings("__name__", "http_request_duration_seconds_bucket", "instance", fmt.Sprintf("%09d:8080", pod),
			"job", fmt.Sprint("service-", pod/10), "le", fmt.Sprint(10+i%36), "namespace", fmt.Sprint("team-", pod%50),
			"node", fmt.Sprint("worker-", pod/30), "pod", fmt.Sprint("service-6d4cf56db6-", pod), "uid", fmt.Sprintf("%036d", pod)), &s)
		if err != nil {
			return block.Meta{}, err
		}
	}
	return w.Close()
}
