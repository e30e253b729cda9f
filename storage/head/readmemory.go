package head

import (
	"context"
	"fmt"

	promlabels "github.com/prometheus/prometheus/model/labels"
	"github.com/prometheus/prometheus/tsdb"
	"github.com/prometheus/prometheus/tsdb/index"

	"herringbone/storage/budget"
)

// This file lets reads reserve memory before they allocate it.

const (
	// mergedListBytes is the memory that a search needs for each label value that it matches: an iterator, and its place in a merge.
	mergedListBytes = 200
	seriesRefBytes  = 8
)

// Search is Match for a query. It reserves the memory of the search until it returns. Writes and deletes call Match, because
// they must not wait for query memory.
func (t *Index) Search(ctx context.Context, matchers []*promlabels.Matcher, fn func(*Series) (more bool)) error {
	matchers = selective(matchers)
	if len(matchers) == 0 {
		return t.Match(ctx, nil, fn)
	}
	t.indexAll()
	r := &reservingReader{postingsReader: postingsReader{tenant: t}, memory: budget.NewTally(ctx)}
	defer r.memory.Release()
	indexed, filters := t.splitMatchers(ctx, matchers)
	p, err := tsdb.PostingsForMatchers(ctx, r, indexed...)
	if r.refused != nil {
		err = r.refused
	}
	if err == nil {
		err = t.eachMatching(ctx, p, filters, fn)
	}
	if err != nil {
		return fmt.Errorf("search active series: %w", err)
	}
	return nil
}

// reservingReader is a postingsReader that reserves what grows with the index. Its results are incomplete once refused is set.
type reservingReader struct {
	postingsReader
	memory  *budget.Tally
	refused error
}

func (r *reservingReader) reserve(bytes int64) (ok bool) {
	if r.refused == nil {
		r.refused = r.memory.Add(bytes)
	}
	return r.refused == nil
}

func (r *reservingReader) Postings(ctx context.Context, name string, values ...string) (index.Postings, error) {
	if all, _ := index.AllPostingsKey(); name == all && !r.reserve(int64(r.tenant.Len())*seriesRefBytes) {
		return nil, r.refused
	}
	return r.postingsReader.Postings(ctx, name, values...)
}

// PostingsForLabelMatching can wait for memory, because the index calls match without its lock.
func (r *reservingReader) PostingsForLabelMatching(ctx context.Context, name string, match func(string) bool) index.Postings {
	return r.postingsReader.PostingsForLabelMatching(ctx, name, func(value string) bool { return match(value) && r.reserve(mergedListBytes) })
}

func (r *reservingReader) PostingsForAllLabelValues(ctx context.Context, name string) index.Postings {
	return r.PostingsForLabelMatching(ctx, name, func(string) bool { return true })
}

// CountLabels returns an upper bound for the number of values of a label, or of label names if name is "".
func (t *Index) CountLabels(name string) int {
	t.indexAll()
	if name != "" {
		return len(t.postings.order(name).values)
	}
	t.postings.mu.RLock()
	defer t.postings.mu.RUnlock()
	return len(t.postings.names)
}

// ReadBytes returns the size of the columns that Read fills, counting whole chunks.
func (m *Chunks) ReadBytes(minT, maxT int64) (bytes int64) {
	const floatBytes, histogramBytes = 24, 40 // With a start timestamp, and without a histogram's encoded buckets.
	m.mu.Lock()
	defer m.mu.Unlock()
	for c := range m.chunks(minT) {
		switch from, to, _ := m.span(c); {
		case to < minT || from > maxT:
		case c.isList():
			l := &m.rare.histograms[c.base]
			bytes += int64(len(l.list)*histogramBytes + len(l.data))
		default:
			bytes += int64(c.n) * floatBytes
		}
	}
	return bytes
}
