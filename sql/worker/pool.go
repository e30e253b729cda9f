package worker

import (
	"cmp"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"log/slog"
	"os"
	"os/exec"
	"path/filepath"
	"strconv"
	"sync"
	"sync/atomic"
	"syscall"
	"time"

	"github.com/prometheus/client_golang/prometheus"
	"golang.org/x/sys/unix"

	"herringbone/internal/human"
	"herringbone/internal/instrument"
	"herringbone/internal/work"
	"herringbone/sql/duck"
	"herringbone/storage/series"
)

// Pool keeps children ready and lends them to queries.
//
// Concurrency: Take may be called from any goroutine. Run is called once and
// starts everything; a pool without Run serves nobody.
type Pool struct {
	opts  Options
	m     *metrics
	log   *slog.Logger
	slots *work.FairSemaphore[series.Tenant] // One for each session.
	wake  chan struct{}                      // Makes Run check the processes.

	notStarted, notRemoved work.Repeated

	mu       sync.Mutex // Guards all below.
	idle     []*process // Longest idle first.
	all      map[*process]bool
	starting int
	waiting  int           // For the right to a child.
	picking  int           // Those that have it, and wait for a child.
	changed  chan struct{} // Closed and replaced when idle, startErr or stopped changes.
	startErr error         // Why the last start failed; nil after one that did not.
	failures int           // Of starts, in a row.
	retryAt  time.Time     // Not to start one before.
	left     []string      // Directories that could not be removed.
	stopped  bool
	tasks    sync.WaitGroup
}

// NewPool makes a pool that does nothing yet. Errors wrap series.ErrInvalid, or
// series.ErrNotReady if the kernel lacks Landlock (see Options.AllowNoLandlock).
func NewPool(o Options, reg prometheus.Registerer, log *slog.Logger) (*Pool, error) {
	if err := o.Validate(); err != nil {
		return nil, err
	}
	if err := duck.Supported(); err != nil && !o.AllowNoLandlock {
		return nil, err
	}
	return &Pool{
		opts: o, m: newMetrics(reg), log: log,
		slots: work.NewFairSemaphore[series.Tenant](int64(o.Children), nil), wake: make(chan struct{}, 1),
		all: map[*process]bool{}, changed: make(chan struct{}),
	}, nil
}

// Dir is Options.Dir. What others than the pool put there is removed when Run starts.
func (p *Pool) Dir() string { return p.opts.Dir }

// Children is Options.Children.
func (p *Pool) Children() int { return p.opts.Children }

// TempBytes is Options.TempBytes.
func (p *Pool) TempBytes() int64 { return p.opts.TempBytes }

// Busy reports whether a query is waiting for a child.
func (p *Pool) Busy() bool { return p.queue(0) > 0 }

func (p *Pool) state(name string, n float64) { p.m.processes.WithLabelValues(name).Add(n) }

// nudge makes Run look.
func (p *Pool) nudge() {
	select {
	case p.wake <- struct{}{}:
	default:
	}
}

// broadcast wakes everyone in pick. p.mu is held.
func (p *Pool) broadcast() {
	close(p.changed)
	p.changed = make(chan struct{})
}

// put gives a child back that is ready for another query of its tenant.
func (p *Pool) put(proc *process) {
	p.mu.Lock()
	stopped := p.stopped
	if !stopped {
		p.idle = append(p.idle, proc)
		p.state("idle", 1)
		p.startErr, p.failures = nil, 0
		p.broadcast()
	}
	p.mu.Unlock()
	if stopped {
		p.drop(proc, "stop")
	}
	p.nudge()
}

// drop ends a child that nobody uses and forgets it when it has ended.
func (p *Pool) drop(proc *process, reason string) {
	proc.kill(reason)
	if err := proc.close(); err != nil {
		p.log.Error("failed to close the socket of an SQL process", "err", err)
	}
	p.remove(proc.dir)
	p.m.deaths.WithLabelValues(*proc.reason.Load()).Inc()
	p.mu.Lock()
	delete(p.all, proc)
	p.broadcast()
	p.mu.Unlock()
	p.nudge()
}

// remove removes the directory of a child that has ended. If that fails, mostly because
// there are no descriptors, a later start tries again.
func (p *Pool) remove(dir string) {
	err := os.RemoveAll(dir)
	if err == nil {
		return
	}
	p.mu.Lock()
	p.left = append(p.left, dir)
	p.mu.Unlock()
	if times, say := p.notRemoved.Again(time.Now()); say {
		p.log.Error("failed to remove the directory of an SQL process; will retry", "dir", dir, "err", err, "times", times)
	}
}

