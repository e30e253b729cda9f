package member

import (
	"cmp"
	"context"
	"encoding/json"
	"slices"
	"time"
)

// StopState says whether a node flushed its WAL when it last stopped. A replica publishes StopUnclean when it starts, and
// StopClean after its final flush.
//
// StopClean is not proof, so nothing may be deleted because of it. A replica can start, acknowledge writes and crash
// during a database outage, and a failover can lose an update, because descriptions are not in the catalog log.
type StopState string

// The states of a stop.
const (
	StopUnknown StopState = "" // The node ran release 0.8.0 or earlier, or the database has been replaced since.
	StopUnclean StopState = "unclean"
	StopClean   StopState = "clean"
)

const (
	// cleanStopTimeout bounds how long an unavailable database delays a shutdown.
	cleanStopTimeout = 3 * time.Second
	// anyAge makes Catalog.Descriptions include all stopped nodes.
	anyAge = 100 * 365 * 24 * time.Hour
)

// RecordCleanStop records that this replica acknowledges no more writes, and has flushed all that it holds.
// It does nothing on other nodes, whose WAL state already says so.
func (m *Member) RecordCleanStop(ctx context.Context) error {
	if !m.isReplica {
		return nil
	}
	ctx, cancel := context.WithTimeout(ctx, cleanStopTimeout)
	defer cancel()
	m.telling.Lock()
	defer m.telling.Unlock()
	m.about.Stop = StopClean
	return m.tellLocked(ctx)
}

// WALHolder is a replica, or an unreplicated node that may have unflushed samples.
type WALHolder struct {
	Name    string
	Running bool // Its lease has not expired.
	Stop    StopState
}

// WALHolders returns how the node with the given ID stopped, if it is a replica, and lists the other holders of all shards by name.
// The caller need not have joined the catalog.
func WALHolders(ctx context.Context, c Catalog, id string) (own StopState, others []WALHolder, err error) {
	if err := c.Current(ctx); err != nil {
		return own, nil, err
	}
	descriptions, err := c.Descriptions(ctx, NamePrefix, anyAge)
	if err != nil {
		return own, nil, err
	}
	for _, n := range unflushedAmong(c.Holders(), "", false) {
		h := WALHolder{Name: cmp.Or(n.name, n.ID)}
		for _, d := range descriptions {
			if d.Name == NamePrefix+n.name {
				var about About
				_ = json.Unmarshal([]byte(d.About), &about) // An unreadable description is no record.
				h.Running, h.Stop = d.Left > 0, about.Stop
			}
		}
		if n.ID == id {
			own = cmp.Or(own, h.Stop) // Only a replica records its stop.
			continue
		}
		if !n.place { // An unreplicated node is not listed after a clean stop.
			h.Stop = StopUnclean
		}
		others = append(others, h)
	}
	slices.SortFunc(others, func(a, b WALHolder) int { return cmp.Compare(a.Name, b.Name) })
	return own, others, nil
}
