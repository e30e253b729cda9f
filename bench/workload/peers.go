package workload

import (
	"bytes"
	"cmp"
	"context"
	"debug/buildinfo"
	"errors"
	"fmt"
	"io"
	"math"
	"net"
	"net/http"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"sync"
	"syscall"
	"time"

	"herringbone/internal/work"
	"herringbone/storage/series"
)

// This file starts stores, sends them requests and stops them: Prometheus,
// VictoriaMetrics and our own binary.
//
// Life story: a Peer says how a store is started; Start runs it in a directory of its
// own on a free loopback port and waits until it answers. A Sender delivers the requests
// of one connection and repeats them as Prometheus would; a Pace keeps connections
// together. Stop ends exactly the process that Start began.
//
// Only loopback addresses are taken unless told otherwise, no redirect is followed, and
// nothing waits or retries without a bound.

// Peer is a store that can be started: where its binary is, how it is told
// directory and address, and where it answers.
type Peer struct {
	Name   string
	Binary string // Path, or name to look for on PATH.
	// In Args and Config, $DIR stands for the data directory, $ADDRESS for the listen address and $PORT for its port.
	Args    []string
	Config  string   // If set, it is written to a file and passed with --config.file.
	Version string   // The argument that prints the version.
	Ready   string   // Path that answers 200 when ready.
	After   string   // Path as in Target; empty is none.
	compact string   // Path that runs the merges that are due and waits for them.
	busy    []string // Metrics that are 0 when no flush or merge is pending.
	Size    []string // Metrics that add up to the size of the live files, including indexes.
	Sync    string   // What an acknowledgement means for the disk.

	InitialData string // If set, the server starts with a copy of this data directory.

	user    *syscall.Credential // If set, the server runs as this user.
	isReady func() bool         // Replaces Ready for a server without HTTP.
}

// Prometheus returns a Prometheus server that accepts remote write.
func Prometheus(binary string) Peer {
	return Peer{
		Name: "prometheus", Binary: binary, Version: "--version", Config: "global: {}\n",
		Args: []string{
			"--storage.tsdb.path=$DIR", "--web.listen-address=$ADDRESS",
			"--web.enable-remote-write-receiver", "--web.enable-admin-api", "--storage.tsdb.retention.time=100y", "--log.level=warn",
		},
		Ready: "/-/ready",
		Sync:  "answers after a write to its WAL, which is synced only when a segment of 128 MB is full",
	}
}

// VictoriaMetrics returns a single-node VictoriaMetrics server.
func VictoriaMetrics(binary string) Peer {
	return Peer{
		Name: "victoria-metrics", Binary: binary, Version: "--version",
		Args:  []string{"-storageDataPath=$DIR", "-httpListenAddr=$ADDRESS", "-loggerLevel=WARN", "-retentionPeriod=100y"},
		Ready: "/health", After: "/internal/force_flush",
		busy: []string{"vm_pending_rows", "vm_active_merges", `vm_rows{type="storage/inmemory"}`, `vm_rows{type="indexdb/inmemory"}`},
		// The other types of this metric describe memory.
		Size: []string{`vm_data_size_bytes{type="storage/small"}`, `vm_data_size_bytes{type="storage/big"}`, `vm_data_size_bytes{type="indexdb/file"}`},
		Sync: "no WAL: answers from memory, writes within seconds; disk: the data directory",
	}
}

// Herringbone returns a node with an optional configuration. An empty binary is looked up next to this program and then in PATH.
func Herringbone(binary, config string) Peer {
	const name = "herringbone"
	if self, err := os.Executable(); err == nil && binary == "" {
		binary, _ = exec.LookPath(filepath.Join(filepath.Dir(self), name))
	}
	return Peer{
		Name: name, Binary: cmp.Or(binary, name), Version: "version", Config: config,
		Args:  []string{"--data.dir=$DIR", "--web.listen-address=$ADDRESS", "--web.enable-admin-api", "--self-monitoring=false"},
		Ready: "/-/ready", After: "/-/flush", compact: "/-/compact", Size: []string{"herringbone_compactor_level_bytes"},
		Sync: "answers after fdatasync of its WAL; disk: the data directory after a flush",
	}
}

