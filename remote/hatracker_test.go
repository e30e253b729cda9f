package remote

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"log/slog"
	"maps"
	"net/http"
	"net/http/httptest"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/google/go-cmp/cmp"
	"github.com/prometheus/client_golang/prometheus"
	"github.com/prometheus/prometheus/model/labels"
	"github.com/prometheus/prometheus/prompb"
	writev2 "github.com/prometheus/prometheus/prompb/io/prometheus/write/v2"

	"herringbone/remote/election"
	"herringbone/remote/pipeline"
	"herringbone/storage/catalog"
	"herringbone/storage/limits"
	"herringbone/storage/series"
)

// ballot is a catalog that several nodes elect in, by the clock of the test.
type ballot struct {
	mu      sync.Mutex
	asked   int
	away    bool
	elected map[string]catalog.Election
	heard   map[string]time.Time
}

func newBallot() *ballot {
	return &ballot{elected: map[string]catalog.Election{}, heard: map[string]time.Time{}}
}

func (b *ballot) elect(_ context.Context, name string, c catalog.Candidate) (catalog.Election, error) {
	b.mu.Lock()
	defer b.mu.Unlock()
	b.asked++
	if b.away {
		return catalog.Election{}, errors.New("away")
	}
	e, held := b.elected[name]
	if e.Silent = time.Since(b.heard[name]); held && e.Elected != c.Name && e.Silent < c.Silence {
		return e, nil
	}
	b.elected[name], b.heard[name] = e.After(c), time.Now()
	return b.elected[name], nil
}

// pairNode is a handler with HA deduplication. Its store fails with *fail, and its tenants have *limits.
type pairNode struct {
	*handler
	stored *recorder
	fail   *error
	limits *limits.Limits
}

func newPairNode(t *testing.T, b *ballot) pairNode {
	n := pairNode{fail: new(error), limits: &limits.Limits{}}
	n.stored = &recorder{before: func(*series.Batch) (*series.Written, error) {
		if *n.fail != nil {
			return &series.Written{}, *n.fail
		}
		return nil, nil
	}}
	o := DefaultOptions()
	o.MaxWait, o.Registerer = 0, prometheus.NewRegistry()
	o.Pipeline = pipeline.New(pipeline.Options{Store: n.stored, Registerer: o.Registerer, Elect: b.elect, Limits: limits.New(limits.Options{Of: func(series.Tenant) *limits.Limits { return n.limits }})})
	configure(t, o.Pipeline, pipeline.Settings{HATracker: enabledHATracker()})
	n.handler = testHandler(t, o)
	return n
}

func enabledHATracker() pipeline.HATracker {
	o := pipeline.DefaultHATracker()
	o.Enabled = true
	return o
}

// send lets a replica write one current sample for each of some clusters, and returns the status.
func (n pairNode) send(t *testing.T, clusters, replica string) int {
	t.Helper()
	var r prompb.WriteRequest
	for cluster := range strings.SplitSeq(clusters, ",") {
		r.Timeseries = append(r.Timeseries, prompb.TimeSeries{
			Labels:  []prompb.Label{{Name: "__name__", Value: "up"}, {Name: "__replica__", Value: replica}, {Name: "cluster", Value: cluster}},
			Samples: []prompb.Sample{{Value: 1, Timestamp: time.Now().UnixMilli()}},
		})
	}
	return post(n.handler, typeOne, encode(t, &r)).Code
}

// untilElected lets a replica send every second until it is stored, and returns how often it got each other status.
func (n pairNode) untilElected(t *testing.T, cluster, replica string) map[int]int {
	t.Helper()
	statuses := map[int]int{}
	for range 300 {
		status := n.send(t, cluster, replica)
		if status == 204 {
			return statuses
		}
		statuses[status]++
		time.Sleep(time.Second)
	}
	t.Fatalf("replica %s is not elected: %v", replica, statuses)
	return nil
}

func wantStatuses(t *testing.T, what string, got, want map[int]int) {
	t.Helper()
	if !maps.Equal(got, want) {
		t.Errorf("%s: statuses %v, want %v", what, got, want)
	}
}

func wantStatus(t *testing.T, what string, got, want int) {
	t.Helper()
	if got != want {
		t.Errorf("%s: status %d, want %d", what, got, want)
	}
}

