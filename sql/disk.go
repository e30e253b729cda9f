package sql

import (
	"fmt"
	"io"
	"math/bits"
	"sync"

	"golang.org/x/sys/unix"

	"herringbone/internal/human"
	"herringbone/storage/series"
)

// maxHeadroom caps the space that SQL leaves free, which is otherwise a tenth of the disk: the default size limit of the WAL.
// The files of a statement last for minutes, so on a large disk the WAL needs only what it can grow by in that time.
const maxHeadroom = 4 << 30

// errNoDiskSpace means that a statement would use the disk space that is reserved for the WAL.
var errNoDiskSpace = series.Errorf(series.ErrOverload, "not enough free disk space for the query")

// disk prevents SQL from using the last free space on the disk. It is safe for concurrent use.
//
// A writer claims space before it writes, and releases the claim once the file system counts the bytes as used. Concurrent
// statements therefore cannot all be promised the same free space.
type disk struct {
	measure func() (free, total int64, err error)
	// dedicated means that the WAL is on another file system. Nothing is left free then, because the object cache may fill this one.
	dedicated bool

	mu      sync.Mutex // Guards claimed.
	claimed int64
}

// spaceOf returns a function that measures the file system of a directory.
func spaceOf(dir string) func() (free, total int64, err error) {
	return func() (free, total int64, err error) {
		var fs unix.Statfs_t
		err = unix.Statfs(dir, &fs)
		return int64(fs.Bavail) * fs.Bsize, int64(fs.Blocks) * fs.Bsize, err
	}
}

// onDifferentDevices reports whether two directories are known to be on different file systems.
func onDifferentDevices(a, b string) bool {
	var x, y unix.Stat_t
	return unix.Stat(a, &x) == nil && unix.Stat(b, &y) == nil && x.Dev != y.Dev
}

// roomLocked returns the bytes that can still be claimed, and those that must stay free.
func (d *disk) roomLocked() (room, headroom int64, err error) {
	free, total, err := d.measure()
	if err != nil {
		return 0, 0, fmt.Errorf("measure free disk space: %w", series.Classify(err))
	}
	if !d.dedicated {
		headroom = min(total/10, maxHeadroom)
	}
	return max(0, free-headroom-d.claimed), headroom, nil
}

// claim sets aside space for bytes that are about to be written. The caller releases them.
func (d *disk) claim(bytes int64) error {
	d.mu.Lock()
	defer d.mu.Unlock()
	room, headroom, err := d.roomLocked()
	if err != nil {
		return err
	}
	if bytes > room {
		return fmt.Errorf("%w: SQL leaves %s free for the WAL; add space or narrow the query", errNoDiskSpace, human.Bytes(headroom))
	}
	d.claimed += bytes
	return nil
}

// claimSpill sets aside up to limit bytes for a worker, which does not claim space for each write. The caller releases them.
//
// A worker gets at most a quarter of the available space, so that other files and statements still fit. That is rounded down to a power of
// two, because a worker has to reopen DuckDB whenever its limit changes.
func (d *disk) claimSpill(limit int64) (bytes int64, err error) {
	d.mu.Lock()
	defer d.mu.Unlock()
	room, _, err := d.roomLocked()
	if err != nil || room < 4 {
		return 0, err
	}
	bytes = min(limit, 1<<(bits.Len64(uint64(room/4))-1))
	d.claimed += bytes
	return bytes, nil
}

func (d *disk) release(bytes int64) {
	d.mu.Lock()
	defer d.mu.Unlock()
	d.claimed -= bytes
}

// claimingWriter claims the space for each write.
type claimingWriter struct {
	disk *disk
	file io.Writer
}

func (w claimingWriter) Write(p []byte) (int, error) {
	if err := w.disk.claim(int64(len(p))); err != nil {
		return 0, err
	}
	defer w.disk.release(int64(len(p)))
	return w.file.Write(p)
}

// WriteTemp calls write, which adds bytes to a TempFile, unless that would use the space that is reserved for the WAL.
func (e *Engine) WriteTemp(bytes int64, write func() error) error {
	if err := e.disk.claim(bytes); err != nil {
		return err
	}
	defer e.disk.release(bytes)
	return write()
}
