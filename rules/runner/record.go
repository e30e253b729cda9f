package runner

import (
	"context"
	"errors"
	"fmt"
	"math"
	"strings"
	"sync"
	"time"

	"github.com/cespare/xxhash/v2"
	"github.com/prometheus/prometheus/model/labels"
	"github.com/prometheus/prometheus/promql"
	"golang.org/x/sync/semaphore"

	"herringbone/internal/human"
	"herringbone/rules/spec"
	"herringbone/storage/budget"
	"herringbone/storage/series"
	"herringbone/storage/status"
)

// Every live evaluation leaves a record: a sample of series.RuleResultMetric, with the timestamp of the rule's other samples.
// Without it, late samples, a failure, an edit and a stall would all leave the same gap in ALERTS.
//
// Records have their own writes, so no evaluation waits for them, and their failure is no rule's failure. A record is queued
// only after the rule's output has been written, so whoever sees it also sees that output. A crash loses the queue.

// outcome is the value of a record: the number of series that the query returned, or the class of a failure.
type outcome int

// These values are stored, and documented for users.
const (
	failedDuplicate outcome = -1 - iota
	failedLimit
	failedTimeout
	failedData
	failedInput
	failedWrite
	failedOther
)

// withheldMark is added to the number of series at a silent slot (see horizon.silent), if there was anything to send. It is stored too.
const withheldMark = 0.5

func (o outcome) failed() bool { return o < 0 }

// class names a failure. A later release may record classes that this one does not know.
func (o outcome) class() string {
	names := [...]string{"duplicate series", "limit", "timeout", "unavailable data", "failed input", "failed write", "other"}
	return names[-1-max(o, failedOther)]
}

// failureOf returns the class of an error of rule.eval.
func failureOf(err error) outcome {
	overGroupLimit := strings.HasPrefix(err.Error(), "exceeded limit of ") // Prometheus has no type for it.
	tooLarge := errors.As(err, new(*budget.TooLargeError)) || errors.As(err, new(promql.ErrTooManySamples))
	switch {
	case timedOut(err), errors.Is(err, errTemplateTimeout):
		return failedTimeout
	case status.DuplicateSeries(err):
		return failedDuplicate
	case overGroupLimit, tooLarge, errors.Is(err, series.ErrLimit), errors.Is(err, status.ErrSaturated):
		return failedLimit
	case Temporary(err):
		return failedData
	}
	return failedOther
}

// outcome is valid once the task's output has been written.
func (t *task) outcome() outcome {
	switch {
	case t.rule.err == nil:
		return outcome(t.rule.returned)
	case t.inputErr != nil:
		return failedInput
	case t.evaluated:
		return failedWrite
	}
	return failureOf(t.rule.err)
}

// RuleID identifies a rule for as long as it keeps its alerts. It is stored, so its inputs must not change.
func RuleID(g *spec.Group, d *spec.RuleDefinition) string {
	return fmt.Sprintf("%016x", xxhash.Sum64String(g.ID+d.Key))
}

// ruleVersion identifies all else that decides when a rule's alerts are active. It is stored too.
func ruleVersion(d *spec.RuleDefinition, sc spec.Schedule) string {
	text := fmt.Sprintf("%d %d %d %d %d %s", d.For, d.KeepFiringFor, sc.Interval, sc.Phase, sc.Offset, d.Text)
	return fmt.Sprintf("%016x", xxhash.Sum64String(text))
}

func recordKey(g *spec.Group, d *spec.RuleDefinition, sc spec.Schedule) []byte {
	return series.AppendKey(nil, labels.FromStrings(
		labels.MetricName, series.RuleResultMetric, series.RuleNameLabel, human.Truncate(d.Name(), spec.MaxNameBytes),
		series.RuleIDLabel, RuleID(g, d), series.RuleVersionLabel, ruleVersion(d, sc)))
}

const (
	// RecordEvery is how often Recorder.Flush is called.
	RecordEvery = 5 * time.Second
	// maxRecordDelay is how long a record waits to share a write, which costs as much as several simple rules. It waits
	// less if its group's interval is shorter.
	maxRecordDelay = 30 * time.Second
	// maxQueuedRecords bounds the memory of a node whose writes fail. A tenant's records are dropped once it has as many
	// as there is room left, so that it leaves room for the others.
	maxQueuedRecords = 250_000
)