// Of a pair one is stored, and the other one once that is silent. The catalog is asked rarely.
func TestPairOnOneNode(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		b := newBallot()
		n := newPairNode(t, b)
		for range 600 { // Ten minutes.
			wantStatus(t, "elected", n.send(t, "eu", "a"), 204)
			wantStatus(t, "other", n.send(t, "eu", "b"), 202)
			wantStatus(t, "another cluster", n.send(t, "us", "b"), 204)
			time.Sleep(time.Second)
		}
		if most := 2 * 600 / 6; b.asked > most+2 {
			t.Errorf("the catalog was asked %d times, want %d at most", b.asked, most)
		}
		if got := registered(t, n.handler, "deduplicated_samples_total", ""); got != 600 {
			t.Errorf("%v samples dropped, want 600", got)
		}
		silent := time.Now().Add(-time.Second)
		for n.send(t, "eu", "b") == 202 && time.Since(silent) < time.Minute {
			time.Sleep(time.Second)
		}
		if took := time.Since(silent); took < 30*time.Second || took > 37*time.Second {
			t.Errorf("the other one was taken after %v", took)
		}
		wantStatus(t, "the first one, back", n.send(t, "eu", "a"), 202)
		for _, c := range n.stored.batches {
			if s := c.Series[0]; strings.Contains(s, "__replica__") || !strings.Contains(s, `cluster="`) {
				t.Fatalf("stored %s", s)
			}
		}
	})
}

// Each server of a pair writes to a node of its own: only one is ever stored.
func TestPairOnTwoNodes(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		b := newBallot()
		one, two := newPairNode(t, b), newPairNode(t, b)
		for range 300 {
			wantStatus(t, "elected", one.send(t, "eu", "a"), 204)
			wantStatus(t, "other", two.send(t, "eu", "b"), 202)
			time.Sleep(time.Second)
		}
		if most := 2 * 300 / 6; b.asked > most+2 {
			t.Errorf("the catalog was asked %d times, want %d at most", b.asked, most)
		}
		wantStatuses(t, "other after silence", two.untilElected(t, "eu", "b"), map[int]int{202: 30})
		wantStatus(t, "first one, back", one.send(t, "eu", "a"), 202)
		wantStatus(t, "first one elsewhere", two.send(t, "eu", "a"), 202)
	})
}

// While the catalog is away nodes go on with what they know.
func TestPairWithoutCatalog(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		b := newBallot()
		both, second, late := newPairNode(t, b), newPairNode(t, b), newPairNode(t, b)
		wantStatus(t, "elected", both.send(t, "eu", "a"), 204)
		wantStatus(t, "other", second.send(t, "eu", "b"), 202)
		wantStatus(t, "other, on a node that will hear the elected one", late.send(t, "eu", "b"), 202)
		wantStatus(t, "elected, on that node", late.send(t, "eu", "a"), 204)
		b.away = true
		elsewhere := map[int]int{}
		for range 300 {
			wantStatus(t, "away: elected", both.send(t, "eu", "a"), 204)
			wantStatus(t, "away: other", both.send(t, "eu", "b"), 202)
			elsewhere[second.send(t, "eu", "b")]++
			time.Sleep(time.Second)
		}
		wantStatuses(t, "away: other, on a node that never heard the elected one", elsewhere, map[int]int{202: 36, 503: 264})
		wantStatuses(t, "away: other, on a node that heard the elected one long ago", late.untilElected(t, "eu", "b"), map[int]int{202: 1, 503: 29}) // It has yet to measure the scrape interval.
		wantStatus(t, "away: a new cluster", both.send(t, "us", "a"), 204)
		wantStatus(t, "away: its other one", both.send(t, "us", "b"), 503)
		wantStatuses(t, "away: other after silence", both.untilElected(t, "eu", "b"), map[int]int{202: 5, 503: 25})
		b.away = false
		time.Sleep(6 * time.Second)
		wantStatuses(t, "back: the catalog's replica has a timeout to return", both.untilElected(t, "eu", "b"), map[int]int{503: 30})
		wantStatus(t, "back: the first one", second.send(t, "eu", "a"), 202)
	})
}

