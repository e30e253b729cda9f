package workload

import (
	"bytes"
	"context"
	"debug/buildinfo"
	"errors"
	"fmt"
	"io"
	"math"
	"net"
	"net/http"
	"net/url"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"sync"
	"time"

	"herringbone/storage/series"
)

// This file starts stores, sends them requests and stops them: Prometheus,
// VictoriaMetrics and our own binary, or a Target that runs already.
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
	// Args may write files (a configuration) into dir.
	Args    func(dir, address string) ([]string, error)
	Version []string // Arguments that print it.
	Ready   string   // Path that answers 200 when ready.
	Write   string   // Path of remote-write 1.0.
	After   string   // Paths as in Target; empty is none.
	disk    string
	data    string // Directory to measure, below the data directory.
	Size    string // The metric with the size of the live files, including indexes.
	Sync    string // What an acknowledgement means for the disk.
}

// Adapter is our binary: the one that is given, or the one beside this program, or a name to
// look for on PATH.
func Adapter(path string) (string, error) {
	if path != "" {
		return path, nil
	}
	self, err := os.Executable()
	if err != nil {
		return "", fmt.Errorf("locate the running binary: %w", err)
	}
	const name = "herringbone"
	if beside, err := exec.LookPath(filepath.Join(filepath.Dir(self), name)); err == nil {
		return beside, nil
	}
	return name, nil
}

// All lists the stores that are compared, in the order of the report. The first is the
// reference for answers and ratios. Binaries are paths, or names to look for on PATH.
func All(prometheus, victoriaMetrics, adapter string) []Peer {
	return []Peer{
		{
			Name: "prometheus", Binary: prometheus, Args: prometheusArgs, Version: []string{"--version"},
			Ready: "/-/ready", Write: "/api/v1/write", disk: "/api/v1/admin/tsdb/snapshot", data: "snapshots",
			Sync: "answers after a write to its WAL, which is synced only when a segment of 128 MB is full; disk: a snapshot, all samples in blocks",
		},
		{
			Name: "victoria-metrics", Binary: victoriaMetrics, Version: []string{"--version"},
			Args: func(dir, address string) ([]string, error) {
				return []string{"-storageDataPath=" + dir, "-httpListenAddr=" + address, "-loggerLevel=WARN", "-retentionPeriod=100y"}, nil
			},
			Ready: "/health", Write: "/api/v1/write", After: "/internal/force_flush", Size: "vm_data_size_bytes",
			Sync: "no WAL: answers from memory, writes within seconds; disk: the data directory",
		},
		{
			Name: "herringbone", Binary: adapter, Version: []string{"version"},
			Args: func(dir, address string) ([]string, error) {
				return []string{"--data.dir=" + dir, "--web.listen-address=" + address, "--web.enable-admin-api", "--self-monitoring=false"}, nil
			},
			Ready: "/-/ready", Write: "/api/v1/write", After: "/-/flush", Size: "herringbone_compactor_level_bytes",
			Sync: "answers after fdatasync of its WAL; disk: the data directory after a flush",
		},
	}
}

func prometheusArgs(dir, address string) ([]string, error) {
	config := filepath.Join(filepath.Dir(dir), "prometheus.yml")
	if err := os.WriteFile(config, []byte("global: {}\n"), 0o644); err != nil {
		return nil, fmt.Errorf("write configuration: %w", err)
	}
	return []string{
		"--config.file=" + config, "--storage.tsdb.path=" + dir, "--web.listen-address=" + address,
		"--web.enable-remote-write-receiver", "--web.enable-admin-api", "--storage.tsdb.retention.time=100y", "--log.level=warn",
	}, nil
}

// Server is a peer that runs. Stop must be called once.
type Server struct {
	Peer    Peer
	Version string
	Base    string // http://address
	dir     string
	log     string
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
	s := &Server{Peer: p, Version: readVersion(ctx, path, p.Version), ended: make(chan struct{})}
	if err := s.launch(ctx, path, root); err != nil {
		return nil, fmt.Errorf("start %s: %w", p.Name, err)
	}
	if err := s.waitReady(ctx); err != nil {
		err = fmt.Errorf("start %s: %w; last log lines: %s", p.Name, err, s.logEnd())
		return nil, errors.Join(err, s.Stop())
	}
	return s, nil
}

