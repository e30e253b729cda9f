package forward

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"maps"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"github.com/prometheus/client_golang/prometheus"
	promconfig "github.com/prometheus/prometheus/config"

	"herringbone/internal/fsys"
	"herringbone/internal/human"
	"herringbone/internal/work"
	"herringbone/storage/series"
	"herringbone/storage/wal"
)

// FORMAT.md describes the files of a queue.
const (
	queueVersion       = "2"
	queueVersionFile   = "VERSION"
	queueDeletionsFile = "DELETIONS"
	tenantLanesDir     = "tenants"

	// maxSegmentBytes is the size at which a segment is closed. A segment is sent again in full after a restart.
	maxSegmentBytes = 16 << 20
)

// queue holds what one receiver has not acknowledged yet. Each tenant has a separate lane, so that a tenant which the
// receiver throttles does not hold up the others. A node without tenants has only the shared lane.
type queue struct {
	*endpoint
	dir       string
	maxBytes  int64
	perTenant bool
	others    OtherTenants
	shared    *lane
	bytes     atomic.Int64 // Of all lanes.
	lossLog   logLimiter
	holdLog   logLimiter
	trimming  sync.Mutex

	mu      sync.Mutex
	lanes   map[string]*lane // By directory, including the shared lane.
	newLane chan struct{}    // Wakes run.
}

func openQueue(r *promconfig.RemoteWriteConfig, o Options, m *forwardMetrics) (*queue, error) {
	to, err := newEndpoint(r, o, m)
	if err != nil {
		return nil, err
	}
	q := &queue{
		endpoint: to, dir: dirOf(o, r), maxBytes: o.MaxBytes, perTenant: o.TenantHeader != "" && !o.SingleTenant,
		others: o.OtherTenants, lanes: map[string]*lane{}, newLane: make(chan struct{}, 1),
	}
	if err := prepareQueueDir(q.dir); err != nil {
		return nil, err
	}
	q.shared = q.lane(q.dir, series.DefaultTenant)
	tenants, err := os.ReadDir(filepath.Join(q.dir, tenantLanesDir))
	if err != nil && !errors.Is(err, fs.ErrNotExist) {
		return nil, err
	}
	for _, t := range tenants {
		// Remove succeeds only for an empty lane, such as the one that a deleted tenant has left.
		if dir := filepath.Join(q.dir, tenantLanesDir, t.Name()); t.IsDir() && os.Remove(dir) != nil {
			q.lane(dir, series.Tenant(t.Name()))
		}
	}
	for _, l := range q.lanes {
		if err := l.load(); err != nil {
			return nil, err
		}
	}
	if err := q.discardSkipped(); err != nil {
		return nil, err
	}
	if q.perTenant {
		if err := q.splitSharedLane(); err != nil {
			q.log.Warn("cannot split the forwarding queue by tenant; its remaining samples are sent as they are", "err", err)
		}
	}
	if l := q.lanes[filepath.Join(q.dir, tenantLanesDir, string(series.DefaultTenant))]; l != nil && !q.perTenant {
		q.shared = l // New samples must not overtake those that were queued while multi-tenancy was on.
	}
	m.factory.LabeledGaugeFunc("queue_bytes", "Size on disk of the samples waiting to be sent to the receiver.", prometheus.Labels{"receiver": q.name}, func() float64 {
		return float64(q.bytes.Load())
	})
	m.factory.LabeledGaugeFunc("held_bytes", "Size on disk of the queued samples that are not sent, because they belong to tenants other than default and forward.all_tenants is not set.",
		prometheus.Labels{"receiver": q.name}, func() float64 { return float64(q.heldBytes()) })
	return q, nil
}

// prepareQueueDir creates the directory if needed, and checks its version. Version 1 has no version file.
func prepareQueueDir(dir string) error {
	if err := fsys.MkdirAll(fsys.OS, dir); err != nil {
		return err
	}
	name := filepath.Join(dir, queueVersionFile)
	text, err := os.ReadFile(name)
	if errors.Is(err, fs.ErrNotExist) {
		return fsys.Replace(name, []byte(queueVersion+"\n"))
	}
	if version := strings.TrimSpace(string(text)); err == nil && version != queueVersion {
		return fmt.Errorf("%s has format version %.20q, but this release supports only version %s; use a newer release or delete the directory", dir, version, queueVersion)
	}
	return err
}

// splitSharedLane moves records that were queued in format version 1, or before tenants were enabled, to their tenants'
// lanes. It runs before the queue is in use.
func (q *queue) splitSharedLane() error {
	for len(q.shared.closed) > 0 {
		byTenant := map[series.Tenant][][]byte{}
		err := q.shared.read(q.shared.closed[0], func(t series.Tenant, p payload) error {
			if q.accepts(t) {
				byTenant[t] = append(byTenant[t], encodeRecord(t, p))
			}
			return nil
		})
		if err != nil {
			return err
		}
		for t, records := range byTenant {
			if err := q.laneOf(t).add(records); err != nil {
				return err
			}
		}
		if _, err := q.shared.removeOldest(); err != nil {
			return err
		}
	}
	return nil
}

