package server

import (
	"bufio"
	"bytes"
	"context"
	"crypto/tls"
	"errors"
	"fmt"
	"io"
	"log/slog"
	"net"
	"net/http"
	"net/http/httptest"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"herringbone/adapter/server/servertest"
)

// ask makes a request over a connection of its own.
func ask(t *testing.T, s *Server, path string) *http.Response {
	t.Helper()
	c, err := net.Dial("tcp", s.Address())
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { c.Close() })
	fmt.Fprintf(c, "GET %s HTTP/1.1\r\nHost: x\r\n\r\n", path)
	res, err := http.ReadResponse(bufio.NewReader(c), nil)
	if err != nil {
		t.Fatalf("%s: %v", path, err)
	}
	return res
}

// However many connections clients keep without asking anything, the next one is answered.
func TestIdleConnectionsMakeRoom(t *testing.T) {
	s := startServer(t, says("ok"))
	for _, begin := range []string{"", "GET / HTTP/1.1\r\n"} { // Half a request is none.
		for range 3 * most {
			c, err := net.Dial("tcp", s.Address())
			if err != nil {
				t.Fatal(err)
			}
			t.Cleanup(func() { c.Close() })
			fmt.Fprint(c, begin)
		}
		if res := ask(t, s, "/-/healthy"); res.StatusCode != http.StatusOK {
			t.Errorf("%d connections that say %q: health is answered %s", 3*most, begin, res.Status)
		}
	}
	for range 3 * most {
		exchange(t, s.Address())
	}
	if open, displaced, _ := s.Connections(); open > most+most/16 || displaced == 0 {
		t.Errorf("%d are open, %d were closed", open, displaced)
	}
}

// Connections whose requests are being answered stay; who comes then learns that there are too
// many, and health checks are answered.
func TestBusyConnectionsStay(t *testing.T) {
	entered, leave := make(chan struct{}), make(chan struct{})
	s := startServer(t, http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if r.URL.Path == "/busy" {
			entered <- struct{}{}
			<-leave
		}
		fmt.Fprint(w, "done")
	}))
	answers := make(chan string)
	for range most {
		go func() {
			res, err := http.Get("http://" + s.Address() + "/busy")
			if err != nil {
				answers <- err.Error()
				return
			}
			defer res.Body.Close()
			text, _ := io.ReadAll(res.Body)
			answers <- string(text)
		}()
		<-entered
	}
	for path, want := range map[string]int{"/": 503, "/prefix/-/healthy": 200, "/-/ready": 200} {
		if res := ask(t, s, path); res.StatusCode != want || !res.Close || want == 503 && res.Header.Get("Retry-After") == "" {
			t.Errorf("%s: %s, to be closed %v, want %d", path, res.Status, res.Close, want)
		}
	}
	close(leave)
	for range most {
		if got := <-answers; got != "done" {
			t.Errorf("a request that was being answered got %q", got)
		}
	}
	for tries := 0; ; tries++ { // A client has its answer before the server takes the connection for idle.
		res := ask(t, s, "/")
		if res.StatusCode == http.StatusOK {
			break
		}
		if tries == 100 {
			t.Fatalf("afterwards: %s", res.Status)
		}
	}
}

// A client that reads the answer only when it has sent all of a large body gets it, though the
// body was refused at once.
func TestRefusalReachesWhoStillSends(t *testing.T) {
	files := servertest.MakeWebFiles(t)
	plain := func(address string) (net.Conn, error) { return net.Dial("tcp", address) }
	secure := func(address string) (net.Conn, error) {
		return tls.Dial("tcp", address, &tls.Config{RootCAs: files.Roots})
	}
	t.Run("plain", func(t *testing.T) { refuseLargeBodies(t, files.None, plain) })
	t.Run("TLS", func(t *testing.T) { refuseLargeBodies(t, files.TLS, secure) })
}

// Writes must be retried. check-health recognises a TLS port by the 400.
func TestPlainHTTPOnTLSPort(t *testing.T) {
	s := startServerWith(t, servertest.MakeWebFiles(t).TLS, says("secret"))
	for request, want := range map[string]int{
		"GET / HTTP/1.1\r\n\r\n": http.StatusBadRequest,
		"POST / HTTP/1.1\r\nContent-Length: 8000000\r\n\r\n" + strings.Repeat("x", 8e6): http.StatusServiceUnavailable,
	} {
		c, err := net.Dial("tcp", s.Address())
		if err != nil {
			t.Fatal(err)
		}
		defer c.Close()
		if _, err := io.WriteString(c, request); err != nil {
			t.Fatal(err)
		}
		if res, err := http.ReadResponse(bufio.NewReader(c), nil); err != nil || res.StatusCode != want {
			t.Errorf("%.4s: got %v, %v; want %d", request, res, err, want)
		}
	}
}

