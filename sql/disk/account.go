package disk

import (
	"errors"
	"io"
	"sync/atomic"

	"herringbone/internal/human"
	"herringbone/storage/series"
)

// ReadLessAdvice ends the errors of statements that read too much.
const ReadLessAdvice = "narrow the time range or add label filters; they work best in the SELECT that names the table"

// Account is what one statement holds on the local disk. Pin, Unpin, ClaimSpill and Close must not run concurrently with other
// methods.
type Account struct {
	disk       *Disk
	pins       map[string]pin // By file ID.
	extracted  atomic.Int64   // The size of all extracts.
	unflushed  atomic.Int64   // The size of the files of unflushed rows that no other statement reads.
	spillBytes int64          // Claimed for the worker.
}

// Open returns an empty account. The caller closes it.
func (d *Disk) Open() *Account { return &Account{disk: d, pins: map[string]pin{}} }

// Close releases everything that the account holds.
func (a *Account) Close() {
	for _, p := range a.pins {
		p.unpin()
	}
	a.AddExtracted(-a.extracted.Load())
	a.disk.unflushed.held.Add(-a.unflushed.Swap(0))
	a.disk.release(a.spillBytes)
}

// HoldUnflushed counts a file from Disk.Writer as held, until the account is closed.
func (a *Account) HoldUnflushed(bytes int64) {
	a.unflushed.Add(bytes)
	a.disk.unflushed.held.Add(bytes)
}

// ClaimSpill sets aside up to limit bytes for the statement's worker, and returns how many it may use. It is called once.
func (a *Account) ClaimSpill(limit int64) (bytes int64, err error) {
	a.spillBytes, err = a.disk.claimSpill(limit)
	return a.spillBytes, err
}

// Extracted returns the size of the statement's extracts.
func (a *Account) Extracted() int64 { return a.extracted.Load() }

// AddExtracted changes the size of the statement's extracts, and returns the new size.
func (a *Account) AddExtracted(bytes int64) int64 {
	a.disk.extracts.held.Add(bytes)
	return a.extracted.Add(bytes)
}

// WriteExtract writes bytes that AddExtracted has counted. required means that sql.max_temp does not limit the extract.
func (a *Account) WriteExtract(file io.Writer, p []byte, required bool) (int, error) {
	n, err := a.disk.write(file, p, diskUse{small: a.extracted.Load() <= smallBytes, unlimited: required})
	a.disk.extracts.written.Add(int64(n))
	return n, err
}

// ExplainFullDisk says why a restricted statement needs disk space. The statement is at fault only if it is large and had the
// disk to itself. Otherwise a retry may succeed. It returns other errors unchanged.
func (a *Account) ExplainFullDisk(err error) (tooLarge bool, explained error) {
	full, ok := errors.AsType[*diskFullError](err)
	if !ok {
		return false, err
	}
	a.disk.mu.Lock()
	heldByOthers := a.heldByOthersLocked()
	a.disk.mu.Unlock()
	class, advice := ErrNoSpace, "add space"
	switch {
	case heldByOthers > 0:
		advice = "try again when other SQL queries have finished, add space"
	case !full.use.small:
		class = series.ErrLimit
		tooLarge = true
	}
	return tooLarge, series.Errorf(class, "not enough free disk space: a query that is restricted by label copies the rows that it reads, "+
		`and leaves %s free for the WAL and flushes: %s, query a downsampled table such as "metric@1h", or %s`,
		human.Bytes(full.headroom), advice, ReadLessAdvice)
}
