package remote

import (
	"bytes"
	"cmp"
	"context"
	"fmt"
	"log/slog"
	"maps"
	"math"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"time"
	"unicode/utf8"

	"herringbone/storage/series"
)

// This file is the pipeline stage that deduplicates HA pairs.
//
// Prometheus servers that scrape the same targets are the replicas of a cluster, identified by two external labels. One
// replica per cluster is elected (election.go). Its series are stored without the replica label, so they stay the same
// after a failover, and the series of the other replicas are dropped. Every series is decided on its own, because a target
// can override the cluster label.

// HATracker configures HA deduplication.
type HATracker struct {
	Enabled bool
	// ClusterLabel has the same value on all replicas of a cluster.
	ClusterLabel string
	// ReplicaLabel tells the replicas apart. It is not stored.
	ReplicaLabel string
	// FailoverTimeout is how long the elected replica must be silent before another replica is elected.
	FailoverTimeout time.Duration
}

// DefaultHATracker returns the default labels and timeout. Deduplication is off.
func DefaultHATracker() HATracker {
	return HATracker{ClusterLabel: "cluster", ReplicaLabel: "__replica__", FailoverTimeout: 30 * time.Second}
}

// Validate reports the first invalid setting; the error wraps series.ErrInvalid.
func (o HATracker) Validate() error {
	switch {
	case o.ClusterLabel == "" || o.ReplicaLabel == "":
		return series.Errorf(series.ErrInvalid, "HA tracker: the cluster label and the replica label are required")
	case o.ClusterLabel == o.ReplicaLabel:
		return series.Errorf(series.ErrInvalid, "HA tracker: %s cannot be both the cluster label and the replica label", o.ClusterLabel)
	case o.ReplicaLabel == metricName:
		return series.Errorf(series.ErrInvalid, "HA tracker: the replica label is not stored, so it cannot be __name__")
	case o.FailoverTimeout < time.Second:
		return series.Errorf(series.ErrInvalid, "HA tracker: the failover timeout is %v, but must be at least 1s", o.FailoverTimeout)
	}
	return nil
}

const (
	// maxClusters is how many clusters a node tracks per tenant.
	maxClusters = 1000
	// maxHAValue bounds the names of clusters and replicas, in bytes.
	maxHAValue = 512
	// forgetAfter is how long a cluster that sends nothing stays in memory, unless its tenant needs the room.
	forgetAfter = 10 * time.Minute
)

// haTracker is safe for concurrent use.
type haTracker struct {
	elect ElectFunc
	log   *slog.Logger

	mu      sync.Mutex // Guards what follows, and every haTenant.
	tenants map[series.Tenant]*haTenant
	swept   time.Time
	seen    map[string]string // A replica of each cluster, until the hint is logged.

	hinted atomic.Bool
}

// haTenant is the state of one tenant.
type haTenant struct {
	clusters   map[string]*election
	overloaded time.Time // When a request was last turned away unread.
	swept      time.Time
}

// candidacy is a replica in the election of its cluster.
type candidacy struct {
	election *election
	haSource
}

func newHATracker(elect ElectFunc, log *slog.Logger) *haTracker {
	return &haTracker{elect: elect, log: log, tenants: map[series.Tenant]*haTenant{}, seen: map[string]string{}}
}

// haSource is the cluster and replica of a series.
type haSource struct{ cluster, replica string }

// haLabels are a cluster label and a replica label as they are encoded in a key. Comparing them is much faster than
// decoding the labels of every series.
type haLabels struct{ cluster, replica []byte }

// findIn reports whether a key has both labels, and where the replica label is.
func (l *haLabels) findIn(key []byte) (from, to int, found bool) {
	hasCluster := false
	for i := 0; l.replica != nil && i < len(key); {
		_, next := lengthPrefixed(key, i+1)
		switch {
		case next == 0:
			return 0, 0, false
		case bytes.Equal(key[i:next], l.replica):
			from, to = i, next
		case bytes.Equal(key[i:next], l.cluster):
			hasCluster = true
		}
		if i = next; hasCluster && to > 0 {
			return from, to, true
		}
	}
	return 0, 0, false
}