// WithServers starts the peers in a new directory below parent, calls f and stops them. An empty parent is the system's
// temporary directory. The new directory is removed unless keep is set.
func WithServers(ctx context.Context, parent string, keep bool, peers []Peer, f func([]*Server) error) (err error) {
	if parent != "" {
		if err := os.MkdirAll(parent, 0o755); err != nil {
			return fmt.Errorf("create directory: %w", err)
		}
	}
	root, err := os.MkdirTemp(parent, "herringbone-bench-")
	if err != nil {
		return fmt.Errorf("create directory: %w", err)
	}
	var servers []*Server
	defer func() {
		for _, s := range servers {
			err = errors.Join(err, s.Stop())
		}
		if !keep {
			err = errors.Join(err, os.RemoveAll(root))
		}
	}()
	for _, p := range peers {
		s, err := p.Start(ctx, root)
		if err != nil {
			return err
		}
		servers = append(servers, s)
	}
	return f(servers)
}

// WithServer is WithServers for one peer in a temporary directory.
func WithServer(ctx context.Context, p Peer, f func(*Server) error) error {
	return WithServers(ctx, "", false, []Peer{p}, func(s []*Server) error { return f(s[0]) })
}

// Server is a peer that runs. Stop must be called.
type Server struct {
	Peer    Peer
	Version string
	Base    string       // http://address
	Dir     string       // Holds the data directory, the log and the configuration.
	client  *http.Client // For requests that are not timed.
	cmd     *exec.Cmd
	ended   chan struct{} // Closed when the process has ended.
}

// ErrAbsent says that the peer's binary is not on this machine.
var ErrAbsent = errors.New("not found on PATH")

// Start runs p in a fresh directory below root and waits until it is ready.
func (p Peer) Start(ctx context.Context, root string) (*Server, error) {
	path, err := exec.LookPath(p.Binary)
	if err != nil {
		return nil, fmt.Errorf("start %s: %s %w", p.Name, p.Binary, ErrAbsent)
	}
	s := &Server{Peer: p, Version: readVersion(ctx, path, p.Version), Dir: filepath.Join(root, p.Name), client: NewClient(2, 30*time.Minute)}
	if p.InitialData != "" {
		if err := os.CopyFS(filepath.Join(s.Dir, "data"), os.DirFS(p.InitialData)); err != nil {
			return nil, fmt.Errorf("start %s: %w", p.Name, err)
		}
	}
	return s, s.start(ctx)
}

func (s *Server) start(ctx context.Context) error {
	if err := s.launch(); err != nil {
		return fmt.Errorf("start %s: %w", s.Peer.Name, err)
	}
	if err := s.waitReady(ctx); err != nil {
		return errors.Join(fmt.Errorf("start %s: %w; last log lines: %s", s.Peer.Name, err, s.logEnd()), s.Stop())
	}
	return nil
}

func (s *Server) launch() error {
	data := filepath.Join(s.Dir, "data")
	address, err := freeAddress()
	if err := errors.Join(err, os.MkdirAll(data, 0o755)); err != nil {
		return err
	}
	_, port, _ := strings.Cut(address, ":")
	expand := strings.NewReplacer("$DIR", data, "$ADDRESS", address, "$PORT", port).Replace
	var args []string
	if s.Peer.Config != "" {
		file := s.configFile()
		if err := os.WriteFile(file, []byte(expand(s.Peer.Config)), 0o600); err != nil {
			return err
		}
		args = append(args, "--config.file="+file)
	}
	for _, arg := range s.Peer.Args {
		args = append(args, expand(arg))
	}
	log, err := os.Create(filepath.Join(s.Dir, "log"))
	if err != nil {
		return err
	}
	defer log.Close() // The process has its own copy.
	s.Base = "http://" + address
	// Not bound to ctx: stop ends it, gently first.
	cmd := exec.Command(s.Peer.Binary, args...)
	cmd.Env = slices.DeleteFunc(os.Environ(), tunesGoMemory)
	cmd.Stdout, cmd.Stderr = log, log
	cmd.SysProcAttr = &syscall.SysProcAttr{Credential: s.Peer.user}
	if err := cmd.Start(); err != nil {
		return err
	}
	s.cmd, s.ended = cmd, make(chan struct{})
	go func() {
		defer close(s.ended)
		_ = s.cmd.Wait() // How it ended is in cmd.ProcessState.
	}()
	return nil
}

