package member

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"log/slog"
	"slices"
	"strings"
	"time"

	"github.com/oklog/ulid/v2"

	"herringbone/internal/work"
	"herringbone/storage/backup"
	"herringbone/storage/catalog"
	"herringbone/storage/series"
)

// Nodes outside a cluster cannot reach each other, so they coordinate through the catalog. Each node records there
// whether it may have unflushed samples. Before a delete, a node requests that the others flush the samples that the
// delete covers. The request (type question) is stored as the description of a lease held by the requesting node. A
// node that has completed the request acknowledges it by adding the request's ID to About.Answered.

// reportTimeout bounds how long a write or a flush waits for ReportUnflushed.
const reportTimeout = time.Second

// ReportUnflushed implements storage.Neighbours. It does nothing on a replica, because the nodes of a cluster can query
// its unflushed samples directly.
func (m *Member) ReportUnflushed(ctx context.Context, unflushed bool) error {
	if m.isReplica {
		return nil
	}
	ctx, cancel := context.WithTimeout(ctx, reportTimeout)
	defer cancel()
	m.telling.Lock()
	defer m.telling.Unlock()
	if !m.about.mayHoldSamples() { // The store also reports samples as a precaution, after an error.
		return nil
	}
	m.about.Unflushed = unflushed
	return m.tellLocked(ctx)
}

// tell publishes this node's description, and clears any that it published under a previous name.
func (m *Member) tell(ctx context.Context) error {
	if err := m.catalog.Current(ctx); err != nil {
		return err
	}
	for _, h := range m.catalog.Holders() {
		if h.ID == m.id && h.Lease != NamePrefix+m.name && strings.HasPrefix(h.Lease, NamePrefix) {
			if err := m.catalog.DescribeNode(ctx, catalog.Lease{Name: h.Lease, Holder: h.ID}, catalog.WALState{}); err != nil {
				return err
			}
		}
	}
	m.telling.Lock()
	defer m.telling.Unlock()
	return m.tellLocked(ctx)
}

// tellLocked writes m.about to the catalog. This has no effect if the node does not hold its name yet; TakeNames
// publishes the description once it does.
func (m *Member) tellLocked(ctx context.Context) error {
	if m.about == nil { // The description from the previous process still applies.
		return nil
	}
	m.about.AddressChecks = m.catalog.AnswersAddressChecks()
	return m.catalog.DescribeNode(ctx, catalog.Lease{Name: NamePrefix + m.name, Holder: m.id}, m.about)
}

// Unflushed implements storage.Neighbours. It returns the names of the nodes that may have unflushed samples which this
// node cannot query, as of the catalog's last Current. A node of a cluster can query all replicas, so it omits them.
func (m *Member) Unflushed() (names []string) {
	for _, n := range m.unflushed() {
		mayBeCutOff := n.told.Writable && !n.Up // It accepts writes even if it cannot report them.
		if n.place || n.told.Unflushed || mayBeCutOff {
			names = append(names, n.name)
		}
	}
	return names
}

// OtherWriters returns the other running nodes that accept writes outside a cluster, as of the catalog's last Current.
func (m *Member) OtherWriters() (names []string) {
	for _, n := range m.unflushed() {
		if n.Up && n.told.Writable {
			names = append(names, n.name)
		}
	}
	return names
}

// neighbour is a node that may have unflushed samples: one that Unflushed names, or one that is Writable.
type neighbour struct {
	catalog.Holder
	name  string
	place bool // It holds a replica slot in a cluster.
	told  About
}

func (m *Member) unflushed() []neighbour {
	return unflushedAmong(m.catalog.Holders(), m.id, m.inCluster)
}

// unflushedAmong returns the neighbours of the node with an ID.
func unflushedAmong(holders []catalog.Holder, id string, skipReplicas bool) (list []neighbour) {
	for _, h := range holders {
		place := strings.HasPrefix(h.Lease, SlotPrefix)
		switch {
		case h.ID == id, place && skipReplicas, strings.HasPrefix(h.Lease, questionPrefix):
		case place:
			var n struct {
				Name string `json:"name"`
			}
			_ = json.Unmarshal([]byte(h.About), &n)
			list = append(list, neighbour{Holder: h, name: n.Name, place: true})
		default:
			n := neighbour{Holder: h, name: strings.TrimPrefix(h.Lease, NamePrefix), told: describedBy(h)}
			if n.told.Unflushed || n.told.Writable {
				list = append(list, n)
			}
		}
	}
	return list
}

