package node

import (
	"context"
	"errors"
	"fmt"

	"herringbone/adapter/access"
	"herringbone/adapter/config"
	"herringbone/adapter/datadir"
	"herringbone/adapter/server"
	"herringbone/storage/series"
)

// openAccess determines the tenant mode, and loads tenants and tokens if the catalog is available.
func (n *node) openAccess(ctx context.Context) error {
	if n.dir.Catalog.Shared() {
		n.routes.access.Settle, n.auth.Adopted = access.RevocationDelay, n.cacheMode
		n.auth.Shared = true
		if err := n.connectReports(); err != nil {
			return err
		}
	} else if err := datadir.ResetModeFile(n.options.DataDir, false); err != nil {
		n.log.Warn("could not remove the cached tenant mode of a previous catalog", "err", err)
	}
	n.auth.Connect(n.dir.Catalog)
	err := n.auth.Read(ctx)
	if errors.Is(err, series.ErrOverload) {
		err = n.assumeMode(ctx, err)
	}
	if err == nil {
		err = n.auth.CheckMode()
	}
	if err != nil {
		return err
	}
	n.accessVersion, n.openedMode = n.auth.Version(), n.auth.Mode()
	if n.openedMode == n.auth.Configured {
		return nil
	}
	n.log.Info("using the tenant mode of the store", "mode", n.openedMode.String())
	c := n.cfg
	c.Tenants.Mode = string(n.openedMode)
	if err := TuneRuntime(c); err != nil {
		n.log.Warn("could not set the soft memory limit", "err", err)
	}
	return nil
}

// assumeMode uses the last known mode while the catalog is unavailable. If the mode is in doubt, it waits for the catalog.
func (n *node) assumeMode(ctx context.Context, unavailable error) error {
	configured := n.auth.Configured
	cached, err := datadir.CachedMode(n.options.DataDir)
	switch {
	case err == nil && (configured == access.Off && !n.auth.ExplicitOff || configured == cached):
		n.auth.Assume(cached)
	case configured == access.ByToken && err != nil, configured == access.ByHeader && errors.Is(err, datadir.ErrNoCachedMode):
		n.auth.Assume(configured)
	default:
		n.log.Warn("waiting for the catalog to determine the tenant mode", "err", unavailable)
		if err := n.dir.Catalog.Await(ctx); err != nil {
			return err
		}
		return errors.Join(n.auth.Await(ctx), ctx.Err())
	}
	return nil
}

func (n *node) cacheMode(m access.Mode) {
	if err := datadir.CacheMode(n.options.DataDir, m); err != nil {
		n.log.Warn("could not cache the tenant mode in the data directory", "err", err)
	}
}

// allowMode returns a function that checks whether the node's listeners would be protected in a mode.
func (n *node) allowMode(listeners []config.Listener) func(access.Mode) error {
	return func(m access.Mode) error {
		e, err := server.ReadExposure(n.options.WebConfigFile)
		if err == nil && m == access.ByToken {
			e, err = e.WithTokens()
		}
		if err != nil {
			return err
		}
		open, err := e.Check(context.Background(), n.options.ListenAddress, n.options.Insecure)
		if err != nil {
			return fmt.Errorf("--web.listen-address: %w", err)
		}
		for _, l := range listeners {
			if _, err := e.Check(context.Background(), l.Address, n.options.Insecure); err != nil {
				return fmt.Errorf("%s: %w", l.Setting, err)
			}
		}
		if open {
			n.metrics.open.Set(1)
		} else {
			n.metrics.open.Set(0)
		}
		return nil
	}
}
