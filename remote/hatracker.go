package remote

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"log/slog"
	"net/http"
	"sync"
	"sync/atomic"
	"time"
	"unicode/utf8"

	"herringbone/storage/series"
)

// This file stores the samples of several Prometheus servers that scrape the same only once.
//
// Such servers are the replicas of one cluster, and say so by two external labels. Of each cluster one
// replica is elected. Its requests are stored without the label that tells replicas apart, so the series
// stay the same whoever is elected; requests of the others are dropped. Once the elected one has been silent
// for the failover timeout, the next one that sends takes its place.
//
// What all nodes agree on is in the catalog. A node asks it when it hears of a cluster for the first time,
// five times in a failover timeout to say that the elected replica is there, and when that has been silent
// for too long. In between it decides by what it knows, and so it does while the catalog is away.

// HATracker are options for clusters of Prometheus servers.
type HATracker struct {
	// ClusterLabel is what all replicas of a cluster have in common.
	ClusterLabel string
	// ReplicaLabel tells them apart. It is not stored.
	ReplicaLabel string
	// FailoverTimeout is how long the elected replica must have been silent before another one is.
	FailoverTimeout time.Duration
	// Elect is that of the catalog; nil: requests of all replicas are stored as they are.
	Elect func(ctx context.Context, name, candidate string, silence time.Duration) (elected string, left time.Duration, err error)
}

// Validate reports the first wrong option; the error wraps series.ErrInvalid.
func (o HATracker) Validate() error {
	switch {
	case o.ClusterLabel == "" || o.ReplicaLabel == "":
		return series.Errorf(series.ErrInvalid, "HA tracker: it needs the names of two labels")
	case o.ClusterLabel == o.ReplicaLabel:
		return series.Errorf(series.ErrInvalid, "HA tracker: label %s cannot name both cluster and replica", o.ClusterLabel)
	case o.ReplicaLabel == "__name__":
		return series.Errorf(series.ErrInvalid, "HA tracker: the replica label is not stored, so it cannot be __name__")
	case o.FailoverTimeout < time.Second:
		return series.Errorf(series.ErrInvalid, "HA tracker: failover timeout of %v, want at least 1s", o.FailoverTimeout)
	}
	return nil
}

const (
	// maxClusters bounds the clusters that a node knows at once: there are as many as a sender likes.
	maxClusters = 1000
	// maxHAValue bounds the names of clusters and replicas, in bytes.
	maxHAValue = 512
	// electTime is how long a request waits for the catalog before the node decides alone.
	electTime = 2 * time.Second
)

// haTracker may be used from any goroutine.
type haTracker struct {
	HATracker
	log *slog.Logger

	mu       sync.Mutex // Guards clusters. It is taken before that of an election.
	clusters map[string]*election

	hinted atomic.Bool
	seen   map[string]string // Replicas by cluster, until the hint was given. Guarded by mu.
}

// election is what a node knows of one cluster.
type election struct {
	name    string // In the catalog.
	cluster string
	mu      sync.Mutex // Held while the catalog is asked: meanwhile nobody knows better.
	elected string     // "" until somebody is.
	here    bool       // This node has heard the elected one itself since it last learned of it from the catalog.
	until   time.Time  // When another one can be elected, if the elected one is not heard again.
	alone   bool       // The catalog did not answer when it was last asked.
}

func newHATracker(o HATracker, log *slog.Logger) *haTracker {
	return &haTracker{HATracker: o, log: log, clusters: map[string]*election{}, seen: map[string]string{}}
}

// admit reports whether a request is to be stored, and takes the replica label off its series. The first
// series decides for all. Without both labels the request is stored as it is.
func (t *haTracker) admit(ctx context.Context, tenant series.Tenant, d *decoder) (bool, error) {
	if len(d.batch.Entries) == 0 { // Metadata alone: it is the same from all replicas.
		return true, nil
	}
	first := d.batch.Entries[0].Key
	if t.Elect == nil {
		t.hint(first)
		return true, nil
	}
	cluster, _, _ := series.FindLabel(first, t.ClusterLabel)
	replica, _, _ := series.FindLabel(first, t.ReplicaLabel)
	if len(cluster) == 0 || len(replica) == 0 {
		return true, nil
	}
	if err := errors.Join(checkHAValue(t.ClusterLabel, cluster), checkHAValue(t.ReplicaLabel, replica)); err != nil {
		return false, err
	}
	e, err := t.election(tenant, string(cluster))
	if err != nil || !t.isElected(ctx, e, string(replica)) {
		return false, err
	}
	return true, d.removeLabel(t.ReplicaLabel)
}