// process is the parent's view of a child. It is used by one session, or by the
// pool, at a time; kill and died may be called by anyone.
type process struct {
	dir  string // files and tmp are below.
	cmd  *exec.Cmd
	sock *os.File
	duck.Frames
	stderr *stderrHead

	writing sync.Mutex // Held while a message is written.
	ended   chan struct{}
	reason  atomic.Pointer[string] // Why we killed it, if we did.

	tenant series.Tenant // Empty: of no tenant yet. Guarded by Pool.mu.
	uses   int
	limits duck.Limits // See Session.Bound.
	cage   duck.Cage
}

func (p *process) files() string { return filepath.Join(p.dir, "files") }
func (p *process) tmp() string   { return filepath.Join(p.dir, "tmp") }

// start starts child n and returns before it is ready; see greet. It must be
// called by a thread that lives as long as the child: the kernel kills the child
// when the thread ends.
func start(o Options, n uint64) (_ *process, err error) {
	p := &process{dir: filepath.Join(o.Dir, strconv.FormatUint(n, 10)), stderr: &stderrHead{}, ended: make(chan struct{})}
	p.limits = o.limits(o.MemoryBytes, o.TempBytes)
	defer func() {
		if err != nil {
			err = fmt.Errorf("start SQL process: %w", err)
		}
	}()
	ours, theirs, err := socketPair()
	if err != nil {
		return nil, err
	}
	defer theirs.Close()
	read, write, err := os.Pipe()
	if err != nil {
		return nil, errors.Join(err, ours.Close())
	}
	defer write.Close()
	p.sock, p.Frames = ours, duck.New(ours)
	if o.Tap != nil {
		p.Frames = duck.New(struct {
			io.Reader
			io.Writer
		}{ours, io.MultiWriter(o.Tap(p.files()), ours)})
	}
	if err = p.makeDirs(); err == nil {
		err = p.spawn(theirs, write)
	}
	if err != nil {
		return nil, errors.Join(err, ours.Close(), read.Close(), p.removeEmptyDirs())
	}
	go p.watch(read)
	return p, nil
}

func (p *process) makeDirs() error {
	for _, dir := range []string{p.files(), p.tmp()} {
		if err := os.MkdirAll(dir, 0o700); err != nil {
			return err
		}
	}
	return nil
}

// removeEmptyDirs removes the directories of a process that never ran. os.RemoveAll
// would need a descriptor, and the start may have failed because there was none.
func (p *process) removeEmptyDirs() (err error) {
	for _, dir := range []string{p.files(), p.tmp(), p.dir} {
		if e := os.Remove(dir); e != nil && !errors.Is(e, fs.ErrNotExist) {
			err = errors.Join(err, e)
		}
	}
	return err
}

// environment keeps two things from counting towards a child's dataBytes: address space that DuckDB's allocator no longer
// uses, and the stacks of the threads that the Go runtime would start for each core of the machine.
var environment = []string{"DUCKDB_JE_MALLOC_CONF=retain:false", "GOMAXPROCS=2"}

// spawn tries with namespaces of its own, which not every kernel and container
// permits, and then without.
func (p *process) spawn(socket, stderr *os.File) error {
	err := errors.New("")
	for _, namespaces := range []uintptr{syscall.CLONE_NEWUSER | syscall.CLONE_NEWNET | syscall.CLONE_NEWIPC, 0} {
		p.cmd = &exec.Cmd{
			Path: "/proc/self/exe", Args: []string{duck.Name}, Env: environment, Dir: p.dir,
			Stderr: stderr, ExtraFiles: []*os.File{socket},
			SysProcAttr: &syscall.SysProcAttr{Pdeathsig: syscall.SIGKILL, Setpgid: true, Cloneflags: namespaces},
		}
		if err = p.cmd.Start(); err == nil {
			p.yieldMemory()
			_ = unix.Setpriority(unix.PRIO_PGRP, p.cmd.Process.Pid, niceness) // Without these the child runs as well.
			return nil
		}
	}
	return err
}

// niceness lets the node's writes and PromQL go before SQL where all want the processor.
const niceness = 10

// yieldMemory makes the child the first process that the kernel ends when there is no memory:
// else it is the largest, the node. Where the system does not allow that, the child runs as well.
func (p *process) yieldMemory() {
	_ = os.WriteFile(fmt.Sprintf("/proc/%d/oom_score_adj", p.cmd.Process.Pid), []byte("1000"), 0)
}

