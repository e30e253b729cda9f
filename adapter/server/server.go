// Package server is the node's HTTP server: its limits, TLS and authentication, and the
// rule that a node without them listens on loopback only.
package server

import (
	"container/list"
	"context"
	"crypto/tls"
	"errors"
	"fmt"
	"io"
	"log/slog"
	"net"
	"net/http"
	"net/url"
	"path"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"github.com/prometheus/exporter-toolkit/web"
)

// Limits of the HTTP server. Those of bodies and answers are further below.
const (
	maxHeaderBytes    = 64 << 10
	readHeaderTimeout = 10 * time.Second
	idleTimeout       = 2 * time.Minute
	maxStreams        = 250
)

// Server listens from New on and answers from Serve on.
type Server struct {
	connections *connections
	http        *http.Server
	configFile  string
	log         *slog.Logger
}

// New listens on address and starts nothing. configFile may be "". most is how many
// connections may be open at once.
func New(ctx context.Context, address, configFile string, most int, h http.Handler, log *slog.Logger) (*Server, error) {
	var lc net.ListenConfig
	l, err := lc.Listen(ctx, "tcp", address)
	if err != nil {
		return nil, fmt.Errorf("listen on %s: %w", address, err)
	}
	open := &connections{Listener: l, most: most}
	protocols := new(http.Protocols)
	protocols.SetHTTP1(true)
	protocols.SetHTTP2(true)
	protocols.SetUnencryptedHTTP2(true) // As clients of gRPC speak it without TLS.
	return &Server{
		connections: open,
		http: &http.Server{
			Handler:           patience{body: bodyTime, answer: answerTime}.serve(open.admit(resetUnlessComplete(h))),
			ConnContext:       remember,
			ConnState:         changed,
			ReadHeaderTimeout: readHeaderTimeout,
			ReadTimeout:       bodyTime,
			WriteTimeout:      answerTime,
			IdleTimeout:       idleTimeout,
			MaxHeaderBytes:    maxHeaderBytes,
			Protocols:         protocols,
			HTTP2:             &http.HTTP2Config{MaxConcurrentStreams: maxStreams},
			ErrorLog:          slog.NewLogLogger(log.Handler(), slog.LevelWarn),
		},
		configFile: configFile,
		log:        log,
	}, nil
}

// ExemptFromPasswords exempts some endpoints below l from basic authentication: liveness and readiness, which container
// runtimes and load balancers probe without credentials, and the paths below signed (see Credentials.Signed). Call it
// before Serve.
func (s *Server) ExemptFromPasswords(l Location, signed string) {
	open := s.http.Handler
	s.beforeAuthentication(func(w http.ResponseWriter, r *http.Request, protected http.Handler) {
		if r.URL.Path == l.prefix+"/ready" { // Mimir's path gets the same exemptions.
			r = r.Clone(r.Context())
			r.URL.Path = l.prefix + "/-/ready"
		}
		probe := r.URL.Path == l.prefix+"/-/healthy" || r.URL.Path == l.prefix+"/-/ready"
		exempt := probe && r.URL.RawPath == "" || strings.HasPrefix(r.URL.EscapedPath(), l.prefix+signed)
		if exempt && (r.Method == http.MethodGet || r.Method == http.MethodHead) {
			open.ServeHTTP(w, r)
		} else {
			protected.ServeHTTP(w, r)
		}
	})
}

// AllowUnpaddedCredentials accepts basic authentication without base64 padding, as Arrow's Flight clients send it.
// Call it before Serve.
func (s *Server) AllowUnpaddedCredentials() {
	s.beforeAuthentication(func(w http.ResponseWriter, r *http.Request, protected http.Handler) {
		values := r.Header["Authorization"]
		for i, value := range values {
			if scheme, secret, _ := strings.Cut(value, " "); strings.EqualFold(scheme, "basic") {
				values[i] += strings.Repeat("=", (4-len(secret)%4)%4)
			}
		}
		protected.ServeHTTP(w, r)
	})
}