// tunesGoMemory reports whether an entry of the environment would override a server's memory settings. Servers must not inherit it:
// GOGC=400, which speeds up builds, nearly doubles their peak memory.
func tunesGoMemory(entry string) bool {
	return strings.HasPrefix(entry, "GOGC=") || strings.HasPrefix(entry, "GOMEMLIMIT=")
}

// freeAddress returns a loopback address that nobody listens on.
func freeAddress() (string, error) {
	l, err := listenOnNewPort()
	if err != nil {
		return "", fmt.Errorf("find a free port: %w", err)
	}
	return l.Addr().String(), l.Close()
}

// usedAddresses has those that listenOnNewPort has returned. One may be free only because its server is still starting.
var usedAddresses sync.Map

func listenOnNewPort() (net.Listener, error) {
	for {
		l, err := net.Listen("tcp", "127.0.0.1:0")
		if err != nil {
			return nil, err
		}
		if _, used := usedAddresses.LoadOrStore(l.Addr().String(), true); !used {
			return l, nil
		}
		if err := l.Close(); err != nil {
			return nil, err
		}
	}
}

const (
	readyTimeout = 15 * time.Minute // After a kill a long log is replayed.
	stopTimeout  = 3 * time.Minute  // A server may flush a million series.
)

// waitReady polls until the server answers 200, ends, or time is up.
func (s *Server) waitReady(ctx context.Context) error {
	ctx, cancel := context.WithTimeoutCause(ctx, readyTimeout, fmt.Errorf("not ready after %v", readyTimeout))
	defer cancel()
	client := NewClient(1, time.Second)
	defer client.CloseIdleConnections()
	tick := time.NewTicker(100 * time.Millisecond)
	defer tick.Stop()
	for {
		if s.isReady(ctx, client) {
			return nil
		}
		select {
		case <-tick.C:
		case <-s.ended:
			return fmt.Errorf("exited: %v", s.cmd.ProcessState)
		case <-ctx.Done():
			return context.Cause(ctx)
		}
	}
}

func (s *Server) isReady(ctx context.Context, client *http.Client) bool {
	if s.Peer.isReady != nil {
		return s.Peer.isReady()
	}
	_, err := Get(ctx, client, s.Base+s.Peer.Ready)
	return err == nil
}

// Stop ends the process that Start began, and no other: an interrupt, and after
// stopTimeout a kill. It returns when the process has ended.
func (s *Server) Stop() error {
	s.client.CloseIdleConnections()
	err := s.cmd.Process.Signal(os.Interrupt)
	if errors.Is(err, os.ErrProcessDone) {
		err = nil
	}
	late := time.NewTimer(stopTimeout)
	defer late.Stop()
	select {
	case <-s.ended:
	case <-late.C:
		err = errors.Join(fmt.Errorf("killed after %v", stopTimeout), s.cmd.Process.Kill())
		<-s.ended
	}
	if err != nil {
		return fmt.Errorf("stop %s: %w", s.Peer.Name, err)
	}
	return nil
}

// Kill ends the process without a graceful shutdown and waits for it to exit.
func (s *Server) Kill() {
	_ = s.cmd.Process.Kill() // It fails only if the process has already exited.
	<-s.ended
}

