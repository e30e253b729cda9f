package e2e

import (
	"errors"
	"fmt"
	"math/rand/v2"
	"net/http"
	"net/url"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"herringbone/adapter/server/servertest"
	"herringbone/internal/seed"
	"herringbone/internal/tier"
	"herringbone/storage/storagetest"
)

// These tests apply a random history to a store that downsamples, and to a model, which keeps every sample. Only acknowledged
// operations reach the model. Each result must equal that of the model, or have a warning or an error that names a valid reason.
// downsampledchanges_test.go has the writes and deletes, and downsampledchecks_test.go the queries.
//
// History n uses the seed SEED+n, so SEED=<the name of the subtest> replays it as the first.

func TestDownsamplingModel(t *testing.T) {
	tier.In(t, tier.Short, tier.Downsampling)
	t.Parallel()
	forEachRuleSet(t, tier.Size(1, len(ruleSets), 200), func(t *testing.T) []*runningNode {
		return []*runningNode{newNode(t, "")}
	})
}

func TestDownsamplingModelWithReplicas(t *testing.T) {
	tier.In(t, tier.Normal, tier.Downsampling)
	t.Parallel()
	forEachRuleSet(t, tier.Size(1, 1, 2*len(ruleSets)), func(t *testing.T) (nodes []*runningNode) {
		awaitRoomFor(t, 3)
		database, objects := storagetest.Database(t), storagetest.StartS3(t).URL
		cert, key := filepath.Join(t.TempDir(), "cert.pem"), filepath.Join(t.TempDir(), "key.pem")
		servertest.MakeCertificate(t, cert, key)
		for i := range 3 {
			nodes = append(nodes, newNode(t, onPostgres(database, fmt.Sprint("node-", i))+overS3(objects, "downsampled")+
				fmt.Sprintf("cluster: {replicas: 3, listen: %q, cert_file: %q, key_file: %q, ca_file: %[2]q}\n", freeAddress(t), cert, key)))
		}
		return nodes
	})
}

// ruleSet is the downsampling of one history. No rule drops the series {s="kept"}.
type ruleSet struct {
	name string
	// first are the rules at the start. If there are later ones, they take their place halfway.
	first, later string
	tables       []time.Duration // The resolutions that are configured throughout.
	dropped      []time.Duration // The resolutions that replace raw samples at some time.
}

const (
	keepFiveMinutes = `{resolution: 5m, after: 1d, match: '{s!="b"}'}, `
	keepHours       = `{resolution: 1h, after: 20d}, `
	dropFiveMinutes = `{resolution: 5m, after: 10d, keep_samples: false}, `
	dropHours       = `{resolution: 1h, after: 20d, keep_samples: false}, `
)

var ruleSets = []ruleSet{
	{name: "raw samples are kept", first: keepFiveMinutes + keepHours, tables: []time.Duration{5 * time.Minute, time.Hour}},
	{
		name: "5m is kept beside 1h", first: keepFiveMinutes + dropHours,
		tables: []time.Duration{5 * time.Minute, time.Hour}, dropped: []time.Duration{time.Hour},
	},
	{name: "only 1h", first: dropHours, tables: []time.Duration{time.Hour}, dropped: []time.Duration{time.Hour}},
	{
		name: "1h is derived from 5m", first: dropFiveMinutes + keepHours,
		tables: []time.Duration{5 * time.Minute, time.Hour}, dropped: []time.Duration{5 * time.Minute},
	},
	{
		name: "1h replaces 5m", first: dropFiveMinutes + keepHours,
		later:  dropFiveMinutes + `{resolution: 1h, after: 60d, keep_samples: false, keep_finer: false}, `,
		tables: []time.Duration{5 * time.Minute, time.Hour}, dropped: []time.Duration{5 * time.Minute, time.Hour},
	},
	{
		name:   "the resolution changes",
		first:  `{resolution: 10m, after: 10d, keep_samples: false}, {resolution: 15m, after: 1d}, ` + keepHours,
		later:  `{resolution: 10m, after: 1d}, {resolution: 15m, after: 10d, keep_samples: false}, ` + keepHours,
		tables: []time.Duration{10 * time.Minute, 15 * time.Minute, time.Hour}, dropped: []time.Duration{10 * time.Minute, 15 * time.Minute},
	},
}

