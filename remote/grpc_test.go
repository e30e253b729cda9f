package remote

import (
	"fmt"
	"net"
	"net/http"
	"net/http/httptest"
	"strings"
	"testing"
	"time"

	"go.opentelemetry.io/collector/pdata/pcommon"
	"go.opentelemetry.io/collector/pdata/pmetric"
	"go.opentelemetry.io/collector/pdata/pmetric/pmetricotlp"
	"google.golang.org/genproto/googleapis/rpc/errdetails"
	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/credentials/insecure"
	_ "google.golang.org/grpc/encoding/gzip" // Registers it.
	"google.golang.org/grpc/status"

	"herringbone/storage/limits"
	"herringbone/storage/series"
)

// grpcClient is one of gRPC's own library, for a server with the handler.
func grpcClient(t *testing.T, h http.Handler) *grpc.ClientConn {
	t.Helper()
	server := httptest.NewUnstartedServer(GRPC(h))
	server.Config.Protocols = new(http.Protocols)
	server.Config.Protocols.SetUnencryptedHTTP2(true)
	server.Start()
	t.Cleanup(server.Close)
	c, err := grpc.NewClient("passthrough:///"+server.Listener.Addr().(*net.TCPAddr).String(), grpc.WithTransportCredentials(insecure.NewCredentials()))
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = c.Close() })
	return c
}

// TestGRPC: metrics come as over HTTP, and what is set aside is a partial success.
func TestGRPC(t *testing.T) {
	h, sink := testProtocols(t)
	client := pmetricotlp.NewGRPCClient(grpcClient(t, h))
	md := points()
	for i, options := range [][]grpc.CallOption{nil, {grpc.UseCompressor("gzip")}} {
		answer, err := client.Export(t.Context(), pmetricotlp.NewExportRequestFromMetrics(md), options...)
		if err != nil || answer.PartialSuccess().RejectedDataPoints() != int64(i) {
			t.Fatalf("%v, %d points were refused: %s", err, answer.PartialSuccess().RejectedDataPoints(), answer.PartialSuccess().ErrorMessage())
		}
		if len(sink.batches) != i+1 || len(sink.batches[i].Series) != 3 {
			t.Fatalf("stored %v", sink.batches)
		}
		m := md.ResourceMetrics().At(0).ScopeMetrics().At(0).Metrics().AppendEmpty()
		m.SetName("d") // For the second request: it has no form as a series.
		m.SetEmptySum().SetAggregationTemporality(pmetric.AggregationTemporalityDelta)
		m.Sum().DataPoints().AppendEmpty().SetTimestamp(pcommon.NewTimestampFromTime(now))
	}
}

// TestGRPCErrors: each has the code that makes a sender repeat a request, or not.
func TestGRPCErrors(t *testing.T) {
	large := pmetric.NewMetrics()
	large.ResourceMetrics().AppendEmpty().Resource().Attributes().PutStr("a", strings.Repeat("x", 1<<20))
	for name, c := range map[string]struct {
		store   error
		metrics pmetric.Metrics
		code    codes.Code
		after   time.Duration // 0: it is not said.
		says    string
	}{
		"overload": {fmt.Errorf("busy: %w", series.ErrOverload), points(), codes.Unavailable, time.Second, "busy"},
		"fault":    {fmt.Errorf("bad disk, 100 %% of it, ü"), points(), codes.Unavailable, 0, "bad disk, 100 % of it, ü"},
		"limit":    {&limits.Error{After: 7 * time.Second}, points(), codes.ResourceExhausted, 7 * time.Second, ""},
		"size":     {nil, large, codes.ResourceExhausted, 0, "the limit is"},
	} {
		o := testOptions(&recorder{before: func(*series.Batch) (*series.Written, error) { return &series.Written{}, c.store }})
		o.MaxBodyBytes = 1 << 19
		client := grpcClient(t, testHandler(t, o))
		_, err := pmetricotlp.NewGRPCClient(client).Export(t.Context(), pmetricotlp.NewExportRequestFromMetrics(c.metrics))
		s := status.Convert(err)
		var after time.Duration
		for _, d := range s.Details() {
			if info, ok := d.(*errdetails.RetryInfo); ok {
				after = info.RetryDelay.AsDuration()
			}
		}
		if s.Code() != c.code || after != c.after || !strings.Contains(s.Message(), c.says) {
			t.Errorf("%s: %v, to be repeated after %v", name, err, after)
		}
	}
	h, _ := testProtocols(t)
	for method, want := range map[string]codes.Code{"/opentelemetry.proto.collector.trace.v1.TraceService/Export": codes.Unimplemented, grpcMethod: codes.InvalidArgument} {
		text := errdetails.ResourceInfo{ResourceType: "x", ResourceName: "\x01"} // Metrics have other types at these places.
		if err := grpcClient(t, h).Invoke(t.Context(), method, &text, &errdetails.ResourceInfo{}); status.Code(err) != want {
			t.Errorf("%s: %v", method, err)
		}
	}
}

// TestMessageOfGRPC: a length that the body does not have is the sender's fault, and nothing is allocated for it.
func TestMessageOfGRPC(t *testing.T) {
	h, sink := testProtocols(t)
	for body, want := range map[string]string{
		"": "3", "\x00\x00": "3", "\x00\x00\x00\x00\x09x": "3", "\x00\x00\x00\x00\x00more": "3", "\x00\xff\xff\xff\xffx": "8", "\x01\x00\x00\x00\x00": "12", "\x00\x00\x00\x00\x00": "",
	} {
		r := httptest.NewRequest(http.MethodPost, grpcMethod, strings.NewReader(body))
		r.ProtoMajor = 2
		r.Header.Set("Content-Type", grpcType)
		r.Header.Set("Grpc-Encoding", "br")
		w := httptest.NewRecorder()
		GRPC(h).ServeHTTP(w, r)
		if got := w.Header().Get("Grpc-Status"); w.Code != 200 || got != want || len(sink.batches) > 0 {
			t.Errorf("%q: status %s, %s", body, got, w.Header().Get("Grpc-Message"))
		}
	}
	if w := sendTo(GRPC(h), "/v1/metrics", mediaType, "", nil); w.Code != 415 || !strings.Contains(w.Body.String(), "--web.listen-address") {
		t.Errorf("over HTTP/1.1: %d %s", w.Code, w.Body)
	}
}

// A client must reconnect if the server no longer accepts its connection.
func TestGRPCClosesTheConnectionOnRequest(t *testing.T) {
	r := httptest.NewRequestWithContext(t.Context(), http.MethodPost, grpcMethod, strings.NewReader("\x00\x00\x00\x00\x00"))
	r.ProtoMajor = 2
	r.Header.Set("Content-Type", grpcType)
	w := httptest.NewRecorder()
	GRPC(http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) {
		w.Header().Set("Connection", "close")
		w.WriteHeader(http.StatusServiceUnavailable)
	})).ServeHTTP(w, r)
	if w.Header().Get("Connection") != "close" {
		t.Errorf("headers: %v", w.Header())
	}
}
