package storage

import (
	"context"
	"maps"
	"slices"
	"testing"
	"time"

	"herringbone/storage/catalog"
	"herringbone/storage/series"
	"herringbone/storage/usage"
)

func TestErasedMetadataIsNotReplayed(t *testing.T) {
	r := newRig(t, func(*Options) {})
	r.append(&series.Batch{Metadata: []series.Metadata{{Metric: "m", Help: "secret"}}})
	for _, want := range []bool{true, false} {
		r.close()
		r.open()
		if has, err := r.store.HasTenant(t.Context(), tenant); err != nil || has != want {
			t.Fatalf("tenant exists: %v, want %v: %v", has, want, err)
		}
		if _, err := r.store.EraseTenant(t.Context(), tenant); err != nil {
			t.Fatal(err)
		}
	}
}

func TestRestoreActiveSeries(t *testing.T) {
	now := time.UnixMilli(100 * series.DayMillis)
	r := newRig(t, func(o *Options) {
		o.Now, o.SeriesIdle = func() time.Time { return now }, time.Hour
	})
	recent, elsewhere := now.Add(-time.Minute).UnixMilli(), floats("of_another_shard", now.UnixMilli())
	r.append(floats("active", recent))
	r.append(floats("idle", now.Add(-2*time.Hour).UnixMilli()))
	r.append(elsewhere)
	record := floats(series.RuleResultMetric, recent) // Its origin is not stored.
	record.Origin = series.OriginSelf
	r.append(record)
	r.flush()
	r.close()
	r.open()
	err := r.store.RestoreActiveSeries(t.Context(), tenant, func(key []byte) bool { return !slices.Equal(key, elsewhere.Entries[0].Key) })
	if n := r.store.KnownSeriesIn(tenant); err != nil || n != 1 {
		t.Fatalf("%d active series, want 1: %v", n, err)
	}
	own := floats("self_monitoring", recent)
	own.Origin = series.OriginSelf
	r.append(own)
	r.append(floats("active", recent+1))
	if n := r.store.KnownSeriesIn(tenant); n != 1 {
		t.Errorf("%d series count towards the limit, want 1", n)
	}
	if got := maps.Collect(r.store.ActiveSeriesByTeam(tenant, "absent")); !maps.Equal(got, map[string]int{"": 1}) {
		t.Errorf("series by team: %v, want 1 without the label", got)
	}
}

func TestUsageOfUnknownAndDeletedTenants(t *testing.T) {
	r := newRig(t, func(*Options) {})
	var meter usage.Meter
	u := r.store.Usage(&meter, nil)
	u.Registered = func(t series.Tenant) bool { return t != "unknown" }
	meter.RecordQuery(series.TenantSet{"created", "deleted", "unknown"}, 0, 0)
	cancelled, cancel := context.WithCancel(t.Context())
	cancel()
	if err := u.Store(cancelled); err == nil {
		t.Fatal("saving did not fail")
	}
	meter.RecordQuery(series.TenantSet{"deleted"}, 0, 0)
	u.ConfirmDeletions = func(context.Context) error { meter.Retire("deleted"); return nil }
	for range 2 {
		if err := u.Store(t.Context()); err != nil {
			t.Fatal(err)
		}
	}
	today := series.Day(time.Now().UnixMilli())
	count := func(of catalog.UsageSelection) map[series.Tenant]int64 {
		found := map[series.Tenant]int64{}
		for day := today - 1; day <= today; day++ {
			list, _, err := r.store.catalog.Usage(t.Context(), of, day, "")
			if err != nil {
				t.Fatal(err)
			}
			for _, d := range list {
				found[d.Tenant] += d.All[usage.Queries]
			}
		}
		return found
	}
	if got := count(catalog.UsageSelection{}); len(got) != 1 || got["created"] != 1 {
		t.Errorf("tenants see the queries %v", got)
	}
	if got := count(catalog.UsageSelection{WithDeleted: true}); len(got) != 2 || got["deleted"] != 2 {
		t.Errorf("administrators see the queries %v", got)
	}
}