// Restart kills the process, starts it again over the same data and returns how long it took to become ready.
func (s *Server) Restart(ctx context.Context) (time.Duration, error) {
	s.Kill()
	begin := time.Now()
	err := s.start(ctx)
	return time.Since(begin), err
}

// Get returns the response to a request that is not timed.
func (s *Server) Get(ctx context.Context, path string) ([]byte, error) {
	return Get(ctx, s.client, s.Base+path)
}

// Post sends an empty request. It does nothing if path is empty.
func (s *Server) Post(ctx context.Context, path string) error {
	if path == "" {
		return nil
	}
	return Post(ctx, s.client, s.Base+path)
}

// Flush makes the server write its in-memory samples to files, if it supports that.
func (s *Server) Flush(ctx context.Context) error { return s.Post(ctx, s.Peer.After) }

// Compact runs the merges that are due and waits for them, if the server supports that.
func (s *Server) Compact(ctx context.Context) error { return s.Post(ctx, s.Peer.compact) }

// Reload replaces the configuration of a Herringbone node that was started with one.
func (s *Server) Reload(ctx context.Context, config string) error {
	s.Peer.Config = config
	if err := os.WriteFile(s.configFile(), []byte(config), 0o600); err != nil {
		return err
	}
	return s.Post(ctx, "/-/reload")
}

func (s *Server) configFile() string { return filepath.Join(s.Dir, "config.yml") }

// Metric returns SumMetrics of the server's own metrics.
func (s *Server) Metric(ctx context.Context, names ...string) (float64, error) {
	page, err := s.Get(ctx, "/metrics")
	if err != nil {
		return 0, fmt.Errorf("read the metrics of %s: %w", s.Peer.Name, err)
	}
	return SumMetrics(page, names...)
}

// WaitIdle flushes the server and waits for the merges that are due. It does not force any other merges.
func (s *Server) WaitIdle(ctx context.Context) error {
	if err := errors.Join(s.Flush(ctx), s.Compact(ctx)); err != nil {
		return err
	}
	for len(s.Peer.busy) > 0 {
		// VictoriaMetrics caches its metrics for one second.
		if err := work.Sleep(ctx, 2*time.Second); err != nil {
			return fmt.Errorf("wait for %s to finish merging: %w", s.Peer.Name, err)
		}
		if busy, err := s.Metric(ctx, s.Peer.busy...); err != nil || busy == 0 {
			return err
		}
	}
	return nil
}

// logEnd is the end of the server's log.
func (s *Server) logEnd() string {
	text, err := os.ReadFile(filepath.Join(s.Dir, "log"))
	if err != nil {
		return err.Error()
	}
	return strings.TrimSpace(string(text[max(0, len(text)-1000):]))
}

// PID is the id of the process.
func (s *Server) PID() int { return s.cmd.Process.Pid }

// WriteTarget is the server's remote-write endpoint.
func (s *Server) WriteTarget() Target {
	t := Target{Name: s.Peer.Name, URL: s.Base + "/api/v1/write", PID: s.PID()}
	if s.Peer.After != "" {
		t.After = s.Base + s.Peer.After
	}
	return t
}

// readVersion returns the first line that the binary prints about itself or, if that is empty, the version of
// the module that it was installed from.
func readVersion(ctx context.Context, path, arg string) string {
	ctx, cancel := context.WithTimeout(ctx, 10*time.Second)
	defer cancel()
	if out, err := exec.CommandContext(ctx, path, arg).CombinedOutput(); err == nil {
		first, _, _ := strings.Cut(strings.TrimSpace(string(out)), "\n")
		if first != "" {
			return first
		}
	}
	info, err := buildinfo.ReadFile(path)
	if err != nil || info.Main.Version == "" {
		return "unknown version"
	}
	return info.Main.Version
}

// Target is one server under load.
type Target struct {
	Name string
	URL  string // Of the remote-write endpoint.
	// PID is the server's process, for its memory; 0 is unknown.
	PID int
	// After is posted to when the load is over; what the server does for it
	// counts as its cost (a flush).
	After string
}

