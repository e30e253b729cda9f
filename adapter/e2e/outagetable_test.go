package e2e

import (
	"context"
	"fmt"
	"math"
	"net/url"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/prometheus/prometheus/model/labels"

	"herringbone/internal/seed"
	"herringbone/internal/tier"
)

// quickResend lets alerts expire after 80 seconds, which still leaves time to take over a lost node's groups.
const quickResend = 20 * time.Second

// TestDependencyOutage checks who is paged when one incident begins and another ends during an outage,
// and that every node accepts writes and returns exact results meanwhile.
func TestDependencyOutage(t *testing.T) {
	tier.In(t, tier.Normal, tier.Cluster)
	// Only the rows run in parallel. Next to tests that generate load, their nodes would miss their timeouts.
	for _, row := range []struct {
		name    string
		tier    tier.Tier
		fault   fault
		disturb func(*runningNode)
	}{
		{"database refuses", tier.Cluster, databaseRefuses, nil},
		{"database rejects connections", tier.Cluster, databaseRejectsConnections, nil},
		{"database hangs", tier.Cluster, databaseHangs, nil},
		{"database is read-only", tier.Cluster, databaseIsReadOnly, nil},
		{"database hangs and a replica is lost", tier.Normal, databaseHangs, loseReplica},
		{"database refuses and a replica restarts", tier.Cluster, databaseRefuses, restartReplica},
		{"bucket refuses", tier.Normal, bucketRefuses, nil},
		{"bucket hangs", tier.Cluster, bucketHangs, nil},
		{"bucket is read-only", tier.Cluster, bucketIsReadOnly, nil},
		{"bucket hangs and a replica is lost", tier.Cluster, bucketHangs, loseReplica},
		{"bucket refuses and a replica restarts", tier.Cluster, bucketRefuses, restartReplica},
	} {
		t.Run(row.name, func(t *testing.T) {
			tier.In(t, row.tier, tier.Cluster)
			t.Parallel()
			surviveOutage(t, row.fault, row.disturb)
		})
	}
	t.Run("bucket throttles while dashboards wait", throttleDashboards)
	t.Run("both refuse", loseBothDependencies)
}

func surviveOutage(t *testing.T, prepare fault, disturb func(*runningNode)) {
	c := newOutageCluster(t, outageOptions{shards: 2, groups: 4, resendDelay: tier.Size(time.Minute, time.Minute, quickResend)})
	o := prepare(c)
	c.run(adapterBinary)
	if o.gauge == bucketGauge {
		c.awaitCachedFiles()
	}
	began := c.begin(o)
	probeUntil := func(age time.Duration) {
		t.Helper()
		for range 3 { // The second and third round overlap with cached results.
			c.writeProbes()
			c.checkProbes()
			time.Sleep(time.Until(began.Add(age)) / 2)
		}
		time.Sleep(time.Until(began.Add(age)))
	}
	if disturb != nil {
		c.disturbed = c.chooseRuleOwner()
		disturb(c.disturbed)
	}
	c.writeProbes()
	c.checkProbes()
	c.failFlush(o)
	probeUntil(cachedStateTerm)

	c.pager.wantHistory("begins")
	c.pager.wantHistory("ends", "firing")
	c.switched.Store(true)
	c.pager.await("firing", "begins")
	c.pager.await("resolved", "ends")
	probeUntil(tier.Size(0, 0, c.timeToExpire()))

	c.end(o)
	c.awaitRecordedSeries()
	for _, name := range []string{"watchdog", "ongoing", "begins"} {
		c.pager.wantHistory(name, "firing")
	}
	c.pager.wantHistory("healthy")
	c.pager.await("resolved", "ends") // After a takeover, it may fire again until the next evaluation.
}

// timeToExpire is the length of an outage that expires all alerts that the cluster stops renewing.
func (c *outageCluster) timeToExpire() time.Duration {
	return cachedStateTerm + 4*c.options.resendDelay
}

