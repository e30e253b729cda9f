package compactor

import (
	"bytes"
	"fmt"
	"math"
	"math/rand/v2"
	"testing"
	"time"

	"herringbone/compactor/compacttest"
	"herringbone/compactor/plan"
	"herringbone/storage/block"
	"herringbone/storage/manifest"
	"herringbone/storage/series"
)

// importDays adds a flushed file for each of the last days, with timestamps that are shifted by some milliseconds, and with
// some constant series.
func (y *testNode) importDays(days, shift int64, constants int) {
	for ago := range days {
		day := plan.Unit{Day: series.Day(y.now.UnixMilli()) - ago - 1, Days: 1}
		f := y.rig.Write(day, plan.LevelFlushed, manifest.Samples, func(buf *bytes.Buffer) (block.Meta, error) {
			w, err := block.NewWriter(buf, block.Options{Labels: []string{"i"}})
			y.must(err)
			for _, s := range randomSeries(rand.New(rand.NewPCG(1, 1)), day.First()+shift, 1000, 200) {
				y.must(w.Append(s.Labels, s.Samples))
			}
			for i := range constants {
				s := randomSeries(rand.New(rand.NewPCG(1, 1)), day.First(), 1000, 2000)[0].Samples
				clear(s.Values)
				y.must(w.Append(compacttest.ParseLabels(fmt.Sprint("z i=", i)), s))
			}
			return w.Close()
		})
		f.Created = y.now.UnixMilli()
		y.rig.Commit(f)
	}
}

func TestDuplicatesDoNotDiluteALoss(t *testing.T) {
	for shift, want := range []float64{7.0 / 10, 7.0 / 19} {
		y := newTestNode(t, nil)
		y.importDays(10, 0, 0)
		for i := range int64(3) {
			y.importDays(3, (i+1)*int64(shift), 0)
		}
		next := y.opts
		next.DefaultKeep = y.now.Sub(y.now.Truncate(wholeDay)) + 3*wholeDay
		if got, err := ExpiredByChange(t.Context(), y.bucket, y.catalog.Snapshot(), "default", y.opts, next, y.now); err != nil || math.Abs(got-want) > 0.04 {
			t.Errorf("shift %d: the loss is %.2f, want %.2f: %v", shift, got, want, err)
		}
	}
}

func TestDuplicatesDoNotCountTowardsASizeLimit(t *testing.T) {
	for shift := range int64(2) {
		y := newTestNode(t, nil)
		y.importDays(10, 0, 0)
		limit := totalSize(y.rig.Live(manifest.Samples)) * 3 / 2
		y.rebuild(func(o *Options) { o.SizeLimits = map[series.Tenant]int64{WholeStore: limit} })
		y.must(y.Expire(t.Context(), y.now))
		y.importDays(8, shift, 1)
		y.must(y.Expire(t.Context(), y.now))
		if files := len(y.live()); (files == 18) != (shift == 0) {
			t.Errorf("shift %d: %d files are left", shift, files)
		}
	}
}

// Days are stored again, in any partition and over raw samples or aggregates. The loss must not fall, and without aggregates it must stay
// within the margin.
func TestRepeatedImportModel(t *testing.T) {
	for world := range 12 {
		t.Run(fmt.Sprint(world), func(t *testing.T) {
			m := newRetentionModel(t)
			kinds := []manifest.Kind{manifest.Samples, manifest.Aggregates(60_000)}[:1+world%2]
			var copies []manifest.File
			for ago := range int64(6) {
				f, all := m.writeUneven(kinds[m.r.IntN(len(kinds))], ago+1, 6)
				f.Partition, f.SamplesDropped = "all", f.Kind != manifest.Samples
				m.rig.Commit(f)
				for range m.r.IntN(4) {
					again := m.rig.Write(plan.UnitOfFile(&f), plan.LevelFlushed, manifest.Samples, func(buf *bytes.Buffer) (block.Meta, error) {
						return m.writeSamples(buf, m.rig.Options, all)
					})
					again.Tenant, again.Partition = f.Tenant, []string{"all", "zone=1"}[m.r.IntN(2)]
					copies = append(copies, again)
				}
			}
			next := DefaultOptions()
			next.DefaultKeep = time.Duration(2+m.r.IntN(4)) * wholeDay
			share := func() float64 {
				share, err := ExpiredByChange(t.Context(), m.bucket, m.catalog.Snapshot(), "a", m.opts, next, m.now)
				m.must(err)
				return share
			}
			want := share()
			for _, f := range copies {
				m.rig.Commit(f)
			}
			if got := share(); got < want-0.01 || len(kinds) == 1 && got > want+0.25 {
				t.Errorf("the copies changed the loss from %.2f to %.2f", want, got)
			}
		})
	}
}

func TestBackfillOverAggregatesCountsAsLost(t *testing.T) {
	m := newRetentionModel(t)
	f, all := m.writeUneven(manifest.Aggregates(60_000), 9, 6)
	f.SamplesDropped = true
	m.rig.Commit(f)
	var replaced int64
	for _, s := range all {
		for i := range s.times {
			s.times[i], replaced = s.times[i]-1000, replaced+s.counts[i]
		}
	}
	backfill := m.rig.Write(plan.UnitOfFile(&f), plan.LevelFlushed, manifest.Samples, func(buf *bytes.Buffer) (block.Meta, error) {
		return m.writeSamples(buf, m.rig.Options, all)
	})
	backfill.Tenant = f.Tenant
	m.rig.Commit(backfill)
	recent, next := m.rig.Commit(m.write("a", "good", 1, 1000)), DefaultOptions()
	next.DefaultKeep = 5 * wholeDay
	want := float64(replaced+backfill.Rows) / float64(replaced+backfill.Rows+recent.Rows)
	if got, err := ExpiredByChange(t.Context(), m.bucket, m.catalog.Snapshot(), "a", m.opts, next, m.now); err != nil || got < want-1e-9 {
		t.Errorf("the loss is %v, want %v: %v", got, want, err)
	}
}
