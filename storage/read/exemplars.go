package read

import (
	"context"
	"fmt"
	"slices"
	"sync"
	"unsafe"

	promlabels "github.com/prometheus/prometheus/model/labels"

	"herringbone/storage/block"
	"herringbone/storage/budget"
	"herringbone/storage/head"
	"herringbone/storage/manifest"
	"herringbone/storage/series"
)

// SelectExemplars implements series.ExemplarSource. It reserves the memory of its result.
func (r *Reader) SelectExemplars(ctx context.Context, t series.Tenant, minT, maxT int64, sets ...[]*promlabels.Matcher) ([]series.ExemplarSeries, error) {
	found := newExemplarUnion(ctx, minT, maxT)
	if err := r.eachExemplars(ctx, t, block.ExemplarQuery{MinT: minT, MaxT: maxT, Selectors: sets}, found.add); err != nil {
		return nil, fmt.Errorf("select exemplars: %w", err)
	}
	return found.sorted(), nil
}

// SelectExemplarBatches is SelectExemplars for results that may not fit in memory. It calls fn with batches of about batchBytes,
// one at a time and in no particular order. An exemplar that is stored twice can be in two of them.
func (r *Reader) SelectExemplarBatches(ctx context.Context, t series.Tenant, q block.ExemplarQuery, batchBytes int64, fn func([]series.ExemplarSeries) error) error {
	var mu sync.Mutex
	batch := newExemplarUnion(ctx, q.MinT, q.MaxT)
	flush := func() error {
		full := batch
		batch = newExemplarUnion(ctx, q.MinT, q.MaxT)
		defer budget.ReservationOf(ctx).Shrink(full.bytes)
		return fn(full.sorted())
	}
	err := r.eachExemplars(ctx, t, q, func(s series.ExemplarSeries) error {
		mu.Lock()
		defer mu.Unlock()
		if err := batch.add(s); err != nil || batch.bytes < batchBytes {
			return err
		}
		return flush()
	})
	if err != nil {
		return fmt.Errorf("select exemplars: %w", err)
	}
	return flush()
}

// eachExemplars calls fn, concurrently, with parts of the series that q selects: from memory first, and then from files. A part
// can include exemplars outside q's time range. fn must neither change its slice nor keep it.
func (r *Reader) eachExemplars(ctx context.Context, t series.Tenant, q block.ExemplarQuery, fn func(series.ExemplarSeries) error) error {
	var remote []series.ExemplarSeries
	view, snapshot, err := r.from.View(ctx, t, head.NeedEverything(), func() (err error) {
		remote, err = r.from.Shards.Exemplars(ctx, t, q.MinT, q.MaxT, q.Selectors...)
		return err
	})
	if err != nil {
		return err
	}
	defer view.Close()
	for _, s := range remote {
		if err := fn(s); err != nil {
			return err
		}
	}
	if err := eachExemplarsInMemory(ctx, view, t, q.Selectors, fn); err != nil {
		return err
	}
	files := slices.DeleteFunc(snapshot.Files(t, manifest.Exemplars, q.MinT, q.MaxT), func(f *manifest.File) bool {
		return !slices.ContainsFunc(q.Selectors, f.NamesMayMatch)
	})
	return r.files.EachFile(ctx, files, func(ctx context.Context, i int) error {
		return r.files.scanExemplars(ctx, files[i], q, snapshot.Mask(files[i]), fn)
	})
}

func eachExemplarsInMemory(ctx context.Context, view *head.View, t series.Tenant, sets [][]*promlabels.Matcher, fn func(series.ExemplarSeries) error) error {
	for _, g := range view.Generations {
		m := g.Tenant(t)
		if m == nil {
			continue
		}
		for i, matchers := range sets {
			err := eachInGeneration(ctx, m, matchers, func(ms *head.Chunks) error {
				exemplars := ms.Exemplars()
				if len(exemplars) == 0 || matchesAny(ms.Labels(), sets[:i]) {
					return nil
				}
				return fn(series.ExemplarSeries{Labels: ms.Labels(), Exemplars: exemplars})
			})
			if err != nil {
				return err
			}
		}
	}
	return nil
}

