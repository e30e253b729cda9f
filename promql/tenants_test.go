package promql

import (
	"context"
	"net/http"
	"net/http/httptest"
	"net/url"
	"strings"
	"testing"
	"time"

	"github.com/prometheus/prometheus/model/labels"

	"herringbone/storage/limits"
	"herringbone/storage/restrict"
	"herringbone/storage/series"
	"herringbone/storage/series/seriestest"
)

// TestSeveralTenants: what is read for a|b is that of both and of nobody else, with Mimir's label.
func TestSeveralTenants(t *testing.T) {
	m := &seriestest.Memory{}
	now := time.Now().UnixMilli()
	for _, tenant := range []series.Tenant{"a", "b", "c"} {
		b := &series.Batch{
			Samples:   []series.Sample{{T: now, V: 1}, {T: now, V: 2}},
			Exemplars: []series.Exemplar{{T: now, V: 1, Labels: labels.FromStrings("trace_id", "of-"+string(tenant))}},
			Metadata:  []series.Metadata{{Metric: "up", Type: "gauge", Help: "Of all."}},
		}
		for _, ls := range []labels.Labels{
			labels.FromStrings("__name__", "up", "own_"+string(tenant), "1"),
			labels.FromStrings("__name__", "up", "A", "1", tenantID, "earlier"),
		} {
			b.Entries = append(b.Entries, series.Entry{Key: series.AppendKey(nil, ls), Samples: 1})
		}
		b.Entries[0].Exemplars = 1
		if _, err := m.Append(context.Background(), tenant, b); err != nil {
			t.Fatal(err)
		}
	}
	h := testAPI(t, m, func(o *Options) {
		o.Scope = func(r *http.Request) (series.TenantSet, restrict.Filter, error) {
			tenants, err := series.ParseTenants(r.Header.Get("X-Scope-OrgID"))
			return tenants, restrict.Filter{}, err
		}
	}).Handler()
	ask := func(tenants, path string, form ...string) string {
		t.Helper()
		values := url.Values{}
		for i := 0; i < len(form); i += 2 {
			values.Add(form[i], form[i+1])
		}
		r := httptest.NewRequest(http.MethodGet, path+"?"+values.Encode(), nil)
		r.Header.Set("X-Scope-OrgID", tenants)
		w := httptest.NewRecorder()
		h.ServeHTTP(w, r)
		if w.Code != http.StatusOK {
			t.Errorf("%s %q: %d %s", path, form, w.Code, w.Body)
		}
		return w.Body.String()
	}
	for _, tt := range []struct {
		path string
		form []string
		want []string
		not  string
	}{
		{"/api/v1/query", []string{"query", `sum by (__tenant_id__) (up)`}, []string{`{"__tenant_id__":"a"},"value"`, `{"__tenant_id__":"b"},"value"`, `"3"]`}, `"c"`},
		{"/api/v1/query", []string{"query", `sum by (__tenant_id__) (up{__tenant_id__=~"b|c"})`}, []string{`{"__tenant_id__":"b"}`}, `"a"`},
		{"/api/v1/query", []string{"query", `count(up{original___tenant_id__="earlier"})`}, []string{`"2"]`}, "error"},
		{"/api/v1/series", []string{"match[]", `up{__tenant_id__!="b"}`}, []string{`"own_a":"1"`, `"original___tenant_id__":"earlier"`}, "own_b"},
		{"/api/v1/labels", nil, []string{`["A","__name__","__tenant_id__","original___tenant_id__","own_a","own_b"]`}, "own_c"},
		{"/api/v1/label/__tenant_id__/values", nil, []string{`["a","b"]`}, `"c"`},
		{"/api/v1/label/original___tenant_id__/values", nil, []string{`["earlier"]`}, `"c"`},
		{"/api/v1/query_exemplars", []string{"query", "up"}, []string{"of-a", "of-b"}, "of-c"},
		{"/federate", []string{"match[]", `up{A=""}`}, []string{`__tenant_id__="a"`, `__tenant_id__="b"`}, "own_c"},
		{"/api/v1/metadata", nil, []string{`"up":[{"type":"gauge","unit":"","help":"Of all."}]`}, "error"},
		{"/api/v1/status/tsdb", nil, []string{`"numSeries":4`}, "own_c"},
	} {
		got := ask("b|a", tt.path, tt.form...)
		for _, want := range tt.want {
			if !strings.Contains(got, want) || strings.Contains(got, tt.not) {
				t.Errorf("%s %q: %s\nwant %s and no %s", tt.path, tt.form, got, want, tt.not)
			}
		}
	}
	// One tenant is answered as ever.
	if got := ask("a|a", "/api/v1/query", "query", "up"); !strings.Contains(got, `"__tenant_id__":"earlier"`) || strings.Contains(got, `"__tenant_id__":"a"`) {
		t.Errorf("one tenant: %s", got)
	}
}

const tenantID = "__tenant_id__"

func TestSharedMetadataIsReservedOnce(t *testing.T) {
	m, tenants := &seriestest.Memory{}, series.TenantSet{"a", "b", "c"}
	for _, tenant := range tenants {
		if _, err := m.Append(t.Context(), tenant, &series.Batch{Metadata: []series.Metadata{{Metric: "up", Help: strings.Repeat("x", 1000)}}}); err != nil {
			t.Fatal(err)
		}
	}
	for limit, want := range map[int64]int{2000: http.StatusOK, 1000: http.StatusUnprocessableEntity} {
		h := testAPI(t, m, func(o *Options) {
			o.Memory = newBudget(t, 64<<20, 0)
			o.Limits = limits.New(limits.Options{Of: func(series.Tenant) *limits.Limits { return &limits.Limits{MemoryPerQuery: limit} }})
			o.Scope = func(*http.Request) (series.TenantSet, restrict.Filter, error) { return tenants, restrict.Filter{}, nil }
		}).Handler()
		if w := get(h, "/api/v1/metadata"); w.Code != want {
			t.Errorf("limit of %d bytes: %d %.200s", limit, w.Code, w.Body)
		}
	}
}
