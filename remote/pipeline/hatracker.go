package pipeline

import (
	"bytes"
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"time"
	"unicode/utf8"

	"google.golang.org/protobuf/encoding/protowire"

	"herringbone/internal/work"
	"herringbone/remote/election"
	"herringbone/storage/catalog"
	"herringbone/storage/limits"
	"herringbone/storage/series"
)

// This file is the pipeline stage that deduplicates HA pairs.
//
// Prometheus servers that scrape the same targets are the replicas of a cluster, identified by two external labels. One
// replica per cluster is elected (package election). Its series are stored without the replica label, so they stay the same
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

// maxHAValue bounds the names of clusters and replicas, in bytes.
const maxHAValue = 512

// haSource is the part of a write that comes from one replica of one cluster.
type haSource struct {
	election.Request
	vote             election.Vote
	reason           series.Reason // Set if its series are rejected.
	why              string
	stored, rejected bool // At least one of its samples was.
}

// haSeries describes an entry of the caller's batch.
type haSeries struct {
	source                  *haSource // nil if it lacks one of the two labels.
	from, to                int32     // The replica label in its key.
	sampleEnd, histogramEnd int32     // In the batch.
}

// haLabels are a cluster label and a replica label as they are encoded in a key. Comparing them is much faster than
// decoding the labels of every series.
type haLabels struct{ cluster, replica []byte }

