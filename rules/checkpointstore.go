package rules

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"maps"
	"slices"
	"sync"

	"golang.org/x/sync/semaphore"

	"herringbone/rules/runner"
	"herringbone/rules/spec"
	"herringbone/storage/catalog"
	"herringbone/storage/series"
)

// maxSharedBytes is the size above which a checkpoint is saved in a transaction of its own, so that it cannot block others.
const maxSharedBytes = 1 << 20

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
	state *runner.Checkpoint // nil deletes the checkpoint.
}

func (s *checkpoints) put(g *spec.Group, c *runner.Checkpoint) {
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
	ctx, cancel := context.WithTimeout(ctx, runner.WriteTimeout)
	defer cancel()
	batch := s.pending()
	if len(batch) == 0 {
		return nil
	}
	rows := make([]catalog.RuleCheckpoint, 0, len(batch))
	var large [][]catalog.RuleCheckpoint
	for id, u := range batch {
		if err := s.checkTenant(ctx, u.group); runner.Temporary(err) {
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
func (s *checkpoints) load(ctx context.Context, groups []*spec.Group) (found map[string]*runner.Checkpoint, unreadable []*spec.Group, err error) {
	ids := make([]string, len(groups))
	for i, g := range groups {
		ids[i] = g.ID
	}
	unsaved := s.pending()
	rows, err := s.catalog.RuleCheckpoints(ctx, ids)
	if err != nil {
		return nil, nil, err
	}
	found = map[string]*runner.Checkpoint{}
	for _, g := range groups {
		row, exists := rows[g.ID]
		c := new(runner.Checkpoint)
		switch u := unsaved[g.ID]; {
		case u != nil && u.group.Deletion == g.Deletion && (u.state == nil || u.state.Slot.UnixMilli() >= row.Slot):
			found[g.ID] = u.state
		case !exists:
		case json.Unmarshal([]byte(row.State), c) != nil || c.Format != runner.CheckpointFormat:
			unreadable = append(unreadable, g)
		default:
			found[g.ID] = c
		}
	}
	return found, unreadable, nil
}
