package e2e

import (
	"encoding/json"
	"errors"
	"fmt"
	"math/rand/v2"
	"net/url"
	"slices"
	"testing"
	"time"

	"github.com/google/go-cmp/cmp"
	"github.com/prometheus/prometheus/model/labels"
	"github.com/prometheus/prometheus/model/value"
	"github.com/prometheus/prometheus/prompb"
	"github.com/prometheus/prometheus/tsdb/tsdbutil"

	"herringbone/internal/seed"
	"herringbone/internal/tier"
	"herringbone/storage/storagetest"
)

// upgradeWithUnflushedSamples upgrades two shards and a query node one node at a time, and rolls them back.
// After each restart, every node must return what the shards have in memory.
func upgradeWithUnflushedSamples(t *testing.T) {
	tier.In(t, tier.Release)
	c, old := newShardedCluster(t, storagetest.Database(t), 2, 2), findReleased(t)
	c.start(old)
	now := time.Now().Truncate(time.Minute)
	m := &mixedCluster{shardedCluster: c, rng: seed.Rand(t), model: newModel(), from: now.Add(-mixedSteps * time.Minute), to: now}
	m.checkUnflushed()

	// A node may read from any replica of a shard. In this order, one shard is entirely old and the other
	// entirely new when the query node restarts, so each version has to read from both versions.
	order := slices.Concat(c.shards[0], []*runningNode{c.queryNode}, c.shards[1])
	for _, phase := range []struct{ name, binary string }{{"upgrading", adapterBinary}, {"rolling back", old}} {
		for _, n := range order {
			t.Log(phase.name, n.name)
			n.restartWith(phase.binary)
			c.awaitConnected()
			m.checkUnflushed()
		}
	}
}

const (
	mixedSteps = 30 // Samples per series, one minute apart.
	mixedPods  = 12 // Series per metric and round.
	// mixedPanel always has the same range, so its cached result outlives the peers that it was read from.
	mixedPanel = `sum by (pod) (load)`
)

// mixedCluster compares nodes of two versions with a model. Each round adds series with its number in the label "round".
type mixedCluster struct {
	*shardedCluster
	rng       *rand.Rand
	model     *model
	exemplars []string // In the form of server.exemplars.
	from, to  time.Time
	round     int
}

// checkUnflushed runs rounds until no flush interferes with one, since a restart can cause a late flush.
// A wrong result in any round fails the test.
func (m *mixedCluster) checkUnflushed() {
	for range 5 {
		flushed := m.flushedSamples()
		m.runRound()
		isEmpty := func(n *runningNode) bool { return n.mustMetric("herringbone_storage_memory_series") == 0 }
		if m.flushedSamples() == flushed && !slices.ContainsFunc(m.replicas(), isEmpty) {
			return
		}
	}
	m.t.Fatal("the samples did not stay in the memory of all replicas in any round")
}

func (m *mixedCluster) flushedSamples() (sum float64) {
	for _, n := range m.replicas() {
		sum += n.mustMetric("herringbone_storage_flushed_samples_total")
	}
	return sum
}

func (m *mixedCluster) runRound() {
	m.round++
	m.addSeries()
	m.onEachNode(m.checkPanel)
	m.overwriteOne()
	m.onEachNode(m.checkPanel)
	m.overwriteFirstRound()
	m.onEachNode(m.checkPanel, m.checkQueries, m.checkSamples, m.checkExemplars, m.checkLookups)
}

func (m *mixedCluster) onEachNode(checks ...func(*runningNode) error) {
	m.t.Helper()
	for _, n := range m.nodes() {
		var errs []error
		for _, check := range checks {
			errs = append(errs, check(n))
		}
		if err := errors.Join(errs...); err != nil {
			m.t.Fatalf("round %d, %s (upgraded: %t): %v", m.round, n.name, n.binary == adapterBinary, err)
		}
	}
}

func mixedLabels(metric string, round, pod int) labels.Labels {
	return labels.FromStrings("__name__", metric, "round", fmt.Sprint(round), "pod", fmt.Sprint(pod))
}

func (m *mixedCluster) timeOf(step int) int64 {
	return m.from.Add(time.Duration(step) * time.Minute).UnixMilli()
}

// write sends the samples to a random replica, which forwards the other shard's samples.
func (m *mixedCluster) write(batch []sent) {
	replicas := m.replicas()
	replicas[m.rng.IntN(len(replicas))].mustSend(protocolOne, batch)
	m.model.write(batch)
}

// addSeries writes series of each sample type. Each has a staleness marker and an exemplar.
func (m *mixedCluster) addSeries() {
	var batch []sent
	add := func(metric string, sample func(t, v int64) point) {
		for pod := range mixedPods {
			s := sent{labels: mixedLabels(metric, m.round, pod)}
			for step := range mixedSteps {
				s.points = append(s.points, sample(m.timeOf(step), m.rng.Int64N(1000)))
			}
			stale := 1 + m.rng.IntN(mixedSteps-1)
			s.points[stale] = point{t: m.timeOf(stale), bits: value.StaleNaN}

			trace, at := labels.FromStrings("trace_id", fmt.Sprint(m.rng.Uint64())), m.timeOf(stale-1)
			s.exemplars = []prompb.Exemplar{{Labels: prompb.FromLabels(trace, nil), Value: float64(pod), Timestamp: at}}
			m.exemplars = append(m.exemplars, fmt.Sprintf("%s %s %d @ %s", s.labels, trace, pod, seconds(time.UnixMilli(at))))
			batch = append(batch, s)
		}
	}
	add("load", func(t, v int64) point { return floatPoint(t, float64(v)/8) }) // Sums of eighths are exact.
	add("latency_integer", func(t, v int64) point { return point{t: t, h: tsdbutil.GenerateTestHistogram(v)} })
	add("latency_float", func(t, v int64) point { return point{t: t, fh: tsdbutil.GenerateTestGaugeFloatHistogram(v)} })
	add("latency_custom", func(t, v int64) point { return point{t: t, h: tsdbutil.GenerateTestCustomBucketsHistogram(v)} })
	slices.Sort(m.exemplars)
	m.write(batch)
}

