package scrub

import (
	"cmp"
	"context"
	"crypto/sha256"
	"errors"
	"fmt"
	"io"
	"slices"
	"sync"
	"sync/atomic"
	"syscall"
	"time"

	"github.com/prometheus/client_golang/prometheus"
	"golang.org/x/time/rate"

	"herringbone/internal/instrument"
	"herringbone/storage/bucket"
	"herringbone/storage/catalog"
	"herringbone/storage/manifest"
	"herringbone/storage/series"
)

// This file reads the live files again and compares them with their checksums.
//
// Life story: a Walk goes over the files in the order of their IDs. One that is
// damaged or missing, or that the disk fails to read several times in a row, is put
// in quarantine: it stays live, so that queries that need what is damaged in it fail
// by its name, and no job reads it. One that is sound again is acquitted.

// Scrubber reads files again, compares them with their checksums, and keeps the
// list of those that are damaged. Its methods may be called from any goroutine.
type Scrubber struct {
	opts       Options
	catalog    Catalog
	bucket     bucket.Bucket
	metrics    *scrubMetrics
	quarantine *quarantine
	unread     *unread
	progress   atomic.Pointer[scrubProgress] // As it was last loaded or saved. nil if scheduled passes have not started.

	mu          sync.Mutex // Guards lastSuccess.
	lastSuccess time.Time
}

// New returns a Scrubber. It starts nothing.
func New(o Options) *Scrubber {
	x := &Scrubber{opts: o, catalog: o.Catalog, bucket: o.Bucket, unread: newUnread()}
	x.metrics = newScrubMetrics(o.Registerer, x.scrubOverdueSeconds)
	x.quarantine = &quarantine{catalog: o.Catalog, metrics: x.metrics}
	return x
}

// LastSuccess returns when a pass last ended without skipping a file, or the zero time.
func (x *Scrubber) LastSuccess() time.Time {
	x.mu.Lock()
	defer x.mu.Unlock()
	return x.lastSuccess
}

func (x *Scrubber) setLastSuccess(at time.Time) {
	x.mu.Lock()
	defer x.mu.Unlock()
	x.lastSuccess = at.UTC()
}

// Quarantined reads the IDs of the files that are set aside.
func (x *Scrubber) Quarantined(ctx context.Context) (map[string]bool, error) {
	return x.quarantine.ids(ctx)
}

// LastQuarantined is the list of files that are set aside, as it was read last. It
// is shared: do not modify it.
func (x *Scrubber) LastQuarantined() []catalog.Quarantined { return x.quarantine.last() }

// WasRead notes that a file could be read: earlier failures do not count any more.
func (x *Scrubber) WasRead(id string) { x.unread.succeeded(id) }

// One reads the next file and reports whether there was one. The error names damage that was not known before, or says why the
// file could not be read. The next call goes on with the file after it, unless the error is transient.
func (x *Scrubber) One(ctx context.Context, s *Walk) (bool, error) {
	f := s.next(x.catalog.Snapshot())
	if f == nil {
		return false, nil
	}
	v, err := s.Read(ctx, x.bucket, f)
	err = ofObjectAlone(ctx, x.bucket, err)
	x.metrics.scrubBytes.Add(float64(v.bytes))
	readFailed := err != nil
	switch {
	case errors.Is(err, syscall.EIO):
		err = x.Unreadable(ctx, f, err)
	case err == nil:
		x.unread.succeeded(f.ID)
		err = x.Pass(ctx, f, v)
	}
	if !transient(ctx, err) {
		s.after = f.ID
		x.metrics.scrubbed(f)
		if readFailed {
			s.skipped++
		}
	}
	return true, err
}

// transient reports whether an error says nothing about the file, such as a shutdown or an outage of the bucket. Skipping files
// after such errors would complete a pass that has not read them.
func transient(ctx context.Context, err error) bool {
	if err == nil || errors.Is(err, syscall.EIO) {
		return false
	}
	return ctx.Err() != nil || series.Exhausted(err) || errors.Is(err, series.ErrOverload)
}

// absentObject is a name that no object has.
const absentObject = "availability-probe"

