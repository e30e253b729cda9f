package catalog

import (
	"fmt"
	"math"
	"strings"
	"testing"
	"time"

	"github.com/prometheus/prometheus/model/labels"

	"herringbone/storage/manifest"
	"herringbone/storage/series"
	"herringbone/storage/usage"
)

// suiteErasure erases a tenant through one catalog, while another one has an outdated snapshot.
func suiteErasure(t *testing.T, open Open) {
	ctx, c := t.Context(), open(t, DefaultOptions())
	must := func(err error) {
		t.Helper()
		if err != nil {
			t.Fatal(err)
		}
	}
	request := func(id string, tenant series.Tenant) Tombstone {
		all := []*labels.Matcher{labels.MustNewMatcher(labels.MatchNotEqual, labels.MetricName, "")}
		return Tombstone{ID: id, Tenant: tenant, Cause: manifest.Deleted, Matchers: all, MinT: math.MinInt64, MaxT: math.MaxInt64, Hidden: 10}
	}
	used := func(tenant series.Tenant, samples int64) []usage.Day {
		return []usage.Day{{Tenant: tenant, Day: 1, All: usage.Figures{usage.Samples: samples}}}
	}
	for _, tenant := range []series.Tenant{"gone", "stays"} {
		name := string(tenant)
		f := file(name, 1)
		f.Tenant = tenant
		commit(t, c, Edit{Token: name, Add: []File{f}, Tables: []Table{{Tenant: tenant, Metric: "m"}}, Usage: used(tenant, 10)})
		commit(t, c, Edit{Token: "delete/" + name, Tombstones: []Tombstone{request(name+"/earlier", tenant), request(name+"/last", tenant)}})
		must(c.putMetadata(ctx, tenant, []series.Metadata{{Metric: "m", Help: "help"}}, time.Now()))
	}
	outdated := open(t, DefaultOptions())
	commit(t, c, Edit{Token: "erase", Erase: &Erasure{Tenant: "gone", Request: "gone/last"}})
	late := used("gone", 5)
	late[0].Deleted = true
	must(c.AddUsage(ctx, "node", "late", late))

	for tenant, want := range map[series.Tenant]string{
		"gone":  "0 files, 0 tables, 0 tombstones, 1 requests, 0 metadata, 0 usage, 15 billed",
		"stays": "1 files, 1 tables, 2 tombstones, 2 requests, 1 metadata, 1 usage, 10 billed",
	} {
		s := c.Snapshot()
		requests, err := c.Receipts(ctx, tenant, 10)
		must(err)
		metadata, err := c.Metadata(ctx, tenant, "", 0)
		must(err)
		own, _, err := c.Usage(ctx, UsageSelection{Tenants: []series.Tenant{tenant}}, 1, "node")
		must(err)
		billed, _, err := c.Usage(ctx, UsageSelection{Tenants: []series.Tenant{tenant}, WithDeleted: true}, 1, "node")
		must(err)
		got := fmt.Sprintf("%d files, %d tables, %d tombstones, %d requests, %d metadata, %d usage, %d billed",
			len(s.Files(tenant, manifest.Samples, math.MinInt64, math.MaxInt64)), len(s.Tables(tenant)), len(s.Tombstones(tenant)),
			len(requests), len(metadata), len(own), billed[0].All[usage.Samples])
		if got != want {
			t.Errorf("tenant %s has %s, want %s", tenant, got, want)
		}
	}
	s := commit(t, outdated, Edit{Token: "next owner", Tables: []Table{{Tenant: "gone", Metric: "m"}}})
	if _, found := s.Table("gone", "m"); !found {
		t.Error("the next owner's table was taken for the erased one")
	}
	if outdated.journal.Rejected() != nil {
		t.Error("the erasure was taken for a database that lost commits")
	}
}

func suiteMetadataLimit(t *testing.T, open Open) {
	c, now := open(t, DefaultOptions()), time.Now()
	c.LimitMetadata(func(tenant series.Tenant) int64 { return map[series.Tenant]int64{"limited": 3000}[tenant] })
	for tenant, want := range map[series.Tenant]string{"limited": "89", "other": "0123456789"} {
		for i := range 10 {
			list := []series.Metadata{{Metric: fmt.Sprint(i), Help: strings.Repeat("x", 1000)}}
			if err := c.putMetadata(t.Context(), tenant, list, now.Add(time.Duration(i)*time.Second)); err != nil {
				t.Fatal(err)
			}
		}
		stored, err := c.Metadata(t.Context(), tenant, "", 0)
		got := ""
		for _, m := range stored {
			got += m.Metric
		}
		if err != nil || got != want {
			t.Errorf("tenant %s has metadata for %q, want %q: %v", tenant, got, want, err)
		}
	}
	if _, ok := c.NewMetadata("limited", []series.Metadata{{Metric: "m", Help: strings.Repeat("x", 3000)}}, now); ok {
		t.Error("metadata that cannot be stored was accepted")
	}
}
