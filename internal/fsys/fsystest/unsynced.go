package fsystest

import (
	"herringbone/internal/fsys"
)

// Unsynced returns a file system that promises nothing about a power loss, and is quick. What
// was written survives the end of a process.
func Unsynced(fs fsys.FS) fsys.FS { return unsynced{fs} }

type unsynced struct{ fsys.FS }

type unsyncedFile struct{ fsys.File }

func (u unsynced) Create(name string) (fsys.File, error) {
	f, err := u.FS.Create(name)
	return unsyncedFile{f}, err
}

func (u unsynced) SyncDir(string) error { return nil }

func (u unsyncedFile) Datasync() error { return nil }
