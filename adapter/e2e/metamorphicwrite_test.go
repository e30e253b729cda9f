package e2e

import (
	"bytes"
	"encoding/json"
	"fmt"
	"io"
	"maps"
	"math"
	"net/http"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/prometheus/prometheus/model/labels"
	"go.opentelemetry.io/collector/pdata/pcommon"
	"go.opentelemetry.io/collector/pdata/pmetric/pmetricotlp"
)

// This file has the writes of TestMetamorphic: every protocol, through every stage of the write pipeline.

// historyWriteConfig turns all stages on. Replica a is elected for the whole history, and a single series uses up the
// limit of the metric capped.
const historyWriteConfig = `
remote_write: {ha_tracker: {enabled: true, failover_timeout: 1h}}
receive_relabel_configs:
  - {source_labels: [__name__], regex: noise, action: drop}
  - {regex: pod, action: labeldrop}
limits:
  label_value_length: 40
  selectors: [{match: '{__name__="capped"}', active_series: 1}]
influx: {skip_single_field: true}
`

// historyRetention is storage.retention in historyConfig.
const historyRetention = 3650 * 24 * time.Hour

// writeFormat is one way of sending samples.
type writeFormat struct {
	name, path, contentType string
	encode                  func([]sent) ([]byte, error)
	remoteWrite             bool // Only remote write carries histograms, staleness markers and every NaN.
	imported                bool
}

var writeFormats = []writeFormat{
	{name: "remote write 2.0", path: "/api/v1/write", contentType: "application/x-protobuf;proto=" + protocolTwo.message, encode: encodeTwo, remoteWrite: true},
	{name: "remote write 1.0", path: "/api/v1/write", contentType: "application/x-protobuf", encode: encodeOne, remoteWrite: true},
	{name: "import tsdb", path: "/api/v1/write", contentType: "application/x-protobuf;proto=" + protocolTwo.message, encode: encodeTwo, remoteWrite: true, imported: true},
	{name: "OTLP", path: "/v1/metrics", contentType: "application/x-protobuf", encode: encodeGauges},
	{name: "line protocol", path: "/api/v2/write?precision=ms", encode: encodeLines(influxLine)},
	{name: "JSON lines", path: "/api/v1/import", encode: encodeLines(jsonLine), imported: true},
	{name: "text", path: "/api/v1/import/prometheus", encode: encodeLines(textLine), imported: true},
	{name: "CSV", path: "/api/v1/import/csv?format=" + csvFormat(), encode: encodeLines(csvLine), imported: true},
}

func encodeGauges(list []sent) ([]byte, error) {
	req := pmetricotlp.NewExportRequest()
	metrics := req.Metrics().ResourceMetrics().AppendEmpty().ScopeMetrics().AppendEmpty().Metrics()
	for _, s := range list {
		m := metrics.AppendEmpty()
		m.SetName(s.labels.Get(labels.MetricName))
		points := m.SetEmptyGauge().DataPoints()
		for _, p := range s.points {
			to := points.AppendEmpty()
			to.SetTimestamp(pcommon.NewTimestampFromTime(time.UnixMilli(p.t)))
			to.SetDoubleValue(math.Float64frombits(p.bits))
			withoutName(s.labels).Range(func(l labels.Label) { to.Attributes().PutStr(l.Name, l.Value) })
		}
	}
	return req.MarshalProto()
}

func withoutName(ls labels.Labels) labels.Labels {
	return labels.NewBuilder(ls).Del(labels.MetricName).Labels()
}

// encodeLines returns the encoder of a format with one line per sample.
func encodeLines(line func(ls labels.Labels, t int64, v float64) string) func([]sent) ([]byte, error) {
	return func(list []sent) (body []byte, _ error) {
		for _, s := range list {
			for _, p := range s.points {
				body = append(append(body, line(s.labels, p.t, math.Float64frombits(p.bits))...), '\n')
			}
		}
		return body, nil
	}
}

func influxLine(ls labels.Labels, t int64, v float64) string {
	key := ls.Get(labels.MetricName)
	withoutName(ls).Range(func(l labels.Label) { key += "," + l.Name + "=" + l.Value })
	return fmt.Sprintf("%s value=%v %d", key, v, t)
}

func jsonLine(ls labels.Labels, t int64, v float64) string {
	metric, _ := json.Marshal(ls) // Labels always marshal.
	return fmt.Sprintf(`{"metric":%s,"values":[%v],"timestamps":[%d]}`, metric, v, t)
}

func textLine(ls labels.Labels, t int64, v float64) string {
	return fmt.Sprintf("%s%s %v %d", ls.Get(labels.MetricName), withoutName(ls).StringNoSpace(), v, t)
}

// A CSV row has the time, then a column for each label, then a column for each metric.
var (
	csvLabels  = []string{"host", "job", "cluster", "__replica__", "pod"}
	csvMetrics = slices.Concat(historyMetrics, []string{"noise", "capped"})
)

