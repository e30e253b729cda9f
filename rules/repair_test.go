package rules

import (
	"maps"
	"math"
	"testing"
	"testing/synctest"
	"time"

	"herringbone/storage/catalog"
	"herringbone/storage/series"
)

// Job b is late for the samples of minutes 4 to 8, so the first result at minute 7 lacks it.
func TestRepairNeedsIntactInputs(t *testing.T) {
	const raw = "{record: 'r:raw', expr: raw}"
	for _, c := range []struct {
		name, rules string
		deleted     time.Duration // When a delete takes effect that was requested at the start.
		retained    time.Duration
		deleting    bool
		repaired    bool
	}{
		{name: "earlier delete and long retention", rules: raw, deleted: time.Minute, retained: time.Hour, repaired: true},
		{name: "slow delete that takes effect after the slot", rules: raw, deleted: 7*time.Minute + 10*time.Second},
		{name: "range may have expired", rules: "{record: 'r:raw', expr: 'rate(raw[30m] offset 30m)'}", retained: time.Hour},
		{name: "fixed time", rules: "{record: 'r:raw', expr: 'raw @ 100'}"},
		{name: "anchored", rules: "{record: 'r:raw', expr: 'increase(raw[1m] anchored)'}"},
		{name: "smoothed", rules: "{record: 'r:raw', expr: 'raw smoothed'}"},
		{name: "reads itself", rules: `{record: 'r:raw', expr: '{__name__=~".+"}'}`},
		{name: "always overtaken by the live lane", rules: "{record: 'r:raw', expr: slowrange}"},
		{name: "refers to the range of the query", rules: "{record: 'r:raw', expr: 'raw + range()'}"},
		{name: "running delete", rules: raw, deleting: true},
		{name: "precedes its input", rules: "{record: 'r:raw', expr: 'r:input'}, {record: 'r:input', expr: raw}"},
		{name: "follows its input", rules: "{record: 'r:input', expr: raw}, {record: 'r:raw', expr: 'r:input'}", repaired: true},
		{name: "one input is not repaired", rules: "{record: 'r:fixed', expr: 'raw @ 100'}, {record: 'r:raw', expr: 'raw or r:fixed'}"},
		{name: "an indirect input is not repaired", rules: "{record: 'r:fixed', expr: 'raw @ 100'}, {record: 'r:input', expr: 'r:fixed'}, {record: 'r:raw', expr: 'raw or r:input'}"},
	} {
		t.Run(c.name, func(t *testing.T) {
			t.Parallel()
			synctest.Test(t, func(t *testing.T) {
				s := simulate(t, 1, "{name: g, align_evaluation_time_on_interval: true, rules: ["+c.rules+"]}")
				defer s.stop()
				if c.deleted > 0 {
					request := catalog.Tombstone{ID: "slow", Created: s.start.UnixMilli()}
					time.AfterFunc(c.deleted, func() { _ = s.locked(func() { s.deleteRequests = []catalog.Tombstone{request} }) })
				}
				time.Sleep(4 * time.Minute)
				s.setSpeed(0, "b")
				time.Sleep(270 * time.Second)
				_ = s.locked(func() { s.retained, s.deleteRunning = c.retained, c.deleting })
				s.setSpeed(100, "b")
				s.awaitRepair()
				s.change(func() {
					got := s.recorded[[2]string{"r:raw", "b"}][s.start.Add(7*time.Minute).UnixMilli()]
					if repaired := got == 420; repaired != c.repaired {
						t.Errorf("the result is %v, want repaired = %v", got, c.repaired)
					}
				})
			})
		})
	}
}

func TestRepairWritesNothingOnceADeleteHasBegun(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := simulate(t, 1, "{name: g, align_evaluation_time_on_interval: true, rules: [{record: 'r:raw', expr: deleting}]}")
		defer s.stop()
		time.Sleep(4 * time.Minute)
		s.setSpeed(0, "b")
		time.Sleep(10 * time.Minute)
		s.setSpeed(100, "b")
		time.Sleep(scrapeEvery)
		var before map[int64]float64
		s.change(func() { before = maps.Clone(s.recorded[[2]string{"r:raw", "b"}]) })
		s.awaitRepair()
		s.change(func() {
			for minute := range time.Duration(12) {
				at := s.start.Add(minute * time.Minute).UnixMilli()
				if got := s.recorded[[2]string{"r:raw", "b"}][at]; math.Float64bits(got) != math.Float64bits(before[at]) {
					t.Errorf("minute %d changed from %v to %v", minute, before[at], got)
				}
			}
		})
	})
}

// A repair cannot remove the old pod from the results of minutes 6 and 7, so the new one must not be visible next to it. Minute 5
// could be corrected, but a counter would then fall back at minute 6.
func TestRepairDoesNotMixOldAndNewSeries(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := simulate(t, 1, "{name: g, align_evaluation_time_on_interval: true, rules: [{record: 'r:pods', expr: rollout}]}")
		defer s.stop()
		time.Sleep(4 * time.Minute)
		s.setSpeed(0, "b")
		time.Sleep(270 * time.Second)
		s.setSpeed(100, "b")
		s.awaitRepair()
		s.change(func() {
			for minute, want := range map[time.Duration]string{4: "a", 5: "a", 6: "a", 7: "a", 9: "c"} {
				var got string
				for _, pod := range jobs {
					if _, visible := s.value("r:pods", pod, s.start.Add(minute*time.Minute)); visible {
						got += pod
					}
				}
				if got != want {
					t.Errorf("minute %d has the pods %q, want %q", minute, got, want)
				}
			}
		})
	})
}

func TestCompletedDeleteNeedNotHaveBeenSeen(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := simulate(t, 1, "{name: g, rules: [{record: 'r:raw', expr: raw}]}")
		defer s.stop()
		yesterday := time.Now().Add(-24 * time.Hour)
		for done, want := range map[int64]time.Time{0: time.Now(), yesterday.UnixMilli(): yesterday} {
			_ = s.locked(func() { s.deleteRequests = []catalog.Tombstone{{ID: "old", Created: 1, Done: done}} })
			restarted := deleteTimes{catalog: worldCatalog{world: s.world}, latest: map[series.Tenant]observedDelete{}}
			if got, err := restarted.effectiveBy(t.Context(), series.DefaultTenant); err != nil || !got.Equal(want) {
				t.Errorf("done at %d: effective by %v, want %v: %v", done, got, want, err)
			}
		}
	})
}
