package promql

import (
	"context"
	"fmt"
	"net/http"
	"net/http/httptest"
	"net/url"
	"strings"
	"testing"

	"github.com/google/go-cmp/cmp"
	"github.com/prometheus/prometheus/model/labels"
	apiv1 "github.com/prometheus/prometheus/web/api/v1"

	"herringbone/storage/series"
)

const deleteTarget = "/api/v1/admin/tsdb/delete_series"

// oneByOne returns an Options.Delete that calls a function with each selector.
func oneByOne(one func(context.Context, series.Tenant, int64, int64, []*labels.Matcher) (string, error)) func(context.Context, series.Tenant, int64, int64, ...[]*labels.Matcher) ([]string, error) {
	return func(ctx context.Context, t series.Tenant, minT, maxT int64, selectors ...[]*labels.Matcher) (ids []string, err error) {
		for _, matchers := range selectors {
			id, err := one(ctx, t, minT, maxT, matchers)
			if err != nil {
				return ids, err
			}
			ids = append(ids, id)
		}
		return ids, nil
	}
}

// deletable serves deletes and tells of each the range it was asked for.
func deletable(t *testing.T, more ...func(*Options)) (http.Handler, *[][2]int64) {
	t.Helper()
	var ranges [][2]int64
	h := testAPI(t, filled(t), func(o *Options) {
		o.Delete = oneByOne(func(_ context.Context, _ series.Tenant, minT, maxT int64, _ []*labels.Matcher) (string, error) {
			ranges = append(ranges, [2]int64{minT, maxT})
			return "id", nil
		})
		for _, set := range more {
			set(o)
		}
	}).Handler()
	return h, &ranges
}

// A delete that is refused has deleted nothing, whatever else it names.
func TestRefusedDelete(t *testing.T) {
	tests := map[string]struct {
		form url.Values
		want []string // Parts of the error.
	}{
		"second selector cannot be read": {url.Values{"match[]": {"up", "{"}}, []string{"match[]", "{"}},
		"second selects everything":      {url.Values{"match[]": {"up", "{}"}}, []string{"match[]", "empty string"}},
		"second matches the empty":       {url.Values{"match[]": {"up", `{x=""}`}}, []string{"match[]", `x=`, "empty string"}},
		"everything":                     {url.Values{"match[]": {"{}"}}, []string{"match[]"}},
		"not UTF-8":                      {url.Values{"match[]": {"up", `{x="\xff"}`}}, []string{"match[]", "UTF-8"}},
		"backwards":                      {url.Values{"match[]": {"up"}, "start": {"2"}, "end": {"1"}}, []string{"end", "1", "before the start time"}},
		"start is no time":               {url.Values{"match[]": {"up"}, "start": {"soon"}}, []string{"start", "soon"}},
		"end is no time":                 {url.Values{"match[]": {"up"}, "end": {"soon"}}, []string{"end", "soon"}},
		"nothing":                        {url.Values{}, []string{"match[]"}},
	}
	for _, wrong := range wrongTimes {
		for _, name := range []string{"start", "end"} {
			tests[name+"="+wrong] = struct {
				form url.Values
				want []string
			}{url.Values{"match[]": {"up"}, name: {wrong}}, []string{name, wrong}}
		}
	}
	h, ranges := deletable(t)
	for name, tt := range tests {
		t.Run(name, func(t *testing.T) {
			for where, w := range map[string]*httptest.ResponseRecorder{
				"body": post(h, deleteTarget, tt.form), "URL": post(h, deleteTarget+"?"+tt.form.Encode(), nil),
			} {
				if w.Code != http.StatusBadRequest || !strings.Contains(w.Body.String(), `"errorType":"bad_data"`) {
					t.Errorf("in the %s: %d %s", where, w.Code, w.Body)
				}
				for _, part := range tt.want {
					if !strings.Contains(w.Body.String(), part) {
						t.Errorf("in the %s: %s does not say %s", where, w.Body, part)
					}
				}
			}
			if len(*ranges) > 0 {
				t.Fatalf("deleted %v", *ranges)
			}
		})
	}
}

