package retention

import (
	"cmp"
	"slices"

	"herringbone/compactor/plan"
	"herringbone/storage/series"
)

// OverdueRecord describes samples of a tenant that stay raw for one reason, although a rule that drops them is due.
type OverdueRecord struct {
	Tenant      string         `json:"tenant"`
	Reason      plan.RawReason `json:"reason"`
	Days        []string       `json:"days"`  // Ranges such as 2026-03-01..2026-04-30.
	Bytes       int64          `json:"bytes"` // An estimate.
	Explanation string         `json:"explanation"`
	Remedy      string         `json:"remedy,omitempty"`
	ID          string         `json:"id,omitempty"` // Set if a confirmation replaces them.
}

var rawReasons = map[plan.RawReason]struct{ explanation, remedy string }{
	plan.RawUnconfirmed:   {"an earlier release left these periods partly raw, so replacing the samples needs a confirmation", ""},
	plan.RawRepartitioned: {"the partitioning changed in these periods", ""},
	plan.RawQuarantined:   {"a file of these periods is quarantined", "see HerringboneFilesDamaged in the runbook"},
	plan.RawSizeLimit:     {"the files that must be written first would exceed 80% of a size limit", "raise the limit"},
	plan.RawExpiryBlocked: {"more than retention.max_share would expire at once, so the clock may be wrong", "check the clock, and confirm it if it is right"},
	plan.RawHistograms:    {"series with native histograms are not downsampled", "a retention rule can expire them sooner"},
	plan.RawDeltas:        {"these series need their start timestamps, which aggregates do not have", "a retention rule can expire them sooner"},
	plan.RawLate:          {"they arrived late or twice, inside existing aggregates, and PromQL ignores them", "none for duplicates; for samples that are often this late, raise the rule's after setting"},
	plan.RawResolution:    {"their series already have coarser aggregates than the rule makes, or several resolutions", "a rule with keep_samples: false, keep_finer: false and no match replaces them, if its resolution is a multiple of all finer ones"},
	plan.RawInterleaved:   {"joining the existing aggregates would change which samples queries see", ""},
	plan.RawWritten:       {"samples are still being written to these periods", "wait for imports to end, or find the sender of old timestamps"},
}

// OverdueRecords returns one record for each tenant and reason, sorted by both.
func OverdueRecords(all []plan.Overdue) []OverdueRecord {
	type key struct {
		tenant series.Tenant
		reason plan.RawReason
	}
	units, bytes := map[key][]plan.Unit{}, map[key]int64{}
	for _, o := range all {
		k := key{o.Tenant, o.Reason}
		units[k] = append(units[k], o.Unit)
		bytes[k] += o.Bytes
	}
	records := []OverdueRecord{}
	for k := range units {
		text := rawReasons[k.reason]
		r := OverdueRecord{Tenant: string(k.tenant), Reason: k.reason, Bytes: bytes[k], Explanation: text.explanation, Remedy: text.remedy}
		for _, u := range joinAdjacent(units[k]) {
			r.Days = append(r.Days, u.String())
		}
		if k.reason == plan.RawUnconfirmed {
			r.ID = ProtectionID(k.tenant)
			r.Remedy = "herringbone retention confirm " + r.ID
		}
		records = append(records, r)
	}
	slices.SortFunc(records, func(a, b OverdueRecord) int {
		return cmp.Or(cmp.Compare(a.Tenant, b.Tenant), cmp.Compare(a.Reason, b.Reason))
	})
	return records
}