func refuseLargeBodies(t *testing.T, webFile string, dial func(address string) (net.Conn, error)) {
	s := startServerWith(t, webFile, http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		_, err := io.ReadAll(http.MaxBytesReader(w, r.Body, 1000))
		http.Error(w, err.Error(), http.StatusRequestEntityTooLarge)
	}))
	const size = 24 << 20 // More than the kernel keeps for both sides.
	for _, header := range []string{fmt.Sprintf("Content-Length: %d", size), "Transfer-Encoding: chunked"} {
		c, err := dial(s.Address())
		if err != nil {
			t.Fatal(err)
		}
		defer c.Close()
		fmt.Fprintf(c, "POST / HTTP/1.1\r\nHost: x\r\n%s\r\n\r\n", header)
		if strings.HasPrefix(header, "Transfer") {
			fmt.Fprintf(c, "%x\r\n", size)
		}
		piece := make([]byte, 1<<20)
		for range size / len(piece) {
			if _, err := c.Write(piece); err != nil {
				t.Fatalf("%s: sending: %v", header, err)
			}
		}
		res, err := http.ReadResponse(bufio.NewReader(c), nil)
		if err != nil || res.StatusCode != http.StatusRequestEntityTooLarge {
			t.Errorf("%s: %v, %v", header, res, err)
		}
	}
}

// What is asked for, and what comes: a path that the node sees, an address it leads to, or 404.
func TestLocation(t *testing.T) {
	node := http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) { fmt.Fprint(w, r.URL.Path) })
	for _, tt := range []struct {
		external, prefix string
		asked, want      string
	}{
		{"", "", "/status", "/status"},
		{"https://example.com", "", "/status", "/status"},
		{"https://example.com/a/store/", "", "/a/store/api/v1/query", "/api/v1/query"},
		{"https://example.com/a/store/", "", "/a/store/", "/"},
		{"https://example.com/a/store", "", "/a/store", "302 store/"},
		{"https://example.com/a/store", "", "/", "302 a/store/"},
		{"https://example.com/a/store", "", "/status", "404 "},
		{"https://example.com/a/store", "/", "/status", "/status"}, // The proxy takes the path off.
		{"https://example.com/a", "b/", "/b/status", "/status"},
		{"", "/b", "/b/status", "/status"},
	} {
		l, err := ParseLocation(tt.external, tt.prefix)
		if err != nil {
			t.Fatal(err)
		}
		w := httptest.NewRecorder()
		l.Route(node).ServeHTTP(w, httptest.NewRequest(http.MethodGet, tt.asked, nil))
		got := w.Body.String()
		if w.Code != http.StatusOK {
			got = fmt.Sprint(w.Code, " ", w.Header().Get("Location"))
		}
		if got != tt.want {
			t.Errorf("external URL %q, prefix %q: %s gives %s, want %s", tt.external, tt.prefix, tt.asked, got, tt.want)
		}
	}
}

// TestPage: the log says which address to open.
func TestPage(t *testing.T) {
	for _, tt := range []struct {
		external, prefix, address string
		tls                       bool
		want                      string
	}{
		{"", "", "127.0.0.1:9201", false, "http://127.0.0.1:9201/"},
		{"", "b", "[::]:9201", true, "https://localhost:9201/b/"},
		{"https://example.com/a/", "/", "0.0.0.0:9201", false, "https://example.com/a/"},
	} {
		l, err := ParseLocation(tt.external, tt.prefix)
		if got := l.Page(tt.address, Exposure{tls: tt.tls}); err != nil || got != tt.want {
			t.Errorf("%+v: %s, %v", tt, got, err)
		}
	}
}

func TestBadLocations(t *testing.T) {
	for _, bad := range [][2]string{{"example.com/a", ""}, {"ftp://example.com", ""}, {"http://", ""}, {"http://a/%zz", ""}, {"", "/a/../b"}, {"", "/{a}"}, {"", "//a//b"}} {
		if l, err := ParseLocation(bad[0], bad[1]); err == nil {
			t.Errorf("%q is taken as %+v", bad, l)
		}
	}
}

