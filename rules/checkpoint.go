package rules

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"maps"
	"slices"
	"strconv"
	"sync"
	"time"

	"github.com/prometheus/prometheus/model/labels"
	promrules "github.com/prometheus/prometheus/rules"
	"golang.org/x/sync/semaphore"

	"herringbone/rules/spec"
	"herringbone/storage/catalog"
	"herringbone/storage/series"
)

const checkpointFormat = 1

// maxSharedBytes is the size above which a checkpoint is saved in a transaction of its own, so that it cannot block others.
const maxSharedBytes = 1 << 20

// checkpoint is the state of a group after a slot. It is immutable. The next owner of the group continues from it, and
// the API reports it. storage/catalog/FORMAT.md describes the JSON.
type checkpoint struct {
	Format   int           `json:"format"`
	Slot     time.Time     `json:"slot"`
	Offset   time.Duration `json:"offset,omitempty"`
	Started  time.Time     `json:"started"`
	Duration time.Duration `json:"duration"`
	Rules    []savedRule   `json:"rules"`
	Timeline timeline      `json:"timeline,omitzero"`
	// Definition is set for a group from a file, which can differ between nodes.
	Definition string `json:"definition,omitempty"`
}

type savedRule struct {
	Key      string        `json:"key"`
	Started  time.Time     `json:"started"`
	Duration time.Duration `json:"duration"`
	Error    string        `json:"error,omitempty"`
	Broken   bool          `json:"broken,omitempty"` // A retry does not cure the error, so its alerts are left to expire.
	Alerts   []savedAlert  `json:"alerts,omitempty"`
	Warnings []string      `json:"warnings,omitempty"`
	Progress progress      `json:"progress,omitzero"`
	Repair   repairState   `json:"repair,omitzero"`
	// StalledAt is the slot since which every evaluation has failed for lack of data. See lacksData.
	StalledAt time.Time `json:"stalledAt,omitzero"`
}

type savedAlert struct {
	Labels          labels.Labels `json:"labels"`
	Annotations     labels.Labels `json:"annotations"`
	Value           string        `json:"value"`
	ActiveAt        time.Time     `json:"activeAt"`
	FiredAt         time.Time     `json:"firedAt,omitzero"`
	ResolvedAt      time.Time     `json:"resolvedAt,omitzero"`
	KeepFiringSince time.Time     `json:"keepFiringSince,omitzero"`
	notice
}

func (a *savedAlert) state() promrules.AlertState {
	switch {
	case !a.ResolvedAt.IsZero():
		return promrules.StateInactive
	case !a.FiredAt.IsZero():
		return promrules.StateFiring
	}
	return promrules.StatePending
}

func (a *savedAlert) alert() promrules.Alert {
	value, _ := strconv.ParseFloat(a.Value, 64) // Only informational.
	return promrules.Alert{
		State: a.state(), Labels: a.Labels, Annotations: a.Annotations, Value: value,
		ActiveAt: a.ActiveAt, FiredAt: a.FiredAt, ResolvedAt: a.ResolvedAt, KeepFiringSince: a.KeepFiringSince,
	}
}

func (r *rule) save() savedRule {
	s := savedRule{Key: r.Key, Started: r.started, Duration: r.duration, Warnings: r.warnings}
	if r.err != nil {
		s.Error = spec.Shorten(r.err).Error()
	}
	if r.alerting == nil {
		return s
	}
	r.alerting.ForEachActiveAlert(func(a *promrules.Alert) {
		s.Alerts = append(s.Alerts, savedAlert{
			Labels: a.Labels, Annotations: a.Annotations, Value: strconv.FormatFloat(a.Value, 'e', -1, 64),
			ActiveAt: a.ActiveAt, FiredAt: a.FiredAt, ResolvedAt: a.ResolvedAt, KeepFiringSince: a.KeepFiringSince,
		})
	})
	slices.SortFunc(s.Alerts, func(a, b savedAlert) int { return labels.Compare(a.Labels, b.Labels) })
	return s
}

// newer reports whether c is further on than other. Slot stands still while a group waits.
func (c *checkpoint) newer(other *checkpoint) bool {
	return cmp.Or(c.Slot.Compare(other.Slot), c.Timeline.Seen.Compare(other.Timeline.Seen)) > 0
}

// progressOf falls back to the group's slot for a new rule, and for a checkpoint of version 0.4.
func (c *checkpoint) progressOf(s savedRule) progress {
	if s.Progress.Last.IsZero() {
		return progressAt(c.Slot)
	}
	return s.Progress
}

