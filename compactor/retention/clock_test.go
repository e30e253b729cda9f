package retention

import (
	"context"
	"errors"
	"testing"
	"time"

	"herringbone/compactor/plan"
	"herringbone/storage/bucket/owner"
	"herringbone/storage/series"
)

// newClockNode returns a node that keeps 30 days, and has two files of which one is due in a day.
func newClockNode(t *testing.T, interval time.Duration) *testNode {
	t.Parallel()
	y := newTestNode(t, func(o *Options) { o.DefaultKeep, o.Interval = 30*plan.WholeDay, interval })
	y.must(y.Expire(t.Context(), y.now))
	y.add(y.on(29, 29), y.on(1, 1))
	return y
}

// step moves the clock, runs retention, and returns the wait in the status, if there is one.
func (y *testNode) step(d time.Duration) (wait ChangeRecord) {
	y.t.Helper()
	y.now = y.now.Add(d)
	y.must(y.Expire(y.t.Context(), y.now))
	if p := y.Status().Pending; len(p) > 0 {
		return p[0]
	}
	return ChangeRecord{}
}

// admission returns that of a node which starts now.
func (y *testNode) admission() *Admission {
	a := NewAdmission(Options{Catalog: y.catalog, Now: y.opts.Now})
	a.Refresh(y.t.Context())
	return a
}

func TestJumpOfDaysExpiresNothing(t *testing.T) {
	y := newClockNode(t, 10*time.Minute)
	right, running := y.now, y.admission()
	for _, d := range []time.Duration{3 * plan.WholeDay, 23 * time.Hour} {
		if wait := y.step(d); !wait.Clock || wait.ClockBehind || len(y.live()) != 2 {
			t.Fatalf("%d of 2 files are left, and the status has %+v", len(y.live()), wait)
		}
		if !running.TrustedTime().Equal(right) || !y.admission().TrustedTime().Equal(right) {
			t.Errorf("writes are judged from %v, or after a restart from %v", running.TrustedTime(), y.admission().TrustedTime())
		}
	}
	if wait := y.step(time.Hour); wait.Clock || len(y.live()) != 1 || !y.admission().TrustedTime().Equal(y.now) {
		t.Errorf("after the wait, %d files are left, and the status has %+v", len(y.live()), wait)
	}
}

func TestNodeThatIsUsedLessThanDailyExpiresData(t *testing.T) {
	keepAMonth := func(o *Options) { o.DefaultKeep = 30 * plan.WholeDay }
	for name, c := range map[string]struct {
		stops []time.Duration
		left  []int // Files after each.
	}{
		"every four days":       {[]time.Duration{4 * plan.WholeDay, 4 * plan.WholeDay, 6 * plan.WholeDay, 6 * plan.WholeDay}, []int{2, 1, 1, 1}},
		"two jumps":             {[]time.Duration{400 * plan.WholeDay, 400 * plan.WholeDay}, []int{2, 2}},
		"a jump, and then away": {[]time.Duration{3650 * plan.WholeDay, 4 * plan.WholeDay}, []int{2, 1}},
		"away, and then a jump": {[]time.Duration{4 * plan.WholeDay, 3650 * plan.WholeDay}, []int{2, 2}},
	} {
		t.Run(name, func(t *testing.T) {
			y := newClockNode(t, 10*time.Minute)
			for i, stop := range c.stops {
				y.rebuild(keepAMonth)
				if wait := y.step(stop); len(y.live()) != c.left[i] {
					t.Fatalf("after stop %d, %d files are left, want %d; the status has %+v", i+1, len(y.live()), c.left[i], wait)
				}
				y.step(10 * time.Minute)
			}
		})
	}
}

func TestWritesFollowTheClockBackAfterADay(t *testing.T) {
	for name, end := range map[string]func(y *testNode, wait ChangeRecord){
		"waited": func(y *testNode, _ ChangeRecord) { y.step(time.Hour) },
		"confirmed": func(y *testNode, wait ChangeRecord) {
			_, err := y.Run(y.t.Context(), y.now, false, Approval{ID: wait.ID})
			y.must(err)
		},
	} {
		t.Run(name, func(t *testing.T) {
			y := newClockNode(t, 10*time.Minute)
			right := y.now
			first := y.step(-3 * plan.WholeDay)
			for _, d := range []time.Duration{0, 23 * time.Hour} {
				wait := y.step(d)
				if a := y.admission(); !wait.ClockBehind || wait.ID != first.ID || !a.RecordedTime().Equal(right) || !a.TrustedTime().Equal(y.now) {
					t.Fatalf("the recorded time is %v, and the status has %+v", a.RecordedTime(), wait)
				}
			}
			end(y, first)
			if p, recorded := y.Status().Pending, y.admission().RecordedTime(); len(p) > 0 || !recorded.Equal(y.now) {
				t.Errorf("at %v, the recorded time is %v, and the status has %+v", y.now, recorded, p)
			}
		})
	}
}