// haDecision applies to all series of a write with the same source.
type haDecision struct {
	fate   fate
	reason series.Reason // If rejected.
	why    string
	before int64 // If not 0, only samples before this timestamp are kept.
}

// deduplicate drops the series of standby replicas and removes the replica label from the rest. Series that lack one of
// the two labels are left as they are.
func (t *haTracker) deduplicate(ctx context.Context, w *pendingWrite) error {
	o := &w.settings.HATracker
	if len(w.batch.Entries) == 0 {
		return nil
	}
	if !o.Enabled {
		t.hint(o, w.Tenant, w.batch.Entries[0].Key)
		return nil
	}
	var (
		decisions = map[haSource]haDecision{}
		previous  haLabels // Nearly always those of the next series too.
		decision  haDecision
		before    int64 // Of the current series.
		failed    error
	)
	err := w.filter(func(e *series.Entry) fate {
		if before = 0; failed != nil {
			return kept
		}
		from, to, same := previous.findIn(e.Key)
		if !same {
			replica, replicaFrom, replicaTo := series.FindLabel(e.Key, o.ReplicaLabel)
			if len(replica) == 0 {
				return kept
			}
			cluster, clusterFrom, clusterTo := series.FindLabel(e.Key, o.ClusterLabel)
			if len(cluster) == 0 {
				return kept
			}
			from, to = replicaFrom, replicaTo
			previous = haLabels{cluster: e.Key[clusterFrom:clusterTo], replica: e.Key[from:to]}
			source := haSource{string(cluster), string(replica)}
			var known bool
			if decision, known = decisions[source]; !known {
				if len(decisions) == 0 {
					w.oldest, w.newest = timeRange(w.Batch)
				}
				decision, failed = t.decide(ctx, w, source), ctx.Err()
				if len(decisions) < 2*maxClusters {
					decisions[source] = decision
				}
			}
		}
		switch before = decision.before; decision.fate {
		case dropped:
			w.result.Deduplicated.AddEntry(e)
		case rejected:
			w.reject(e, decision.reason, e.Len(), func() string { return decision.why })
		case kept:
			key, err := w.keys.Take(len(e.Key) - (to - from))
			if e.Key = append(append(key, e.Key[:from]...), e.Key[to:]...); err != nil {
				failed = err
			}
		}
		return decision.fate
	}, func(_ *series.Entry, it item) fate { return w.keepBefore(before, it) })
	if err == nil && len(w.batch.Entries) == 0 {
		w.batch.Metadata = nil // The elected replica sends the same.
	}
	return cmp.Or(err, failed)
}

// keepBefore applies haDecision.before.
func (w *pendingWrite) keepBefore(before int64, it item) fate {
	switch {
	case before == 0 || it.t < before:
		return kept
	case it.kind == kindSample:
		w.result.Deduplicated.Samples++
	case it.kind == kindHistogram:
		w.result.Deduplicated.Histograms++
	default:
		w.result.Deduplicated.Exemplars++
	}
	return dropped
}

func (t *haTracker) decide(ctx context.Context, w *pendingWrite, s haSource) haDecision {
	o := &w.settings.HATracker
	for _, l := range [...][2]string{{o.ClusterLabel, s.cluster}, {o.ReplicaLabel, s.replica}} {
		if len(l[1]) > maxHAValue || !utf8.ValidString(l[1]) || strings.IndexByte(l[1], 0) >= 0 { // The catalog could not store it.
			return haDecision{fate: rejected, reason: series.ReasonLabels, why: fmt.Sprintf("HA label %s=%.100q must be valid UTF-8 without NUL bytes, and at most %d bytes long", l[0], l[1], maxHAValue)}
		}
	}
	e, overloaded := t.election(w.Tenant, s.cluster, o.FailoverTimeout)
	if e == nil {
		return haDecision{fate: rejected, reason: series.ReasonLimit, why: fmt.Sprintf("more than %d HA clusters are active for this tenant; check that all replicas of a cluster have the same value for the label %s", maxClusters, o.ClusterLabel)}
	}
	switch role, before := e.vote(ctx, s.replica, o.FailoverTimeout, overloaded, w.oldest, w.newest); role {
	case roleReplaced:
		return haDecision{fate: kept, before: before}
	case roleElected:
		w.elected = append(w.elected, candidacy{e, s})
		return haDecision{fate: kept}
	case roleWaiting:
		// The series for which the client is elected are stored first. Otherwise two replicas that have each won one
		// election could wait for each other forever.
		if w.deferred == nil {
			w.deferred = series.Errorf(series.ErrOverload, "cannot confirm that the elected replica of HA cluster %q is being stored; retry later", s.cluster)
		}
	}
	return haDecision{fate: dropped}
}

