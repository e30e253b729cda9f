package ring

import (
	"context"
	"errors"
	"net"
	"regexp"
	"sync"
	"sync/atomic"
	"time"
)

// network connects nodes in memory. Tests can cut it, and say what becomes of each message.
type network struct {
	dials atomic.Int64

	mu        sync.Mutex // Guards what follows.
	nodes     map[string]int
	listeners map[string]*listener
	cut       map[int]bool // Nodes that reach nobody, and that nobody reaches.
	silent    map[int]bool // Like cut, but without connection errors: messages are held back.
	conns     map[*conn]struct{}
	dialled   map[[2]int]int                                // The number of connections so far, from one node to another.
	fate      func(from, to int) fate                       // nil: everything arrives.
	lag       func(from, to int, call string) time.Duration // Extra delay of requests, by the name of the call; may be nil.
}

// fate is what becomes of a message: of what is written at once.
type fate struct {
	late  time.Duration
	lost  bool // With all that comes after it: the connection breaks.
	final bool // It arrives, and then the connection breaks.
}

func newNetwork() *network {
	return &network{nodes: map[string]int{}, listeners: map[string]*listener{}, cut: map[int]bool{}, silent: map[int]bool{}, conns: map[*conn]struct{}{}, dialled: map[[2]int]int{}}
}

var errCut = errors.New("the network is cut")

// dial connects one node to others.
func (n *network) dial(from int) func(ctx context.Context, address, _ string) (net.Conn, error) {
	return func(ctx context.Context, address, _ string) (net.Conn, error) {
		n.mu.Lock()
		to, l := n.nodes[address], n.listeners[address]
		cut := n.cut[from] || n.cut[to] || l == nil
		n.mu.Unlock()
		if cut {
			return nil, errCut
		}
		n.dials.Add(1)
		there, back := newPipe(), newPipe()
		here, remote := &conn{net: n, from: from, to: to, in: back, out: there}, &conn{net: n, from: to, to: from, in: there, out: back}
		select {
		case l.arrived <- remote:
		case <-l.closed:
			return nil, errCut
		case <-ctx.Done():
			return nil, ctx.Err()
		}
		n.mu.Lock()
		defer n.mu.Unlock()
		n.conns[here] = struct{}{}
		n.dialled[[2]int{from, to}]++
		return here, nil
	}
}

func (n *network) connections(from, to *node) int {
	n.mu.Lock()
	defer n.mu.Unlock()
	return n.dialled[[2]int{from.number, to.number}]
}

// isolate cuts a node off, or heals it.
func (n *network) isolate(node int, cut bool) {
	n.mu.Lock()
	n.cut[node] = cut
	var broken []*conn
	for c := range n.conns {
		if cut && (c.from == node || c.to == node) {
			broken = append(broken, c)
		}
	}
	n.mu.Unlock()
	for _, c := range broken {
		c.destroy()
	}
}

// silence partitions a node without closing its connections, or heals the partition. Messages sent in the meantime
// arrive after their receivers have stopped waiting.
func (n *network) silence(node int, silent bool) {
	n.mu.Lock()
	defer n.mu.Unlock()
	n.silent[node] = silent
}

// decide lets fn say what becomes of messages; nil: everything arrives.
func (n *network) decide(fn func(from, to int) fate) {
	n.mu.Lock()
	defer n.mu.Unlock()
	n.fate = fn
}

// delay lets fn hold up what callers send. Responses are not delayed.
func (n *network) delay(fn func(from, to int, call string) time.Duration) {
	n.mu.Lock()
	defer n.mu.Unlock()
	n.lag = fn
}

var requestLine = regexp.MustCompile(`^(?:GET|POST) ` + pathPrefix + `(\w+)`)

func (n *network) fateOf(c *conn, message []byte) (f fate) {
	n.mu.Lock()
	defer n.mu.Unlock()
	from, to := c.from, c.to
	if m := requestLine.FindSubmatch(message); m != nil {
		c.call = string(m[1])
	}
	if n.silent[from] || n.silent[to] {
		return fate{late: time.Minute}
	}
	if n.fate != nil {
		f = n.fate(from, to)
	}
	if n.lag != nil && c.call != "" {
		f.late += n.lag(from, to, c.call)
	}
	return f
}

type listener struct {
	address
	net     *network
	arrived chan *conn
	closed  chan struct{}
	once    sync.Once
}

type address string

func (a address) Network() string { return "memory" }
func (a address) String() string  { return string(a) }

func (n *network) listen(at string) *listener {
	l := &listener{address: address(at), net: n, arrived: make(chan *conn), closed: make(chan struct{})}
	n.mu.Lock()
	defer n.mu.Unlock()
	n.listeners[at] = l
	return l
}

func (l *listener) Addr() net.Addr { return l.address }

func (l *listener) Accept() (net.Conn, error) {
	select {
	case c := <-l.arrived:
		return c, nil
	case <-l.closed:
		return nil, net.ErrClosed
	}
}

func (l *listener) Close() error {
	l.once.Do(func() {
		l.net.mu.Lock()
		delete(l.net.listeners, string(l.address))
		l.net.mu.Unlock()
		close(l.closed)
	})
	return nil
}

// conn is one side of a connection.
type conn struct {
	net      *network
	from, to int
	in, out  *pipe
	call     string // The last one made over it; "" on the server's side. Guarded by net.mu.
}

func (c *conn) Read(b []byte) (int, error) { return c.in.read(b) }

func (c *conn) Write(b []byte) (int, error) {
	f := c.net.fateOf(c, b)
	if f.lost {
		c.destroy()
		return 0, errCut
	}
	err := c.out.write(b, f.late)
	if f.final {
		c.Close()
	}
	if err != nil {
		return 0, err
	}
	return len(b), nil
}

// Close lets the other side read what was written.
func (c *conn) Close() error {
	c.net.mu.Lock()
	delete(c.net.conns, c)
	c.net.mu.Unlock()
	c.out.end(false)
	c.in.end(true)
	return nil
}

// destroy loses what was written and not read.
func (c *conn) destroy() {
	c.Close()
	c.out.end(true)
}

func (c *conn) LocalAddr() net.Addr                { return address("here") }
func (c *conn) RemoteAddr() net.Addr               { return address("there") }
func (c *conn) SetWriteDeadline(time.Time) error   { return nil } // Writes do not wait.
func (c *conn) SetDeadline(t time.Time) error      { return c.SetReadDeadline(t) }
func (c *conn) SetReadDeadline(at time.Time) error { c.in.setDeadline(at); return nil }
