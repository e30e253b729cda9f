package promql

import (
	"context"
	"net/http"
	"net/url"
	"strings"
	"testing"

	"github.com/prometheus/prometheus/model/labels"

	"herringbone/storage/series"
)

func TestMaxSeries(t *testing.T) {
	for name, c := range map[string]struct {
		form    string
		code    int
		deletes int
	}{
		"as many as match":                    {"match[]=up&max_series=2", http.StatusNoContent, 1},
		"fewer than match":                    {"match[]=up&max_series=1", http.StatusConflict, 0},
		"zero is a limit":                     {"match[]=up&max_series=0", http.StatusConflict, 0},
		"selectors add up before any deletes": {"match[]=lat&match[]=up&max_series=2", http.StatusConflict, 0},
		"a series counts once":                {`match[]=up&match[]={job="a"}&max_series=3`, http.StatusNoContent, 2},
		"only the range counts":               {"match[]=up&match[]=lat&start=100&max_series=2", http.StatusNoContent, 2},
		"empty":                               {"match[]=up&max_series=", http.StatusBadRequest, 0},
		"negative":                            {"match[]=up&max_series=-1", http.StatusBadRequest, 0},
		"not a number":                        {"match[]=up&max_series=2,000", http.StatusBadRequest, 0},
		"two values":                          {"match[]=up&max_series=2&max_series=1", http.StatusBadRequest, 0},
	} {
		t.Run(name, func(t *testing.T) {
			h, ranges := deletable(t)
			form, err := url.ParseQuery(c.form)
			if err != nil {
				t.Fatal(err)
			}
			if w := post(h, deleteTarget, form); w.Code != c.code || len(*ranges) != c.deletes {
				t.Errorf("%d %s after %d deletes, want %d after %d", w.Code, w.Body, len(*ranges), c.code, c.deletes)
			}
		})
	}
}

func TestMaxSeriesRejectsAnIncompleteCount(t *testing.T) {
	h := testAPI(t, incompleteSource{filled(t)}, func(o *Options) {
		o.Delete = oneByOne(func(context.Context, series.Tenant, int64, int64, []*labels.Matcher) (string, error) {
			t.Error("series were deleted")
			return "", nil
		})
	}).Handler()
	w := post(h, deleteTarget, url.Values{"match[]": {"up"}, "max_series": {"100"}})
	if w.Code != http.StatusConflict || !strings.Contains(w.Body.String(), "unflushed samples") {
		t.Errorf("%d %s", w.Code, w.Body)
	}
}
