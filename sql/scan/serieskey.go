package scan

import (
	"context"
	"fmt"
	"io"
	"slices"

	"github.com/prometheus/prometheus/model/labels"

	"herringbone/sql/plan"
	"herringbone/storage/block"
	"herringbone/storage/restrict"
	"herringbone/storage/series"
)

// This file delivers the table of series from which a view gets the column __series__. Rows that are read by index need none,
// because they are loaded with that column.

// What the node needs for that table, in bytes: estimates.
const (
	keySeriesBytes = 120 // For each series, in addition to its labels.
	keyCellBytes   = 8   // For each column of a series in the current Arrow batch, in addition to its text.
)

// keysCargo is the labels and keys of series.
type keysCargo struct {
	plan.Keys
	table plan.Table
	list  []labels.Labels
}

func (c *keysCargo) permitted(_ context.Context, filter restrict.Filter) (bool, error) {
	return !slices.ContainsFunc(c.list, func(ls labels.Labels) bool { return !filter.Allows(ls) }), nil
}

func (c *keysCargo) write(w io.Writer) error { return c.Write(w, c.table, c.list) }

// deliverKeys gives the worker the keys for a view of r.sources in minT … maxT, in place of those for the previous view.
// It returns nil if the view needs none.
func (st *Statement) deliverKeys(r *Table, minT, maxT int64) (*plan.Keys, error) {
	if !r.table.HasSeriesKey() || r.indexed != nil {
		return nil, nil
	}
	c := &keysCargo{Keys: plan.Keys{Name: fmt.Sprintf("__keys_%d", slices.Index(st.tables, r)), Labels: map[string]bool{}}, table: r.table}
	var reserved int64
	defer func() { st.memory.Shrink(reserved) }()
	reserve := func(bytes int64) error {
		err := st.memory.Grow(st.ctx, bytes)
		if err == nil {
			reserved += bytes
		}
		return err
	}
	if err := r.collectKeys(c, minT, maxT, reserve); err != nil {
		return nil, err
	}
	if err := reserve(c.batchBytes()); err != nil {
		return nil, err
	}
	if r.hasKeys {
		if err := st.gate.define(st.ctx, "DROP TABLE "+c.Name); err != nil {
			return nil, err
		}
	}
	err := st.gate.deliver(st.ctx, c)
	r.hasKeys = err == nil
	return &c.Keys, err
}

// collectKeys adds the series of r.sources that the statement needs to c. The rows of other series get no key or a wrong one,
// but the statement's own conditions remove them.
//
// No two listed series may agree in all columns, or the join would double their samples. So each is listed once, however many
// sources have it, and one with a label that is not a column is left out, as in selectIndexed.
func (r *Table) collectKeys(c *keysCargo, minT, maxT int64, reserve func(bytes int64) error) error {
	columns := map[string]bool{labels.MetricName: true}
	for _, column := range r.table.Columns {
		columns[column.Label] = true
	}
	needed := func(ls labels.Labels) bool {
		known := true
		ls.Range(func(l labels.Label) { known = known && columns[l.Name] })
		return known && r.matches(ls)
	}
	listed := map[series.Identity]struct{}{}
	var refused error
	add := func(ref block.Ref) bool {
		id := ref.Identity()
		if _, ok := listed[id]; ok {
			return true
		}
		if ls := ref.Labels(); needed(ls) {
			if refused = reserve(keySeriesBytes + int64(ls.ByteSize())); refused != nil {
				return false
			}
			listed[id] = struct{}{}
			c.list = append(c.list, ls)
			ls.Range(func(l labels.Label) { c.Labels[l.Name] = true })
		}
		return true
	}
	for _, s := range r.sources {
		if err := s.Each(minT, maxT, add); err != nil {
			return err
		}
		if refused != nil {
			return refused
		}
	}
	return nil
}

// batchBytes estimates the size of an Arrow batch of c from the first one.
func (c *keysCargo) batchBytes() (bytes int64) {
	for _, ls := range c.list[:min(len(c.list), loadedRows)] {
		bytes += int64(ls.ByteSize()) + keyCellBytes*int64(len(c.Labels))
	}
	return bytes
}
