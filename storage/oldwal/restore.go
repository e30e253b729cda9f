package oldwal

import (
	"encoding/json"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"time"

	"herringbone/internal/fsys"
)

// restoredPrefix begins the names of the old WALs that come from a backup.
const restoredPrefix = "restored"

// Restore adds an old WAL to the data directory of a node, which may be running and recovers it like its own (earlier.go).
// download is backup.Snapshot.DownloadWAL for the restore point that a store made at a time.
func Restore(dataDir string, store string, at time.Time, download func(dir string) (version int64, err error)) (err error) {
	dir, err := os.MkdirTemp(dataDir, restoredPrefix)
	if err != nil {
		return err
	}
	defer func() { err = errors.Join(err, os.RemoveAll(dir)) }()
	c := checkpoint{Format: checkpointFormat, LastDelete: at.UnixMilli(), Store: store}
	if c.CatalogVersion, err = download(dir); err != nil {
		return err
	}
	text, err := json.Marshal(c)
	if err == nil {
		err = fsys.Replace(filepath.Join(dir, checkpointName), text)
	}
	if err != nil {
		return err
	}
	// Directories are recovered in the order of their names.
	name := fmt.Sprint(restoredPrefix, earlierSuffix, time.Now().UnixNano())
	return errors.Join(os.Rename(dir, filepath.Join(dataDir, name)), fsys.OS.SyncDir(dataDir))
}