// fits reports whether every aggregate that replaces raw samples lies within one interval of a length, in milliseconds.
func (r ruleSet) fits(length int64) bool {
	return !slices.ContainsFunc(r.dropped, func(d time.Duration) bool { return length%d.Milliseconds() != 0 })
}

// coarsest returns the shortest length that fits, in milliseconds.
func (r ruleSet) coarsest() int64 {
	length := time.Minute.Milliseconds()
	for !r.fits(length) {
		length += time.Minute.Milliseconds()
	}
	return length
}

// downsampledHistory is one run.
type downsampledHistory struct {
	t     *testing.T
	rng   *rand.Rand
	rules ruleSet
	model *model

	nodes   []*runningNode
	configs []string     // Of the nodes, without the rules.
	down    *runningNode // A replica that was stopped, or nil.

	// zones are the middles of the few hours that have samples, so that operations often meet. Only the last is too recent for any rule.
	zones []int64
	// oldAnchor and newAnchor are the times of samples that lie outside the zones, so that no metric is ever empty.
	oldAnchor, newAnchor int64

	steps  []string
	counts map[string]int
}

func forEachRuleSet(t *testing.T, histories int, prepare func(*testing.T) []*runningNode) {
	first, start := seed.For(t), seed.Start(t).UTC()
	for i := range uint64(histories) {
		t.Run(fmt.Sprint(first+i), func(t *testing.T) {
			h := &downsampledHistory{
				t: t, rng: rand.New(rand.NewPCG(first+i, 0)), rules: ruleSets[(first+i)%uint64(len(ruleSets))],
				model: newModel(), nodes: prepare(t), counts: map[string]int{},
			}
			defer func() {
				if t.Logf("%s: %v", h.rules.name, h.counts); t.Failed() {
					t.Logf("the history:\n%s", strings.Join(h.steps, "\n"))
				}
			}()
			h.chooseTimes(start)
			h.run()
		})
	}
}

// chooseTimes puts the old zones around midnights, where the intervals of two days, weeks or months meet.
func (h *downsampledHistory) chooseTimes(start time.Time) {
	old := start.Truncate(24*time.Hour).AddDate(0, 0, -130)
	month := old.AddDate(0, 0, 1-old.Day())
	recent := start.Truncate(time.Hour).Add(-5 * time.Hour)
	for _, middle := range []time.Time{
		month,
		month.AddDate(0, 0, pickOne(h.rng, 1, 2, 7)),
		start.Truncate(24*time.Hour).AddDate(0, 0, -3-h.rng.IntN(60)), // Some rules are due.
		recent,
	} {
		h.zones = append(h.zones, middle.UnixMilli())
	}
	h.oldAnchor, h.newAnchor = month.Add(12*time.Hour+time.Minute).UnixMilli(), recent.Add(4*time.Hour).UnixMilli()
}

func pickOne[T any](rng *rand.Rand, of ...T) T { return of[rng.IntN(len(of))] }

func (h *downsampledHistory) run() {
	for _, n := range h.nodes {
		text, err := os.ReadFile(n.config)
		h.must(err)
		h.configs = append(h.configs, string(text))
	}
	h.startWith(h.rules.first)
	h.fill()
	h.randomSteps(12)
	h.settle()
	h.randomSteps(12)
	if h.rules.later != "" {
		h.startWith(h.rules.later)
	} else {
		h.restart()
	}
	h.randomSteps(16)
	h.checkEverything()
	h.settle()
	h.checkEverything()
}

func (h *downsampledHistory) randomSteps(n int) {
	for range n {
		switch k := h.rng.IntN(40); {
		case k < 13:
			h.writeSome()
		case k < 15:
			h.repeatSeries()
		case k < 22:
			h.deleteSome()
		case k < 26:
			h.admin("/-/flush")
		case k < 29:
			h.admin(fmt.Sprint("/-/compact?jobs=", 1+h.rng.IntN(4)))
		case k < 33:
			h.admin("/-/flush")
			h.admin("/-/compact")
		case k < 37:
			h.changeDuringCompaction()
		case k < 39:
			h.admin("/api/v1/admin/tsdb/clean_tombstones")
		default:
			h.restart()
		}
		h.checkSome()
	}
}

func (h *downsampledHistory) note(format string, args ...any) {
	h.steps = append(h.steps, fmt.Sprintf(format, args...))
}

func (h *downsampledHistory) must(err error) {
	h.t.Helper()
	if err != nil {
		h.t.Fatal(err)
	}
}

