package node

import (
	"errors"
	"fmt"
	"io/fs"
	"path/filepath"

	"herringbone/adapter/config"
	"herringbone/adapter/datadir"
	"herringbone/compactor"
	"herringbone/internal/fsys"
	"herringbone/internal/human"
)

// DiskWarnings compares the configured size limit with the disk of a data directory, which need not exist yet. A new limit
// waits before it is in force, and a mistake is best corrected in that time.
func DiskWarnings(c config.Config, dataDir string) []string {
	limit := int64(c.Storage.RetentionSize)
	if limit == 0 || !c.Bucket.Directory() {
		return nil
	}
	dataDir = datadir.Absolute(dataDir)
	_, size, err := fsys.Space(dataDir)
	for dir := dataDir; errors.Is(err, fs.ErrNotExist) && dir != filepath.Dir(dir); {
		dir = filepath.Dir(dir)
		_, size, err = fsys.Space(dir)
	}
	if err != nil || limit <= size { // If the disk has failed, writes report it.
		return nil
	}
	return []string{fmt.Sprintf("storage.retention_size is %s, but the disk of the data directory %s has only %s, so the limit may not keep it from filling up",
		human.Bytes(limit), dataDir, human.Bytes(size))}
}

// compactorStatus is the response of /api/v1/status/compactor.
type compactorStatus struct {
	compactor.Status
	Warnings []string `json:"warnings,omitempty"`
}

func (n *node) compactorStatus() compactorStatus {
	s := compactorStatus{Status: n.compactor.Status()}
	if c := n.applied.Load(); c != nil {
		s.Warnings = DiskWarnings(*c, n.options.DataDir)
	}
	s.Warnings = append(s.Warnings, n.forward.Warnings()...)
	return s
}