const (
	questionPrefix = catalog.QuestionLeasePrefix
	// answeredWithin bounds how long Ask waits for acknowledgements.
	answeredWithin = 20 * time.Second
	// askAgain is how often Ask polls the catalog, in case a change comes without a notification.
	askAgain = time.Second
)

type question struct {
	ID   string `json:"id"`
	Text []byte `json:"text"`
}

// Ask implements storage.Neighbours. It returns once every neighbour has either completed the request in text, or
// stopped with all of its samples flushed.
//
// Errors: series.ErrNotReady if a neighbour is not running or does not respond in time; series.ErrInvalid if a
// neighbour belongs to a cluster, in which case the request must be sent to that cluster.
func (m *Member) Ask(ctx context.Context, text []byte, _ func(part []byte) error) error {
	m.asking.Lock()
	defer m.asking.Unlock()
	bounded, cancel := context.WithTimeout(ctx, answeredWithin)
	defer cancel()
	id := ""
	for {
		changed := m.catalog.Changed()
		if err := m.catalog.Current(ctx); err != nil {
			return err
		}
		waiting, err := m.unanswered(id)
		if err != nil || len(waiting) == 0 {
			return err
		}
		if id == "" {
			id = ulid.Make().String()
			lease, err := m.put(ctx, question{id, text})
			if err != nil {
				return err
			}
			defer m.end(context.WithoutCancel(ctx), lease)
			continue
		}
		select {
		case <-bounded.Done():
			return errors.Join(ctx.Err(), series.Errorf(series.ErrNotReady, "node %s may have unflushed samples and did not flush them within %s", strings.Join(waiting, ", "), answeredWithin))
		case <-changed:
		case <-time.After(askAgain):
		}
	}
}

// Turns implements storage.Neighbours. It is constant, because the result of Ask does not depend on which node responds.
func (m *Member) Turns() uint64 { return 0 }

// unanswered returns the names of the nodes that may have unflushed samples and have not acknowledged the request with
// the given ID.
func (m *Member) unanswered(id string) (waiting []string, err error) {
	for _, h := range m.unflushed() {
		switch {
		case h.place:
			return nil, series.Errorf(series.ErrInvalid, "node %s belongs to a cluster that shares this node's catalog: send the request to a node of that cluster", h.name)
		case slices.Contains(h.told.Answered, id):
		case !h.Up:
			return nil, series.Errorf(series.ErrNotReady, "node %s may have unflushed samples and is not running: start it or, if it is permanently lost, forget it (POST /-/replicas/forget?node=%s)", h.name, h.name)
		default:
			waiting = append(waiting, h.name)
		}
	}
	return waiting, nil
}

func (m *Member) put(ctx context.Context, q question) (catalog.Lease, error) {
	text, err := json.Marshal(q)
	if err != nil {
		return catalog.Lease{}, fmt.Errorf("encode the request to other nodes: %w", err)
	}
	l, err := m.catalog.Acquire(ctx, questionPrefix+m.id, m.id, answeredWithin)
	if err != nil {
		return l, err
	}
	return l, m.catalog.Describe(ctx, l, string(text))
}

// end withdraws a request by releasing its lease. If the database is unavailable, the lease expires instead.
func (m *Member) end(ctx context.Context, l catalog.Lease) {
	ctx, cancel := context.WithTimeout(ctx, time.Second)
	defer cancel()
	_ = m.catalog.Release(ctx, l)
}

// answerer responds to the request of another node. It is storage.Store.ServeShardRequest.
type answerer = func(ctx context.Context, question []byte, emit func(part []byte) error) error

// AnswerNeighbours serves the requests of other nodes by calling do, until ctx ends. A failed request is retried for as
// long as it is pending.
func (m *Member) AnswerNeighbours(ctx context.Context, log *slog.Logger, do answerer) error {
	tries := work.Retry{What: "flush requested by a delete on another node", First: 100 * time.Millisecond, Most: 2 * time.Second, Log: log}
	for {
		changed := m.catalog.Changed()
		var again <-chan time.Time
		if err := m.answer(ctx, do); err != nil && ctx.Err() == nil {
			again = time.After(tries.Failed(err))
		} else if err == nil {
			tries.Succeeded()
		}
		select {
		case <-ctx.Done():
			return nil
		case <-changed:
		case <-again:
		}
	}
}

