package limits

import (
	"math"
	"slices"
	"time"

	"herringbone/storage/series"
)

// Each node sees only its own requests, so nodes exchange their traffic and divide each rate limit by max-min fairness:
// a node may use whatever the others leave, and nodes that want more than that get equal shares.

const (
	rateKinds = exemplarsPerSecond + 1
	// throttledFor is how long a node claims a full share after a rejection. Its clients may be waiting for that long.
	throttledFor = maxRetryAfter
)

// Traffic is one node's recent use of the limits on samples, bytes and exemplars per second, in that order.
type Traffic map[series.Tenant][rateKinds]RateUse

// RateUse is a node's use of one rate limit.
type RateUse struct {
	Fraction  float64 `json:"fraction,omitempty"`
	Throttled bool    `json:"throttled,omitempty"`
}

// rateShare holds fractions of a rate limit.
type rateShare struct {
	allowed   float64 // To this node.
	elsewhere float64 // In use on other nodes.
}

// MeasureTraffic returns this node's traffic as a moving average. elapsed is the time since the previous call.
func (g *Limiter) MeasureTraffic(elapsed time.Duration) Traffic {
	traffic, now := Traffic{}, time.Now()
	for t, a := range g.accounts() {
		var uses [rateKinds]RateUse
		for k := range rateKinds {
			uses[k] = a.rates[k].measure(elapsed, now)
		}
		if uses != [rateKinds]RateUse{} {
			traffic[t] = uses
		}
	}
	return traffic
}

func (r *leakyBucket) measure(elapsed time.Duration, now time.Time) RateUse {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.average, r.unmeasured = (r.average+r.unmeasured/elapsed.Seconds())/2, 0
	return RateUse{Fraction: math.Round(r.average*1000) / 1000, Throttled: now.Sub(r.throttled) < throttledFor}
}

// ShareWith sets this node's shares from the traffic of all other nodes.
func (g *Limiter) ShareWith(others []Traffic) {
	uses := map[tenantRate][]RateUse{}
	for _, traffic := range others {
		for t, rates := range traffic {
			for k, use := range rates {
				if key := (tenantRate{t, kind(k)}); use != (RateUse{}) {
					uses[key] = append(uses[key], use)
				}
			}
		}
	}
	shares := make(map[tenantRate]rateShare, len(uses))
	for key, list := range uses {
		shares[key] = fairShare(list)
	}
	g.shares.Store(&shares)
}

type tenantRate struct {
	tenant series.Tenant
	kind   kind
}

func fairShare(others []RateUse) (s rateShare) {
	var demands []float64
	for _, use := range others {
		s.elsewhere += use.Fraction
		if !use.Throttled {
			demands = append(demands, use.Fraction)
		}
	}
	slices.Sort(demands)
	left, nodes := 1.0, float64(1+len(others))
	for _, demand := range demands {
		if demand < left/nodes {
			left, nodes = left-demand, nodes-1
		}
	}
	s.allowed = left / nodes
	return s
}

func (g *Limiter) share(t series.Tenant, k kind) rateShare {
	if s, shared := (*g.shares.Load())[tenantRate{t, k}]; shared {
		return s
	}
	return rateShare{allowed: 1}
}

func (g *Limiter) sharingSuffix(t series.Tenant, k kind) string {
	if g.share(t, k).allowed < 1 {
		return " across all nodes"
	}
	return ""
}
