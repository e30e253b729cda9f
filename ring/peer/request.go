package peer

import (
	"context"
	"fmt"
	"io"
	"net/http"
	"time"
)

// Policy says when a request gives up.
type Policy struct {
	// Timeout limits the wait for the response headers, unless it is 0.
	Timeout time.Duration
	// IgnoreHealth sends the request to a peer that is down, and keeps it open after a failed probe.
	IgnoreHealth bool
}

// request is open until it fails or its response is closed. It serves as the body of that response.
type request struct {
	peer   *Peer
	policy Policy
	ctx    context.Context
	cancel context.CancelCauseFunc
	body   io.ReadCloser
}

// Do sends a request, and follows no redirect. The caller closes the body of the response. After a protocol upgrade, that
// body is the connection, which is no longer watched.
func (p *Peer) Do(req *http.Request, policy Policy) (*http.Response, error) {
	r := &request{peer: p, policy: policy}
	r.ctx, r.cancel = context.WithCancelCause(context.WithValue(req.Context(), requestKey{}, r))
	if err := p.begin(r); err != nil {
		r.cancel(nil)
		return nil, err
	}
	if policy.Timeout > 0 {
		timeout := time.AfterFunc(policy.Timeout, func() { r.cancel(fmt.Errorf("no response within %v", policy.Timeout)) })
		defer timeout.Stop()
	}
	resp, err := p.transport.RoundTrip(req.WithContext(r.ctx))
	if err != nil {
		p.end(r)
		return nil, err
	}
	p.heard()
	if resp.StatusCode == http.StatusSwitchingProtocols {
		p.end(r)
		return resp, nil
	}
	r.body = resp.Body
	resp.Body = r
	return resp, nil
}

func (r *request) Read(b []byte) (int, error) {
	n, err := r.body.Read(b)
	if n > 0 {
		r.peer.heard()
	}
	return n, err
}

func (r *request) Close() error {
	defer r.peer.end(r)
	return r.body.Close()
}
