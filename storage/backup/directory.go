package backup

import (
	"encoding/json"
	"errors"
	"io/fs"
	"os"
	"path/filepath"
	"syscall"

	"golang.org/x/sys/unix"

	"herringbone/internal/fsys"
	"herringbone/storage/series"
)

// CheckUser returns an error if another user wrote the backup in a directory, or if root is about to start
// one in another user's directory. Files are private to the user who creates them, so that user's backups
// would fail from then on.
func CheckUser(dir string) error {
	owned, scratch := dir, filepath.Join(dir, ".tmp")
	existing, err := os.Stat(filepath.Join(dir, directory))
	for next := dir; errors.Is(err, fs.ErrNotExist); next = filepath.Dir(next) {
		if os.Geteuid() != 0 {
			return nil
		}
		owned, scratch = next, next
		if existing, err = os.Stat(next); next == filepath.Dir(next) {
			break
		}
	}
	if err != nil || userOf(existing) == os.Geteuid() {
		return err
	}
	// Network file systems may map users, so what counts is who owns a new file.
	if probe, err := os.CreateTemp(scratch, "user"); err == nil {
		created, err := probe.Stat()
		if err := errors.Join(err, probe.Close(), os.Remove(probe.Name())); err != nil || userOf(created) == userOf(existing) {
			return err
		}
	}
	return series.Errorf(series.ErrInvalid, "%s belongs to the user with ID %d, who could not read the files of this backup: "+
		"run the command as that user, or use another directory", owned, userOf(existing))
}

// CheckWritable returns the first reason why this process's user could not continue a backup in dir, or create one there.
// It changes nothing.
func CheckWritable(dir string) error {
	_, err := os.Stat(dir)
	if errors.Is(err, fs.ErrNotExist) {
		for errors.Is(err, fs.ErrNotExist) && dir != filepath.Dir(dir) {
			dir = filepath.Dir(dir)
			_, err = os.Stat(dir)
		}
		return checkAccess(dir, unix.W_OK|unix.X_OK)
	}
	return filepath.WalkDir(dir+"/", func(name string, entry fs.DirEntry, err error) error { // The slash follows a link.
		switch {
		case err != nil:
		case entry.IsDir():
			err = checkAccess(name, unix.R_OK|unix.W_OK|unix.X_OK)
		default: // Objects are replaced, never changed.
			err = checkAccess(name, unix.R_OK)
		}
		if errors.Is(err, fs.ErrNotExist) { // A running backup has removed it.
			return nil
		}
		return err
	})
}

func checkAccess(name string, mode uint32) error {
	if err := unix.Access(name, mode); err != nil {
		return &fs.PathError{Op: "access", Path: filepath.Clean(name), Err: err}
	}
	return nil
}

func userOf(info fs.FileInfo) int {
	if st, ok := info.Sys().(*syscall.Stat_t); ok {
		return int(st.Uid)
	}
	return os.Geteuid()
}

// memo is what a node remembers of its backup directory; see Location.Memo.
type memo struct {
	Path       string `json:"path"`
	MountPoint bool   `json:"mount_point"` // Such a directory still exists when its disk is missing.
}

// readMemo returns the zero value unless the file is about dir.
func readMemo(file, dir string) (m memo) {
	text, err := os.ReadFile(file)
	if err != nil || json.Unmarshal(text, &m) != nil || m.Path != filepath.Clean(dir) {
		return memo{}
	}
	return m
}

func (m memo) update(file, dir string) error {
	now := memo{Path: filepath.Clean(dir), MountPoint: isMountPoint(dir)}
	if file == "" || now == m {
		return nil
	}
	text, err := json.Marshal(now)
	if err != nil {
		return err
	}
	return fsys.Replace(file, text)
}

func isMountPoint(dir string) bool {
	var self, parent syscall.Stat_t
	return syscall.Stat(dir, &self) == nil && syscall.Stat(dir+"/..", &parent) == nil && self.Dev != parent.Dev
}