// throttleDashboards checks that alerts and queries for recent samples continue while more panels than there are query slots
// wait for a bucket that only throttles.
func throttleDashboards(t *testing.T) {
	tier.In(t, tier.Cluster)
	t.Parallel()
	c := newOutageCluster(t, outageOptions{shards: 1, groups: 4, resendDelay: time.Minute, config: "query: {max_concurrency: 2}\n"})
	o := bucketThrottles(c)
	c.run(adapterBinary)
	c.awaitCachedFiles()
	old := c.flushOldSample()
	c.begin(o)

	dashboards, closeDashboards := context.WithCancel(t.Context())
	var panels sync.WaitGroup
	defer panels.Wait()
	defer closeDashboards()
	var rejected atomic.Int64
	for _, n := range c.nodes() {
		for range 20 {
			panels.Go(func() {
				for tick := time.Tick(2 * time.Second); dashboards.Err() == nil; <-tick {
					_, err := c.asUser(n).get(fmt.Sprint("/api/v1/query?query=old&time=", old.Unix()+1))
					if isUnavailable(err, "object store") {
						rejected.Add(1)
					} else if err != nil { // The node that wrote the file has it in its cache.
						t.Errorf("a panel on %s got %v, want 503 with the cause", n.name, err)
						return
					}
				}
			})
		}
	}
	c.switched.Store(true)
	c.pager.await("firing", "begins")
	c.pager.await("resolved", "ends")
	for _, n := range c.nodes() {
		c.awaitValue(n, "count(broken)", 4)
		c.eventually(n.name+" to report the outage", func() error {
			if n.mustMetric(o.gauge) != 1 {
				return fmt.Errorf("%s is 0", o.gauge)
			}
			return nil
		})
	}
	if rejected.Load() == 0 {
		t.Error("no panel needed the bucket")
	}
	closeDashboards()

	c.end(o)
	c.awaitRecordedSeries()
	for _, name := range []string{"watchdog", "ongoing", "begins"} {
		c.pager.wantHistory(name, "firing")
	}
	c.pager.wantHistory("healthy")
}

// flushOldSample creates a file that is too old to be prefetched, and returns the time of its sample. Afterwards, every node
// has cached the other files.
func (c *outageCluster) flushOldSample() time.Time {
	at := time.Now().Add(-5 * 24 * time.Hour)
	c.write(c.replicas()[0], []sent{{labels: labels.FromStrings("__name__", "old"), points: []point{floatPoint(at.UnixMilli(), 1)}}})
	c.flushShards()
	c.eventually("all nodes to cache the recent files", func() error {
		var missing float64
		for _, n := range c.nodes() {
			if _, err := c.asUser(n).get("/api/v1/query?query=unknown&time=0"); err != nil { // It updates the snapshot.
				return err
			}
			missing += n.mustMetric("herringbone_catalog_files") - n.mustMetric("herringbone_object_cache_objects")
		}
		if readers := len(c.nodes()) - 1; int(missing) > readers { // Only its writer has the old file.
			return fmt.Errorf("%v files are not cached", missing)
		}
		return nil
	})
	return at
}

// loseBothDependencies checks that only Watchdog expires when no rule can be evaluated, and that writes continue.
func loseBothDependencies(t *testing.T) {
	tier.In(t, tier.Cluster)
	t.Parallel()
	c := newOutageCluster(t, outageOptions{shards: 2, groups: 4, resendDelay: quickResend})
	both := []outageSwitch{databaseRefuses(c), bucketRefuses(c)}
	c.run(adapterBinary)
	began := c.begin(both...)
	c.switched.Store(true)
	c.writeProbes()
	for _, n := range c.nodes() {
		if err := c.queryProbes(n); !isUnavailable(err, "catalog") {
			t.Errorf("a query on %s returned %v, want 503 with the cause", n.name, err)
		}
	}
	c.pager.await("resolved", "watchdog")
	time.Sleep(time.Until(began.Add(c.timeToExpire())))
	c.writeProbes()
	c.pager.wantHistory("begins")
	c.pager.wantHistory("ends", "firing")

	c.end(both...)
	c.pager.await("firing", "watchdog", "begins")
	c.pager.await("resolved", "ends")
	c.awaitRecordedSeries()
	c.pager.wantHistory("ongoing", "firing")
	c.pager.wantHistory("healthy")
}