// beforeAuthentication makes f the outermost handler. A server can have only one.
func (s *Server) beforeAuthentication(f func(w http.ResponseWriter, r *http.Request, protected http.Handler)) {
	// web.Serve wraps the handler in its authentication and has no option for exceptions. BaseContext is
	// called after that, and before the first connection is accepted.
	s.http.BaseContext = func(net.Listener) context.Context {
		protected := s.http.Handler
		s.http.Handler = http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) { f(w, r, protected) })
		return context.Background()
	}
}

// Address is where the server listens, with the port that was really taken.
func (s *Server) Address() string { return s.connections.Addr().String() }

// Connections returns how many are open, and how many were closed in favour of others and
// refused because all were busy. It may be called from any goroutine.
func (s *Server) Connections() (open int, displaced, refused uint64) {
	return s.connections.count(), s.connections.displaced.Load(), s.connections.refused.Load()
}

// Serve answers requests until Shutdown; then it returns nil.
func (s *Server) Serve() error {
	err := web.Serve(s.connections, s.http, &web.FlagConfig{WebConfigFile: &s.configFile}, s.log)
	if errors.Is(err, http.ErrServerClosed) {
		return nil
	}
	return fmt.Errorf("serve HTTP: %w", errors.Join(err, s.http.Close()))
}

// Shutdown stops listening and waits for the running requests; when ctx ends
// first, it cuts their connections. It is harmless before Serve.
func (s *Server) Shutdown(ctx context.Context) error {
	s.connections.stopping.Store(true)
	err := s.http.Shutdown(ctx)
	if err != nil {
		s.connections.cutting.Store(true)
		err = errors.Join(fmt.Errorf("wait for in-flight HTTP requests: %w", err), s.http.Close())
	}
	if e := s.connections.Close(); e != nil && !errors.Is(e, net.ErrClosed) {
		err = errors.Join(err, e)
	}
	return err
}

// Location is where clients find the node: behind a reverse proxy this is another address
// than the one it listens on.
type Location struct {
	external *url.URL // Without a slash at its end; nil: it was not said.
	prefix   string   // Of all paths: empty, or like /metrics-store.
}

// ParseLocation reads --web.external-url and --web.route-prefix, with their meaning in
// Prometheus: the prefix is the path of the URL unless it is given, and "/" is none.
func ParseLocation(external, prefix string) (Location, error) {
	var l Location
	if external != "" {
		u, err := url.Parse(external)
		if err == nil && (u.Scheme != "http" && u.Scheme != "https" || u.Host == "") {
			err = errors.New("must start with http:// or https:// and include a host")
		}
		if err != nil {
			return Location{}, fmt.Errorf("invalid --web.external-url %q: %w", external, err)
		}
		u.Path = strings.TrimRight(u.Path, "/")
		l.external = u
		if prefix == "" {
			prefix = u.Path
		}
	}
	if prefix = strings.Trim(prefix, "/"); prefix == "" {
		return l, nil
	}
	if l.prefix = "/" + prefix; path.Clean(l.prefix) != l.prefix || strings.ContainsAny(prefix, "{}%?# ") {
		return Location{}, fmt.Errorf("invalid route prefix %q: set --web.route-prefix to a plain path such as /metrics-store", l.prefix)
	}
	return l, nil
}

// Origin is scheme, host and port of the external URL; empty if it was not said.
func (l Location) Origin() string {
	if l.external == nil {
		return ""
	}
	return l.external.Scheme + "://" + l.external.Host
}

// Host returns the host and port of the external URL, or "" if there is none.
func (l Location) Host() string {
	if l.external == nil {
		return ""
	}
	return l.external.Host
}

// Page is the URL of the page for a browser: the external one if it was said, else that of the address
// on which the server listens, by a name that this machine has for itself if it is every address.
func (l Location) Page(address string, e Exposure) string {
	if l.external != nil {
		return l.external.String() + "/"
	}
	return l.LocalURL(address, e) + "/"
}