// The later of two clocks may be the wrong one, so a return to it does not end all waiting.
func TestReturnToALaterClockIsAJump(t *testing.T) {
	y := newClockNode(t, 10*time.Minute)
	y.step(-3 * plan.WholeDay)
	if wait := y.step(3 * plan.WholeDay); !wait.Clock || wait.ClockBehind || y.admission().RecordedTime().After(y.now) {
		t.Errorf("writes still wait, or the status has %+v", wait)
	}
}

func TestPartialCorrectionKeepsTheLaterTime(t *testing.T) {
	for name, steps := range map[string][2]time.Duration{
		"days behind":  {-5 * plan.WholeDay, 3 * plan.WholeDay},
		"hours behind": {-3 * plan.WholeDay, 70 * time.Hour},
	} {
		t.Run(name, func(t *testing.T) {
			y := newClockNode(t, 10*time.Minute)
			right := y.now
			y.step(steps[0])
			y.now = y.now.Add(steps[1])
			for _, when := range []string{"before a run", "after a run", "an hour later"} {
				if recorded := y.admission().RecordedTime(); !recorded.Equal(right) {
					t.Fatalf("%s, the recorded time is %v instead of %v", when, recorded, right)
				}
				y.step(30 * time.Minute)
			}
			y.step(23 * time.Hour)
			if p, recorded := y.Status().Pending, y.admission().RecordedTime(); len(p) > 0 || !recorded.Equal(y.now) {
				t.Errorf("after the wait, at %v, the recorded time is %v, and the status has %+v", y.now, recorded, p)
			}
		})
	}
}

// unreadableCatalog fails to read properties while err is set.
type unreadableCatalog struct {
	Catalog
	err error
}

func (c *unreadableCatalog) BucketProperty(ctx context.Context, name string) (string, error) {
	if c.err != nil {
		return "", c.err
	}
	return c.Catalog.BucketProperty(ctx, name)
}

func TestClockIsUncheckedUntilTheRecordIsRead(t *testing.T) {
	t.Parallel()
	c, down := &unreadableCatalog{Catalog: newTestNode(t, nil).catalog}, errors.New("connection refused")
	a := NewAdmission(Options{Catalog: c})
	for i, step := range []struct{ read, want error }{{down, series.ErrNotReady}, {nil, nil}, {down, nil}} {
		c.err = step.read
		a.Refresh(t.Context())
		if err := a.CheckClockRead(); !errors.Is(err, step.want) {
			t.Errorf("after refresh %d, got %v, want %v", i, err, step.want)
		}
	}
}

func TestLongIntervalIsNoJump(t *testing.T) {
	const interval = 2 * plan.WholeDay
	y := newClockNode(t, interval)
	y.now = y.now.Add(interval + time.Minute)
	if trusted := y.admission().TrustedTime(); !trusted.Equal(y.now) {
		t.Errorf("a node with another interval trusts only %v", trusted)
	}
	if wait := y.step(0); wait.Clock || len(y.live()) != 1 {
		t.Errorf("%d files are left, and the status has %+v", len(y.live()), wait)
	}
	if wait := y.step(2 * interval); !wait.Clock {
		t.Error("a longer step is no jump either")
	}
}

func TestPausedRetentionIsNoJump(t *testing.T) {
	y := newClockNode(t, 10*time.Minute)
	_, err := y.catalog.UpdateBucketProperty(t.Context(), owner.RetentionPausedProperty, func(string) string { return "today" })
	y.must(err)
	for range 3 {
		y.now = y.now.Add(20 * time.Hour)
		if err := y.Expire(t.Context(), y.now); !errors.Is(err, plan.ErrRefused) || len(y.Status().Pending) > 0 {
			t.Fatalf("the run returned %v, and the status has %+v", err, y.Status().Pending)
		}
	}
}
