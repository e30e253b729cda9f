package promql

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"net/http"
	"slices"
	"strings"
	"time"

	jsoniter "github.com/json-iterator/go"
	"github.com/prometheus/prometheus/model/labels"
	apiv1 "github.com/prometheus/prometheus/web/api/v1"

	"herringbone/promql/queryable"
	"herringbone/storage/budget"
	"herringbone/storage/limits"
	"herringbone/storage/series"
)

// This file tells which metrics and labels have the most series, as Prometheus, VictoriaMetrics and Mimir are asked.

const (
	// cardinalityWindow is how recently a series must have been written to count:
	// about what Prometheus' head holds at least.
	cardinalityWindow   = time.Hour
	maxCardinalityLimit = 10000
)

// selection is which series are counted.
type selection struct {
	minT, maxT int64               // Milliseconds.
	selectors  [][]*labels.Matcher // Any of them matches.
	limit      int                 // Of each list.
}

// selection reads the parameters that questions for cardinality have in common: selector is the name of that for
// selectors.
func (a *API) selection(r *http.Request, selector, limit string, usual int) (s selection, err error) {
	now := time.Now()
	s = selection{minT: now.Add(-cardinalityWindow).UnixMilli(), maxT: now.UnixMilli()}
	s.limit, err = parseLimit(r, limit, usual)
	switch {
	case err != nil || s.limit < 1:
		return s, fmt.Errorf("%s must be a positive number", limit)
	case s.limit > maxCardinalityLimit:
		return s, fmt.Errorf("%s must not exceed %d", limit, maxCardinalityLimit)
	}
	texts := r.Form[selector]
	if len(texts) == 0 {
		s.selectors = [][]*labels.Matcher{{labels.MustNewMatcher(labels.MatchNotEqual, labels.MetricName, "")}}
		return s, nil
	}
	if s.selectors, err = a.parser.ParseMetricSelectors(texts); err != nil {
		return s, fmt.Errorf("%s: %w", selector, err)
	}
	return s, nil
}

// eachSeries calls fn with the labels of each selected series.
func (a *API) eachSeries(ctx context.Context, s *selection, fn func(labels.Labels) error) error {
	tenants, err := queryable.TenantsOf(ctx, "")
	if err != nil {
		return err
	}
	for i, matchers := range s.selectors {
		q := series.Query{Matchers: matchers, MinT: s.minT, MaxT: s.maxT, NoSamples: true, Unsorted: true}
		if err := a.eachSeriesOf(ctx, tenants, q, s.selectors[:i], fn); err != nil {
			return limits.WrapTimeout(ctx, err)
		}
	}
	return nil
}

// eachSeriesOf leaves out the series that earlier selectors had.
func (a *API) eachSeriesOf(ctx context.Context, tenants series.TenantSet, q series.Query, earlier [][]*labels.Matcher, fn func(labels.Labels) error) (err error) {
	admitted := limits.QueryOf(ctx)
	if err := admitted.CheckSelection(q); err != nil {
		return err
	}
	set, err := queryable.Tenants{Of: a.opts.Source}.Select(ctx, tenants, q)
	if err != nil {
		return err
	}
	defer func() { err = errors.Join(err, set.Close()) }()
	for n := 0; set.Next(); n++ {
		if n%censusPortion == 0 && ctx.Err() != nil {
			return ctx.Err()
		}
		ls := set.At().Labels()
		if slices.ContainsFunc(earlier, func(matchers []*labels.Matcher) bool { return series.Matches(ls, matchers) }) {
			continue
		}
		if err := admitted.AddSeries(1); err != nil {
			return err
		}
		if err := fn(ls); err != nil {
			return err
		}
	}
	return set.Err()
}

// census counts the selected series.
func (a *API) census(ctx context.Context, s *selection) (*census, error) {
	c, reserved := &census{names: map[string]*valueCounts{}}, 0
	err := a.eachSeries(ctx, s, func(ls labels.Labels) error {
		c.add(ls)
		if c.pairs <= reserved {
			return nil
		}
		reserved += censusPortion
		return budget.Reserve(ctx, censusPortion*pairBytes)
	})
	return c, err
}

