package read

import (
	"context"
	"fmt"
	"slices"

	promlabels "github.com/prometheus/prometheus/model/labels"

	"herringbone/storage/budget"
	"herringbone/storage/head"
	"herringbone/storage/manifest"
	"herringbone/storage/series"
)

// SelectExemplars implements series.ExemplarSource: memory first, then files.
func (r *Reader) SelectExemplars(ctx context.Context, t series.Tenant, minT, maxT int64, sets ...[]*promlabels.Matcher) ([]series.ExemplarSeries, error) {
	var remote []series.ExemplarSeries
	view, snapshot, err := r.from.View(ctx, t, head.NeedEverything(), func() (err error) {
		remote, err = r.from.Shards.Exemplars(ctx, t, minT, maxT, sets...)
		return err
	})
	if err != nil {
		return nil, fmt.Errorf("select exemplars: %w", err)
	}
	defer view.Close()
	found := exemplarUnion{}
	for _, e := range remote {
		found.add(e.Labels, e.Exemplars)
	}
	for _, g := range view.Generations {
		if m := g.Tenant(t); m != nil {
			found.addMemory(m, minT, maxT, sets)
		}
	}
	files := snapshot.Files(t, manifest.Exemplars, minT, maxT)
	inFiles := make([][]series.ExemplarSeries, len(files))
	err = r.files.EachFile(ctx, files, func(ctx context.Context, i int) (err error) {
		inFiles[i], err = r.exemplarsIn(ctx, files[i], snapshot.Mask(files[i]), minT, maxT, sets)
		return err
	})
	if err != nil {
		return nil, fmt.Errorf("select exemplars: %w", err)
	}
	for _, list := range inFiles {
		for _, e := range list {
			found.add(e.Labels, e.Exemplars)
		}
	}
	return found.sorted(), nil
}

const (
	// exemplarBytes is the memory of an exemplar in the result of a file, without its labels.
	exemplarBytes = 32
	// parsedExemplarBytes estimates the memory of an exemplar in a parsed file, with a trace ID.
	parsedExemplarBytes = 128
)

// exemplarsIn returns the visible exemplars of one file, and reserves their memory.
func (r *Reader) exemplarsIn(ctx context.Context, f *manifest.File, mask manifest.Mask, minT, maxT int64, sets [][]*promlabels.Matcher) ([]series.ExemplarSeries, error) {
	memory, parsed := budget.ReservationOf(ctx), f.Size+f.Rows*parsedExemplarBytes
	if err := memory.Grow(ctx, parsed); err != nil {
		return nil, err
	}
	defer memory.Shrink(parsed)
	x, err := r.files.Exemplars(ctx, f)
	if err != nil {
		return nil, err
	}
	var found []series.ExemplarSeries
	var bytes int64
	for _, e := range x.Select(minT, maxT, sets...) {
		visible := visibleExemplars(&e, mask)
		if len(visible) > 0 {
			found = append(found, series.ExemplarSeries{Labels: e.Labels, Exemplars: visible})
		}
		for i := range visible {
			bytes += exemplarBytes + int64(visible[i].Labels.ByteSize())
		}
	}
	return found, memory.Grow(ctx, bytes)
}

// addMemory adds the exemplars of matching series in memory.
func (u exemplarUnion) addMemory(m *head.Tenant, minT, maxT int64, sets [][]*promlabels.Matcher) {
	for _, ms := range m.All() {
		if !matchesAny(ms.Labels(), sets) {
			continue
		}
		if list := ms.ExemplarsIn(minT, maxT); len(list) > 0 {
			u.add(ms.Labels(), list)
		}
	}
}

func matchesAny(ls promlabels.Labels, sets [][]*promlabels.Matcher) bool {
	for _, matchers := range sets {
		if series.Matches(ls, matchers) {
			return true
		}
	}
	return false
}

// exemplarUnion collects exemplars by series.
type exemplarUnion map[string]*series.ExemplarSeries

func (u exemplarUnion) add(ls promlabels.Labels, list []series.Exemplar) {
	key := string(ls.Bytes(nil))
	if u[key] == nil {
		u[key] = &series.ExemplarSeries{Labels: ls}
	}
	u[key].Exemplars = append(u[key].Exemplars, list...)
}

func (u exemplarUnion) sorted() []series.ExemplarSeries {
	out := make([]series.ExemplarSeries, 0, len(u))
	for _, e := range u {
		out = append(out, series.ExemplarSeries{Labels: e.Labels, Exemplars: head.SortExemplars(e.Exemplars)})
	}
	slices.SortFunc(out, func(a, b series.ExemplarSeries) int { return promlabels.Compare(a.Labels, b.Labels) })
	return out
}

// visibleExemplars returns the exemplars that the mask of their file does not
// hide.
func visibleExemplars(e *series.ExemplarSeries, mask manifest.Mask) []series.Exemplar {
	if mask == nil {
		return e.Exemplars
	}
	mask = mask.Of(e.Labels)
	if mask == nil {
		return e.Exemplars
	}
	return slices.DeleteFunc(slices.Clone(e.Exemplars), func(x series.Exemplar) bool { return mask.Meets(x.T, x.T) })
}
