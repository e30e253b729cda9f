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
	"herringbone/storage/series"
)

// CheckConnectivity connects to the configured catalog database, object store and issuers, and reports the results to
// out. It changes nothing of a store, and does not read the data directory.
func CheckConnectivity(ctx context.Context, cfg config.Config, out io.Writer) error {
	err := errors.Join(checkCatalogConnectivity(ctx, cfg, out), checkBucketConnectivity(ctx, cfg, out))
	if err == nil {
		err = checkOwnership(ctx, cfg, out)
	}
	return errors.Join(err, checkIssuers(ctx, cfg, out))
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

// checkOwnership fails only if the catalog and the bucket cannot belong together, whatever the data directory holds. Otherwise
// it reports who owns the bucket, and leaves the decision to the node: an empty database beside a used bucket may be a recovery.
func checkOwnership(ctx context.Context, cfg config.Config, out io.Writer) error {
	if cfg.Bucket.Directory() {
		return nil
	}
	// A node claims the bucket before it commits a file, so reading the catalog first is safe while one is starting.
	identity, hasFiles, err := peekIdentity(ctx, cfg)
	if err != nil {
		return fmt.Errorf("catalog.url: %w", err)
	}
	b, closeBucket, err := datadir.OpenExternalBucket(cfg.Bucket, "")
	if err != nil {
		return err
	}
	defer closeBucket() //nolint:errcheck // It is only read.
	claim, err := owner.Peek(ctx, b, cfg.Bucket.URL, identity)
	if err == nil && claim == "" && hasFiles {
		err = checkHasDataFiles(ctx, b, cfg.Bucket.URL)
	}
	if err != nil {
		return fmt.Errorf("bucket.url: %w", err)
	}
	var line string
	switch {
	case claim == "" && cfg.Catalog.Embedded():
		line = "NOTE: no catalog has claimed the bucket, which is right only for a new store. The SQLite catalog was not compared with it"
	case claim == "" && identity == "":
		line = "owner: no catalog has claimed the bucket"
	case claim == "":
		line = "WARNING: the catalog has been used, but has not claimed this bucket: check bucket.url"
	case identity != "":
		line = fmt.Sprintf("owner: the bucket belongs to this catalog (%s)", claim)
	case cfg.Catalog.Embedded():
		line = fmt.Sprintf("NOTE: the bucket belongs to an existing store (%s). The SQLite catalog was not compared with it. A new store needs its own bucket or prefix", claim)
	default:
		line = fmt.Sprintf("WARNING: the database is empty, but the bucket belongs to an existing store (%s). Unless you are recovering or migrating that store, check catalog.url and bucket.url", claim)
	}
	_, err = fmt.Fprintln(out, line)
	return err
}

// peekIdentity returns no identity for SQLite, whose file is in the data directory.
func peekIdentity(ctx context.Context, cfg config.Config) (identity string, hasFiles bool, err error) {
	if cfg.Catalog.Embedded() {
		return "", false, nil
	}
	url, err := cfg.Catalog.Connection()
	if err != nil {
		return "", false, err
	}
	return catalog.PeekPostgresIdentity(ctx, url)
}

// checkHasDataFiles tells a wrong bucket from one that has only lost its owner's mark, which a node writes again.
func checkHasDataFiles(ctx context.Context, b bucket.Bucket, place string) error {
	err := b.List(ctx, "", func(i bucket.Info) error {
		if series.IsObjectName(i.Name) {
			return errFound
		}
		return nil
	})
	switch {
	case errors.Is(err, errFound):
		return nil
	case err != nil:
		return err
	}
	return series.Errorf(catalog.ErrWrongBucket, "%s has none of the catalog's files. Check the bucket and prefix, or run \"herringbone migrate-storage\" to move the store there", place)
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
