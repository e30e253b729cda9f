package tables

import (
	"context"

	"herringbone/storage/manifest"
	"herringbone/storage/queries"
	"herringbone/storage/series"
	"herringbone/storage/usage"
)

// Store is what the tables are described and generated from. All methods may be called from any goroutine.
type Store interface {
	series.Source
	series.ExemplarSource
	series.MetadataSource
	series.Changes
	Snapshot() *manifest.Snapshot
	// Tables and Table return the store's metrics with their labels, unflushed ones included.
	Tables(ctx context.Context, tenant series.Tenant) ([]manifest.Table, error)
	Table(ctx context.Context, tenant series.Tenant, metric string) (t manifest.Table, ok bool, err error)
}

// Options configure a Node.
type Options struct {
	Store   Store
	Running *queries.Tracker
	// Usage provides the rows of system.usage. If it is nil, there are none.
	Usage func(ctx context.Context, from, to int64, fn func(*usage.Day) error) error
	// Views returns a tenant's views. If it is nil, there are none.
	Views func(series.Tenant) PromQLViews
}

// Node has the state that outlives a statement. It is safe for concurrent use.
type Node struct {
	opts    Options
	history history
	visible visibleCache
}

// NewNode returns a Node.
func NewNode(o Options) *Node { return &Node{opts: o} }

// Schema is the tables of one tenant, as one statement sees them.
type Schema struct {
	Views PromQLViews

	node   *Node
	store  tableStore
	tenant series.Tenant
}

// Schema returns the tables for an admitted statement. Its label restrictions come from ctx.
func (n *Node) Schema(ctx context.Context, tenant series.Tenant) *Schema {
	ts := &Schema{node: n, store: n.storeFor(ctx), tenant: tenant}
	if n.opts.Views != nil {
		ts.Views = n.opts.Views(tenant)
	}
	return ts
}

// Ended records a statement that ended with err for system.queries.
func (n *Node) Ended(r *queries.Running, state string, err error) { n.history.Add(r, state, err) }

// ForgetTenant drops a deleted tenant's query history and cached columns.
func (n *Node) ForgetTenant(t series.Tenant) {
	n.visible.forget(t)
	n.history.forget(t)
}