func (m *Member) answer(ctx context.Context, do answerer) error {
	m.telling.Lock()
	before := m.about.Answered
	m.telling.Unlock()
	var answered []string // The IDs of the completed requests that have not been withdrawn yet.
	var errs []error
	for _, h := range m.catalog.Holders() {
		if h.ID == m.id || !strings.HasPrefix(h.Lease, questionPrefix) {
			continue
		}
		var q question
		err := json.Unmarshal([]byte(h.About), &q)
		if err == nil && !slices.Contains(before, q.ID) {
			err = do(ctx, q.Text, func([]byte) error { return nil })
		}
		if err == nil {
			answered = append(answered, q.ID)
		}
		errs = append(errs, err)
	}
	if len(answered) > 0 && !slices.Equal(answered, before) {
		m.telling.Lock()
		defer m.telling.Unlock()
		m.about.Answered = answered
		errs = append(errs, m.tellLocked(ctx))
	}
	return errors.Join(errs...)
}

// ReportAppliedDeletes keeps the catalog from dropping delete requests that this node may yet miss, until ctx ends. applied is
// storage.Store.AppliedDeletes.
func (m *Member) ReportAppliedDeletes(ctx context.Context, log *slog.Logger, applied func() int64) error {
	tries := work.Retry{What: "report of the applied delete requests", First: time.Second, Most: heartbeat, Log: log}
	var reported int64
	var reportedAt time.Time
	for {
		pause := heartbeat
		if version := applied(); version > reported || time.Since(reportedAt) >= catalog.AppliedReportInterval {
			if err := m.catalog.ReportAppliedDeletes(ctx, m.id, version); err == nil {
				reported, reportedAt = version, time.Now()
				tries.Succeeded()
			} else if ctx.Err() == nil {
				pause = tries.Failed(err)
			}
		}
		if work.Sleep(ctx, pause) != nil {
			return nil
		}
	}
}

// ErrUnknownNode means that there is nothing to forget under a name.
var ErrUnknownNode = series.Errorf(series.ErrInvalid, "unknown node")

// ForgetUnflushed declares a node permanently lost, so that other nodes stop waiting for its unflushed samples. The
// error wraps series.ErrInvalid if the node is running or has no unflushed samples.
func (m *Member) ForgetUnflushed(ctx context.Context, name string) error {
	if err := m.catalog.Current(ctx); err != nil {
		return err
	}
	for _, h := range m.catalog.Holders() {
		switch {
		case h.Lease != NamePrefix+name:
		case h.Up:
			return series.Errorf(series.ErrInvalid, "node %.100q is running, or was running less than 30 seconds ago", name)
		default:
			if err := m.recordNodeLoss(ctx, h, "was forgotten"); err != nil {
				return err
			}
			// First, so that restore points do not combine its last upload with a delete that did not wait for it.
			if err := backup.Forget(ctx, m.catalog, name); err != nil {
				return err
			}
			return m.catalog.DescribeNode(ctx, catalog.Lease{Name: h.Lease, Holder: h.ID}, catalog.WALState{})
		}
	}
	return series.Errorf(ErrUnknownNode, "there is no node named %.100q with unflushed samples", name)
}

// ForgetDisk stops keeping delete requests for the return of the data directory with an ID.
func (m *Member) ForgetDisk(ctx context.Context, id string) error {
	if err := m.catalog.Current(ctx); err != nil {
		return err
	}
	writes := func(h catalog.Holder) bool { return h.ID == id && h.Up && strings.HasPrefix(h.Lease, NamePrefix) } // Not in another role.
	if slices.ContainsFunc(m.catalog.Holders(), writes) {
		return series.Errorf(series.ErrInvalid, "the node with disk %.100q is running, or was running less than 30 seconds ago", id)
	}
	found, err := m.catalog.ForgetAppliedDeletes(ctx, id)
	if err == nil && !found {
		return series.Errorf(series.ErrInvalid, "no delete requests are kept for disk %.100q", id)
	}
	return err
}
