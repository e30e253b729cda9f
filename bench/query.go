package main

import (
	"bytes"
	"cmp"
	"encoding/json"
	"errors"
	"fmt"
	"maps"
	"net/url"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/prometheus/common/model"

	"herringbone/bench/workload"
)

// question is one request to the query API, the same for every target.
type question struct {
	path   string
	params url.Values
}

func (q question) address(base string) string {
	return strings.TrimSuffix(base, "/") + q.path + "?" + q.params.Encode()
}

// String describes the request for an error message.
func (q question) String() string {
	return cmp.Or(q.params.Get("query"), strings.TrimSpace(q.path+" "+q.params.Get("match[]")))
}

func instantQuery(query string, at time.Time) question {
	return question{path: "/api/v1/query", params: url.Values{"query": {query}, "time": {workload.UnixSeconds(at)}}}
}

func rangeQuery(query string, from, to time.Time, step time.Duration) question {
	q := listQuery("/api/v1/query_range", "", from, to)
	q.params.Set("query", query)
	q.params.Set("step", strconv.FormatFloat(step.Seconds(), 'f', -1, 64))
	return q
}

// listQuery requests labels or series. The selector may be empty.
func listQuery(path, selector string, from, to time.Time) question {
	q := question{path: path, params: url.Values{"start": {workload.UnixSeconds(from)}, "end": {workload.UnixSeconds(to)}}}
	if selector != "" {
		q.params.Set("match[]", selector)
	}
	return q
}

// uncached disables the results cache of VictoriaMetrics and Herringbone.
func (q question) uncached() question {
	q.params.Set("nocache", "1")
	return q
}

// answer is a result in a form that does not depend on the order in which a
// server lists series: a key for each, and its points.
type answer map[string][]point

type point struct {
	t float64 // Seconds.
	v float64
}

// parseAnswer reads any of the results that questions ask for: a vector, matrix
// or scalar, a list of strings, a list of label sets.
func parseAnswer(text []byte) (answer, error) {
	var envelope struct {
		Status string          `json:"status"`
		Error  string          `json:"error"`
		Result json.RawMessage `json:"data"`
	}
	if err := json.Unmarshal(text, &envelope); err != nil {
		return nil, fmt.Errorf("parse response: %w", err)
	}
	if envelope.Status != "success" {
		return nil, fmt.Errorf("response has status %q: %s", envelope.Status, envelope.Error)
	}
	if strings.HasPrefix(strings.TrimSpace(string(envelope.Result)), "{") {
		return parseValues(envelope.Result)
	}
	return parseList(envelope.Result)
}

func parseList(text []byte) (answer, error) {
	var items []json.RawMessage
	if err := json.Unmarshal(text, &items); err != nil {
		return nil, fmt.Errorf("parse list: %w", err)
	}
	a := answer{}
	for _, item := range items {
		var name string
		var labels map[string]string
		switch {
		case json.Unmarshal(item, &name) == nil:
			a[name] = nil
		case json.Unmarshal(item, &labels) == nil:
			a[canonical(labels)] = nil
		default:
			return nil, fmt.Errorf("parse list: %.100s is neither a string nor a label set", item)
		}
	}
	if len(a) != len(items) {
		return nil, fmt.Errorf("parse list: %d of %d items are duplicates", len(items)-len(a), len(items))
	}
	return a, nil
}

