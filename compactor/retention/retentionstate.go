package retention

import (
	"context"
	"encoding/json"
	"fmt"
	"math"

	"github.com/oklog/ulid/v2"

	"herringbone/storage/manifest"
	"herringbone/storage/series"
)

// retentionState is what retention runs pass on to each other, and to the queries and writes of all nodes. It is part of every
// catalog snapshot, as the JSON in Snapshot.RetentionState.
type retentionState struct {
	Format  int                          `json:"format"` // 1.
	Changes map[series.Tenant]change     `json:"changes,omitempty"`
	Limits  map[series.Tenant]limitState `json:"limits,omitempty"` // One for each accepted size limit.
	// Hidden is what the waiting changes hide from queries.
	Hidden []manifest.WaitingCutoff `json:"hidden,omitempty"`
}

// limitState is the state of an accepted size limit. Times are in milliseconds.
type limitState struct {
	Bytes int64 `json:"bytes"`
	// Cutoff is the time up to which samples expire and are rejected, or noCutoff. MovedAt is when it last advanced.
	Cutoff  int64 `json:"cutoff"`
	MovedAt int64 `json:"moved_at,omitempty"`
	// WaitUntil is set for a limit that was restored from a backup, or that version 0.5.0 accepted. That version did not count
	// all bytes, so the first cutoff may expire a lot.
	WaitUntil int64 `json:"wait_until,omitempty"`
}

const noCutoff = math.MinInt64

func emptyState() retentionState {
	return retentionState{Format: 1, Changes: map[series.Tenant]change{}, Limits: map[series.Tenant]limitState{}}
}

// retentionStateOf returns a copy of a snapshot's state. After an error, it is empty.
func retentionStateOf(s *manifest.Snapshot) (retentionState, error) {
	state := emptyState()
	if text := s.RetentionState(); text != "" && (json.Unmarshal([]byte(text), &state) != nil || state.Format != 1) {
		return emptyState(), fmt.Errorf("the retention state in the catalog %w", errUnreadableRecord)
	}
	return state, nil
}

// currentState returns the state that a retention run starts from. After version 0.5.0 has run retention, the old deadlines and
// cutoffs are discarded, so all waits restart as on the first upgrade. That is committed at once: the run records StateIsCurrent
// before its own state, and may stop in between.
func (m *Manager) currentState(ctx context.Context, accepted *acceptedRecord) (retentionState, error) {
	state, err := retentionStateOf(m.opts.Catalog.Snapshot())
	if err != nil || accepted.StateIsCurrent {
		return state, err
	}
	return emptyState(), m.saveState(ctx, emptyState())
}

// saveState commits the state unless the catalog already has it.
func (m *Manager) saveState(ctx context.Context, state retentionState) error {
	var text string
	if len(state.Changes)+len(state.Limits) > 0 {
		encoded, err := json.Marshal(state)
		if err != nil {
			return err
		}
		text = string(encoded)
	}
	s := m.opts.Catalog.Snapshot()
	if text == s.RetentionState() || m.tuned().RetentionTemporary {
		return nil
	}
	_, err := m.opts.Catalog.Commit(ctx, manifest.Edit{Token: "retention/" + ulid.Make().String(), Base: s.Version(), RetentionState: &text})
	if err != nil {
		return fmt.Errorf("record the retention state: %w", err)
	}
	return nil
}
