package main

import (
	"errors"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"herringbone/adapter/config"
	"herringbone/adapter/datadir"
	"herringbone/adapter/node"
	"herringbone/storage/bucket/objectstore"
)

func TestEndpointFlagsHonourPathStyle(t *testing.T) {
	open := datadir.OpenClient
	defer func() { datadir.OpenClient = open }()
	var got []objectstore.S3Options
	datadir.OpenClient = func(o config.StoreOptions, _ int) (objectstore.Client, error) {
		got = append(got, o.(objectstore.S3Options))
		return nil, errors.New("only the options are needed")
	}
	const endpoint = "https://storage.example"
	for want, setting := range map[objectstore.Addressing]*bool{objectstore.AutoAddressing: nil, objectstore.PathStyle: new(true), objectstore.VirtualHosted: new(false)} {
		got = nil
		cfg := config.Default()
		cfg.Bucket.URL, cfg.Bucket.PathStyle = "s3://metrics", setting
		(&importCommands{from: "s3://blocks", endpoint: endpoint}).source(cfg)
		cfg, err := (&backupCommands{endpoint: endpoint}).config(cfg, "s3://backups")
		if err != nil {
			t.Fatal(err)
		}
		node.BackupLocation(cfg).Read()
		if len(got) != 2 || got[0].Addressing != want || got[1].Addressing != want {
			t.Errorf("got %+v, want addressing %d for the import and the backup", got, want)
		}
	}
}

func TestOnePackageMeasuresDisks(t *testing.T) {
	t.Parallel()
	for _, s := range sources(t) {
		text, err := os.ReadFile(filepath.Join("..", s.file))
		if err != nil {
			t.Fatal(err)
		}
		if !s.test && s.folder != "internal/fsys" && strings.Contains(string(text), "Statfs_t") {
			t.Errorf("%s measures a disk itself: use fsys.Space, which knows the unit", s.file)
		}
	}
}
