package limits

import (
	"slices"
	"testing"
	"testing/synctest"
	"time"

	"herringbone/storage/series"
)

// However traffic is spread over nodes, a tenant below its limit is never rejected, and one above it gets about the limit.
func TestRateLimitFollowsTraffic(t *testing.T) {
	const limit, seconds = 100, 600
	for name, c := range map[string]struct {
		rates []int // Samples per second, by node. The order is reversed halfway.
		every int   // Seconds between bursts.
		over  bool
	}{
		"standby nodes":       {[]int{27, 27, 27, 0, 0, 0}, 1, false},
		"one node":            {[]int{80, 0, 0}, 1, false},
		"uneven":              {[]int{70, 15, 5}, 1, false},
		"even overload":       {[]int{90, 90, 90}, 1, true},
		"slight overload":     {[]int{40, 40, 40}, 1, true},
		"uneven overload":     {[]int{200, 2, 2, 200, 2, 2, 200}, 1, true},
		"overload, in bursts": {[]int{200, 200, 200}, 10, true},
	} {
		synctest.Test(t, func(t *testing.T) {
			nodes, traffic := make([]*Limiter, len(c.rates)), make([]Traffic, len(c.rates))
			for i := range nodes {
				nodes[i] = New(Options{Of: func(series.Tenant) *Limits { return &Limits{SamplesPerSecond: limit} }})
			}
			accepted, rejected := 0, 0
			for second := range seconds {
				if second == seconds/2 {
					slices.Reverse(c.rates)
				}
				for i, g := range nodes {
					for n := 0; n < c.every && second%c.every == 0 && c.rates[i] > 0; n++ {
						if _, err := g.Sink(&kept{}).Append(t.Context(), "a", batch(c.rates[i])); err != nil {
							rejected++
						} else {
							accepted += c.rates[i]
						}
					}
					if (second+i)%5 == 0 {
						traffic[i] = g.MeasureTraffic(5 * time.Second)
						g.ShareWith(slices.Concat(traffic[:i], traffic[i+1:]))
					}
				}
				time.Sleep(time.Second)
			}
			rate := accepted / seconds
			t.Logf("%s: %d samples per second, %d rejections", name, rate, rejected)
			if c.over != (rejected > 0) || c.over && (rate < limit*0.95 || rate > limit*1.1) {
				t.Errorf("%s: the limit of %d was not applied correctly", name, limit)
			}
		})
	}
}
