package read

import (
	"cmp"
	"context"
	"fmt"
	"maps"
	"slices"
	"strings"
	"sync"

	promlabels "github.com/prometheus/prometheus/model/labels"

	"herringbone/internal/work"
	"herringbone/storage/block"
	"herringbone/storage/head"
	"herringbone/storage/manifest"
	"herringbone/storage/queries"
	"herringbone/storage/series"
)

// LabelNames implements series.Source from indexes alone.
func (r *Reader) LabelNames(ctx context.Context, t series.Tenant, q series.Query) ([]string, error) {
	lists, err := r.eachIndex(ctx, t, q, labelNamesLookup(ctx))
	if err != nil {
		return nil, fmt.Errorf("label names: %w", err)
	}
	return upTo(mergeStrings(lists), q.Limit), nil
}

// LabelValues implements series.Source from indexes alone.
func (r *Reader) LabelValues(ctx context.Context, t series.Tenant, name string, q series.Query) ([]string, error) {
	lists, err := r.eachIndex(ctx, t, q, labelValuesLookup(ctx, name))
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
	file   func(f *OpenFile, q *series.Query, add func([]string) error) error
	series func(ls promlabels.Labels, add func(string))
}

func labelNamesLookup(ctx context.Context) labelQuestions {
	return labelQuestions{
		memory: func(m *head.Tenant) ([]string, error) { return m.LabelNames(ctx) },
		file: func(f *OpenFile, q *series.Query, add func([]string) error) error {
			names, err := f.LabelNames(ctx, q)
			return cmp.Or(err, add(names))
		},
		series: func(ls promlabels.Labels, add func(string)) { ls.Range(func(l promlabels.Label) { add(l.Name) }) },
	}
}

func labelValuesLookup(ctx context.Context, name string) labelQuestions {
	return labelQuestions{
		name:   name,
		memory: func(m *head.Tenant) ([]string, error) { return m.LabelValues(ctx, name) },
		file: func(f *OpenFile, q *series.Query, add func([]string) error) error {
			return f.EachLabelValue(ctx, name, q, add)
		},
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
func (r *Reader) eachIndex(ctx context.Context, t series.Tenant, q series.Query, ask labelQuestions) ([][]string, error) {
	var theirs [][]string
	view, snapshot, err := r.from.View(ctx, t, func() (_ []*head.Generation, err error) {
		theirs, err = r.from.Shards.Labels(ctx, t, ask.name, q)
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
	files := append(snapshot.Files(t, manifest.Samples, q.MinT, q.MaxT, q.Matchers...), samplesDroppedFiles(snapshot, t, &q)...)
	inFiles := stringSet{memory: queries.ReservationOf(ctx), has: map[string]struct{}{}}
	err = r.files.eachFile(ctx, files, func(i int) error {
		return ask.inFile(ctx, r.files, files[i], snapshot.Mask(files[i]), q, func(list []string) error { return inFiles.add(ctx, list) })
	})
	if err != nil {
		return nil, err
	}
	return append(slices.Concat(inMemory, theirs), slices.Sorted(maps.Keys(inFiles.has))), nil
}

// stringSet collects the results of files, so that its memory follows the result and not the number of files.
type stringSet struct {
	memory *queries.Reservation
	mu     sync.Mutex
	has    map[string]struct{}
}

// stringSetEntryBytes is the memory for a string in a stringSet and in the sorted result, without its text.
const stringSetEntryBytes = 64

// add copies the strings that are new. It is safe for concurrent use.
func (s *stringSet) add(ctx context.Context, list []string) error {
	bytes := 0
	s.mu.Lock()
	for _, text := range list {
		if _, known := s.has[text]; !known {
			s.has[strings.Clone(text)] = struct{}{}
			bytes += len(text) + stringSetEntryBytes
		}
	}
	s.mu.Unlock()
	return s.memory.Grow(ctx, int64(bytes))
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
func (a *labelQuestions) inFile(ctx context.Context, cache *FileCache, f *manifest.File, mask manifest.Mask, q series.Query, add func([]string) error) error {
	o, err := cache.Acquire(ctx, f)
	if err != nil {
		return err
	}
	defer cache.Release(o)
	if mask == nil {
		if len(q.Matchers) == 0 {
			q.MinT, q.MaxT = f.MinT, f.MaxT
		}
		return a.file(o, &q, add)
	}
	list := a.of(func(yield func(promlabels.Labels)) {
		err = o.Match(ctx, &q, func(e block.Entry) bool {
			if !hides(mask, e, &q) {
				yield(e.Labels())
			}
			return true
		})
	})
	return cmp.Or(err, add(list))
}

// upTo returns the first limit strings, or all if limit is 0.
func upTo(list []string, limit int) []string {
	if limit > 0 && len(list) > limit {
		list = list[:limit]
	}
	return slices.Clone(list)
}

// mergeStrings returns the sorted union of sorted lists, which it leaves as they are.
func mergeStrings(lists [][]string) []string {
	switch len(lists) {
	case 0:
		return nil
	case 1:
		return lists[0]
	}
	a, b := mergeStrings(lists[:len(lists)/2]), mergeStrings(lists[len(lists)/2:])
	switch {
	case len(a) == 0:
		return b
	case len(b) == 0:
		return a
	}
	out := make([]string, 0, max(len(a), len(b)))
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