func csvFormat() string {
	format := "1:time:unix_ms"
	for i, name := range csvLabels {
		format += fmt.Sprintf(",%d:label:%s", 2+i, name)
	}
	for i, name := range csvMetrics {
		format += fmt.Sprintf(",%d:metric:%s", 2+len(csvLabels)+i, name)
	}
	return format
}

func csvLine(ls labels.Labels, t int64, v float64) string {
	row := strconv.FormatInt(t, 10)
	for _, name := range csvLabels {
		row += "," + ls.Get(name)
	}
	return row + strings.Repeat(",", 1+slices.Index(csvMetrics, ls.Get(labels.MetricName))) + fmt.Sprint(v)
}

// send writes one request in a random format: new, late and repeated samples, and some that will not be stored.
func (h *history) send() {
	f := writeFormats[max(0, h.rng.IntN(len(writeFormats)+2)-2)] // Remote write 2.0 three times as often.
	var list []sent
	for _, metric := range historyMetrics {
		for host := range 4 {
			if h.rng.IntN(3) == 0 {
				list = h.appendSeries(list, f, h.series(metric, host), h.points(metric))
			}
		}
	}
	old, future := time.Now().Add(-historyRetention-24*time.Hour).UnixMilli(), time.Now().Add(time.Hour).UnixMilli()
	for _, odd := range []sent{
		{labels: labels.FromStrings("__name__", "noise"), points: []point{floatPoint(h.from, 1)}},
		{labels: labels.FromStrings("__name__", "capped", "host", "second"), points: []point{floatPoint(h.from, 1)}},
		{labels: labels.FromStrings("__name__", "gauge", "host", strings.Repeat("x", 41)), points: []point{floatPoint(h.from, 1)}},
		{labels: h.series("gauge", 0), points: []point{floatPoint(old, 1), floatPoint(h.from, 2)}},
		{labels: h.series("gauge", 1), points: []point{floatPoint(h.from, 2), floatPoint(future, 1)}},
	} {
		if h.rng.IntN(5) == 0 {
			list = slices.Insert(list, h.rng.IntN(len(list)+1), odd)
		}
	}
	h.write(f, list)
}

// appendSeries adds a series as a client might send it: from one replica of a pair, or twice with different values.
func (h *history) appendSeries(list []sent, f writeFormat, ls labels.Labels, points []point) []sent {
	if !f.remoteWrite {
		points = slices.DeleteFunc(points, func(p point) bool {
			v := math.Float64frombits(p.bits)
			return p.h != nil || math.IsNaN(v) || math.IsInf(v, 0)
		})
	}
	if len(points) == 0 {
		return list
	}
	b := labels.NewBuilder(ls)
	if ls.Has("cluster") {
		b.Set("__replica__", []string{"a", "a", "b", ""}[h.rng.IntN(4)])
	}
	list = append(list, sent{labels: b.Labels(), points: points})
	if ls.Get(labels.MetricName) == "gauge" && h.rng.IntN(3) == 0 {
		again := floatPoint(points[h.rng.IntN(len(points))].t, float64(h.rng.IntN(100)))
		list = append(list, sent{labels: b.Set("pod", "restarted").Labels(), points: []point{again}})
	}
	return list
}

// elect is the first write after each start. It keeps replica a elected and uses up the limit of capped.
func (h *history) elect() {
	h.outcomes = map[string]int{} // The node's counters start from zero.
	h.write(writeFormats[0], []sent{{
		labels: labels.FromStrings("__name__", "capped", "cluster", "eu", "__replica__", "a"), points: []point{floatPoint(h.from, 1)},
	}})
}

// predict applies a request to the model, and returns how many samples have each outcome.
func (h *history) predict(f writeFormat, list []sent) map[string]int {
	outcomes, values := map[string]int{}, map[string][]uint64{}
	for _, s := range list {
		b, standby := labels.NewBuilder(s.labels).Del("pod"), false
		if !f.imported {
			b.Del("__replica__")
			standby = s.labels.Get("__replica__") == "b"
		}
		stored := sent{labels: b.Labels()}
		metric, key := stored.labels.Get(labels.MetricName), stored.labels.String()
		for _, p := range s.points {
			outcome, slot := "stored", fmt.Sprint(key, p.t)
			switch {
			case p.t > time.Now().UnixMilli():
				outcome = "too_far_in_future"
			case standby:
				outcome = "deduplicated"
			case metric == "noise":
				outcome = "dropped"
			case p.t < time.Now().Add(-historyRetention).UnixMilli():
				outcome = "older_than_retention"
			case metric == "capped" && s.labels.Has("host"), len(s.labels.Get("host")) > 40:
				outcome = "limit"
			default:
				values[slot], stored.points = append(values[slot], p.bits), append(stored.points, p)
				if len(values[slot]) > 1 {
					continue // It replaces one that is counted below.
				}
			}
			outcomes[outcome]++
		}
		if len(stored.points) > 0 {
			h.model.write([]sent{stored})
		}
	}
	for _, all := range values {
		for _, replaced := range all[:len(all)-1] {
			if f.name == "OTLP" && replaced != all[len(all)-1] {
				outcomes["untranslated"]++
			} else {
				outcomes["overwritten"]++
			}
		}
	}
	return outcomes
}