// tsdbStatus has what Prometheus answers, and what VictoriaMetrics does.
type tsdbStatus struct {
	*apiv1.TSDBStatus
	TotalSeries                  uint64           `json:"totalSeries"`
	TotalLabelValuePairs         int              `json:"totalLabelValuePairs"`
	SeriesCountByLabelName       []apiv1.TSDBStat `json:"seriesCountByLabelName"`
	SeriesCountByFocusLabelValue []apiv1.TSDBStat `json:"seriesCountByFocusLabelValue,omitempty"`
}

// serveCardinality is /api/v1/status/tsdb.
func (a *API) serveCardinality(w http.ResponseWriter, r *http.Request) {
	limit := "limit"
	if r.FormValue("topN") != "" {
		limit = "topN"
	}
	s, err := a.selection(r, "match[]", limit, 10)
	if text := r.FormValue("date"); text != "" && err == nil {
		var day time.Time
		if day, err = time.Parse(time.DateOnly, text); err != nil {
			err = fmt.Errorf("invalid date %.40q: expected YYYY-MM-DD", text)
		}
		s.minT, s.maxT = day.UnixMilli(), day.UnixMilli()+series.DayMillis-1
	}
	if err != nil {
		a.respondError(w, r, http.StatusBadRequest, badData, err)
		return
	}
	c, err := a.census(r.Context(), &s)
	if err != nil {
		a.respondSourceError(w, r, err)
		return
	}
	status := tsdbStatus{TSDBStatus: c.status(s.minT, s.maxT, s.limit), TotalSeries: c.series, TotalLabelValuePairs: c.pairs}
	byName := newRanking(s.limit)
	for _, v := range c.names {
		byName.add(v.series(), v.name)
	}
	status.SeriesCountByLabelName = byName.most()
	if v := c.names[r.FormValue("focusLabel")]; v != nil {
		status.SeriesCountByFocusLabelValue = v.most(s.limit)
	}
	a.respond(w, r, status)
}

// Mimir's bounds of limit.
const defaultMimirLimit, maxMimirLimit = 20, 500

// mimirCensus counts for an endpoint of Mimir. It returns nil if the request was answered.
func (a *API) mimirCensus(w http.ResponseWriter, r *http.Request) (*census, *selection) {
	s, err := a.selection(r, "selector", "limit", defaultMimirLimit)
	if err == nil && s.limit > maxMimirLimit {
		err = fmt.Errorf("limit must not exceed %d", maxMimirLimit)
	}
	if method := r.FormValue("count_method"); method != "" && method != "inmemory" && method != "active" && err == nil {
		err = fmt.Errorf("invalid count_method %.40q: must be inmemory or active", method) // Both are the series of the last hour.
	}
	if err != nil {
		a.respondError(w, r, http.StatusBadRequest, badData, err)
		return nil, nil
	}
	c, err := a.census(r.Context(), &s)
	if err != nil {
		a.respondSourceError(w, r, err)
		return nil, nil
	}
	return c, &s
}

type (
	labelNamesCardinality struct {
		Values      int                    `json:"label_values_count_total"`
		Names       int                    `json:"label_names_count"`
		Cardinality []labelNameCardinality `json:"cardinality"`
	}
	labelNameCardinality struct {
		Name   string `json:"label_name"`
		Values uint64 `json:"label_values_count"`
	}
	labelValuesCardinality struct {
		Series uint64             `json:"series_count_total"`
		Labels []labelCardinality `json:"labels"`
	}
	labelCardinality struct {
		Name        string             `json:"label_name"`
		Values      int                `json:"label_values_count"`
		Series      uint64             `json:"series_count"`
		Cardinality []valueCardinality `json:"cardinality"`
	}
	valueCardinality struct {
		Value  string `json:"label_value"`
		Series uint64 `json:"series_count"`
	}
)