// socketPair returns both ends of a stream socket. Ours can be interrupted by
// deadlines; theirs is a plain blocking descriptor.
func socketPair() (ours, theirs *os.File, err error) {
	fds, err := unix.Socketpair(unix.AF_UNIX, unix.SOCK_STREAM|unix.SOCK_CLOEXEC, 0)
	if err != nil {
		return nil, nil, fmt.Errorf("socket pair: %w", err)
	}
	if err := unix.SetNonblock(fds[0], true); err != nil {
		return nil, nil, errors.Join(err, unix.Close(fds[0]), unix.Close(fds[1]))
	}
	return os.NewFile(uintptr(fds[0]), "socket"), os.NewFile(uintptr(fds[1]), "socket of child"), nil
}

// watch waits for the end of the process.
func (p *process) watch(stderr *os.File) {
	p.stderr.readAll(stderr)
	stderr.Close()
	_ = p.cmd.Wait() // ProcessState tells it all.
	close(p.ended)
}

// greet tells the child who it is and waits until it is ready.
func (p *process) greet(o Options) error {
	dataBytes, err := o.dataBytes()
	if err != nil {
		return err
	}
	text, err := json.Marshal(duck.Hello{
		Dir: p.dir,
		Duck: duck.Options{
			Threads: o.ThreadsFor(o.MemoryBytes), MemoryBytes: o.MemoryBytes,
			TempDir: p.tmp(), TempBytes: o.TempBytes, FilesDir: p.files(), Prepare: o.Prepare,
		},
		DataBytes: dataBytes, FileBytes: max(o.TempBytes, 1), CPUSeconds: o.CPUSeconds,
		AllowNoLandlock: o.AllowNoLandlock,
	})
	if err != nil {
		return err
	}
	answer, err := p.ask(duck.KindHello, text, o.StartAfter)
	if err != nil {
		return err
	}
	return json.Unmarshal(answer, &p.cage)
}

// ask is one request of the pool itself, with an answer of one message.
func (p *process) ask(k duck.Kind, payload []byte, within time.Duration) ([]byte, error) {
	if err := p.sock.SetDeadline(time.Now().Add(within)); err != nil {
		return nil, err
	}
	defer p.sock.SetDeadline(time.Time{})
	err := p.Send(k, payload)
	if err == nil {
		k, payload, err = p.Receive(duck.FromChild, 0)
	}
	switch {
	case err != nil:
		return nil, err
	case k != duck.KindOK:
		return nil, fmt.Errorf("%.500s: %w", payload, duck.ErrProtocol)
	}
	return payload, nil
}

// kill ends the process at once, for a reason that the metrics know. It may be
// called more than once, the first reason counts.
func (p *process) kill(reason string) {
	p.reason.CompareAndSwap(nil, &reason)
	_ = p.cmd.Process.Kill() // An error says that it has ended.
}

// died waits for the end of the process and tells it.
func (p *process) died() *DiedError {
	<-p.ended
	return died(p.cmd.ProcessState, p.stderr.String())
}

// close lets go of everything but the directory once the process has ended.
func (p *process) close() error {
	<-p.ended
	return p.sock.Close()
}

// sweep empties both directories.
func (p *process) sweep() error {
	for _, dir := range []string{p.files(), p.tmp()} {
		entries, err := os.ReadDir(dir)
		if err != nil {
			return err
		}
		for _, e := range entries {
			if err := os.RemoveAll(filepath.Join(dir, e.Name())); err != nil {
				return err
			}
		}
	}
	return nil
}

// Session is a child for the time of one query.
//
// Concurrency: one goroutine; contexts end calls from outside. After a call whose
// context ended or whose child died, every call fails.
//
// Errors: *duck.Error is what DuckDB says of a statement. A call whose context
// ended wraps the context's error. A child that died is a *DiedError.
type Session struct {
	pool   *Pool
	tenant series.Tenant
	proc   *process
	broken error // Why the child must not be used again; nil: it may.
	unfit  bool  // The child still answers, but must be replaced.
	closed bool
	before time.Duration // That the child had used.
}