const (
	firstBackoff = 30 * time.Millisecond // As Prometheus' queue.
	maxBackoff   = 5 * time.Second
)

// Sender is one connection's side of the conversation and its notes. It is used
// by one goroutine.
type Sender struct {
	client  *http.Client
	url     string
	retries int

	Slowest  time.Duration // Of the acknowledged requests, first byte out to answer in.
	Statuses map[string]int
}

// NewSender sends to a remote-write endpoint as the shape says.
func NewSender(c *http.Client, url string, s Shape) *Sender {
	return &Sender{client: c, url: url, retries: s.Retries, Statuses: map[string]int{}}
}

// Send delivers one request, repeating it as a Prometheus would: after 5xx, 429
// and broken connections, with Retry-After honoured up to maxBackoff. Any other
// answer but 2xx is an error with the server's words, wrapping series.ErrInvalid.
func (s *Sender) Send(ctx context.Context, b Request) error {
	backoff := firstBackoff
	for attempt := 0; ; attempt++ {
		begin := time.Now()
		wait, err := s.attempt(ctx, b, attempt)
		if err == nil {
			s.Slowest = max(s.Slowest, time.Since(begin))
			return nil
		}
		if ctx.Err() != nil || errors.Is(err, series.ErrInvalid) {
			return err
		}
		if attempt == s.retries {
			return fmt.Errorf("gave up after %d retries: %w", attempt, err)
		}
		if err := work.Sleep(ctx, min(max(backoff, wait), maxBackoff)); err != nil {
			return err
		}
		backoff = min(2*backoff, maxBackoff)
	}
}

// attempt returns the Retry-After time of the response.
func (s *Sender) attempt(ctx context.Context, b Request, attempt int) (time.Duration, error) {
	req, err := http.NewRequestWithContext(ctx, http.MethodPost, s.url, bytes.NewReader(b.Bytes))
	if err != nil {
		return 0, series.Errorf(series.ErrInvalid, "%w", err)
	}
	SetWriteHeaders(req.Header)
	if attempt > 0 {
		req.Header.Set("Retry-Attempt", strconv.Itoa(attempt))
	}
	resp, err := s.client.Do(req)
	if err != nil {
		s.Statuses["connection"]++
		return 0, err
	}
	defer resp.Body.Close()
	s.Statuses[strconv.Itoa(resp.StatusCode)]++
	return retryAfter(resp.Header, time.Now()), judge(resp)
}

func judge(resp *http.Response) error {
	if resp.StatusCode/100 != 2 {
		err := fmt.Errorf("%s: %s", resp.Status, excerpt(resp.Body))
		if resp.StatusCode/100 == 5 || resp.StatusCode == http.StatusTooManyRequests {
			return err
		}
		return series.Errorf(series.ErrInvalid, "%w", err)
	}
	// Read to the end, or the connection is not used again.
	if _, err := io.Copy(io.Discard, io.LimitReader(resp.Body, 1<<20)); err != nil {
		return fmt.Errorf("read response: %w", err)
	}
	return nil
}

// retryAfter reads seconds or an HTTP date; 0 if there is neither.
func retryAfter(h http.Header, now time.Time) time.Duration {
	text := h.Get("Retry-After")
	if n, err := strconv.Atoi(text); err == nil {
		return time.Duration(min(max(n, 0), 3600)) * time.Second
	}
	if at, err := http.ParseTime(text); err == nil {
		return max(0, at.Sub(now))
	}
	return 0
}

// Pace keeps connections together: none gets more than lead steps ahead of the
// slowest. The slowest never waits, so there is always one that can go on.
type Pace struct {
	lead int

	mu    sync.Mutex // Guards steps.
	moved *sync.Cond
	steps []int
}