// timeRange returns the earliest and latest timestamps of a batch's samples and histograms, or zeros if it has none.
func timeRange(b *series.Batch) (oldest, newest int64) {
	if len(b.Samples)+len(b.Histograms) == 0 {
		return 0, 0
	}
	oldest, newest = math.MaxInt64, math.MinInt64
	for i := range b.Samples {
		oldest, newest = min(oldest, b.Samples[i].T), max(newest, b.Samples[i].T)
	}
	for i := range b.Histograms {
		oldest, newest = min(oldest, b.Histograms[i].T), max(newest, b.Histograms[i].T)
	}
	return oldest, newest
}

// watch keeps the replicas of a slow write elected, on all nodes, until stop is called or the client disconnects.
func (t *haTracker) watch(ctx context.Context, w *pendingWrite) (stop func()) {
	if len(w.elected) == 0 {
		return func() {}
	}
	elected, timeout := slices.Clone(w.elected), w.settings.HATracker.FailoverTimeout
	waiting, cancel := context.WithCancel(ctx)
	timer := time.AfterFunc(syncInterval(timeout), func() {
		for waiting.Err() == nil {
			for _, c := range elected {
				c.election.stall(waiting, c.replica, timeout)
			}
			select {
			case <-waiting.Done():
			case <-time.After(syncInterval(timeout)):
			}
		}
	})
	return func() {
		timer.Stop()
		cancel()
	}
}

// finish records for each cluster whether the write of its elected replica succeeded.
func (t *haTracker) finish(ctx context.Context, w *pendingWrite, err error) {
	if len(w.elected) == 0 {
		return
	}
	storedAny := err == nil && w.result.Samples+w.result.Histograms > 0
	var stored, rejected map[haSource]bool
	if storedAny {
		stored = w.electedAmong(w.sampleIndex[:len(w.batch.Samples)], w.histogramIndex[:len(w.batch.Histograms)])
	}
	if len(stored) < len(w.elected) {
		slices.Sort(w.rejectedSamples)
		slices.Sort(w.rejectedHistograms)
		rejected = w.electedAmong(w.rejectedSamples, w.rejectedHistograms)
	}
	for _, c := range w.elected {
		result := haWrite{stored: stored[c.haSource], rejected: rejected[c.haSource], storedAny: storedAny, newest: w.newest, err: err}
		c.election.finish(ctx, c.replica, w.settings.HATracker.FailoverTimeout, result)
	}
}

// electedAmong returns the elected sources that have any of the given samples and histograms, which are sorted indexes into
// the caller's batch. The series of the filtered batch may have lost their HA labels.
func (w *pendingWrite) electedAmong(samples, histograms []int32) map[haSource]bool {
	o := &w.settings.HATracker
	missing, found := make(map[haSource]bool, len(w.elected)), map[haSource]bool{}
	for _, c := range w.elected {
		missing[c.haSource] = true
	}
	var sampleEnd, histogramEnd int32
	for _, e := range w.Batch.Entries {
		if len(missing) == 0 || len(samples)+len(histograms) == 0 {
			break
		}
		sampleEnd, histogramEnd = sampleEnd+int32(e.Samples), histogramEnd+int32(e.Histograms)
		s, _ := slices.BinarySearch(samples, sampleEnd)
		h, _ := slices.BinarySearch(histograms, histogramEnd)
		if samples, histograms = samples[s:], histograms[h:]; s+h == 0 {
			continue
		}
		cluster, _, _ := series.FindLabel(e.Key, o.ClusterLabel)
		replica, _, _ := series.FindLabel(e.Key, o.ReplicaLabel)
		if source := (haSource{string(cluster), string(replica)}); missing[source] {
			delete(missing, source)
			found[source] = true
		}
	}
	return found
}