// Bound lowers the limits of the child, which keeps them for its tenant's next queries. A memoryBytes of 0 means the pool's limit.
// A tempBytes of 0 disables spilling. An error means that the child does not respond.
func (s *Session) Bound(memoryBytes, tempBytes int64) error {
	o := &s.pool.opts
	limits := o.limits(min(cmp.Or(memoryBytes, o.MemoryBytes), o.MemoryBytes), min(tempBytes, o.TempBytes))
	if s.proc.limits == limits {
		return nil
	}
	text, err := json.Marshal(limits)
	if err == nil {
		_, err = s.proc.ask(duck.KindLimits, text, o.StartAfter)
	}
	if err != nil {
		s.unfit = true
		return series.Errorf(series.ErrOverload, "set SQL process limits: %w", err)
	}
	s.proc.limits = limits
	return nil
}

// CPU is the time that the child has worked for the session; 0 if it has ended.
func (s *Session) CPU() time.Duration {
	return max(0, work.ProcessCPU(s.proc.cmd.Process.Pid)-s.before)
}

// Dir returns the absolute path of the directory whose files the child can read.
// The caller links files in; Close removes what is there.
func (s *Session) Dir() string { return s.proc.files() }

// Close gives the child back, or has it replaced. It does not wait for that.
func (s *Session) Close() {
	if s.closed {
		return
	}
	s.closed = true
	p, proc := s.pool, s.proc
	// The links must be gone before the caller unpins their files, or evicting those would free no space.
	if proc.sweep() != nil {
		s.unfit = true
	}
	p.state("busy", -1)
	p.state("resetting", 1)
	p.tasks.Go(func() {
		reason := s.reset()
		p.state("resetting", -1)
		if reason == "" {
			p.put(proc)
		} else {
			p.drop(proc, reason)
		}
	})
	p.slots.Release(s.tenant, 1)
}

// reset makes the child ready for the next query. If it cannot, it returns the reason
// for which the child is replaced.
func (s *Session) reset() string {
	var died *DiedError
	switch {
	case errors.As(s.broken, &died):
		return string(died.Cause)
	case s.broken != nil || s.unfit || s.proc.uses >= s.pool.opts.MaxUses:
		return "replaced"
	}
	if _, err := s.proc.ask(duck.KindReset, nil, s.pool.opts.StartAfter); err != nil {
		return "replaced"
	}
	return ""
}

// IsChild says whether this process was started as a child of a Pool. Then it
// must call Main and do nothing else.
func IsChild() bool { return duck.Is() }

// Main is a child's whole life. It never returns.
func Main() { duck.Main() }

// Supported says whether this kernel can hold children in a cage: nil, or an error
// that wraps series.ErrNotReady.
func Supported() error { return duck.Supported() }

// stderrHead keeps the beginning of what a child writes to stderr: what happened comes
// first, dumps after. The rest is read and dropped, so that the child never waits.
type stderrHead struct {
	mu   sync.Mutex // Guards kept.
	kept []byte
}

const keptBytes = 4 << 10

func (t *stderrHead) readAll(r io.Reader) {
	buf := make([]byte, 1<<10)
	for {
		n, err := r.Read(buf)
		t.mu.Lock()
		t.kept = append(t.kept, buf[:min(n, keptBytes-len(t.kept))]...)
		t.mu.Unlock()
		if err != nil {
			return
		}
	}
}

// String returns what is kept.
func (t *stderrHead) String() string {
	t.mu.Lock()
	defer t.mu.Unlock()
	return string(t.kept)
}

// Options of a pool. Default has values for all but Dir.
type Options struct {
	// Dir is where each child gets its directory; absolute. What is in it when Run
	// starts is removed. It must be on the file system of the objects, because
	// they are hard-linked into it.
	Dir string
	// Children is how many queries run at once. One more process is kept ready.
	Children int
	// Queue is how many queries may wait for a child; 0: none waits.
	Queue int
	// Threads of DuckDB, a child; 0: see ThreadsFor.
	Threads int
	// MemoryBytes bounds what DuckDB accounts for, a child. What it does not
	// account for is bounded by the system: at twice that, or 512 MiB more.
	MemoryBytes int64
	// TempBytes bounds what a child spills to disk; 0: it does not spill.
	TempBytes int64
	// CPUSeconds bounds a query's CPU time, if all else fails; 0: not.
	CPUSeconds int64
	// KillAfter is how long a child may take to obey a cancel before it is killed.
	KillAfter time.Duration
	// StartAfter is how long a child may take to get ready.
	StartAfter time.Duration
	// MaxUses is how many queries a child serves in its life.
	MaxUses int
	// Prepare are statements that each fresh DuckDB instance runs before its query
	// comes: when nobody waits.
	Prepare []string
	// AllowNoLandlock lets children run where the kernel lacks Landlock. They can
	// then read and write what the node can.
	AllowNoLandlock bool
	// Tap is for tests. If it is set, it is called for each new child with the directory of its files, and returns a writer
	// that sees all bytes for that child before they are sent.
	Tap func(filesDir string) io.Writer
}

