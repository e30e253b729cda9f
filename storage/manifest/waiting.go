package manifest

import (
	"encoding/json"
	"errors"
	"fmt"
	"maps"
	"math"
	"slices"

	"github.com/prometheus/prometheus/model/labels"

	"herringbone/storage/series"
)

// This file shows waiting retention changes to queries, and to nothing else.
//
// Such a change must be reversible, so it cannot be a stored tombstone: every job drops the rows that those hide. It is a part of
// the retention state instead, which the compactor commits. Only the snapshot that ForQueries returns has it in its masks.

// WaitingCutoff hides the rows of a tenant's matching series up to MaxT in all files, whenever they were written.
type WaitingCutoff struct {
	Tenant   series.Tenant `json:"tenant"`
	Matchers Matchers      `json:"match,omitempty"`
	Except   []Matchers    `json:"except,omitempty"`
	MaxT     int64         `json:"max_time"`
}

// Matchers can be read from JSON.
type Matchers []*labels.Matcher

// UnmarshalJSON compiles the matchers.
func (list *Matchers) UnmarshalJSON(text []byte) error {
	var plain []*labels.Matcher
	if err := json.Unmarshal(text, &plain); err != nil {
		return err
	}
	if what := matchersFault(plain); what != "" {
		return errors.New(what)
	}
	*list = nil
	for _, m := range plain {
		compiled, err := labels.NewMatcher(m.Type, m.Name, m.Value)
		if err != nil {
			return err
		}
		*list = append(*list, compiled)
	}
	return nil
}

// retentionState is the compactor's state, and its waiting cutoffs as tombstones that are newer than any file.
type retentionState struct {
	text    string
	waiting map[series.Tenant][]*Tombstone
}

// parseRetentionState hides nothing if the text is unreadable. That loses no data, and retention runs report it.
func parseRetentionState(text string) retentionState {
	state := retentionState{text: text}
	var parsed struct {
		Hidden []WaitingCutoff `json:"hidden"`
	}
	if json.Unmarshal([]byte(text), &parsed) != nil || len(parsed.Hidden) == 0 {
		return state
	}
	state.waiting = map[series.Tenant][]*Tombstone{}
	for _, c := range parsed.Hidden {
		t := &Tombstone{
			ID:     fmt.Sprintf("waiting %s %v %v %d", c.Tenant, c.Matchers, c.Except, c.MaxT), // Equal IDs hide the same rows.
			Tenant: c.Tenant, Cause: Expired, Rule: "waiting", Matchers: c.Matchers, MinT: math.MinInt64, MaxT: c.MaxT, Seq: math.MaxInt64,
		}
		for _, list := range c.Except {
			t.Except = append(t.Except, list)
		}
		state.waiting[c.Tenant] = append(state.waiting[c.Tenant], t)
	}
	return state
}

// changesSince returns the times at which queries may see other rows than under an earlier state.
func (state retentionState) changesSince(old retentionState, version int64) (changes []alteration) {
	tenants := slices.AppendSeq(slices.Collect(maps.Keys(old.waiting)), maps.Keys(state.waiting))
	slices.Sort(tenants)
	for _, tenant := range slices.Compact(tenants) {
		before, after := old.waiting[tenant], state.waiting[tenant]
		if slices.EqualFunc(before, after, func(a, b *Tombstone) bool { return a.ID == b.ID }) {
			continue
		}
		c := alteration{version: version, tenant: tenant, minT: math.MinInt64, maxT: math.MinInt64}
		for _, t := range slices.Concat(before, after) {
			c.maxT = max(c.maxT, t.MaxT)
		}
		changes = append(changes, c)
	}
	return changes
}

// RetentionState returns the text of the last Edit.RetentionState.
func (s *Snapshot) RetentionState() string { return s.retention.text }

// HasWaitingCutoffs reports whether a waiting retention change may hide samples of a tenant from queries.
func (s *Snapshot) HasWaitingCutoffs(t series.Tenant) bool { return len(s.retention.waiting[t]) > 0 }

// WaitingCutoffsEnd returns the latest time up to which a waiting retention change may hide samples of a tenant.
func (s *Snapshot) WaitingCutoffsEnd(t series.Tenant) (maxT int64, found bool) {
	maxT = math.MinInt64
	for _, cutoff := range s.retention.waiting[t] {
		maxT = max(maxT, cutoff.MaxT)
	}
	return maxT, s.HasWaitingCutoffs(t)
}

// ForQueries returns s with the cutoffs of waiting retention changes in its masks. Whatever writes or removes files, or describes
// them to other programs, must not use it.
func (s *Snapshot) ForQueries() *Snapshot {
	if len(s.retention.waiting) == 0 {
		return s
	}
	view := *s
	view.hiddenFromQueries = s.retention.waiting
	return &view
}