// URLFor returns the base URL for the client of a request: the external URL if there is one, else the one that it used.
func (l Location) URLFor(r *http.Request) string {
	switch {
	case l.external != nil:
		return l.external.String()
	case r.TLS != nil:
		return "https://" + r.Host + l.prefix
	}
	return "http://" + r.Host + l.prefix
}

// LocalURL is the base URL at which this machine reaches a server that listens on address.
func (l Location) LocalURL(address string, e Exposure) string {
	host, port, err := net.SplitHostPort(address)
	if ip := net.ParseIP(host); err == nil && (host == "" || ip.IsUnspecified()) {
		address = net.JoinHostPort("localhost", port)
	}
	scheme := "http://"
	if e.tls {
		scheme = "https://"
	}
	return scheme + address + l.prefix
}

// Route serves next below the prefix, as if there were none. Who asks for / is led there.
func (l Location) Route(next http.Handler) http.Handler {
	if l.prefix == "" {
		return next
	}
	mux := http.NewServeMux()
	mux.Handle(l.prefix+"/", http.StripPrefix(l.prefix, next))
	mux.HandleFunc("GET "+l.prefix, redirect(path.Base(l.prefix)+"/"))
	mux.HandleFunc("GET /{$}", redirect(l.prefix[1:]+"/"))
	mux.HandleFunc("/", func(w http.ResponseWriter, _ *http.Request) {
		http.Error(w, fmt.Sprintf("404 page not found: all paths start with %s, as in %[1]s/api/v1/write", l.prefix), http.StatusNotFound)
	})
	return mux
}

// redirect leads to a relative address: which host the client knows is not sure here.
func redirect(to string) http.HandlerFunc {
	return func(w http.ResponseWriter, _ *http.Request) {
		w.Header().Set("Location", to)
		w.WriteHeader(http.StatusFound)
	}
}

const (
	// shortQuiet is how long a connection has had no request before it has to make room for
	// another one while there is any other way.
	shortQuiet = time.Second
	// lingerTime is how long a client may go on sending a body that was refused.
	lingerTime = 30 * time.Second
)

// connections is a listener whose open connections are bounded. When there are as many as
// allowed, the one that has had no request for the longest time is closed in favour of a new
// one: clients open another when they need it, as they do after any server's idle timeout. If
// all are answering requests, a few more are taken, which get no answer but that there are too
// many, and those of health checks.
type connections struct {
	net.Listener
	most int

	mu    sync.Mutex
	open  int
	quiet list.List // Of *connection: those without a request, the one of the oldest first.

	displaced, refused atomic.Uint64
	stopping, cutting  atomic.Bool
}

// connection is one of them. Its methods may be called from any goroutine.
type connection struct {
	*net.TCPConn
	all  *connections
	late bool // There was no room when it came.

	awaitsTLS bool // It is on a TLS port, and nothing has been read yet. Only the handshake changes it.

	// What follows is guarded by all.mu.
	closed bool
	place  *list.Element // In all.quiet, or nil.
	since  time.Time     // When it came there.

	writes atomic.Uint64
	unread atomic.Bool // The client may still be sending the body of a request that was answered.
}

// Accept implements net.Listener.
func (s *connections) Accept() (net.Conn, error) {
	inner, err := s.Listener.Accept()
	if err != nil {
		return nil, err
	}
	c := &connection{TCPConn: inner.(*net.TCPConn), all: s}
	s.mu.Lock()
	displaced := s.makeRoom()
	c.late = s.open >= s.most
	s.open++
	c.rest()
	s.mu.Unlock()
	for _, d := range displaced {
		s.displaced.Add(1)
		_ = d.TCPConn.Close()
	}
	return c, nil
}

// makeRoom takes out the connections that have to be closed in favour of another one. Those that
// have just come are spared while there are not too many: their requests may be on the way.
func (s *connections) makeRoom() (displaced []*connection) {
	for s.open >= s.most && s.quiet.Len() > 0 {
		c := s.quiet.Front().Value.(*connection)
		if time.Since(c.since) < shortQuiet && s.open < s.most+max(1, s.most/16) {
			break
		}
		c.end()
		displaced = append(displaced, c)
	}
	return displaced
}

