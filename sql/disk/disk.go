// Package disk accounts for the local disk space of SQL statements, so that they leave enough for the WAL and flushes.
//
// A node has one Disk. Each statement has an Account for what it holds until it ends: its worker's space for spilling, its
// extracts, and the whole files that it has pinned in the object cache.
package disk

import (
	"fmt"
	"io"
	"math/bits"
	"slices"
	"sync"

	"golang.org/x/sys/unix"

	"herringbone/internal/fsys"
	"herringbone/internal/human"
	"herringbone/storage/bucket/cache"
	"herringbone/storage/series"
	"herringbone/storage/status"
)

// maxHeadroom caps the space that SQL leaves free, which is otherwise a tenth of the disk: the default size limit of the WAL.
// The files of a statement last for minutes, so on a large disk the WAL needs only what it can grow by in that time.
const maxHeadroom = 4 << 30

// Files of up to smallBytes leave only 1/smallHeadroomShare of the headroom free, so that small statements still run on a nearly
// full disk. That is more than the compactor requires for accepting writes.
const (
	smallBytes         = 16 << 20
	smallHeadroomShare = 4
)

// ErrNoSpace means that a statement would use the disk space that is reserved for the WAL.
var ErrNoSpace = series.Errorf(status.ErrSaturated, "not enough free disk space for the query")

// diskFullError is ErrNoSpace with sizes in bytes.
type diskFullError struct {
	lacking, headroom int64
	use               diskUse
}

func (e *diskFullError) Unwrap() error { return ErrNoSpace }

func (e *diskFullError) Error() string {
	return fmt.Sprintf("%v: SQL leaves %s free for the WAL; add space or narrow the query", ErrNoSpace, human.Bytes(e.headroom))
}

// Disk prevents SQL from using the last free space on the disk. It is safe for concurrent use.
//
// A writer claims space before it writes, and releases the claim once the file system counts the bytes as used. Concurrent
// statements therefore cannot all be promised the same free space. The claim for a download is its pin: the object cache counts
// the bytes that have yet to arrive, and only once if several statements need the same file.
type Disk struct {
	measure func() (free, total int64, err error)
	cache   Cache // nil if the files are local.
	// dedicated means that the WAL is on another file system. Nothing is left free then, because the object cache may fill this one.
	// Downloads beyond the size of the cache and unlimited writers still leave the headroom, because flushes write their files there.
	dedicated bool

	extracts  copies // Held by running statements.
	unflushed copies

	mu      sync.Mutex // Guards claimed, and is held while files are pinned.
	claimed int64
}

// Cache is the local cache of an object store. See cache.Bucket.
type Cache interface {
	CacheBytes() int64
	Has(name string) bool
	Pin(name string, size int64) (unpin func())
	Usage() cache.Usage
	Evict(bytes int64)
}

// Options configure a Disk.
type Options struct {
	Dir    string // Where statements write.
	WALDir string // If it is empty, the WAL is assumed to share the file system of Dir.
	Cache  Cache  // nil if the files are local.
	// Measure returns the free and total bytes of the file system of Dir. It defaults to statfs.
	Measure func() (free, total int64, err error)
}

// New returns a Disk on which nothing is claimed.
func New(o Options) *Disk {
	if o.Measure == nil {
		o.Measure = func() (free, total int64, err error) { return fsys.Space(o.Dir) }
	}
	return &Disk{measure: o.Measure, cache: o.Cache, dedicated: onDifferentDevices(o.Dir, o.WALDir)}
}

// onDifferentDevices reports whether two directories are known to be on different file systems.
func onDifferentDevices(a, b string) bool {
	var x, y unix.Stat_t
	return unix.Stat(a, &x) == nil && unix.Stat(b, &y) == nil && x.Dev != y.Dev
}

// space is the state of the disk, in bytes.
type space struct {
	room      int64 // What can still be claimed. It is negative if the headroom is in use.
	headroom  int64 // What must stay free.
	evictable int64 // What the object cache could add to room.
}

// diskUse describes a writer, and determines the headroom that it leaves.
type diskUse struct {
	small     bool // Its files have at most smallBytes.
	unlimited bool // Only the free space limits them.
}

