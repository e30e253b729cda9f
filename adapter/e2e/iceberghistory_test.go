package e2e

import (
	"fmt"
	"math/rand/v2"
	"net/http"
	"net/url"
	"slices"
	"testing"
	"time"

	"github.com/prometheus/prometheus/model/histogram"
	"github.com/prometheus/prometheus/model/labels"
	"github.com/prometheus/prometheus/model/value"

	"herringbone/internal/seed"
)

const icebergConfig = calmConfig + `
retention: {max_share: 1}
downsampling: [{resolution: 5m, after: 1h, match: '{__name__="temperature"}'}]
`

// icebergHistory applies random operations to the default tenant. Values are integers, so that all sums are exact.
type icebergHistory struct {
	*runningNode
	rng    *rand.Rand
	series []labels.Labels
	from   time.Time // The first of three midnights around which the samples are.
	oldest int       // The first midnight that is within the retention period.
}

// newIcebergHistory starts a node, writes some files and has them converted.
func newIcebergHistory(t *testing.T, config string) *icebergHistory {
	h := &icebergHistory{runningNode: newNode(t, icebergConfig+config), rng: seed.Rand(t), from: daysAgo(t, 4)}
	add := func(metric string, more ...string) {
		h.series = append(h.series, labels.FromStrings(append(more, "__name__", metric, "instance", fmt.Sprint("i", len(h.series)))...))
	}
	for _, job := range []string{"api", "db"} {
		add("up", "job", job)
		add("http_requests_total", "job", job)
		add("latency", "job", job)
		add("temperature", "pod", job, "service.name", job)
		add("temperature", "Pod", job, "value", job)
	}
	for i := range 10 {
		var wide []string
		for j := range 25 {
			wide = append(wide, fmt.Sprint("l", 25*i+j), "v")
		}
		add("wide", wide...)
	}
	h.startReady()
	h.write()
	h.write()
	h.settings(`{"iceberg": true}`)
	return h
}

func (h *icebergHistory) post(path string) { h.mustDo(http.MethodPost, path, "", "") }

// settings changes the tenant's settings, and waits for the compaction that this starts.
func (h *icebergHistory) settings(json string) {
	h.mustDo(http.MethodPatch, "/api/v1/admin/tenants/default", "application/json", `{"settings": `+json+`}`)
	h.post("/-/compact")
}

// midnight returns a time in milliseconds, relative to one of the midnights.
func (h *icebergHistory) midnight(day int, minutes int) int64 {
	return h.from.AddDate(0, 0, day).Add(time.Duration(minutes) * time.Minute).UnixMilli()
}

// write flushes samples of every series. They overlap those of earlier writes.
func (h *icebergHistory) write() {
	var list []sent
	for _, ls := range h.series {
		s := sent{labels: ls}
		for day := h.oldest; day < 3; day++ {
			for minute := -h.rng.IntN(30); minute < 30; minute += 1 + h.rng.IntN(3) {
				p := floatPoint(h.midnight(day, minute), float64(h.rng.IntN(100)))
				if n := uint64(h.rng.IntN(100)); n < 8 {
					p.bits = value.StaleNaN
				} else if ls.Get("__name__") == "latency" {
					p = point{t: p.t, h: &histogram.Histogram{Count: n, ZeroCount: n, Sum: float64(2 * n)}}
				}
				s.points = append(s.points, p)
			}
		}
		list = append(list, s)
	}
	h.mustSend(protocolTwo, list)
	h.flush()
}

func (h *icebergHistory) delete() {
	selectors := []string{`{job="api"}`, `{pod="db"}`, `{Pod="api"}`, `{"service.name"="api"}`, `{l230="v"}`, `{__name__=~"up|temperature"}`}
	start := time.UnixMilli(h.midnight(h.rng.IntN(3), h.rng.IntN(40)-20))
	h.post("/api/v1/admin/tsdb/delete_series?" + url.Values{
		"match[]": {selectors[h.rng.IntN(len(selectors))]}, "start": {seconds(start)}, "end": {seconds(start.Add(time.Duration(h.rng.IntN(20)) * time.Minute))},
	}.Encode())
}

// expire sets a retention period that ends within the samples around the first midnight.
func (h *icebergHistory) expire() {
	h.settings(fmt.Sprintf(`{"retention": "%dm"}`, int(time.Since(h.from).Minutes())-12))
	h.post("/-/expire")
	h.oldest = 1
}

// runDownsampled calls check while the downsampled files are up to date, first without and then with a tombstone. At other times,
// SQL computes rows that engines do not have.
func (h *icebergHistory) runDownsampled(check func()) {
	h.write()
	h.post("/-/compact")
	check()
	h.post("/api/v1/admin/tsdb/delete_series?" + url.Values{
		"match[]": {`{pod="db"}`}, "start": {seconds(time.UnixMilli(h.midnight(1, -10) + 1))}, "end": {seconds(time.UnixMilli(h.midnight(1, 10)))},
	}.Encode())
	check()
}

// run calls check after each of three rounds. They end with overlapping files and tombstones, except for the first.
func (h *icebergHistory) run(check func()) {
	compact := func() { h.post("/-/compact") }
	clean := func() { h.post("/api/v1/admin/tsdb/clean_tombstones"); compact() }
	for _, last := range [][]func(){{h.write, clean}, {h.write, h.delete, h.write, h.delete}, {h.expire, h.write, h.delete}} {
		random := []func(){h.write, h.write, h.delete, compact}
		h.rng.Shuffle(len(random), func(i, j int) { random[i], random[j] = random[j], random[i] })
		for _, operation := range slices.Concat(random[:3], last) {
			operation()
		}
		check()
	}
}
