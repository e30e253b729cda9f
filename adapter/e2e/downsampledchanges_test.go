package e2e

import (
	"cmp"
	"fmt"
	"maps"
	"math"
	"net/http"
	"net/url"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/prometheus/prometheus/model/histogram"
	"github.com/prometheus/prometheus/model/labels"
	"github.com/prometheus/prometheus/model/value"
)

// This file has the writes and deletes of TestDownsamplingModel.

const (
	minuteMillis = int64(time.Minute / time.Millisecond)
	hourMillis   = 60 * minuteMillis
	zoneRadius   = 90 * minuteMillis
)

// downsampledSeries are all series of a history. Only "mixed" has native histograms, among its floats.
var downsampledSeries = []labels.Labels{
	labels.FromStrings("__name__", "m", "s", "a"),
	labels.FromStrings("__name__", "m", "s", "b"),
	labels.FromStrings("__name__", "m", "s", "kept"),
	labels.FromStrings("__name__", "other", "s", "a"),
	labels.FromStrings("__name__", "mixed", "s", "a"),
}

// seriesChoice selects one series of a metric, or all of them if s is empty.
type seriesChoice struct{ metric, s string }

func (c seriesChoice) String() string {
	if c.s == "" {
		return c.metric
	}
	return fmt.Sprintf("%s{s=%q}", c.metric, c.s)
}

func (c seriesChoice) matchers() []*labels.Matcher {
	return []*labels.Matcher{labels.MustNewMatcher(labels.MatchEqual, "__name__", c.metric), labels.MustNewMatcher(labels.MatchRegexp, "s", cmp.Or(c.s, ".+"))}
}

func choiceOf(ls labels.Labels) seriesChoice { return seriesChoice{ls.Get("__name__"), ls.Get("s")} }

func (h *downsampledHistory) someSeries() seriesChoice {
	if h.rng.IntN(3) == 0 {
		return seriesChoice{metric: "m"}
	}
	return choiceOf(pickOne(h.rng, downsampledSeries...))
}

// someTime returns a time in a zone. It is often at or next to the boundary of an interval or a day.
func (h *downsampledHistory) someTime(zone int64) int64 {
	grid := pickOne(h.rng, 1, minuteMillis, minuteMillis, minuteMillis, 5*minuteMillis, hourMillis)
	steps := zoneRadius / grid
	return zone + grid*(h.rng.Int64N(2*steps+1)-steps) + pickOne[int64](h.rng, 0, 0, 0, 0, -1, 1)
}

// intervalEnd returns the end of the interval (end-length, end] that has t.
func intervalEnd(t, length int64) int64 { return (t + length - 1) / length * length }

func timeText(t int64) string { return time.UnixMilli(t).UTC().Format(time.RFC3339Nano) }

// mayBeInsideAggregate reports whether minT … maxT meets the time from the first to the last sample of an interval whose samples a
// rule may have dropped. Nothing else is a valid reason to reject a request or to estimate a result.
func (h *downsampledHistory) mayBeInsideAggregate(c seriesChoice, minT, maxT int64) bool {
	if len(h.rules.dropped) == 0 {
		return false
	}
	length := h.rules.coarsest()
	maxT = min(maxT, h.zones[len(h.zones)-1]-24*hourMillis)
	for key, points := range h.model.answer(intervalEnd(minT, length)-length+1, intervalEnd(maxT, length), c.matchers()...) {
		isKept := h.model.series[key].labels.Get("s") == "kept"
		if !isKept && minT <= maxT && points[0].t <= maxT && points[len(points)-1].t >= minT {
			return true
		}
	}
	return false
}

