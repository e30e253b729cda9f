package head

import (
	"cmp"
	"context"
	"errors"
	"maps"
	"slices"

	promlabels "github.com/prometheus/prometheus/model/labels"
	promstorage "github.com/prometheus/prometheus/storage"

	"herringbone/storage/budget"
	"herringbone/storage/series"
)

// This file finds the label names or values of the series that match a query.
//
// A string belongs to the result as soon as one matching series has it. So a lookup intersects the postings of each value
// with the matches, and stops at the first series that has samples in the range. That usually takes a step or two per value,
// however many series match.
//
// Showing that a value has no such series can take a step for each of its series. The alternative is to read the labels of
// all matches, at one step each. A lookup switches to that when it has used as many steps, so at worst it takes twice
// that many.

// foundStringBytes is the memory for a string in a set, in the result, and in the caller's merged list. Its text belongs to a series.
const foundStringBytes = 96

// stepsPerCheck is how often a lookup checks its context.
const stepsPerCheck = 1024

var (
	errOutOfSteps = errors.New("intersecting postings costs more than reading the matches")
	errComplete   = errors.New("the lookup needs no more strings")
)

// labelLookup is one lookup in one generation.
type labelLookup struct {
	ctx      context.Context
	tenant   *Tenant
	q        *series.Query
	memory   *budget.Tally
	matches  intersection
	steps    int
	maxSteps int // For intersecting postings.
}

func (m *Tenant) newLabelLookup(ctx context.Context, q *series.Query, matchers []*promlabels.Matcher, memory *budget.Tally) (*labelLookup, error) {
	matches, err := m.known.intersect(ctx, matchers, memory)
	if err != nil {
		return nil, err
	}
	return &labelLookup{ctx: ctx, tenant: m, q: q, memory: memory, matches: matches, maxSteps: matches.maxLen()}, nil
}

// MatchingValues returns the sorted values of a label in the matching series whose times overlap the query's range. If there
// are more than the query's limit, it may return any that many. It adds their memory to the tally.
func (m *Tenant) MatchingValues(ctx context.Context, name string, q *series.Query, memory *budget.Tally) ([]string, error) {
	// A pattern for the label itself is cheaper to test on each value than to resolve to series.
	var patterns, others []*promlabels.Matcher
	for _, matcher := range q.Matchers {
		if matcher.Name == name && !namesItsValues(matcher) {
			patterns = append(patterns, matcher)
		} else {
			others = append(others, matcher)
		}
	}
	wanted := func(value string) bool {
		return !slices.ContainsFunc(patterns, func(m *promlabels.Matcher) bool { return !m.Matches(value) })
	}
	l, err := m.newLabelLookup(ctx, q, others, memory)
	if err != nil {
		return nil, err
	}
	if len(m.known.postings.order(name).values) <= l.maxSteps {
		values, err := l.valuesByPostings(name, wanted)
		if !errors.Is(err, errOutOfSteps) {
			return values, err
		}
	}
	return l.valuesBySeries(name, wanted)
}

func (l *labelLookup) valuesByPostings(name string, wanted func(string) bool) (found []string, err error) {
	for i, v := range l.tenant.known.postings.sorted(name) {
		if i%stepsPerCheck == 0 && l.ctx.Err() != nil {
			return nil, l.ctx.Err()
		}
		if !wanted(v.value) {
			continue
		}
		match, err := l.firstMatch(v.list)
		if err != nil {
			return nil, err
		}
		if match == nil {
			continue
		}
		if err := l.memory.Add(foundStringBytes); err != nil {
			return nil, err
		}
		found = append(found, v.value)
		if len(found) == l.q.Limit {
			break
		}
	}
	return found, nil
}

func (l *labelLookup) valuesBySeries(name string, wanted func(string) bool) ([]string, error) {
	found := map[string]struct{}{}
	err := l.eachMatch(func(s *Chunks) error {
		value := s.Labels().Get(name)
		if _, known := found[value]; known || value == "" || !wanted(value) {
			return nil
		}
		found[value] = struct{}{}
		if len(found) == l.q.Limit {
			return errComplete
		}
		return l.memory.Add(foundStringBytes)
	})
	if err != nil {
		return nil, err
	}
	return slices.Sorted(maps.Keys(found)), nil
}