// most is how many connections the servers of the tests take at once.
const most = 32

func says(text string) http.Handler {
	return http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) { fmt.Fprint(w, text) })
}

func startServer(t *testing.T, h http.Handler) *Server {
	t.Helper()
	return startServerWith(t, "", h)
}

// startServerWith has a web configuration file.
func startServerWith(t *testing.T, webFile string, h http.Handler) *Server {
	t.Helper()
	s, err := New(context.Background(), "127.0.0.1:0", webFile, most, h, slog.New(slog.DiscardHandler))
	if err != nil {
		t.Fatal(err)
	}
	ended := make(chan error, 1)
	go func() { ended <- s.Serve() }()
	t.Cleanup(func() {
		if err := errors.Join(s.Shutdown(context.Background()), <-ended); err != nil {
			t.Error(err)
		}
	})
	return s
}

// A stop lets the running request finish and takes no new one.
func TestShutdownFinishesRequests(t *testing.T) {
	entered, leave := make(chan struct{}), make(chan struct{})
	s := startServer(t, http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) {
		close(entered)
		<-leave
		fmt.Fprint(w, "done")
	}))
	answer := make(chan string, 1)
	go func() {
		res, err := http.Get("http://" + s.Address())
		if err != nil {
			answer <- err.Error()
			return
		}
		defer res.Body.Close()
		body, _ := io.ReadAll(res.Body)
		answer <- string(body)
	}()
	<-entered
	stopped := make(chan error, 1)
	go func() { stopped <- s.Shutdown(context.Background()) }()
	for refused := false; !refused; { // Until the listener is closed.
		c, err := net.Dial("tcp", s.Address())
		if refused = err != nil; !refused {
			c.Close()
		}
	}
	close(leave)
	if got := <-answer; got != "done" {
		t.Errorf("the running request got %q", got)
	}
	if err := <-stopped; err != nil {
		t.Error(err)
	}
}

// A request that does not end cannot hold up a stop for ever.
func TestShutdownCutsRequests(t *testing.T) {
	entered := make(chan struct{})
	s := startServer(t, http.HandlerFunc(func(_ http.ResponseWriter, r *http.Request) {
		close(entered)
		<-r.Context().Done()
	}))
	go func() { _, _ = http.Get("http://" + s.Address()) }()
	<-entered
	ctx, cancel := context.WithCancel(context.Background())
	cancel()
	if err := s.Shutdown(ctx); !errors.Is(err, context.Canceled) {
		t.Errorf("shutdown: %v", err)
	}
}

func TestServerLimits(t *testing.T) {
	s := startServer(t, says("ok"))
	if s.http.ReadHeaderTimeout != 10*time.Second || s.http.IdleTimeout != 2*time.Minute || s.http.MaxHeaderBytes != 64<<10 {
		t.Errorf("limits of the server: %+v", s.http)
	}
	c, err := net.Dial("tcp", s.Address())
	if err != nil {
		t.Fatal(err)
	}
	defer c.Close()
	fmt.Fprintf(c, "GET / HTTP/1.1\r\nHost: x\r\nX-Long: %s\r\n\r\n", strings.Repeat("x", 128<<10))
	res, err := http.ReadResponse(bufio.NewReader(c), nil)
	if err != nil || res.StatusCode != http.StatusRequestHeaderFieldsTooLarge {
		t.Errorf("128 KiB of header: %v %v", res, err)
	}
}

// exchange makes one request and keeps the connection.
func exchange(t *testing.T, address string) net.Conn {
	t.Helper()
	c, err := net.Dial("tcp", address)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { c.Close() })
	fmt.Fprint(c, "GET / HTTP/1.1\r\nHost: x\r\n\r\n")
	if _, err := http.ReadResponse(bufio.NewReader(c), nil); err != nil {
		t.Fatal(err)
	}
	return c
}

// pipes is a listener whose connections are pipes in memory.
type pipes struct {
	accepted chan net.Conn
	context.Context
	close context.CancelFunc
}

func (p pipes) Accept() (net.Conn, error) {
	select {
	case c := <-p.accepted:
		return c, nil
	case <-p.Done():
		return nil, net.ErrClosed
	}
}

