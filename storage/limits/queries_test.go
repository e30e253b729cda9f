package limits

import (
	"context"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"herringbone/storage/series"
)

// Queries beyond the number of a tenant wait for its others, and not for those of another one. They do not pile up.
func TestConcurrentQueries(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		g := New(Options{Of: func(series.Tenant) *Limits { return &Limits{ConcurrentQueries: 2} }})
		ctx, giveUp := context.WithCancel(t.Context())
		var answered atomic.Int64
		for range 2 + mostWaiting {
			go func() {
				_, end, err := g.Begin(ctx, "a")
				if err != nil {
					return
				}
				time.Sleep(time.Second)
				end()
				end()
				answered.Add(1)
			}()
			synctest.Wait()
		}
		_, _, err := g.Begin(t.Context(), "a")
		refused(t, err, time.Second, "tenant a", "2 running", "100 queued", "limits.concurrent_queries")
		if _, end, err := g.Begin(t.Context(), "b"); err != nil {
			t.Errorf("another tenant: %v", err)
		} else {
			end()
		}
		time.Sleep(10*time.Second + time.Millisecond)
		if answered := answered.Load(); answered != 20 {
			t.Errorf("%d answered in 10s, want 2 a second", answered)
		}
		giveUp()
		synctest.Wait()
		time.Sleep(time.Second)
		if own, all := g.queries.Used("a"); own != 0 || all != 0 {
			t.Errorf("%d slots are not given back", own)
		}
	})
}