// MatchingNames is MatchingValues for label names. It may return more than the limit.
func (m *Tenant) MatchingNames(ctx context.Context, q *series.Query, memory *budget.Tally) ([]string, error) {
	l, err := m.newLabelLookup(ctx, q, q.Matchers, memory)
	if err != nil {
		return nil, err
	}
	possible := l.possibleNames()
	if err := memory.Add(int64(len(possible)) * foundStringBytes); err != nil {
		return nil, err
	}
	names := &nameSearch{open: make(map[string]struct{}, len(possible)), limit: q.Limit}
	for _, name := range possible {
		names.open[name] = struct{}{}
	}
	err = l.namesByPostings(possible, names)
	if errors.Is(err, errOutOfSteps) {
		err = l.eachMatch(names.add)
	}
	if err != nil && !errors.Is(err, errComplete) {
		return nil, err
	}
	slices.Sort(names.found)
	return names.found, nil
}

// fewMatches is the number of series whose labels are quicker to read than the tables of a new generation are to build.
const fewMatches = 1000

// possibleNames returns the label names that a matching series can have. The table of a metric rules out the labels of all
// other metrics, whose postings would have to be searched to their end.
//
// The labels with the fewest values come first, because a series that is found for them usually has the others too.
func (l *labelLookup) possibleNames() []string {
	postings := l.tenant.known.postings
	for _, m := range l.q.Matchers {
		if metric, ok := onlyValue(m); ok && m.Name == promlabels.MetricName && l.maxSteps > fewMatches {
			table, _ := l.tenant.Table(metric)
			return postings.byValueCount(append([]string{promlabels.MetricName}, table.Labels...))
		}
	}
	return postings.byValueCount(postings.labelNames())
}

// byValueCount sorts label names by their number of values, and returns them.
func (p *postings) byValueCount(names []string) []string {
	values := make(map[string]int, len(names))
	for _, name := range names {
		values[name] = len(p.order(name).values)
	}
	slices.SortFunc(names, func(a, b string) int { return cmp.Or(cmp.Compare(values[a], values[b]), cmp.Compare(a, b)) })
	return names
}

// nameSearch is the state of a lookup of label names.
type nameSearch struct {
	open  map[string]struct{} // The possible names that have not been found.
	found []string
	limit int
}

// add takes the names of a matching series. It returns errComplete if no more are needed.
func (n *nameSearch) add(s *Chunks) error {
	s.Labels().Range(func(l promlabels.Label) {
		if _, open := n.open[l.Name]; open {
			delete(n.open, l.Name)
			n.found = append(n.found, l.Name)
		}
	})
	if len(n.open) == 0 || n.limit > 0 && len(n.found) >= n.limit {
		return errComplete
	}
	return nil
}

func (l *labelLookup) namesByPostings(possible []string, names *nameSearch) error {
	for _, name := range possible {
		if _, open := names.open[name]; !open {
			continue
		}
		match, err := l.firstMatchWith(name)
		if match != nil {
			err = names.add(match)
		}
		if err != nil {
			return err
		}
	}
	return nil
}

// firstMatchWith is firstMatch for any value of a label.
func (l *labelLookup) firstMatchWith(name string) (*Chunks, error) {
	for _, v := range l.tenant.known.postings.order(name).values {
		if match, err := l.firstMatch(v.list); match != nil || err != nil {
			return match, err
		}
	}
	return nil, nil
}

// firstMatch returns a series of a list that matches and is in the query's range, or nil if there is none.
func (l *labelLookup) firstMatch(list *valueList) (*Chunks, error) {
	l.matches.rewind()
	own := refIterator{list: l.tenant.known.postings.refs(list)}
	for ref := posting(0); ref != 0 && own.Seek(ref); {
		if l.steps >= l.maxSteps {
			return nil, errOutOfSteps
		}
		match, next, err := l.step(own.at)
		if match != nil || err != nil {
			return match, err
		}
		ref = next
	}
	return nil, nil
}

// eachMatch calls fn with the matching series that are in the query's range, until it fails or returns errComplete.
// l.matches must have a list. Without one, a lookup has unlimited steps and never gets here.
func (l *labelLookup) eachMatch(fn func(*Chunks) error) error {
	l.matches.rewind()
	for ref := posting(0); ref != 0; {
		match, next, err := l.step(ref)
		if match != nil {
			err = fn(match)
		}
		if errors.Is(err, errComplete) {
			return nil
		}
		if err != nil {
			return err
		}
		ref = next
	}
	return nil
}

// step returns a series if it matches and is in the query's range. next is the next one that can match, or 0 if there is none.
func (l *labelLookup) step(ref promstorage.SeriesRef) (match *Chunks, next promstorage.SeriesRef, err error) {
	l.steps++
	if l.steps%stepsPerCheck == 0 && l.ctx.Err() != nil {
		return nil, 0, l.ctx.Err()
	}
	if next = l.matches.skipTo(ref); next != ref {
		return nil, next, nil
	}
	if s := l.tenant.byID.Get(uint64(ref) - 1); s != nil && s.Meets(l.q.MinT, l.q.MaxT) {
		match = s
	}
	return match, ref + 1, nil
}
