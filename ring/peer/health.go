package peer

import (
	"context"
	"errors"
	"fmt"
	"io"
	"net"
	"net/http"
	"os"
	"sync"
	"sync/atomic"
	"syscall"
	"time"

	"herringbone/internal/work"
)

// The package comment explains these.
const (
	probeAfter   = time.Second
	probeTimeout = 3 * time.Second
	avoidFor     = 10 * time.Second
)

// ErrDown is wrapped by the error of a request that was ended, or not sent, because its peer is down.
var ErrDown = errors.New("not responding")

// State is the health of a peer. Callers prefer lower values.
type State int

const (
	Healthy State = iota
	Avoided
	Down
)

// Peer is another node. It is safe for concurrent use.
type Peer struct {
	endpoint
	pool      *Pool
	transport *http.Transport
	dials     chan struct{} // Has an element for each dial in progress.
	lookups   atomic.Int64  // The dials that wait for DNS.

	mu         sync.Mutex // Guards the fields below.
	requests   map[*request]struct{}
	unanswered bool        // A request has begun since the last response or failed probe. It may have given up.
	responses  uint64      // Counts the calls of heard.
	checks     []chan bool // The callers of Responds.
	nextProbe  *time.Timer
	probeDue   time.Time // Resetting nextProbe does not stop a call that has already begun.
	probing    bool
	failures   int   // The number of failed probes since the last response.
	down       error // Why the peer is down, or nil.
	avoidUntil time.Time
	usedAt     time.Time
}

// State returns the current state, without contacting the peer.
func (p *Peer) State() State {
	p.mu.Lock()
	defer p.mu.Unlock()
	switch {
	case p.down != nil:
		return Down
	case p.failures > 0 || time.Now().Before(p.avoidUntil):
		return Avoided
	}
	return Healthy
}

// Avoid reports that the peer has failed a request that another one might serve.
func (p *Peer) Avoid() {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.avoidUntil = time.Now().Add(avoidFor)
}

// Responds reports whether the peer sends anything before a probe fails. It returns at once if the peer is down.
func (p *Peer) Responds() bool {
	result := make(chan bool, 1)
	p.mu.Lock()
	if p.down != nil {
		result <- false
	} else {
		p.checks = append(p.checks, result)
		p.scheduleProbeLocked(0)
	}
	p.mu.Unlock()
	select {
	case responds := <-result:
		return responds
	case <-p.pool.open.Done():
		return false
	}
}

func (p *Peer) markUsed() {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.usedAt = time.Now()
}

func (p *Peer) unused() bool {
	p.mu.Lock()
	defer p.mu.Unlock()
	return p.unusedLocked()
}

func (p *Peer) unusedLocked() bool { return len(p.requests) == 0 && time.Since(p.usedAt) > unusedAfter }

// awaitedLocked reports whether the peer's silence matters. While it does, a probe is scheduled or in flight.
func (p *Peer) awaitedLocked() bool {
	return len(p.requests) > 0 || p.unanswered || len(p.checks) > 0 || p.failures > 0
}

func (p *Peer) begin(r *request) error {
	p.mu.Lock()
	defer p.mu.Unlock()
	if p.down != nil && !r.policy.IgnoreHealth {
		return p.down
	}
	if !p.awaitedLocked() {
		p.scheduleProbeLocked(probeAfter)
	}
	p.requests[r] = struct{}{}
	p.unanswered = true
	return nil
}

func (p *Peer) end(r *request) {
	r.cancel(nil)
	p.mu.Lock()
	defer p.mu.Unlock()
	delete(p.requests, r)
}

// heard records that the peer has sent something.
func (p *Peer) heard() {
	p.mu.Lock()
	defer p.mu.Unlock()
	if p.down != nil {
		p.pool.log.Info("peer is responding again", "address", p.address)
		p.down = nil
	}
	if p.failures > 0 {
		p.failures = 0
		p.avoidUntil = time.Time{} // Callers have reported the requests that failed while it was unreachable.
	}
	p.responses++
	p.concludeLocked(true)
	p.scheduleProbeLocked(probeAfter)
}

