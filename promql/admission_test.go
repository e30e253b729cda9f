package promql

import (
	"errors"
	"math"
	"net/http"
	"net/http/httptest"
	"strings"
	"testing"
	"time"

	"herringbone/storage/limits"
	"herringbone/storage/queries"
	"herringbone/storage/series"
)

func TestReadWithoutAdmissionFails(t *testing.T) {
	o, ctx := testAPI(t, filled(t), nil).opts, t.Context()
	q := series.Query{MinT: math.MinInt64, MaxT: math.MaxInt64}
	_, selectErr := o.Source.Select(ctx, series.DefaultTenant, q)
	_, namesErr := o.Source.LabelNames(ctx, series.DefaultTenant, q)
	_, valuesErr := o.Source.LabelValues(ctx, series.DefaultTenant, "job", q)
	_, exemplarsErr := o.Exemplars.SelectExemplars(ctx, series.DefaultTenant, q.MinT, q.MaxT)
	_, metadataErr := o.Metadata.Metadata(ctx, series.DefaultTenant, "", 0)
	for i, err := range []error{selectErr, namesErr, valuesErr, exemplarsErr, metadataErr} {
		if !errors.Is(err, limits.ErrNotAdmitted) {
			t.Errorf("read %d: got %v", i, err)
		}
	}
}

// onWrite calls a function before each write of a response body.
type onWrite struct {
	http.ResponseWriter
	call func()
}

func (w onWrite) Write(b []byte) (int, error) {
	w.call()
	return w.ResponseWriter.Write(b)
}

// An export is listed while it runs, and the node-wide limits of PromQL do not apply to it.
func TestExportIsListedAndIgnoresQueryDefaults(t *testing.T) {
	tracker := queries.NewTracker()
	h := testAPI(t, filled(t), func(o *Options) { o.Tracker, o.MaxSamples, o.ReadSampleLimit, o.Timeout = tracker, 1, 1, 1 }).Handler()
	var active []*queries.Running
	w := httptest.NewRecorder()
	h.ServeHTTP(onWrite{w, func() { active = tracker.Active(queries.ViewerOf(series.DefaultTenant)) }}, httptest.NewRequest(http.MethodGet, "/api/v1/export?match[]=up", nil))
	if w.Code != http.StatusOK || strings.Count(w.Body.String(), "\n") != 2 {
		t.Errorf("%d %s", w.Code, w.Body)
	}
	if len(active) != 1 || active[0].Kind != queries.Export || active[0].Samples() != 80 {
		t.Errorf("active queries: %+v", active)
	}
}

func TestQueueHonorsTheTimeout(t *testing.T) {
	gate := limits.New(limits.Options{Of: func(series.Tenant) *limits.Limits { return &limits.Limits{ConcurrentQueries: 1} }})
	_, running, err := limits.Admitter{Limits: gate}.Admit(t.Context(), limits.Request{Tenants: series.NewTenantSet(series.DefaultTenant)})
	if err != nil {
		t.Fatal(err)
	}
	defer running.End(nil)
	for _, c := range []struct {
		timeout time.Duration
		target  string
		want    int
	}{
		{time.Hour, "query?query=1&timeout=10ms", http.StatusServiceUnavailable},
		{time.Hour, "query?query=1&timeout=0.01", http.StatusServiceUnavailable},
		{time.Millisecond, "query?query=1&timeout=1h", http.StatusServiceUnavailable},
		{time.Millisecond, "labels", http.StatusServiceUnavailable},
		{time.Hour, "format_query?query=1", http.StatusOK}, // It is not a query, so it needs no slot.
	} {
		h := testAPI(t, filled(t), func(o *Options) { o.Limits, o.Timeout = gate, c.timeout }).Handler()
		if w := get(h, "/api/v1/"+c.target); w.Code != c.want {
			t.Errorf("%s: %d %s", c.target, w.Code, w.Body)
		}
	}
}
