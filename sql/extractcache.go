package sql

import (
	"fmt"
	"os"
	"path/filepath"

	"github.com/oklog/ulid/v2"

	"herringbone/sql/plan"
	"herringbone/sql/syntax"
	"herringbone/storage/block"
)

// This file keeps extracts in the object cache, so that a repeated statement only scans.
//
// An extract depends only on its file, which never changes, on the series that were selected, and on the time range. Its key has
// the series themselves instead of the filters, label restrictions and tombstones that selected them, so it cannot become
// outdated, and cannot give a statement rows that it would not have copied itself.

// extractInfo describes an extract. It does not change.
type extractInfo struct {
	plan.Extract
	layout *block.Layout // nil if there are no rows.
	id     identity
}

// replace makes s describe the extract at path.
func (x *extractInfo) replace(s *plan.Source, path string) {
	if l := x.layout; l != nil {
		s.Columns, s.Names, s.Mapped, s.Stale = l.Labels, l.Columns, l.MapLabels, l.Stale
	}
	s.Path, s.Extract = path, &x.Extract
}

// extractKey limits the time range to that of the file, so that a range that moves with now() changes only the extracts at its ends.
func (r *relation) extractKey(s *plan.Source, selected selection) string {
	first, last := widened(s.File.MinT, s.File.MaxT, r.table.Resolution)
	return fmt.Sprintf("%v %x", syntax.Clip(r.rangesIn(s.File), first, last), selected.digest)
}

// reuseExtract gives s a cached extract, and reports whether there was one that fits within sql.max_temp.
func (q *query) reuseExtract(r *relation, s *plan.Source, selected selection) bool {
	cached, description := q.engine.opts.Cache.Derived(s.File.Name, r.extractKey(s, selected))
	x, ok := description.(*extractInfo)
	if !ok {
		return false
	}
	path := filepath.Join(q.session.Dir(), fmt.Sprintf("L%d-%s-%s.parquet", s.File.Level, s.File.ID, ulid.Make()))
	if os.Link(cached, path) != nil {
		return false // It has just been evicted.
	}
	info, err := os.Stat(path)
	unchanged := err == nil && identityOf(info) == x.id
	if !unchanged || !q.countExtracted(x.Bytes) {
		_ = os.Remove(path) // Otherwise the session removes it.
		return false
	}
	x.replace(s, path)
	return true
}
