package objectstore

import (
	"sync"
	"sync/atomic"
	"time"
)

// This file gives concurrent uploads more time. The last bytes of one can wait in a buffer, unseen, behind those of the others.
// That looks the same as a store that hangs, so the additional time is bounded by the others' sizes.

// slowestLink is the rate in bytes per second that concurrent uploads are expected to have together.
const slowestLink = 16 << 10

// linkShare is one attempt's use of the link to the store.
type linkShare struct {
	total *atomic.Int64 // The sum of own over the attempts in progress.
	own   time.Duration // How much longer the other uploads may take because of this one. It is 0 for other requests.

	mu               sync.Mutex
	budget, extended time.Duration
	isShared         bool // There were other uploads at the last call of extend.
}

// joinLink begins an attempt. The caller must call leave.
func (c *call) joinLink() *linkShare {
	l := &linkShare{total: &c.store.uploadTime}
	if c.kind == "put" {
		l.own = min(time.Duration(c.bytes)*time.Second/slowestLink, answer, c.store.options.Patience/3)
		l.total.Add(int64(l.own))
	}
	return l
}

// extend returns how much longer an attempt without progress may take, up to period. It has one period after the others have ended.
func (l *linkShare) extend(period time.Duration) (more time.Duration) {
	if l.own == 0 {
		return 0
	}
	l.mu.Lock()
	defer l.mu.Unlock()
	others := time.Duration(l.total.Load()) - l.own
	l.budget = max(l.budget, others)
	if others > 0 || l.isShared {
		more = min(period, l.budget-l.extended)
	}
	l.isShared = others > 0
	l.extended += more
	return more
}

// leave returns the time that does not count against the call. If the other uploads have ended, only this one's connection may be dead.
func (l *linkShare) leave() time.Duration {
	l.total.Add(-int64(l.own))
	l.mu.Lock()
	defer l.mu.Unlock()
	if l.isShared {
		return 0
	}
	return l.extended
}
