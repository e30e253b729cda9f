package node

import (
	"context"
	"testing"
	"testing/synctest"
	"time"
)

func TestCachesExpireAfterTwentyMinutes(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		ctx, cancel := context.WithTimeout(t.Context(), time.Hour)
		defer cancel()
		used := time.Now()
		sweepIdle(ctx, func(cutoff time.Time) {
			if used.Before(cutoff) {
				cancel()
			}
		})
		if idle := time.Since(used); idle < 20*time.Minute || idle > 21*time.Minute {
			t.Errorf("an entry expired after %v of simulated time", idle)
		}
	})
}
