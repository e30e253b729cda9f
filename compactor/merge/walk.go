package merge

import (
	"cmp"
	"slices"

	"github.com/prometheus/prometheus/model/labels"

	"herringbone/storage/block"
	"herringbone/storage/series"
)

// walk visits the series of several sources that are in the task's range, in order, each once. A source is open only from its
// first series to its last, and holds one block of its index.
type walk struct {
	task    *task
	pending []*source // Not reached yet, sorted by first series.
	open    []*position
	visited []*position // Those whose current series next has returned.
	least   labels.Labels
	parts   []part
}

type position struct {
	*source
	cursor *block.Cursor
}

func newWalk(t *task, sources []*source) *walk {
	byFirst := func(a, b *source) int { return series.Compare(a.first, b.first) }
	return &walk{task: t, pending: slices.SortedStableFunc(slices.Values(sources), byFirst)}
}

// eachSeries calls fn with the parts of each series, which are valid until it returns.
func (w *task) eachSeries(sources []*source, fn func([]part) error) error {
	for walk := newWalk(w, sources); ; {
		parts, err := walk.next()
		if len(parts) == 0 {
			return err
		}
		if err := cmp.Or(fn(parts), w.pace.Step()); err != nil {
			return err
		}
	}
}

// next returns what the sources have of the next series, in no particular order. The result is valid until the next call, and
// empty at the end.
func (w *walk) next() ([]part, error) {
	for _, p := range w.visited {
		if !p.cursor.Next() {
			if err := w.end(p); err != nil {
				return nil, err
			}
		}
	}
	w.visited, w.parts = w.visited[:0], w.parts[:0]
	for _, p := range w.open {
		w.consider(p)
	}
	for len(w.pending) > 0 && (len(w.visited) == 0 || series.Compare(w.pending[0].first, w.least) <= 0) {
		if err := w.start(w.pending[0]); err != nil {
			return nil, err
		}
		w.pending = w.pending[1:]
	}
	if len(w.visited) == 0 || !w.task.to.IsEmpty() && series.Compare(w.least, w.task.to) >= 0 {
		return nil, nil
	}
	for _, at := range w.visited {
		p := part{source: at.source, ref: at.cursor.Entry().Ref()}
		if len(at.mask) > 0 {
			p.mask = at.mask.Of(w.least)
		}
		w.parts = append(w.parts, p)
	}
	return w.parts, nil
}

// consider adds p to visited if no other source has an earlier series. Most sources have the same series, and a test for
// equality is much cheaper than a comparison, so this is faster than a heap.
func (w *walk) consider(p *position) {
	switch ls := p.cursor.Entry().Labels(); {
	case len(w.visited) > 0 && labels.Equal(ls, w.least):
		w.visited = append(w.visited, p)
	case len(w.visited) == 0 || series.Compare(ls, w.least) < 0:
		w.least, w.visited = ls, append(w.visited[:0], p)
	}
}

func (w *walk) start(s *source) error {
	if err := w.task.open(s); err != nil {
		return err
	}
	p := &position{s, s.index.Cursor(w.task.ctx)}
	var found bool
	if from := w.task.from; !from.IsEmpty() && series.Compare(s.first, from) < 0 {
		found = p.cursor.SkipTo(from)
	} else {
		found = p.cursor.Next()
	}
	if !found {
		return w.end(p)
	}
	w.open = append(w.open, p)
	w.consider(p)
	return nil
}

func (w *walk) end(p *position) error {
	err := p.cursor.Err()
	p.close()
	p.cursor = nil
	w.open = slices.DeleteFunc(w.open, func(o *position) bool { return o == p })
	return damaged(p.File, err)
}
