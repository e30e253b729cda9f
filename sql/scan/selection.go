package scan

import (
	"context"
	"crypto/sha256"
	"encoding/binary"
	"slices"

	"github.com/prometheus/prometheus/model/labels"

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

// eachNeeded calls fn for the series from which r may need rows, once for each source that has them. Unlike Source.Each, it
// also applies conditions such as LIKE.
func (r *Table) eachNeeded(sources []*plan.Source, fn func(block.Ref)) error {
	return r.eachNeededWhile(sources, func(ref block.Ref) bool {
		fn(ref)
		return true
	})
}

// eachNeededWhile is eachNeeded until fn returns false.
func (r *Table) eachNeededWhile(sources []*plan.Source, fn func(block.Ref) bool) (err error) {
	more := true
	for _, s := range sources {
		if s.Memory() {
			err = s.Each(r.minT(), r.maxT(), func(ref block.Ref) bool {
				more = !r.matches(ref.Labels()) || fn(ref)
				return more
			})
		} else {
			err = r.eachSelected(r.st.ctx, s, 0, func(e block.Entry) bool {
				more = fn(e.Ref())
				return more
			})
		}
		if err != nil || !more {
			return err
		}
	}
	return nil
}

// matches reports whether a series satisfies r.narrow.
func (r *Table) matches(ls labels.Labels) bool {
	return !slices.ContainsFunc(r.narrow, func(m *labels.Matcher) bool { return !m.Matches(ls.Get(m.Name)) })
}
