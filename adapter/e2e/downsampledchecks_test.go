package e2e

import (
	"bytes"
	"cmp"
	"encoding/json"
	"fmt"
	"maps"
	"math"
	"net/http"
	"net/url"
	"slices"
	"strings"
	"time"

	common "github.com/prometheus/common/model"
	"github.com/prometheus/prometheus/model/labels"
)

// This file has the queries of TestDownsamplingModel.

// These parts of errors are the reasons for which a query may fail.
const (
	samplesWereDropped = "only has data downsampled"
	tableLacksSamples  = "has dropped raw samples"
	tableIsTooFine     = "cannot be computed"
	tableHasHistograms = "native histogram"
)

const upToRounding = 1e-9

// checkSome runs a few random queries. SQL costs much more than PromQL, so it runs less often.
func (h *downsampledHistory) checkSome() {
	h.checkQuery(h.someQuery())
	h.checkQuery(h.hourlyPanel("sum_over_time", seriesChoice{metric: "m"}, pickOne(h.rng, h.zones...))) // It is often in the results cache.
	minT, maxT := int64(0), h.newAnchor+hourMillis
	if h.rng.IntN(3) > 0 {
		minT = h.someTime(pickOne(h.rng, h.zones...))
		maxT = pickOne(h.rng, minT+20*minuteMillis, minT+2*hourMillis, maxT)
	}
	c := h.someSeries()
	switch h.rng.IntN(10) {
	case 0, 1, 2, 3:
		h.checkTable(c, pickOne(h.rng, h.rules.tables...), minT, maxT)
	case 4:
		h.checkRawTable(c, minT, maxT)
	}
}

// checkEverything compares all data. Hours fit every rule set, so neither a warning nor an error is valid for them.
func (h *downsampledHistory) checkEverything() {
	before := maps.Clone(h.counts)
	for _, resolution := range h.rules.tables {
		h.checkTable(seriesChoice{metric: "m"}, resolution, 0, h.newAnchor+hourMillis)
	}
	h.checkTable(seriesChoice{metric: "other"}, time.Hour, 0, h.newAnchor+hourMillis)
	for _, zone := range h.zones {
		h.checkQuery(h.hourlyPanel("increase", seriesChoice{metric: "m"}, zone))
		h.checkQuery(h.hourlyPanel("count_over_time", seriesChoice{metric: "mixed"}, zone))
	}
	h.checkQuery(h.hourlyPanel("max_over_time", seriesChoice{metric: "m"}, intervalEnd(h.oldAnchor, hourMillis)))
	for _, what := range []string{"rows compared", "series compared"} {
		if h.counts[what] == before[what] {
			h.t.Fatalf("no %s", what)
		}
	}
}

// modelQuery is a PromQL query, with what decides whether it may be estimated or refused.
type modelQuery struct {
	expr             string
	series           seriesChoice
	start, end, step int64 // An instant query has the step 0.
	back             int64 // How far it reads before an evaluation time.
	// lengths are the times, steps, ranges and offsets that must be aligned for an exact result.
	lengths      []int64
	needsSamples bool // Aggregates do not have enough, even if it is aligned.
	mayBeRefused bool // Unless it is exact.
}

func (h *downsampledHistory) hourlyPanel(function string, c seriesChoice, zone int64) modelQuery {
	return modelQuery{
		expr: fmt.Sprintf("%s(%s[1h])", function, c), series: c,
		start: zone - 2*hourMillis, end: zone + 2*hourMillis, step: hourMillis, back: hourMillis,
	}
}

func (h *downsampledHistory) someQuery() modelQuery {
	grid := pickOne[int64](h.rng, 1, 5, 5, 30, 60, 60) * minuteMillis
	window, offset := grid*pickOne[int64](h.rng, 1, 1, 2, 5, 48), grid*pickOne[int64](h.rng, 0, 0, 0, 1)
	q := modelQuery{series: h.someSeries(), start: intervalEnd(h.someTime(pickOne(h.rng, h.zones...)), grid)}
	if q.end = q.start; h.rng.IntN(4) > 0 {
		q.step = grid * (1 + h.rng.Int64N(2))
		q.end += q.step * (1 + h.rng.Int64N(12))
	} else if h.rng.IntN(2) == 0 { // One long window, which reads raw samples only at its ends.
		q.start, q.end, window = q.start+7001, q.start+7001, pickOne(h.rng, 5*hourMillis, 200*24*hourMillis)
	}
	q.back, q.lengths = window+offset, []int64{q.start, q.step, window, offset}
	function := pickOne(h.rng, "count_over_time", "sum_over_time", "avg_over_time", "min_over_time", "max_over_time", "last_over_time",
		"present_over_time", "rate", "increase", "delta")
	shift := ""
	if offset > 0 {
		shift = fmt.Sprintf(" offset %dms", offset)
	}
	switch kind := h.rng.IntN(10); {
	case q.series.metric == "mixed": // Other functions warn about the mixture, or return histograms.
		function = "count_over_time"
	case kind == 0:
		function, q.needsSamples, q.mayBeRefused = pickOne(h.rng, "changes", "resets", "stddev_over_time"), true, true
	case kind == 1:
		function, q.needsSamples = "irate", true
	case kind <= 3:
		q.expr, q.back = q.series.String()+shift, 5*minuteMillis+offset
		q.lengths = []int64{q.start, q.step, offset}
		return q
	case kind == 4 && window <= 48*grid:
		q.expr = fmt.Sprintf("%s(%s[%dms:%dms])", pickOne(h.rng, "sum_over_time", "changes"), q.series, window, grid)
		q.back, q.lengths, q.mayBeRefused = window+5*minuteMillis, []int64{grid}, true
		return q
	}
	q.expr = fmt.Sprintf("%s(%s[%dms]%s)", function, q.series, window, shift)
	return q
}

