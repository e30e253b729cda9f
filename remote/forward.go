package remote

import (
	"cmp"
	"context"
	"encoding/binary"
	"errors"
	"fmt"
	"io/fs"
	"log/slog"
	"net/url"
	"os"
	"path/filepath"
	"slices"
	"sync"
	"time"

	"github.com/golang/snappy"
	remoteapi "github.com/prometheus/client_golang/exp/api/remote"
	"github.com/prometheus/client_golang/prometheus"
	"github.com/prometheus/common/model"
	promconfig "github.com/prometheus/prometheus/config"
	"golang.org/x/sync/errgroup"

	"herringbone/storage/fsys"
	"herringbone/storage/instrument"
	"herringbone/storage/series"
	"herringbone/storage/wal"
)

// ForwardOptions are for OpenForwarder.
type ForwardOptions struct {
	// Receivers are what Prometheus has in its section remote_write.
	Receivers []*promconfig.RemoteWriteConfig
	// Dir has a directory for each queue. It is made if there is none.
	Dir string
	// MaxBytes bounds each queue on disk. Beyond it the oldest samples are dropped.
	MaxBytes int64
	// TenantHeader names a request's tenant to the receivers; "" for none.
	TenantHeader string
	Registerer   prometheus.Registerer
	Logger       *slog.Logger
}

// Forwarder sends what it is given to other receivers of remote-write, each from a queue on disk, at least once and in
// order. Its methods may be called from any goroutine.
type Forwarder struct {
	queues     []*queue
	relabelled []*Pipeline // In front of each queue.
}

// OpenForwarder opens the queues for receivers that CheckReceivers has found to be right.
func OpenForwarder(o ForwardOptions) (*Forwarder, error) {
	f := &Forwarder{}
	if err := warnOfOthers(o); err != nil || len(o.Receivers) == 0 {
		return f, err
	}
	m := newForwardMetrics(o.Registerer)
	for _, r := range o.Receivers {
		q, err := openQueue(r, o, m)
		if err != nil {
			return nil, fmt.Errorf("open queue for receiver %s: %w", nameOf(r), err)
		}
		p := NewPipeline(PipelineOptions{Store: q})
		if err := p.Configure(PipelineSettings{RelabelRules: q.rules, RelabelCacheBytes: 16 << 20}); err != nil {
			return nil, err
		}
		f.queues, f.relabelled = append(f.queues, q), append(f.relabelled, p)
	}
	return f, nil
}

// nameOf is the name of a receiver in metrics, in the log, and on disk.
func nameOf(r *promconfig.RemoteWriteConfig) string { return cmp.Or(r.Name, r.URL.Host) }

// CheckReceivers reports the first of a section remote_write that cannot be one. Errors wrap series.ErrInvalid.
func CheckReceivers(list []*promconfig.RemoteWriteConfig) error {
	var names []string
	for i, r := range list {
		err := errors.New("is empty")
		if r != nil {
			err = r.Validate(model.UTF8Validation)
		}
		switch {
		case err != nil:
		case r.ProtobufMessage != remoteapi.WriteV1MessageType:
			err = fmt.Errorf("protobuf_message must be %s", remoteapi.WriteV1MessageType)
		case slices.Contains(names, nameOf(r)):
			err = fmt.Errorf("another receiver is called %s as well: give each a name", nameOf(r))
		}
		if err != nil {
			return series.Errorf(series.ErrInvalid, "remote_write[%d]: %w", i, err)
		}
		names = append(names, nameOf(r))
	}
	return nil
}

const queueSuffix = ".queue"

// warnOfOthers says which queues have no receiver any more.
func warnOfOthers(o ForwardOptions) error {
	dirs, err := filepath.Glob(filepath.Join(o.Dir, "*"+queueSuffix))
	for _, dir := range dirs {
		if !slices.ContainsFunc(o.Receivers, func(r *promconfig.RemoteWriteConfig) bool { return dir == dirOf(o, r) }) {
			o.Logger.Warn("samples wait for a receiver that the section forward does not have any more; if it does not come back, delete the directory", "dir", dir)
		}
	}
	return err
}

func dirOf(o ForwardOptions, r *promconfig.RemoteWriteConfig) string {
	return filepath.Join(o.Dir, url.PathEscape(nameOf(r))+queueSuffix)
}

// Forward adds a batch that has been stored to all queues. What is in them comes back after a crash.
func (f *Forwarder) Forward(t series.Tenant, b *series.Batch) {
	for _, p := range f.relabelled {
		_, _ = p.Append(context.Background(), t, b) // A queue counts what it loses; the samples are stored here all the same.
	}
}

// Run sends until ctx ends. What is left then is sent after the next start.
func (f *Forwarder) Run(ctx context.Context) error {
	var g errgroup.Group
	for _, q := range f.queues {
		g.Go(func() error { return q.run(ctx) })
	}
	return g.Wait()
}

