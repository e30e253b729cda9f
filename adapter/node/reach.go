package node

import (
	"context"
	"errors"
	"fmt"
	"io"

	"github.com/prometheus/client_golang/prometheus"

	"herringbone/adapter/config"
	"herringbone/adapter/datadir"
	"herringbone/adapter/oidc"
	"herringbone/internal/human"
	"herringbone/storage/bucket"
	"herringbone/storage/catalog"
)

// CheckConnectivity connects to the configured catalog database, object store and issuers, and reports the results to
// out. It changes nothing and does not read the data directory.
func CheckConnectivity(ctx context.Context, cfg config.Config, out io.Writer) error {
	return errors.Join(checkCatalogConnectivity(ctx, cfg, out), checkBucketConnectivity(ctx, cfg, out), checkIssuers(ctx, cfg, out))
}

func checkCatalogConnectivity(ctx context.Context, cfg config.Config, out io.Writer) error {
	if cfg.Catalog.Embedded() {
		return nil
	}
	url, err := cfg.Catalog.Connection()
	if err != nil {
		return err
	}
	place, err := catalog.ReachPostgres(ctx, url)
	if err != nil {
		return fmt.Errorf("catalog.url: %w", err)
	}
	_, err = fmt.Fprintf(out, "catalog: connected to %s\n", place)
	return err
}

// errFound ends a list at its first object.
var errFound = errors.New("found")

func checkBucketConnectivity(ctx context.Context, cfg config.Config, out io.Writer) error {
	if cfg.Bucket.Directory() {
		return nil
	}
	store, err := datadir.OpenObjectStore(cfg, prometheus.NewRegistry())
	if err != nil {
		return err
	}
	holds := "empty"
	switch err := store.List(ctx, "", func(bucket.Info) error { return errFound }); {
	case errors.Is(err, errFound):
		holds = "not empty"
	case err != nil:
		return fmt.Errorf("bucket.url: %w", err)
	}
	_, err = fmt.Fprintf(out, "bucket: connected to %s (%s)\n", cfg.Bucket.URL, holds)
	return err
}

// checkIssuers only warns, because a node starts and becomes ready without its identity providers.
func checkIssuers(ctx context.Context, cfg config.Config, out io.Writer) error {
	issuers := cfg.Issuers()
	connections := make([]oidc.Connection, len(issuers))
	for n, i := range issuers {
		connections[n] = i.Connection
	}
	for n, p := range oidc.Probe(ctx, connections) {
		name := issuers[n].Issuer
		line := fmt.Sprintf("oidc[%d]: found %s of %s", n, human.Count(p.Keys, "key"), name)
		switch {
		case p.Err != nil:
			line = fmt.Sprintf("WARNING: oidc[%d]: cannot verify the tokens of %s: %v", n, name, p.Err)
		case issuers[n].SignIn != nil && (p.Endpoints.Authorization == "" || p.Endpoints.Token == ""):
			line = fmt.Sprintf("WARNING: oidc[%d]: sign_in cannot work, because %s publishes no usable authorization and token endpoints", n, name)
		}
		if _, err := fmt.Fprintln(out, line); err != nil {
			return err
		}
	}
	return nil
}
