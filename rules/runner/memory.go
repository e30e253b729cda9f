package runner

import (
	"errors"
	"sync"

	"github.com/prometheus/prometheus/model/labels"
	promrules "github.com/prometheus/prometheus/rules"

	"herringbone/internal/human"
	"herringbone/storage/series"
)

const (
	// MaxStateBytes bounds the alerts and the lists of written series of all groups that a tenant has stored.
	MaxStateBytes = 256 << 20
	// maxNotificationBytes bounds one alert of a stored group, and with that the queues of the Alertmanagers.
	maxNotificationBytes = 64 << 10
)

// seriesCost estimates the memory for an entry of a seriesSet.
func seriesCost(ls labels.Labels) int64 { return 64 + 2*int64(ls.ByteSize()) }

// alertCost estimates the memory for an alert, its copy in a checkpoint and its two series.
func alertCost(ls, annotations labels.Labels) int64 {
	return 768 + 6*int64(ls.ByteSize()) + 2*int64(annotations.ByteSize())
}

// cost estimates the memory for the state of a rule.
func (r *rule) cost() (n int64) {
	if r.alerting != nil {
		r.alerting.ForEachActiveAlert(func(a *promrules.Alert) { n += alertCost(a.Labels, a.Annotations) })
		return n
	}
	for _, ls := range r.written {
		n += seriesCost(ls)
	}
	return n
}

// allowance is the memory of one tenant in one lane. Each lane has its own copy of a rule's series, so with a shared
// allowance, background work could make a live rule fail.
type allowance struct {
	tenant series.Tenant
	lane   int // The index in ruleState.workers, or replayLane.
}

const replayLane = -1

// replayAllowances is how many full allowances the replays of all tenants can use together.
const replayAllowances = 2

// errReplayMemory ends a replay. It says nothing about the rule, because the live lane has its own allowance.
var errReplayMemory = errors.New("the replay needs too much memory: choose a shorter range or a rule with fewer alerts, or retry when fewer replays are running")

// StateMemory accounts for the state of stored groups. It is safe for concurrent use.
type StateMemory struct {
	limit int64 // Per allowance.

	mu      sync.Mutex
	used    map[allowance]int64
	replays int64 // The sum over all tenants.
}

// NewStateMemory limits each allowance to a number of bytes.
func NewStateMemory(limit int64) *StateMemory {
	return &StateMemory{limit: limit, used: map[allowance]int64{}}
}

// reserve raises the reservation of a rule to n, if the tenant's limit allows that.
func (m *StateMemory) reserve(t series.Tenant, r *rule, n int64) error {
	m.mu.Lock()
	defer m.mu.Unlock()
	if n <= r.reserved {
		return nil
	}
	more := n - r.reserved
	overLimit := m.used[allowance{t, r.lane}]+more > m.limit
	if r.lane == replayLane && (overLimit || m.replays+more > replayAllowances*m.limit) {
		return errReplayMemory
	}
	if overLimit {
		return series.Errorf(series.ErrLimit, "the alerts and recorded series of the tenant's rules would exceed the limit of %s of memory: aggregate their results, or remove rules", human.Bytes(m.limit))
	}
	m.setLocked(t, r, n)
	return nil
}

// set replaces the reservation of a rule with the memory that it already uses.
func (m *StateMemory) set(t series.Tenant, r *rule, n int64) {
	m.mu.Lock()
	defer m.mu.Unlock()
	m.setLocked(t, r, n)
}

func (m *StateMemory) setLocked(t series.Tenant, r *rule, n int64) {
	if r.lane == replayLane {
		m.replays += n - r.reserved
	}
	a := allowance{t, r.lane}
	m.used[a], r.reserved = m.used[a]+n-r.reserved, n
	if m.used[a] == 0 {
		delete(m.used, a)
	}
}

// account sets the reservation of a stored group's rule.
func (r *Runner) account(rule *rule, n int64) {
	if !r.group.FromFile {
		r.env.Memory.set(r.group.Tenant, rule, n)
	}
}

// admit reserves memory for the next state of a rule, unless the rule is from a file.
func (e *evaluation) admit(r *rule, n int64) error {
	if e.memory == nil {
		return nil
	}
	return e.memory.reserve(e.tenant, r, n)
}

// checkNotification returns an error if an alert of a stored group is too large.
func (e *evaluation) checkNotification(size uint64) error {
	if e.memory != nil && size > maxNotificationBytes {
		return series.Errorf(series.ErrLimit, "the labels and annotations of an alert exceed the limit of %s", human.Bytes(maxNotificationBytes))
	}
	return nil
}
