package forward

import (
	"context"
	"math"
	"net/http"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"google.golang.org/protobuf/encoding/protowire"

	"herringbone/storage/series"
)

// Prometheus discards a whole request because of one sample. Other receivers store the rest, and few say so. A rejected
// request is therefore searched: it is sent again in halves until the rejected samples are isolated. Two things bound that
// work. Series that were found are kept out of later requests, and a lane that is behind has a time budget for searching.
// It does not search at all if that could make the queue overflow.

const (
	// A lane may search for 1/searchShare of the time, and save up to maxSearchTime, in which it can find tens of thousands
	// of series. A request costs at least minRequestCost.
	searchShare, maxSearchTime, minRequestCost = 4, 15 * time.Minute, time.Millisecond
	// Suspects get a request each, so that one that has recovered is delivered, for about 25 requests per second.
	probeCost, maxProbeTime = 10 * time.Millisecond, 2 * time.Second
	// maxDelay is how long samples can wait, apart from batching, before their lane is behind.
	maxDelay = 20 * time.Second
	// searchWorkers limits the concurrent requests of a lane. They never have a series in common.
	searchWorkers = 16
	// A receiver that rejects everything would get two requests per sample. So a rejected record is always split
	// minSplitDepth times, but more than maxFruitlessSplits times only if a part of it has been accepted.
	minSplitDepth, maxFruitlessSplits = 4, 128
	// maxSuspects bounds the series that a lane remembers, at about 50 bytes each.
	maxSuspects = 100_000
	// maxSuspicion is the longest time, in milliseconds of sample time, until a suspect is tried on its own again.
	maxSuspicion = 10 * 60 * 1000
)

// budget is a token bucket of search time. The zero value is full.
type budget struct{ full time.Time }

func (b *budget) available(now time.Time, size time.Duration) bool {
	return b.full.Sub(now) < searchShare*size
}

func (b *budget) spend(began time.Time, cost, size time.Duration) {
	b.full = began.Add(max(0, b.full.Sub(began)) + searchShare*min(cost, size))
}

// suspects are the series whose last sample was rejected. It is safe for concurrent use.
type suspects struct {
	mu     sync.Mutex
	series map[uint64]suspicion
}

// suspicion is the range of timestamps that are expected to be rejected. It grows with each rejection, so a single late
// sample says nothing about the next one.
type suspicion struct{ from, to int64 }

func (s *suspects) add(p payload) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.series == nil {
		s.series = map[uint64]suspicion{}
	}
	for _, slot := range p.appendSlots(nil) {
		x, known := s.series[slot.series]
		if !known && len(s.series) >= maxSuspects {
			for random := range s.series {
				delete(s.series, random)
				break
			}
		}
		if !known || slot.t < x.from {
			x.from = slot.t
		}
		s.series[slot.series] = suspicion{x.from, slot.t + min(4*(slot.t-x.from), maxSuspicion)}
	}
}

func (s *suspects) remove(records []payload) {
	s.mu.Lock()
	defer s.mu.Unlock()
	for _, p := range records {
		for _, slot := range p.appendSlots(nil) {
			delete(s.series, slot.series)
		}
	}
}

// extract removes the suspects from records. They are returned one by one if probe is set, or if
// retry is set and they may have recovered.
func (s *suspects) extract(records []payload, probe, retry bool) (together, alone []payload) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if len(s.series) == 0 {
		return nil, nil
	}
	found, due := map[uint64]payload{}, map[uint64]bool{}
	var slots []queuedSample
	for i, p := range records {
		rest := payload{make([]byte, 0, len(p.body)), p.samples}
		for field, m := range messageFields(p.body) {
			at := len(rest.body)
			rest.body = protowire.AppendBytes(protowire.AppendTag(rest.body, field, protowire.BytesType), m)
			if slots = (payload{body: rest.body[at:]}).appendSlots(slots[:0]); len(slots) == 0 {
				continue
			}
			id := slots[0].series
			if x, known := s.series[id]; known {
				found[id] = payload{append(found[id].body, rest.body[at:]...), found[id].samples + len(slots)}
				due[id] = due[id] || slots[0].t < x.from || slots[len(slots)-1].t > x.to
				rest = payload{rest.body[:at], rest.samples - len(slots)}
			}
		}
		records[i] = rest
	}
	for id, p := range found {
		if probe || retry && due[id] {
			alone = append(alone, p)
		} else {
			together = append(together, p)
		}
	}
	return together, alone
}

// delivery is the work for one batch of records.
type delivery struct {
	*sender
	tenant   series.Tenant
	workers  chan struct{}
	searched atomic.Int64 // Requests that are charged to the budget.
}

// part is one request of a delivery.
type part struct {
	records   []payload
	suspect   bool          // Its series are suspects.
	search    bool          // It is searched if it is rejected.
	byAge     bool          // Even without a search, history is separated from live samples.
	depth     int           // How often a single record has been split.
	fruitless *atomic.Int64 // Splits of that record. Negative once a part of it has been accepted.
}

