package node

import (
	"context"
	"errors"
	"fmt"
	"io"

	"github.com/prometheus/client_golang/prometheus"

	"herringbone/adapter/config"
	"herringbone/storage/bucket"
	"herringbone/storage/catalog"
)

// CheckConnectivity connects to the configured catalog database and object store, and reports the results to
// out. It changes nothing and does not read the data directory.
func CheckConnectivity(ctx context.Context, cfg config.Config, out io.Writer) error {
	return errors.Join(checkCatalogConnectivity(ctx, cfg, out), checkBucketConnectivity(ctx, cfg, out))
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
	store, err := OpenObjectStore(cfg, prometheus.NewRegistry())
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
