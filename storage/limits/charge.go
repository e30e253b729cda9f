package limits

import (
	"context"
	"slices"
	"time"

	"herringbone/storage/series"
)

// This file charges writes to the rate limits.
//
// Series that the store rejects must be free. They are sent again with every scrape, so one team at its series limit would
// use up the rates of all teams. But they are known only after the write, and charging that late would admit any number of
// concurrent writes. A write is therefore charged in full first, and settled with a refund afterwards. A new write
//
//   - is admitted if there is room without any refund,
//   - is rejected if there would be no room even if all running writes were refunded,
//   - and otherwise waits until one of the two is true.

// charged is what a running write has been charged.
type charged struct {
	cost           cost
	levels         [rateKinds]float64 // What it has added to each bucket. The smaller this node's share, the more a unit adds.
	dropsExemplars bool
}

// charge admits a write, which the caller must then settle. writes is as for checkWrite.
func (g *Limiter) charge(ctx context.Context, l *Limits, a *account, writes int64, sent cost) (charged, error) {
	a.charging.Lock()
	defer a.charging.Unlock()
	for {
		now, c := time.Now(), charged{cost: sent}
		if err := g.checkWrite(l, a, writes, now); err != nil {
			return charged{}, err
		}
		limitsExemplars := l.ExemplarsPerSecond > 0 && sent[exemplarsPerSecond] > 0
		if limitsExemplars && a.rates[exemplarsPerSecond].retryAfter(float64(l.ExemplarsPerSecond), now) > 0 {
			c.dropsExemplars, c.cost[exemplarsPerSecond] = true, 0
		}
		var wait time.Duration
		for k := range rateKinds {
			if l.of(k) > 0 && c.cost[k] > 0 {
				c.levels[k] = float64(c.cost[k]) / g.share(a.tenant, k).allowed
				wait = max(wait, a.rates[k].fullFor(float64(l.of(k)), now))
			}
		}
		if wait == 0 {
			for k, level := range c.levels {
				a.rates[k].add(level)
			}
			return c, nil
		}
		if err := a.awaitSettlement(ctx, wait); err != nil {
			return charged{}, err
		}
	}
}

// awaitSettlement releases a.charging until a write is settled or the buckets have drained, so a stalled write blocks
// others only for as long as its charge lasts.
func (a *account) awaitSettlement(ctx context.Context, drained time.Duration) error {
	if a.settled == nil {
		a.settled = make(chan struct{})
	}
	settled := a.settled
	a.charging.Unlock()
	defer a.charging.Lock()
	select {
	case <-settled:
	case <-time.After(drained):
	case <-ctx.Done():
		return series.Errorf(series.ErrOverload, "wait for the rate limit of tenant %s: %w", a.tenant, context.Cause(ctx))
	}
	return nil
}

// settle refunds the rejected part of a write, and records the rest as usage.
func (g *Limiter) settle(l *Limits, a *account, c charged, rejected cost) {
	a.charging.Lock()
	defer a.charging.Unlock()
	now := time.Now()
	for k := range rateKinds {
		if c.levels[k] > 0 {
			a.rates[k].settle(c.levels[k], c.levels[k]*float64(rejected[k])/float64(c.cost[k]))
			g.recordRate(a, k, c.cost[k]-rejected[k], float64(l.of(k)), now)
		}
	}
	if a.settled != nil {
		close(a.settled)
		a.settled = nil
	}
}

// fullFor is retryAfter if nothing is refunded.
func (r *leakyBucket) fullFor(perSecond float64, now time.Time) time.Duration {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.leak(perSecond, now)
	return drainTime(r.level, perSecond)
}

func (r *leakyBucket) add(level float64) {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.level += level
	r.unsettled += level
}

func (r *leakyBucket) settle(added, refund float64) {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.level = max(0, r.level-refund)
	r.unsettled = max(0, r.unsettled-added)
}

// recordRate records the use of n units of a rate limit, for the metrics and for other nodes.
func (g *Limiter) recordRate(a *account, k kind, n int, perSecond float64, now time.Time) {
	r := &a.rates[k]
	r.mu.Lock()
	defer r.mu.Unlock()
	r.unmeasured += float64(n) / perSecond
	r.taken += float64(n)
	if r.since.IsZero() {
		r.since = now
	}
	if elapsed := now.Sub(r.since).Seconds(); elapsed >= burstSeconds {
		a.recordUsage(k, r.taken/elapsed+g.share(a.tenant, k).elsewhere*perSecond, perSecond, now)
		r.since, r.taken = now, 0
	}
}

// cost is how much of each rate limit a write uses.
type cost [rateKinds]int

func costOf(b *series.Batch) cost {
	return cost{samplesPerSecond: len(b.Samples) + len(b.Histograms), bytesPerSecond: b.Bytes(), exemplarsPerSecond: len(b.Exemplars)}
}

// costOfSeries returns the cost of the entries whose series.HashKey is in a list. It sorts the list.
func costOfSeries(b *series.Batch, keyHashes []uint64) (total cost) {
	if len(keyHashes) == 0 {
		return total
	}
	slices.Sort(keyHashes)
	samples, histograms, exemplars := b.Samples, b.Histograms, b.Exemplars
	for i, e := range b.Entries {
		if _, listed := slices.BinarySearch(keyHashes, series.HashKey(e.Key)); listed {
			one := series.Batch{Entries: b.Entries[i : i+1], Samples: samples[:e.Samples], Histograms: histograms[:e.Histograms], Exemplars: exemplars[:e.Exemplars]}
			for k, n := range costOf(&one) {
				total[k] += n
			}
		}
		samples, histograms, exemplars = samples[e.Samples:], histograms[e.Histograms:], exemplars[e.Exemplars:]
	}
	return total
}
