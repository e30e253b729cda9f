package tables

import (
	"context"
	"io"
	"slices"
	"sync"
	"time"

	"herringbone/sql/plan"
	"herringbone/sql/syntax"
	"herringbone/storage/queries"
	"herringbone/storage/series"
)

// remembered is the number of ended queries that system.queries shows, over all
// tenants.
const remembered = 200

// history is the last queries that ended. Those that run are known to the node's
// queries.Tracker.
type history struct {
	mu    sync.Mutex
	ended []endedQuery // Oldest first.
}

type endedQuery struct {
	tenant series.Tenant
	historyRow
}

// historyRow is one row of system.queries.
type historyRow struct {
	ID                  int64
	Began               int64 // Milliseconds.
	Seconds             float64
	State, SQL, Message string
	Rows, Bytes         int64
}

func shown(r *queries.Running, state string) historyRow {
	return historyRow{
		ID: r.ID, Began: r.Began.UnixMilli(), Seconds: time.Since(r.Began).Seconds(), State: state, SQL: r.Text,
		Rows: r.Rows(), Bytes: r.Bytes(),
	}
}

// Add adds a query that ended with err, and its state.
func (h *history) Add(r *queries.Running, state string, err error) {
	q := endedQuery{r.Tenants[0], shown(r, state)} // An SQL statement has one tenant.
	q.SQL = queries.TruncateText(q.SQL)
	if err != nil {
		q.Message = queries.TruncateText(err.Error())
	}
	h.mu.Lock()
	defer h.mu.Unlock()
	h.ended = append(h.ended, q)
	if len(h.ended) > remembered {
		h.ended = h.ended[len(h.ended)-remembered:]
	}
}

func (h *history) forget(t series.Tenant) {
	h.mu.Lock()
	defer h.mu.Unlock()
	h.ended = slices.DeleteFunc(h.ended, func(q endedQuery) bool { return q.tenant == t })
}

// of returns one tenant's queries: nobody sees another tenant's text.
func (h *history) of(tenant series.Tenant) []historyRow {
	h.mu.Lock()
	defer h.mu.Unlock()
	var out []historyRow
	for _, q := range h.ended {
		if q.tenant == tenant {
			out = append(out, q.historyRow)
		}
	}
	return out
}

// queries are the tenant's statements, those that run at the end.
func (ts *Schema) queries() []historyRow {
	running := ts.node.opts.Running.Active(queries.ViewerOf(ts.tenant)) // First: what ends meanwhile is seen twice, not never.
	out := ts.node.history.of(ts.tenant)
	ended := make(map[int64]bool, len(out))
	for _, q := range out {
		ended[q.ID] = true
	}
	for _, r := range running {
		if r.Kind == queries.SQL && !ended[r.ID] {
			out = append(out, shown(r, "running"))
		}
	}
	return out
}

func writeQueries(ctx context.Context, ts *Schema, w io.Writer, _ syntax.Filter) error {
	type row = historyRow
	return plan.WriteRows(w, []plan.ArrowColumn[row]{
		plan.IntColumn("id", func(r row) int64 { return r.ID }),
		plan.MillisColumn("started", func(r row) int64 { return r.Began }),
		plan.FloatColumn("seconds", func(r row) float64 { return r.Seconds }),
		plan.TextColumn("state", func(r row) string { return r.State }),
		plan.TextColumn("sql", func(r row) string { return r.SQL }),
		plan.IntColumn("rows", func(r row) int64 { return r.Rows }),
		plan.IntColumn("bytes", func(r row) int64 { return r.Bytes }),
		plan.OptionalTextColumn("error", func(r row) string { return r.Message }),
	}, ts.queries())
}