// serveLabelNames is Mimir's /api/v1/cardinality/label_names.
func (a *API) serveLabelNames(w http.ResponseWriter, r *http.Request) {
	c, s := a.mimirCensus(w, r)
	if c == nil {
		return
	}
	byName := newRanking(s.limit)
	for _, v := range c.names {
		byName.add(uint64(len(v.values)), v.name)
	}
	answer := labelNamesCardinality{Values: c.pairs, Names: len(c.names), Cardinality: []labelNameCardinality{}}
	for _, n := range byName.most() {
		answer.Cardinality = append(answer.Cardinality, labelNameCardinality{n.Name, n.Value})
	}
	a.respondBare(w, r, answer)
}

// serveLabelValues is Mimir's /api/v1/cardinality/label_values.
func (a *API) serveLabelValues(w http.ResponseWriter, r *http.Request) {
	names := r.Form["label_names[]"]
	if len(names) == 0 {
		a.respondError(w, r, http.StatusBadRequest, badData, errors.New("no label_names[] parameter provided"))
		return
	}
	c, s := a.mimirCensus(w, r)
	if c == nil {
		return
	}
	answer := labelValuesCardinality{Series: c.series, Labels: []labelCardinality{}}
	slices.Sort(names)
	for _, name := range slices.Compact(names) {
		v := c.names[name]
		if v == nil {
			v = &valueCounts{}
		}
		l := labelCardinality{Name: name, Values: len(v.values), Series: v.series(), Cardinality: []valueCardinality{}}
		for _, n := range v.most(s.limit) {
			l.Cardinality = append(l.Cardinality, valueCardinality{n.Name, n.Value})
		}
		answer.Labels = append(answer.Labels, l)
	}
	slices.SortStableFunc(answer.Labels, func(a, b labelCardinality) int { return cmp.Compare(b.Series, a.Series) })
	a.respondBare(w, r, answer)
}

// serveActiveSeries is Mimir's /api/v1/cardinality/active_series.
func (a *API) serveActiveSeries(w http.ResponseWriter, r *http.Request) {
	s, err := a.selection(r, "selector", "limit", maxCardinalityLimit)
	if len(r.Form["selector"]) == 0 && err == nil {
		err = errors.New("no selector parameter provided")
	}
	if err != nil {
		a.respondError(w, r, http.StatusBadRequest, badData, err)
		return
	}
	line := jsoniter.NewStream(jsoniter.ConfigCompatibleWithStandardLibrary, w, 64<<10)
	sent, flushed := false, false
	err = a.eachSeries(r.Context(), &s, func(ls labels.Labels) error {
		if sent {
			line.WriteMore()
		} else {
			w.Header().Set("Content-Type", "application/json")
			line.WriteRaw(`{"data":[`)
		}
		sent = true
		line.WriteObjectStart()
		first := true
		ls.Range(func(l labels.Label) {
			if !first {
				line.WriteMore()
			}
			first = false
			line.WriteObjectField(l.Name)
			line.WriteString(l.Value)
		})
		line.WriteObjectEnd()
		if line.Buffered() < 64<<10 {
			return nil
		}
		flushed = true
		return line.Flush()
	})
	switch {
	case err != nil && flushed:
		panic(http.ErrAbortHandler) // What there is must not be taken for all.
	case err != nil:
		a.respondSourceError(w, r, err)
		return
	case !sent:
		w.Header().Set("Content-Type", "application/json")
		line.WriteRaw(`{"data":[`)
	}
	line.WriteRaw("]}")
	_ = line.Flush() // The client may have disconnected.
}

// respondBare answers without the envelope of Prometheus' API, as Mimir does.
func (a *API) respondBare(w http.ResponseWriter, r *http.Request, body any) {
	w.Header().Set("Content-Type", "application/json")
	if err := json.NewEncoder(w).Encode(body); err != nil {
		a.log.Debug("failed to write response", "path", r.URL.Path, "err", err)
	}
}

const (
	// censusPortion is for how many pairs of a label and a value memory is reserved at once.
	censusPortion = 1024
	// pairBytes is the memory of one.
	pairBytes = 100
)

