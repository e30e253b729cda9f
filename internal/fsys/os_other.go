//go:build !linux

package fsys

import (
	"os"
)

func datasync(f *os.File) error { return f.Sync() }

// Allocate extends a file by disk space that it then owns. After an error, it may have grown by a part of that.
func Allocate(f *os.File, offset, length int64) error { return writeZeros(f, offset, length) }

func renameNoReplace(from, to string) error { return linkRename(from, to) }