func matchesAny(ls promlabels.Labels, sets [][]*promlabels.Matcher) bool {
	for _, matchers := range sets {
		if series.Matches(ls, matchers) {
			return true
		}
	}
	return false
}

// scanExemplars calls fn with the parts of a file that q selects, without what mask hides. No part is empty.
func (f *FileCache) scanExemplars(ctx context.Context, file *manifest.File, q block.ExemplarQuery, mask manifest.Mask, fn func(series.ExemplarSeries) error) error {
	o, err := f.object(ctx, file)
	if err != nil {
		return err
	}
	defer o.Close()
	x, err := block.OpenExemplars(ctx, o, file.Size, file.Name, file.Size-file.Tail, file.TailCRC, f.indexes)
	if err != nil {
		return err
	}
	return x.Each(ctx, q, func(s series.ExemplarSeries) error {
		if hiding := mask.Of(s.Labels); hiding != nil {
			s.Exemplars = slices.DeleteFunc(s.Exemplars, func(e series.Exemplar) bool { return hiding.Meets(e.T, e.T) })
		}
		if len(s.Exemplars) == 0 {
			return nil
		}
		return fn(s)
	})
}

// exemplarUnion collects the exemplars of a time range by series. It reserves their memory before it copies them, and is safe
// for concurrent use.
type exemplarUnion struct {
	ctx        context.Context
	minT, maxT int64

	mu     sync.Mutex
	series map[string]*exemplarParts
	bytes  int64
}

type exemplarParts struct {
	labels promlabels.Labels
	parts  [][]series.Exemplar
}

// exemplarPartOverhead is the memory of a part and its series in an exemplarUnion and in its result, without their labels.
const exemplarPartOverhead = 192

func newExemplarUnion(ctx context.Context, minT, maxT int64) *exemplarUnion {
	return &exemplarUnion{ctx: ctx, minT: minT, maxT: maxT, series: map[string]*exemplarParts{}}
}

func (u *exemplarUnion) includes(e series.Exemplar) bool { return u.minT <= e.T && e.T <= u.maxT }

func (u *exemplarUnion) add(s series.ExemplarSeries) error {
	count, bytes := 0, exemplarPartOverhead+2*int64(s.Labels.ByteSize()) // The labels are also the key.
	for _, e := range s.Exemplars {
		if u.includes(e) {
			count, bytes = count+1, bytes+e.SizeBytes()+int64(unsafe.Sizeof(e)) // sorted copies it once more.
		}
	}
	if count == 0 {
		return nil
	}
	if err := budget.Reserve(u.ctx, bytes); err != nil {
		return err
	}
	part := make([]series.Exemplar, 0, count)
	for _, e := range s.Exemplars {
		if u.includes(e) {
			part = append(part, e)
		}
	}
	key := string(s.Labels.Bytes(nil))
	u.mu.Lock()
	defer u.mu.Unlock()
	if u.series[key] == nil {
		u.series[key] = &exemplarParts{labels: s.Labels}
	}
	u.series[key].parts = append(u.series[key].parts, part)
	u.bytes += bytes
	return nil
}

// sorted returns the result. It is the last call.
func (u *exemplarUnion) sorted() []series.ExemplarSeries {
	out := make([]series.ExemplarSeries, 0, len(u.series))
	for _, s := range u.series {
		list := s.parts[0]
		if len(s.parts) > 1 {
			list = slices.Concat(s.parts...)
		}
		s.parts = nil
		out = append(out, series.ExemplarSeries{Labels: s.labels, Exemplars: series.SortExemplars(list)})
	}
	slices.SortFunc(out, func(a, b series.ExemplarSeries) int { return promlabels.Compare(a.Labels, b.Labels) })
	return out
}
