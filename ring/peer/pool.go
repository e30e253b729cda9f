package peer

import (
	"context"
	"log/slog"
	"maps"
	"net"
	"net/http"
	"net/http/httptrace"
	"sync"
	"time"
)

const (
	// A new connection costs a TLS handshake. So a peer keeps as many as concurrent queries and writes use, and for longer
	// than the interval of a dashboard or a rule.
	maxIdleConnections = 256
	unusedAfter        = 10 * time.Minute

	// Handshakes compete for the CPU. If a starved node began all of them at once, none would finish in time.
	maxDials    = 8
	dialTimeout = 10 * time.Second
)

// DialFunc opens a connection, and completes its handshake. serverName is what the peer's certificate must be valid for, or
// empty for the host of the address.
type DialFunc func(ctx context.Context, address, serverName string) (net.Conn, error)

type endpoint struct{ address, serverName string }

// Pool has the peers of one node. It is safe for concurrent use.
type Pool struct {
	dial      DialFunc
	probePath string
	log       *slog.Logger
	open      context.Context // Ends with Close.
	close     context.CancelFunc

	mu    sync.Mutex
	peers map[endpoint]*Peer
}

// NewPool returns an empty pool. Peers must respond to a GET of probePath without waiting for anything.
func NewPool(dial DialFunc, probePath string, log *slog.Logger) *Pool {
	p := &Pool{dial: dial, probePath: probePath, log: log, peers: map[endpoint]*Peer{}}
	p.open, p.close = context.WithCancel(context.Background())
	return p
}

// Get returns the peer at an address. Callers look it up for each use, because the pool drops unused peers.
func (p *Pool) Get(address, serverName string) *Peer {
	key := endpoint{address, serverName}
	p.mu.Lock()
	defer p.mu.Unlock()
	peer := p.peers[key]
	if peer == nil {
		maps.DeleteFunc(p.peers, func(_ endpoint, old *Peer) bool { return old.unused() }) // Query nodes come and go.
		peer = newPeer(p, key)
		p.peers[key] = peer
	}
	peer.markUsed()
	return peer
}

// Close ends all probes and handshakes, and closes the idle connections. No connection can be opened afterwards.
func (p *Pool) Close() {
	p.close()
	p.mu.Lock()
	defer p.mu.Unlock()
	for _, peer := range p.peers {
		peer.transport.CloseIdleConnections()
	}
}

func newPeer(pool *Pool, at endpoint) *Peer {
	p := &Peer{pool: pool, endpoint: at, dials: make(chan struct{}, maxDials), requests: map[*request]struct{}{}}
	p.transport = &http.Transport{
		DialContext: p.dial, MaxIdleConnsPerHost: maxIdleConnections, IdleConnTimeout: unusedAfter, DisableCompression: true,
	}
	return p
}

// requestKey passes a request to dial, because the transport hides when its context ends. Probes have none, and do not queue.
type requestKey struct{}

// dial gives up with its request only while it is queued. A handshake that has begun continues, and the transport hands the
// connection to a later request.
func (p *Peer) dial(ctx context.Context, _, _ string) (net.Conn, error) {
	if r, queues := ctx.Value(requestKey{}).(*request); queues {
		select {
		case p.dials <- struct{}{}:
			defer func() { <-p.dials }()
		case <-r.ctx.Done():
			return nil, context.Cause(r.ctx)
		}
	}
	ctx, cancel := context.WithTimeout(p.pool.open, dialTimeout)
	defer cancel()
	ctx = httptrace.WithClientTrace(ctx, &httptrace.ClientTrace{
		DNSStart: func(httptrace.DNSStartInfo) { p.lookups.Add(1) },
		DNSDone:  func(httptrace.DNSDoneInfo) { p.lookups.Add(-1) },
	})
	return p.pool.dial(ctx, p.address, p.serverName)
}
