package catalog

import (
	"context"
	"fmt"
	"math"
	"slices"
	"time"

	"herringbone/internal/human"
	"herringbone/storage/catalog/db"
	"herringbone/storage/catalog/journal"
	"herringbone/storage/manifest"
	"herringbone/storage/series"
)

// This file keeps delete requests for the unreplicated nodes that may have missed them. See "Missed deletes" in wal/FORMAT.md.

const (
	// AppliedReportInterval is how often a node must repeat ReportAppliedDeletes.
	AppliedReportInterval = 12 * time.Hour
	// MaxAbsence is how long requests are kept for a node that has stopped reporting.
	MaxAbsence = 14 * 24 * time.Hour
)

// appliedDeletes is a node's last report.
type appliedDeletes struct {
	Version int64 `json:"version"` // Its WAL needs no request up to this catalog version.
	Expires int64 `json:"expires"` // In Unix milliseconds.
	node    string
}

// ReportAppliedDeletes keeps the requests after a catalog version listed for a node. A lower version than before only renews the report.
func (c *Catalog) ReportAppliedDeletes(ctx context.Context, node string, version int64) error {
	err := c.journal.Write(ctx, db.DatabaseFirst, func(t *transaction) error {
		now, err := c.clock(ctx, t)
		if err != nil {
			return err
		}
		reports, err := readAppliedDeletes(ctx, t)
		if err != nil {
			return err
		}
		own := appliedDeletes{Version: version, Expires: now + (AppliedReportInterval + MaxAbsence).Milliseconds()}
		for _, r := range reports {
			if r.node == node {
				own.Version = max(version, r.Version)
			} else if r.Expires < now {
				if err := appliedProperty.delete(ctx, t, r.node); err != nil {
					return err
				}
			}
		}
		return appliedProperty.write(ctx, t, node, own)
	})
	if err != nil {
		return fmt.Errorf("report the applied delete requests: %w", err)
	}
	return nil
}

// AppliedDeletes returns the version of a node's last report, or 0. Expiry only ends the catalog's promise to keep later
// requests: the node's WAL still needs none of the earlier ones.
func (c *Catalog) AppliedDeletes(ctx context.Context, node string) (version int64, err error) {
	err = c.journal.Read(ctx, func(t *transaction) error {
		reports, err := readAppliedDeletes(ctx, t)
		for _, r := range reports {
			if r.node == node {
				version = r.Version
			}
		}
		return err
	})
	return version, err
}

// ForgetAppliedDeletes stops keeping requests for a node, and reports whether any were kept for it.
func (c *Catalog) ForgetAppliedDeletes(ctx context.Context, node string) (found bool, err error) {
	err = c.journal.Write(ctx, db.DatabaseFirst, func(t *transaction) error {
		reports, err := readAppliedDeletes(ctx, t)
		if err != nil || !slices.ContainsFunc(reports, func(r appliedDeletes) bool { return r.node == node }) {
			return err
		}
		found = true
		return appliedProperty.delete(ctx, t, node)
	})
	return found, err
}

// AnyAbsent reports whether requests are kept for a node that deletes do not wait for, because it has stopped or was forgotten.
func (c *Catalog) AnyAbsent(ctx context.Context) (absent bool, err error) {
	err = c.journal.Read(ctx, func(t *transaction) error {
		now, err := c.clock(ctx, t)
		if err != nil {
			return err
		}
		reports, err := readAppliedDeletes(ctx, t)
		for _, r := range reports {
			if err == nil && !absent && r.Expires >= now {
				err = t.QueryRow(ctx, `SELECT count(*) = 0 FROM leases WHERE holder = ? AND `+journal.AwaitedNodes, r.node).Scan(&absent)
			}
		}
		return err
	})
	return absent, err
}

func readAppliedDeletes(ctx context.Context, t *transaction) (reports []appliedDeletes, err error) {
	err = appliedProperty.each(ctx, t, func(node string, r appliedDeletes) {
		r.node = node
		reports = append(reports, r)
	})
	return reports, err
}

// leastApplied returns the valid report with the lowest version. Without one, the version is math.MaxInt64.
func leastApplied(ctx context.Context, t *transaction, now int64) (appliedDeletes, error) {
	reports, err := readAppliedDeletes(ctx, t)
	least := appliedDeletes{Version: math.MaxInt64}
	for _, r := range reports {
		if r.Expires >= now && r.Version < least.Version {
			least = r
		}
	}
	return least, err
}

// CheckUnapplied returns an error that wraps series.ErrLimit if too many requests of a tenant are kept for a node.
func (c *Catalog) CheckUnapplied(ctx context.Context, tenant series.Tenant) error {
	return c.journal.Read(ctx, func(t *transaction) error {
		now, err := c.clock(ctx, t)
		if err != nil {
			return err
		}
		least, err := leastApplied(ctx, t, now)
		if err != nil || least.node == "" {
			return err
		}
		var size int
		err = t.QueryRow(ctx, `SELECT CAST(coalesce(sum(LENGTH(matchers) + ?), 0) AS BIGINT) FROM tombstones WHERE tenant = ? AND cause = ? AND seq > ?`,
			receiptRowBytes, string(tenant), string(manifest.Deleted), least.Version).Scan(&size)
		if err != nil || size < c.opts.MaxUnappliedBytes {
			return err
		}
		return series.Errorf(series.ErrLimit, "node %s has not applied the last %s of delete requests of tenant %s: retry when it has, or after %s. "+
			"If its disk is permanently lost, an administrator can forget it (POST /-/replicas/forget?disk=%[1]s)",
			least.node, human.Bytes(int64(c.opts.MaxUnappliedBytes)), tenant, time.UnixMilli(least.Expires).UTC().Format(time.RFC3339))
	})
}
