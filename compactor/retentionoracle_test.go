package compactor

import (
	"cmp"
	"encoding/json"
	"math"

	"herringbone/compactor/plan"
	"herringbone/compactor/retention"
	"herringbone/storage/manifest"
	"herringbone/storage/series"
)

// This file lets tests observe and model retention without the internals of its package.

const noCutoff = math.MinInt64

// storedLimit is the state of a size limit, as retention stores it in the catalog.
type storedLimit struct {
	Bytes     int64 `json:"bytes"`
	Cutoff    int64 `json:"cutoff"`
	MovedAt   int64 `json:"moved_at"`
	WaitUntil int64 `json:"wait_until"`
}

type storedState struct {
	Limits map[series.Tenant]storedLimit `json:"limits"`
}

func retentionStateOf(s *manifest.Snapshot) (state storedState, err error) {
	if text := s.RetentionState(); text != "" {
		err = json.Unmarshal([]byte(text), &state)
	}
	return state, err
}

// cutoffOf returns the later cutoff of a tenant's limit and the store's.
func (state storedState) cutoffOf(t series.Tenant) int64 {
	cutoff := int64(noCutoff)
	for _, scope := range []series.Tenant{t, retention.WholeStore} {
		if l, limited := state.Limits[scope]; limited {
			cutoff = max(cutoff, l.Cutoff)
		}
	}
	return cutoff
}

// unexpired returns the size and the earliest time of the rows that have not expired for all series.
func unexpired(s *manifest.Snapshot) (bytes, oldest int64) {
	oldest = math.MaxInt64
	for f := range s.All() {
		cutoff := f.MinT - 1
		for _, t := range s.Mask(f) {
			if t.Cause == manifest.Expired && !retention.IsSelective(t) {
				cutoff = max(cutoff, t.MaxT)
			}
		}
		bytes += plan.BytesAfter(f, cutoff)
		if cutoff < f.MaxT {
			oldest = min(oldest, cutoff+1)
		}
	}
	return bytes, oldest
}

func totalSize(files []*manifest.File) (bytes int64) {
	for _, f := range files {
		bytes += f.Size
	}
	return bytes
}

func scopeName(scope series.Tenant) string { return cmp.Or(string(scope), "the store") }

func tenantsOf(s *manifest.Snapshot, scope series.Tenant) []series.Tenant {
	if scope == retention.WholeStore {
		return s.Tenants()
	}
	return []series.Tenant{scope}
}

// lowered compares two limits or periods, where 0 means none.
func lowered[T ~int64](previous, next T) bool { return next != 0 && (previous == 0 || next < previous) }

// larger returns the larger of two limits, where 0 means none.
func larger(a, b int64) int64 {
	if lowered(a, b) {
		return a
	}
	return b
}

func policyOf(o *Options) *plan.Policy {
	return plan.NewPolicy(o.Retention, o.DefaultKeep, o.TenantKeep, o.Rules)
}
