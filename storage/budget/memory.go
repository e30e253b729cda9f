package budget

import (
	"slices"
	"sync"
	"time"

	"github.com/prometheus/client_golang/prometheus"

	"herringbone/internal/human"
	"herringbone/internal/instrument"
	"herringbone/storage/series"
)

// The budget is divided into four lanes:
//
//	requests  the text of every request that waits or runs. It is the length of the queue.
//	small     the first bytes of every read, so that a small one never waits for a large one
//	rules     the first bytes of every live rule evaluation, which no other read can use
//	large     the reads and rules that have outgrown their first lane. Only this one is waited for.
//
// Bytes are estimates of what stays allocated while the query runs. Garbage is not
// counted: the collector takes it before Go's memory limit is reached.

const (
	// reserveShare is the fraction of the budget, up to usualReserve, that is not in the large lane.
	// Half of that reserve is for small reads, and a quarter each for rules and requests.
	reserveShare = 4
	usualReserve = 512 << 20
	// leastReserveShare applies to large budgets, which have more query slots by default: one per SlotMemory. Their lanes hold
	// more queries of the same size, or small reads would have a slot and still wait behind large ones.
	leastReserveShare = 10
	// smallQueries and smallRules are how many reads and rules fit in the lanes of usualReserve at the largest size allowed there.
	smallQueries = 32
	smallRules   = 2
)

// Budget is the bytes that all queries of a process share.
//
// Concurrency: all methods may be called from any goroutine.
type Budget struct {
	metrics *metrics
	heap    *heap

	mu                            sync.Mutex // Guards what follows and all reservations.
	opts                          BudgetOptions
	requests, small, rules, large lane
	spare                         int64  // Of all queries. See TakeSpare.
	opened                        uint64 // Reservations so far.

	contenders []*Reservation // Those that have asked for the large lane.
	holders    []*Reservation // Those of them that have some of it.
	queue      []*waiter      // Sorted by compare.
	turns      uint64         // Given out so far. See passTurns.
	recheck    *time.Timer    // Set while the queue is not empty.

	typical int64 // The moving average of what large readers have needed. See pace.go.
	moved   bool  // The large lane has changed since the last recheck.
	still   bool  // It had not before that recheck, either.
}

// lane is a number of bytes, some of them in use.
type lane struct {
	size, used int64
	each       int64 // The limit for one query.
}

func (l *lane) free() int64 { return l.size - l.used }

// NewBudget makes a Budget; it starts nothing. Errors wrap series.ErrInvalid.
func NewBudget(o BudgetOptions) (*Budget, error) {
	if err := o.Validate(); err != nil {
		return nil, err
	}
	b := &Budget{opts: o, heap: processHeap}
	b.divide()
	b.typical = b.large.size / typicalWeight
	f := instrument.New(o.Registerer, "herringbone_query_memory_")
	b.metrics = newMetrics(f)
	f.GaugeFunc("limit_bytes", "Memory limit shared by all queries (query.memory).", func() float64 { return float64(b.Size()) })
	f.GaugeFunc("reserved_bytes", "Memory reserved by running and queued queries.", func() float64 { return float64(b.Reserved()) })
	f.GaugeFunc("queries_waiting", "Number of queries waiting for memory.", func() float64 { return float64(b.Waiting()) })
	return b, nil
}

// divide shares the size out between the lanes.
func (b *Budget) divide() {
	usual := min(b.opts.Size/reserveShare, usualReserve)
	reserve := max(usual, b.opts.Size/leastReserveShare)
	b.small.size, b.rules.size, b.requests.size = reserve/2, reserve/4, reserve/4
	b.large.size = b.opts.Size - b.small.size - b.rules.size - b.requests.size
	b.small.each, b.rules.each = usual/2/smallQueries, usual/4/smallRules
}

// Resize changes BudgetOptions.Size. What queries hold stays theirs until
// they end. Those that wait for more than there will be are refused. Errors wrap
// series.ErrInvalid; nothing has changed then.
func (b *Budget) Resize(size int64) error {
	b.mu.Lock()
	defer b.mu.Unlock()
	o := b.opts
	o.Size = size
	if err := o.Validate(); err != nil {
		return err
	}
	b.opts = o
	b.divide()
	for _, w := range slices.Clone(b.queue) {
		if w.needs() > b.large.size {
			b.stop(w.Reservation, b.tooLarge(w.needs()))
		}
	}
	b.dispatch()
	return nil
}

// Size is the bytes of all queries together.
func (b *Budget) Size() int64 {
	b.mu.Lock()
	defer b.mu.Unlock()
	return b.opts.Size
}

// Most is the bytes that one query may have.
func (b *Budget) Most() int64 {
	b.mu.Lock()
	defer b.mu.Unlock()
	return b.large.size
}

// Reserved is the bytes that are in use.
func (b *Budget) Reserved() int64 {
	b.mu.Lock()
	defer b.mu.Unlock()
	return b.requests.used + b.small.used + b.rules.used + b.large.used + b.spare
}

// Waiting is how many queries wait.
func (b *Budget) Waiting() int {
	b.mu.Lock()
	defer b.mu.Unlock()
	return len(b.queue)
}

// Busy reports whether a query is waiting for memory.
func (b *Budget) Busy() bool { return b != nil && b.Waiting() > 0 }

// BudgetOptions steer NewBudget.
type BudgetOptions struct {
	Size int64 // Bytes of all queries together, at least MinMemory.
	// Wait is how long a reservation waits at a time, unless it has been given a deadline by WaitUntil. 0: not at all.
	Wait       time.Duration
	Registerer prometheus.Registerer // nil: metrics are not registered.
}

// DefaultWait is BudgetOptions.Wait of a node. It applies to work that is retried or done elsewhere if it gets no memory:
// the reads of an import, and the parts of another node's query.
const DefaultWait = 10 * time.Second

// MinMemory is the smallest budget: with less, hardly any query is answered.
const MinMemory = 16 << 20

// SlotMemory is how much of a large budget each concurrent query should have.
const SlotMemory = 256 << 20

// MemoryShare of Go's memory limit that queries get by default.
const MemoryShare = 0.4

// Validate checks what NewBudget needs. Errors wrap series.ErrInvalid.
func (o *BudgetOptions) Validate() error {
	switch {
	case o.Size < MinMemory:
		return series.Errorf(series.ErrInvalid, "query memory is %s, below the minimum of %s", human.Bytes(o.Size), human.Bytes(MinMemory))
	case o.Wait < 0:
		return series.Errorf(series.ErrInvalid, "invalid wait time for query memory: %v", o.Wait)
	}
	return nil
}