// Series of 2.0 that follow each other may share their labels. Exemplars and metadata come with the elected
// one, and a request without the labels is stored as it is.
func TestPairKeepsTheRest(t *testing.T) {
	b := newBallot()
	r := &recorder{}
	o := testOptions(nil)
	o.Pipeline, o.TypeAndUnitLabels = pipeline.New(pipeline.Options{Store: r, Elect: b.elect}), true
	configure(t, o.Pipeline, pipeline.Settings{HATracker: enabledHATracker()})
	h := testHandler(t, o)
	request := func(replica string, refs []uint32) []byte {
		at := now.UnixMilli()
		ts := func(kind writev2.Metadata_MetricType) writev2.TimeSeries {
			return writev2.TimeSeries{
				LabelsRefs: refs, Samples: []writev2.Sample{{Value: 1, Timestamp: at}}, Metadata: writev2.Metadata{Type: kind, HelpRef: 7},
				Exemplars: []writev2.Exemplar{{LabelsRefs: []uint32{3, 4}, Value: 2, Timestamp: at}},
			}
		}
		return encode(t, &writev2.Request{
			Symbols:    []string{"", "__name__", "up", "__replica__", replica, "cluster", "eu", "Whether it is."},
			Timeseries: []writev2.TimeSeries{ts(0), ts(writev2.Metadata_METRIC_TYPE_GAUGE), ts(0)},
		})
	}
	pair := []uint32{1, 2, 3, 4, 5, 6}
	wantStatus(t, "elected", post(h, typeTwo, request("a", pair)).Code, 204)
	dropped := post(h, typeTwo, request("b", pair))
	wantStatus(t, "other", dropped.Code, 202)
	if got := writtenHeaders(dropped.Header()); got != "3/0/3" {
		t.Errorf("written of the dropped request: %s; Prometheus takes less than it sent for lost", got)
	}
	wantStatus(t, "without a cluster", post(h, typeTwo, request("b", pair[:4])).Code, 204)
	rest := fmt.Sprintf(` sample(t=%d v=3ff0000000000000 start=0) exemplar(t=%d v=4000000000000000 {__replica__="%%s"})`, now.UnixMilli(), now.UnixMilli())
	var got [][]string
	for _, c := range r.batches {
		got = append(got, c.Series)
		if len(c.Metadata) == 0 {
			t.Error("no metadata")
		}
	}
	a, other := fmt.Sprintf(rest, "a"), fmt.Sprintf(rest, "b")
	want := [][]string{
		{`{__name__="up", cluster="eu"}` + a, `{__name__="up", __type__="gauge", cluster="eu"}` + a, `{__name__="up", cluster="eu"}` + a},
		{`{__name__="up", __replica__="b"}` + other, `{__name__="up", __replica__="b", __type__="gauge"}` + other, `{__name__="up", __replica__="b"}` + other},
	}
	if d := cmp.Diff(want, got); d != "" {
		t.Error(d)
	}
	metadata := encode(t, &prompb.WriteRequest{Metadata: []prompb.MetricMetadata{{MetricFamilyName: "up", Type: prompb.MetricMetadata_GAUGE}}})
	wantStatus(t, "metadata alone", post(h, typeOne, metadata).Code, 204)
}

// Senders choose the names: they are bounded, and so is what a node remembers of them.
func TestPairNamesAreBounded(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		b := newBallot()
		n := newPairNode(t, b)
		for _, bad := range []string{strings.Repeat("x", 512+1), "a\x00b", "\xff"} {
			wantStatus(t, "cluster "+bad, n.send(t, bad, "a"), 400)
			wantStatus(t, "replica "+bad, n.send(t, "eu", bad), 400)
		}
		if b.asked > 0 {
			t.Errorf("the catalog was asked for bad names %d times", b.asked)
		}
		for i := range election.MaxClusters {
			wantStatus(t, "cluster", n.send(t, fmt.Sprint(i), "a"), 204)
		}
		before := len(n.stored.batches)
		wantStatus(t, "one too many", n.send(t, "eu,7", "a"), 400)
		if len(n.stored.batches) != before+1 {
			t.Error("the series of a known cluster in the same request was not stored")
		}
		other := batchOf(labels.FromStrings("__name__", "up", "cluster", "eu", "__replica__", "a"))
		if w, err := n.opts.Pipeline.Append(t.Context(), "other", other); err != nil || w.Samples != 1 {
			t.Errorf("another tenant: %+v, %v", w, err)
		}
		wantStatus(t, "a known one", n.send(t, "7", "a"), 204)
		time.Sleep(37 * time.Second)
		wantStatus(t, "when others are silent", n.send(t, "eu", "a"), 204)
	})
}

