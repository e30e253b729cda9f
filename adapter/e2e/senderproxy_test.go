package e2e

import (
	"bytes"
	"fmt"
	"io"
	"maps"
	"net/http"
	"net/http/httptest"
	"slices"
	"strings"
	"sync"
	"testing"
)

// senderProxy passes a client's HTTP and gRPC requests to a node, with a token. It lets a test change them, and see the responses.
type senderProxy struct {
	url        string
	node, grpc string // Addresses.
	token      string
	h1, h2     *http.Transport

	mu      sync.Mutex
	current *expectation
}

// expectation lasts until a response has the wanted status and text.
type expectation struct {
	change func(*http.Request) // It may be nil.
	status int                 // For gRPC, see grpcStatuses.
	text   string

	met    bool
	others []string // The responses that did not meet it.
}

// grpcStatuses are the HTTP statuses for the codes that gRPC has instead.
var grpcStatuses = map[string][]int{"0": {200}, "3": {400}, "8": {413, 429}, "14": {503}}

func newSenderProxy(t *testing.T, node, grpc, token string) *senderProxy {
	r := &senderProxy{node: node, grpc: grpc, token: token, current: &expectation{met: true}}
	r.h1, r.h2 = &http.Transport{DisableCompression: true}, &http.Transport{DisableCompression: true, Protocols: new(http.Protocols)}
	r.h2.Protocols.SetUnencryptedHTTP2(true)
	s := httptest.NewUnstartedServer(r)
	s.Config.Protocols = new(http.Protocols)
	s.Config.Protocols.SetHTTP1(true)
	s.Config.Protocols.SetUnencryptedHTTP2(true)
	s.Start()
	t.Cleanup(func() {
		s.Close()
		r.h1.CloseIdleConnections()
		r.h2.CloseIdleConnections()
	})
	r.url = s.URL
	return r
}

func isGRPC(r *http.Request) bool {
	return strings.HasPrefix(r.Header.Get("Content-Type"), "application/grpc")
}

func (r *senderProxy) expect(e expectation) {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.current = &e
}

func (r *senderProxy) progress() expectation {
	r.mu.Lock()
	defer r.mu.Unlock()
	return *r.current
}

// ServeHTTP handles one request at a time, so that only the expected response is caused by a change.
func (r *senderProxy) ServeHTTP(w http.ResponseWriter, in *http.Request) {
	r.mu.Lock()
	defer r.mu.Unlock()
	res, body, err := r.forward(in)
	if err != nil {
		http.Error(w, err.Error(), http.StatusBadGateway)
		return
	}
	defer res.Body.Close()
	maps.Copy(w.Header(), res.Header)
	w.WriteHeader(res.StatusCode)
	if len(body) > 0 { // A gRPC error has only headers.
		_, _ = w.Write(body) // The client may have left.
	}
	for name, values := range res.Trailer {
		w.Header()[http.TrailerPrefix+name] = values
	}
	e := r.current
	if e.met {
		return
	}
	statuses := []int{res.StatusCode}
	if isGRPC(in) {
		statuses = grpcStatuses[res.Header.Get("Grpc-Status")+res.Trailer.Get("Grpc-Status")]
	}
	text := fmt.Sprintf("%d %v %v %s", res.StatusCode, res.Header, res.Trailer, body)
	if e.met = slices.Contains(statuses, e.status) && strings.Contains(text, e.text); !e.met {
		e.others = append(e.others, text)
	}
}

func (r *senderProxy) forward(in *http.Request) (*http.Response, []byte, error) {
	body, err := io.ReadAll(in.Body)
	if err != nil {
		return nil, nil, err
	}
	out, transport := in.Clone(in.Context()), r.h1
	out.RequestURI, out.URL.Scheme, out.URL.Host = "", "http", r.node
	if isGRPC(in) {
		out.URL.Host, transport = r.grpc, r.h2
	}
	setBody(out, body)
	out.Header.Set("Authorization", "Bearer "+r.token)
	if e := r.current; !e.met && e.change != nil {
		e.change(out)
	}
	res, err := transport.RoundTrip(out)
	if err != nil {
		return nil, nil, err
	}
	defer res.Body.Close()
	body, err = io.ReadAll(res.Body)
	return res, body, err
}

func setBody(r *http.Request, body []byte) {
	r.Body, r.ContentLength, r.TransferEncoding = io.NopCloser(bytes.NewReader(body)), int64(len(body)), nil
}
