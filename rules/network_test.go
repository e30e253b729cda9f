package rules

import (
	"bytes"
	"context"
	"fmt"
	"io"
	"net/http"
	"net/http/httptest"
	"os"
	"sync/atomic"
	"time"

	"herringbone/storage/catalog"
	"herringbone/storage/series"
)

const maxSimulatedNodes = 4

type databaseState string

const (
	healthy  databaseState = ""
	refusing databaseState = "refusing"
	hanging  databaseState = "hanging"
	readOnly databaseState = "read-only"
)

var databaseFaults = []databaseState{refusing, hanging, readOnly}

// nodeCondition is what distinguishes one node of a simulation.
type nodeCondition struct {
	database  databaseState
	hangs     bool // While it is down, calls to it hang instead of being refused.
	noQueries bool
	hungDisk  chan struct{} // If set, availability checks and writes of rules block until it is closed.
	hungLoads chan struct{} // If set, reads of checkpoints block until it is closed.
	checkTime time.Duration // How long an availability check takes, unless its deadline is earlier.
}

func nodeName(i int) string { return fmt.Sprint("node-", i) }

func (s *simulation) setDatabase(state databaseState) {
	s.change(func() {
		for i := range s.conditions {
			s.conditions[i].database = state
		}
	})
}

// link is the Catalog, the Peers and the Sink of one process.
type link struct {
	Catalog
	s           *simulation
	node        int
	hasSnapshot atomic.Bool // It has had the database, so it can query without it.
}

func (s *simulation) connect(o *Options, node int) {
	l := &link{Catalog: o.Catalog, s: s, node: node}
	o.Catalog, o.Peers = l, l
	o.Available, o.CatalogOutage = l.available, l.outage
	if o.Sink != nil {
		o.Sink = l
	}
}

func (l *link) condition() (c nodeCondition) {
	l.s.change(func() {
		if c = l.s.conditions[l.node]; l.s.cutOff == nodeName(l.node) {
			c.database = refusing
			l.hasSnapshot.Store(false)
		}
	})
	return c
}

func (l *link) available(ctx context.Context) error {
	c := l.condition()
	if c.checkTime > 0 {
		select {
		case <-time.After(c.checkTime):
		case <-ctx.Done():
			return ctx.Err()
		}
	}
	if c.hungDisk != nil {
		<-c.hungDisk
	}
	if c.noQueries {
		return series.ErrNotReady
	}
	if c.database == healthy {
		l.hasSnapshot.Store(true)
	} else if !l.hasSnapshot.Load() {
		return series.ErrNotReady
	}
	return l.s.locked(func() {})
}

// Append is the node's Sink.
func (l *link) Append(ctx context.Context, t series.Tenant, b *series.Batch) (series.Written, error) {
	if hung := l.condition().hungDisk; hung != nil {
		<-hung
	}
	return l.s.Append(ctx, t, b)
}

func (l *link) outage() error {
	if state := l.condition().database; state == refusing || state == hanging {
		return series.ErrOverload
	}
	return nil
}

// reach returns the error of a catalog call. Like the real catalog, it retries a write to a read-only database.
func (l *link) reach(ctx context.Context, write bool) error {
	switch state := l.condition().database; {
	case state == healthy, state == readOnly && !write:
		return nil
	case state != refusing:
		select {
		case <-ctx.Done():
		case <-time.After(30 * time.Second):
		}
	}
	return series.ErrOverload
}

func (l *link) RuleGroups(ctx context.Context, v catalog.RuleGroupsVersion) ([]catalog.RuleGroup, catalog.RuleGroupsVersion, error) {
	return nil, v, l.reach(ctx, false)
}

func (l *link) ExpireRuleCheckpoints(ctx context.Context) error { return l.reach(ctx, true) }

func (l *link) RuleSlots(ctx context.Context) (map[string]int64, error) {
	if err := l.reach(ctx, false); err != nil {
		return nil, err
	}
	return l.Catalog.RuleSlots(ctx)
}

func (l *link) RuleCheckpoints(ctx context.Context, ids []string) (map[string]catalog.RuleCheckpoint, error) {
	if hung := l.condition().hungLoads; hung != nil {
		<-hung
	}
	if err := l.reach(ctx, false); err != nil {
		return nil, err
	}
	return l.Catalog.RuleCheckpoints(ctx, ids)
}

func (l *link) SaveRuleCheckpoints(ctx context.Context, list []catalog.RuleCheckpoint) error {
	if err := l.reach(ctx, true); err != nil {
		return err
	}
	return l.Catalog.SaveRuleCheckpoints(ctx, list)
}

func (l *link) Descriptions(ctx context.Context, prefix string, ago time.Duration) ([]catalog.Description, error) {
	if err := l.reach(ctx, false); err != nil {
		return nil, err
	}
	return l.Catalog.Descriptions(ctx, prefix, ago)
}

func (l *link) Report(ctx context.Context, name, node, text string, term time.Duration) error {
	if err := l.reach(ctx, true); err != nil {
		return err
	}
	return l.Catalog.Report(ctx, name, node, text, term)
}

func (l *link) List(context.Context) (nodes []string) {
	for i := range len(l.s.nodes) {
		if i != l.node {
			nodes = append(nodes, nodeName(i))
		}
	}
	return nodes
}

func (l *link) dial(ctx context.Context, node string) (m *Manager, err error) {
	var c nodeCondition
	l.s.change(func() {
		l.s.peerCalls++
		for i := range l.s.nodes {
			if nodeName(i) == node && !l.s.peersFail {
				m, c = l.s.nodes[i], l.s.conditions[i]
			}
		}
	})
	if m != nil {
		return m, nil
	}
	if c.hangs {
		<-ctx.Done()
		return nil, ctx.Err()
	}
	return nil, os.ErrClosed
}

func (l *link) Connected(ctx context.Context, node string) (bool, error) {
	m, err := l.dial(ctx, node)
	w := httptest.NewRecorder()
	m.ServeStatus(w, nil)
	return w.Code == http.StatusNoContent, err
}

func (l *link) Send(ctx context.Context, node string, request []byte) (io.ReadCloser, error) {
	m, err := l.dial(ctx, node)
	if err != nil {
		return nil, err
	}
	w := httptest.NewRecorder()
	m.ServeState(w, &http.Request{Body: io.NopCloser(bytes.NewReader(request))})
	return io.NopCloser(w.Body), nil
}
