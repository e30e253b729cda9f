package ring

import (
	"bytes"
	"context"
	"fmt"
	"io"
	"net/http"

	"herringbone/ring/member"
	"herringbone/ring/peer"
)

// nodeCall is a request to one node whose content belongs to another package: a part of a query, diagnostics or rule state.
type nodeCall struct {
	method, path string
	body         []byte
	queryPool    string // See headerQueryPool.
	policy       peer.Policy
}

// callNode sends a call that AddressedTo accepts only on the intended node.
func callNode(ctx context.Context, peers *peer.Pool, to member.QueryEndpoint, c nodeCall) (*http.Response, error) {
	req, err := http.NewRequestWithContext(ctx, c.method, "http://"+to.Address+c.path, bytes.NewReader(c.body))
	if err != nil {
		return nil, fmt.Errorf("invalid address: %w", err)
	}
	req.Header.Set(headerTo, to.ID)
	if c.queryPool != "" {
		req.Header.Set(headerQueryPool, c.queryPool)
	}
	return peers.Get(to.Address, to.ServerName).Do(req, c.policy)
}

// callForBody is callNode, and returns the body of a response with status 200. Any other status is an error.
func callForBody(ctx context.Context, peers *peer.Pool, to member.QueryEndpoint, c nodeCall) (io.ReadCloser, error) {
	resp, err := callNode(ctx, peers, to, c)
	if err != nil {
		return nil, err
	}
	if resp.StatusCode != http.StatusOK {
		return nil, refusal(resp)
	}
	return resp.Body, nil
}

// AddressedTo rejects calls unless they are meant for the node with the given ID. An earlier owner of its address may have
// belonged to another cluster.
func AddressedTo(id string, serve http.HandlerFunc) http.Handler {
	return http.HandlerFunc(func(w http.ResponseWriter, req *http.Request) {
		if req.Header.Get(headerTo) != id {
			http.Error(w, "this address now belongs to a different node", http.StatusMisdirectedRequest)
			return
		}
		serve(w, req)
	})
}
