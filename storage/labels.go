package storage

import (
	"cmp"
	"context"
	"fmt"
	"maps"
	"slices"

	promlabels "github.com/prometheus/prometheus/model/labels"

	"herringbone/storage/block"
	"herringbone/storage/catalog"
	"herringbone/storage/head"
	"herringbone/storage/series"
	"herringbone/storage/work"
)

// LabelNames implements series.Source from indexes alone.
func (s *Store) LabelNames(ctx context.Context, t series.Tenant, q series.Query) ([]string, error) {
	lists, err := s.eachIndex(ctx, t, q, labelNamesLookup(ctx))
	if err != nil {
		return nil, fmt.Errorf("label names: %w", err)
	}
	return upTo(mergeStrings(lists), q.Limit), nil
}

// LabelValues implements series.Source from indexes alone.
func (s *Store) LabelValues(ctx context.Context, t series.Tenant, name string, q series.Query) ([]string, error) {
	lists, err := s.eachIndex(ctx, t, q, labelValuesLookup(ctx, name))
	if err != nil {
		return nil, fmt.Errorf("values of label %q: %w", name, err)
	}
	return upTo(mergeStrings(lists), q.Limit), nil
}

// labelQuestions is one question, put to whole memories, to files, and to single
// series where only some of them count.
type labelQuestions struct {
	name   string // Of the label whose values are asked for; "": names are.
	memory func(*head.Tenant) ([]string, error)
	file   func(*OpenFile, *series.Query) ([]string, error)
	series func(ls promlabels.Labels, add func(string))
}

func labelNamesLookup(ctx context.Context) labelQuestions {
	return labelQuestions{
		memory: func(m *head.Tenant) ([]string, error) { return m.LabelNames(ctx) },
		file:   func(f *OpenFile, q *series.Query) ([]string, error) { return f.LabelNames(ctx, q) },
		series: func(ls promlabels.Labels, add func(string)) { ls.Range(func(l promlabels.Label) { add(l.Name) }) },
	}
}

func labelValuesLookup(ctx context.Context, name string) labelQuestions {
	return labelQuestions{
		name:   name,
		memory: func(m *head.Tenant) ([]string, error) { return m.LabelValues(ctx, name) },
		file:   func(f *OpenFile, q *series.Query) ([]string, error) { return f.LabelValues(ctx, name, q) },
		series: func(ls promlabels.Labels, add func(string)) {
			if v := ls.Get(name); v != "" {
				add(v)
			}
		},
	}
}

// of returns the sorted answer of single series.
func (a *labelQuestions) of(each func(yield func(promlabels.Labels))) []string {
	answers := map[string]struct{}{}
	each(func(ls promlabels.Labels) { a.series(ls, func(s string) { answers[s] = struct{}{} }) })
	return slices.Sorted(maps.Keys(answers))
}

// eachIndex asks every generation that has samples in the range, then every file
// that may have matching series, and returns their answers, each sorted.
func (s *Store) eachIndex(ctx context.Context, t series.Tenant, q series.Query, ask labelQuestions) ([][]string, error) {
	var theirs [][]string
	view, snapshot, err := s.readView(ctx, t, func() (_ []*head.Generation, err error) {
		theirs, err = s.opts.Others.Labels(ctx, t, ask.name, q)
		return nil, err
	})
	if err != nil {
		return nil, err
	}
	defer view.Close()
	inMemory, err := askAll(ask.ofView(ctx, view, t, q))
	if err != nil {
		return nil, err
	}
	files := append(snapshot.Files(t, catalog.Samples, q.MinT, q.MaxT, q.Matchers...), samplesDroppedFiles(snapshot, t, &q)...)
	inFiles := make([][]string, len(files))
	err = s.files.eachFile(ctx, files, func(i int) (err error) {
		inFiles[i], err = ask.inFile(ctx, s.files, files[i], snapshot.Mask(files[i]), q)
		return err
	})
	return slices.Concat(inMemory, inFiles, theirs), err
}

// ofView are the questions to the generations that have samples in the range.
func (a *labelQuestions) ofView(ctx context.Context, view *head.View, t series.Tenant, q series.Query) (asked []func() ([]string, error)) {
	for _, g := range view.Generations {
		if m := g.Tenant(t); m != nil && m.Meets(q.MinT, q.MaxT) {
			asked = append(asked, func() ([]string, error) { return a.inMemory(ctx, m, q) })
		}
	}
	return asked
}

// askAll returns the answers in the order of the questions, or an error of one of them. All
// cores take part.
func askAll(asked []func() ([]string, error)) ([][]string, error) {
	lists := make([][]string, len(asked))
	err := work.EachOf(len(asked), func(i int) (err error) {
		lists[i], err = asked[i]()
		return err
	})
	return lists, err
}

