package fsys

import (
	"cmp"

	"golang.org/x/sys/unix"
)

// Space returns the bytes that an unprivileged process can still use on the file system of a path, and its size.
func Space(path string) (free, total int64, err error) {
	var disk unix.Statfs_t
	if err := unix.Statfs(path, &disk); err != nil {
		return 0, 0, err
	}
	free, total = spaceOf(disk)
	return free, total, nil
}

// spaceOf counts blocks in Frsize, as df does. Bsize is only the preferred size of a transfer, which is 256 times as large on virtiofs.
func spaceOf(disk unix.Statfs_t) (free, total int64) {
	unit := cmp.Or(disk.Frsize, disk.Bsize)
	return int64(disk.Bavail) * unit, int64(disk.Blocks) * unit
}
