package oldwal

import (
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"time"

	"herringbone/internal/fsys"
)

// Restore adds a WAL from a backup to the data directory of a node, which may be running and recovers it like its own.
// store and at identify the restore point, and download is its backup.Snapshot.DownloadWAL.
func Restore(dataDir, store string, at time.Time, download func(dir string) (version int64, err error)) (err error) {
	dir, err := os.MkdirTemp(dataDir, restoredPrefix) // The node ignores it until it is renamed.
	if err != nil {
		return err
	}
	defer func() { err = errors.Join(err, os.RemoveAll(dir)) }()
	version, err := download(dir)
	if err != nil {
		return err
	}
	mark := watermark{Format: watermarkFormat, CatalogVersion: version, LastDelete: at.UnixMilli(), Store: store}
	if err := mark.write(dir); err != nil {
		return err
	}
	// Directories are recovered in the order of their names.
	name := fmt.Sprint(restoredPrefix, earlierInfix, time.Now().UnixNano())
	return errors.Join(os.Rename(dir, filepath.Join(dataDir, name)), fsys.OS.SyncDir(dataDir))
}