// NewPace begins with all connections at step from.
func NewPace(connections, lead, from int) *Pace {
	p := &Pace{lead: lead, steps: slices.Repeat([]int{from}, connections)}
	p.moved = sync.NewCond(&p.mu)
	return p
}

// Wait notes that a connection wants to send step, and returns when it may or
// when ctx ends.
func (p *Pace) Wait(ctx context.Context, connection, step int) error {
	p.mu.Lock()
	defer p.mu.Unlock()
	if p.steps[connection] != step {
		p.steps[connection] = step
		p.moved.Broadcast()
	}
	if p.slowest() >= step-p.lead {
		return ctx.Err()
	}
	stop := context.AfterFunc(ctx, func() {
		p.mu.Lock() // Else the wake-up could pass between the check and Wait.
		defer p.mu.Unlock()
		p.moved.Broadcast()
	})
	defer stop()
	for ctx.Err() == nil && p.slowest() < step-p.lead {
		p.moved.Wait()
	}
	return ctx.Err()
}

// Done takes a connection that has nothing left out of the count.
func (p *Pace) Done(connection int) {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.steps[connection] = math.MaxInt
	p.moved.Broadcast()
}

func (p *Pace) slowest() int {
	return slices.Min(p.steps)
}

// NewClient returns a client that keeps up to connections open, goes through no
// proxy, follows no redirect (it could lead off this machine) and asks for no
// compression, so that the server's work is the answer and not gzip.
func NewClient(connections int, timeout time.Duration) *http.Client {
	return &http.Client{
		Timeout: timeout,
		Transport: &http.Transport{
			MaxConnsPerHost:     connections,
			MaxIdleConnsPerHost: connections,
			DisableCompression:  true,
			WriteBufferSize:     64 << 10,
		},
		CheckRedirect: func(*http.Request, []*http.Request) error { return http.ErrUseLastResponse },
	}
}

// Open sends a request and returns the body of the response, which the caller closes. A status other than 2xx is an error.
func Open(ctx context.Context, c *http.Client, method, address, contentType string, body io.Reader) (io.ReadCloser, error) {
	req, err := http.NewRequestWithContext(ctx, method, address, body)
	if err != nil {
		return nil, err
	}
	if contentType != "" {
		req.Header.Set("Content-Type", contentType)
	}
	resp, err := c.Do(req)
	if err != nil {
		return nil, err // Names method and address already.
	}
	if resp.StatusCode/100 != 2 {
		defer resp.Body.Close()
		return nil, fmt.Errorf("%s %s: %s: %s", method, req.URL.Path, resp.Status, excerpt(resp.Body))
	}
	return resp.Body, nil
}

// Fetch is Open that copies the response to w.
func Fetch(ctx context.Context, c *http.Client, method, address string, body io.Reader, w io.Writer) error {
	response, err := Open(ctx, c, method, address, "", body)
	if err != nil {
		return err
	}
	defer response.Close()
	const limit = 1 << 30
	n, err := io.Copy(w, io.LimitReader(response, limit+1))
	if n > limit {
		return errors.New("response is larger than 1 GiB")
	}
	return err
}

// Get returns the body of a successful response.
func Get(ctx context.Context, c *http.Client, address string) ([]byte, error) {
	var b bytes.Buffer
	err := Fetch(ctx, c, http.MethodGet, address, nil, &b)
	return b.Bytes(), err
}

// Post posts nothing to an address and wants a 2xx.
func Post(ctx context.Context, c *http.Client, address string) error {
	return Fetch(ctx, c, http.MethodPost, address, nil, io.Discard)
}

// UnixSeconds is a time as the query API reads it.
func UnixSeconds(t time.Time) string {
	return strconv.FormatFloat(float64(t.UnixMilli())/1000, 'f', -1, 64)
}

// excerpt reads the beginning of an error answer.
func excerpt(r io.Reader) string {
	text, err := io.ReadAll(io.LimitReader(r, 1<<10))
	if err != nil {
		return err.Error()
	}
	return strings.TrimSpace(string(text))
}
