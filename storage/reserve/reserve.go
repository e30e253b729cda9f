// Package reserve keeps some disk space in a file, so that the catalog can be written on a full disk. Nothing is deleted before the
// catalog has recorded that, so a full disk would otherwise stay full.
//
//	State      The file          Writes and flushes   Next
//	complete   has its size      run                  lent, when a catalog write or a flush lacks space
//	lent       is cut back       wait for room        complete or short, when all borrowers have ended
//	short      has all it got    wait                 complete, when space is freed; lent, when a catalog write lacks space
//
// The file takes back what a catalog write has left, even if that is not all. Weeks can pass until the next data file expires, and
// compaction or another program would use up the space meanwhile.
//
// A borrower may have lacked space elsewhere, such as in PostgreSQL or on a separate volume. So a loan stops writes only while this disk
// has no room for the whole reserve beside the space that was lent.
package reserve

import (
	"errors"
	"fmt"
	"io/fs"
	"log/slog"
	"os"
	"sync"
	"sync/atomic"
	"syscall"

	"herringbone/internal/fsys"
	"herringbone/internal/human"
	"herringbone/storage/series"
)

const (
	// maxSize holds SQLite's write-ahead log, which grows to 4 MiB, and thousands of entries of the catalog log.
	maxSize = 16 << 20
	// blockSize is the smallest amount that is worth taking back.
	blockSize = 4 << 10
)

// SizeFor returns the size of the reserve on a disk.
func SizeFor(diskBytes int64) int64 { return min(maxSize, diskBytes/16) }

// File is a reserve. It is safe for concurrent use. A nil File reserves nothing, and never makes anything wait.
type File struct {
	path string
	size int64
	log  *slog.Logger

	complete atomic.Bool // It changes only under mu.

	mu        sync.Mutex
	borrowers int
	overQuota bool // The last borrower exceeded a quota, which the free space does not show.
	warned    bool // About being short.
}

// Open returns the reserve at path. It is empty until the first call of Restore, because a node needs some space to start.
func Open(path string, size int64, log *slog.Logger) *File {
	f := &File{path: path, size: size, log: log}
	f.truncate(0)
	return f
}

// Lend calls write. If that lacks disk space, it calls it once more with the reserved space free.
func (f *File) Lend(write func() error) error {
	err := write()
	if f == nil || !series.DiskFull(err) {
		return err
	}
	return f.lendAllBut(0, err, write)
}

// LendToFlush calls flush if the reserve is complete, and otherwise returns the error of Restore. If flush lacks disk space, it calls
// it once more with most of the reserved space free. A flush repays that, because it replaces a WAL segment or removes its own files.
// The last quarter is left for its commit. If the space does not come back, the reserve is short and no further flush borrows.
func (f *File) LendToFlush(flush func() error) error {
	if err := f.Restore(); err != nil {
		return err
	}
	err := flush()
	if f == nil || !series.DiskFull(err) || f.Restore() != nil {
		return err
	}
	return f.lendAllBut(f.size/4, err, flush)
}

func (f *File) lendAllBut(keep int64, cause error, write func() error) error {
	f.mu.Lock()
	f.borrowers++
	f.overQuota = errors.Is(cause, syscall.EDQUOT)
	f.complete.Store(false)
	f.truncate(keep)
	f.mu.Unlock()
	defer func() {
		f.mu.Lock()
		defer f.mu.Unlock()
		f.borrowers--
		f.fill()
	}()
	return write()
}

// Restore completes the reserve, unless it is lent. If the disk has no room for that, the error wraps series.ErrOverload and syscall.ENOSPC.
// It does no I/O while the reserve is complete.
func (f *File) Restore() error {
	if f == nil || f.complete.Load() {
		return nil
	}
	f.mu.Lock()
	defer f.mu.Unlock()
	f.fill()
	if f.complete.Load() || f.borrowers > 0 && f.diskHasRoom() {
		return nil
	}
	return series.Errorf(series.ErrOverload, "%w: writes and flushes wait until the %s that are reserved for the catalog are free again", syscall.ENOSPC, human.Bytes(f.size))
}

// diskHasRoom reports whether the free space would hold the whole reserve, not counting what a loan has freed. The caller holds mu.
func (f *File) diskHasRoom() bool {
	free, _, err := fsys.Space(f.path)
	return !f.overQuota && err == nil && free >= 2*f.size
}

// truncate frees the reserved space beyond a size. It keeps the file, because creating one can need space too.
func (f *File) truncate(size int64) {
	info, err := os.Stat(f.path)
	if errors.Is(err, fs.ErrNotExist) || err == nil && info.Size() <= size { // Extending the file would allocate nothing.
		return
	}
	file, err := os.OpenFile(f.path, os.O_WRONLY, 0)
	if err == nil {
		err = errors.Join(file.Truncate(size), file.Sync(), file.Close()) // Some file systems reuse blocks only after a sync.
	}
	if err != nil {
		f.log.Warn("could not release the disk space that is reserved for the catalog", "err", err)
	}
}

// fill takes as much of the reserve as the disk has room for, unless it is lent. The caller holds mu.
func (f *File) fill() {
	if f.borrowers > 0 || f.complete.Load() {
		return
	}
	err := f.allocate()
	if series.DiskFull(err) {
		if !f.warned {
			f.log.Warn("the disk is full; writes and flushes wait until data expires or you add space", "reserve", human.Bytes(f.size))
		}
		f.warned = true
		return
	}
	if err != nil { // Waiting would not help, and the node works without a reserve.
		f.log.Warn("could not reserve disk space for the catalog, so data may not expire on a full disk", "err", err)
	} else if f.warned {
		f.log.Info("the disk has space again, so writes and flushes resume")
	}
	f.warned = false
	f.complete.Store(true)
}

// allocate grows the file to its size, in ever smaller steps if space is short.
func (f *File) allocate() (err error) {
	file, err := os.OpenFile(f.path, os.O_WRONLY|os.O_CREATE, 0o600)
	if err != nil {
		return err
	}
	defer func() { err = errors.Join(err, file.Close()) }()
	for step := f.size; ; {
		info, err := file.Stat()
		if err != nil || info.Size() >= f.size {
			return err
		}
		step = min(step, f.size-info.Size())
		err = fsys.Allocate(file, info.Size(), step)
		if series.DiskFull(err) && step > blockSize {
			step = max(step/2, blockSize)
		} else if err != nil {
			return fmt.Errorf("allocate %s: %w", f.path, err)
		}
	}
}
