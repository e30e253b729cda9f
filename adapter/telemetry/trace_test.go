package telemetry

import (
	"log/slog"
	"net/http"
	"net/http/httptest"
	"testing"
	"time"

	"go.opentelemetry.io/otel/trace"
)

// Tracing is turned on and off while requests come.
func TestApply(t *testing.T) {
	tracer := NewTracer("test", nil, slog.New(slog.DiscardHandler))
	recorded := false
	h := tracer.Handler(http.HandlerFunc(func(_ http.ResponseWriter, r *http.Request) {
		recorded = trace.SpanFromContext(r.Context()).IsRecording()
	}), func(*http.Request) string { return "asked" })
	wantRecorded := func(when string, want bool) {
		t.Helper()
		r := httptest.NewRequest("GET", "/", nil)
		r.Header.Set("traceparent", "00-0af7651916cd43dd8448eb211c80319c-b7ad6b7169203331-01")
		if h.ServeHTTP(httptest.NewRecorder(), r); recorded != want {
			t.Errorf("%s: recorded is %v", when, recorded)
		}
	}
	wantRecorded("before", false)
	// Nothing is begun here, and what callers record is.
	collector := httptest.NewServer(http.HandlerFunc(func(http.ResponseWriter, *http.Request) {}))
	defer collector.Close()
	on := TraceOptions{Client: clientHTTP, Endpoint: collector.Listener.Addr().String(), Insecure: true, Timeout: time.Minute}
	if err := tracer.Apply(on); err != nil {
		t.Fatal(err)
	}
	wantRecorded("on", true)
	wrong := on
	wrong.Client = "udp"
	if err := tracer.Apply(wrong); err == nil {
		t.Error("an unknown client was taken")
	}
	wantRecorded("after a mistake", true)
	if err := tracer.Apply(TraceOptions{}); err != nil {
		t.Fatal(err)
	}
	wantRecorded("off again", false)
}