func (s *connections) count() int {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.open
}

// rest notes that c has no request. all.mu is held.
func (c *connection) rest() {
	if c.place == nil && !c.closed {
		c.since, c.place = time.Now(), c.all.quiet.PushBack(c)
	}
}

// wake notes that c has a request.
func (c *connection) wake() {
	c.all.mu.Lock()
	defer c.all.mu.Unlock()
	c.leave()
}

// end takes c out of the count. all.mu is held.
func (c *connection) end() {
	if !c.closed {
		c.closed = true
		c.all.open--
		c.leave()
	}
}

func (c *connection) leave() {
	if c.place != nil {
		c.all.quiet.Remove(c.place)
		c.place = nil
	}
}

// Read implements net.Conn. It returns 503 to a plain HTTP POST or PUT on a TLS port. net/http would return 400, which
// makes clients drop their samples.
func (c *connection) Read(p []byte) (int, error) {
	n, err := c.TCPConn.Read(p)
	if !c.awaitsTLS || n == 0 {
		return n, err
	}
	if c.awaitsTLS = false; p[0] != 'P' { // No TLS record starts with a letter.
		return n, err
	}
	c.unread.Store(true)
	_, _ = io.WriteString(c.TCPConn, "HTTP/1.0 503 Service Unavailable\r\nRetry-After: 5\r\n\r\nClient sent an HTTP request to an HTTPS server.\n")
	return 0, errors.New("client sent an HTTP request to an HTTPS server")
}

// Close implements net.Conn. A client that still sends a body gets the answer to it only if
// what it sends is read until then: otherwise the kernel resets the connection, and the client
// loses what it has not read yet.
func (c *connection) Close() error {
	if c.unread.Swap(false) && !c.all.stopping.Load() {
		_ = c.CloseWrite()
		_ = c.SetReadDeadline(time.Now().Add(lingerTime))
		_, _ = io.Copy(io.Discard, c.TCPConn)
	}
	c.all.mu.Lock()
	c.end()
	c.all.mu.Unlock()
	return c.TCPConn.Close()
}

// changed is the http.Server's ConnState: a connection that is idle has been answered.
func changed(conn net.Conn, state http.ConnState) {
	if c := connectionOf(conn); c != nil && state == http.StateIdle {
		c.unread.Store(false)
		c.all.mu.Lock()
		c.rest()
		c.all.mu.Unlock()
	}
}

func connectionOf(conn net.Conn) *connection {
	if secure, ok := conn.(*tls.Conn); ok {
		conn = secure.NetConn()
	}
	c, _ := conn.(*connection)
	return c
}

type connectionKey struct{}

// remember is the http.Server's ConnContext.
func remember(ctx context.Context, conn net.Conn) context.Context {
	c := connectionOf(conn)
	if c != nil {
		_, c.awaitsTLS = conn.(*tls.Conn)
	}
	return context.WithValue(ctx, connectionKey{}, c)
}

// admit tells the clients of late connections that there are too many, but for questions
// whether the node is alive and ready. It notes which connections have a request.
func (s *connections) admit(next http.Handler) http.Handler {
	return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		c, _ := r.Context().Value(connectionKey{}).(*connection)
		if c == nil {
			next.ServeHTTP(w, r)
			return
		}
		c.wake()
		if c.late {
			w.Header().Set("Connection", "close")
		}
		if c.late && !strings.HasSuffix(r.URL.Path, "/-/healthy") && !strings.HasSuffix(r.URL.Path, "/-/ready") {
			s.refused.Add(1)
			w.Header().Set("Retry-After", "5")
			http.Error(w, "too many connections: the web.max_connections limit is reached and all connections are busy", http.StatusServiceUnavailable)
		} else {
			next.ServeHTTP(w, r)
		}
	})
}

