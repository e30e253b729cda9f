package peer

import (
	"bufio"
	"context"
	"errors"
	"io"
	"log/slog"
	"net"
	"net/http"
	"net/http/httptrace"
	"sync"
	"sync/atomic"
	"syscall"
	"testing"
	"testing/synctest"
	"time"

	"herringbone/internal/work"
)

// host is a peer in memory. The path of a request is the time that it takes.
type host struct {
	t    *testing.T
	pool *Pool

	paused, refuses, ignoresProbes atomic.Bool
	lacksDNS                       atomic.Bool
	handshake                      atomic.Int64 // A duration.
	lostUpTo                       atomic.Int64 // So many connections, from the first, lead nowhere.
	dials, probes                  atomic.Int64
}

func withHost(t *testing.T, test func(t *testing.T, h *host)) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		h := &host{t: t}
		h.pool = NewPool(h.dial, "/probe", slog.New(slog.DiscardHandler))
		t.Cleanup(h.pool.Close)
		test(t, h)
	})
}

func (h *host) dial(ctx context.Context, _, _ string) (net.Conn, error) {
	if h.refuses.Load() {
		return nil, syscall.ECONNREFUSED
	}
	if h.lacksDNS.Load() {
		if trace := httptrace.ContextClientTrace(ctx); trace != nil { // As net.Dialer does.
			trace.DNSStart(httptrace.DNSStartInfo{})
			defer trace.DNSDone(httptrace.DNSDoneInfo{})
		}
		<-ctx.Done()
		return nil, &net.DNSError{IsTimeout: true}
	}
	number := h.dials.Add(1)
	if err := work.Sleep(ctx, time.Duration(h.handshake.Load())); err != nil {
		return nil, err
	}
	client, server := net.Pipe()
	go h.serve(server, number)
	return client, nil
}

func (h *host) serve(conn net.Conn, number int64) {
	defer func() { _ = conn.Close() }()
	for in := bufio.NewReader(conn); ; {
		req, err := http.ReadRequest(in)
		if err != nil {
			return
		}
		isProbe := req.URL.Path == "/probe"
		if isProbe {
			h.probes.Add(1)
		}
		if number <= h.lostUpTo.Load() || isProbe && h.ignoresProbes.Load() {
			continue
		}
		wait, _ := time.ParseDuration(req.URL.Path[1:])
		for work.Sleep(h.t.Context(), wait) == nil && h.paused.Load() {
			wait = time.Second
		}
		_, _ = io.WriteString(conn, "HTTP/1.1 503 Service Unavailable\r\nContent-Length: 2\r\n\r\nno")
	}
}

func (h *host) peer() *Peer { return h.pool.Get("host:1", "") }

func (h *host) call(takes time.Duration, policy Policy) error {
	req, err := http.NewRequestWithContext(h.t.Context(), http.MethodGet, "http://host:1/"+takes.String(), nil)
	if err != nil {
		return err
	}
	resp, err := h.peer().Do(req, policy)
	if err != nil {
		return err
	}
	_, err = io.ReadAll(resp.Body)
	return errors.Join(err, resp.Body.Close())
}

// burst makes concurrent calls, and returns how many have failed.
func (h *host) burst(n int, takes time.Duration, policy Policy) int {
	var failed atomic.Int64
	var calls sync.WaitGroup
	for range n {
		calls.Go(func() {
			if h.call(takes, policy) != nil {
				failed.Add(1)
			}
		})
	}
	calls.Wait()
	return int(failed.Load())
}

func (h *host) expect(want State) {
	h.t.Helper()
	if got := h.peer().State(); got != want {
		h.t.Fatalf("the state is %v, want %v", got, want)
	}
}

func TestResponsivePeerGetsNoProbe(t *testing.T) {
	withHost(t, func(t *testing.T, h *host) {
		for pause := range time.Duration(30) {
			if err := h.call(probeAfter/2, Policy{}); err != nil {
				t.Fatal(err)
			}
			time.Sleep(pause * probeAfter / 10)
		}
		if h.probes.Load() > 0 || h.dials.Load() > 1 {
			t.Errorf("%d probes and %d connections", h.probes.Load(), h.dials.Load())
		}
	})
}

func TestSlowRequestsShareProbes(t *testing.T) {
	withHost(t, func(t *testing.T, h *host) {
		if failed := h.burst(50, 20*probeAfter, Policy{}); failed > 0 || h.probes.Load() > 20 {
			t.Errorf("%d failures and %d probes", failed, h.probes.Load())
		}
		h.expect(Healthy)
	})
}

func TestAnyResponseOutweighsAFailedProbe(t *testing.T) {
	withHost(t, func(t *testing.T, h *host) {
		h.ignoresProbes.Store(true)
		for range 10 {
			if err := h.call(probeTimeout-probeAfter/4, Policy{}); err != nil {
				t.Fatal(err)
			}
		}
	})
}

