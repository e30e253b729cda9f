package pgwire

import (
	"context"
	"errors"
	"io"
	"net"
	"runtime/debug"
	"sync/atomic"
	"time"

	"github.com/jackc/pgx/v5/pgproto3"
	"github.com/jackc/pgx/v5/pgtype"

	"herringbone/internal/human"
	"herringbone/sql"
	"herringbone/storage/series"
)

// flushBytes is how much output is buffered.
const flushBytes = 64 << 10

// conn is one client. Other goroutines use only raw, close, client, id, key, tenant and interrupt.
type conn struct {
	server *Server
	socket net.Conn
	raw    net.Conn        // The socket below TLS.
	ctx    context.Context // Its end closes the connection.
	close  context.CancelCauseFunc
	client sql.Client

	id        uint32
	key       [4]byte
	tenant    series.Tenant
	interrupt atomic.Pointer[context.CancelCauseFunc] // Cancels the current statement.

	incoming chan []byte
	unread   []byte
	out      []byte
	sendBy   time.Time // Set while rows are sent.
	broken   error     // A write has failed.

	types      *pgtype.Map
	settings   settings
	status     byte // 'I' outside a transaction, 'T' in one, and 'E' in one that has failed.
	skipping   bool // An extended query has failed, and messages are ignored until Sync.
	statements map[string]*statement
	portals    map[string]*portal
}

func newConn(s *Server, socket net.Conn) *conn {
	c := &conn{
		server: s, socket: socket, raw: socket, incoming: make(chan []byte, 4), types: pgtype.NewMap(), status: 'I',
		statements: map[string]*statement{}, portals: map[string]*portal{},
	}
	c.ctx, c.close = context.WithCancelCause(s.ctx)
	return c
}

func (c *conn) serve() {
	defer func() {
		if p := recover(); p != nil {
			c.server.opts.Logger.Error("panic in a PostgreSQL connection", "panic", p, "stack", string(debug.Stack()))
		}
		c.close(nil)
		defer c.closeWhenDone()() // Closing a TLS connection writes to it.
		_ = c.socket.Close()
	}()
	stop := c.closeWhenDone()
	grant, err := c.startup()
	if stop(); err == nil {
		defer grant.End()
		defer c.server.unregister(c)
		defer c.closePortals()
		defer context.AfterFunc(grant.Context, func() { c.close(context.Cause(grant.Context)) })()
		err = c.loop()
	}
	if !errors.Is(err, io.EOF) {
		c.send(classify(err).response("FATAL"))
		_ = c.flush()
	}
}

// closeWhenDone closes the socket a second after c.ctx has ended, unless stop comes first. It covers only I/O, so that the
// client gets the last error even if a statement is slow to stop.
func (c *conn) closeWhenDone() (stop func() bool) {
	return context.AfterFunc(c.ctx, func() { time.AfterFunc(time.Second, func() { _ = c.raw.Close() }) })
}

// pump reads ahead, so that a disconnect cancels the running statement.
func (c *conn) pump(socket net.Conn) {
	buffer := make([]byte, 16<<10)
	for {
		n, err := socket.Read(buffer)
		if n > 0 {
			select {
			case c.incoming <- append([]byte(nil), buffer[:n]...):
			case <-c.ctx.Done():
				return
			}
		}
		if err != nil {
			c.close(io.EOF)
			return
		}
	}
}

// Read implements io.Reader for the message decoder.
func (c *conn) Read(p []byte) (int, error) {
	idle := time.Now().Add(idleTimeout)
	for len(c.unread) == 0 {
		wake, stopping := idle, c.server.stopping
		if c.working() {
			wake, stopping = time.Now().Add(time.Second), nil
		}
		select {
		case c.unread = <-c.incoming:
		case <-c.ctx.Done():
			return 0, context.Cause(c.ctx)
		case <-stopping:
			c.close(errShutdown)
		case now := <-time.After(time.Until(wake)):
			if !now.Before(idle) {
				c.close(errorf(idleSession, "terminating the connection because it was idle for %v", idleTimeout))
			}
		}
	}
	n := copy(p, c.unread)
	c.unread = c.unread[n:]
	return n, nil
}

func (c *conn) send(m pgproto3.BackendMessage) {
	out, err := m.Encode(c.out)
	if err != nil {
		c.close(err)
		return
	}
	c.out = out
}

func (c *conn) warn(message string) {
	c.send((*pgproto3.NoticeResponse)((&pgError{code: warning, message: message}).response("WARNING")))
}

