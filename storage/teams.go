package storage

import (
	"context"
	"errors"

	promlabels "github.com/prometheus/prometheus/model/labels"

	"herringbone/storage/budget"
	"herringbone/storage/series"
	"herringbone/storage/shardrpc"
)

// CountTeams returns the counts that the limits per team enforce, summed over the tenant's shards: the active series that match
// any of the selectors, by their value of a label. It reads no files.
//
// The error wraps errors.ErrUnsupported if the counts are on nodes that cannot report them.
func (s *Store) CountTeams(ctx context.Context, t series.Tenant, label string, selectors [][]*promlabels.Matcher) (map[string]int, error) {
	if err := s.current(ctx, t); err != nil {
		return nil, err
	}
	own, err := s.ownTeams(ctx, t, label, selectors)
	if err != nil {
		return nil, err
	}
	if s.opts.ReadOnly && len(s.shards.Shards(t)) == 0 {
		return nil, series.Errorf(errors.ErrUnsupported, "this node neither accepts writes nor belongs to a cluster")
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
	known := s.known.Tenant(t)
	if known == nil || s.opts.ReadOnly || !s.holds(t) {
		return nil, nil
	}
	maxTeams := int64(known.CountLabels(label)) + 1 // Series without the label are a team too.
	if err := budget.Reserve(ctx, maxTeams*shardrpc.TeamOverhead); err != nil {
		return nil, err
	}
	counts, err := known.CountTeams(ctx, label, selectors)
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
