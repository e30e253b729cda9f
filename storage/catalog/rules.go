package catalog

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"herringbone/internal/rowsum"
	"herringbone/storage/catalog/db"
	"herringbone/storage/catalog/journal"
	"herringbone/storage/series"
)

// RuleGroup is a rule group that a tenant has stored. The catalog does not interpret the definition.
type RuleGroup struct {
	Tenant     series.Tenant
	Namespace  string
	Name       string
	Definition string
}

// RuleGroupsVersion identifies the contents of the rule_groups table. The zero value stands for a table that has never
// been changed. It includes a digest, because a database that fails over can repeat a number.
type RuleGroupsVersion struct {
	Number int64
	Digest uint32
}

func addRuleGroup(s *journal.AccessState, n int64, g RuleGroup) {
	sum := rowsum.New()
	sum.Text(string(g.Tenant), g.Namespace, g.Name, g.Definition)
	s.Rows += n
	s.Digest += uint32(n) * sum.Sum()
}

func scanRuleGroupsState(from db.Scanner) (journal.AccessState, error) {
	s, err := journal.ScanAccessState(from)
	if err != nil {
		return s, fmt.Errorf("table rule_groups_state: %w", err)
	}
	return s, nil
}

func selectRuleGroups(ctx context.Context, t *transaction, where string, args ...any) (list []RuleGroup, err error) {
	err = t.Each(ctx, "rule groups", func(row db.Scanner) error {
		var g RuleGroup
		if err := row.Scan(&g.Tenant, &g.Namespace, &g.Name, &g.Definition); err != nil {
			return fmt.Errorf("read rule groups: %w", err)
		}
		list = append(list, g)
		return nil
	}, `SELECT tenant, namespace, name, definition FROM rule_groups `+where, args...)
	return list, err
}

func readRuleGroups(ctx context.Context, t *transaction, known *RuleGroupsVersion) ([]RuleGroup, RuleGroupsVersion, error) {
	want, err := scanRuleGroupsState(t.QueryRow(ctx, `SELECT `+journal.AccessColumns+` FROM rule_groups_state WHERE id = 1`))
	version := RuleGroupsVersion{Number: want.Version, Digest: want.Digest}
	if err != nil || known != nil && *known == version {
		return nil, version, err
	}
	list, err := selectRuleGroups(ctx, t, ``)
	got := journal.AccessState{Version: want.Version}
	for _, g := range list {
		addRuleGroup(&got, 1, g)
	}
	if err == nil && got != want {
		err = series.Errorf(series.ErrCorrupt, "rule_groups table is corrupt: row count %d and digest %08x, expected %d and %08x", got.Rows, got.Digest, want.Rows, want.Digest)
	}
	return list, version, err
}

// RuleGroups returns the rule groups of all tenants, in no particular order. If their version is still known, it returns
// only the version.
func (c *Catalog) RuleGroups(ctx context.Context, known RuleGroupsVersion) (list []RuleGroup, version RuleGroupsVersion, err error) {
	err = c.journal.Read(ctx, func(t *transaction) (err error) {
		list, version, err = readRuleGroups(ctx, t, &known)
		return err
	})
	if err != nil {
		return nil, known, fmt.Errorf("read rule groups: %w", err)
	}
	return list, version, nil
}

// ChangeRuleGroups atomically replaces a tenant's rule groups with the result of change, which receives the current ones
// and may modify the slice. change may be called more than once. If it fails, nothing changes and its error is returned.
func (c *Catalog) ChangeRuleGroups(ctx context.Context, tenant series.Tenant, change func([]RuleGroup) ([]RuleGroup, error)) error {
	var rejected error
	err := c.journal.Write(ctx, db.DatabaseFirst, func(t *transaction) error {
		s, err := scanRuleGroupsState(t.LockState("rule_groups_state", journal.AccessColumns))
		if err != nil {
			return err
		}
		old, err := selectRuleGroups(ctx, t, `WHERE tenant = ?`, string(tenant))
		if err != nil {
			return err
		}
		var next []RuleGroup
		if next, rejected = change(slices.Clone(old)); rejected != nil {
			return rejected
		}
		return replaceRuleGroups(ctx, t, s, ruleGroupsNotIn(old, next), ruleGroupsNotIn(next, old))
	})
	if err != nil && rejected == nil {
		return fmt.Errorf("save rule groups: %w", err)
	}
	return rejected
}

func ruleGroupsNotIn(list, other []RuleGroup) []RuleGroup {
	set := make(map[RuleGroup]bool, len(other))
	for _, g := range other {
		set[g] = true
	}
	return slices.DeleteFunc(slices.Clone(list), func(g RuleGroup) bool { return set[g] })
}

func replaceRuleGroups(ctx context.Context, t *transaction, s journal.AccessState, removed, added []RuleGroup) error {
	if len(removed)+len(added) == 0 {
		return nil
	}
	for _, g := range removed {
		addRuleGroup(&s, -1, g)
		if _, err := t.Exec(ctx, `DELETE FROM rule_groups WHERE tenant = ? AND namespace = ? AND name = ?`, string(g.Tenant), g.Namespace, g.Name); err != nil {
			return err
		}
	}
	for _, g := range added {
		addRuleGroup(&s, 1, g)
		_, err := t.Exec(ctx, `INSERT INTO rule_groups (tenant, namespace, name, definition) VALUES (?, ?, ?, ?)`, string(g.Tenant), g.Namespace, g.Name, g.Definition)
		if err != nil {
			return err
		}
	}
	s.Version++
	_, err := t.Exec(ctx, `UPDATE rule_groups_state SET version = ?, row_count = ?, digest = ?, checksum = ? WHERE id = 1`,
		s.Version, s.Rows, int64(s.Digest), int64(s.Checksum()))
	return err
}

