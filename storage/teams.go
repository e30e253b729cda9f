package storage

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"slices"

	promlabels "github.com/prometheus/prometheus/model/labels"

	"herringbone/storage/queries"
	"herringbone/storage/series"
)

// teamCount is an element of the response to askTeams.
type teamCount struct {
	Value  []byte `json:"value"`
	Series int    `json:"series"`
}

// teamCountBytes is the memory of one team in CountTeams, in addition to its name.
const teamCountBytes = 128

// CountTeams returns the counts that the limits per team enforce, summed over the tenant's shards: the active series that match
// any of the selectors, by their value of a label. It reads no files.
//
// The error wraps errors.ErrUnsupported if the counts are on nodes that cannot report them.
func (s *Store) CountTeams(ctx context.Context, t series.Tenant, label string, selectors [][]*promlabels.Matcher) (map[string]int, error) {
	own, err := s.ownTeams(ctx, t, label, selectors) // First, because it refreshes the shard layout.
	if err != nil {
		return nil, err
	}
	if s.opts.ReadOnly && !s.AsksOthers(t) {
		return nil, series.Errorf(errors.ErrUnsupported, "this node neither accepts writes nor belongs to a cluster")
	}
	if err := reserveTeams(ctx, own); err != nil {
		return nil, err
	}
	others, err := s.opts.Others.teams(ctx, t, label, selectors)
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

func reserveTeams(ctx context.Context, teams []teamCount) error {
	bytes := 0
	for _, team := range teams {
		bytes += teamCountBytes + 2*len(team.Value)
	}
	return queries.Reserve(ctx, int64(bytes))
}

// teams returns the counts of each other shard.
func (o Asker) teams(ctx context.Context, t series.Tenant, label string, selectors [][]*promlabels.Matcher) ([][]teamCount, error) {
	q := question{Kind: askTeams, Tenant: t, Label: label}
	for _, matchers := range selectors {
		q.Matchers = append(q.Matchers, written(matchers))
	}
	shards, err := collect(ctx, o(t), q, func() []teamCount { return nil }, func(list *[]teamCount, part []byte) error {
		var teams []teamCount
		if err := json.Unmarshal(part, &teams); err != nil {
			return fmt.Errorf("read teams from peer: %w", err)
		}
		*list = append(*list, teams...)
		return reserveTeams(ctx, teams)
	})
	rejectedByPeer := errors.Is(err, series.ErrInvalid) && !errors.As(err, new(*queries.TooLargeError))
	if rejectedByPeer {
		return nil, series.Errorf(errors.ErrUnsupported, "a node of another shard has not been upgraded")
	}
	return shards, err
}

// ownTeams returns the counts of this node.
func (s *Store) ownTeams(ctx context.Context, t series.Tenant, label string, selectors [][]*promlabels.Matcher) ([]teamCount, error) {
	if err := s.current(ctx, t); err != nil {
		return nil, err
	}
	known := s.known.Tenant(t)
	if known == nil || s.opts.ReadOnly || !s.holds(t) {
		return nil, nil
	}
	counts, err := known.CountTeams(ctx, label, selectors)
	if err != nil {
		return nil, err
	}
	teams := make([]teamCount, 0, len(counts))
	for value, n := range counts {
		teams = append(teams, teamCount{Value: []byte(value), Series: n})
	}
	return teams, nil
}

func (s *Store) sendTeams(ctx context.Context, t series.Tenant, label string, selectors [][]*promlabels.Matcher, emit func([]byte) error) error {
	teams, err := s.ownTeams(ctx, t, label, selectors)
	if err != nil {
		return err
	}
	for part := range slices.Chunk(teams, stringsAtOnce) {
		if err := sendJSON(part, emit); err != nil {
			return err
		}
	}
	return nil
}