// checkQuery compares a result with that of the Prometheus engine for the model.
func (h *downsampledHistory) checkQuery(q modelQuery) {
	h.t.Helper()
	what := fmt.Sprintf("%s from %s to %s by %d ms", q.expr, timeText(q.start), timeText(q.end), q.step)
	path, form := "/api/v1/query", url.Values{"query": {q.expr}, "time": {timeText(q.start)}}
	if q.step > 0 {
		path = "/api/v1/query_range"
		form = url.Values{"query": {q.expr}, "start": {timeText(q.start)}, "end": {timeText(q.end)}, "step": {fmt.Sprint(q.step / 1000)}}
	}
	isAligned := !slices.ContainsFunc(q.lengths, func(length int64) bool { return !h.rules.fits(length) })
	mayBeInexact := (q.needsSamples || !isAligned) && h.mayBeInsideAggregate(q.series, q.start-q.back+1, q.end)
	body, err := h.post(path, form)
	if mayBeInexact && q.mayBeRefused && failsWith(err, http.StatusUnprocessableEntity, samplesWereDropped) {
		h.counts["queries refused"]++
		return
	}
	if err != nil {
		h.t.Fatalf("%s has no reason to fail: %v", what, err)
	}
	var response struct {
		Data     json.RawMessage
		Warnings []string
	}
	h.must(json.Unmarshal(body, &response))
	if len(response.Warnings) > 0 {
		if !mayBeInexact || q.mayBeRefused || !strings.Contains(response.Warnings[0], "approximate result") {
			h.t.Fatalf("%s has no reason to warn: %s", what, response.Warnings)
		}
		h.counts["queries estimated"]++
		return
	}
	got, err := parseResult(response.Data, q.step == 0)
	h.must(err)
	want, err := h.model.queryRange(q.expr, time.UnixMilli(q.start), time.UnixMilli(q.end), time.Duration(max(q.step, 1))*time.Millisecond)
	h.must(err)
	if err := compareMatrix(got, want, upToRounding); err != nil {
		h.t.Fatalf("%s: %v", what, err)
	}
	h.counts["series compared"] += len(want)
}

// parseResult returns a vector as a matrix with one sample in each series.
func parseResult(data json.RawMessage, isVector bool) (matrix, error) {
	if !isVector {
		return parseMatrix(data)
	}
	var vector struct {
		Result []struct {
			Metric map[string]string
			Value  []any
		}
	}
	err := json.Unmarshal(data, &vector)
	m := matrix{}
	for _, r := range vector.Result {
		key := labels.FromMap(r.Metric).String()
		m[key] = append(m[key], flatten(nil, r.Value))
	}
	return m, err
}

// selectRows returns the rows of a statement by their first column, which is the label s.
func (h *downsampledHistory) selectRows(statement string) (matrix, error) {
	body, err := h.post("/api/v1/sql", url.Values{"query": {statement}})
	if err != nil {
		return nil, err
	}
	var a sqlAnswer
	d := json.NewDecoder(bytes.NewReader(body))
	d.UseNumber()
	h.must(d.Decode(&a))
	rows := matrix{}
	for _, row := range a.Rows {
		s := fmt.Sprint(row[0])
		rows[s] = append(rows[s], cellTexts(row[1:]...))
	}
	return rows, nil
}

func cellTexts(cells ...any) (texts []string) {
	for _, cell := range cells {
		texts = append(texts, fmt.Sprint(cell))
	}
	return texts
}

func whereClause(c seriesChoice, minT, maxT int64) string {
	conditions := []string{fmt.Sprintf("time <= '%s'", timeText(maxT))}
	if minT > 0 {
		conditions = append(conditions, fmt.Sprintf("time >= '%s'", timeText(minT)))
	}
	if c.s != "" {
		conditions = append(conditions, fmt.Sprintf("s = '%s'", c.s))
	}
	return "WHERE " + strings.Join(conditions, " AND ")
}