// ofObjectAlone turns the error of a read into one that is not transient if the bucket responds to another request. An object
// store reports an object that is archived, or whose key is lost, like an outage, and waiting for it would hold up all later files.
func ofObjectAlone(ctx context.Context, b bucket.Bucket, err error) error {
	if !errors.Is(err, series.ErrOverload) || series.Exhausted(err) {
		return err
	}
	o, probeErr := b.Open(ctx, absentObject)
	if probeErr == nil {
		_ = o.Close()
	} else if !errors.Is(probeErr, bucket.ErrNotFound) {
		return err
	}
	return errors.New(err.Error())
}

// IsOutage reports whether the error of a read from b says nothing about the object, so that other reads would fail too.
func IsOutage(ctx context.Context, b bucket.Bucket, err error) bool {
	return transient(ctx, ofObjectAlone(ctx, b, err))
}

// Pass acts on what reading a file told.
func (x *Scrubber) Pass(ctx context.Context, f *manifest.File, v Verdict) error {
	known, err := x.quarantine.has(ctx, f.ID)
	if err != nil {
		return err
	}
	switch {
	case v.What == "" && known:
		err = x.quarantine.acquit(ctx, f)
	case v.What != "" && !known:
		err = x.SetAside(ctx, f, v.What)
	}
	if err != nil {
		return fmt.Errorf("scrub %s: %w", f.Name, err)
	}
	return nil
}

// Damaged acts on damage that a job met in f. What is stored is read again, because an
// object store's answer may be damaged on its way. If it is sound, the file is set aside
// only when jobs find the same damage several times in a row.
func (x *Scrubber) Damaged(ctx context.Context, f *manifest.File, damage error) error {
	v, err := NewWalk(0).Read(ctx, x.bucket, f)
	if err != nil || v.What == "" && !x.unread.failed(f.ID, damage.Error()) {
		return errors.Join(damage, err)
	}
	return x.SetAside(ctx, f, damage.Error())
}

// SetAside puts a damaged file in quarantine, and returns an error that says so. It
// does nothing if the file is no longer live: its object may have been deleted
// rightly.
func (x *Scrubber) SetAside(ctx context.Context, f *manifest.File, what string) error {
	if err := x.catalog.Refresh(ctx); err != nil {
		return err
	}
	if !isLive(x.catalog.Snapshot(), f) {
		return nil
	}
	if err := x.quarantine.add(ctx, f, what); err != nil {
		return err
	}
	return fmt.Errorf("file %s is corrupt: %s; the file is quarantined, and queries that need it will fail", f.Name, what)
}

func isLive(s *manifest.Snapshot, f *manifest.File) bool {
	for _, g := range s.Files(f.Tenant, f.Kind, f.MinT, f.MaxT) {
		if g.ID == f.ID {
			return true
		}
	}
	return false
}

// Unreadable acts on an error of the disk while f was read, and returns what
// people should know. The scrub acquits the file when it can be read again.
func (x *Scrubber) Unreadable(ctx context.Context, f *manifest.File, err error) error {
	known, asked := x.quarantine.has(ctx, f.ID)
	if asked != nil || known || !x.unread.failed(f.ID, "") {
		return err
	}
	return x.SetAside(ctx, f, fmt.Sprintf("%d consecutive disk reads failed: %v", readsTried, err))
}

// CountError counts trouble of the scrub.
func (x *Scrubber) CountError() { x.metrics.scrubErrors.Inc() }

// scrubChunk is how many bytes are read at a time.
const scrubChunk = 256 << 10

// Walk walks over the live files in the order of their IDs and reads each whole.
// It is for one goroutine at a time.
type Walk struct {
	limit *rate.Limiter // nil: none.
	chunk []byte

	after     string // ID of the file that was read last; "" before the first.
	skipped   int    // The number of files up to there that could not be read.
	rechecked bool   // The quarantined files have been read since the node started.
}

// NewWalk makes a walk that reads at most so many bytes a second; 0: as fast as
// it goes.
func NewWalk(bytesPerSecond int64) *Walk {
	s := &Walk{chunk: make([]byte, scrubChunk)}
	if bytesPerSecond > 0 {
		s.limit = rate.NewLimiter(rate.Limit(bytesPerSecond), scrubChunk)
	}
	return s
}

