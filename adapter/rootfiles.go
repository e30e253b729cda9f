package main

import (
	"errors"
	"fmt"
	"io"
	"io/fs"
	"os"
	"path/filepath"
	"runtime"
	"slices"
	"strings"
	"syscall"

	"golang.org/x/sys/unix"

	"herringbone/internal/fsys"
)

// rootFiles is the file system of a command that root started and that has switched to another user. It writes as
// that user. It reads as root what the user cannot read, but never through a link that the user could have created.
type rootFiles struct {
	fsys.FS
	uid     int
	workDir string // The user may be unable to look it up.
}

func (r *rootFiles) absolute(name string) string {
	if filepath.IsAbs(name) {
		return name
	}
	return filepath.Join(r.workDir, name)
}

// dropRoot makes the switch to the user permanent.
func (r *rootFiles) dropRoot() error { return syscall.Setresuid(r.uid, r.uid, r.uid) }

// maxLinks is how many symbolic links Linux follows in one path.
const maxLinks = 40

// openAsRoot opens a file for reading. trusted reports that the user can neither change nor replace it.
func (r *rootFiles) openAsRoot(name string) (f *os.File, trusted bool, err error) {
	name = r.absolute(name)
	runtime.LockOSThread() // The file system user ID belongs to the thread.
	defer runtime.UnlockOSThread()
	if err := unix.Setfsuid(0); err != nil {
		return nil, false, err
	}
	defer func() { err = errors.Join(err, unix.Setfsuid(r.uid)) }()
	fd, trusted, err := r.walk(name)
	if err != nil {
		return nil, false, &fs.PathError{Op: "open", Path: name, Err: err}
	}
	return os.NewFile(uintptr(fd), name), trusted, nil
}

// walk opens an absolute path one element at a time, so that no link can be swapped in after a check.
func (r *rootFiles) walk(name string) (_ int, trusted bool, err error) {
	dir, links := unix.AT_FDCWD, 0
	defer func() {
		if err != nil {
			_ = unix.Close(dir) // Only read.
		}
	}()
	var parent, entry unix.Stat_t
	trusted = true
	for rest := pathElements(name); len(rest) > 0; {
		element := rest[0]
		rest = rest[1:]
		fd, err := unix.Openat(dir, element, unix.O_RDONLY|unix.O_NOFOLLOW|unix.O_NONBLOCK|unix.O_CLOEXEC, 0)
		if errors.Is(err, unix.ELOOP) && links < maxLinks {
			if r.canWrite(&parent) {
				return 0, false, errUntrustedLink(element)
			}
			target := make([]byte, unix.PathMax)
			n, err := unix.Readlinkat(dir, element, target)
			if err != nil {
				return 0, false, err
			}
			rest, links = append(pathElements(string(target[:n])), rest...), links+1
			continue
		}
		if err != nil {
			return 0, false, err
		}
		_ = unix.Close(dir) // Only read.
		dir = fd
		if err := unix.Fstat(fd, &entry); err != nil {
			return 0, false, err
		}
		isDir := entry.Mode&unix.S_IFMT == unix.S_IFDIR
		if r.canWrite(&parent) && !isDir && entry.Nlink > 1 {
			return 0, false, errUntrustedLink(element)
		}
		// In a sticky directory such as /tmp, users cannot replace each other's entries.
		trusted = trusted && int(entry.Uid) != r.uid && (!r.canWrite(&entry) || isDir && entry.Mode&unix.S_ISVTX != 0)
		parent = entry
	}
	return dir, trusted, nil
}

// pathElements splits a path. The first element of an absolute path is "/".
func pathElements(name string) []string {
	elements := strings.FieldsFunc(name, func(c rune) bool { return c == '/' })
	if filepath.IsAbs(name) {
		return slices.Insert(elements, 0, "/")
	}
	return elements
}

// canWrite assumes that the user is a member of every group.
func (r *rootFiles) canWrite(st *unix.Stat_t) bool { return int(st.Uid) == r.uid || st.Mode&0o022 != 0 }

func errUntrustedLink(name string) error {
	return fmt.Errorf("%s is a link in a directory that another user can write to, so root does not follow it: %w", name, fs.ErrPermission)
}

// trusts reports whether the user cannot have changed a file.
func (r *rootFiles) trusts(name string) bool {
	f, trusted, err := r.openAsRoot(name)
	return err == nil && f.Close() == nil && trusted
}

func (r *rootFiles) open(name string) (*os.File, error) {
	f, err := os.Open(name)
	if errors.Is(err, fs.ErrPermission) {
		f, _, err = r.openAsRoot(name)
	}
	return f, err
}

// Open implements fsys.FS.
func (r *rootFiles) Open(name string) (fsys.File, error) {
	f, err := r.open(name)
	if err != nil {
		return nil, err
	}
	return readOnlyFile{f}, nil
}

// Stat implements fsys.FS.
func (r *rootFiles) Stat(name string) (fsys.Stat, error) {
	if st, err := r.FS.Stat(name); !errors.Is(err, fs.ErrPermission) {
		return st, err
	}
	f, err := r.open(name)
	if err != nil {
		return fsys.Stat{}, err
	}
	defer f.Close() // Only read.
	info, err := f.Stat()
	if err != nil {
		return fsys.Stat{}, err
	}
	return fsys.Stat{Size: info.Size(), Modified: info.ModTime(), Dir: info.IsDir()}, nil
}

// ReadDir implements fsys.FS.
func (r *rootFiles) ReadDir(dir string) ([]fsys.Entry, error) {
	f, err := r.open(dir)
	if err != nil {
		return nil, err
	}
	defer f.Close() // Only read.
	// File.ReadDir would look up entries as the user on file systems that do not report their types.
	names, err := f.Readdirnames(0)
	if err != nil {
		return nil, err
	}
	slices.Sort(names)
	entries := make([]fsys.Entry, 0, len(names))
	for _, name := range names {
		st, _ := r.Stat(filepath.Join(dir, name)) // The caller gets the error if it uses the entry.
		entries = append(entries, fsys.Entry{Name: name, Dir: st.Dir})
	}
	return entries, nil
}

type readOnlyFile struct{ *os.File }

func (f readOnlyFile) Datasync() error { return f.Sync() }

func (f readOnlyFile) Size() (int64, error) {
	info, err := f.Stat()
	if err != nil {
		return 0, err
	}
	return info.Size(), nil
}

// readable returns a path at which this process can read a small file after dropRoot. If the user cannot read the
// file, that is a copy in memory, which other processes of the user cannot open. If there is no such file, it is name.
func (r *rootFiles) readable(name string) (string, error) {
	if err := unix.Access(name, unix.R_OK); !errors.Is(err, fs.ErrPermission) {
		return name, nil
	}
	f, _, err := r.openAsRoot(name)
	if errors.Is(err, fs.ErrNotExist) {
		return name, nil
	}
	if err != nil {
		return "", err
	}
	defer f.Close() // Only read.
	content, err := io.ReadAll(f)
	if err != nil {
		return "", err
	}
	fd, err := unix.MemfdCreate("credentials", unix.MFD_CLOEXEC) // It stays open until the process exits.
	if err != nil {
		return "", fmt.Errorf("copy %s into memory: %w", name, err)
	}
	copied := fmt.Sprintf("/proc/self/fd/%d", fd)
	return copied, os.WriteFile(copied, content, 0o600)
}
