// Package pgwire serves read-only SQL over the PostgreSQL wire protocol.
//
// Session statements such as SET, SHOW and BEGIN are answered here. All other statements go to sql.Engine, so they have
// the sandbox, admission and limits of the HTTP API. A connection holds an SQL worker only while a statement runs.
//
//	server.go    the listener, connection limits and cancellation
//	startup.go   TLS and authentication
//	conn.go      the message loop and simple queries
//	extended.go  prepared statements and portals
//	infer.go     types of parameters
//	result.go    sending rows, and freeing the worker of a paused portal
//	spool.go     the rows of a paused portal
//	cursor.go    DECLARE and FETCH
//	copy.go      COPY TO STDOUT
//	text.go      splitting query strings
//	session.go   session statements
//	stop.go      pg_cancel_backend and pg_terminate_backend
//	settings.go  run-time parameters
//	params.go    parameter values
//	rows.go      column types and values
//	errors.go    SQLSTATE codes
package pgwire

import (
	"context"
	"crypto/subtle"
	"crypto/tls"
	"errors"
	"log/slog"
	"math"
	"math/rand/v2"
	"net"
	"sync"
	"time"

	"github.com/jackc/pgx/v5/pgproto3"
	"golang.org/x/sync/semaphore"

	"herringbone/internal/stall"
	"herringbone/sql"
	"herringbone/storage/series"
)

// The limits of a connection. docs/querying/postgresql.md lists them.
const (
	maxMessageBytes = 1 << 20
	maxStatements   = 1000      // Prepared statements.
	maxPortals      = 16        // Bound statements.
	maxSpoolBytes   = 256 << 20 // Of the rows that a paused portal keeps on disk.
	allSpoolBytes   = 1 << 30   // Of all connections together.
	maxSessionBytes = 8 << 20   // Of prepared statements and portals together.
	startupTimeout  = 10 * time.Second
	idleTimeout     = time.Hour
	stallTimeout    = stall.Timeout // For a client that stops reading or fetching a result.
	// spareSockets are accepted beyond the connection limit, to authenticate, to cancel, or to be told about the limit.
	spareSockets = 64
)

// Options configure a Server.
type Options struct {
	// Authorize is called when a client connects and again for each statement.
	Authorize     sql.Authorize
	NeedsPassword func() bool
	// TLS returns the current settings, or nil if TLS is not configured. If it is, clients must use it.
	TLS                     func() (*tls.Config, error)
	MaxConnections          int
	MaxConnectionsPerTenant int    // 0 means no separate limit.
	Dialect                 string // The default of the setting dialect.
	Logger                  *slog.Logger
}

// Server accepts PostgreSQL clients.
type Server struct {
	opts       Options
	listener   net.Listener
	spoolSpace *semaphore.Weighted

	ctx      context.Context // Its end aborts all connections.
	abort    context.CancelCauseFunc
	stopping chan struct{} // Closed to end the connections as they become idle.
	sockets  chan struct{} // A semaphore.
	running  sync.WaitGroup

	mu       sync.Mutex
	sessions map[uint32]*conn // By process ID.
}

// New returns a server that accepts clients from l once Serve is called.
func New(l net.Listener, o Options) *Server {
	s := &Server{
		opts: o, listener: l, spoolSpace: semaphore.NewWeighted(allSpoolBytes), stopping: make(chan struct{}),
		sockets: make(chan struct{}, o.MaxConnections+spareSockets), sessions: map[uint32]*conn{},
	}
	s.ctx, s.abort = context.WithCancelCause(context.Background())
	return s
}

// Serve accepts clients until Shutdown is called.
func (s *Server) Serve() error {
	for {
		socket, err := s.listener.Accept()
		if errors.Is(err, net.ErrClosed) {
			return nil
		}
		if err != nil { // For example, no file descriptor is free.
			s.opts.Logger.Warn("could not accept a PostgreSQL connection", "err", err)
			time.Sleep(time.Second)
			continue
		}
		if !s.start(socket) {
			_ = socket.Close()
		}
	}
}

func (s *Server) start(socket net.Conn) bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.stopped() || len(s.sockets) == cap(s.sockets) {
		return false
	}
	s.sockets <- struct{}{}
	s.running.Go(func() {
		defer func() { <-s.sockets }()
		newConn(s, socket).serve()
	})
	return true
}

func (s *Server) stopped() bool {
	select {
	case <-s.stopping:
		return true
	default:
		return false
	}
}

// Shutdown closes idle connections and waits for running statements. When ctx ends, it cancels them.
func (s *Server) Shutdown(ctx context.Context) error {
	s.mu.Lock()
	close(s.stopping)
	s.mu.Unlock()
	err := s.listener.Close()
	stop := context.AfterFunc(ctx, func() { s.abort(errShutdown) })
	s.running.Wait()
	stop()
	s.abort(errShutdown)
	return err
}

// register gives an authenticated connection its process ID.
func (s *Server) register(c *conn, tenant series.Tenant) error {
	s.mu.Lock()
	defer s.mu.Unlock()
	own := 0
	for _, other := range s.sessions {
		if other.tenant == tenant {
			own++
		}
	}
	if limit := s.opts.MaxConnectionsPerTenant; limit > 0 && own >= limit {
		return errorf(tooManyConnections, "too many connections: the limit is %d (postgres.max_connections_per_tenant)", limit)
	}
	if len(s.sessions) >= s.opts.MaxConnections {
		return errorf(tooManyConnections, "too many connections: the limit is %d (postgres.max_connections)", s.opts.MaxConnections)
	}
	for c.id == 0 || s.sessions[c.id] != nil {
		c.id = rand.Uint32N(math.MaxInt32) // A counter would reveal other tenants' activity.
	}
	c.tenant, s.sessions[c.id] = tenant, c
	return nil
}

func (s *Server) unregister(c *conn) {
	s.mu.Lock()
	defer s.mu.Unlock()
	delete(s.sessions, c.id)
}

// cancel interrupts the statement that a connection is running, if the request has the connection's key.
func (s *Server) cancel(r *pgproto3.CancelRequest) {
	s.mu.Lock()
	c := s.sessions[r.ProcessID]
	s.mu.Unlock()
	if c != nil && subtle.ConstantTimeCompare(c.key[:], r.SecretKey) == 1 {
		c.cancelStatement()
	}
}