func parseValues(text []byte) (answer, error) {
	if bytes.HasPrefix(text, []byte(`{"resultType":"scalar"`)) {
		var scalar struct{ Result point }
		if err := json.Unmarshal(text, &scalar); err != nil {
			return nil, fmt.Errorf("parse scalar: %w", err)
		}
		return answer{"scalar": {scalar.Result}}, nil
	}
	var values struct {
		Type   string `json:"resultType"`
		Result []struct {
			Metric map[string]string `json:"metric"`
			Value  *point            `json:"value"`
			Values []point           `json:"values"`

			Histogram  *model.SampleHistogramPair  `json:"histogram"`
			Histograms []model.SampleHistogramPair `json:"histograms"`
		} `json:"result"`
	}
	if err := json.Unmarshal(text, &values); err != nil {
		return nil, fmt.Errorf("parse values: %w", err)
	}
	if values.Type != "vector" && values.Type != "matrix" {
		return nil, fmt.Errorf("parse values: unexpected result type %q", values.Type)
	}
	a := make(answer, len(values.Result))
	for _, s := range values.Result {
		if s.Value != nil {
			s.Values = append(s.Values, *s.Value)
		}
		key := canonical(s.Metric)
		if _, twice := a[key]; twice {
			return nil, fmt.Errorf("parse values: series %s occurs twice", key)
		}
		a[key] = s.Values
		if s.Histogram != nil {
			s.Histograms = append(s.Histograms, *s.Histogram)
		}
		for _, h := range s.Histograms {
			a.addHistogram(key, h)
		}
	}
	return a, nil
}

// addHistogram adds the count, the sum and each bucket of a native histogram to a series of its own.
func (a answer) addHistogram(key string, h model.SampleHistogramPair) {
	add := func(part string, v model.FloatString) {
		a[key+part] = append(a[key+part], point{float64(h.Timestamp) / 1000, float64(v)})
	}
	add(" count", h.Histogram.Count)
	add(" sum", h.Histogram.Sum)
	for _, b := range h.Histogram.Buckets {
		add(fmt.Sprintf(" bucket from %v to %v, boundary rule %d", b.Lower, b.Upper, b.Boundaries), b.Count)
	}
}

// UnmarshalJSON reads [seconds, "value"].
func (p *point) UnmarshalJSON(text []byte) error {
	const punctuation = "[]\" \t\r\n"
	seconds, value, _ := bytes.Cut(text, []byte(","))
	t, timeErr := strconv.ParseFloat(string(bytes.Trim(seconds, punctuation)), 64)
	v, valueErr := strconv.ParseFloat(string(bytes.Trim(value, punctuation)), 64)
	*p = point{t, v}
	return errors.Join(timeErr, valueErr)
}

func canonical(labels map[string]string) string {
	var b strings.Builder
	b.WriteByte('{')
	for i, name := range slices.Sorted(maps.Keys(labels)) {
		if i > 0 {
			b.WriteByte(',')
		}
		b.WriteString(name + "=" + strconv.Quote(labels[name]))
	}
	b.WriteByte('}')
	return b.String()
}

// sum adds up all values.
func (a answer) sum() (sum float64) {
	for _, points := range a {
		for _, p := range points {
			sum += p.v
		}
	}
	return sum
}

// difference says in a few words how b differs from a; empty if it does not.
func difference(a, b answer) string {
	var missing, extra int
	for key := range a {
		if _, ok := b[key]; !ok {
			missing++
		}
	}
	for key := range b {
		if _, ok := a[key]; !ok {
			extra++
		}
	}
	if missing+extra > 0 {
		return fmt.Sprintf("%d of %d series missing, %d more", missing, len(a), extra)
	}
	for _, key := range slices.Sorted(maps.Keys(a)) {
		if d := pointsDifference(a[key], b[key]); d != "" {
			return key + ": " + d
		}
	}
	return ""
}

func pointsDifference(a, b []point) string {
	if len(a) != len(b) {
		return fmt.Sprintf("%d points, not %d", len(b), len(a))
	}
	for i := range a {
		if a[i].t != b[i].t {
			return fmt.Sprintf("point %d at %s, not %s", i, showTime(b[i].t), showTime(a[i].t))
		}
		if !workload.Near(a[i].v, b[i].v) {
			return fmt.Sprintf("%v at %s, not %v", b[i].v, showTime(b[i].t), a[i].v)
		}
	}
	return ""
}

// showTime shows a time as the API writes it.
func showTime(t float64) string { return strconv.FormatFloat(t, 'f', -1, 64) }

// dashboardSteps is the number of steps of each query, as Grafana asks for a panel.
const dashboardSteps = 240
