package scan

import (
	"context"
	"crypto/sha256"
	"encoding/binary"

	"herringbone/sql/plan"
	"herringbone/storage/block"
	"herringbone/storage/series"
)

// selection identifies the series of one extract: so many of those that a statement selects from a file, starting at a position.
// The extract's contents, its cache key and its memory reservation all come from this one value, so they cannot disagree.
type selection struct {
	first    int32 // See block.Entry.Number.
	series   int64
	rows     int64  // An estimate from the index.
	scanRows int64  // Of the row groups that have these series.
	digest   []byte // Of the numbers of all these series.
}

// selectFrom collects the series that r selects, from number first until the selection is full. next is the number of the first
// selected series that was left out, or -1 if there is none.
func (r *Table) selectFrom(ctx context.Context, s *plan.Source, first int32, full func(selection) bool) (selected selection, next int32, err error) {
	selected.first, next = first, -1
	digest, number := sha256.New(), make([]byte, 4)
	var groups groupCounter
	if err := groups.begin(ctx, s.Index); err != nil {
		return selected, next, err
	}
	err = r.eachSelected(ctx, s, first, func(e block.Entry) bool {
		if full(selected) {
			next = e.Number()
			return false
		}
		binary.LittleEndian.PutUint32(number, uint32(e.Number()))
		digest.Write(number)
		groups.add(e.Ref())
		selected.series++
		selected.rows += rowsIn(e.Ref(), r.ranges)
		return true
	})
	selected.scanRows = groups.rows
	selected.digest = digest.Sum(nil)
	return selected, next, err
}

// eachSelected calls fn for the series of a file that the caller may read and from which r may need rows. It goes in file order
// from number first, until fn returns false.
func (r *Table) eachSelected(ctx context.Context, s *plan.Source, first int32, fn func(block.Entry) bool) error {
	minT, maxT := r.times()
	return s.Index.MatchFrom(ctx, &series.Query{Matchers: r.narrow, MinT: minT, MaxT: maxT}, first, func(e block.Entry) bool {
		selected := r.allows(e) && s.Masked.Shows(e.Ref(), minT, maxT)
		return !selected || fn(e)
	})
}