const (
	// mostOfFile is the size at which a file of a queue ends. Its samples are sent again after a crash.
	mostOfFile = 16 << 20
	// mostOfRequest bounds what is sent at once, before compression, unless one write was larger.
	mostOfRequest = 4 << 20
)

// queue is one receiver and what it has not got yet: segments as those of the write-ahead log. One takes records until
// it is large or old enough, and is sent then. A record is a tenant, a number of samples, and a request of
// remote-write 1.0, compressed by snappy; requests in a row, decompressed, are one request.
type queue struct {
	*receiver
	dir      string
	maxBytes int64
	losses   complaints

	mu      sync.Mutex   // Guards what follows.
	taking  *wal.Segment // Takes records; nil: there are none that are not in waiting.
	next    uint64       // Number of the next segment.
	waiting []waiting    // Oldest first.
	stop    func()       // Ends the sending of the oldest; nil: it is not being sent.
}

type waiting struct {
	number uint64
	bytes  int64
}

func openQueue(r *promconfig.RemoteWriteConfig, o ForwardOptions, m *forwardMetrics) (*queue, error) {
	to, err := newReceiver(r, o.TenantHeader, m, o.Logger)
	if err != nil {
		return nil, err
	}
	q := &queue{receiver: to, dir: dirOf(o, r), maxBytes: o.MaxBytes, next: 1}
	if err := os.MkdirAll(q.dir, 0o700); err != nil {
		return nil, err
	}
	numbers, err := wal.List(fsys.OS, q.dir)
	if err != nil {
		return nil, err
	}
	for _, number := range numbers {
		size, err := wal.Length(fsys.OS, q.dir, number)
		if err != nil {
			return nil, err
		}
		q.waiting, q.next = append(q.waiting, waiting{number, size}), number+1
	}
	for _, c := range []*prometheus.CounterVec{m.sent, m.refused, m.dropped} {
		c.WithLabelValues(q.name) // From 0 on, so that the first ones show as growth.
	}
	m.factory.LabeledGaugeFunc("queue_bytes", "Size on disk of what a receiver has not got yet.", prometheus.Labels{"receiver": q.name}, func() float64 {
		q.mu.Lock()
		defer q.mu.Unlock()
		return float64(q.size())
	})
	return q, nil
}

// size is for those that hold q.mu.
func (q *queue) size() (n int64) {
	for _, w := range q.waiting {
		n += w.bytes
	}
	if q.taking != nil {
		n += q.taking.Size()
	}
	return n
}

// Append implements series.Sink. It returns no error: what cannot be queued is counted.
func (q *queue) Append(_ context.Context, t series.Tenant, b *series.Batch) (series.Written, error) {
	var records [][]byte
	for part := range b.Parts(q.perRequest) {
		if body := q.appendSeries(nil, part); len(body) > 0 {
			records = append(records, appendRecord(nil, t, len(part.Samples)+len(part.Histograms), body))
		}
	}
	if body := q.told.append(nil, t, b.Metadata, q.metadataEvery); len(body) > 0 {
		records = append(records, appendRecord(nil, t, 0, body))
	}
	if err := q.add(records); err != nil {
		size := 0
		for _, r := range records {
			size += len(r)
		}
		q.lose(int64(size), "cannot be written to the queue", err)
	}
	return series.Written{}, nil
}

// add makes records durable.
func (q *queue) add(records [][]byte) error {
	if len(records) == 0 {
		return nil
	}
	q.mu.Lock()
	segment, err := q.segment()
	var end int64
	for _, r := range records {
		if err == nil {
			end, err = segment.Enqueue(r)
		}
	}
	if err == nil && segment.Size() >= min(mostOfFile, q.maxBytes/4) {
		err = q.end()
	}
	q.bound()
	q.mu.Unlock()
	if err != nil {
		return err
	}
	return segment.Sync(end)
}

// segment returns the one that takes records. q.mu is held.
func (q *queue) segment() (*wal.Segment, error) {
	if q.taking != nil && q.taking.Err() != nil {
		_ = q.end() // What it has was counted as lost, or is sent.
	}
	if q.taking == nil {
		s, err := wal.Create(fsys.OS, q.dir, q.next)
		if q.next++; err != nil {
			return nil, err
		}
		q.taking = s
	}
	return q.taking, nil
}

// end makes what was taken wait for being sent. q.mu is held.
func (q *queue) end() error {
	if q.taking == nil {
		return nil
	}
	s := q.taking
	q.taking, q.waiting = nil, append(q.waiting, waiting{s.Seq(), s.Size()})
	return s.Close()
}

// bound drops the oldest samples if there are too many. q.mu is held.
func (q *queue) bound() {
	for len(q.waiting) > 0 && q.size() > q.maxBytes {
		oldest := q.waiting[0]
		if q.stop != nil {
			q.stop()
		}
		q.waiting = q.waiting[1:]
		q.lose(oldest.bytes, "were dropped: the queue has reached its size (forward.max_queue)", wal.Remove(fsys.OS, q.dir, oldest.number))
	}
}

