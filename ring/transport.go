package ring

import (
	"bufio"
	"bytes"
	"context"
	"fmt"
	"io"
	"net"
	"net/http"
	"strconv"
	"strings"
	"time"

	"github.com/hashicorp/memberlist"

	"herringbone/ring/peer"
)

const (
	gossipPath     = "/gossip/v1/"
	gossipProtocol = "herringbone-gossip/1"

	headerTime = "Herringbone-Time" // Milliseconds since 1970.

	// packetBytes is the size of a packet: a request may be larger than a datagram.
	packetBytes = 32 << 10
	// connectMost is how long a connection or an answer may take.
	connectMost = 2 * time.Second
	// mostSending is how many packets are under way; more are dropped, as a network does.
	mostSending = 64

	// anyAddress is what all nodes have for memberlist, which wants an IP address of each. Ours
	// have names that may mean another one after a restart.
	anyAddress = "127.0.0.1:1"
)

// transport is a memberlist.NodeAwareTransport over the address on which nodes talk to each
// other in any case: a packet is a request, a stream one that is taken over.
type transport struct {
	dial    peer.DialFunc // For streams, which take over their connection.
	nodes   *gossip
	peers   *peer.Pool
	sending chan struct{}
	packets chan *memberlist.Packet
	streams chan net.Conn
	running context.Context // Until Shutdown.
	stop    func()
}

func newTransport(dial peer.DialFunc, peers *peer.Pool, others *gossip) *transport {
	t := &transport{
		dial: dial, nodes: others, peers: peers,
		sending: make(chan struct{}, mostSending), packets: make(chan *memberlist.Packet, mostSending), streams: make(chan net.Conn),
	}
	t.running, t.stop = context.WithCancel(context.Background())
	return t
}

// FinalAdvertiseAddr implements memberlist.Transport.
func (t *transport) FinalAdvertiseAddr(string, int) (net.IP, int, error) {
	return net.IPv4(127, 0, 0, 1), 1, nil
}

// PacketCh implements memberlist.Transport.
func (t *transport) PacketCh() <-chan *memberlist.Packet { return t.packets }

// StreamCh implements memberlist.Transport.
func (t *transport) StreamCh() <-chan net.Conn { return t.streams }

// Shutdown implements memberlist.Transport.
func (t *transport) Shutdown() error {
	t.stop()
	return nil
}

// address is that of a node or, before its name is known, of a seed.
func (t *transport) address(a memberlist.Address) (string, error) {
	if s, known := t.nodes.of(a.Name); known {
		return s.Address, nil
	}
	if strings.Contains(a.Name, ":") {
		return a.Name, nil
	}
	return "", fmt.Errorf("the address of node %q is unknown", a.Name)
}

// WriteTo implements memberlist.Transport. Nodes are always named.
func (t *transport) WriteTo(b []byte, name string) (time.Time, error) {
	return t.WriteToAddress(b, memberlist.Address{Name: name})
}

// WriteToAddress implements memberlist.NodeAwareTransport. It does not wait: one node that
// does not answer would delay what others are told.
func (t *transport) WriteToAddress(b []byte, to memberlist.Address) (time.Time, error) {
	address, err := t.address(to)
	if err != nil {
		return time.Time{}, err
	}
	select {
	case t.sending <- struct{}{}:
	default:
		return time.Time{}, fmt.Errorf("too many gossip packets in flight (limit %d)", mostSending)
	}
	packet := bytes.Clone(b)
	go func() {
		defer func() { <-t.sending }()
		t.send(packet, to.Name, address)
	}()
	return time.Now(), nil
}

// send is as good as a datagram: whether it has come the answer to it shows.
func (t *transport) send(packet []byte, id, address string) {
	ctx, cancel := context.WithTimeout(t.running, connectMost)
	defer cancel()
	req, err := http.NewRequestWithContext(ctx, http.MethodPost, "http://"+address+gossipPath+"packet", bytes.NewReader(packet))
	if err != nil {
		return
	}
	before := time.Now()
	resp, err := t.peers.Get(address, "").Do(req, peer.Policy{})
	if err != nil {
		return
	}
	_, _ = io.Copy(io.Discard, io.LimitReader(resp.Body, packetBytes)) // So that the connection can be used again.
	resp.Body.Close()
	if theirs, err := strconv.ParseInt(resp.Header.Get(headerTime), 10, 64); err == nil {
		t.nodes.noteClock(id, time.UnixMilli(theirs).Sub(before.Add(time.Since(before)/2)))
	}
}

