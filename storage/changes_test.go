package storage

import (
	"context"
	"errors"
	"log/slog"
	"testing"

	"github.com/prometheus/client_golang/prometheus"

	"herringbone/storage/catalog"
	"herringbone/storage/catalog/catalogtest"
	"herringbone/storage/manifest"
	"herringbone/storage/series"
	"herringbone/storage/storagetest"
)

// TestAnswersOfSharedCatalogs: a version is as new as the catalog's database, so that kept
// answers lack no file of another node; while the database is away there is none.
func TestAnswersOfSharedCatalogs(t *testing.T) {
	server := storagetest.StartPostgres(t)
	url := server.Database()
	connect := func() *catalog.Catalog {
		c, err := catalog.OpenPostgres(t.Context(), url, catalog.DefaultOptions(), nil)
		if err != nil {
			t.Fatal(err)
		}
		t.Cleanup(func() { c.Close() })
		return c
	}
	ours, theirs := connect(), connect()
	r := newRig(t, nil)
	opts := r.opts
	opts.Dir = catalogtest.Dir(t)
	s, err := Open(t.Context(), r.fs, r.bucket, ours, opts, prometheus.NewRegistry(), slog.New(slog.DiscardHandler))
	if err != nil {
		t.Fatal(err)
	}
	defer s.Close()
	if err := s.Replay(t.Context()); err != nil {
		t.Fatal(err)
	}
	kept, err := s.VersionOf(t.Context(), tenant)
	if err != nil {
		t.Fatal(err)
	}
	f := manifest.File{
		ID: "theirs", Tenant: tenant, Kind: manifest.Samples, Days: 1, Name: "theirs", Size: 1000, Rows: 10, Series: 2,
		MaxT: series.DayMillis - 1, MinName: "a", MaxName: "z", Writer: "b",
	}
	if _, err := theirs.Commit(t.Context(), manifest.Edit{Token: "theirs", Add: []manifest.File{f}}); err != nil {
		t.Fatal(err)
	}
	if _, err := s.VersionOf(t.Context(), tenant); err != nil {
		t.Fatal(err)
	}
	if _, changed, err := s.ChangedSince(t.Context(), tenant, kept, series.Query{MaxT: series.DayMillis}); err != nil || len(changed[0]) == 0 {
		t.Error("another node's file changes nothing")
	}
	server.Stop()
	if _, err := s.VersionOf(context.Background(), tenant); !errors.Is(err, series.ErrOverload) {
		t.Errorf("without the database: %v", err)
	}
}