// A client has a time for each part of what it sends and reads, not for the whole: a body or
// an answer may take as long as it does while the client goes on.
const (
	bodyPart   = 1 << 20
	bodyTime   = time.Minute
	answerPart = 256 << 10
	answerTime = 5 * time.Minute // Some clients stop reading while they work on what they have.
)

// patience are the times of one server.
type patience struct{ body, answer time.Duration }

// serve gives the requests to next these deadlines. While next works and neither reads nor
// writes, there is none.
func (p patience) serve(next http.Handler) http.Handler {
	return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		a := &answer{ResponseWriter: w, control: http.NewResponseController(w), time: p.answer}
		a.rest()
		if r.Body == nil || r.Body == http.NoBody { // The server reads already, to see whether the client leaves.
			next.ServeHTTP(a, r)
		} else {
			b := &body{ReadCloser: r.Body, control: a.control, time: p.body}
			r = r.WithContext(r.Context()) // The server looks at its own request's body.
			r.Body = b
			next.ServeHTTP(a, r)
			if c, _ := r.Context().Value(connectionKey{}).(*connection); c != nil && r.ProtoMajor == 1 {
				c.unread.Store(!b.ended)
			}
		}
		a.begin() // The server sends what is left.
	})
}

// body is a request's.
type body struct {
	io.ReadCloser
	control *http.ResponseController
	time    time.Duration
	left    int  // Bytes of the part that the client has a time for.
	ended   bool // All of it was read. From then on the server reads.
}

func (b *body) Read(p []byte) (int, error) {
	if b.left <= 0 && !b.ended {
		b.left = bodyPart
		_ = b.control.SetReadDeadline(time.Now().Add(b.time))
	}
	n, err := b.ReadCloser.Read(p)
	b.left -= n
	b.ended = b.ended || err == io.EOF
	return n, err
}

// answer is what a client reads.
type answer struct {
	http.ResponseWriter
	control *http.ResponseController

	mu      sync.Mutex
	time    time.Duration // For each write, or for all remaining writes together if limited.
	limited bool
	since   time.Time // Start of the current write, or zero.
}

// begin starts the clock for a write. Connections without deadlines, such as a test's recorder, stay without.
func (a *answer) begin() {
	a.mu.Lock()
	defer a.mu.Unlock()
	a.setClock(time.Now())
}

func (a *answer) rest() {
	a.mu.Lock()
	defer a.mu.Unlock()
	a.setClock(time.Time{})
}

// setClock requires a.mu.
func (a *answer) setClock(start time.Time) {
	if a.limited && !a.since.IsZero() {
		a.time -= time.Since(a.since)
	}
	if a.since = start; !start.IsZero() {
		start = start.Add(a.time)
	}
	_ = a.control.SetWriteDeadline(start)
}

// SetWriteDeadline is for http.ResponseController. It can only shorten the client's time, and only time spent in writes
// counts, so that a handler which is slow to stop can still send its error.
func (a *answer) SetWriteDeadline(t time.Time) error {
	a.mu.Lock()
	defer a.mu.Unlock()
	if left := time.Until(t); !t.IsZero() && left < a.time {
		a.time, a.limited = left, true
		if !a.since.IsZero() {
			a.since = time.Now()
			a.setClock(a.since)
		}
	}
	return nil
}

// LimitEachWrite implements stall.Limiter.
func (a *answer) LimitEachWrite(d time.Duration) {
	a.mu.Lock()
	defer a.mu.Unlock()
	a.time = min(a.time, d)
}

func (a *answer) Write(p []byte) (n int, err error) {
	defer a.rest()
	for {
		part := p[n:min(n+answerPart, len(p))]
		a.begin()
		m, err := a.ResponseWriter.Write(part)
		if n += m; err != nil || n == len(p) {
			return n, err
		}
	}
}

func (a *answer) Flush() { _ = a.FlushError() }

func (a *answer) FlushError() error {
	defer a.rest()
	a.begin()
	return a.control.Flush()
}

// Unwrap is for http.ResponseController.
func (a *answer) Unwrap() http.ResponseWriter { return a.ResponseWriter }