// DialTimeout implements memberlist.Transport. Nodes are always named.
func (t *transport) DialTimeout(name string, timeout time.Duration) (net.Conn, error) {
	return t.DialAddressTimeout(memberlist.Address{Name: name}, timeout)
}

// DialAddressTimeout implements memberlist.NodeAwareTransport.
func (t *transport) DialAddressTimeout(to memberlist.Address, timeout time.Duration) (net.Conn, error) {
	address, err := t.address(to)
	if err != nil {
		return nil, err
	}
	ctx, cancel := context.WithTimeout(t.running, timeout)
	defer cancel()
	conn, err := t.dial(ctx, address, "")
	if err != nil {
		return nil, err
	}
	stream, err := upgrade(conn, address, timeout)
	if err != nil {
		conn.Close()
		return nil, fmt.Errorf("open a gossip stream to %s: %w", address, err)
	}
	return stream, nil
}

func upgrade(conn net.Conn, address string, timeout time.Duration) (net.Conn, error) {
	if err := conn.SetDeadline(time.Now().Add(timeout)); err != nil {
		return nil, err
	}
	if _, err := fmt.Fprintf(conn, "GET %sstream HTTP/1.1\r\nHost: %s\r\nConnection: Upgrade\r\nUpgrade: %s\r\n\r\n", gossipPath, address, gossipProtocol); err != nil {
		return nil, err
	}
	r := bufio.NewReader(conn)
	resp, err := http.ReadResponse(r, nil)
	if err != nil {
		return nil, err
	}
	if resp.StatusCode != http.StatusSwitchingProtocols {
		resp.Body.Close()
		return nil, fmt.Errorf("unexpected HTTP status %s", resp.Status)
	}
	return &bufferedConn{conn, r}, conn.SetDeadline(time.Time{})
}

// bufferedConn is a connection of which a part was read ahead.
type bufferedConn struct {
	net.Conn
	r *bufio.Reader
}

func (s *bufferedConn) Read(b []byte) (int, error) { return s.r.Read(b) }

func (t *transport) handler() http.Handler {
	mux := http.NewServeMux()
	mux.HandleFunc("POST "+gossipPath+"packet", t.servePacket)
	mux.HandleFunc("GET "+gossipPath+"stream", t.serveStream)
	return mux
}

func (t *transport) servePacket(w http.ResponseWriter, r *http.Request) {
	packet, err := io.ReadAll(http.MaxBytesReader(w, r.Body, 2*packetBytes))
	if err != nil {
		http.Error(w, "read packet: "+err.Error(), http.StatusBadRequest)
		return
	}
	now := time.Now()
	select {
	case t.packets <- &memberlist.Packet{Buf: packet, From: remoteAddress(r.RemoteAddr), Timestamp: now}:
	default: // It is lost, as in a network.
	}
	w.Header().Set(headerTime, strconv.FormatInt(now.UnixMilli(), 10))
	w.WriteHeader(http.StatusNoContent)
}

// remoteAddress is the address of a request as a net.Addr.
type remoteAddress string

func (r remoteAddress) Network() string { return "tcp" }
func (r remoteAddress) String() string  { return string(r) }

func (t *transport) serveStream(w http.ResponseWriter, _ *http.Request) {
	conn, buffered, err := http.NewResponseController(w).Hijack()
	if err != nil {
		http.Error(w, "upgrade the connection: "+err.Error(), http.StatusInternalServerError)
		return
	}
	if _, err := fmt.Fprintf(conn, "HTTP/1.1 101 Switching Protocols\r\nConnection: Upgrade\r\nUpgrade: %s\r\n\r\n", gossipProtocol); err != nil {
		conn.Close()
		return
	}
	select {
	case t.streams <- &bufferedConn{conn, buffered.Reader}:
	case <-time.After(connectMost): // The node is starting, or has too much to do.
		conn.Close()
	case <-t.running.Done():
		conn.Close()
	}
}
