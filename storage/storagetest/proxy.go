package storagetest

import (
	"bytes"
	"encoding/binary"
	"io"
	"maps"
	"net"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"
)

// Proxy stands between clients and a server and disturbs what passes.
type Proxy struct {
	Address string

	server string
	delay  atomic.Int64 // Of what the server says, in nanoseconds.
	losses atomic.Int64 // Commits whose replies are still to be lost.
	lost   atomic.Int64
	bytes  atomic.Int64 // That passed.

	accepted atomic.Int64

	mu         sync.Mutex
	conns      map[net.Conn]bool
	statements map[string]int64
}

// NewProxy starts one in front of an address. It ends with the test.
func NewProxy(t testing.TB, server string) *Proxy {
	t.Helper()
	l, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	p := &Proxy{Address: l.Addr().String(), server: server, conns: map[net.Conn]bool{}, statements: map[string]int64{}}
	var serving sync.WaitGroup
	serving.Go(func() {
		for {
			client, err := l.Accept()
			if err != nil {
				return
			}
			p.accepted.Add(1)
			serving.Go(func() { p.serve(client) })
		}
	})
	t.Cleanup(func() {
		l.Close()
		p.Cut()
		serving.Wait()
	})
	return p
}

// Delay holds back all that the server says from now on.
func (p *Proxy) Delay(by time.Duration) { p.delay.Store(int64(by)) }

// LoseReplies lets the next n commits reach the server and cuts their connections before
// the reply.
func (p *Proxy) LoseReplies(n int) { p.losses.Store(int64(n)) }

// Lost is how many replies were lost.
func (p *Proxy) Lost() int { return int(p.lost.Load()) }

// Bytes is how many have passed, both ways.
func (p *Proxy) Bytes() int64 { return p.bytes.Load() }

// Accepted returns the number of connections that clients have opened.
func (p *Proxy) Accepted() int64 { return p.accepted.Load() }

// Statements returns how often clients have sent each statement, if the server is PostgreSQL without TLS.
func (p *Proxy) Statements() map[string]int64 {
	p.mu.Lock()
	defer p.mu.Unlock()
	return maps.Clone(p.statements)
}

func (p *Proxy) count(statement string) {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.statements[statement]++
}

// Cut resets all connections.
func (p *Proxy) Cut() {
	p.mu.Lock()
	defer p.mu.Unlock()
	for c := range p.conns {
		if tcp, ok := c.(*net.TCPConn); ok {
			_ = tcp.SetLinger(0) // A reset, not an end.
		}
		c.Close()
	}
}

func (p *Proxy) keep(c net.Conn) func() {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.conns[c] = true
	return func() {
		p.mu.Lock()
		defer p.mu.Unlock()
		c.Close()
		delete(p.conns, c)
	}
}

func (p *Proxy) serve(client net.Conn) {
	defer p.keep(client)()
	server, err := net.Dial("tcp", p.server)
	if err != nil {
		return
	}
	defer p.keep(server)()
	var losing atomic.Bool // The next that the server says is the reply to a commit.
	var there sync.WaitGroup
	there.Go(func() {
		defer server.Close()
		messages := postgresMessages{prepared: map[string]string{}}
		pass(client, func(b []byte) error {
			messages.read(b, p.count)
			p.bytes.Add(int64(len(b)))
			// database/sql commits by a simple query.
			if bytes.Contains(b, []byte("commit\x00")) && p.losses.Add(-1) >= 0 {
				losing.Store(true)
			}
			_, err := server.Write(b)
			return err
		})
	})
	pass(server, func(b []byte) error {
		p.bytes.Add(int64(len(b)))
		if losing.Load() {
			p.lost.Add(1)
			return io.ErrClosedPipe
		}
		time.Sleep(time.Duration(p.delay.Load()))
		_, err := client.Write(b)
		return err
	})
	client.Close()
	there.Wait()
}

// postgresMessages follows the messages that a client sends to PostgreSQL on one connection.
type postgresMessages struct {
	started, otherProtocol bool
	pending                []byte            // The part of the next message that has arrived.
	prepared               map[string]string // The text of each prepared statement, by name.
}

// read calls found for each statement that the next part of the stream executes.
func (m *postgresMessages) read(b []byte, found func(statement string)) {
	const headerSize = 5 // A type byte and a length, which includes itself.
	if !m.started {
		m.started = true
		m.otherProtocol = len(b) < 8 || binary.BigEndian.Uint16(b[4:]) != 3 // The startup message has the major version.
		m.pending = []byte{0}                                               // It has no type byte.
	}
	if m.otherProtocol {
		return
	}
	m.pending = append(m.pending, b...)
	for len(m.pending) >= headerSize {
		end := 1 + int(binary.BigEndian.Uint32(m.pending[1:]))
		if end > len(m.pending) {
			return
		}
		fields := strings.SplitN(string(m.pending[headerSize:end]), "\x00", 3)
		switch m.pending[0] {
		case 'P': // Parse
			m.prepared[fields[0]] = fields[1]
		case 'B': // Bind
			found(m.prepared[fields[1]])
		case 'Q': // Query
			if fields[0] != "-- ping" { // The driver checks idle connections with this comment.
				found(fields[0])
			}
		}
		m.pending = m.pending[end:]
	}
}

// pass gives what can be read to a function, until either fails.
func pass(from io.Reader, to func([]byte) error) {
	b := make([]byte, 64<<10)
	for {
		n, err := from.Read(b)
		if n > 0 && to(b[:n]) != nil || err != nil {
			return
		}
	}
}
