package block

import (
	"context"
	"encoding/binary"

	"github.com/prometheus/prometheus/model/labels"

	"herringbone/storage/manifest"
	"herringbone/storage/series"
)

// This file applies tombstones to an index. The catalog only knows that a tombstone may concern a file. Resolving its selector
// gives the series that it really matches, usually none, from the postings and without building any labels.
//
// Files never change, so the answer depends only on the file and the selector, and is cached under those. A retention rule makes
// a new tombstone whenever its cutoff advances, but the selector stays the same.

// selection is the series of a file that a selector matches.
type selection struct{ series spans }

func (s *selection) sizeBytes() int64 { return int64(24 + spanBytes*cap(s.series)) }

// selectorOf identifies the matchers and exceptions of a tombstone.
func selectorOf(t *manifest.Tombstone) series.Identity {
	var scratch [256]byte
	key := appendMatchers(scratch[:0], t.Matchers)
	for _, list := range t.Except {
		key = appendMatchers(key, list)
	}
	return series.IdentityOf(key)
}

func appendMatchers(key []byte, list []*labels.Matcher) []byte {
	key = binary.AppendUvarint(key, uint64(len(list)))
	for _, m := range list {
		key = series.AppendKeyLabel(append(key, byte(m.Type)), m.Name, m.Value)
	}
	return key
}

// selected returns the series that match the selector of a tombstone, whatever their times.
func (f *File) selected(ctx context.Context, index *root, t *manifest.Tombstone) (spans, error) {
	key := indexKey{file: f.file.Name, offset: selectionOffset, selector: selectorOf(t)}
	if cached, ok := f.indexes.get(key).(*selection); ok {
		return cached.series, nil
	}
	found, err := f.matching(ctx, index, t.Matchers)
	if err != nil {
		return nil, err
	}
	for _, list := range t.Except {
		if len(found) == 0 {
			break
		}
		excepted, err := f.matching(ctx, index, list)
		if err != nil {
			return nil, err
		}
		found = found.without(excepted)
	}
	f.indexes.put(key, &selection{found})
	return found, nil
}

// matching returns the series that satisfy all matchers.
func (f *File) matching(ctx context.Context, index *root, matchers []*labels.Matcher) (spans, error) {
	l := f.newLookup(ctx, index, &series.Query{Matchers: matchers, MinT: minTime, MaxT: maxTime})
	if err := l.narrowByMatchers(); err != nil {
		return nil, err
	}
	if len(l.unchecked) == 0 {
		return l.candidates, nil
	}
	var found spans
	err := l.each(l.candidates, func(_ int, matches []int32) error {
		found = found.addEach(l.current.firstSeries, matches)
		return nil
	})
	return found, err
}

// Tombstones is a mask that has been resolved against one file. The zero value hides nothing. It is immutable.
type Tombstones struct {
	mask   manifest.Mask
	series []spans // By tombstone. None is empty.
}

// Resolve finds the series of the file that each tombstone selects.
func (f *File) Resolve(ctx context.Context, mask manifest.Mask) (Tombstones, error) {
	if len(mask) == 0 {
		return Tombstones{}, nil
	}
	index, release, err := f.root(ctx)
	if err != nil {
		return Tombstones{}, err
	}
	defer release()
	var resolved Tombstones
	for _, t := range mask {
		found, err := f.selected(ctx, index, t)
		if err != nil {
			return Tombstones{}, err
		}
		resolved.add(t, found)
	}
	return resolved, nil
}

func (r *Tombstones) add(t *manifest.Tombstone, found spans) {
	if len(found) > 0 {
		r.mask, r.series = append(r.mask, t), append(r.series, found)
	}
}

// Empty reports whether no tombstone selects a series of the file.
func (r *Tombstones) Empty() bool { return len(r.mask) == 0 }

// Bytes returns the memory that r holds.
func (r *Tombstones) Bytes() (n int64) {
	for _, s := range r.series {
		n += int64(32 + spanBytes*cap(s))
	}
	return n
}

// Of is manifest.Mask.Of for the series with a number. The result is shared, and must not be modified.
func (r *Tombstones) Of(number int32) (own manifest.Mask) {
	for i, s := range r.series {
		switch {
		case !s.has(number):
		case own == nil:
			own = r.mask[i : i+1 : i+1]
		default:
			own = append(own, r.mask[i])
		}
	}
	return own
}

// NarrowMask returns those tombstones of a mask that select a series of the file whose own time range meets the tombstone's,
// or nil if there are none. The others hide no row of the file.
func (f *File) NarrowMask(ctx context.Context, mask manifest.Mask) (narrowed manifest.Mask, err error) {
	if len(mask) == 0 {
		return nil, nil
	}
	index, release, err := f.root(ctx)
	if err != nil {
		return nil, err
	}
	defer release()
	for _, t := range mask {
		l := f.newLookup(ctx, index, &series.Query{MinT: t.MinT, MaxT: t.MaxT})
		l.candidates, err = f.selected(ctx, index, t)
		if err != nil {
			return nil, err
		}
		hides, err := l.anyMatches(l.candidates)
		if err != nil {
			return nil, err
		}
		if hides {
			narrowed = append(narrowed, t)
		}
	}
	return narrowed, nil
}

// WithMask returns a view of the file whose lookups leave out a series if the mask hides it throughout the query's range.
func (f *File) WithMask(mask manifest.Mask) *File {
	if len(mask) == 0 {
		return f
	}
	masked := *f
	masked.mask = mask
	return &masked
}

// narrowByMask subtracts the series of each tombstone that covers all the time that the lookup sees of the file. Whether
// the other tombstones hide a series depends on its own times, so they are checked on the series blocks.
func (l *lookup) narrowByMask() error {
	from, to := max(l.root.minT, l.q.MinT), min(l.root.maxT, l.q.MaxT)
	for _, t := range l.file.mask {
		if len(l.candidates) == 0 || t.MinT > to || t.MaxT < from {
			continue
		}
		found, err := l.file.selected(l.ctx, l.root, t)
		switch {
		case err != nil:
			return err
		case !found.intersects(l.candidates):
		case t.MinT <= from && t.MaxT >= to:
			l.candidates = l.candidates.without(found)
		default:
			l.partial.add(t, found)
		}
	}
	return nil
}

// hidden reports whether the partial tombstones hide series i of the current block throughout the query's range.
func (l *lookup) hidden(i int32) bool {
	x := l.current
	own := l.partial.Of(x.firstSeries + i)
	return own != nil && own.Covers(max(x.minT[i], l.q.MinT), min(x.maxT[i], l.q.MaxT))
}