// floatsOf returns the model's float samples by the label s, without staleness markers.
func (h *downsampledHistory) floatsOf(c seriesChoice, minT, maxT int64) (floats map[string][]point, hasHistograms bool) {
	floats = map[string][]point{}
	for key, points := range h.model.answer(minT, maxT, c.matchers()...) {
		s := h.model.series[key].labels.Get("s")
		for _, p := range points {
			if p.h != nil {
				hasHistograms = true
			} else if !p.stale() {
				floats[s] = append(floats[s], p)
			}
		}
	}
	return floats, hasHistograms
}

// checkTable compares the intervals that end in minT … maxT with the model's samples.
func (h *downsampledHistory) checkTable(c seriesChoice, resolution time.Duration, minT, maxT int64) {
	h.t.Helper()
	length := resolution.Milliseconds()
	from := fmt.Sprintf(`FROM "%s@%s" %s`, c.metric, common.Duration(resolution), whereClause(c, minT, maxT))
	minT, maxT = intervalEnd(minT, length)-length+1, maxT/length*length // Of the samples.
	floats, hasHistograms := h.floatsOf(c, minT, maxT)
	statement := `SELECT s, epoch_ms(time), count, min, max, sum, first, last, epoch_ms(first_time), epoch_ms(last_time), increase_within ` + from + " ORDER BY time"
	rowsOf := func(points []point) [][]string { return intervalRows(points, length) }
	if h.rng.IntN(4) == 0 { // SQL may compute such totals without reading the rows.
		statement = "SELECT s, sum(count), sum(sum), max(max) " + from + " GROUP BY s"
		rowsOf = totalsRow
	}
	got, err := h.selectRows(statement)
	switch {
	case hasHistograms && failsWith(err, http.StatusUnprocessableEntity, tableHasHistograms):
		h.counts["tables refused for histograms"]++
	case !h.rules.fits(length) && h.mayBeInsideAggregate(c, minT, maxT) && failsWith(err, http.StatusUnprocessableEntity, tableIsTooFine):
		h.counts["tables refused as too fine"]++
	case err == nil && hasHistograms:
		h.t.Fatalf("%s leaves out native histograms", statement)
	default:
		h.compareRows(statement, got, err, floats, rowsOf)
	}
}

func (h *downsampledHistory) checkRawTable(c seriesChoice, minT, maxT int64) {
	h.t.Helper()
	statement := fmt.Sprintf("SELECT s, count(value), sum(value), max(value) FROM %s %s GROUP BY s HAVING count(value) > 0", c.metric, whereClause(c, minT, maxT))
	got, err := h.selectRows(statement)
	if h.mayBeInsideAggregate(c, minT, maxT) && failsWith(err, http.StatusUnprocessableEntity, tableLacksSamples) {
		h.counts["raw tables refused"]++
		return
	}
	floats, _ := h.floatsOf(c, minT, maxT)
	h.compareRows(statement, got, err, floats, totalsRow)
}

func (h *downsampledHistory) compareRows(statement string, got matrix, err error, floats map[string][]point, rowsOf func([]point) [][]string) {
	h.t.Helper()
	if err != nil {
		h.t.Fatalf("%s has no reason to fail: %v", statement, err)
	}
	want := matrix{}
	for s, points := range floats {
		want[s] = rowsOf(points)
		h.counts["rows compared"] += len(want[s])
	}
	// The values are multiples of 1/8, so their sums are exact. A tolerance would hide wrong timestamps.
	if err := compareMatrix(got, want, 0); err != nil {
		h.t.Fatalf("%s: %v", statement, err)
	}
}

// summary is what the manual says of an aggregate. It does not use the code that computes them.
type summary struct{ least, greatest, sum, first, last, increase float64 }

func summarize(points []point) summary {
	first := math.Float64frombits(points[0].bits)
	s := summary{least: first, greatest: first, first: first, last: first}
	for _, p := range points {
		v := math.Float64frombits(p.bits)
		if v < s.last {
			s.increase += v
		} else {
			s.increase += v - s.last
		}
		s.least, s.greatest, s.sum, s.last = min(s.least, v), max(s.greatest, v), s.sum+v, v
	}
	return s
}

func totalsRow(points []point) [][]string {
	s := summarize(points)
	return [][]string{cellTexts(len(points), s.sum, s.greatest)}
}

func intervalRows(points []point, length int64) (rows [][]string) {
	for len(points) > 0 {
		end := intervalEnd(points[0].t, length)
		n, _ := slices.BinarySearchFunc(points, end+1, func(p point, t int64) int { return cmp.Compare(p.t, t) })
		s := summarize(points[:n])
		rows = append(rows, cellTexts(end, n, s.least, s.greatest, s.sum, s.first, s.last, points[0].t, points[n-1].t, s.increase))
		points = points[n:]
	}
	return rows
}