func TestDeleteRejectsABodyThatItWouldIgnore(t *testing.T) {
	const form = "application/x-www-form-urlencoded"
	for _, c := range []struct {
		kind, body string
		want       int
	}{
		{"application/json", `{"start": 1}`, http.StatusBadRequest},
		{form, `{"start": 1}`, http.StatusBadRequest},
		{"text/plain", "start=1", http.StatusBadRequest},
		{"", "start=1", http.StatusBadRequest},
		{form, "start=1", http.StatusNoContent},
		{"application/json", "{}\n", http.StatusNoContent},
		{"application/json", "", http.StatusNoContent},
	} {
		h, ranges := deletable(t)
		r, w := httptest.NewRequest(http.MethodPost, deleteTarget+"?match[]=up", strings.NewReader(c.body)), httptest.NewRecorder()
		r.Header.Set("Content-Type", c.kind)
		h.ServeHTTP(w, r)
		if deleted := len(*ranges) > 0; w.Code != c.want || deleted != (c.want == http.StatusNoContent) {
			t.Errorf("%q as %q: %d %s, deleted %v", c.body, c.kind, w.Code, w.Body, *ranges)
		}
	}
}

// Whose fault it is that nothing was deleted, and whether to come back, is in the status.
func TestFailedDelete(t *testing.T) {
	for class, want := range map[error]int{
		series.ErrNotReady: http.StatusServiceUnavailable, series.ErrOverload: http.StatusServiceUnavailable,
		series.ErrInvalid: http.StatusBadRequest, series.ErrCorrupt: http.StatusInternalServerError,
	} {
		h := testAPI(t, filled(t), func(o *Options) {
			o.Delete = oneByOne(func(context.Context, series.Tenant, int64, int64, []*labels.Matcher) (string, error) {
				return "", fmt.Errorf("no node answers: %w", class)
			})
		}).Handler()
		w := post(h, deleteTarget, url.Values{"match[]": {"up"}})
		again := w.Header().Get("Retry-After") != ""
		if w.Code != want || again != (want == http.StatusServiceUnavailable) || !strings.Contains(w.Body.String(), "no node answers") {
			t.Errorf("%v: %d %v %s, want %d", class, w.Code, w.Header(), w.Body, want)
		}
	}
}

// What is switched off is not there; it is no fault of the server.
func TestSwitchedOff(t *testing.T) {
	h := testAPI(t, filled(t), nil).Handler()
	for _, path := range []string{"admin/tsdb/delete_series", "admin/tsdb/clean_tombstones", "admin/tsdb/snapshot", "search/metric_names", "search/label_names", "search/label_values", "otlp/v1/metrics"} {
		if w := post(h, "/api/v1/"+path, url.Values{"match[]": {"up"}}); w.Code != http.StatusNotFound {
			t.Errorf("%s: %d %s", path, w.Code, w.Body)
		}
	}
}

func TestDeletedRange(t *testing.T) {
	h, ranges := deletable(t)
	minTime, maxTime := apiv1.MinTime.UnixMilli(), apiv1.MaxTime.UnixMilli()
	for _, form := range []url.Values{
		{"match[]": {"up"}}, {"match[]": {"up"}, "start": {"1"}, "end": {"1"}}, {"match[]": {"up"}, "start": {""}, "end": {"-5"}},
		{"match[]": {`{job=~".+",x=""}`}, "start": {"1970-01-01T00:00:02Z"}},
	} {
		if w := post(h, deleteTarget, form); w.Code != http.StatusNoContent {
			t.Errorf("%v: %d %s", form, w.Code, w.Body)
		}
	}
	if diff := cmp.Diff([][2]int64{{minTime, maxTime}, {1000, 1000}, {minTime, -5000}, {2000, maxTime}}, *ranges); diff != "" {
		t.Error(diff)
	}
}
