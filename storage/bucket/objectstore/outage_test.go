package objectstore

import (
	"errors"
	"strings"
	"testing"
	"testing/synctest"
	"time"
)

func TestOutageOfAStoreThatResponds(t *testing.T) {
	for name, c := range map[string]struct {
		faults map[string]fault
		want   error
	}{
		"healthy":           {},
		"uploads denied":    {map[string]fault{"put": denied}, ErrDenied},
		"uploads fail":      {map[string]fault{"put": before}, errServer},
		"uploads throttled": {map[string]fault{"put": throttled}, nil},
		"reads denied":      {map[string]fault{"head": denied}, ErrDenied},
	} {
		synctest.Test(t, func(t *testing.T) {
			client := newScripted()
			client.script = func(kind string) fault { return c.faults[kind] }
			s := newStore(t, client)
			use := func(times int, want error) {
				t.Helper()
				for range times {
					_ = s.Put(t.Context(), "x", strings.NewReader("x"), 1)
					_, _ = s.Stat(t.Context(), "absent")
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