// findIn reports whether a key has both labels, and where the replica label is.
func (l *haLabels) findIn(key []byte) (from, to int, found bool) {
	hasCluster := false
	for i := 0; l.replica != nil && i < len(key); {
		_, n := protowire.ConsumeBytes(key[i+1:])
		next := i + 1 + n
		switch {
		case n < 0:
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

// findSources fills w.haSources and w.haSeries.
func (w *pendingWrite) findSources(o *HATracker) error {
	const seriesBytes, sourceBytes = 24, 512
	if err := w.Reserve(seriesBytes * int64(len(w.Batch.Entries))); err != nil {
		return err
	}
	var previous haLabels // Nearly always those of the next series too.
	var s haSeries
	known := map[[2]string]*haSource{}
	for _, e := range w.Batch.Entries {
		from, to, same := previous.findIn(e.Key)
		if !same {
			var replica []byte
			replica, from, to = series.FindLabel(e.Key, o.ReplicaLabel)
			cluster, clusterFrom, clusterTo := series.FindLabel(e.Key, o.ClusterLabel)
			if previous, s.source = (haLabels{}), nil; len(replica) > 0 && len(cluster) > 0 {
				names := [2]string{string(cluster), string(replica)}
				if known[names] == nil {
					if err := w.Reserve(int64(sourceBytes + len(cluster) + len(replica))); err != nil {
						return err
					}
					known[names] = &haSource{Request: election.Request{Cluster: names[0], Replica: names[1]}}
					w.haSources = append(w.haSources, known[names])
				}
				previous, s.source = haLabels{cluster: e.Key[clusterFrom:clusterTo], replica: e.Key[from:to]}, known[names]
			}
		}
		if s.source != nil {
			hash := series.HashKey(e.Key)
			for _, x := range w.Batch.Samples[s.sampleEnd:][:e.Samples] {
				s.source.Observe(hash, x.T)
			}
			for _, x := range w.Batch.Histograms[s.histogramEnd:][:e.Histograms] {
				s.source.Observe(hash, x.T)
			}
		}
		s = haSeries{s.source, int32(from), int32(to), s.sampleEnd + int32(e.Samples), s.histogramEnd + int32(e.Histograms)}
		w.haSeries = append(w.haSeries, s)
	}
	return nil
}

// deduplicate drops the series of standby replicas and removes the replica label from the rest. It is the first stage.
func (p *Pipeline) deduplicate(ctx context.Context, w *pendingWrite) (failed error) {
	o := &w.settings.HATracker
	if !o.Enabled {
		if len(w.batch.Entries) > 0 {
			p.pairs.hint(o, w.Tenant, w.batch.Entries[0].Key)
		}
		return nil
	}
	if err := w.findSources(o); err != nil || len(w.haSources) == 0 {
		return err
	}
	for _, s := range w.haSources {
		if p.vote(ctx, w, s); ctx.Err() != nil {
			return ctx.Err()
		}
	}
	var s haSeries
	rest := w.haSeries
	err := w.filter(func(e *series.Entry) fate {
		switch s, rest = rest[0], rest[1:]; {
		case s.source == nil || failed != nil:
			return kept
		case s.source.reason != "":
			return w.reject(e, s.source.reason, e.Len(), func() string { return s.source.why })
		case !s.source.vote.Elected && s.source.vote.Before <= max(0, s.source.Oldest):
			w.result.Deduplicated.AddEntry(e)
			return dropped
		}
		key, err := w.keys.Take(len(e.Key) - int(s.to-s.from))
		e.Key, failed = append(append(key, e.Key[:s.from]...), e.Key[s.to:]...), err
		return kept
	}, func(_ *series.Entry, it item) fate {
		switch {
		case s.source == nil || it.t > s.source.vote.After && it.t < s.source.vote.Before || !series.Storable(it.t):
			return kept
		case it.kind == kindSample:
			w.result.Deduplicated.Samples++
		case it.kind == kindHistogram:
			w.result.Deduplicated.Histograms++
		default:
			w.result.Deduplicated.Exemplars++
		}
		return dropped
	})
	if err == nil && len(w.batch.Entries) == 0 {
		w.batch.Metadata = nil // The elected replica sends the same.
	}
	return cmp.Or(err, failed)
}

func (p *Pipeline) vote(ctx context.Context, w *pendingWrite, s *haSource) {
	o := &w.settings.HATracker
	for _, l := range [...][2]string{{o.ClusterLabel, s.Cluster}, {o.ReplicaLabel, s.Replica}} {
		if len(l[1]) > maxHAValue || !utf8.ValidString(l[1]) || strings.IndexByte(l[1], 0) >= 0 { // The catalog could not store it.
			s.reason, s.why = series.ReasonLabels, fmt.Sprintf("HA label %s=%.100q must be valid UTF-8 without NUL bytes, and at most %d bytes long", l[0], l[1], maxHAValue)
			return
		}
	}
	if !w.admitVoter(s) {
		return
	}
	var tracked bool
	switch s.vote, tracked = p.tracker.Vote(ctx, w.Tenant, s.Request, o.FailoverTimeout); {
	case !tracked:
		s.reason, s.why = series.ReasonLimit, fmt.Sprintf("more than %d HA clusters are active for this tenant; check that all replicas of a cluster have the same value for the label %s", election.MaxClusters, o.ClusterLabel)
	case s.vote.Elected:
		w.elected = append(w.elected, s)
	case s.vote.Retry && w.deferred == nil:
		// The other series are stored first, or two replicas that have each won one election could wait for each other forever.
		w.deferred = series.Errorf(series.ErrOverload, "cannot confirm that the elected replica of HA cluster %q is being stored; retry later", s.Cluster)
	}
}

// reportStalls keeps the replicas of a slow write elected, on all nodes, until stop is called or the client disconnects.
func (p *Pipeline) reportStalls(ctx context.Context, w *pendingWrite) (stop func()) {
	if len(w.elected) == 0 {
		return func() {}
	}
	elected, every := w.elected, w.settings.HATracker.FailoverTimeout/5
	waiting, cancel := context.WithCancel(ctx)
	go func() {
		for {
			if work.Sleep(waiting, every) != nil {
				return
			}
			for _, s := range elected {
				p.tracker.Report(waiting, s.vote, catalog.Report{Outcome: election.Failed})
			}
		}
	}()
	return cancel
}

// reportOutcomes tells each election what became of the write of its elected replica.
func (p *Pipeline) reportOutcomes(ctx context.Context, w *pendingWrite, err error) {
	storedAny := len(w.elected) > 0 && err == nil && w.result.Samples+w.result.Histograms > 0
	if storedAny {
		w.eachSource(w.sampleIndex[:len(w.batch.Samples)], w.histogramIndex[:len(w.batch.Histograms)], func(s *haSource) { s.stored = true })
	}
	slices.Sort(w.rejectedSamples)
	slices.Sort(w.rejectedHistograms)
	w.eachSource(w.rejectedSamples, w.rejectedHistograms, func(s *haSource) { s.rejected = true })
	for _, s := range w.elected {
		r := catalog.Report{Outcome: election.Dropped}
		switch limit := (*limits.Error)(nil); {
		case errors.As(err, &limit):
			r.Outcome, r.RetryAfter = election.Failed, limit.After
		case err != nil:
			r.Outcome = election.Failed
		case s.stored:
			r.Outcome, r.Progress = election.Stored, s.Newest
		case s.rejected:
			r.Outcome = election.Rejected
		}
		p.tracker.Report(context.WithoutCancel(ctx), s.vote, r)
	}
}

// eachSource calls f for the sources of samples and histograms, which are sorted indexes into the caller's batch.
func (w *pendingWrite) eachSource(samples, histograms []int32, f func(*haSource)) {
	for _, s := range w.haSeries {
		before := len(samples) + len(histograms)
		for len(samples) > 0 && samples[0] < s.sampleEnd {
			samples = samples[1:]
		}
		for len(histograms) > 0 && histograms[0] < s.histogramEnd {
			histograms = histograms[1:]
		}
		if s.source != nil && len(samples)+len(histograms) < before {
			f(s.source)
		}
	}
}
