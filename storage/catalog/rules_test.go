package catalog

import (
	"bytes"
	"errors"
	"io"
	"path/filepath"
	"testing"

	"herringbone/storage/series"
)

func suiteRules(t *testing.T, open Open) {
	ctx, c := t.Context(), open(t, DefaultOptions())
	must := func(err error) {
		t.Helper()
		if err != nil {
			t.Fatal(err)
		}
	}
	for _, tenant := range []series.Tenant{"a", "b"} {
		for _, text := range []string{"old", "new"} {
			must(c.ChangeRuleGroups(ctx, tenant, func([]RuleGroup) ([]RuleGroup, error) { return []RuleGroup{{tenant, "n", "g", text}}, nil }))
		}
		for _, p := range []RuleCheckpoint{{string(tenant), tenant, 2, "later"}, {string(tenant), tenant, 1, "earlier"}} {
			must(c.SaveRuleCheckpoints(ctx, []RuleCheckpoint{p}))
		}
	}
	no := errors.New("no")
	if err := c.ChangeRuleGroups(ctx, "b", func([]RuleGroup) ([]RuleGroup, error) { return nil, no }); !errors.Is(err, no) {
		t.Errorf("rejected change: %v", err)
	}
	must(c.DeleteRules(ctx, "a"))

	var dump bytes.Buffer
	_, err := c.Export(ctx, func() (io.Writer, error) { dump.Reset(); return &dump, nil })
	must(err)
	path := filepath.Join(t.TempDir(), "catalog.db")
	_, err = Import(ctx, &dump, path)
	must(err)
	for _, c := range []*Catalog{c, openSQLite(t, path)} {
		list, version, err := c.RuleGroups(ctx, RuleGroupsVersion{})
		if err != nil || len(list) != 1 || list[0] != (RuleGroup{"b", "n", "g", "new"}) {
			t.Errorf("groups: %v, %v", list, err)
		}
		if list, same, err := c.RuleGroups(ctx, version); err != nil || list != nil || same != version {
			t.Errorf("a known version was read again: %v, %v", list, err)
		}
		if found, err := c.RuleCheckpoints(ctx, []string{"a", "b"}); err != nil || len(found) != 1 || found["b"].State != "later" {
			t.Errorf("checkpoints: %v, %v", found, err)
		}
	}

	must(c.ExpireRuleCheckpoints(ctx))
	if slots, err := c.RuleSlots(ctx); err != nil || len(slots) != 0 {
		t.Errorf("checkpoints from 1970 were retained: %v, %v", slots, err)
	}
	_, err = writePool(c).Exec(`UPDATE rule_groups SET definition = 'changed'`)
	must(err)
	if _, _, err := c.RuleGroups(ctx, RuleGroupsVersion{}); !errors.Is(err, series.ErrCorrupt) {
		t.Errorf("a modified row: %v", err)
	}
	if found, err := c.Check(ctx); err != nil || len(found) != 1 {
		t.Errorf("check: %v, %v", found, err)
	}
}
