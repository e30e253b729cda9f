package compactor

import (
	"bytes"
	"fmt"
	"math"
	"testing"
	"time"

	"github.com/prometheus/prometheus/model/labels"

	"herringbone/compactor/plan"
	"herringbone/storage/aggregate"
	"herringbone/storage/block"
	"herringbone/storage/manifest"
	"herringbone/storage/series"
)

// unevenSeries has a number of samples at each of its times.
type unevenSeries struct {
	labels        labels.Labels
	times, counts []int64
}

func (m *retentionModel) writeSamples(buf *bytes.Buffer, o block.Options, all []unevenSeries) (block.Meta, error) {
	w, err := block.NewWriter(buf, o)
	m.must(err)
	for _, s := range all {
		m.must(w.Append(s.labels, &series.Samples{Times: s.times, Values: make([]float64, len(s.times))}))
	}
	return w.Close()
}

// writeUneven writes a day of samples or aggregates. Each series changes its rate at some time, and a few are much faster.
func (m *retentionModel) writeUneven(kind manifest.Kind, ago int64, count int) (f manifest.File, all []unevenSeries) {
	unit, name := plan.Unit{Day: series.Day(m.now.UnixMilli()) - ago, Days: 1}, []string{"good", "junk"}
	change, steps := unit.First()+m.r.Int64N(series.DayMillis), [2]int64{60_000 << m.r.IntN(6), 60_000 << m.r.IntN(6)}
	for i := range count {
		s, rate := unevenSeries{labels: labels.FromStrings("__name__", fmt.Sprint("m", 3*i/count), "i", fmt.Sprintf("%s%05d", name[2*i/count], i))}, int64(1)
		if kind != manifest.Samples && m.r.IntN(10) == 0 {
			rate = 60
		}
		for at := unit.Day*series.DayMillis + 60_000; at < unit.End()-60_000; at += steps[min(max(at-change, 0), 1)] {
			s.times, s.counts = append(s.times, at), append(s.counts, rate)
		}
		all = append(all, s)
	}
	f = m.rig.Write(unit, plan.LevelDay, kind, func(buf *bytes.Buffer) (block.Meta, error) {
		o := block.Options{Labels: []string{"i"}, BlockSeries: block.DefaultBlockSeries}
		if kind == manifest.Samples {
			return m.writeSamples(buf, o, all)
		}
		w, err := block.NewAggregateWriter(buf, block.AggregateOptions{Options: o, Resolution: kind.Resolution()})
		m.must(err)
		for _, s := range all {
			zeros := make([]float64, len(s.times))
			m.must(w.Append(s.labels, &aggregate.Buckets{
				Ends: s.times, Counts: s.counts, FirstTimes: s.times, LastTimes: s.times, Stales: make([]int64, len(s.times)),
				Mins: zeros, Maxs: zeros, Sums: zeros, Firsts: zeros, Lasts: zeros, Increases: zeros,
			}))
		}
		return w.Close()
	})
	f.Tenant, f.SamplesDropped = "a", kind != manifest.Samples && m.r.IntN(4) > 0
	return f, all
}

// The oracle counts every sample. Small stores must be counted exactly, and large ones within the margin.
func TestLossCountModel(t *testing.T) {
	for world := range 12 {
		t.Run(fmt.Sprint(world), func(t *testing.T) {
			m, count, below, above := newRetentionModel(t), 6, 1e-9, 1e-9
			if world == 0 {
				count, below, above = 4000, 0.01, 0.15
			}
			var stored []unevenSeries
			for ago := range int64(8) {
				f, all := m.writeUneven([]manifest.Kind{manifest.Samples, manifest.Aggregates(60_000)}[m.r.IntN(2)], ago+1, count)
				if m.rig.Commit(f); f.Kind == manifest.Samples || f.SamplesDropped {
					stored = append(stored, all...)
				}
			}
			age := func() time.Duration { return time.Duration(m.r.Int64N(int64(9 * wholeDay))) }
			deleted := m.now.Add(-age()).UnixMilli()
			m.delete("a", "junk.*", deleted, math.MaxInt64)
			for range 5 {
				next := DefaultOptions()
				next.DefaultKeep, next.Retention = age(), m.rules("a", modelSetting{rules: [3]time.Duration{age() * time.Duration(m.r.IntN(2))}})
				var kept, lost float64
				for _, s := range stored {
					cutoff, junk := m.tuned().policy.Cutoff("a", definition(next.Retention, next.DefaultKeep, s.labels), m.now), s.labels.Get("i")[0] == 'j'
					for i, at := range s.times {
						if junk && at >= deleted {
							break
						}
						if kept += float64(s.counts[i]); at <= cutoff {
							lost += float64(s.counts[i])
						}
					}
				}
				got, err := ExpiredByChange(t.Context(), m.bucket, m.catalog.Snapshot(), "a", m.opts, next, m.now)
				t.Logf("counted %.3f for a loss of %.3f", got, lost/kept)
				if want := lost / kept; err != nil || got < want-below || got > want+above {
					t.Errorf("the loss is %v, want %v: %v", got, want, err)
				}
			}
		})
	}
}

func TestSizeLimitFollowsAChangedScrapeInterval(t *testing.T) {
	for world := range 10 {
		t.Run(fmt.Sprint(world), func(t *testing.T) {
			m := newRetentionModel(t)
			f, _ := m.writeUneven(manifest.Samples, 2, 6)
			m.rig.Commit(f)
			m.must(m.restart(modelSettings{"a": {limit: f.Size * 5 / 8}}, 1))
			if rows, _ := m.stored(); math.Abs(float64(len(rows))/float64(f.Rows)-0.5) > 0.04 {
				t.Errorf("%d of %d rows are left, want half", len(rows), f.Rows)
			}
		})
	}
}
