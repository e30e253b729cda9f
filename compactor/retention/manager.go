package retention

import (
	"errors"
	"sync"
	"sync/atomic"
	"time"

	"golang.org/x/time/rate"

	"herringbone/storage/manifest"
)

// Manager applies retention to the files of a catalog. It is safe for concurrent use.
type Manager struct {
	opts    Options                 // As at the start.
	current atomic.Pointer[tunable] // See Tune.
	metrics *metrics

	pauseWarning rate.Sometimes // See MayBackfill.

	clock        clockView
	clockWarning rate.Sometimes

	requests  chan struct{}                  // See Requests. It has a buffer of one.
	runWanted atomic.Bool                    // No run has started since the last RequestRun.
	expiring  sync.Mutex                     // Held throughout a retention run. Guards hasLed, flushErr and lastState.
	hasLed    bool                           // A run of this process has checked the clock as the leader.
	flushErr  error                          // Of retentionRun.flush in this interval.
	lastState retentionState                 // After the last run, even if RetentionTemporary kept it out of the catalog.
	accepted  atomic.Pointer[acceptedRecord] // As last read or written; nil before that.
	sizes     sizeStatus
}

// New returns a Manager. It starts nothing.
func New(o Options) *Manager {
	m := &Manager{opts: o, metrics: newMetrics(o.Registerer), requests: make(chan struct{}, 1), pauseWarning: rate.Sometimes{Interval: time.Minute}}
	m.clockWarning.Interval = 10 * time.Minute
	m.current.Store(newTunable(o))
	m.registerRetentionMetrics()
	return m
}

func (m *Manager) now() time.Time { return m.opts.now() }

func (m *Manager) tuned() *tunable { return m.current.Load() }

// Tune replaces the settings, and ignores the other options. It requests a run if they have changed, because queries follow
// a change only from the next run on.
func (m *Manager) Tune(o Options) {
	next := newTunable(o)
	if old := m.current.Swap(next); old.retentionKey != next.retentionKey {
		m.RequestRun()
	}
}

// RequestRun requests a run ahead of its interval, unless another one starts first.
func (m *Manager) RequestRun() {
	m.runWanted.Store(true)
	select {
	case m.requests <- struct{}{}:
	default:
	}
}

// Requests signals that an early run has been requested.
func (m *Manager) Requests() <-chan struct{} { return m.requests }

// lost reports whether err is a conflict with another commit, and counts it.
func (m *Manager) lost(err error) bool {
	if !errors.Is(err, manifest.ErrConflict) {
		return false
	}
	m.opts.LostRaces.Inc()
	return true
}
