package restrict

import (
	"errors"
	"slices"

	"github.com/prometheus/prometheus/model/labels"

	"herringbone/storage/series"
)

type labelled interface{ Labels() labels.Labels }

// set is a series.Set or an aggregate.Set.
type set[S labelled] interface {
	Next() bool
	At() S
	Err() error
	Close() error
}

// selectAll calls read for each alternative of a filter, and returns the union. A single set needs no merging.
func selectAll[S labelled](f Filter, q series.Query, read func(series.Query) (set[S], error)) (set[S], error) {
	u := &union[S]{selectors: f.lookups, limit: q.Limit}
	for _, q.Matchers = range f.Apply(q.Matchers) {
		found, err := read(q)
		err = f.Redact(err)
		if err == nil && f.Restricts() {
			found = redactedSet[S]{found, f}
		}
		if len(f.lookups) <= 1 {
			return found, err
		}
		if err != nil {
			return nil, errors.Join(err, u.Close())
		}
		u.sets = append(u.sets, found)
		u.advance(len(u.sets) - 1)
	}
	return u, nil
}

// union merges one set per selector. It is sorted if they are. Each series comes from the first selector that matches it.
type union[S labelled] struct {
	selectors    [][]*labels.Matcher
	sets         []set[S]
	heads        []head[S] // The next series of each unfinished set, in descending order.
	current      S
	count, limit int
	err          error
}

type head[S labelled] struct {
	series S
	labels labels.Labels
	set    int
}

// advance adds the next series of a set to the heads.
func (u *union[S]) advance(i int) {
	for u.sets[i].Next() {
		s := u.sets[i].At()
		if ls := s.Labels(); !matchesAny(ls, u.selectors[:i]) {
			at, _ := slices.BinarySearchFunc(u.heads, ls, func(h head[S], ls labels.Labels) int { return labels.Compare(ls, h.labels) })
			u.heads = slices.Insert(u.heads, at, head[S]{s, ls, i})
			return
		}
	}
	u.err = errors.Join(u.err, u.sets[i].Err())
}

func (u *union[S]) Next() bool {
	if u.err != nil || len(u.heads) == 0 || u.limit > 0 && u.count >= u.limit {
		return false
	}
	next := u.heads[len(u.heads)-1]
	u.heads, u.current = u.heads[:len(u.heads)-1], next.series
	u.count++
	u.advance(next.set)
	return true
}

func (u *union[S]) At() S      { return u.current }
func (u *union[S]) Err() error { return u.err }

func (u *union[S]) Close() (err error) {
	for _, s := range u.sets {
		err = errors.Join(err, s.Close())
	}
	return err
}
