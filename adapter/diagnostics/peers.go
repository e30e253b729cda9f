package diagnostics

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net/http"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"herringbone/internal/envelope"
	"herringbone/ring/member"
	"herringbone/storage/series"
)

const (
	peerTimeout     = 5 * time.Second
	maxRequestBytes = 1 << 20
	// maxReceivedBytes bounds the responses that all requests of a node are collecting. It is separate from query memory,
	// because an administrator looks for expensive queries when that is exhausted.
	maxReceivedBytes = 64 << 20
)

var errTooMuchData = fmt.Errorf("the responses to concurrent requests for diagnostics exceed %d MiB", maxReceivedBytes>>20)

// Peers reaches the other nodes.
type Peers interface {
	// List may return the last known nodes together with an error.
	List(context.Context) ([]member.Peer, error)
	Send(ctx context.Context, to member.Peer, request []byte) (io.ReadCloser, error)
}

// ServePeer executes the request of another node. It must be served only on the cluster address.
func (s *Service) ServePeer(w http.ResponseWriter, r *http.Request) {
	var req request
	if err := json.NewDecoder(http.MaxBytesReader(w, r.Body, maxRequestBytes)).Decode(&req); err != nil {
		http.Error(w, "decode the request: "+err.Error(), http.StatusBadRequest)
		return
	}
	// A node that has missed a deletion would show the old tenant's queries to a new tenant with the same name.
	if !req.Viewer.Operator {
		if err := s.ConfirmDeletions(r.Context()); err != nil {
			http.Error(w, err.Error(), http.StatusServiceUnavailable)
			return
		}
	}
	resp, err := s.execute(req)
	if err != nil {
		http.Error(w, err.Error(), http.StatusBadRequest)
		return
	}
	envelope.Write(w, http.StatusOK, resp)
}

// executeOnPeers runs a request on all other nodes at once. It returns a warning for each that fails.
func (s *Service) executeOnPeers(ctx context.Context, req request) (responses []response, warnings []string) {
	peers, err := s.Peers.List(ctx)
	if err != nil {
		warnings = append(warnings, req.Viewer.describe("nodes that started recently may be missing, because the catalog is unavailable", err))
	}
	if req.Operation == listStandbys {
		peers = slices.DeleteFunc(peers, func(p member.Peer) bool { return !p.Writes })
	}
	memory := &reservation{total: &s.received}
	defer memory.release()
	results, errs := make([]response, len(peers)), make([]error, len(peers))
	var calls sync.WaitGroup
	for i, p := range peers {
		calls.Go(func() { results[i], errs[i] = s.call(ctx, p, req, memory) })
	}
	calls.Wait()
	for i, p := range peers {
		if errs[i] != nil {
			warnings = append(warnings, req.Viewer.describe("node "+p.Name+" is missing from the result", errs[i]))
		} else {
			responses = append(responses, results[i])
		}
	}
	return responses, warnings
}

// executeOnPeer runs a request on one other node. The response is empty if no such node is running.
func (s *Service) executeOnPeer(ctx context.Context, node string, req request) (resp response, err error) {
	memory := &reservation{total: &s.received}
	defer memory.release()
	peers, err := s.Peers.List(ctx)
	if i := slices.IndexFunc(peers, func(p member.Peer) bool { return p.Name == node }); i >= 0 {
		resp, err = s.call(ctx, peers[i], req, memory)
	}
	if err != nil {
		return resp, series.Errorf(series.ErrNotReady, "%s", req.Viewer.describe(fmt.Sprintf("node %.100s did not respond", node), err))
	}
	return resp, nil
}

func (s *Service) call(ctx context.Context, to member.Peer, req request, memory *reservation) (response, error) {
	ctx, cancel := context.WithTimeout(ctx, peerTimeout)
	defer cancel()
	resp := response{node: to.Name}
	text, err := json.Marshal(req)
	if err != nil {
		return resp, err
	}
	body, err := s.Peers.Send(ctx, to, text)
	if errors.Is(ctx.Err(), context.DeadlineExceeded) && err != nil {
		return resp, fmt.Errorf("timed out after %v", peerTimeout)
	}
	if err != nil {
		return resp, err
	}
	defer body.Close()
	if text, err = io.ReadAll(io.TeeReader(body, memory)); err == nil {
		err = json.Unmarshal(text, &resp)
	}
	return resp, err
}

// describe adds the cause of a problem only for operators, because it can contain internal addresses.
func (v viewer) describe(problem string, cause error) string {
	if v.Operator {
		return problem + ": " + cause.Error()
	}
	return problem
}

// reservation counts the bytes that are written to it against maxReceivedBytes. It is safe for concurrent use.
type reservation struct {
	total *atomic.Int64
	own   atomic.Int64
}

func (r *reservation) Write(p []byte) (int, error) {
	n := int64(len(p))
	if r.total.Add(n) > maxReceivedBytes {
		r.total.Add(-n)
		return 0, errTooMuchData
	}
	r.own.Add(n)
	return len(p), nil
}

func (r *reservation) release() { r.total.Add(-r.own.Swap(0)) }