// lose counts what the receiver does not get, and says so now and then.
func (q *queue) lose(bytes int64, why string, err error) {
	q.metrics.dropped.WithLabelValues(q.name).Add(float64(bytes))
	q.losses.say(func() {
		q.log.Error("samples that are to be forwarded "+why, "bytes", bytes, "err", err)
	})
}

// run sends what waits, oldest first.
func (q *queue) run(ctx context.Context) error {
	for {
		if sent, err := q.sendOldest(ctx); err != nil {
			q.log.Error("cannot read the queue of samples to forward, trying again", "err", err)
		} else if sent {
			continue
		}
		select {
		case <-ctx.Done():
			q.mu.Lock()
			defer q.mu.Unlock()
			if err := q.end(); err != nil {
				q.log.Error("could not close the queue of samples to forward", "err", err)
			}
			return nil
		case <-time.After(q.every):
		}
		q.mu.Lock()
		if len(q.waiting) == 0 {
			_ = q.end() // Whoever has written to it has the error.
		}
		q.mu.Unlock()
	}
}

// sendOldest sends one segment and removes it. An error is one of this machine.
func (q *queue) sendOldest(ctx context.Context) (sent bool, err error) {
	q.mu.Lock()
	if len(q.waiting) == 0 || ctx.Err() != nil {
		q.mu.Unlock()
		return false, nil
	}
	oldest := q.waiting[0]
	sending, stop := context.WithCancel(ctx)
	defer stop()
	q.stop = stop
	q.mu.Unlock()

	err = q.sendSegment(sending, oldest.number)

	q.mu.Lock()
	defer q.mu.Unlock()
	q.stop = nil
	switch {
	case ctx.Err() != nil:
		return false, nil
	case sending.Err() != nil:
		return true, nil // It was dropped meanwhile.
	case series.Exhausted(err):
		return false, err
	}
	q.waiting = q.waiting[1:]
	if err != nil && !errors.Is(err, fs.ErrNotExist) {
		q.lose(oldest.bytes, "cannot be read", err)
	}
	return true, wal.Remove(fsys.OS, q.dir, oldest.number)
}

// sendSegment sends all records of a segment, in requests of the size that the receiver wants.
func (q *queue) sendSegment(ctx context.Context, number uint64) error {
	requests := map[series.Tenant]*forwarded{}
	report, err := wal.Verify(fsys.OS, q.dir, number, false, func(record []byte) error {
		t, samples, body, err := parseRecord(record)
		if err != nil {
			return err
		}
		r := requests[t]
		if r == nil {
			r = &forwarded{}
			requests[t] = r
		}
		if len(r.body) > 0 && (r.samples+samples > q.perRequest || len(r.body)+len(body) > mostOfRequest) {
			if err := q.send(ctx, t, r); err != nil {
				return err
			}
		}
		r.body, r.samples = append(r.body, body...), r.samples+samples
		return nil
	})
	for t, r := range requests {
		if err == nil && len(r.body) > 0 {
			err = q.send(ctx, t, r)
		}
	}
	for _, d := range report.Damaged { // After a power loss; nobody was promised the end of a segment.
		q.log.Warn("a part of the queue of samples to forward is damaged and was left out", "err", d)
	}
	return err
}

func appendRecord(to []byte, t series.Tenant, samples int, body []byte) []byte {
	to = binary.AppendUvarint(to, uint64(len(t)))
	to = append(to, t...)
	to = binary.AppendUvarint(to, uint64(samples))
	return append(to, snappy.Encode(nil, body)...)
}

func parseRecord(record []byte) (t series.Tenant, samples int, body []byte, err error) {
	size, n := binary.Uvarint(record)
	if n <= 0 || size > uint64(len(record)-n) {
		return "", 0, nil, series.Errorf(series.ErrCorrupt, "record of a queue")
	}
	record = record[n:]
	t, record = series.Tenant(record[:size]), record[size:]
	count, n := binary.Uvarint(record)
	if n <= 0 {
		return "", 0, nil, series.Errorf(series.ErrCorrupt, "record of a queue")
	}
	if body, err = snappy.Decode(nil, record[n:]); err != nil {
		err = series.Errorf(series.ErrCorrupt, "record of a queue: %w", err)
	}
	return t, int(count), body, err
}

type forwardMetrics struct {
	factory       instrument.Factory
	sent, refused *prometheus.CounterVec // receiver
	dropped       *prometheus.CounterVec // receiver
}

func newForwardMetrics(reg prometheus.Registerer) *forwardMetrics {
	f := instrument.New(reg, "herringbone_forward_")
	return &forwardMetrics{
		factory: f,
		sent:    f.CounterVec("sent_samples_total", "Samples that a receiver has acknowledged.", "receiver"),
		refused: f.CounterVec("refused_samples_total", "Samples of requests that a receiver has refused as invalid; it may have kept a part of them.", "receiver"),
		dropped: f.CounterVec("dropped_bytes_total", "Size of what was dropped from the queue of a receiver, or could not be written to it.", "receiver"),
	}
}