func (p pipes) Close() error { p.close(); return nil }
func (pipes) Addr() net.Addr { return &net.TCPAddr{} }

// inTime runs f in a bubble whose clock does not wait, with a client of a server that has h, by
// both versions of HTTP.
func inTime(t *testing.T, h http.HandlerFunc, f func(*testing.T, *http.Client)) {
	for _, version := range []string{"1.1", "2"} {
		t.Run("HTTP "+version, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				var protocols http.Protocols
				protocols.SetHTTP1(version == "1.1")
				protocols.SetUnencryptedHTTP2(version == "2")
				s := &http.Server{
					Handler: patience{body: bodyTime, answer: answerTime}.serve(h), Protocols: &protocols,
					ReadTimeout: bodyTime, WriteTimeout: answerTime,
				}
				l := pipes{accepted: make(chan net.Conn)}
				l.Context, l.close = context.WithCancel(t.Context())
				ended := make(chan struct{})
				go func() { _ = s.Serve(l); close(ended) }()
				client := &http.Client{Transport: &http.Transport{Protocols: &protocols, DialContext: func(context.Context, string, string) (net.Conn, error) {
					ours, theirs := net.Pipe()
					l.accepted <- theirs
					return ours, nil
				}}}
				f(t, client)
				client.CloseIdleConnections()
				_ = s.Close()
				<-ended
				time.Sleep(time.Second) // In the bubble's time: net/http lingers before it closes a connection with an unread body.
			})
		})
	}
}

// slowly gives a little of itself at a time, after a pause.
type slowly struct {
	io.Reader
	pause time.Duration
}

func (s slowly) Read(p []byte) (int, error) {
	time.Sleep(s.pause)
	return s.Reader.Read(p[:min(len(p), 32<<10)])
}

// However long a statement runs, and however long its answer is read, it comes whole.
func TestSteadyClientsGetAll(t *testing.T) {
	inTime(t, func(w http.ResponseWriter, r *http.Request) {
		sent, err := io.ReadAll(r.Body)
		if err != nil {
			t.Errorf("body: %v", err)
		}
		select {
		case <-time.After(time.Hour):
		case <-r.Context().Done():
			t.Errorf("ended while it ran: %v", context.Cause(r.Context()))
		}
		_, _ = w.Write([]byte(r.Method))
		time.Sleep(time.Hour)
		_, _ = w.Write(sent)
		_, _ = w.Write(make([]byte, 10<<20))
	}, func(t *testing.T, c *http.Client) {
		for method, body := range map[string][]byte{http.MethodGet: nil, http.MethodPost: make([]byte, 3<<20)} {
			var sent io.Reader
			if body != nil {
				sent = slowly{bytes.NewReader(body), time.Second / 2}
			}
			req, err := http.NewRequest(method, "http://node/", sent)
			if err != nil {
				t.Fatal(err)
			}
			res, err := c.Do(req)
			if err != nil {
				t.Errorf("%s: %v", method, err)
				continue
			}
			got, err := io.ReadAll(slowly{res.Body, answerTime / 100})
			if want := len(method) + len(body) + 10<<20; err != nil || len(got) != want {
				t.Errorf("%s: %d of %d bytes, %v", method, len(got), want, err)
			}
			res.Body.Close()
		}
	})
}

// A client that stops in the middle of a body or of an answer holds nothing for ever.
func TestSilentClientsAreCutOff(t *testing.T) {
	var failed error
	var ended chan struct{}
	inTime(t, func(w http.ResponseWriter, r *http.Request) {
		defer func() { ended <- struct{}{} }()
		if _, failed = io.ReadAll(r.Body); failed != nil {
			return
		}
		for failed == nil {
			_, failed = w.Write(make([]byte, 1<<20))
		}
	}, func(t *testing.T, c *http.Client) {
		ended = make(chan struct{}) // The clock stands still for those of outside.
		silent, end := io.Pipe()
		defer end.Close()
		for _, sent := range []io.Reader{nil, silent} {
			req, err := http.NewRequest(http.MethodPost, "http://node/", sent)
			if err != nil {
				t.Fatal(err)
			}
			go func() {
				if res, err := c.Do(req); err == nil {
					defer res.Body.Close()
					<-t.Context().Done() // It reads nothing.
				}
			}()
			<-ended
			if failed == nil {
				t.Error("the request ended by itself")
			}
		}
	})
}