// node returns any node that is running.
func (h *downsampledHistory) node() *runningNode {
	return pickOne(h.rng, slices.DeleteFunc(slices.Clone(h.nodes), func(n *runningNode) bool { return n == h.down })...)
}

// retry repeats a request while it returns 503, as a client does.
func (h *downsampledHistory) retry(request func() error) (last error) {
	h.t.Helper()
	await(h.t, "a response other than 503", 2*time.Minute, func() error {
		last = request()
		if failsWith(last, http.StatusServiceUnavailable, "") {
			return last
		}
		return nil
	})
	return last
}

func failsWith(err error, status int, text string) bool {
	response, ok := errors.AsType[*answerError](err)
	return ok && response.status == status && strings.Contains(string(response.body), text)
}

// post returns the body of the response to a form.
func (h *downsampledHistory) post(path string, form url.Values) (body []byte, err error) {
	h.t.Helper()
	n := h.node()
	err = h.retry(func() error {
		body, err = n.do(http.MethodPost, path, "application/x-www-form-urlencoded", []byte(form.Encode()))
		return err
	})
	return body, err
}

func (h *downsampledHistory) admin(path string) {
	h.t.Helper()
	h.note("%s", path)
	_, err := h.post(path, nil)
	h.must(err)
}

// startWith starts or restarts all nodes with some rules.
func (h *downsampledHistory) startWith(rules string) {
	h.note("start with %s", rules)
	if len(h.rules.dropped) > 0 {
		rules += `{resolution: 1h, after: 20d, match: '{s="kept"}', keep_samples: true}`
	}
	for i, n := range h.nodes {
		if n.process != nil && n != h.down {
			n.process.stop()
		}
		h.must(os.WriteFile(n.config, []byte(h.configs[i]+calmConfig+"retention: {delay: 0s}\ndownsampling: ["+rules+"]\n"), 0o600))
	}
	h.down = nil
	for _, n := range h.nodes {
		n.start()
	}
	for _, n := range h.nodes {
		n.ready()
	}
}

// restart stops or kills a node. A replica stays down until the next restart or settle, so it returns with an outdated WAL.
func (h *downsampledHistory) restart() {
	h.startStopped()
	n := h.node()
	h.down = n
	if h.rng.IntN(2) == 0 {
		h.note("stop node %d", slices.Index(h.nodes, n))
		n.process.stop()
	} else {
		h.note("kill node %d", slices.Index(h.nodes, n))
		n.process.kill()
	}
	if len(h.nodes) == 1 {
		h.startStopped()
	}
}

func (h *downsampledHistory) startStopped() {
	if h.down != nil {
		h.note("start node %d", slices.Index(h.nodes, h.down))
		h.down.startReady()
		h.down = nil
	}
}

// changeDuringCompaction writes and deletes while jobs may be dropping samples.
func (h *downsampledHistory) changeDuringCompaction() {
	h.admin("/-/flush")
	h.note("begin to compact")
	n, done := h.node(), make(chan error, 1)
	go func() { done <- n.compactAll() }()
	for range 3 {
		pickOne(h.rng, h.writeSome, h.deleteSome)()
	}
	if err := <-done; !failsWith(err, http.StatusServiceUnavailable, "") {
		h.must(err)
	}
	h.note("the compaction has ended")
}

// settle compacts until the oldest samples are downsampled, and dropped if the rules say so. That shows that the history tests something.
func (h *downsampledHistory) settle() {
	h.startStopped()
	await(h.t, "the oldest samples to be downsampled", 2*time.Minute, func() error {
		h.admin("/-/flush")
		h.admin("/-/compact")
		at := seconds(time.UnixMilli(h.oldAnchor).Truncate(time.Hour).Add(time.Hour))
		form := url.Values{"query": {`count_over_time(m{s="a"}[1h])`}, "time": {at}, "max_source_resolution": {"raw"}}
		if len(h.rules.dropped) > 0 {
			if _, err := h.post("/api/v1/query", form); !failsWith(err, http.StatusUnprocessableEntity, samplesWereDropped) {
				return errors.Join(errors.New("the raw samples are still there"), err)
			}
			return nil
		}
		form.Set("max_source_resolution", "exact")
		form.Set("format", "text")
		if text, err := h.post("/api/v1/explain", form); err != nil || !strings.Contains(string(text), "from: aggregates of 1h") {
			return errors.Join(fmt.Errorf("no aggregates are read: %s", text), err)
		}
		return nil
	})
}
