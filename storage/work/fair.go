package work

import (
	"cmp"
	"context"
	"math"
	"slices"
	"sync"
	"time"

	"herringbone/storage/series"
)

// Fair gives out slots, bytes or whatever else there is so much of, so that the many requests of one tenant do not
// make others wait. Each tenant waits in a queue of its own. What gets free is for who has the least of all that
// wait; of two with as much, for who got something longest ago. So a tenant alone finds one queue, in the order of
// arrival.
//
// All methods may be called from any goroutine.
type Fair struct {
	size int64
	most func(series.Tenant) int64 // That a tenant may have at once; 0: as much as there is. nil: all may.

	mu       sync.Mutex // Guards what follows.
	used     int64
	waiting  int
	parts    map[series.Tenant]*part // Of those that have some, or wait.
	turns    uint64                  // So far.
	arrivals uint64                  // Claims queued so far.
	last     series.Tenant           // Who asked last.
	mixed    time.Time               // When somebody else than before asked last.
}

// part is what a tenant has, and what it waits for.
type part struct {
	used  int64
	turn  uint64 // Its last one.
	queue []*claim
}

type claim struct {
	n       int64
	arrival uint64 // Breaks ties between tenants that have had no turn yet.
	granted chan struct{}
}

// NewFair returns one with so much to give out. most bounds what a tenant may have at once, 0 does not; it is asked
// each time. nil: no tenant has a bound.
func NewFair(size int64, most func(series.Tenant) int64) *Fair {
	return &Fair{size: size, most: most, parts: map[series.Tenant]*part{}}
}

// Unbounded is the size of a Fair that only bounds what each tenant has.
const Unbounded = math.MaxInt64

const (
	// keptFree is the part that a tenant leaves to others, one of so many, as long as there are others: what it has it
	// may keep for long.
	keptFree = 4
	// together is how long tenants that both ask are taken for such that will do so again.
	together = time.Minute
)

// TryTake is Take if nobody need wait, and otherwise false.
func (f *Fair) TryTake(t series.Tenant, n int64) bool {
	f.mu.Lock()
	defer f.mu.Unlock()
	f.meet(t)
	p := f.part(t)
	if len(p.queue) > 0 || f.blocked() || !f.may(t, p, n) || f.used+n > f.size {
		f.forget(t, p)
		return false
	}
	f.take(p, n)
	return true
}

// Take waits for n. The caller gives them back. The error is that of ctx; nothing was taken then.
func (f *Fair) Take(ctx context.Context, t series.Tenant, n int64) error {
	if f.TryTake(t, n) {
		return nil
	}
	f.mu.Lock()
	f.arrivals++
	c := &claim{n: n, arrival: f.arrivals, granted: make(chan struct{})}
	p := f.part(t)
	p.queue = append(p.queue, c)
	f.waiting++
	f.grant()
	f.mu.Unlock()
	select {
	case <-c.granted:
		return nil
	case <-ctx.Done():
	}
	f.mu.Lock()
	defer f.mu.Unlock()
	select {
	case <-c.granted: // At the same time.
		f.give(t, n)
	default:
		p.queue = slices.DeleteFunc(p.queue, func(o *claim) bool { return o == c })
		f.waiting--
		f.forget(t, p)
		f.grant() // Whoever stood behind it may fit.
	}
	return ctx.Err()
}

func (f *Fair) take(p *part, n int64) {
	f.turns++
	p.turn = f.turns
	p.used, f.used = p.used+n, f.used+n
}

// Give gives n back.
func (f *Fair) Give(t series.Tenant, n int64) {
	f.mu.Lock()
	defer f.mu.Unlock()
	f.give(t, n)
}

func (f *Fair) give(t series.Tenant, n int64) {
	p := f.part(t)
	p.used, f.used = p.used-n, f.used-n
	f.forget(t, p)
	f.grant()
}

// Waiting is how many wait: of a tenant, and in all.
func (f *Fair) Waiting(t series.Tenant) (own, all int) {
	f.mu.Lock()
	defer f.mu.Unlock()
	if p := f.parts[t]; p != nil {
		own = len(p.queue)
	}
	return own, f.waiting
}

// Used is how much is given out: to a tenant, and in all.
func (f *Fair) Used(t series.Tenant) (own, all int64) {
	f.mu.Lock()
	defer f.mu.Unlock()
	if p := f.parts[t]; p != nil {
		own = p.used
	}
	return own, f.used
}

// meet notes who asks.
func (f *Fair) meet(t series.Tenant) {
	if t != f.last {
		if f.last != "" {
			f.mixed = time.Now()
		}
		f.last = t
	}
}

func (f *Fair) part(t series.Tenant) *part {
	p := f.parts[t]
	if p == nil {
		p = &part{}
		f.parts[t] = p
	}
	return p
}

func (f *Fair) forget(t series.Tenant, p *part) {
	if p.used == 0 && len(p.queue) == 0 {
		delete(f.parts, t)
	}
}

// may reports whether a tenant may have n more, as far as it is about what it has already.
func (f *Fair) may(t series.Tenant, p *part, n int64) bool {
	if f.most != nil {
		if most := f.most(t); most > 0 && p.used+n > most {
			return false
		}
	}
	return p.used == 0 || f.size == Unbounded || p.used+n <= f.size-(f.size+keptFree-1)/keptFree || time.Since(f.mixed) > together
}

// next returns whose turn it is, nil if nobody who waits may have more.
func (f *Fair) next() (t series.Tenant, best *part) {
	if f.waiting == 0 {
		return "", nil
	}
	for name, p := range f.parts {
		if len(p.queue) == 0 || !f.may(name, p, p.queue[0].n) {
			continue
		}
		if best == nil || cmp.Or(cmp.Compare(p.used, best.used), cmp.Compare(p.turn, best.turn), cmp.Compare(p.queue[0].arrival, best.queue[0].arrival)) < 0 {
			t, best = name, p
		}
	}
	return t, best
}

// blocked reports whether somebody waits for what is there: who asks for little does not overtake who needs much.
func (f *Fair) blocked() bool {
	_, p := f.next()
	return p != nil
}

// grant gives out what there is.
func (f *Fair) grant() {
	for {
		_, p := f.next()
		if p == nil || f.used+p.queue[0].n > f.size {
			return
		}
		c := p.queue[0]
		p.queue = p.queue[1:]
		f.waiting--
		f.take(p, c.n)
		close(c.granted)
	}
}