// withoutConflicts keeps the first value of each series and timestamp, because an import reports further ones as an error.
func withoutConflicts(list []sent) (out []sent) {
	seen := map[string]bool{}
	for _, s := range list {
		s.points = slices.DeleteFunc(slices.Clone(s.points), func(p point) bool {
			slot := fmt.Sprint(labels.NewBuilder(s.labels).Del("pod").Labels(), p.t) // As after relabelling.
			defer func() { seen[slot] = true }()
			return seen[slot]
		})
		if len(s.points) > 0 {
			out = append(out, s)
		}
	}
	return out
}

// write sends a request and compares the response with the model's prediction.
func (h *history) write(f writeFormat, list []sent) {
	h.t.Helper()
	if len(list) == 0 {
		return
	}
	if f.imported {
		list = withoutConflicts(list)
	}
	want := h.predict(f, list)
	h.note("write %d series as %s: %v", len(list), f.name, want)
	for outcome, n := range want {
		h.outcomes[outcome] += n
	}
	acknowledged := want["stored"] + want["overwritten"] + want["deduplicated"] + want["dropped"]
	rejected := want["too_far_in_future"] + want["older_than_retention"] + want["limit"] + want["untranslated"]
	status, header, body := h.postWrite(f, list)
	wantStatus := http.StatusNoContent
	switch {
	case f.name == "OTLP":
		wantStatus = http.StatusOK
		res := pmetricotlp.NewExportResponse()
		if err := res.UnmarshalProto(body); err != nil || res.PartialSuccess().RejectedDataPoints() != int64(rejected) {
			h.t.Fatalf("OTLP reports %d rejected points, want %d: %q, %v", res.PartialSuccess().RejectedDataPoints(), rejected, body, err)
		}
	case rejected > 0:
		wantStatus = http.StatusBadRequest
	case f.remoteWrite && acknowledged == want["deduplicated"]:
		wantStatus = http.StatusAccepted
	}
	if status != wantStatus {
		h.t.Fatalf("%s: status %d, want %d: %s", f.name, status, wantStatus, body)
	}
	if f.imported || f.name == writeFormats[0].name {
		samples, _ := strconv.Atoi(header.Get("X-Prometheus-Remote-Write-Samples-Written"))
		histograms, _ := strconv.Atoi(header.Get("X-Prometheus-Remote-Write-Histograms-Written"))
		if samples+histograms != acknowledged {
			h.t.Fatalf("%s: the headers report %d samples and %d histograms, want %d in total", f.name, samples, histograms, acknowledged)
		}
	}
}

func (h *history) postWrite(f writeFormat, list []sent) (status int, header http.Header, body []byte) {
	h.t.Helper()
	body, err := f.encode(list)
	if err != nil {
		h.t.Fatal(err)
	}
	req, err := http.NewRequestWithContext(h.t.Context(), http.MethodPost, h.url(f.path), bytes.NewReader(body))
	if err != nil {
		h.t.Fatal(err)
	}
	req.Header.Set("Content-Type", f.contentType)
	if f.remoteWrite && f.imported {
		req.Header.Set("X-Herringbone-Origin", "import")
	}
	if f.name == "JSON lines" { // Random late samples would look like another HA replica.
		req.Header.Set("X-Herringbone-Overlap", "keep")
	}
	res, err := h.client.Do(req)
	if err != nil {
		h.t.Fatal(err)
	}
	defer res.Body.Close()
	if body, err = io.ReadAll(res.Body); err != nil {
		h.t.Fatal(err)
	}
	return res.StatusCode, res.Header, body
}

var outcomeCounter = regexp.MustCompile(`(?m)^herringbone_(?:remote_write|relabel)_(written|overwritten|deduplicated|dropped|rejected)_samples_total(?:\{\w+="(\w+)"\})? (\S+)$`)

// checkCounts compares the node's counters with the outcomes of all samples sent since it started.
func (h *history) checkCounts() {
	h.t.Helper()
	text, err := h.get("/metrics")
	if err != nil {
		h.t.Fatal(err)
	}
	got := map[string]int{}
	for _, m := range outcomeCounter.FindAllStringSubmatch(string(text), -1) {
		outcome := m[1]
		switch outcome {
		case "written":
			outcome = "stored"
		case "rejected":
			outcome = m[2]
		}
		if n, err := strconv.ParseFloat(m[3], 64); err != nil || n > 0 {
			got[outcome] += int(n)
		}
	}
	if !maps.Equal(got, h.outcomes) {
		h.t.Fatalf("the node counts %v, want %v", got, h.outcomes)
	}
}
