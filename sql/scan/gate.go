package scan

import (
	"context"
	"errors"
	"io"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync"

	"herringbone/sql/plan"
	"herringbone/sql/syntax"
	"herringbone/storage/block"
	"herringbone/storage/restrict"
	"herringbone/storage/series"
)

// This file is the only way from stored samples to a worker. It is a second line of defence: the code in front of it selects
// only permitted series (see isolate.go), and the gate checks the outcome without knowing how it was selected. It never filters,
// because that would hide the bug that it has found.

// errHiddenSeries does not name the series, because the caller may not learn of it.
var errHiddenSeries = errors.New("BUG: the rows that were selected for the query include a series that the caller may not read")

// gate owns a statement's session. Files may be delivered concurrently.
type gate struct {
	filter  restrict.Filter
	session Session

	mu     sync.Mutex      // Guards linked, and is held while a file is linked.
	linked map[string]bool // The names in the worker's directory.
}

func newGate(filter restrict.Filter, session Session) *gate {
	return &gate{filter: filter, session: session, linked: map[string]bool{}}
}

// cargo is samples in a form that a worker can read. Only gate.deliver calls its methods.
type cargo interface {
	// permitted reports whether the filter allows all of its series.
	permitted(context.Context, restrict.Filter) (bool, error)
	send(context.Context, *gate) error
}

// deliver gives samples to the worker, unless one of them belongs to a series that the caller may not read.
func (g *gate) deliver(ctx context.Context, c cargo) error {
	if g.filter.Restricts() {
		permitted, err := c.permitted(ctx, g.filter)
		if err != nil {
			return err
		}
		if !permitted {
			return errHiddenSeries
		}
	}
	return c.send(ctx, g)
}

// define runs a statement that creates or drops a view or table over what was delivered. It must not contain samples.
func (g *gate) define(ctx context.Context, statement string) error {
	return g.session.Exec(ctx, statement)
}

// hide takes the worker's directory out of a text.
func (g *gate) hide(text string) string { return strings.ReplaceAll(text, g.session.Dir()+"/", "") }

// rowsCargo is series whose samples become a table in the worker.
type rowsCargo struct {
	list  []series.Series
	table plan.Table
	name  string
	// final means that the statement reads this very table. Otherwise it has the columns that a plan.View expects.
	final  bool
	unused map[string]bool // Labels that get no column, unless final is set.

	sent plan.Memory // Set by send.
}

func (c *rowsCargo) permitted(_ context.Context, filter restrict.Filter) (bool, error) {
	return !slices.ContainsFunc(c.list, func(s series.Series) bool { return !filter.Allows(s.Labels()) }), nil
}

func (c *rowsCargo) send(ctx context.Context, g *gate) error {
	if c.final {
		text, sent, err := plan.MemoryValues(c.table, c.list)
		if err != nil {
			return err
		}
		if text != "" {
			c.sent = sent
			return g.session.Exec(ctx, "CREATE TABLE main."+syntax.QuoteName(c.name)+" AS "+text)
		}
	}
	return g.session.Load(ctx, c.name, func(w io.Writer) (err error) {
		if c.final {
			c.sent, err = plan.WriteTable(w, c.table, c.list)
		} else {
			c.sent, err = plan.WriteMemory(w, c.table, c.unused, c.list)
		}
		return err
	})
}

func (c *keysCargo) send(ctx context.Context, g *gate) error {
	return g.session.Load(ctx, c.Name, c.write)
}

// fileCargo is a Parquet file that gets a hard link in the worker's directory. The link keeps its bytes until the session ends,
// whatever becomes of the original.
type fileCargo struct {
	path string // Where no worker can read it.
	name string // In the worker's directory. A file of the same name is linked only once.
	// index returns the series index of this very file, and not that of a file from which it was copied.
	index func() (*block.File, error)

	sent string // The path of the link. Set by send.
}

func (c *fileCargo) permitted(ctx context.Context, filter restrict.Filter) (bool, error) {
	index, err := c.index()
	if err != nil {
		return false, err
	}
	return index.AllMatch(ctx, filter.Alternatives())
}

func (c *fileCargo) send(_ context.Context, g *gate) error {
	g.mu.Lock()
	defer g.mu.Unlock()
	link := filepath.Join(g.session.Dir(), c.name)
	if !g.linked[c.name] {
		if err := os.Link(c.path, link); err != nil {
			return series.Classify(err)
		}
		g.linked[c.name] = true
	}
	c.sent = link
	return nil
}
