package compactor

import (
	"bytes"
	"math"
	"math/rand/v2"
	"testing"

	"herringbone/compactor/plan"
	"herringbone/storage/block"
	"herringbone/storage/catalog"
	"herringbone/storage/series"
)

// importDays adds a flushed file for each of the last days, with timestamps that are shifted by some milliseconds.
func (y *testNode) importDays(days, shift int64) {
	for ago := range days {
		day := plan.Unit{Day: series.Day(y.now.UnixMilli()) - ago - 1, Days: 1}
		f := y.rig.Write(day, plan.LevelFlushed, catalog.Samples, func(buf *bytes.Buffer) (block.Meta, error) {
			w, err := block.NewWriter(buf, y.rig.Options)
			y.must(err)
			for _, s := range randomSeries(rand.New(rand.NewPCG(1, 1)), day.First()+shift, 1000, 200) {
				y.must(w.Append(s.Labels, s.Samples))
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
		y.importDays(10, 0)
		for i := range int64(3) {
			y.importDays(3, (i+1)*int64(shift))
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
		y.importDays(10, 0)
		limit := totalSize(y.rig.Live(catalog.Samples)) * 3 / 2
		y.rebuild(func(o *Options) { o.SizeLimits = map[series.Tenant]int64{WholeStore: limit} })
		y.must(y.Expire(t.Context(), y.now))
		y.importDays(8, shift)
		y.must(y.Expire(t.Context(), y.now))
		if files := len(y.live()); (files == 18) != (shift == 0) {
			t.Errorf("shift %d: %d files are left", shift, files)
		}
	}
}