func (q *queue) laneOf(t series.Tenant) *lane {
	if !q.perTenant && t == series.DefaultTenant {
		return q.shared
	}
	return q.lane(filepath.Join(q.dir, tenantLanesDir, string(t)), t)
}

// lane returns the lane in dir, and adds an empty one if there is none.
func (q *queue) lane(dir string, t series.Tenant) *lane {
	q.mu.Lock()
	defer q.mu.Unlock()
	if q.lanes[dir] == nil {
		q.lanes[dir] = &lane{queue: q, dir: dir, tenant: t, next: 1}
		select {
		case q.newLane <- struct{}{}:
		default:
		}
	}
	return q.lanes[dir]
}

func (q *queue) allLanes() []*lane {
	q.mu.Lock()
	defer q.mu.Unlock()
	return slices.Collect(maps.Values(q.lanes))
}

// add makes records durable.
func (q *queue) add(t series.Tenant, records [][]byte) error {
	if len(records) == 0 || !q.accepts(t) {
		return nil
	}
	if !q.sends(t) {
		q.warnOfHeldTenant(t)
	}
	err := q.laneOf(t).add(records)
	if q.bytes.Load() > q.maxBytes {
		q.trim()
	}
	return err
}

// trim drops the oldest samples of the tenant with the largest backlog until the queue is within its limit.
func (q *queue) trim() {
	q.trimming.Lock()
	defer q.trimming.Unlock()
	for q.bytes.Load() > q.maxBytes {
		largest := q.shared
		for _, l := range q.allLanes() {
			if l.bytes.Load() > largest.bytes.Load() {
				largest = l
			}
		}
		largest.dropOldest()
	}
}

// lose counts bytes that will never reach the receiver.
func (q *queue) lose(bytes int64, cause string, err error) {
	q.dropped.Add(float64(bytes))
	if q.lossLog.allow() {
		q.log.Error("samples were dropped from the forwarding queue", "cause", cause, "size", human.Bytes(bytes), "err", err)
	}
}

// run sends from every lane that is not held, until ctx is done.
func (q *queue) run(ctx context.Context) {
	var wg sync.WaitGroup
	running := map[*lane]bool{}
	for ctx.Err() == nil {
		for _, l := range q.allLanes() {
			if !running[l] && q.sends(l.tenant) {
				running[l] = true
				wg.Go(func() { l.run(ctx) })
			}
		}
		select {
		case <-ctx.Done():
		case <-q.newLane:
		}
	}
	wg.Wait()
	for _, l := range q.allLanes() {
		l.mu.Lock()
		if err := l.closeSegment(); err != nil {
			q.log.Error("cannot close the forwarding queue", "err", err)
		}
		l.mu.Unlock()
	}
}

// lane is a directory of WAL segments that are sent in order. One segment accepts records until it is large or old
// enough, and is then closed, sent and removed.
type lane struct {
	queue  *queue
	dir    string
	tenant series.Tenant // The default tenant for the shared lane.
	bytes  atomic.Int64  // Changed only while mu is held.

	mu      sync.Mutex
	open    *wal.Segment // Or nil.
	opened  time.Time    // When open was created.
	written time.Time    // When a record was last added to it.
	next    uint64       // Number of the next segment.
	closed  []segment    // Oldest first.
	cancel  func()       // Stops sending closed[0]; nil if it is not being sent.
}

type segment struct {
	number  uint64
	bytes   int64
	opened  time.Time // Zero if an earlier run has left it.
	written time.Time
}

// load finds the segments that an earlier run has left.
func (l *lane) load() error {
	numbers, err := wal.List(fsys.OS, l.dir)
	if err != nil {
		return err
	}
	for _, number := range numbers {
		size, err := wal.Length(fsys.OS, l.dir, number)
		if err != nil {
			return err
		}
		info, err := os.Stat(filepath.Join(l.dir, wal.Name(number)))
		if err != nil {
			return err
		}
		l.closed, l.next = append(l.closed, segment{number: number, bytes: size, written: info.ModTime()}), number+1
	}
	l.updateSize()
	return nil
}

// updateSize requires l.mu.
func (l *lane) updateSize() {
	var n int64
	for _, s := range l.closed {
		n += s.bytes
	}
	if l.open != nil {
		n += l.open.Size()
	}
	l.queue.bytes.Add(n - l.bytes.Swap(n))
}

