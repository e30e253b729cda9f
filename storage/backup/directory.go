package backup

import (
	"errors"
	"io/fs"
	"os"
	"path/filepath"
	"syscall"

	"herringbone/storage/series"
)

// CheckUser returns an error if another user wrote the backup in a directory. Files are private to the
// user who creates them, so that user's backups would fail from then on.
func CheckUser(dir string) error {
	existing, err := os.Stat(filepath.Join(dir, directory))
	if errors.Is(err, fs.ErrNotExist) {
		return nil
	}
	if err != nil || userOf(existing) == os.Geteuid() {
		return err
	}
	// Network file systems may map users, so what counts is who owns a new file.
	if probe, err := os.CreateTemp(filepath.Join(dir, ".tmp"), "user"); err == nil {
		created, err := probe.Stat()
		if err := errors.Join(err, probe.Close(), os.Remove(probe.Name())); err != nil || userOf(created) == userOf(existing) {
			return err
		}
	}
	return series.Errorf(series.ErrInvalid, "the backup in %s belongs to the user with ID %d, who could not read the files of this backup: "+
		"run the command as that user, or use another directory", dir, userOf(existing))
}

func userOf(info fs.FileInfo) int {
	if st, ok := info.Sys().(*syscall.Stat_t); ok {
		return int(st.Uid)
	}
	return os.Geteuid()
}