// next is the live file after the one that was read last, or nil at the end of
// the walk. Files that come during a walk may be part of it or not.
func (s *Walk) next(snapshot *manifest.Snapshot) *manifest.File {
	var next *manifest.File
	for f := range snapshot.All() {
		if f.ID > s.after && (next == nil || f.ID < next.ID) {
			next = f
		}
	}
	return next
}

// Verdict is what reading one file told.
type Verdict struct {
	What  string // Damage, for people; "" is none.
	bytes int64  // Read.
}

// Read compares an object with what the catalog says of it. The error says why it
// could not be read.
func (s *Walk) Read(ctx context.Context, b bucket.Bucket, f *manifest.File) (v Verdict, err error) {
	o, err := b.Open(ctx, f.Name)
	switch {
	case errors.Is(err, bucket.ErrNotFound):
		return Verdict{What: "the object is missing"}, nil
	case err != nil:
		return Verdict{}, fmt.Errorf("scrub %s: %w", f.Name, err)
	}
	defer func() { err = errors.Join(err, o.Close()) }()
	if o.Size() != f.Size {
		return Verdict{What: fmt.Sprintf("size is %d bytes, but the catalog records %d", o.Size(), f.Size)}, nil
	}
	sum, err := s.sum(ctx, o, f, &v)
	if err != nil || sum == f.SHA256 {
		return v, err
	}
	// An object store's answer may be damaged on its way: what is stored is the same twice.
	second, err := b.Open(ctx, f.Name) // o may keep what it has downloaded.
	if err != nil {
		return v, fmt.Errorf("scrub %s: %w", f.Name, err)
	}
	defer func() { err = errors.Join(err, second.Close()) }()
	again, err := s.sum(ctx, second, f, &v)
	switch {
	case err != nil || again == f.SHA256:
	case again != sum:
		err = series.Errorf(series.ErrOverload, "scrub %s: two reads returned different data", f.Name)
	default:
		v.What = "SHA-256 does not match the catalog"
	}
	return v, err
}

// sum reads an object whole and counts its bytes in v.
func (s *Walk) sum(ctx context.Context, o bucket.Object, f *manifest.File, v *Verdict) (sum [sha256.Size]byte, err error) {
	h := sha256.New()
	r := io.NewSectionReader(o, 0, f.Size)
	for at := int64(0); at < f.Size; {
		chunk := s.chunk[:min(int64(len(s.chunk)), f.Size-at)]
		if err := s.wait(ctx, len(chunk)); err != nil {
			return sum, fmt.Errorf("scrub %s: %w", f.Name, err)
		}
		if _, err := io.ReadFull(r, chunk); err != nil {
			return sum, fmt.Errorf("scrub %s at byte %d: %w", f.Name, at, err)
		}
		h.Write(chunk)
		at += int64(len(chunk))
		v.bytes += int64(len(chunk))
	}
	return [sha256.Size]byte(h.Sum(nil)), nil
}

func (s *Walk) wait(ctx context.Context, n int) error {
	if s.limit == nil {
		return ctx.Err()
	}
	return s.limit.WaitN(ctx, n)
}

// quarantine is the catalog's list of damaged files, as metrics show it.
type quarantine struct {
	catalog Catalog
	metrics *scrubMetrics

	mu   sync.Mutex // Guards list.
	list []catalog.Quarantined
}

// last is the list as it was read last. It is shared: do not modify it.
func (q *quarantine) last() []catalog.Quarantined {
	q.mu.Lock()
	defer q.mu.Unlock()
	return q.list
}

// ids reads the list.
func (q *quarantine) ids(ctx context.Context) (map[string]bool, error) {
	list, err := q.catalog.Quarantined(ctx)
	if err != nil {
		return nil, err
	}
	q.mu.Lock()
	q.list = list
	q.metrics.showQuarantined(list)
	q.mu.Unlock()
	ids := make(map[string]bool, len(list))
	for _, e := range list {
		ids[e.ID] = true
	}
	return ids, nil
}

func (q *quarantine) has(ctx context.Context, id string) (bool, error) {
	ids, err := q.ids(ctx)
	return ids[id], err
}