// somePoints returns up to n samples in a zone. They replace existing ones where the times are the same.
//
// An aggregate has only the staleness marker that follows its last sample, so a marker is always the last point of its hour.
func (h *downsampledHistory) somePoints(ls labels.Labels, zone int64, n int) []point {
	existing := h.model.answer(zone-2*zoneRadius, zone+2*zoneRadius, choiceOf(ls).matchers()...)[ls.String()]
	var points []point
	for range n {
		p := floatPoint(h.someTime(zone), float64(h.rng.IntN(1<<30))/8)
		if len(existing) > 0 && h.rng.IntN(8) == 0 {
			p.t = pickOne(h.rng, existing...).t
		}
		end := intervalEnd(p.t, hourMillis)
		sameHour := slices.DeleteFunc(slices.Concat(existing, points), func(o point) bool { return intervalEnd(o.t, hourMillis) != end })
		followsMarker := slices.ContainsFunc(sameHour, func(o point) bool { return o.stale() && o.t < p.t })
		if followsMarker || slices.ContainsFunc(points, func(o point) bool { return o.t == p.t }) {
			continue
		}
		isLast := !slices.ContainsFunc(sameHour, func(o point) bool { return o.t >= p.t })
		switch {
		case isLast && end-p.t < 20*minuteMillis && h.rng.IntN(4) == 0:
			p.bits = value.StaleNaN
		case ls.Get("__name__") == "mixed" && h.rng.IntN(25) == 0:
			count := 1 + h.rng.Uint64N(1000)
			p = point{t: p.t, h: &histogram.Histogram{Count: count, ZeroCount: count, ZeroThreshold: 1}}
		}
		points = append(points, p)
	}
	slices.SortFunc(points, func(a, b point) int { return cmp.Compare(a.t, b.t) })
	return points
}

func (h *downsampledHistory) fill() {
	var list []sent
	for _, ls := range downsampledSeries {
		list = append(list, sent{labels: ls, points: []point{floatPoint(h.oldAnchor, 1), floatPoint(h.newAnchor, 2)}})
		for _, zone := range h.zones {
			list = append(list, sent{labels: ls, points: h.somePoints(ls, zone, pickOne(h.rng, 3, 20, 60))})
		}
	}
	h.write(list)
}

func (h *downsampledHistory) writeSome() {
	var list []sent
	zone := pickOne(h.rng, h.zones...)
	for _, i := range h.rng.Perm(len(downsampledSeries))[:1+h.rng.IntN(3)] {
		list = append(list, sent{labels: downsampledSeries[i], points: h.somePoints(downsampledSeries[i], zone, pickOne(h.rng, 1, 3, 8))})
	}
	h.write(list)
}

// repeatSeries sends all samples of a series again, as a repeated import does.
func (h *downsampledHistory) repeatSeries() {
	ls := pickOne(h.rng, downsampledSeries...)
	h.note("repeat %s", ls)
	_, err := h.send([]sent{{labels: ls, points: h.model.answer(0, math.MaxInt64, choiceOf(ls).matchers()...)[ls.String()]}})
	h.must(err)
	h.counts["series repeated"]++
}

const alreadyDownsampled = "already downsampled"

// send returns how many samples were accepted, if some were rejected.
func (h *downsampledHistory) send(list []sent) (accepted int, err error) {
	list = slices.DeleteFunc(slices.Clone(list), func(s sent) bool { return len(s.points) == 0 })
	n, protocol := h.node(), pickOne(h.rng, protocolOne, protocolTwo)
	body, err := protocol.encode(list)
	h.must(err)
	err = h.retry(func() error {
		status, header, text, err := n.write(protocol, body)
		if err != nil || status == http.StatusNoContent {
			return err
		}
		if accepted, err = strconv.Atoi(cmp.Or(header.Get("X-Herringbone-Partial-Write"), "0")); err != nil {
			return err
		}
		return &answerError{status, text}
	})
	return accepted, err
}