func (in *inspection) ruleGroups(ctx context.Context, t *transaction) error {
	_, _, err := readRuleGroups(ctx, t, nil)
	if errors.Is(db.ClassifyScan(err), series.ErrCorrupt) {
		in.find("", err.Error())
		return nil
	}
	return err
}

// RuleCheckpoint is the state of a rule group after an evaluation.
type RuleCheckpoint struct {
	ID     string // Of the group.
	Tenant series.Tenant
	Slot   int64  // The evaluation time in milliseconds.
	State  string // When read, it is empty if the row is corrupt. When saved, an empty state deletes the row.
}

// ruleCheckpointsKept is how long the checkpoint of a group that is no longer evaluated is retained.
const ruleCheckpointsKept = 30 * 24 * time.Hour

func (p RuleCheckpoint) checksum() int64 {
	sum := rowsum.New()
	sum.Text(p.ID, string(p.Tenant), p.State)
	sum.Numbers(p.Slot)
	return int64(sum.Sum())
}

// SaveRuleCheckpoints stores checkpoints with distinct IDs. A checkpoint does not replace a later one, unless that one is
// in the future, so a node that has lost its lease cannot undo its successor's progress.
func (c *Catalog) SaveRuleCheckpoints(ctx context.Context, list []RuleCheckpoint) error {
	saved := slices.DeleteFunc(slices.Clone(list), func(p RuleCheckpoint) bool { return p.State == "" })
	err := c.journal.Write(ctx, db.NotLogged, func(t *transaction) error {
		for _, p := range list {
			if p.State != "" {
				continue
			}
			if _, err := t.Exec(ctx, `DELETE FROM rule_checkpoints WHERE id = ?`, p.ID); err != nil {
				return err
			}
		}
		return t.Insert(ctx, db.Insertion{
			Into: `rule_checkpoints (id, tenant, slot, state, checksum)`, Rows: len(saved),
			Row: func(i int) []any {
				p := saved[i]
				return []any{p.ID, string(p.Tenant), p.Slot, p.State, p.checksum()}
			},
			Then: `ON CONFLICT (id) DO UPDATE SET slot = excluded.slot, state = excluded.state, checksum = excluded.checksum
				WHERE excluded.slot >= rule_checkpoints.slot OR rule_checkpoints.slot > ` + t.Now(),
		})
	})
	if err != nil {
		return fmt.Errorf("save rule checkpoints: %w", err)
	}
	return nil
}

// RuleCheckpoints returns the checkpoints of the given groups, by ID.
func (c *Catalog) RuleCheckpoints(ctx context.Context, ids []string) (map[string]RuleCheckpoint, error) {
	found := map[string]RuleCheckpoint{}
	visit := func(row db.Scanner) error {
		var p RuleCheckpoint
		var sum int64
		if err := row.Scan(&p.ID, &p.Tenant, &p.Slot, &p.State, &sum); err != nil {
			return err
		}
		if sum != p.checksum() {
			p.State = ""
		}
		found[p.ID] = p
		return nil
	}
	for page := range slices.Chunk(ids, db.RowsAtOnce) {
		err := c.journal.ReadUnchecked(ctx, func(t *transaction) error {
			return t.Each(ctx, "rule checkpoints", visit,
				`SELECT id, tenant, slot, state, checksum FROM rule_checkpoints WHERE id IN (`+db.Placeholders(len(page))+`)`, db.AnyList(page)...)
		})
		if err != nil {
			return nil, fmt.Errorf("read rule checkpoints: %w", err)
		}
	}
	return found, nil
}

// RuleSlots returns the time of every checkpoint, by ID.
func (c *Catalog) RuleSlots(ctx context.Context) (map[string]int64, error) {
	slots := map[string]int64{}
	err := c.journal.ReadUnchecked(ctx, func(t *transaction) error {
		return t.Each(ctx, "rule checkpoints", func(row db.Scanner) error {
			var id string
			var slot int64
			err := row.Scan(&id, &slot)
			slots[id] = slot
			return err
		}, `SELECT id, slot FROM rule_checkpoints`)
	})
	if err != nil {
		return nil, fmt.Errorf("read rule checkpoints: %w", err)
	}
	return slots, nil
}

// ExpireRuleCheckpoints deletes the checkpoints of groups that have not been evaluated for a long time.
func (c *Catalog) ExpireRuleCheckpoints(ctx context.Context) error {
	err := c.journal.Write(ctx, db.NotLogged, func(t *transaction) error {
		_, err := t.Exec(ctx, `DELETE FROM rule_checkpoints WHERE slot < `+t.Now()+` - ?`, ruleCheckpointsKept.Milliseconds())
		return err
	})
	if err != nil {
		return fmt.Errorf("expire rule checkpoints: %w", err)
	}
	return nil
}

// DeleteRules deletes a tenant's rule groups and checkpoints.
func (c *Catalog) DeleteRules(ctx context.Context, tenant series.Tenant) error {
	if err := c.ChangeRuleGroups(ctx, tenant, func([]RuleGroup) ([]RuleGroup, error) { return nil, nil }); err != nil {
		return err
	}
	err := c.journal.Write(ctx, db.NotLogged, func(t *transaction) error {
		_, err := t.Exec(ctx, `DELETE FROM rule_checkpoints WHERE tenant = ?`, string(tenant))
		return err
	})
	if err != nil {
		return fmt.Errorf("delete rule checkpoints: %w", err)
	}
	return nil
}
