package compactor

import (
	"bytes"
	"errors"
	"slices"
	"time"

	"herringbone/compactor/compacttest"
	"herringbone/compactor/plan"
	"herringbone/compactor/retention"
	"herringbone/storage/block"
	"herringbone/storage/manifest"
	"herringbone/storage/series"
)

// guests are the tenants of the three-year model that start and stop writing. They have retention periods, and all of their data is
// often due at once. That must be refused only after a jump of the clock, and one confirmation must end the refusal.
type guests struct {
	*downsamplingWorld
	periods map[series.Tenant]time.Duration
	writing map[series.Tenant]bool
	written map[series.Tenant][]int64

	lastRun time.Time
	jumped  bool // Since the last run that neither waited nor was refused.
}

var guestTenants = []series.Tenant{"guest1", "guest2"}

func newGuests(w *downsamplingWorld) *guests {
	g := &guests{
		downsamplingWorld: w, lastRun: w.now,
		periods: map[series.Tenant]time.Duration{}, writing: map[series.Tenant]bool{}, written: map[series.Tenant][]int64{},
	}
	for _, t := range guestTenants { // For these periods, a jump is a step of over a day.
		g.periods[t] = time.Duration(15+w.r.IntN(100)) * plan.WholeDay
	}
	w.tune = func(o *Options) { o.TenantKeep, o.Collect.MinFiles = g.periods, 0 }
	w.afterRun = g.judgeRun
	return g
}

func (g *guests) clockWaits() bool {
	return slices.ContainsFunc(g.retention.Status(g.catalog.Snapshot()).Pending, func(c retention.ChangeRecord) bool { return c.Clock && !c.ClockBehind })
}

// judgeRun accepts a refusal after a jump. It confirms a hold, which the model only meets with a clock that is right.
func (g *guests) judgeRun(err error) error {
	g.jumped = g.jumped || g.now.Sub(g.lastRun) > longestStep // The recorded time can be an hour older.
	g.lastRun = g.now
	isJustified := g.jumped && errors.Is(err, plan.ErrRefused)
	if g.clockWaits() {
		if isJustified {
			return nil
		}
		return err
	}
	g.jumped = false
	if pending := g.Status().Pending; isJustified && len(pending) > 0 && pending[0].ExpiryHeld {
		return g.RunOnce(g.t.Context(), OnceOptions{Expire: true, Confirm: pending[0].ID})
	}
	return err
}

// runUntil is testNode.runUntil with judgeRun.
func (g *guests) runUntil(end time.Time) {
	g.t.Helper()
	for g.now.Before(end) {
		g.must(g.judgeRun(g.Expire(g.t.Context(), g.now)))
		g.now = g.now.Add(min(end.Sub(g.now), longestStep))
	}
}

// visit checks the guests' samples, lets some of them start or stop, and flushes a burst for those that write.
func (g *guests) visit() {
	g.check()
	for _, t := range guestTenants {
		if g.r.IntN(3) == 0 {
			g.writing[t] = !g.writing[t]
		}
		if g.writing[t] {
			g.writeBurst(t, series.Day(g.now.UnixMilli())-1-g.r.Int64N(10))
		}
	}
}

func (g *guests) writeBurst(t series.Tenant, day int64) {
	var samples series.Samples
	for i := range 1 + g.r.Int64N(20) {
		samples.AppendFloat(day*series.DayMillis+i*hourMillis, g.r.Float64(), 0)
	}
	f := g.rig.Write(plan.Unit{Day: day, Days: 1}, plan.LevelFlushed, manifest.Samples, func(buf *bytes.Buffer) (block.Meta, error) {
		w, err := block.NewWriter(buf, block.Options{})
		g.must(err)
		g.must(w.Append(compacttest.ParseLabels("guest"), &samples))
		return w.Close()
	})
	f.Tenant, f.Created = t, g.now.UnixMilli()
	g.rig.Edit(manifest.Edit{Add: []manifest.File{f}})
	g.written[t] = append(g.written[t], samples.Times...)
}

// check follows a retention run. No sample may be missing before its time, or be left after it unless the clock waits.
func (g *guests) check() {
	g.t.Helper()
	s, waits := g.catalog.Snapshot(), g.clockWaits()
	for _, t := range guestTenants {
		visible := map[int64]bool{}
		for _, f := range plan.FilesOf(s, t) {
			for _, row := range g.rig.Samples(f) {
				hidden := s.Mask(f).Of(row.Labels)
				for _, at := range row.Samples.Times {
					visible[at] = visible[at] || !hidden.Meets(at, at)
				}
			}
		}
		keep := g.periods[t]
		for _, at := range g.written[t] {
			age := g.now.Sub(time.UnixMilli(at))
			isOverdue := age > keep+keep/100+time.Minute && !waits // Cutoffs advance in steps of a hundredth.
			if age < keep && !visible[at] || isOverdue && visible[at] {
				g.t.Fatalf("at %v, a sample of %s is %v old under a period of %v; visible: %v", g.now, t, age, keep, visible[at])
			}
		}
	}
}
