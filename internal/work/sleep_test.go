package work

import (
	"context"
	"errors"
	"testing"
	"testing/synctest"
	"time"
)

func TestSleep(t *testing.T) {
	for _, c := range []struct {
		name           string
		sleep, timeout time.Duration
		wantSlept      time.Duration
		wantErr        error
	}{
		{"sleeps for the whole duration", time.Minute, time.Hour, time.Minute, nil},
		{"ends with the context", time.Hour, time.Minute, time.Minute, context.DeadlineExceeded},
		{"the context is already done", time.Hour, 0, 0, context.DeadlineExceeded},
		{"negative duration", -time.Minute, time.Hour, 0, nil},
	} {
		t.Run(c.name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				ctx, cancel := context.WithTimeout(t.Context(), c.timeout)
				defer cancel()
				start := time.Now()
				err := Sleep(ctx, c.sleep)
				if slept := time.Since(start); slept != c.wantSlept || !errors.Is(err, c.wantErr) {
					t.Errorf("returned %v after %v of simulated time, want %v after %v", err, slept, c.wantErr, c.wantSlept)
				}
			})
		})
	}
}