// add makes records durable.
func (l *lane) add(records [][]byte) error {
	l.mu.Lock()
	s, err := l.openSegment()
	l.written = time.Now()
	var end int64
	for _, r := range records {
		if err == nil {
			end, err = s.Enqueue(r)
		}
	}
	if err == nil && s.Size() >= min(maxSegmentBytes, l.queue.maxBytes/4) {
		err = l.closeSegment()
	}
	l.updateSize()
	l.mu.Unlock()
	if err != nil {
		return err
	}
	return s.Sync(end)
}

// openSegment returns the segment that accepts records. It requires l.mu.
func (l *lane) openSegment() (*wal.Segment, error) {
	if l.open != nil && l.open.Err() != nil {
		_ = l.closeSegment() // The writers have seen the error.
	}
	if l.open == nil {
		if err := fsys.MkdirAll(fsys.OS, l.dir); err != nil {
			return nil, err
		}
		s, err := wal.Create(fsys.OS, l.dir, l.next)
		if l.next++; err != nil {
			return nil, err
		}
		l.open, l.opened = s, time.Now()
	}
	return l.open, nil
}

// closeSegment makes the open segment ready to be sent. It requires l.mu.
func (l *lane) closeSegment() error {
	if l.open == nil {
		return nil
	}
	s := l.open
	l.open, l.closed = nil, append(l.closed, segment{s.Seq(), s.Size(), l.opened, l.written})
	return s.Close()
}

// removeOldest removes closed[0] and returns its size. It requires l.mu.
func (l *lane) removeOldest() (int64, error) {
	oldest := l.closed[0]
	l.closed = l.closed[1:]
	l.updateSize()
	return oldest.bytes, wal.Remove(fsys.OS, l.dir, oldest.number)
}

// dropOldest discards one segment unsent.
func (l *lane) dropOldest() {
	l.mu.Lock()
	defer l.mu.Unlock()
	if len(l.closed) == 0 {
		_ = l.closeSegment() // The writers see the error.
	}
	if len(l.closed) == 0 {
		return
	}
	if l.cancel != nil {
		l.cancel()
	}
	size, err := l.removeOldest()
	l.queue.lose(size, "the queue has reached forward.max_queue", err)
}

// run sends segments, oldest first, until ctx is done.
func (l *lane) run(ctx context.Context) {
	s := &sender{endpoint: l.queue.endpoint, crowded: func() bool { return l.bytes.Load() > l.queue.maxBytes/2 }}
	for {
		if sent, err := l.sendOldest(ctx, s); err != nil {
			l.queue.log.Error("cannot read the forwarding queue; retrying", "err", err)
		} else if sent {
			continue
		}
		if work.Sleep(ctx, l.queue.batchDeadline) != nil {
			return
		}
		l.mu.Lock()
		if len(l.closed) == 0 {
			_ = l.closeSegment() // The writers see the error.
		}
		l.mu.Unlock()
	}
}

// sendOldest sends one segment and removes it. Errors are local ones: the sender deals with those of the receiver.
func (l *lane) sendOldest(ctx context.Context, s *sender) (sent bool, err error) {
	l.mu.Lock()
	if len(l.closed) == 0 || ctx.Err() != nil {
		l.mu.Unlock()
		return false, nil
	}
	oldest := l.closed[0]
	sending, cancel := context.WithCancel(ctx)
	defer cancel()
	l.cancel = cancel
	l.mu.Unlock()

	var r forwardRequest
	s.queued = oldest.opened
	err = l.read(oldest, func(t series.Tenant, p payload) error {
		if !l.queue.sends(t) { // Only a shared lane that was not split has such records. They move to their own lane.
			return l.queue.add(t, [][]byte{encodeRecord(t, p)})
		}
		return s.add(sending, &r, t, p)
	})
	if err == nil {
		err = s.flush(sending, &r)
	}

	l.mu.Lock()
	defer l.mu.Unlock()
	l.cancel = nil
	switch {
	case ctx.Err() != nil:
		return false, nil
	case sending.Err() != nil:
		return true, nil // It has been dropped.
	case series.Exhausted(err):
		return false, err
	case err != nil:
		l.queue.lose(oldest.bytes, "a segment cannot be read", err)
	}
	_, err = l.removeOldest()
	return true, err
}

// read calls fn for each intact record of a segment, and counts the corrupt ones.
func (l *lane) read(s segment, fn func(series.Tenant, payload) error) error {
	report, err := wal.Verify(fsys.OS, l.dir, s.number, false, func(record []byte) error {
		t, p, err := decodeRecord(record)
		if err != nil {
			l.queue.lose(int64(len(record)), "a record is corrupt", err)
			return nil
		}
		return fn(t, p)
	})
	if err != nil {
		return err
	}
	for _, d := range report.Damaged {
		l.queue.lose(d.Length, "part of a segment is corrupt", d)
	}
	return nil
}