// inMemory asks a whole memory if there are no matchers: its label index answers
// at once, if only for the whole of its time.
func (a *labelQuestions) inMemory(ctx context.Context, m *head.Tenant, q series.Query) ([]string, error) {
	if len(q.Matchers) == 0 {
		return a.memory(m)
	}
	found, err := m.Match(ctx, q)
	if err != nil {
		return nil, err
	}
	return a.of(func(yield func(promlabels.Labels)) {
		for _, ms := range found {
			yield(ms.Labels())
		}
	}), nil
}

// inFile searches one file. If tombstones apply to it, it looks at each matching series. Otherwise a lookup without matchers
// covers the whole time of the file, so that it reads no series.
func (a *labelQuestions) inFile(ctx context.Context, cache *FileCache, f *catalog.File, mask catalog.Mask, q series.Query) (list []string, err error) {
	o, err := cache.Acquire(ctx, f)
	if err != nil {
		return nil, err
	}
	defer cache.Release(o)
	if mask == nil {
		if len(q.Matchers) == 0 {
			q.MinT, q.MaxT = f.MinT, f.MaxT
		}
		return a.file(o, &q)
	}
	list = a.of(func(yield func(promlabels.Labels)) {
		err = o.Match(ctx, &q, func(e block.Entry) bool {
			if !hides(mask, e.Ref(), &q) {
				yield(e.Labels())
			}
			return true
		})
	})
	return list, err
}

// upTo returns the first limit strings, or all if limit is 0.
func upTo(list []string, limit int) []string {
	if limit > 0 && len(list) > limit {
		list = list[:limit]
	}
	return slices.Clone(list)
}

// mergeStrings returns the sorted union of sorted lists, which it leaves as they
// are. Lists that begin alike are merged first: files of one time mostly have the same
// names and values, and those of another time often have quite others. Long lists, as
// memory has them, come last.
func mergeStrings(lists [][]string) []string {
	total := 0
	for _, l := range lists {
		total += len(l)
	}
	lists = slices.DeleteFunc(slices.Clone(lists), func(l []string) bool { return len(l) == 0 })
	slices.SortStableFunc(lists, func(a, b []string) int { return cmp.Compare(a[0], b[0]) })
	var long, short [][]string
	for _, l := range lists {
		if len(l) >= total/longShare {
			long = append(long, l)
		} else {
			short = append(short, l)
		}
	}
	parts := make([][]string, min(len(short), max(1, min(work.Cores(), len(short)/listsPerCore))))
	work.EachPart(len(parts), func(i int) {
		parts[i], _ = new(unions).of(short[i*len(short)/len(parts) : (i+1)*len(short)/len(parts)])
	})
	all, _ := new(unions).of(append(long, parts...))
	return all
}

// longShare is the part of all strings that makes a list a long one.
const longShare = 8

// listsPerCore is from how many lists on another core takes part in merging them.
const listsPerCore = 16

// unions merges lists two by two. What is merged further is used again, so that little is left for
// the collector, which would hold up who asked.
type unions struct{ free [][]string }

// of returns the sorted union of sorted lists that are not empty; own: it is none of these.
func (u *unions) of(lists [][]string) (all []string, own bool) {
	switch len(lists) {
	case 0:
		return nil, false
	case 1:
		return lists[0], false
	}
	a, ownA := u.of(lists[:len(lists)/2])
	b, ownB := u.of(lists[len(lists)/2:])
	if slices.Equal(a, b) { // The common case, and it costs one comparison.
		u.release(b, ownB)
		return a, ownA
	}
	all = appendUnion(u.take(len(a)+len(b)), a, b)
	u.release(a, ownA)
	u.release(b, ownB)
	return all, true
}

func (u *unions) release(list []string, own bool) {
	if own {
		u.free = append(u.free, list[:0])
	}
}

// take returns an empty list with space for n strings.
func (u *unions) take(n int) []string {
	i := slices.IndexFunc(u.free, func(l []string) bool { return cap(l) >= n })
	if i < 0 {
		return make([]string, 0, n)
	}
	list := u.free[i]
	u.free = slices.Delete(u.free, i, i+1)
	return list
}

// appendUnion adds the union of two sorted lists that are not empty.
func appendUnion(out, a, b []string) []string {
	if a[len(a)-1] < b[0] {
		return append(append(out, a...), b...)
	}
	for len(a) > 0 && len(b) > 0 {
		switch c := cmp.Compare(a[0], b[0]); {
		case c < 0:
			out, a = append(out, a[0]), a[1:]
		case c > 0:
			out, b = append(out, b[0]), b[1:]
		default:
			out, a, b = append(out, a[0]), a[1:], b[1:]
		}
	}
	return append(append(out, a...), b...)
}