// Where pairs are not looked for, the log says once that there is one.
func TestPairHint(t *testing.T) {
	var log bytes.Buffer
	o := DefaultOptions()
	o.Pipeline = pipeline.New(pipeline.Options{Store: &recorder{}, Logger: slog.New(slog.NewTextHandler(&log, nil))})
	configure(t, o.Pipeline, pipeline.Settings{HATracker: pipeline.DefaultHATracker()})
	n := pairNode{handler: testHandler(t, o)}
	for _, who := range [][2]string{{"eu", "a"}, {"us", "b"}, {"eu", "a"}, {"", "b"}, {"eu", ""}} {
		wantStatus(t, "no pair", n.send(t, who[0], who[1]), 204)
	}
	if log.Len() > 0 {
		t.Errorf("without a pair: %s", log.String())
	}
	for range 3 {
		wantStatus(t, "pair", n.send(t, "eu", "b"), 204)
	}
	if got := log.String(); strings.Count(got, "remote_write.ha_tracker") != 1 || !strings.Contains(got, `replicas="[a b]"`) {
		t.Errorf("with a pair: %s", got)
	}
}

// A target can override the cluster label, so one request can take part in several elections.
func TestPairDecidesPerSeries(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		n := newPairNode(t, newBallot())
		wantStatus(t, "a wins eu", n.send(t, "eu", "a"), 204)
		wantStatus(t, "b wins ceph", n.send(t, "ceph,eu", "b"), 204)
		wantStatus(t, "a", n.send(t, "ceph,eu", "a"), 204)
		wantStatus(t, "b", n.send(t, "eu,ceph,eu", "b"), 204)
		var got []string
		for _, s := range storedSeries(n.stored) {
			got = append(got, strings.Split(s, `"`)[3])
		}
		if d := cmp.Diff([]string{"eu", "ceph", "eu", "ceph"}, got); d != "" {
			t.Error(d)
		}

		*n.fail = series.ErrOverload
		wantStatus(t, "outage: a", n.send(t, "ceph,eu", "a"), 503)
		wantStatus(t, "outage: b", n.send(t, "ceph,eu", "b"), 503)
		*n.fail = nil
		wantStatus(t, "a waits for b", n.send(t, "ceph,eu", "a"), 503)
		wantStatus(t, "b does not wait for a any more", n.send(t, "ceph,eu", "b"), 204)
		wantStatus(t, "a again", n.send(t, "ceph,eu", "a"), 204)
	})
}

// While the elected replica's writes fail, the standby keeps its samples, on any node, and does not take over.
func TestPairWhileElectedFails(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		b := newBallot()
		one, two := newPairNode(t, b), newPairNode(t, b)
		wantStatus(t, "elected", one.send(t, "eu", "a"), 204)
		*one.fail = series.ErrOverload
		for range 120 {
			wantStatus(t, "failing: elected", one.send(t, "eu", "a"), 503)
			wantStatus(t, "failing: standby", one.send(t, "eu", "b"), 503)
			wantStatus(t, "failing: standby on another node", two.send(t, "eu", "b"), 503)
			time.Sleep(time.Second)
		}
		*one.fail = nil
		wantStatus(t, "recovered: elected", one.send(t, "eu", "a"), 204)
		wantStatus(t, "recovered: standby", one.send(t, "eu", "b"), 202)
		time.Sleep(6 * time.Second)
		wantStatus(t, "recovered: standby on another node", two.send(t, "eu", "b"), 202)

		*one.fail = series.ErrOverload
		wantStatus(t, "the elected replica's last write", one.send(t, "eu", "a"), 503)
		wantStatuses(t, "the standby takes over without a gap", two.untilElected(t, "eu", "b"), map[int]int{202: 6, 503: 30})
	})
}

// A node's downtime is not silence of the elected replica.
func TestPairAfterOutage(t *testing.T) {
	for name, restart := range map[string]bool{"restart": true, "unreachable": false} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				b := newBallot()
				n := newPairNode(t, b)
				outage := func() {
					wantStatus(t, "elected", n.send(t, "eu", "a"), 204)
					if time.Sleep(10 * time.Minute); restart {
						n = newPairNode(t, b)
					}
				}
				outage()
				wantStatus(t, "the standby is first", n.send(t, "eu", "b"), 503)
				time.Sleep(20 * time.Second)
				wantStatus(t, "the elected replica's backlog", n.send(t, "eu", "a"), 204)
				wantStatus(t, "the standby's backlog", n.send(t, "eu", "b"), 202)
				outage()
				wantStatuses(t, "the elected replica never returns", n.untilElected(t, "eu", "b"), map[int]int{503: 30})
			})
		})
	}
}