// census counts series by what their labels say. Neighbours have most labels in common,
// and the others come in the same order again and again: a map is seldom asked.
type census struct {
	series uint64
	pairs  int
	names  map[string]*valueCounts
	before []*valueCounts // Of the labels of the series before.
}

// valueCounts are the values of one label.
type valueCounts struct {
	name   string
	values map[string]*valueCount
	newest *valueCount // Which was counted last.
}

type valueCount struct {
	value  string
	series uint64
	next   *valueCount // Which was counted after this one, at last.
}

func (c *census) add(ls labels.Labels) {
	c.series++
	i := 0
	ls.Range(func(l labels.Label) {
		c.of(i, l.Name).of(l.Value, &c.pairs).series++
		i++
	})
}

// of returns the values of a series' label number i.
func (c *census) of(i int, name string) *valueCounts {
	if i < len(c.before) && c.before[i].name == name {
		return c.before[i]
	}
	v := c.names[name]
	if v == nil {
		v = &valueCounts{name: name, values: map[string]*valueCount{}, newest: &valueCount{}}
		c.names[name] = v
	}
	c.before = append(c.before[:min(i, len(c.before))], v)
	return v
}

// of returns the count of a value, and adds one to made if there was none.
func (v *valueCounts) of(value string, made *int) *valueCount {
	before := v.newest
	if before.value == value {
		return before
	}
	n := before.next
	if n == nil || n.value != value {
		if n = v.values[value]; n == nil {
			n = &valueCount{value: value}
			v.values[value] = n
			*made++
		}
		before.next = n
	}
	v.newest = n
	return n
}

// series is how many series have the label.
func (v *valueCounts) series() (n uint64) {
	for _, value := range v.values {
		n += value.series
	}
	return n
}

// most returns the values with the most series.
func (v *valueCounts) most(limit int) []apiv1.TSDBStat {
	r := newRanking(limit)
	for _, n := range v.values {
		r.add(n.series, n.value)
	}
	return r.most()
}

func (c *census) status(minT, maxT int64, limit int) *apiv1.TSDBStatus {
	metrics, values, bytes, pairs := newRanking(limit), newRanking(limit), newRanking(limit), newRanking(limit)
	for _, v := range c.names {
		size := uint64(0)
		for _, n := range v.values {
			if v.name == labels.MetricName {
				metrics.add(n.series, n.value)
			}
			pairs.add(n.series, v.name, n.value)
			size += uint64(len(n.value)) * n.series
		}
		values.add(uint64(len(v.values)), v.name)
		bytes.add(size, v.name)
	}
	return &apiv1.TSDBStatus{
		HeadStats:                   apiv1.HeadStats{NumSeries: c.series, NumLabelPairs: c.pairs, MinTime: minT, MaxTime: maxT},
		SeriesCountByMetricName:     metrics.most(),
		LabelValueCountByLabelName:  values.most(),
		MemoryInBytesByLabelName:    bytes.most(),
		SeriesCountByLabelValuePair: pairs.most(),
	}
}

// ranking keeps the greatest of the figures that it is given.
type ranking struct {
	limit int
	kept  []apiv1.TSDBStat
	least uint64 // Lower ones are not among them.
}

// rankingSpare is how many more are kept until they are sorted.
const rankingSpare = 1000

func newRanking(limit int) *ranking { return &ranking{limit: limit, kept: []apiv1.TSDBStat{}} }

// add gives it a figure, whose name is that of a label or with a value of it.
func (r *ranking) add(n uint64, name ...string) {
	if n < r.least {
		return
	}
	r.kept = append(r.kept, apiv1.TSDBStat{Name: strings.Join(name, "="), Value: n})
	if len(r.kept) == r.limit+rankingSpare {
		r.least = r.most()[r.limit-1].Value
	}
}

// most returns the limit greatest, greatest first.
func (r *ranking) most() []apiv1.TSDBStat {
	slices.SortFunc(r.kept, func(a, b apiv1.TSDBStat) int {
		return cmp.Or(cmp.Compare(b.Value, a.Value), cmp.Compare(a.Name, b.Name))
	})
	r.kept = r.kept[:min(r.limit, len(r.kept))]
	return r.kept
}
