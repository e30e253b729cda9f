package promql

import (
	"log/slog"
	"net/http"
	"net/http/httptest"
	"strings"
	"testing"

	"go.yaml.in/yaml/v3"
)

func TestOpenAPIDescribesThisServer(t *testing.T) {
	t.Parallel()
	w, a := httptest.NewRecorder(), &API{log: slog.New(slog.DiscardHandler)}
	a.serveOpenAPI()(w, httptest.NewRequest(http.MethodGet, "/api/v1/openapi.yaml", nil))
	var document struct{ Info, Paths map[string]any }
	if err := yaml.Unmarshal(w.Body.Bytes(), &document); err != nil {
		t.Fatal(err)
	}
	if document.Info["title"] != "Herringbone API" || document.Info["contact"] != nil || document.Paths["/query_range"] == nil {
		t.Errorf("info %v, %d paths", document.Info, len(document.Paths))
	}
	for path := range document.Paths {
		if strings.HasPrefix(path, "/search") {
			t.Errorf("%s is listed, but not served", path)
		}
	}
}