// Requests that a limit or an overload rejects are not silence either.
func TestPairWhileRejected(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		n := newPairNode(t, newBallot())
		n.limits.SamplesPerSecond = 1
		wantStatus(t, "elected", n.send(t, strings.Repeat("eu,", 200)+"eu", "a"), 204)
		for range 3 { // The elected replica obeys Retry-After, which is longer than the failover timeout.
			wantStatus(t, "limited: elected", n.send(t, "eu", "a"), 429)
			for range 60 {
				wantStatus(t, "limited: standby", n.send(t, "eu", "b"), 503)
				time.Sleep(time.Second)
			}
		}
		n.limits.SamplesPerSecond = 0
		wantStatus(t, "after the limit", n.send(t, "eu", "a"), 204)
		for range 120 {
			time.Sleep(time.Second)
			full := &lease{gate: n.gate, tenant: series.DefaultTenant}
			if err := full.reserve(t.Context(), n.gate.maxBytes); err != nil {
				t.Fatal(err)
			}
			wantStatus(t, "overloaded: elected", n.send(t, "eu", "a"), 503)
			full.release()
			wantStatus(t, "overloaded: standby", n.send(t, "eu", "b"), 503)
		}
		wantStatus(t, "after the overload", n.send(t, "eu", "a"), 204)
	})
}

// Imports are stored as they are, and neither lose nor win an election.
func TestPairIgnoresImports(t *testing.T) {
	b := newBallot()
	n := newPairNode(t, b)
	const want = `{__name__="up", __replica__="b", cluster="eu"}`
	imports := func() {
		t.Helper()
		n.stored.batches = nil
		wantStatus(t, "text", sendTo(n.handler, "/api/v1/import/prometheus", "", "", []byte(`up{cluster="eu",__replica__="b"} 1`)).Code, 204)
		r := httptest.NewRequest(http.MethodPost, "/write", strings.NewReader("up,cluster=eu,__replica__=b value=1"))
		r.Header.Set(OriginHeader, "import")
		w := httptest.NewRecorder()
		n.ServeHTTP(w, r)
		wantStatus(t, "declared by header", w.Code, 204)
		if got := storedSeries(n.stored); len(got) != 2 || !strings.HasPrefix(got[0], want) || !strings.Contains(got[1], `__replica__="b"`) {
			t.Errorf("stored %q", got)
		}
	}
	imports()
	wantStatus(t, "live", n.send(t, "eu", "a"), 204)
	imports()
}

// Retry-After keeps a replica elected on every node, not only on the node that sent it.
func TestPairWithRetryAfterOnAnotherNode(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		b := newBallot()
		one, two := newPairNode(t, b), newPairNode(t, b)
		one.limits.SamplesPerSecond = 1
		wantStatus(t, "elected", one.send(t, strings.Repeat("eu,", 200)+"eu", "a"), 204)
		wantStatus(t, "limited", one.send(t, "eu", "a"), 429)
		for range 60 {
			wantStatus(t, "standby", two.send(t, "eu", "b"), 503)
			time.Sleep(time.Second)
		}
	})
}

// After an outage, a standby keeps the part of its backlog that the elected replica has not covered.
func TestPairBacklogAfterOutage(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		b, began := newBallot(), time.Now()
		n := newPairNode(t, b)
		wantStatus(t, "elected", n.send(t, "eu", "a"), 204)
		*n.fail = series.ErrOverload
		for range 60 {
			time.Sleep(10 * time.Second)
			wantStatus(t, "failing", n.send(t, "eu", "a"), 503)
		}
		time.Sleep(time.Minute)
		n = newPairNode(t, b)
		for offset, want := range map[time.Duration]int{-time.Hour: 202, -time.Minute: 202, time.Second: 503} {
			request := prompb.WriteRequest{Timeseries: []prompb.TimeSeries{{
				Labels:  []prompb.Label{{Name: "__name__", Value: "up"}, {Name: "__replica__", Value: "b"}, {Name: "cluster", Value: "eu"}},
				Samples: []prompb.Sample{{Value: 1, Timestamp: began.Add(offset).UnixMilli()}},
			}}}
			wantStatus(t, fmt.Sprint("standby sample at ", offset), post(n.handler, typeOne, encode(t, &request)).Code, want)
		}
	})
}