// deliver sends records, as one request unless the receiver rejects some of their series.
func (s *sender) deliver(ctx context.Context, t series.Tenant, records []payload) error {
	d, began := &delivery{sender: s, tenant: t, workers: make(chan struct{}, searchWorkers-1)}, time.Now()
	behind := began.Sub(s.queued) > maxDelay+2*s.batchDeadline
	search := !behind || s.searching.available(began, maxSearchTime) && !s.crowded()
	probe := s.probing.available(began, maxProbeTime)
	together, alone := s.suspects.extract(records, probe, search)
	if probe {
		s.probing.spend(began, time.Duration(len(alone))*probeCost, maxProbeTime)
	}
	parts := []part{{records: records, search: search, byAge: true}}
	if len(together) > 0 {
		parts = append(parts, part{records: together, suspect: true, byAge: true})
	}
	for _, p := range alone {
		parts = append(parts, part{records: []payload{p}, suspect: true, search: search, byAge: true})
	}
	d.sendAll(ctx, parts, true)
	if n := d.searched.Load() + int64(max(0, len(parts)-searchWorkers)); n > 0 && behind { // One round of requests takes no extra time.
		cost := max(time.Since(began), time.Duration(n)*minRequestCost)
		s.searching.spend(began, cost, maxSearchTime)
	}
	return ctx.Err()
}

func (d *delivery) sendAll(ctx context.Context, parts []part, concurrently bool) {
	var wg sync.WaitGroup
	defer wg.Wait()
	for i, p := range parts {
		if concurrently && i < len(parts)-1 {
			select {
			case d.workers <- struct{}{}:
				wg.Go(func() {
					d.send(ctx, p)
					<-d.workers
				})
				continue
			default:
			}
		}
		d.send(ctx, p)
	}
}

func (d *delivery) send(ctx context.Context, p part) {
	if p.depth == 0 {
		p.fruitless = new(atomic.Int64)
	}
	status, rejection := d.post(ctx, d.tenant, p.records)
	if ctx.Err() != nil {
		return
	}
	if rejection == nil {
		if p.fruitless.Store(math.MinInt64); p.suspect {
			d.suspects.remove(p.records)
		}
		return
	}
	tooLarge := status == http.StatusRequestEntityTooLarge // That says nothing about the samples, so it is not a search.
	first, second := p.split(tooLarge)
	if len(first) == 0 {
		all := join(p.records)
		if d.reject(d.tenant, all.samples, rejection); p.search && all.samples == 1 {
			d.suspects.add(all)
		}
		return
	}
	if p.search && !tooLarge {
		d.searched.Add(2)
	}
	halves := []part{p, p}
	halves[0].records, halves[1].records = first, second
	d.sendAll(ctx, halves, disjoint(join(first), join(second)))
}

// split returns the halves in which a rejected part is sent again, or nothing if it is given up.
func (p *part) split(tooLarge bool) (first, second []payload) {
	var pieces []payload
	switch {
	case !tooLarge && !p.search:
		if p.byAge {
			pieces, p.byAge = join(p.records).splitHistory(), false
		}
	case len(p.records) > 1:
		pieces = p.records
	case tooLarge:
		pieces = p.records[0].split()
	case p.records[0].samples > 1 && (p.fruitless.Add(1) <= maxFruitlessSplits || p.depth < minSplitDepth):
		pieces = p.records[0].split()
		p.depth++
	}
	return pieces[:len(pieces)/2], pieces[len(pieces)/2:]
}

// splitHistory separates the last ten minutes of p from older samples. It returns nil if there are none.
func (p payload) splitHistory() []payload {
	oldest, newest := int64(math.MaxInt64), int64(0)
	for _, slot := range p.appendSlots(nil) {
		oldest, newest = min(oldest, slot.t), max(newest, slot.t)
	}
	recent := newest - (10 * time.Minute).Milliseconds()
	if oldest >= recent {
		return nil
	}
	list, _ := p.decode()
	return []payload{payloadOf(list, func(t int64) bool { return t < recent }), payloadOf(list, func(t int64) bool { return t >= recent })}
}

func join(records []payload) (all payload) {
	for _, p := range records {
		all.body, all.samples = append(all.body, p.body...), all.samples+p.samples
	}
	return all
}

// disjoint reports whether a and b both have samples, but not of the same series, so that their order does not matter.
func disjoint(a, b payload) bool {
	seen := make(map[uint64]bool, a.samples)
	for _, slot := range a.appendSlots(nil) {
		seen[slot.series] = true
	}
	return a.samples > 0 && b.samples > 0 && !slices.ContainsFunc(b.appendSlots(nil), func(slot queuedSample) bool { return seen[slot.series] })
}
