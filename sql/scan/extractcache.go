package scan

import (
	"fmt"
	"os"
	"path/filepath"

	"github.com/oklog/ulid/v2"

	"herringbone/sql/syntax"
)

// This file keeps extracts in the object cache, so that a repeated statement only scans.
//
// An extract depends only on its file, which never changes, and on the selected series, columns and time range. Its key has
// all of the series themselves instead of the filters, label restrictions and tombstones that selected them, so it cannot become
// outdated, and cannot give a statement rows that it would not have copied itself.

// extractKey limits the time range to that of the file, so that a range that moves with now() changes only the extracts at its ends.
func (r *Table) extractKey(c candidate) string {
	f := c.source.File
	first, last := widened(f.MinT, f.MaxT, r.table.Resolution)
	return fmt.Sprintf("%v %x %q", syntax.Clip(r.rangesIn(f), first, last), c.selected.digest, r.extractColumns(c.source))
}

// reuseExtract links a cached extract into the worker's directory. It returns nil if there is none, or if it exceeds sql.max_temp.
func (st *Statement) reuseExtract(r *Table, c candidate) *extractInfo {
	if !c.cacheable {
		return nil
	}
	f := c.source.File
	cached, description := st.node.opts.Cache.Derived(f.Name, r.extractKey(c))
	x, ok := description.(extractInfo)
	if !ok {
		return nil
	}
	x.path = filepath.Join(st.session.Dir(), fmt.Sprintf("L%d-%s-%s.parquet", f.Level, f.ID, ulid.Make()))
	if os.Link(cached, x.path) != nil {
		return nil // It has just been evicted.
	}
	info, err := os.Stat(x.path)
	unchanged := err == nil && identityOf(info) == x.id
	if !unchanged || !st.countExtracted(x.bytes, c.required) {
		_ = os.Remove(x.path) // Otherwise the session removes it.
		return nil
	}
	return &x
}
