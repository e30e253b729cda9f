package queryable

import (
	"context"
	"errors"
	"slices"

	"github.com/prometheus/prometheus/model/labels"

	"herringbone/storage/budget"
	"herringbone/storage/series"
)

// This file lets the servers of an HA pair read their series over remote read.
//
// Prometheus adds its external labels to a selector as equality matchers, and removes them from the result. The HA tracker has
// removed the replica label, so such a matcher must also select the series that lack it.
//
// A replica can also have series with the label: imported ones, and those from before the tracker was enabled. Once Prometheus
// had removed the label, they would be duplicates of the others, and out of order. So they are renamed and merged here.

type replicaLabelKey struct{}

// WithReplicaLabel returns a context in which an equality matcher on the label also selects series without it, and the
// results do not have it. An empty label changes nothing. Restrictions by label apply below, to the labels as they are stored.
func WithReplicaLabel(ctx context.Context, label string) context.Context {
	if label == "" {
		return ctx
	}
	return context.WithValue(ctx, replicaLabelKey{}, label)
}

// matchedReplicaLabel returns the replica label of ctx, if q selects a replica by it.
func matchedReplicaLabel(ctx context.Context, q series.Query) (label string, found bool) {
	label, found = ctx.Value(replicaLabelKey{}).(string)
	return label, found && slices.ContainsFunc(q.Matchers, func(m *labels.Matcher) bool { return selectsReplica(m, label) })
}

func selectsReplica(m *labels.Matcher, label string) bool {
	return m.Name == label && m.Type == labels.MatchEqual && m.Value != ""
}

// openReplica selects the series of one replica and the deduplicated ones. The set is not sorted.
func (s *seriesSet) openReplica(q series.Query, label string) (series.Set, error) {
	own, err := s.openStored(q)
	if err != nil {
		return nil, err
	}
	all := &replicaSet{own: map[string]series.Series{}}
	for own.Next() {
		ls := labels.NewBuilder(own.At().Labels()).Del(label).Labels()
		if err := budget.Reserve(s.ctx, seriesBytes+2*int64(ls.ByteSize())); err != nil {
			return nil, err
		}
		key := string(ls.Bytes(nil))
		all.own[key], all.order = renamedSeries{own.At(), ls}, append(all.order, key)
	}
	if err := own.Err(); err != nil {
		return nil, err
	}

	q.Matchers = slices.Clone(q.Matchers)
	for i, m := range q.Matchers {
		if selectsReplica(m, label) {
			q.Matchers[i] = labels.MustNewMatcher(labels.MatchEqual, label, "")
		}
	}
	all.Set, err = s.openStored(q)
	return all, err
}

// replicaSet yields the deduplicated series, each merged with the replica's own, and then the rest of the replica's own.
type replicaSet struct {
	series.Set // The deduplicated series.
	drained    bool

	own     map[string]series.Series // Those not yielded yet, by the bytes of their new labels.
	order   []string                 // The keys of own, in the order that is fastest to read.
	current series.Series
}

func (s *replicaSet) Next() bool {
	if !s.drained && s.Set.Next() {
		s.current = s.Set.At()
		if own, found := s.take(string(s.current.Labels().Bytes(nil))); found {
			s.current = mergedSeries{s.current, own}
		}
		return true
	}
	s.drained = true
	for len(s.order) > 0 && s.Err() == nil {
		own, found := s.take(s.order[0])
		s.order = s.order[1:]
		if found {
			s.current = own
			return true
		}
	}
	return false
}

func (s *replicaSet) take(key string) (series.Series, bool) {
	own, found := s.own[key]
	delete(s.own, key)
	return own, found
}

func (s *replicaSet) At() series.Series { return s.current }

type renamedSeries struct {
	series.Series
	labels labels.Labels
}

func (s renamedSeries) Labels() labels.Labels { return s.labels }

// mergedSeries is a deduplicated series with the samples of a replica's own. Of two with the same timestamp, the replica's wins.
type mergedSeries struct {
	series.Series
	own series.Series
}

func (s mergedSeries) Read(dst *series.Samples) error {
	var own series.Samples
	if err := errors.Join(s.Series.Read(dst), s.own.Read(&own)); err != nil {
		return err
	}
	series.MergeInto(dst, &own)
	return nil
}