func (c *conn) flush() error {
	defer c.closeWhenDone()()
	for rest := c.out; len(rest) > 0 && c.broken == nil; {
		deadline := time.Now().Add(stallTimeout)
		if !c.sendBy.IsZero() && c.sendBy.Before(deadline) {
			deadline = c.sendBy
		}
		_ = c.socket.SetWriteDeadline(deadline)
		n, err := c.socket.Write(rest[:min(len(rest), 4*flushBytes)])
		if rest = rest[n:]; err != nil {
			c.broken = io.EOF
			c.close(io.EOF)
		}
	}
	if c.out = c.out[:0]; cap(c.out) > 4*flushBytes {
		c.out = nil
	}
	return c.broken
}

// ready ends an implicit transaction and tells the client that the next query may be sent.
func (c *conn) ready() error {
	if c.status == 'I' {
		c.endTransaction(false)
	}
	for name, value := range c.settings.unreported() {
		c.send(&pgproto3.ParameterStatus{Name: name, Value: value})
	}
	c.send(&pgproto3.ReadyForQuery{TxStatus: c.status})
	return c.flush()
}

// loop handles messages and returns why the connection ends.
func (c *conn) loop() error {
	go c.pump(c.socket)
	decoder := pgproto3.NewBackend(c, nil)
	decoder.SetMaxBodyLen(maxMessageBytes)
	err := c.ready()
	for err == nil {
		var message pgproto3.FrontendMessage
		message, err = decoder.Receive()
		switch {
		case c.ctx.Err() != nil:
			return context.Cause(c.ctx)
		case errors.As(err, new(*pgproto3.ExceededMaxBodyLenErr)):
			return errorf(limitExceeded, "the message exceeds the limit of %s", human.Bytes(maxMessageBytes))
		case err != nil:
			return errorf(protocolViolation, "%v", err)
		}
		if err = c.handle(message); err == nil && len(c.out) >= flushBytes {
			err = c.flush()
		}
	}
	return err
}

// handle returns an error only if the connection must end.
func (c *conn) handle(message pgproto3.FrontendMessage) error {
	switch message.(type) {
	case *pgproto3.Terminate:
		return io.EOF
	case *pgproto3.Sync:
		c.skipping = false
		return c.ready()
	}
	if c.skipping {
		return nil
	}
	var err error
	switch m := message.(type) {
	case *pgproto3.Query:
		if err := c.report(c.simpleQuery(m.String)); err != nil {
			return err
		}
		return c.ready()
	case *pgproto3.Flush:
		return c.flush()
	case *pgproto3.Parse:
		err = c.parse(m)
	case *pgproto3.Bind:
		err = c.bind(m)
	case *pgproto3.Describe:
		err = c.describe(m)
	case *pgproto3.Execute:
		err = c.execute(m)
	case *pgproto3.Close:
		c.closeObject(m)
	default:
		return errorf(protocolViolation, "COPY FROM, function call and password messages are not supported here")
	}
	if c.skipping = err != nil; !c.skipping {
		return nil
	}
	if err := c.report(err); err != nil {
		return err
	}
	return c.flush() // The client's Flush would be skipped.
}

// report sends a statement's error, if there is one. It returns an error if the connection must end instead.
func (c *conn) report(err error) error {
	if err == nil {
		return nil
	}
	if c.ctx.Err() != nil {
		return context.Cause(c.ctx)
	}
	e := classify(err)
	switch e.code {
	case invalidPassword, insufficientPrivilege:
		if !e.forbidden {
			return e
		}
	case internalError:
		c.server.opts.Logger.Error("SQL query failed", "tenant", c.tenant, "err", err)
	}
	c.send(c.withFDWAdvice(e).response("ERROR"))
	switch c.status {
	case 'I':
		c.releaseHolds()
	case 'T':
		c.status = 'E'
	}
	return nil
}

// simpleQuery runs the statements in text until one fails.
func (c *conn) simpleQuery(text string) error {
	delete(c.statements, "")
	c.closePortal("")
	empty := true
	for source := range split(text) {
		empty = false
		s, err := c.newStatement(source, nil)
		if err != nil {
			return err
		}
		if err := c.runSimple(&portal{statement: s}); err != nil {
			return err
		}
		if len(c.out) >= flushBytes && c.flush() != nil {
			return c.broken
		}
	}
	if empty {
		c.send(&pgproto3.EmptyQueryResponse{})
	}
	return nil
}

func (c *conn) runSimple(p *portal) error {
	defer p.close()
	if err := c.open(p, true); err != nil {
		return err
	}
	if p.command != nil && p.command.tag == "FETCH" {
		p.formats = c.portals[p.command.name].formats
	}
	if p.columns != nil {
		c.send(rowDescription(p.columns, p.formats))
	}
	return c.fetch(p, 0)
}
