package catalog

import (
	"context"
	"encoding/json"
	"slices"
	"strings"

	"herringbone/storage/bucket/owner"
	"herringbone/storage/series"
)

// This file has what the log needs to know about the meaning of the rows.

// host implements journal.Host, so that these methods are not part of Catalog.
type host struct{ *Catalog }

// LiveFiles implements journal.Host.
func (host) LiveFiles(ctx context.Context, t *transaction) (names []string, err error) {
	add := func(f *fileRow, err error) error {
		names = append(names, f.Name)
		return err
	}
	err = eachFile(ctx, t, add, `WHERE deleted_at = 0 AND id NOT IN (SELECT file_id FROM quarantine)`)
	return names, err
}

// CheckTotals keeps tokens, rule groups and files that were added or removed outside the log from entering a checkpoint.
func (host) CheckTotals(ctx context.Context, t *transaction) error {
	if _, err := readAccess(ctx, t, -1); err != nil {
		return err
	}
	if _, _, err := readRuleGroups(ctx, t, nil); err != nil {
		return err
	}
	var got, want int64
	err := t.QueryRow(ctx, `SELECT (SELECT count(*) FROM files WHERE deleted_at = 0), live FROM catalog_state`).Scan(&got, &want)
	if err == nil && got != want {
		err = series.Errorf(series.ErrCorrupt, "catalog is corrupt: live file count is %d, expected %d", got, want)
	}
	return err
}

// OtherWriters reports whether other nodes that write to the bucket hold leases, and can be asked. Query nodes neither commit
// nor answer. For the others, see AnswersAddressChecks.
func (h host) OtherWriters(ctx context.Context, self string) (bool, error) {
	nodes, err := h.Descriptions(ctx, NodeLeasePrefix, 0)
	if err != nil {
		return false, err
	}
	notAsked := map[string]bool{self: true}
	for _, node := range nodes {
		var about struct {
			Roles         []string `json:"roles"`
			AddressChecks bool     `json:"address_checks"`
		}
		_ = json.Unmarshal([]byte(node.About), &about) // A node that has not described itself yet may ingest.
		name, described := strings.TrimPrefix(node.Name, NodeLeasePrefix), len(about.Roles) > 0
		if described && !about.AddressChecks {
			notAsked[name] = true
		}
		mayIngest := !described || slices.Contains(about.Roles, "ingest")
		if mayIngest && !notAsked[name] {
			return true, nil
		}
	}
	compactors, err := h.Leases(ctx, CompactorLeasePrefix)
	return slices.ContainsFunc(compactors, func(l Lease) bool { return !notAsked[strings.TrimPrefix(l.Name, CompactorLeasePrefix)] }), err
}

// Owner implements journal.Host.
func (h host) Owner(o LogOptions) *owner.Owner {
	return owner.New(owner.Options{Catalog: h.Catalog, Bucket: o.Bucket, Place: o.Place, Self: o.Self, Alone: o.Alone, Log: o.Logger})
}