func (s *Server) launch(ctx context.Context, path, root string) error {
	s.dir = filepath.Join(root, s.Peer.Name, "data")
	s.log = filepath.Join(root, s.Peer.Name, "log")
	if err := os.MkdirAll(s.dir, 0o755); err != nil {
		return err
	}
	address, err := freeAddress()
	if err != nil {
		return err
	}
	args, err := s.Peer.Args(s.dir, address)
	if err != nil {
		return err
	}
	log, err := os.Create(s.log)
	if err != nil {
		return err
	}
	defer log.Close() // The process has its own copy.
	s.Base = "http://" + address
	// Not bound to ctx: stop ends it, gently first.
	s.cmd = exec.Command(path, args...)
	s.cmd.Stdout, s.cmd.Stderr = log, log
	if err := s.cmd.Start(); err != nil {
		return err
	}
	go func() {
		defer close(s.ended)
		_ = s.cmd.Wait() // How it ended is in cmd.ProcessState.
	}()
	return nil
}

// freeAddress returns a loopback address that nobody listens on.
func freeAddress() (string, error) {
	l, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		return "", fmt.Errorf("find a free port: %w", err)
	}
	return l.Addr().String(), l.Close()
}

const (
	readyTimeout = 5 * time.Minute // After a kill a long log is replayed.
	stopTimeout  = 30 * time.Second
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
		if answers(ctx, client, s.Base+s.Peer.Ready) {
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

func answers(ctx context.Context, c *http.Client, address string) bool {
	req, err := http.NewRequestWithContext(ctx, http.MethodGet, address, nil)
	if err != nil {
		return false
	}
	resp, err := c.Do(req)
	if err != nil {
		return false
	}
	resp.Body.Close()
	return resp.StatusCode == http.StatusOK
}

// Stop ends the process that Start began, and no other: an interrupt, and after
// stopTimeout a kill. It returns when the process has ended.
func (s *Server) Stop() error {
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

// Restart kills the process, starts it again over the same data and waits until it
// is ready. The server that it returns, if there is one, takes the place of s.
func (s *Server) Restart(ctx context.Context, root string) (*Server, time.Duration, error) {
	err := s.cmd.Process.Kill()
	<-s.ended
	if err != nil {
		return nil, 0, fmt.Errorf("kill %s: %w", s.Peer.Name, err)
	}
	begin := time.Now()
	again, err := s.Peer.Start(ctx, root)
	return again, time.Since(begin), err
}

// logEnd is the end of the server's log.
func (s *Server) logEnd() string {
	text, err := os.ReadFile(s.log)
	if err != nil {
		return err.Error()
	}
	return strings.TrimSpace(string(text[max(0, len(text)-1000):]))
}

// PID is the id of the process.
func (s *Server) PID() int { return s.cmd.Process.Pid }

// WriteTarget is the server as bench write sees it.
func (s *Server) WriteTarget() Target {
	t := Target{Name: s.Peer.Name, URL: s.Base + s.Peer.Write, PID: s.PID(), Dir: filepath.Join(s.dir, s.Peer.data)}
	if s.Peer.After != "" {
		t.After = s.Base + s.Peer.After
	}
	if s.Peer.disk != "" {
		t.DiskAfter = s.Base + s.Peer.disk
	}
	return t
}

// QueryTarget is the server as bench query sees it.
func (s *Server) QueryTarget() Target {
	return Target{Name: s.Peer.Name, URL: s.Base, PID: s.PID()}
}

// readVersion returns the first line that the binary prints about itself or, if that is empty, the version of
// the module that it was installed from.
func readVersion(ctx context.Context, path string, args []string) string {
	ctx, cancel := context.WithTimeout(ctx, 10*time.Second)
	defer cancel()
	if out, err := exec.CommandContext(ctx, path, args...).CombinedOutput(); err == nil {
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
	URL  string // Of the remote-write endpoint, or the base of the query API.
	// PID is the server's process, for its CPU time and memory; 0 is unknown.
	PID int
	// Dir is the directory whose size counts as disk use; empty is unknown.
	Dir string
	// After is posted to when the load is over; what the server does for it
	// counts as its cost (a flush).
	After string
	// DiskAfter is posted to before the directory is measured and costs nothing
	// (a snapshot that a server would not make by itself).
	DiskAfter string
}

// ParseTarget reads name=URL[,pid=123][,data=/dir][,after=URL][,disk-after=URL].
// A comma inside a URL is written %2C. Errors wrap series.ErrInvalid.
func ParseTarget(text string) (Target, error) {
	parts := strings.Split(text, ",")
	name, address, ok := strings.Cut(parts[0], "=")
	if !ok || name == "" {
		return Target{}, series.Errorf(series.ErrInvalid, "invalid target %q: expected name=URL", text)
	}
	t := Target{Name: name, URL: address}
	for _, part := range parts[1:] {
		key, value, _ := strings.Cut(part, "=")
		switch key {
		case "pid":
			pid, err := strconv.Atoi(value)
			if err != nil || pid < 1 {
				return Target{}, series.Errorf(series.ErrInvalid, "target %q: pid %q is not a process id", name, value)
			}
			t.PID = pid
		case "data":
			t.Dir = value
		case "after":
			t.After = value
		case "disk-after":
			t.DiskAfter = value
		default:
			return Target{}, series.Errorf(series.ErrInvalid, "target %q: unknown key %q (known: pid, data, after, disk-after)", name, key)
		}
	}
	return t, nil
}

// validate checks the addresses. Without remote, each must be on this machine:
// a load program pointed at the wrong host is an attack.
func (t Target) validate(remote bool) error {
	for _, address := range []string{t.URL, t.After, t.DiskAfter} {
		if address == "" && t.URL != "" {
			continue
		}
		u, err := url.Parse(address)
		if err != nil {
			return series.Errorf(series.ErrInvalid, "target %s: %w", t.Name, err)
		}
		if (u.Scheme != "http" && u.Scheme != "https") || u.Hostname() == "" {
			return series.Errorf(series.ErrInvalid, "target %s: %q is not an http URL", t.Name, address)
		}
		if !remote && !isLoopback(u.Hostname()) {
			return series.Errorf(series.ErrInvalid, "target %s: %s is not a loopback address; use --allow-remote to allow it", t.Name, u.Host)
		}
	}
	return nil
}

// isLoopback asks no resolver: a name other than localhost could change.
func isLoopback(host string) bool {
	ip := net.ParseIP(host)
	return host == "localhost" || (ip != nil && ip.IsLoopback())
}

// Validate wants at least one target, names that are unique and, without remote, only
// addresses of this machine. Errors wrap series.ErrInvalid.
func Validate(targets []Target, remote bool) error {
	if len(targets) == 0 {
		return series.Errorf(series.ErrInvalid, "no target specified")
	}
	seen := map[string]bool{}
	for _, t := range targets {
		if seen[t.Name] {
			return series.Errorf(series.ErrInvalid, "duplicate target name %q", t.Name)
		}
		seen[t.Name] = true
		if err := t.validate(remote); err != nil {
			return err
		}
	}
	return nil
}

const (
	firstBackoff = 30 * time.Millisecond // As Prometheus' queue.
	maxBackoff   = 5 * time.Second
)

// Sender is one connection's side of the conversation and its notes. It is used
// by one goroutine.
type Sender struct {
	client   *http.Client
	url      string
	protocol Protocol
	retries  int

	Latencies []time.Duration // Of acknowledged requests, first byte out to answer in.
	Statuses  map[string]int
	Samples   int64 // Acknowledged.
}

// NewSender sends to a remote-write endpoint as the shape says.
func NewSender(c *http.Client, url string, s Shape) *Sender {
	return &Sender{client: c, url: url, protocol: s.Protocol, retries: s.Retries, Statuses: map[string]int{}}
}

// Send delivers one request, repeating it as a Prometheus would: after 5xx, 429
// and broken connections, with Retry-After honoured up to maxBackoff. Any other
// answer but 2xx is an error with the server's words, wrapping series.ErrInvalid.
func (s *Sender) Send(ctx context.Context, b Request) error {
	backoff := firstBackoff
	for attempt := 0; ; attempt++ {
		begin := time.Now()
		ans, err := s.attempt(ctx, b, attempt)
		if err == nil {
			s.Latencies = append(s.Latencies, time.Since(begin))
			s.Samples += int64(b.Samples)
			return nil
		}
		if ctx.Err() != nil || errors.Is(err, series.ErrInvalid) {
			return err
		}
		if attempt == s.retries {
			return fmt.Errorf("gave up after %d retries: %w", attempt, err)
		}
		if err := Pause(ctx, min(max(backoff, ans.retryAfter), maxBackoff)); err != nil {
			return err
		}
		backoff = min(2*backoff, maxBackoff)
	}
}

type answered struct {
	retryAfter time.Duration
}

func (s *Sender) attempt(ctx context.Context, b Request, attempt int) (answered, error) {
	req, err := http.NewRequestWithContext(ctx, http.MethodPost, s.url, bytes.NewReader(b.Bytes))
	if err != nil {
		return answered{}, series.Errorf(series.ErrInvalid, "%w", err)
	}
	for k, v := range s.protocol.Headers() {
		req.Header.Set(k, v)
	}
	if attempt > 0 {
		req.Header.Set("Retry-Attempt", strconv.Itoa(attempt))
	}
	resp, err := s.client.Do(req)
	if err != nil {
		s.Statuses["connection"]++
		return answered{}, err
	}
	defer resp.Body.Close()
	s.Statuses[strconv.Itoa(resp.StatusCode)]++
	return answered{retryAfter: retryAfter(resp.Header, time.Now())}, s.judge(resp, b)
}

func (s *Sender) judge(resp *http.Response, b Request) error {
	if resp.StatusCode/100 != 2 {
		err := fmt.Errorf("%s: %s", resp.Status, Excerpt(resp.Body))
		if resp.StatusCode/100 == 5 || resp.StatusCode == http.StatusTooManyRequests {
			return err
		}
		return series.Errorf(series.ErrInvalid, "%w", err)
	}
	// Read to the end, or the connection is not used again.
	if _, err := io.Copy(io.Discard, io.LimitReader(resp.Body, 1<<20)); err != nil {
		return fmt.Errorf("read response: %w", err)
	}
	if s.protocol != Protocol2 {
		return nil
	}
	const header = "X-Prometheus-Remote-Write-Samples-Written"
	if got := resp.Header.Get(header); got != strconv.Itoa(b.Samples) {
		return series.Errorf(series.ErrInvalid, "%s with %s %q for a request of %d samples", resp.Status, header, got, b.Samples)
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

// Pause waits for d or until ctx ends.
func Pause(ctx context.Context, d time.Duration) error {
	t := time.NewTimer(d)
	defer t.Stop()
	select {
	case <-t.C:
		return nil
	case <-ctx.Done():
		return ctx.Err()
	}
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

// Post posts nothing to an address and wants a 2xx.
func Post(ctx context.Context, c *http.Client, address string) error {
	req, err := http.NewRequestWithContext(ctx, http.MethodPost, address, bytes.NewReader(nil))
	if err != nil {
		return fmt.Errorf("post %s: %w", address, err)
	}
	resp, err := c.Do(req)
	if err != nil {
		return err // Names method and address already.
	}
	defer resp.Body.Close()
	if resp.StatusCode/100 != 2 {
		return fmt.Errorf("post %s: %s: %s", address, resp.Status, Excerpt(resp.Body))
	}
	return nil
}

// MaxAnswer bounds what is read of an answer, in bytes.
const MaxAnswer = 1 << 30

// UnixSeconds is a time as the query API reads it.
func UnixSeconds(t time.Time) string {
	return strconv.FormatFloat(float64(t.UnixMilli())/1000, 'f', -1, 64)
}

// Excerpt reads the beginning of an error answer.
func Excerpt(r io.Reader) string {
	text, err := io.ReadAll(io.LimitReader(r, 1<<10))
	if err != nil {
		return err.Error()
	}
	return strings.TrimSpace(string(text))
}