func TestHungPeer(t *testing.T) {
	withHost(t, func(t *testing.T, h *host) {
		h.paused.Store(true)
		insistent := make(chan error, 1)
		go func() { insistent <- h.call(0, Policy{IgnoreHealth: true}) }()
		for _, timeout := range []time.Duration{5 * time.Second, time.Nanosecond} {
			if err := h.call(0, Policy{Timeout: timeout}); !errors.Is(err, ErrDown) {
				t.Fatalf("with a timeout of %v: %v", timeout, err)
			}
		}
		before := h.dials.Load()
		for range 10 {
			h.burst(100, 0, Policy{})
			time.Sleep(probeTimeout)
		}
		if opened := h.dials.Load() - before; opened > 11 || h.peer().Responds() {
			t.Errorf("%d connections were opened, or the peer counts as responding", opened)
		}
		h.paused.Store(false)
		if err := <-insistent; err != nil {
			t.Errorf("the request that ignores health: %v", err)
		}
		h.expect(Healthy)
	})
}

// The caller's timeout is shorter than probeAfter, so no request is open when the probe is due.
func TestLostConnectionsAreClosedTogether(t *testing.T) {
	withHost(t, func(t *testing.T, h *host) {
		h.burst(20, time.Millisecond, Policy{})
		h.lostUpTo.Store(h.dials.Load())
		impatient := Policy{Timeout: probeAfter / 10}
		if h.call(0, impatient) == nil {
			t.Fatal("a lost connection has served a request")
		}
		time.Sleep(5 * time.Second)
		if failed := h.burst(20, time.Millisecond, impatient); failed > 0 {
			t.Errorf("%d more requests failed", failed)
		}
	})
}

func TestReturnIsNoticedWithoutRequests(t *testing.T) {
	withHost(t, func(t *testing.T, h *host) {
		for _, outage := range []time.Duration{0, time.Second, time.Minute, time.Hour} {
			h.lostUpTo.Store(1 << 60)
			h.burst(1, 0, Policy{})
			h.expect(Down)
			time.Sleep(outage)
			h.lostUpTo.Store(h.dials.Load())
			time.Sleep(5 * time.Second)
			h.expect(Healthy)
		}
		if h.probes.Load() > int64(2*unusedAfter/probeTimeout) {
			t.Errorf("%d probes of an unused peer", h.probes.Load())
		}
	})
}

func TestRestartedPeerIsUsableAtOnce(t *testing.T) {
	withHost(t, func(t *testing.T, h *host) {
		h.refuses.Store(true)
		if h.peer().Responds() {
			t.Error("a peer that refuses connections counts as responding")
		}
		h.expect(Avoided)
		h.refuses.Store(false)
		if err := h.call(0, Policy{}); err != nil {
			t.Error(err)
		}
	})
}

func TestRefusedProbeLeavesOpenConnectionsAlone(t *testing.T) {
	withHost(t, func(t *testing.T, h *host) {
		for _, takes := range []time.Duration{0, 2 * probeTimeout, 0} { // The slow request occupies the only connection.
			if err := h.call(takes, Policy{}); err != nil {
				t.Fatal(err)
			}
			h.refuses.Store(true)
		}
	})
}

func TestDNSOutageLeavesOpenConnectionsAlone(t *testing.T) {
	withHost(t, func(t *testing.T, h *host) {
		for _, takes := range []time.Duration{0, 10 * probeTimeout, 0} { // The slow request occupies the only connection.
			if err := h.call(takes, Policy{}); err != nil {
				t.Fatal(err)
			}
			h.lacksDNS.Store(true)
		}
	})
}

func TestRestartEndsAvoidance(t *testing.T) {
	withHost(t, func(t *testing.T, h *host) {
		h.refuses.Store(true)
		h.burst(1, 0, Policy{})
		time.Sleep(time.Minute)
		h.peer().Avoid()
		h.refuses.Store(false)
		time.Sleep(5 * time.Second)
		h.expect(Healthy)
	})
}

func TestHandshakesAreFewAndOutlastTheirCallers(t *testing.T) {
	withHost(t, func(t *testing.T, h *host) {
		h.handshake.Store(int64(2 * probeTimeout))
		h.burst(100, 0, Policy{Timeout: time.Millisecond})
		time.Sleep(dialTimeout)
		if err := h.call(0, Policy{Timeout: time.Millisecond}); err != nil {
			t.Errorf("no handshake was completed: %v", err)
		}
		const forProbes = 2
		if h.dials.Load() > maxDials+forProbes {
			t.Errorf("%d handshakes", h.dials.Load())
		}
	})
}

func TestUnusedPeersAreDropped(t *testing.T) {
	withHost(t, func(t *testing.T, h *host) {
		h.pool.Get("gone:1", "")
		time.Sleep(2 * unusedAfter)
		h.peer()
		if len(h.pool.peers) != 1 {
			t.Errorf("the pool has %d peers", len(h.pool.peers))
		}
	})
}