func (p *Peer) concludeLocked(responds bool) {
	for _, result := range p.checks {
		result <- responds
	}
	p.checks = nil
	p.unanswered = false
}

func (p *Peer) scheduleProbeLocked(after time.Duration) {
	p.probeDue = time.Now().Add(after)
	if p.nextProbe == nil {
		p.nextProbe = time.AfterFunc(after, p.probe)
	} else {
		p.nextProbe.Reset(after)
	}
}

// probe sends a probe if one is still needed, and schedules the next.
func (p *Peer) probe() {
	responses, needed := p.beginProbe()
	if !needed {
		return
	}
	began := time.Now()
	err := p.sendProbe()
	if err == nil {
		p.heard()
	} else if isSilence(err) {
		p.transport.CloseIdleConnections()
	}

	p.mu.Lock()
	defer p.mu.Unlock()
	p.probing = false
	if silent := p.responses == responses; silent {
		p.failLocked(err)
	}
	switch {
	case len(p.checks) > 0:
		p.scheduleProbeLocked(0)
	case p.down != nil: // A peer that resumes should find a probe waiting.
		p.scheduleProbeLocked(probeAfter - time.Since(began))
	case p.failures > 1:
		p.scheduleProbeLocked(probeTimeout)
	default:
		p.scheduleProbeLocked(probeAfter)
	}
}

func (p *Peer) beginProbe() (responses uint64, needed bool) {
	p.mu.Lock()
	defer p.mu.Unlock()
	if p.probing || time.Now().Before(p.probeDue) || p.pool.open.Err() != nil {
		return 0, false
	}
	if p.unusedLocked() { // Without probes, the state would become stale.
		p.down = nil
		p.failures = 0
	}
	p.probing = p.awaitedLocked()
	return p.responses, p.probing
}

// isSilence reports whether a probe got nothing back from the peer's host. Other failures, such as a refused connection, a DNS
// outage or an expired certificate, say nothing about the connections that are open: the kernel resets those of a dead process.
func isSilence(err error) bool {
	if _, isLookup := errors.AsType[*net.DNSError](err); isLookup {
		return false
	}
	network, ok := errors.AsType[net.Error](err)
	return ok && network.Timeout() || errors.Is(err, syscall.EHOSTUNREACH) || errors.Is(err, syscall.ENETUNREACH)
}

// failLocked handles a failed probe of a peer that has sent nothing else.
func (p *Peer) failLocked(cause error) {
	p.failures++
	p.concludeLocked(false)
	if !isSilence(cause) {
		p.down = nil
		return
	}
	if p.down == nil {
		p.pool.log.Warn("peer is not responding; requests to it fail until it does", "address", p.address, "err", cause)
	}
	p.down = fmt.Errorf("%w: %s", ErrDown, cause.Error()) // Callers would mistake a wrapped cause for their own timeout.
	for r := range p.requests {
		if !r.policy.IgnoreHealth {
			r.cancel(p.down)
		}
	}
}

func (p *Peer) sendProbe() error {
	ctx, cancel := context.WithCancelCause(p.pool.open)
	defer cancel(nil)
	go func() {
		// With a single timer, a pause of this process would count against the peer. This way, a pause costs only one step.
		const steps = 10
		for range steps {
			if work.Sleep(ctx, probeTimeout/steps) != nil {
				return
			}
		}
		if p.lookups.Load() > 0 {
			cancel(&net.DNSError{Err: "no response", Name: p.address, IsTimeout: true})
		} else {
			cancel(os.ErrDeadlineExceeded)
		}
	}()
	req, err := http.NewRequestWithContext(ctx, http.MethodGet, "http://"+p.address+p.pool.probePath, nil)
	if err != nil {
		return err
	}
	resp, err := p.transport.RoundTrip(req)
	if err != nil {
		return err
	}
	defer resp.Body.Close()
	_, _ = io.Copy(io.Discard, resp.Body) // Lets the connection be reused.
	return nil
}