func (q *quarantine) add(ctx context.Context, f *manifest.File, what string) error {
	if err := q.catalog.Quarantine(ctx, f.ID, what); err != nil {
		return err
	}
	_, err := q.ids(ctx)
	return err
}

func (q *quarantine) acquit(ctx context.Context, f *manifest.File) error {
	if err := q.catalog.Acquit(ctx, f.ID); err != nil {
		return err
	}
	_, err := q.ids(ctx)
	return err
}

// readsTried is how often in a row reading a file may fail before the file is set
// aside like a damaged one. A single failure may come from a cable; a lost sector
// fails for ever, and with it every job that has the file.
const readsTried = 3

// unread counts, for files that the disk could not read, how often in a row.
type unread struct {
	mu    sync.Mutex // Guards times.
	times map[string]failures
}

// failures are consecutive failed reads with the same cause.
type failures struct {
	cause string
	count int
}

func newUnread() *unread { return &unread{times: map[string]failures{}} }

// failed counts a failure and reports whether these are enough now; then it
// begins anew.
func (u *unread) failed(id, cause string) bool {
	u.mu.Lock()
	defer u.mu.Unlock()
	now := failures{cause, 1}
	if before := u.times[id]; before.cause == cause {
		now.count += before.count
	}
	if u.times[id] = now; now.count < readsTried {
		return false
	}
	delete(u.times, id)
	return true
}

func (u *unread) succeeded(id string) {
	u.mu.Lock()
	defer u.mu.Unlock()
	delete(u.times, id)
}

// maxNames bounds the label values that name damaged files.
const maxNames = 20

type scrubMetrics struct {
	quarantined *prometheus.GaugeVec
	damaged     prometheus.Gauge

	scrubFiles  prometheus.Counter
	scrubBytes  prometheus.Counter
	scrubErrors prometheus.Counter
	scrubLeft   prometheus.Gauge
	skipped     prometheus.Gauge
}

func newScrubMetrics(reg prometheus.Registerer, overdue func() float64) *scrubMetrics {
	f := instrument.New(reg, "herringbone_compactor_")
	f.GaugeFunc("scrub_overdue_seconds", "Time by which the current scrub pass is overdue, or 0. A pass should be complete one scrub.interval after it was due to begin.", overdue)
	return &scrubMetrics{
		damaged:     f.Gauge("quarantined_files", "Number of live files known to be corrupt or missing."),
		quarantined: f.GaugeVec("quarantined_file", "Set to 1 for each live file known to be corrupt or missing, limited to the first 20 by name.", "file"),
		scrubFiles:  f.Counter("scrubbed_files_total", "Total number of files read by the scrubber."),
		scrubBytes:  f.Counter("scrubbed_bytes_total", "Total bytes read by the scrubber."),
		scrubErrors: f.Counter("scrub_errors_total", "Total number of files that the scrubber newly found to be corrupt or unreadable."),
		scrubLeft:   f.Gauge("scrub_left_bytes", "Bytes remaining in the current scrub pass."),
		skipped:     f.Gauge("scrub_skipped_files", "Number of files that the latest scrub pass could not read."),
	}
}

// showQuarantined names some of the damaged files and counts all. It is for one
// goroutine at a time.
func (m *scrubMetrics) showQuarantined(list []catalog.Quarantined) {
	m.damaged.Set(float64(len(list)))
	m.quarantined.Reset()
	for _, e := range firstByName(list, maxNames) {
		m.quarantined.WithLabelValues(e.Name).Set(1)
	}
}

func (m *scrubMetrics) scrubBegan(s *manifest.Snapshot, after string) {
	var bytes int64
	for f := range s.All() {
		if f.ID > after {
			bytes += f.Size
		}
	}
	m.scrubLeft.Set(float64(bytes))
}

func (m *scrubMetrics) scrubbed(f *manifest.File) {
	m.scrubFiles.Inc()
	m.scrubLeft.Sub(float64(f.Size))
}

// firstByName returns up to n of the list, in the order of their objects' names.
func firstByName(list []catalog.Quarantined, n int) []catalog.Quarantined {
	sorted := slices.SortedFunc(slices.Values(list), func(a, b catalog.Quarantined) int { return cmp.Compare(a.Name, b.Name) })
	return sorted[:min(len(sorted), n)]
}