// overwriteOne changes a single sample of this round. The other shard receives no write, so its nodes
// learn only from their peers that the cached panel is outdated.
func (m *mixedCluster) overwriteOne() {
	changed := floatPoint(m.timeOf(m.rng.IntN(mixedSteps)), -1)
	m.write([]sent{{labels: mixedLabels("load", m.round, m.rng.IntN(mixedPods)), points: []point{changed}}})
}

// overwriteFirstRound changes series that restarts have flushed. It also sends staleness markers for existing
// samples. These must have no effect, even if the peer has only the marker in memory.
func (m *mixedCluster) overwriteFirstRound() {
	var batch []sent
	for pod := range mixedPods {
		step := m.rng.IntN(mixedSteps - 1)
		points := []point{floatPoint(m.timeOf(step), float64(-m.round)), {t: m.timeOf(step + 1), bits: value.StaleNaN}}
		batch = append(batch, sent{labels: mixedLabels("load", 1, pod), points: points})
	}
	m.write(batch)
}

// checkPanel checks the panel's result repeatedly, until the node serves it from the results cache.
func (m *mixedCluster) checkPanel(n *runningNode) error {
	for range 20 {
		cached := n.mustMetric(cachedStepsMetric)
		if err := m.checkQuery(n, mixedPanel); err != nil {
			return err
		}
		if n.mustMetric(cachedStepsMetric) >= cached+mixedSteps {
			return nil
		}
	}
	return errors.New("the panel is never served from the results cache")
}

func (m *mixedCluster) checkQueries(n *runningNode) error {
	round := fmt.Sprintf(`{round="%d"}`, m.round)
	return errors.Join(
		m.checkQuery(n, `count by (round) (load)`), // Needs only timestamps and staleness markers.
		m.checkQuery(n, `sum by (pod) (load * on (round, pod) histogram_count(latency_integer`+round+`))`),
		m.checkQuery(n, `histogram_count(sum(latency_float`+round+`)) + histogram_count(sum(latency_custom`+round+`))`),
	)
}

func (m *mixedCluster) checkQuery(n *runningNode, expr string) error {
	want, err := m.model.queryRange(expr, m.from, m.to, time.Minute)
	if err != nil || len(want) == 0 {
		m.t.Fatalf("%s: the model returns %d series, error %v", expr, len(want), err)
	}
	data, err := n.call("query_range", rangeForm(expr, m.from, m.to, time.Minute))
	if err != nil {
		return err
	}
	got, err := parseMatrix(data)
	if err != nil {
		return err
	}
	if err := compareMatrix(got, want, 0); err != nil {
		return fmt.Errorf("%s: %w", expr, err)
	}
	return nil
}

// checkSamples reads the series that this round has written, and those that were in memory during the last restart.
func (m *mixedCluster) checkSamples(n *runningNode) error {
	rounds := labels.MustNewMatcher(labels.MatchRegexp, "round", fmt.Sprintf("1|%d|%d", m.round-1, m.round))
	got, err := n.readSamples(m.from.UnixMilli(), m.to.UnixMilli(), rounds)
	if err != nil {
		return err
	}
	return compare(got, m.model.answer(m.from.UnixMilli(), m.to.UnixMilli(), rounds))
}

func (m *mixedCluster) checkExemplars(n *runningNode) error {
	got, err := n.exemplars(m.from, m.to)
	if err == nil && !slices.Equal(got, m.exemplars) {
		err = fmt.Errorf("exemplars (-want +got):\n%.3000s", cmp.Diff(m.exemplars, got))
	}
	return err
}

// checkLookups looks up this round's floats, which are in no file, with limits around the number of results.
func (m *mixedCluster) checkLookups(n *runningNode) error {
	want := map[string][]string{"labels": {"__name__", "pod", "round"}}
	for pod := range mixedPods {
		want["label/pod/values"] = append(want["label/pod/values"], fmt.Sprint(pod))
		want["series"] = append(want["series"], fmt.Sprint(mixedLabels("load", m.round, pod).Map()))
	}
	var errs []error
	for path, all := range want {
		for _, limit := range []int{1, len(all) - 1, len(all), len(all) + 1} {
			errs = append(errs, checkLimitedLookup(n, path, fmt.Sprintf(`load{round="%d"}`, m.round), limit, all))
		}
	}
	return errors.Join(errs...)
}

// checkLimitedLookup accepts any subset of all that has the right size, with a warning exactly if it is truncated.
func checkLimitedLookup(n *runningNode, path, selector string, limit int, all []string) error {
	text, err := n.get("/api/v1/" + path + "?" + url.Values{"match[]": {selector}, "limit": {fmt.Sprint(limit)}}.Encode())
	if err != nil {
		return fmt.Errorf("%s with limit %d: %w", path, limit, err)
	}
	var got struct {
		Data     []any
		Warnings []string
	}
	if err := json.Unmarshal(text, &got); err != nil {
		return err
	}
	valid := map[string]bool{}
	for _, item := range got.Data {
		if key := fmt.Sprint(item); slices.Contains(all, key) {
			valid[key] = true
		}
	}
	count := min(limit, len(all))
	warned, truncated := len(got.Warnings) > 0, count < len(all)
	if len(got.Data) != count || len(valid) != count || warned != truncated {
		return fmt.Errorf("%s with limit %d returned %s, want %d of %v", path, limit, text, count, all)
	}
	return nil
}
