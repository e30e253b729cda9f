package storage

import (
	"cmp"
	"context"
	"strings"

	promlabels "github.com/prometheus/prometheus/model/labels"

	"herringbone/storage/budget"
	"herringbone/storage/head"
	"herringbone/storage/series"
	"herringbone/storage/shardrpc"
)

// CountTeams counts the active series that match any of the selectors by their value of a label, over all of the tenant's shards.
//
// The error wraps series.ErrInvalid if the series are on nodes that cannot report them.
func (s *Store) CountTeams(ctx context.Context, t series.Tenant, label string, selectors [][]*promlabels.Matcher) (map[string]int, error) {
	if err := s.current(ctx, t); err != nil {
		return nil, err
	}
	own, err := s.ownTeams(ctx, t, label, selectors)
	if err != nil {
		return nil, err
	}
	if s.opts.ReadOnly && len(s.shards.Shards(t)) == 0 {
		return nil, series.Errorf(series.ErrInvalid, "this node neither accepts writes nor belongs to a cluster, so it has no counts of active series: query the node that accepts writes")
	}
	others, err := s.shards.Teams(ctx, t, label, selectors)
	if err != nil {
		return nil, err
	}
	sums := make(map[string]int, len(own))
	for _, shard := range append(others, own) {
		for _, team := range shard {
			sums[string(team.Value)] += team.Series
		}
	}
	return sums, nil
}

// ownTeams returns the counts of this node, and reserves their memory.
func (s *Store) ownTeams(ctx context.Context, t series.Tenant, label string, selectors [][]*promlabels.Matcher) ([]shardrpc.TeamCount, error) {
	if s.opts.ReadOnly || !s.holds(t) {
		return nil, nil
	}
	if err := s.canView(t, head.NeedEverything()); err != nil {
		return nil, err
	}
	count := s.countTeamsInIndex
	if s.mayHaveUnseenFlushes() || s.gaps.omitSeriesOf(t) {
		count = s.countTeamsWithFiles
	}
	counts, err := count(ctx, t, label, selectors)
	if err != nil {
		return nil, err
	}
	text := budget.NewTally(ctx)
	teams := make([]shardrpc.TeamCount, 0, len(counts))
	for value, n := range counts {
		if err := text.Add(2 * int64(len(value))); err != nil {
			return nil, err
		}
		teams = append(teams, shardrpc.TeamCount{Value: []byte(value), Series: n})
	}
	return teams, nil
}

func (s *Store) countTeamsInIndex(ctx context.Context, t series.Tenant, label string, selectors [][]*promlabels.Matcher) (map[string]int, error) {
	known := s.known.Tenant(t)
	if known == nil {
		return nil, nil
	}
	maxTeams := int64(known.CountLabels(label)) + 1 // Series without the label are a team too.
	if err := budget.Reserve(ctx, maxTeams*shardrpc.TeamOverhead); err != nil {
		return nil, err
	}
	return known.CountTeams(ctx, label, selectors)
}

// countTeamsWithFiles adds the active series that only files have, such as those that other replicas flushed while this one was down.
// It does not add them to the index, where they could outlive a concurrent delete.
func (s *Store) countTeamsWithFiles(ctx context.Context, t series.Tenant, label string, selectors [][]*promlabels.Matcher) (map[string]int, error) {
	c := teamCounter{label: label, counts: map[string]int{}, seen: map[series.Identity]struct{}{}, memory: budget.NewTally(ctx)}
	keeps := func(key []byte) bool { return s.opts.KeepsSeries == nil || s.opts.KeepsSeries(t, key) }
	for _, matchers := range selectors {
		if known := s.known.Tenant(t); known != nil { // First, because only the index knows which series are exempt.
			err := known.Search(ctx, matchers, func(m *head.Series) bool {
				active, exempt := known.Activity(m)
				return (!active || c.add(m.Labels, exempt)) && ctx.Err() == nil
			})
			if err := cmp.Or(err, ctx.Err()); err != nil {
				return nil, err
			}
		}
		err := s.eachActiveInFiles(ctx, t, matchers, keeps, func(ls promlabels.Labels, _ int64) bool { return c.add(ls, false) })
		if err != nil {
			return nil, err
		}
	}
	return c.counts, c.err
}

// seenSeriesBytes is the memory of an entry of teamCounter.seen, with room for the map to grow.
const seenSeriesBytes = 48

// teamCounter counts each series once, however often it is added.
type teamCounter struct {
	label  string
	counts map[string]int
	seen   map[series.Identity]struct{}
	key    []byte
	memory *budget.Tally
	err    error // Why add has returned false.
}

func (c *teamCounter) add(ls promlabels.Labels, exempt bool) (ok bool) {
	c.key = series.AppendKey(c.key[:0], ls)
	id := series.IdentityOf(c.key)
	if _, seen := c.seen[id]; seen || c.err != nil {
		return c.err == nil
	}
	team, bytes := ls.Get(c.label), int64(seenSeriesBytes)
	if c.counts[team] == 0 {
		bytes += shardrpc.TeamOverhead + int64(len(team))
	}
	if c.err = c.memory.Add(bytes); c.err != nil {
		return false
	}
	c.seen[id] = struct{}{}
	if !exempt {
		c.counts[strings.Clone(team)]++ // The labels of a file are valid only during the call.
	}
	return true
}