// write applies to the model what the store accepts.
func (h *downsampledHistory) write(list []sent) {
	for _, s := range list {
		h.note("write %s %s", s.labels, describePoints(s.points))
	}
	accepted, err := h.send(list)
	if err == nil {
		h.model.write(list)
		h.counts["writes accepted"]++
		return
	}
	if !failsWith(err, http.StatusBadRequest, alreadyDownsampled) {
		h.t.Fatal(err)
	}
	// The response counts the rejected samples, but does not list them. Those that may be rejected are sent again on their own.
	var stored []sent
	var rejected int
	for _, s := range list {
		for _, p := range s.points {
			one := sent{labels: s.labels, points: []point{p}}
			if h.mayBeInsideAggregate(choiceOf(s.labels), p.t, p.t) {
				if _, err = h.send([]sent{one}); failsWith(err, http.StatusBadRequest, alreadyDownsampled) {
					h.note("  rejected %s %s", s.labels, timeText(p.t))
					rejected++
					continue
				}
				h.must(err)
			}
			stored = append(stored, one)
		}
	}
	if rejected == 0 || accepted != len(stored) {
		h.t.Fatalf("the write accepted %d samples, but %d are accepted on their own, and %d rejected", accepted, len(stored), rejected)
	}
	h.model.write(stored)
	h.counts["samples rejected"] += rejected
}

func describePoints(points []point) string {
	var texts []string
	for _, p := range points {
		text := fmt.Sprint(math.Float64frombits(p.bits))
		if p.stale() {
			text = "stale"
		} else if p.h != nil {
			text = "histogram"
		}
		texts = append(texts, timeText(p.t)+"="+text)
	}
	return strings.Join(texts, " ")
}

var suggestedRange = regexp.MustCompile(`from (\S+Z) to (\S+Z)`)

func (h *downsampledHistory) deleteSome() {
	if h.rng.IntN(20) == 0 {
		h.delete(seriesChoice{"m", "b"}, 0, h.newAnchor-1)
		return
	}
	c, zone := h.someSeries(), pickOne(h.rng, h.zones...)
	minT := h.someTime(zone)
	if points := h.model.answer(zone-zoneRadius, zone+zoneRadius, c.matchers()...); len(points) > 0 && h.rng.IntN(3) == 0 {
		minT = pickOne(h.rng, points[pickOne(h.rng, slices.Sorted(maps.Keys(points))...)]...).t
	}
	maxT := minT + pickOne(h.rng, 0, minuteMillis, 5*minuteMillis-1, 20*minuteMillis, hourMillis-1)
	rejection := h.delete(c, minT, maxT)
	if rejection == nil {
		return
	}
	suggested := suggestedRange.FindAllStringSubmatch(rejection.Error(), -1)
	if len(suggested) == 0 {
		h.t.Fatalf("the error names no range that works: %v", rejection)
	}
	texts := pickOne(h.rng, suggested...)
	start, err := time.Parse(time.RFC3339, texts[1])
	h.must(err)
	end, err := time.Parse(time.RFC3339, texts[2])
	h.must(err)
	if h.delete(c, start.UnixMilli(), end.UnixMilli()) == nil { // A job may have dropped more samples in the meantime.
		h.counts["deletes accepted as suggested"]++
	}
}

// delete returns the error of a request that was rejected for a valid reason.
func (h *downsampledHistory) delete(c seriesChoice, minT, maxT int64) (rejection error) {
	h.note("delete %s from %s to %s", c, timeText(minT), timeText(maxT))
	_, err := h.post("/api/v1/admin/tsdb/delete_series", url.Values{"match[]": {c.String()}, "start": {timeText(minT)}, "end": {timeText(maxT)}})
	if err == nil {
		h.counts["samples deleted"] += h.model.remove(minT, maxT, c.matchers()...)
		return nil
	}
	maySplit := h.mayBeInsideAggregate(c, minT, minT) || h.mayBeInsideAggregate(c, maxT, maxT)
	if !maySplit || !failsWith(err, http.StatusBadRequest, "downsampled") {
		h.t.Fatalf("the delete has no reason to fail: %v", err)
	}
	h.note("  rejected")
	h.counts["deletes rejected"]++
	return err
}
