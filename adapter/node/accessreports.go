package node

import (
	"context"
	"errors"
	"strconv"
	"strings"
	"time"

	"herringbone/adapter/access"
	"herringbone/adapter/config"
	"herringbone/storage/catalog"
)

// Each ingesting node on a shared catalog records which version of the tokens it uses, so that a tenant's deletion can wait
// for it. The record is the description of a lease with a term of zero: it excludes nobody, and expires at the time of the report.
const reportPrefix = catalog.TokensReportPrefix

// connectReports requires a shared catalog.
func (n *node) connectReports() error {
	n.routes.access.Behind = func(ctx context.Context, version int64) ([]string, error) {
		return nodesBehind(ctx, n.dir.Catalog, version)
	}
	n.routes.access.Disconnected = func(ctx context.Context) ([]string, error) { return n.ring.Disconnected(ctx) }
	n.routes.access.AwaitLogged = n.dir.Catalog.AwaitLogged
	if !n.cfg.Roles.Has(config.Ingest) { // All other requests need access.Authenticator.ConfirmDeletions.
		return nil
	}
	name, err := n.cfg.Catalog.Name()
	n.auth.Report = func(ctx context.Context, version int64) error {
		return reportVersion(ctx, n.dir.Catalog, name, version)
	}
	return err
}

// stoppedVersion is reported by a node that has stopped cleanly. It reads the catalog again before it accepts any token.
const stoppedVersion = -1

func reportVersion(ctx context.Context, c *catalog.Catalog, node string, version int64) error {
	return c.Report(ctx, reportPrefix+node, node, strconv.FormatInt(version, 10), 0)
}

// nodesBehind returns the nodes that may still accept tokens from before the given version.
func nodesBehind(ctx context.Context, c *catalog.Catalog, version int64) ([]string, error) {
	reports, err := c.Descriptions(ctx, reportPrefix, access.MaxStaleness)
	var names []string
	for _, r := range reports {
		if seen, err := strconv.ParseInt(r.About, 10, 64); err != nil || seen != stoppedVersion && seen < version {
			names = append(names, strings.TrimPrefix(r.Name, reportPrefix))
		}
	}
	return names, err
}

// followAccess applies changes to tenants and tokens until ctx ends, which is after the last request.
func (n *node) followAccess(ctx context.Context) error {
	err := n.auth.Follow(ctx)
	if n.auth.Reported() {
		ctx, cancel := context.WithTimeout(context.WithoutCancel(ctx), 3*time.Second)
		defer cancel()
		if err := n.auth.Report(ctx, stoppedVersion); err != nil && !errors.Is(err, catalog.ErrUnavailable) {
			n.log.Warn("could not record the shutdown in the catalog; tenants cannot be deleted for one hour, or until this node is back", "err", err)
		}
	}
	return err
}