// TestOutageOutlastsMemory writes more than storage.memory can hold during an outage of each dependency.
// Afterwards no sample is missing, and the evaluations that failed meanwhile are filled in.
func TestOutageOutlastsMemory(t *testing.T) {
	tier.In(t, tier.Cluster)
	t.Parallel()
	const config = "storage: {memory: 16MiB, memory_per_generation: 4MiB, max_log: 1GiB}\n"
	for name, prepare := range map[string]fault{"database": databaseRefuses, "bucket": bucketRefuses} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			c := newOutageCluster(t, outageOptions{shards: 1, groups: 2, resendDelay: time.Minute, config: config})
			o := prepare(c)
			c.run(adapterBinary)
			c.awaitCachedFiles()
			c.begin(o)
			c.writeProbes()
			want := c.exceedMemory()
			time.Sleep(5 * outageInterval) // The rules look back into the unloaded range, so this is the gap.
			c.writeProbes()
			for _, n := range c.nodes() {
				if err := c.queryProbes(n); !isUnavailable(err, "memory", "WAL") {
					t.Errorf("a query of the unloaded range on %s returned %v, want 503 with the cause", n.name, err)
				}
				c.awaitValue(n, "count(last_over_time(broken[5s]))", 4)
			}

			c.end(o)
			for _, n := range c.nodes() {
				c.awaitValue(n, "sum(count_over_time(bulk[2h]))", countNotStale(want))
			}
			for i := range bulkSeries { // One series at a time, to stay within the limits of remote read.
				series := bulkLabels(i)
				got, err := c.asUser(c.queryNode).readSamples(0, math.MaxInt64/2, metricIs("bulk"), labels.MustNewMatcher(labels.MatchEqual, "i", series.Get("i")))
				if err == nil {
					err = compare(got, answer{series.String(): want[series.String()]})
				}
				if err != nil {
					t.Fatal(err)
				}
			}
			c.awaitRecordedSeries()
			c.pager.wantHistory("ongoing", "firing")
		})
	}
}

const bulkSeries = 50

func bulkLabels(i int) labels.Labels {
	return labels.FromStrings("__name__", "bulk", "i", fmt.Sprint(i))
}

// exceedMemory writes 20 MB of random values, and returns them.
func (c *outageCluster) exceedMemory() answer {
	const requests, samplesPerSeries = 100, 500
	rng, from, written := seed.Rand(c.t), time.Now().Add(-time.Minute).UnixMilli(), answer{}
	for request := range requests {
		var batch []sent
		for i := range bulkSeries {
			s := sent{labels: bulkLabels(i)}
			for k := range samplesPerSeries {
				s.points = append(s.points, floatPoint(from+int64(request*samplesPerSeries+k), rng.NormFloat64()))
			}
			batch = append(batch, s)
			written[s.labels.String()] = append(written[s.labels.String()], s.points...)
		}
		c.write(c.replicas()[request%3], batch)
	}
	return written
}

func (c *outageCluster) awaitValue(n *runningNode, expr string, want int) {
	c.t.Helper()
	c.eventually(expr+" on "+n.name, func() error {
		data, err := c.asUser(n).call("query", url.Values{"query": {expr}})
		if err == nil && !strings.Contains(string(data), fmt.Sprintf(`"%d"`, want)) {
			err = fmt.Errorf("got %s, want %d", data, want)
		}
		return err
	})
}
