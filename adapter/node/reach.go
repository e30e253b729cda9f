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
	"herringbone/storage/bucket/objectstore"
	"herringbone/storage/bucket/owner"
	"herringbone/storage/catalog"
)

// CheckConnectivity connects to the configured catalog database, object store and issuers, and reports the results to
// out. It changes nothing of a store, and does not read the data directory.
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
	place, err := catalog.ReachPostgres(ctx, url, cfg.WritesBucket())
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
	first, err := firstObject(ctx, store, "")
	if err != nil {
		return fmt.Errorf("bucket.url: %w", err)
	}
	holds := "empty"
	if first.Name != "" {
		holds = "not empty"
	}
	result := "wrote, read, listed and deleted a test object"
	if cfg.WritesBucket() {
		err = store.Probe(ctx)
	} else {
		result, err = "writing was not tested, because this node only reads", checkReadable(ctx, store)
	}
	if err != nil {
		return fmt.Errorf("bucket.url: %w", err)
	}
	_, err = fmt.Fprintf(out, "bucket: connected to %s (%s); %s\n", cfg.Bucket.URL, holds, result)
	return err
}

// firstObject returns the first object with a prefix that a node would list. Its name is "" if there is none.
func firstObject(ctx context.Context, store *objectstore.Store, prefix string) (first bucket.Info, err error) {
	err = store.List(ctx, prefix, func(i bucket.Info) error {
		if bucket.CheckName(i.Name) != nil {
			return nil
		}
		first = i
		return errFound
	})
	if errors.Is(err, errFound) {
		err = nil
	}
	return first, err
}

// checkReadable reads from an object of the store, if there is one yet.
func checkReadable(ctx context.Context, store *objectstore.Store) error {
	first, err := firstObject(ctx, store, owner.Directory)
	if err != nil || first.Size == 0 {
		return err
	}
	_, err = store.Get(ctx, first.Name, make([]byte, 1), 0)
	if err != nil && !errors.Is(err, bucket.ErrNotFound) { // Another node may have deleted it since.
		return fmt.Errorf("read %s: %w", first.Name, err)
	}
	return nil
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