// Series that relabelling drops are evidence neither for nor against the elected replica.
func TestPairWithDroppedSeries(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		n := newPairNode(t, newBallot())
		drop := rules(t, "[{source_labels: [__name__], regex: noise, action: drop}]")
		configure(t, n.opts.Pipeline, pipeline.Settings{HATracker: enabledHATracker(), RelabelRules: drop, Retention: func(series.Tenant) time.Duration { return time.Hour }})
		sample := func(name, cluster string, age time.Duration) prompb.TimeSeries {
			return prompb.TimeSeries{
				Labels:  []prompb.Label{{Name: "__name__", Value: name}, {Name: "__replica__", Value: "a"}, {Name: "cluster", Value: cluster}},
				Samples: []prompb.Sample{{Value: 1, Timestamp: time.Now().Add(-age).UnixMilli()}},
			}
		}
		send := func(list ...prompb.TimeSeries) int {
			return post(n.handler, typeOne, encode(t, &prompb.WriteRequest{Timeseries: list})).Code
		}
		wantStatus(t, "an unrelated invalid sample", send(sample("noise", "ceph", 0), sample("up", "eu", 0), sample("up", "", 2*time.Hour)), 400)
		wantStatus(t, "the standby of the dropped cluster", n.send(t, "ceph", "b"), 202)
		*n.fail = series.ErrOverload
		wantStatus(t, "failing", send(sample("up", "eu", 0)), 503)
		wantStatus(t, "dropped", send(sample("noise", "eu", 0)), 204)
		wantStatus(t, "the standby of the failing cluster", n.send(t, "eu", "b"), 503)
	})
}

// A replica that has been replaced fills the gap with its backlog, up to the first sample of its successor.
func TestPairFillsFailoverGap(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		b := newBallot()
		n, other := newPairNode(t, b), newPairNode(t, b)
		wantStatus(t, "elected", n.send(t, "eu", "a"), 204)
		n.untilElected(t, "eu", "b")
		backlog := batchOf(labels.FromStrings("__name__", "up", "cluster", "eu", "__replica__", "a"))
		at := time.Now().UnixMilli()
		backlog.Samples, backlog.Entries[0].Samples = []series.Sample{{T: at - 2}, {T: at - 1}, {T: at}}, 3
		w, err := other.opts.Pipeline.Append(t.Context(), series.DefaultTenant, backlog)
		if err != nil || w.Samples != 2 || w.Deduplicated.Samples != 1 {
			t.Errorf("result %+v, %v; want 2 samples stored and 1 deduplicated", w, err)
		}
		if got := storedSeries(other.stored); len(got) != 1 || strings.Contains(got[0], "__replica__") {
			t.Errorf("stored %q", got)
		}
	})
}

// Rejected writes count as silence however rarely the replicas send.
func TestPairWithRareRejectedWrites(t *testing.T) {
	for _, every := range []time.Duration{10 * time.Second, 40 * time.Second} {
		synctest.Test(t, func(t *testing.T) {
			n := newPairNode(t, newBallot())
			configure(t, n.opts.Pipeline, pipeline.Settings{HATracker: enabledHATracker(), Retention: func(series.Tenant) time.Duration { return time.Hour }})
			began := time.Now()
			send := func(replica string, at time.Time) int {
				time.Sleep(every)
				return post(n.handler, typeOne, encode(t, &prompb.WriteRequest{Timeseries: []prompb.TimeSeries{{
					Labels:  []prompb.Label{{Name: "__name__", Value: "up"}, {Name: "__replica__", Value: replica}, {Name: "cluster", Value: "eu"}},
					Samples: []prompb.Sample{{Value: 1, Timestamp: at.UnixMilli()}},
				}}})).Code
			}
			for range 6 {
				wantStatus(t, "elected", send("a", began.Add(-2*time.Hour)), 400)
				if send("b", began) == 204 {
					return
				}
			}
			t.Errorf("requests every %v: the standby did not take over", every)
		})
	}
}

// A request that runs out of memory before it votes may be the elected replica's.
func TestPairWithOverloadBeforeVote(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		n := newPairNode(t, newBallot())
		wantStatus(t, "elected", n.send(t, "eu", "a"), 204)
		batch := batchOf(labels.FromStrings("__name__", "up", "cluster", "eu", "__replica__", "a"))
		for range 60 {
			time.Sleep(time.Second)
			if _, err := n.opts.Pipeline.Write(t.Context(), pipeline.Write{Tenant: series.DefaultTenant, Batch: batch, Reserve: func(int64) error { return series.ErrOverload }}); err == nil {
				t.Fatal("the write succeeded without memory")
			}
			wantStatus(t, "standby", n.send(t, "eu", "b"), 503)
		}
	})
}