// checkHAValue refuses what the catalog cannot keep as a name.
func checkHAValue(label string, value []byte) error {
	if len(value) <= maxHAValue && utf8.Valid(value) && bytes.IndexByte(value, 0) < 0 {
		return nil
	}
	return refuse(http.StatusBadRequest, "label %s=%.100q cannot tell Prometheus servers apart: it must be UTF-8 without zero bytes, %d bytes at most", label, value, maxHAValue)
}

// election returns that of a cluster. The error wraps series.ErrLimit.
func (t *haTracker) election(tenant series.Tenant, cluster string) (*election, error) {
	name := string(tenant) + "/" + cluster
	t.mu.Lock()
	defer t.mu.Unlock()
	if e := t.clusters[name]; e != nil {
		return e, nil
	}
	if len(t.clusters) >= maxClusters {
		t.forget()
	}
	if len(t.clusters) >= maxClusters {
		return nil, fmt.Errorf("more than %d clusters of Prometheus servers send at once: is %s the label that all replicas of a cluster have in common? %w", maxClusters, t.ClusterLabel, series.ErrLimit)
	}
	e := &election{name: name, cluster: cluster}
	t.clusters[name] = e
	return e, nil
}

// forget makes space for other clusters where nobody is elected any more.
func (t *haTracker) forget() {
	for name, e := range t.clusters {
		if !e.mu.TryLock() {
			continue // A request is waiting for it.
		}
		if time.Now().After(e.until) {
			delete(t.clusters, name)
		}
		e.mu.Unlock()
	}
}

// isElected reports whether a replica, which has just sent something, is the elected one.
func (t *haTracker) isElected(ctx context.Context, e *election, replica string) bool {
	e.mu.Lock()
	defer e.mu.Unlock()
	due := e.until
	if replica == e.elected {
		e.here = true
		due = due.Add(-t.FailoverTimeout)
	}
	if time.Now().Before(due) {
		return replica == e.elected
	}
	before := e.elected
	t.ask(ctx, e, replica)
	if e.elected != before {
		t.log.Info("the samples of one Prometheus server of a cluster are stored, those of others are dropped",
			"cluster", e.cluster, "elected", e.elected, "before", before)
	}
	return replica == e.elected
}

// ask lets the catalog decide. While that is away, the elected one stays it, unless this node has heard
// that one itself and does so no more.
func (t *haTracker) ask(ctx context.Context, e *election, replica string) {
	// Until the elected one is heard again, which the catalog learns with some delay.
	pause := t.FailoverTimeout / 5
	silence := t.FailoverTimeout + pause
	ctx, cancel := context.WithTimeout(context.WithoutCancel(ctx), electTime)
	defer cancel()
	elected, left, err := t.Elect(ctx, e.name, replica, silence)
	if err != nil {
		if !e.alone {
			t.log.Warn("could not ask the catalog which Prometheus server of a cluster is elected, going on with what this node knows", "cluster", e.cluster, "err", err)
		}
		elected, left = e.elected, pause
		if elected == "" || e.here {
			elected, left = replica, silence
		}
	}
	e.elected, e.here, e.until, e.alone = elected, elected == replica, time.Now().Add(left), err != nil
}

// removeLabel takes a label off all series of the batch. Keys are written anew, because several series may
// share one. Errors are those of reserving memory.
func (d *decoder) removeLabel(name string) error {
	for i := range d.batch.Entries {
		e := &d.batch.Entries[i]
		_, from, to := series.FindLabel(e.Key, name)
		if to == 0 {
			continue
		}
		key, err := d.keys.Take(len(e.Key) - (to - from))
		if err != nil {
			return err
		}
		e.Key = append(append(key, e.Key[:from]...), e.Key[to:]...)
	}
	return nil
}

// hint says once in the log that several replicas of a cluster are stored side by side. It knows the labels
// of the configuration and those that the Prometheus operator sets.
func (t *haTracker) hint(first []byte) {
	if t.hinted.Load() {
		return
	}
	for _, label := range [...][2]string{{t.ClusterLabel, t.ReplicaLabel}, {"prometheus", "prometheus_replica"}} {
		replica, _, _ := series.FindLabel(first, label[1])
		if len(replica) == 0 {
			continue
		}
		cluster, _, _ := series.FindLabel(first, label[0])
		if len(cluster) == 0 || len(cluster)+len(replica) > 2*maxHAValue {
			continue
		}
		if other := t.meet(label[0]+"="+string(cluster), string(replica)); other != "" && t.hinted.CompareAndSwap(false, true) {
			t.log.Warn("two Prometheus servers of one cluster write here, and the samples of both are stored: if they scrape the same, remote_write.ha_tracker stores them once",
				"cluster_label", label[0], "cluster", string(cluster), "replica_label", label[1], "replicas", []string{other, string(replica)})
		}
	}
}

// meet returns another replica of the cluster that was seen before, or "".
func (t *haTracker) meet(cluster, replica string) string {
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