// Recorder writes the records of all runners of a node. It is safe for concurrent use.
type Recorder struct {
	sink    series.Sink
	host    Host
	writing *semaphore.Weighted // Keeps the records in order, because that of a retry replaces the failure's.

	mu     sync.Mutex
	queues map[recordOwner]*recordQueue
	queued map[recordOwner]int // Including those that are being written.
	total  int
}

// recordOwner tells a deleted tenant from a new one with the same name.
type recordOwner struct {
	tenant   series.Tenant
	deletion string
}

type recordQueue struct {
	group *spec.Group // Any of the owner's.
	batch series.Batch
	due   time.Time
}

// NewRecorder returns a Recorder that discards all records if sink is nil.
func NewRecorder(sink series.Sink, host Host) *Recorder {
	return &Recorder{sink: sink, host: host, writing: semaphore.NewWeighted(1), queues: map[recordOwner]*recordQueue{}, queued: map[recordOwner]int{}}
}

// add queues a record. It does not block.
func (c *Recorder) add(g *spec.Group, sc spec.Schedule, key []byte, slot time.Time, value float64) {
	c.mu.Lock()
	defer c.mu.Unlock()
	owner, due := recordOwner{g.Tenant, g.Deletion}, time.Now().Add(min(sc.Interval, maxRecordDelay))
	if value != math.Trunc(value) { // It has withheldMark. A crash should not hide that alerts were not sent.
		due = time.Now()
	}
	if c.sink == nil || c.queued[owner] >= maxQueuedRecords-c.total {
		return
	}
	q := c.queues[owner]
	if q == nil {
		q = &recordQueue{group: g, batch: series.Batch{Origin: series.OriginSelf}, due: due}
		c.queues[owner] = q
	}
	q.due = earlier(q.due, due)
	q.batch.Entries = append(q.batch.Entries, series.Entry{Key: key, Samples: 1})
	q.batch.Samples = append(q.batch.Samples, series.Sample{T: slot.Add(-sc.Offset).UnixMilli(), V: value})
	c.queued[owner]++
	c.total++
}

// Flush writes the records that are due. Those that fail with a temporary error stay queued.
func (c *Recorder) Flush(ctx context.Context) error { return c.flush(ctx, time.Now()) }

// FlushAll is like Flush, for all records.
func (c *Recorder) FlushAll(ctx context.Context) error {
	return c.flush(ctx, time.Now().Add(maxRecordDelay))
}

func (c *Recorder) flush(ctx context.Context, dueBy time.Time) (failure error) {
	if err := c.writing.Acquire(ctx, 1); err != nil {
		return err
	}
	defer c.writing.Release(1)
	c.mu.Lock()
	taken := map[recordOwner]*recordQueue{}
	for owner, q := range c.queues {
		if !q.due.After(dueBy) {
			taken[owner] = q
			delete(c.queues, owner)
		}
	}
	c.mu.Unlock()
	ctx, cancel := context.WithTimeout(ctx, WriteTimeout)
	defer cancel()
	for owner, q := range taken {
		written, err := store(ctx, c.host, c.sink, q.group, &q.batch)
		if err == nil {
			_, err = rejections(&written)
		}
		c.settle(owner, q, Temporary(classifyWrite(err)))
		if err != nil && !c.host.Deleted(q.group) {
			failure = fmt.Errorf("tenant %s: %w", owner.tenant, err)
		}
	}
	return failure
}

// settle frees the records of a write, or puts them back in front of those that have been queued since.
func (c *Recorder) settle(owner recordOwner, q *recordQueue, retry bool) {
	c.mu.Lock()
	defer c.mu.Unlock()
	if !retry {
		c.total -= len(q.batch.Samples)
		c.queued[owner] -= len(q.batch.Samples)
		if c.queued[owner] == 0 {
			delete(c.queued, owner)
		}
		return
	}
	if newer := c.queues[owner]; newer != nil {
		q.batch.Entries = append(q.batch.Entries, newer.batch.Entries...)
		q.batch.Samples = append(q.batch.Samples, newer.batch.Samples...)
	}
	c.queues[owner] = q
}

// AwaitWrites returns when the writes that are running have ended. Later ones check their tenant again.
func (c *Recorder) AwaitWrites(ctx context.Context) error {
	err := c.writing.Acquire(ctx, 1)
	if err == nil {
		c.writing.Release(1)
	}
	return err
}