// In an ordinary failover the standby gets no error, however its requests are timed.
func TestPairFailsOverWithoutErrors(t *testing.T) {
	for _, every := range []time.Duration{70 * time.Millisecond, 700 * time.Millisecond, 1300 * time.Millisecond} {
		synctest.Test(t, func(t *testing.T) {
			n := newPairNode(t, newBallot())
			wantStatus(t, "elected", n.send(t, "eu", "a"), 204)
			status := 202
			for began := time.Now(); status == 202 && time.Since(began) < time.Minute; time.Sleep(every) {
				status = n.send(t, "eu", "b")
			}
			wantStatus(t, fmt.Sprint("a standby that sends every ", every), status, 204)
		})
	}
}

// While the store holds a write of the elected replica, the standby keeps its samples and does not take over.
func TestPairWithStalledWrite(t *testing.T) {
	for _, nodes := range []int{1, 2} {
		synctest.Test(t, func(t *testing.T) {
			b := newBallot()
			one := newPairNode(t, b)
			other := one
			if nodes == 2 {
				other = newPairNode(t, b)
			}
			wantStatus(t, "elected", one.send(t, "eu", "a"), 204)
			wantStatus(t, "standby", other.send(t, "eu", "b"), 202)
			release, status := make(chan struct{}), make(chan int)
			var held atomic.Bool
			one.stored.before = func(*series.Batch) (*series.Written, error) {
				if held.CompareAndSwap(false, true) {
					<-release
				}
				return nil, nil
			}
			go func() { status <- one.send(t, "eu", "a") }()
			for second := range 120 {
				time.Sleep(time.Second)
				if got := other.send(t, "eu", "b"); got == 204 || second > 12 && got != 503 {
					t.Errorf("%d nodes: the standby gets %d after %d seconds", nodes, got, second)
					break
				}
			}
			close(release)
			wantStatus(t, "the stalled write", <-status, 204)
			time.Sleep(7 * time.Second)
			wantStatus(t, "standby afterwards", other.send(t, "eu", "b"), 202)
			wantStatus(t, "elected afterwards", one.send(t, "eu", "a"), 204)
		})
	}
}

// Stored series of other clusters, or of none, do not hide that all samples of a cluster are rejected.
func TestPairJudgesEachCluster(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		n := newPairNode(t, newBallot())
		configure(t, n.opts.Pipeline, pipeline.Settings{HATracker: enabledHATracker(), Retention: func(series.Tenant) time.Duration { return time.Hour }})
		up := func(cluster string, age time.Duration) prompb.TimeSeries {
			return prompb.TimeSeries{
				Labels:  []prompb.Label{{Name: "__name__", Value: "up"}, {Name: "__replica__", Value: "a"}, {Name: "cluster", Value: cluster}},
				Samples: []prompb.Sample{{Value: 1, Timestamp: time.Now().Add(-age).UnixMilli()}},
			}
		}
		for range 60 {
			post(n.handler, typeOne, encode(t, &prompb.WriteRequest{Timeseries: []prompb.TimeSeries{up("", 0), up("eu", 2*time.Hour), up("us", 0)}}))
			wantStatus(t, "standby of the stored cluster", n.send(t, "us", "b"), 202)
			status := n.send(t, "eu", "b")
			if status == 204 {
				return
			}
			wantStatus(t, "standby of the rejected cluster", status, 503)
			time.Sleep(time.Second)
		}
		t.Error("the standby did not take over")
	})
}

// A target that is invalid for both replicas delays their other series for one failover timeout. The election
// then follows a replica on which the target is repaired.
func TestPairWithOneInvalidTarget(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		n := newPairNode(t, newBallot())
		configure(t, n.opts.Pipeline, pipeline.Settings{HATracker: enabledHATracker(), Retention: func(series.Tenant) time.Duration { return time.Hour }})
		ageOfTarget := map[string]time.Duration{"a": 2 * time.Hour, "b": 2 * time.Hour}
		send := func(replica string) int {
			var request prompb.WriteRequest
			for i, age := range []time.Duration{0, ageOfTarget[replica]} {
				request.Timeseries = append(request.Timeseries, prompb.TimeSeries{
					Labels:  []prompb.Label{{Name: "__name__", Value: "up"}, {Name: "__replica__", Value: replica}, {Name: "cluster", Value: []string{"prod", "ceph"}[i]}},
					Samples: []prompb.Sample{{Value: 1, Timestamp: time.Now().Add(-age).UnixMilli()}},
				})
			}
			return post(n.handler, typeOne, encode(t, &request)).Code
		}
		for second := range 300 {
			if a, b := send("a"), send("b"); second > 37 && (a == 503 || b == 503) {
				t.Fatalf("after %d s, the replicas get %d and %d", second, a, b)
			}
			time.Sleep(time.Second)
		}
		wantStatus(t, "the other replica, repaired", n.send(t, "ceph", "b"), 204)
		wantStatus(t, "the first replica, repaired later", n.send(t, "ceph", "a"), 202)
	})
}

