package member

import (
	"context"
	"encoding/json"
	"log/slog"
	"slices"
	"strings"
	"time"

	"herringbone/internal/work"
	"herringbone/storage/backup"
	"herringbone/storage/catalog"
	"herringbone/storage/series"
)

// A node that is not a replica records in the catalog whether it may have unflushed samples. The record outlasts the node, so
// that its successor neither reads nor deletes without those samples. See serving.go.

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
//
// A Writable node counts even if it reports no samples, because it accepts writes while it cannot reach the catalog.
func (m *Member) Unflushed() (names []string) {
	if m.auxiliary { // It serves no queries or counts, and requests a flush where its work needs one.
		return nil
	}
	for _, n := range m.unflushed() {
		names = append(names, n.name)
	}
	return names
}

// neighbour is a node that may have unflushed samples.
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
