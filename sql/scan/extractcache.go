package scan

import (
	"context"
	"errors"
	"fmt"
	"os"

	"herringbone/sql/syntax"
	"herringbone/storage/block"
	"herringbone/storage/series"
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

// reuseExtract delivers a cached extract. It returns nil if there is none, or if it exceeds sql.max_temp.
func (st *Statement) reuseExtract(ctx context.Context, r *Table, c candidate, memory extractBudget) (*extractInfo, error) {
	if !c.cacheable {
		return nil, nil
	}
	cached, description := st.node.opts.Cache.Derived(c.source.File.Name, r.extractKey(c))
	x, ok := description.(extractInfo)
	if !ok {
		return nil, nil
	}
	// The cache may replace or evict its file at any time. With a link of our own, the gate checks the file that it delivers.
	staged, err := st.node.stagingPath(c.source.File)
	if err != nil || os.Link(cached, staged) != nil {
		return nil, nil // It has just been evicted, or writing a new one will report the error.
	}
	defer func() { _ = os.Remove(staged) }()
	f, err := os.Open(staged)
	if err != nil {
		return nil, nil
	}
	defer f.Close() // Only read.
	if info, err := f.Stat(); err != nil || identityOf(info) != x.id {
		return nil, nil
	}
	if st.filter.Restricts() { // The gate reads the index.
		release, err := st.reserveExtract(ctx, memory, c.selected.series*extractSeriesBytes)
		if err != nil {
			return nil, err
		}
		defer release()
	}
	if !st.countExtracted(x.bytes, c.required) {
		return nil, nil
	}
	err = st.deliverExtract(ctx, &x, staged, func() (*block.File, error) { return x.openIndex(f, r.table.Resolution > 0) })
	if err == nil {
		return &x, nil
	}
	st.disk.AddExtracted(-x.bytes)
	if errors.Is(err, series.ErrCorrupt) {
		return nil, nil // A new extract replaces it.
	}
	return nil, fmt.Errorf("use the cached rows of file %s: %w", c.source.File.Name, err)
}
