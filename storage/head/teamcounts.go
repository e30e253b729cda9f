package head

import (
	"context"
	"iter"
	"maps"
	"slices"
	"strings"

	promlabels "github.com/prometheus/prometheus/model/labels"

	"herringbone/storage/series"
)

// teamCounts counts series by their value of one label. Series without the label have the empty value.
type teamCounts struct {
	label string
	teams map[string]*teamCount // Only values that have series. nil until a limit needs the counts.
	// last saves most map lookups: a new series is checked and then counted, and its neighbours are usually of the same team.
	last *teamCount
}

type teamCount struct {
	value  string
	series int
}

func (c *teamCounts) find(value string) *teamCount {
	if c.last == nil || c.last.value != value {
		c.last = c.teams[value]
	}
	return c.last
}

func (c *teamCounts) add(s *Series, n int) {
	if c.teams == nil {
		return
	}
	value := s.Labels.Get(c.label)
	team := c.find(value)
	if team == nil {
		team = &teamCount{value: strings.Clone(value)} // A substring would retain all labels of the series.
		c.teams[team.value] = team
	}
	team.series += n
	if team.series == 0 {
		delete(c.teams, value)
		c.last = nil
	}
}

// teamsBy returns the counts for a label. It counts all series if the previous call was for another label.
func (c *counts) teamsBy(label string) *teamCounts {
	if c.byTeam.teams == nil || c.byTeam.label != label {
		c.byTeam = teamCounts{label: label, teams: map[string]*teamCount{}}
		c.each(func(s *Series) { c.byTeam.add(s, 1) })
	}
	return &c.byTeam
}

// OfTeam implements Counts.
func (c *counts) OfTeam(label, value string) (series, teams int) {
	counted := c.teamsBy(label)
	if team := counted.find(value); team != nil {
		series = team.series
	}
	return series, len(counted.teams)
}

// Teams yields each value of a label with its number of active series. New series wait for the loop, whose body must not
// use the index.
func (t *Index) Teams(label string) iter.Seq2[string, int] {
	return func(yield func(string, int) bool) {
		t.mu.Lock()
		defer t.mu.Unlock()
		for value, team := range t.active.teamsBy(label).teams {
			if !yield(value, team.series) {
				return
			}
		}
	}
}

// CountTeams is Teams for the series that match any of the selectors. If one matches all series, it only copies the counts.
func (t *Index) CountTeams(ctx context.Context, label string, selectors [][]*promlabels.Matcher) (map[string]int, error) {
	if slices.ContainsFunc(selectors, func(matchers []*promlabels.Matcher) bool { return len(selective(matchers)) == 0 }) {
		return maps.Collect(t.Teams(label)), nil
	}
	teams := map[string]int{}
	for i, matchers := range selectors {
		err := t.Search(ctx, matchers, func(s *Series) bool {
			counted := slices.ContainsFunc(selectors[:i], func(earlier []*promlabels.Matcher) bool { return series.Matches(s.Labels, earlier) })
			if !counted && t.countsForTeam(s) {
				teams[s.Labels.Get(label)]++
			}
			return ctx.Err() == nil
		})
		if err != nil {
			return nil, err
		}
	}
	return teams, ctx.Err()
}

func (t *Index) countsForTeam(s *Series) bool {
	active, exempt := t.Activity(s)
	return active && !exempt
}

// Activity reports whether a series is active on this shard, and whether the limits ignore it.
func (t *Index) Activity(s *Series) (active, exempt bool) {
	t.mu.Lock()
	defer t.mu.Unlock()
	return !s.Left() && t.active.covers(s), s.isExempt()
}