// A replica that writes within the failover timeout stays elected, however its writes are timed against the standby's.
func TestPairKeepsAHealthyReplica(t *testing.T) {
	for _, every := range []time.Duration{time.Second, 6 * time.Second, 10 * time.Second, 15 * time.Second, 29 * time.Second} {
		for tenths := time.Duration(1); tenths < 10; tenths++ {
			synctest.Test(t, func(t *testing.T) {
				n, lead := newPairNode(t, newBallot()), every*tenths/10
				configure(t, n.opts.Pipeline, pipeline.Settings{HATracker: enabledHATracker()})
				for start := time.Now(); time.Since(start) < 2*time.Minute; time.Sleep(lead) {
					elected := n.send(t, "eu", "a")
					time.Sleep(every - lead)
					if standby := n.send(t, "eu", "b"); elected != 204 || standby != 202 {
						t.Fatalf("writes every %v, the standby %v earlier: statuses %d and %d after %v", every, lead, elected, standby, time.Since(start))
					}
				}
			})
		}
	}
}

// The elected replica could not renew its election during a catalog outage. It keeps it even if the standby's node
// reaches the catalog first.
func TestPairWhenTheCatalogReturns(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		b := newBallot()
		one, two := newPairNode(t, b), newPairNode(t, b)
		wantStatus(t, "elected", one.send(t, "eu", "a"), 204)
		for second := range 300 {
			b.away = second >= 10 && second < 100
			if status := two.send(t, "eu", "b"); status == 204 || status == 503 && second > 120 {
				t.Fatalf("after %d s, the standby gets %d", second, status)
			}
			wantStatus(t, "elected", one.send(t, "eu", "a"), 204)
			time.Sleep(time.Second)
		}
		two.untilElected(t, "eu", "b")

		// The same holds on a node that first sees the pair during the outage.
		three := newPairNode(t, b)
		for second := range 200 {
			b.away = second < 100
			if status := three.send(t, "eu", "a"); status == 204 && second > 110 {
				t.Fatalf("after %d s, the standby is elected on the new node", second)
			}
			wantStatus(t, "elected", two.send(t, "eu", "b"), 204)
			time.Sleep(time.Second)
		}
	})
}

// While the catalog is never up for a whole failover timeout, the standby of a dead replica keeps its samples.
func TestPairWithFlappingCatalog(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		b := newBallot()
		wantStatus(t, "elected", newPairNode(t, b).send(t, "eu", "a"), 204)
		n := newPairNode(t, b)
		for second := range 120 {
			b.away = second%30 >= 20
			if status := n.send(t, "eu", "b"); second >= 36 && status != 503 {
				t.Fatalf("after %d s, the standby gets %d", second, status)
			}
			time.Sleep(time.Second)
		}
		b.away = false
		if statuses := n.untilElected(t, "eu", "b"); statuses[202] > 0 {
			t.Errorf("once the catalog is stable, the standby gets %v", statuses)
		}
	})
}

// A pair with many targets fails over after the timeout, even if each target is scraped less often.
func TestBusyPairDoesNotWaitForAScrape(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		n := newPairNode(t, newBallot())
		stored := func(replica string, second int) bool {
			b := batchOf(labels.FromStrings("__name__", "up", "cluster", "eu", "__replica__", replica, "instance", fmt.Sprint(second%120)))
			b.Samples[0].T = time.Now().UnixMilli()
			w, err := n.opts.Pipeline.Append(t.Context(), "a", b)
			return err == nil && w.Samples == 1
		}
		for second := 0; second < 210; second += 3 {
			if second <= 150 && !stored("a", second) || stored("b", second) != (second >= 186) {
				t.Fatalf("the wrong replica is stored after %d s", second)
			}
			time.Sleep(3 * time.Second)
		}
		if got := registered(t, n.handler, "ha_failovers_total", ""); got != 1 {
			t.Errorf("%v failovers", got)
		}
	})
}
