package scan

import (
	"context"
	"os"
	"path/filepath"
	"testing"

	"github.com/prometheus/prometheus/model/labels"

	"herringbone/storage"
	"herringbone/storage/series"
)

// unchangedStore reports that nothing was written, and calls during while it does so.
type unchangedStore struct {
	Store
	during func()
}

func (s *unchangedStore) UnflushedSince(context.Context, series.Tenant, storage.MemoryVersion, []*labels.Matcher) (storage.UnflushedChange, error) {
	s.during()
	return storage.UnflushedChange{}, nil
}

func TestUnflushedFilesDoNotExpireWhileInUse(t *testing.T) {
	store, key, path := &unchangedStore{}, unflushedKey{metric: "m"}, filepath.Join(t.TempDir(), "part")
	if err := os.WriteFile(path, nil, 0o600); err != nil {
		t.Fatal(err)
	}
	u := newUnflushedFiles(store, t.TempDir(), nil)
	table := u.acquire(key)
	u.replace(table, []*unflushedPart{{path: path}})
	u.release(table)

	store.during = func() { u.expire(key, table) }
	linked, err := u.Link(t.Context(), key, func(p *unflushedPart) (string, error) {
		_, err := os.Stat(p.path)
		return p.path, err
	})
	if err != nil || len(linked) != 1 {
		t.Fatalf("linked %d files, want 1: %v", len(linked), err)
	}

	u.expire(key, table)
	if _, err := os.Stat(path); !os.IsNotExist(err) || u.Known(key) {
		t.Errorf("the unused file did not expire: %v", err)
	}
}
