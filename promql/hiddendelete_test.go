package promql

import (
	"net/http"
	"net/url"
	"strings"
	"testing"

	"herringbone/storage/series"
)

func TestMaxSeriesRejectsAHiddenPeriod(t *testing.T) {
	for name, c := range map[string]struct {
		form string
		code int
	}{
		"without a start":              {"match[]=up&max_series=2", http.StatusBadRequest},
		"from the last hidden time":    {"match[]=up&max_series=2&start=10", http.StatusBadRequest},
		"after the hidden period":      {"match[]=up&max_series=2&start=10.001", http.StatusNoContent},
		"from the suggested start":     {"match[]=up&max_series=2&start=1970-01-01T01:00:00Z", http.StatusNoContent},
		"without a limit on the count": {"match[]=up", http.StatusNoContent},
	} {
		t.Run(name, func(t *testing.T) {
			h, ranges := deletable(t, func(o *Options) {
				o.HiddenUntil = func(series.Tenant) (int64, bool) { return 10_000, true }
			})
			form, err := url.ParseQuery(c.form)
			if err != nil {
				t.Fatal(err)
			}
			w := post(h, deleteTarget, form)
			isRejected := c.code == http.StatusBadRequest
			if w.Code != c.code || (len(*ranges) == 0) != isRejected {
				t.Errorf("%d %s after %d deletes, want %d", w.Code, w.Body, len(*ranges), c.code)
			}
			if isRejected && !strings.Contains(w.Body.String(), "1970-01-01T01:00:00Z") {
				t.Errorf("the error names no start that works: %s", w.Body)
			}
		})
	}
}