// byKey returns the rules of a checkpoint, which may be nil.
func (c *checkpoint) byKey() map[string]savedRule {
	rules := map[string]savedRule{}
	if c != nil {
		for _, r := range c.Rules {
			rules[r.Key] = r
		}
	}
	return rules
}

// checkpoints writes checkpoints to the catalog in batches. It is safe for concurrent use.
type checkpoints struct {
	catalog     Catalog
	checkTenant func(context.Context, *spec.Group) error
	saving      *semaphore.Weighted // Held while the catalog is written.

	mu      sync.Mutex
	unsaved map[string]*unsavedCheckpoint // By group ID.
}

type unsavedCheckpoint struct {
	group *spec.Group
	state *checkpoint // nil deletes the checkpoint.
}

func (s *checkpoints) put(g *spec.Group, c *checkpoint) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.unsaved[g.ID] = &unsavedCheckpoint{g, c}
}

// discard ensures that no checkpoint of a tenant that was put earlier is written later.
func (s *checkpoints) discard(ctx context.Context, t series.Tenant) error {
	if err := s.saving.Acquire(ctx, 1); err != nil {
		return err
	}
	defer s.saving.Release(1)
	s.mu.Lock()
	defer s.mu.Unlock()
	maps.DeleteFunc(s.unsaved, func(_ string, u *unsavedCheckpoint) bool { return u.group.Tenant == t })
	return nil
}

// dropUnsaved does not wait for a write that is in progress.
func (s *checkpoints) dropUnsaved() {
	s.mu.Lock()
	defer s.mu.Unlock()
	clear(s.unsaved)
}

func (s *checkpoints) pending() map[string]*unsavedCheckpoint {
	s.mu.Lock()
	defer s.mu.Unlock()
	return maps.Clone(s.unsaved)
}

func (s *checkpoints) save(ctx context.Context) error {
	if err := s.saving.Acquire(ctx, 1); err != nil {
		return err
	}
	defer s.saving.Release(1)
	ctx, cancel := context.WithTimeout(ctx, writeTimeout)
	defer cancel()
	batch := s.pending()
	if len(batch) == 0 {
		return nil
	}
	rows := make([]catalog.RuleCheckpoint, 0, len(batch))
	var large [][]catalog.RuleCheckpoint
	for id, u := range batch {
		if err := s.checkTenant(ctx, u.group); temporary(err) {
			return err
		} else if err != nil {
			s.remove(id, u)
			continue
		}
		row := catalog.RuleCheckpoint{ID: id, Tenant: u.group.Tenant}
		if u.state != nil {
			text, err := json.Marshal(u.state)
			if err != nil {
				return err
			}
			row.Slot, row.State = u.state.Slot.UnixMilli(), string(text)
		}
		if len(row.State) > maxSharedBytes {
			large = append(large, []catalog.RuleCheckpoint{row})
		} else {
			rows = append(rows, row)
		}
	}
	// Two nodes that lock the same rows in the same order cannot deadlock.
	slices.SortFunc(rows, func(a, b catalog.RuleCheckpoint) int { return cmp.Compare(a.ID, b.ID) })
	var errs []error
	for _, rows := range slices.Insert(large, 0, rows) {
		if err := s.catalog.SaveRuleCheckpoints(ctx, rows); err != nil {
			errs = append(errs, err)
			continue
		}
		for _, row := range rows {
			s.remove(row.ID, batch[row.ID])
		}
	}
	return errors.Join(errs...)
}

// remove drops an unsaved checkpoint, unless a later one has replaced it.
func (s *checkpoints) remove(id string, u *unsavedCheckpoint) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.unsaved[id] == u {
		delete(s.unsaved, id)
	}
}

// load returns the latest checkpoints of the groups that have one, and the groups whose checkpoint is unreadable.
func (s *checkpoints) load(ctx context.Context, groups []*spec.Group) (found map[string]*checkpoint, unreadable []*spec.Group, err error) {
	ids := make([]string, len(groups))
	for i, g := range groups {
		ids[i] = g.ID
	}
	unsaved := s.pending()
	rows, err := s.catalog.RuleCheckpoints(ctx, ids)
	if err != nil {
		return nil, nil, err
	}
	found = map[string]*checkpoint{}
	for _, g := range groups {
		row, exists := rows[g.ID]
		c := new(checkpoint)
		switch u := unsaved[g.ID]; {
		case u != nil && u.group.Deletion == g.Deletion && (u.state == nil || u.state.Slot.UnixMilli() >= row.Slot):
			found[g.ID] = u.state
		case !exists:
		case json.Unmarshal([]byte(row.State), c) != nil || c.Format != checkpointFormat:
			unreadable = append(unreadable, g)
		default:
			found[g.ID] = c
		}
	}
	return found, unreadable, nil
}