// election returns the election of a cluster, or nil if the tenant has too many, and when the tenant was last overloaded.
func (t *haTracker) election(tenant series.Tenant, cluster string, timeout time.Duration) (*election, time.Time) {
	t.mu.Lock()
	defer t.mu.Unlock()
	now := time.Now()
	if now.Sub(t.swept) > forgetAfter {
		t.swept = now
		maps.DeleteFunc(t.tenants, func(_ series.Tenant, of *haTenant) bool {
			of.forget(now.Add(-max(forgetAfter, 2*timeout)))
			return len(of.clusters) == 0
		})
	}
	of := t.tenants[tenant]
	if of == nil {
		of = &haTenant{clusters: map[string]*election{}}
		t.tenants[tenant] = of
	}
	e := of.clusters[cluster]
	if e == nil && len(of.clusters) >= maxClusters && now.Sub(of.swept) >= time.Second {
		of.swept = now
		of.forget(now.Add(-timeout))
	}
	if e == nil && len(of.clusters) < maxClusters {
		e = &election{name: ElectionPrefix(tenant) + cluster, elect: t.elect, log: t.log}
		of.clusters[cluster] = e
	}
	if e != nil {
		e.used = now
	}
	return e, of.overloaded
}

// forget removes the clusters that have sent nothing since a time. The catalog still knows their elected replicas.
func (of *haTenant) forget(since time.Time) {
	maps.DeleteFunc(of.clusters, func(_ string, e *election) bool { return e.used.Before(since) })
}

// ElectionPrefix is how the names of a tenant's elections start in the catalog.
func ElectionPrefix(t series.Tenant) string { return string(t) + "/" }

// forgetTenant removes what this node knows about a tenant's elections.
func (t *haTracker) forgetTenant(tenant series.Tenant) {
	t.mu.Lock()
	defer t.mu.Unlock()
	delete(t.tenants, tenant)
}

// tracks reports whether a tenant has HA clusters.
func (t *haTracker) tracks(tenant series.Tenant) bool {
	t.mu.Lock()
	defer t.mu.Unlock()
	return t.tenants[tenant] != nil
}

func (t *haTracker) overloaded(tenant series.Tenant) {
	t.mu.Lock()
	defer t.mu.Unlock()
	if of := t.tenants[tenant]; of != nil {
		of.overloaded = time.Now()
	}
}

// hint logs once that two replicas of a cluster are both being stored. It recognises the configured labels and the labels
// that the Prometheus Operator sets.
func (t *haTracker) hint(o *HATracker, tenant series.Tenant, key []byte) {
	if t.hinted.Load() {
		return
	}
	for _, label := range [...][2]string{{o.ClusterLabel, o.ReplicaLabel}, {"prometheus", "prometheus_replica"}} {
		replica, _, _ := series.FindLabel(key, label[1])
		if len(replica) == 0 {
			continue
		}
		cluster, _, _ := series.FindLabel(key, label[0])
		if len(cluster) == 0 || len(cluster)+len(replica) > 2*maxHAValue {
			continue
		}
		if other := t.otherReplica(string(tenant)+"/"+label[0]+"="+string(cluster), string(replica)); other != "" && t.hinted.CompareAndSwap(false, true) {
			t.log.Warn("storing samples from two replicas of the same Prometheus cluster; enable remote_write.ha_tracker to deduplicate them",
				"cluster_label", label[0], "cluster", string(cluster), "replica_label", label[1], "replicas", []string{other, string(replica)})
		}
	}
}

// otherReplica returns a different replica of the cluster that was seen earlier, or "".
func (t *haTracker) otherReplica(cluster, replica string) string {
	t.mu.Lock()
	defer t.mu.Unlock()
	before, known := t.seen[cluster]
	switch {
	case known && before != replica:
		return before
	case !known && len(t.seen) < maxClusters:
		t.seen[cluster] = replica
	}
	return ""
}
