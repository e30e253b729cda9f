package objectstore

import (
	"context"
	"errors"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"herringbone/internal/seed"
	"herringbone/internal/tier"
)

func TestOutageOfAStoreThatResponds(t *testing.T) {
	for name, c := range map[string]struct {
		faults map[string]fault
		want   error
	}{
		"healthy":           {},
		"uploads denied":    {map[string]fault{"put": denied}, ErrDenied},
		"uploads fail":      {map[string]fault{"put": before}, errServer},
		"uploads throttled": {map[string]fault{"put": throttled}, ErrThrottled},
		"reads throttled":   {map[string]fault{"head": throttled}, ErrThrottled},
		"reads denied":      {map[string]fault{"head": denied}, ErrDenied},
	} {
		synctest.Test(t, func(t *testing.T) {
			client := newScripted()
			client.script = func(kind string) fault { return c.faults[kind] }
			s := newStore(t, client)
			use := func(times int, want error) {
				t.Helper()
				for range times {
					ctx, cancel := context.WithTimeout(t.Context(), 5*time.Second) // One throttled call would last for the whole timeout.
					_ = s.Put(ctx, "x", strings.NewReader("x"), 1)
					_, _ = s.Stat(ctx, "absent")
					cancel()
					time.Sleep(8 * time.Second)
				}
				if err := s.Outage(); !errors.Is(err, want) {
					t.Errorf("%s: got %v, want %v", name, err, want)
				}
			}
			use(1, nil)
			use(5, c.want)
			time.Sleep(failureRunGap)
			use(0, nil)
			use(6, c.want)
			c.faults = nil
			use(1, nil)
		})
	}
}

// Requests fail in random ways. That is an outage if none succeeds, and is none if some do, even with "not found".
func TestOutageIsTheAbsenceOfSuccess(t *testing.T) {
	rng := seed.Rand(t)
	for round := range tier.Size(8, 40, 400) {
		faults := []fault{throttled, []fault{throttled, before, denied, hangs}[rng.IntN(4)]}
		someSucceed, uploads := round%2 == 0, round%4 < 2
		synctest.Test(t, func(t *testing.T) {
			client, lastSuccess := newScripted(), time.Now()
			client.objects["taken"] = "content"
			client.script = func(kind string) fault {
				if someSucceed && time.Since(lastSuccess) > 10*time.Second || uploads && kind != "put" {
					lastSuccess = time.Now()
					return none
				}
				return faults[rng.IntN(len(faults))]
			}
			s, reported := newStore(t, client), false
			for began := time.Now(); time.Since(began) < 3*Default().Patience; time.Sleep(time.Second) {
				if uploads {
					_ = s.Put(t.Context(), "taken", strings.NewReader("x"), 1)
				} else {
					_, _ = s.Stat(t.Context(), "absent")
				}
				reported = reported || s.Outage() != nil
			}
			if reported == someSucceed {
				t.Errorf("faults %v, uploads: %t, some succeed: %t, outage: %t", faults, uploads, someSucceed, reported)
			}
		})
	}
}
