package sqlrows

import (
	"context"
	"encoding/json"
	"net/http"
	"net/http/httptest"
	"net/url"
	"strings"
	"testing"

	"github.com/prometheus/prometheus/model/labels"

	"herringbone/sql"
	"herringbone/sql/httpapi"
	"herringbone/storage/manifest"
	"herringbone/storage/series"
)

func TestReadPath(t *testing.T) {
	t.Parallel()
	r := newRig(t, func(_ *rig, o *sql.EngineOptions) {
		o.Delete = func(context.Context, series.Tenant, int64, int64, []*labels.Matcher) (manifest.Tombstone, error) {
			t.Error("series were deleted")
			return manifest.Tombstone{}, nil
		}
	})
	r.write(point{labels.FromStrings("__name__", "m", "job", "a"), start, 1})
	h, err := httpapi.New(httpapi.Options{Engine: r.engine})
	if err != nil {
		t.Fatal(err)
	}
	post := func(statement string) *httptest.ResponseRecorder {
		w := httptest.NewRecorder()
		form := url.Values{"query": {statement}, "format": {"json"}, "time_zone": {"Europe/Berlin"}}
		h.ServeHTTP(w, httptest.NewRequest(http.MethodPost, httpapi.ReadPath+"?"+form.Encode(), nil))
		return w
	}

	t.Run("a DELETE is described instead of executed", func(t *testing.T) {
		for where, want := range map[string]string{
			"job = 'a'":           `{"match":["{__name__=\"m\", job=\"a\"}"],"start":null,"end":null}`,
			"time < '2026-01-01'": `{"match":["{__name__=\"m\"}"],"start":null,"end":1767221999.999}`,
			"time > '2026-01-02' AND time < '2026-01-01'": `{"match":[],`,
		} {
			if w := post("DELETE FROM m WHERE " + where); w.Code != http.StatusBadRequest || !strings.Contains(w.Body.String(), `"delete":`+want) {
				t.Errorf("%s: %d %s, want %s", where, w.Code, w.Body, want)
			}
		}
	})

	t.Run("a late error ends the JSON", func(t *testing.T) {
		w := post("SELECT CASE WHEN range < 900000 THEN range ELSE error('too \"far\"') END FROM range(1000000)")
		var result struct {
			Rows     []json.RawMessage
			Error    string
			RowCount *int `json:"row_count"`
		}
		if err := json.Unmarshal(w.Body.Bytes(), &result); err != nil {
			t.Fatal(err)
		}
		if w.Code != http.StatusOK || len(result.Rows) == 0 || result.RowCount != nil || !strings.Contains(result.Error, `too "far"`) {
			t.Errorf("%d with %d rows, row_count %v and error %q", w.Code, len(result.Rows), result.RowCount, result.Error)
		}
	})
}