// Default returns the default options.
func Default() Options {
	return Options{
		Children: 2, Queue: 64,
		MemoryBytes: 512 << 20, TempBytes: 2 << 30, CPUSeconds: 600,
		KillAfter: time.Second, StartAfter: 30 * time.Second, MaxUses: 500,
	}
}

const (
	// leastMemory is the least MemoryBytes, and usefulMemory what most queries do with.
	leastMemory  = 32 << 20
	usefulMemory = 128 << 20
	// besideBytes is what a busy child takes beside MemoryBytes: the Go runtime, rows and answers
	// on their way, what DuckDB does not account for. spareBytes is an idle one.
	besideBytes = 96 << 20
	spareBytes  = 48 << 20
)

// TakesBytes is the memory of all children together.
func (o Options) TakesBytes() int64 {
	return int64(o.Children)*(o.MemoryBytes+besideBytes) + spare*spareBytes
}

// Within returns o with fewer Children and less MemoryBytes, as far as all children would take
// more than so many bytes together. One is left, with the least memory.
func (o Options) Within(bytes int64) Options {
	bytes -= spare * spareBytes
	o.Children = int(max(1, min(int64(o.Children), bytes/(min(o.MemoryBytes, usefulMemory)+besideBytes))))
	o.MemoryBytes = min(o.MemoryBytes, max(bytes/int64(o.Children)-besideBytes, leastMemory))
	return o
}

// Validate checks o. Errors wrap series.ErrInvalid.
func (o Options) Validate() error {
	bad := ""
	switch {
	case !filepath.IsAbs(o.Dir):
		bad = fmt.Sprintf("directory %q is not absolute", o.Dir)
	case o.Children < 1, o.MaxUses < 1:
		bad = "children and uses must be at least 1"
	case o.Queue < 0, o.Threads < 0, o.TempBytes < 0, o.CPUSeconds < 0:
		bad = "queue, threads, temporary bytes and CPU seconds must not be negative"
	case o.MemoryBytes < leastMemory:
		bad = fmt.Sprintf("memory limit %s is below the minimum of 32 MiB", human.Bytes(o.MemoryBytes))
	case o.KillAfter <= 0, o.StartAfter <= 0:
		bad = "kill-after and start-after must be above 0"
	default:
		return nil
	}
	return series.Errorf(series.ErrInvalid, "SQL processes: %s", bad)
}

type metrics struct {
	processes *prometheus.GaugeVec
	starts    prometheus.Counter
	startErrs prometheus.Counter
	deaths    *prometheus.CounterVec
	queries   prometheus.Counter
	wait      prometheus.Histogram
	waiting   prometheus.Gauge
	refused   prometheus.Counter
	limits    *prometheus.CounterVec
	rows      prometheus.Counter
	bytes     prometheus.Counter
}

func newMetrics(reg prometheus.Registerer) *metrics {
	f := instrument.New(reg, "herringbone_sql_")
	return &metrics{
		processes: f.GaugeVec("processes", "Number of SQL worker processes, by state: starting, idle, busy or resetting.", "state"),
		starts:    f.Counter("process_starts_total", "Total number of SQL worker processes that started successfully."),
		startErrs: f.Counter("process_start_failures_total", "Total number of SQL worker processes that failed to start."),
		deaths:    f.CounterVec("process_deaths_total", "Total number of SQL worker process exits, by reason: deadline (did not respond to cancellation), out_of_memory, crashed, killed, cpu_time, protocol, replaced (routine recycling), start or stop.", "reason"),
		queries:   f.Counter("process_queries_total", "Total number of queries run by SQL worker processes."),
		wait:      f.Histogram("queue_seconds", "Time that queries waited for an SQL worker process.", prometheus.ExponentialBuckets(0.0005, 4, 9)),
		waiting:   f.Gauge("queue_length", "Number of queries waiting for an SQL worker process."),
		refused:   f.Counter("queue_refused_total", "Total number of queries rejected because the SQL queue was full or the wait timed out."),
		limits:    f.CounterVec("result_limits_total", "Total number of queries aborted because their result was too large, by limit: rows or bytes.", "limit"),
		rows:      f.Counter("result_rows_total", "Total number of rows returned by SQL worker processes."),
		bytes:     f.Counter("result_bytes_total", "Total bytes of Arrow data returned by SQL worker processes."),
	}
}