// spaceLocked returns the space for a writer.
func (d *Disk) spaceLocked(use diskUse) (space, error) {
	var usage cache.Usage
	if d.cache != nil {
		usage = d.cache.Usage() // Before measuring, so that bytes that arrive in between count twice instead of not at all.
	}
	free, total, err := d.measure()
	if err != nil {
		return space{}, fmt.Errorf("measure free disk space: %w", series.Classify(err))
	}
	var headroom int64
	if !d.dedicated || usage.Overflows || use.unlimited {
		headroom = min(total/10, maxHeadroom)
	}
	if use.small {
		headroom /= smallHeadroomShare
	}
	return space{room: free - headroom - d.claimed - usage.Pending, headroom: headroom, evictable: usage.Evictable}, nil
}

// makeRoomLocked evicts unused files from the object cache until some bytes fit. It evicts nothing if that cannot be enough.
func (d *Disk) makeRoomLocked(bytes int64, use diskUse) error {
	for { // Evicting an extract that a statement is reading frees nothing, so the disk is measured again.
		s, err := d.spaceLocked(use)
		lacking := bytes - s.room
		if err != nil || lacking <= 0 {
			return err
		}
		if lacking > s.evictable {
			return &diskFullError{lacking: lacking - s.evictable, headroom: s.headroom, use: use}
		}
		d.cache.Evict(lacking)
	}
}

// claim sets aside space for bytes that are about to be written. The caller releases them.
func (d *Disk) claim(bytes int64, use diskUse) error {
	d.mu.Lock()
	defer d.mu.Unlock()
	if err := d.makeRoomLocked(bytes, use); err != nil {
		return err
	}
	d.claimed += bytes
	return nil
}

// claimSpill sets aside up to limit bytes for a worker, which does not claim space for each write. The caller releases them.
//
// A worker gets at most a quarter of the available space, so that other files and statements still fit. That is rounded down to a power of
// two, because a worker has to reopen DuckDB whenever its limit changes.
func (d *Disk) claimSpill(limit int64) (bytes int64, err error) {
	d.mu.Lock()
	defer d.mu.Unlock()
	s, err := d.spaceLocked(diskUse{})
	if err != nil || s.room < 4 {
		return 0, err
	}
	bytes = min(limit, 1<<(bits.Len64(uint64(s.room/4))-1))
	d.claimed += bytes
	return bytes, nil
}

func (d *Disk) release(bytes int64) {
	d.mu.Lock()
	defer d.mu.Unlock()
	d.claimed -= bytes
}

// maxPiece is the most that one claim for a write covers. Between a write and the release of its claim, other writers count its
// bytes twice, so a large claim would refuse files that fit.
const maxPiece = 64 << 10

// write claims space for the duration of a write, a piece at a time.
func (d *Disk) write(file io.Writer, p []byte, use diskUse) (written int, err error) {
	for piece := range slices.Chunk(p, maxPiece) {
		if err := d.claim(int64(len(piece)), use); err != nil {
			return written, err
		}
		n, err := file.Write(piece)
		d.release(int64(len(piece)))
		written += n
		if err != nil {
			return written, err
		}
	}
	return written, nil
}

// claimingWriter claims the space for each write.
type claimingWriter struct {
	disk      *Disk
	file      io.Writer
	total     int64
	unlimited bool // See diskUse.
}

func (w *claimingWriter) Write(p []byte) (int, error) {
	w.total += int64(len(p))
	n, err := w.disk.write(w.file, p, diskUse{small: w.total <= smallBytes, unlimited: w.unlimited})
	w.disk.unflushed.written.Add(int64(n))
	return n, err
}

// Writer returns a writer that claims the space for each write to a file of unflushed rows. unlimited means that only the free space limits the file.
func (d *Disk) Writer(file io.Writer, unlimited bool) io.Writer {
	return &claimingWriter{disk: d, file: file, unlimited: unlimited}
}

// WriteTemp calls write, which adds bytes to the file of a paused result, unless that would use the space that is reserved for the WAL.
func (d *Disk) WriteTemp(bytes int64, write func() error) error {
	if err := d.claim(bytes, diskUse{}); err != nil { // A result can do without the file, so it never counts as small.
		return err
	}
	defer d.release(bytes)
	return write()
}
