package node

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"time"

	"herringbone/adapter/config"
	"herringbone/compactor"
	"herringbone/internal/fsys"
)

// retentionFile records the retention and downsampling settings that the node last ran with. They can come from
// flags and environment variables, which an offline command cannot see.
const retentionFile = "retention.yml"

const retentionFileHeader = "# Format 1. Written by Herringbone for offline commands. Editing this file does not configure the node.\n"

// recordRetention updates retentionFile. A node without the compact role has none, because its settings are not the ones that apply.
func (n *node) recordRetention(c config.Config) {
	name := filepath.Join(n.options.DataDir, retentionFile)
	settings, err := c.RetentionSettings()
	if err == nil && c.Roles.Has(config.Compact) {
		if old, _ := os.ReadFile(name); string(old) == retentionFileHeader+settings {
			return
		}
		if err = fsys.Replace(name, []byte(retentionFileHeader+settings)); err == nil {
			return
		}
	}
	if removeErr := os.Remove(name); !errors.Is(removeErr, fs.ErrNotExist) { // No record is safer than an outdated one.
		err = errors.Join(err, removeErr)
	}
	if err != nil {
		n.log.Warn("could not record the retention settings in the data directory", "err", err)
	}
}

// previousRetention returns the periods in retentionFile, or nil if they are unknown. They guard the first start after an
// upgrade from a release that did not record them in the catalog.
func (n *node) previousRetention() *compactor.Options {
	text, err := os.ReadFile(filepath.Join(n.options.DataDir, retentionFile))
	if err != nil {
		return nil
	}
	var o compactor.Options
	c, err := n.cfg.WithRetentionPeriods(text)
	if err == nil {
		o, err = n.compactorOptions(c)
	}
	if err != nil {
		n.log.Warn("could not read the previous retention settings", "file", retentionFile, "err", err)
		return nil
	}
	return &o
}

// storeIsEmpty reports whether the store is known to have no file, and no sample in this node's WAL, which has been replayed.
func (n *node) storeIsEmpty() bool {
	if c := n.dir.Catalog; !c.Known() || c.LogUnread() != nil { // The catalog log may list files that the database lacks.
		return false
	}
	view, err := n.store.View()
	if err != nil { // Some samples are only in the WAL.
		return false
	}
	view.Close()
	return len(n.store.Tenants()) == 0
}

// acceptFirstWithin bounds how long an unavailable catalog delays the start of an empty store.
const acceptFirstWithin = 10 * time.Second

// acceptFirstRetention makes the first settings of an empty store apply without waiting.
func (n *node) acceptFirstRetention(ctx context.Context) {
	if n.compactor == nil {
		return
	}
	ctx, cancel := context.WithTimeout(ctx, acceptFirstWithin)
	defer cancel()
	if err := n.compactor.Retention().AcceptFirstSettings(ctx); err != nil {
		n.log.Warn(`could not record the first retention settings, so they may wait as a change does; check "herringbone retention status" before an import`, "err", err)
	}
}

// CheckRetention returns an error unless the node of a data directory last ran with the retention settings in c.
func CheckRetention(c config.Config, dir string) error {
	settings, err := c.RetentionSettings()
	if err != nil {
		return err
	}
	recorded, err := os.ReadFile(filepath.Join(dir, retentionFile))
	switch {
	case errors.Is(err, fs.ErrNotExist):
		return errors.New("the node's retention settings are unknown, because it has not run with this version and the compact role.\n\nThis command has:\n" + settings)
	case err != nil:
		return fmt.Errorf("read the node's retention settings: %w", err)
	case string(recorded) != retentionFileHeader+settings:
		return fmt.Errorf("the retention settings differ from the node's.\n\nThe node last ran with:\n%s\nThis command has:\n%s",
			recorded[min(len(recorded), len(retentionFileHeader)):], settings)
	}
	return nil
}
