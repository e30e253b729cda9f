package worker

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"maps"
	"os"
	"path/filepath"
	"runtime"
	"strings"
	"syscall"
	"time"

	"herringbone/internal/instrument"
	"herringbone/sql/duck"
	"herringbone/storage/series"
	"herringbone/storage/status"
)

// spare is how many processes are kept beyond those that can be in use: one of no
// tenant is then ready, or on its way, whoever comes next.
const spare = 1

// retryStart is the pause after a child could not be started, and mostPause the
// longest one of many in a row.
const (
	retryStart = time.Second
	mostPause  = 15 * time.Second
)

// Run keeps children ready until ctx ends; then it ends them all, running queries
// included, waits for them and returns nil. It returns an error only if the
// directory cannot be prepared.
func (p *Pool) Run(ctx context.Context) error {
	// The kernel kills a child when the thread that started it ends.
	runtime.LockOSThread()
	defer runtime.UnlockOSThread()
	if err := p.clean(); err != nil {
		return fmt.Errorf("prepare directory for SQL processes: %w", err)
	}
	defer p.stop()
	for n := uint64(1); ; n++ {
		if p.wanted() {
			if p.startOne(n) {
				continue
			}
		}
		select {
		case <-ctx.Done():
			return nil
		case <-p.wake:
		}
	}
}

// wanted says whether a child is to be started, and makes space for it. One of no tenant is to be
// ready beyond those that queries wait for, even if all places are taken by idle ones of tenants.
func (p *Pool) wanted() bool {
	p.mu.Lock()
	defer p.mu.Unlock()
	fresh := p.starting
	for _, proc := range p.idle {
		if proc.tenant == "" {
			fresh++
		}
	}
	if fresh > p.picking {
		return false
	}
	if len(p.all) < p.opts.Children+spare {
		return !time.Now().Before(p.retryAt)
	}
	if fresh > 0 || len(p.idle) == 0 {
		return false
	}
	oldest := p.idle[0]
	p.idle = p.idle[1:]
	p.state("idle", -1)
	p.tasks.Go(func() { p.drop(oldest, "replaced") })
	return false // Dropping it wakes us.
}

// startOne starts child n; it becomes idle when it is ready. It returns false if the
// child cannot be started; wake then tells when to try again.
func (p *Pool) startOne(n uint64) bool {
	p.removeLeft()
	proc, err := start(p.opts, n)
	if err != nil {
		p.startFailed(err)
		return false
	}
	p.mu.Lock()
	p.all[proc] = true
	p.starting++
	p.mu.Unlock()
	p.state("starting", 1)
	p.tasks.Go(func() { p.ready(proc) })
	return true
}

// ready waits for a new child.
func (p *Pool) ready(proc *process) {
	err := proc.greet(p.opts)
	p.state("starting", -1)
	if err != nil {
		proc.kill("start")
		// Its text about a query would mislead: there was none.
		err = fmt.Errorf("start SQL process: %w (stderr: %q)", err, proc.died().Line)
	}
	p.mu.Lock()
	p.starting--
	p.mu.Unlock()
	if err != nil {
		p.startFailed(err)
		p.drop(proc, "start")
		return
	}
	p.m.starts.Inc()
	p.put(proc)
}

func (p *Pool) startFailed(err error) {
	p.mu.Lock()
	stopped := p.stopped
	p.startErr = err
	pause := min(retryStart<<min(p.failures, 10), mostPause)
	p.failures++
	p.retryAt = time.Now().Add(pause)
	p.broadcast()
	p.mu.Unlock()
	if stopped {
		return
	}
	p.m.startErrs.Inc()
	if times, say := p.notStarted.Again(time.Now()); say {
		p.log.Error("failed to start an SQL process; will retry", "err", err, "times", times)
	}
	time.AfterFunc(pause, p.nudge)
}

// removeLeft tries again to remove directories of ended children.
func (p *Pool) removeLeft() {
	p.mu.Lock()
	left := p.left
	p.left = nil
	p.mu.Unlock()
	for _, dir := range left {
		p.remove(dir)
	}
}

// stop ends all children and waits for them.
func (p *Pool) stop() {
	p.mu.Lock()
	p.stopped = true
	p.broadcast()
	all := maps.Keys(maps.Clone(p.all))
	idle := p.idle
	p.idle = nil
	p.mu.Unlock()
	for proc := range all {
		proc.kill("stop")
		<-proc.ended
	}
	for _, proc := range idle {
		p.state("idle", -1)
		p.drop(proc, "stop")
	}
	p.tasks.Wait()
}

// clean removes what a node that crashed has left.
func (p *Pool) clean() error {
	if err := os.MkdirAll(p.opts.Dir, 0o700); err != nil {
		return err
	}
	entries, err := os.ReadDir(p.opts.Dir)
	for _, e := range entries {
		err = errors.Join(err, os.RemoveAll(filepath.Join(p.opts.Dir, e.Name())))
	}
	return err
}

// AST returns the parse tree of sql; see duck.Instance.AST.
func (s *Session) AST(ctx context.Context, sql string) ([]byte, error) {
	return s.call(ctx, duck.KindAST, []byte(sql))
}

// SQL returns the text of a parse tree; see duck.Instance.SQL.
func (s *Session) SQL(ctx context.Context, ast []byte) (string, error) {
	text, err := s.call(ctx, duck.KindSQL, ast)
	return string(text), err
}

// ParamTypes returns the types of a statement's parameters; see duck.Instance.ParamTypes.
func (s *Session) ParamTypes(ctx context.Context, sql string) (types map[string]string, err error) {
	text, err := s.call(ctx, duck.KindParams, []byte(sql))
	if err == nil {
		err = json.Unmarshal(text, &types)
	}
	return types, err
}

// Configure applies settings for the rest of the session.
func (s *Session) Configure(ctx context.Context, settings duck.Settings) error {
	if settings == (duck.Settings{}) {
		return nil
	}
	text, err := json.Marshal(settings)
	if err == nil {
		_, err = s.call(ctx, duck.KindSet, text)
	}
	return err
}

// Exec runs our own statements, one each, until one fails.
func (s *Session) Exec(ctx context.Context, statements ...string) error {
	text, err := json.Marshal(statements)
	if err != nil {
		return err
	}
	_, err = s.call(ctx, duck.KindExec, text)
	return err
}

// Load makes a table of the rows that write writes as an Arrow IPC stream. It
// returns write's error if that fails.
func (s *Session) Load(ctx context.Context, table string, write func(io.Writer) error) error {
	a, err := s.begin(ctx, duck.KindLoad, []byte(table))
	if err != nil {
		return err
	}
	if writeErr := a.load(write); writeErr != nil {
		a.finish()
		return errors.Join(writeErr, ctx.Err())
	}
	_, err = a.finish()
	return err
}

// call is a request with an answer of one message.
func (s *Session) call(ctx context.Context, k duck.Kind, payload []byte) ([]byte, error) {
	a, err := s.begin(ctx, k, payload)
	if err != nil {
		return nil, err
	}
	return a.finish()
}

// begin sends a request.
func (s *Session) begin(ctx context.Context, k duck.Kind, payload []byte) (*answer, error) {
	if s.closed || s.broken != nil {
		return nil, errors.Join(errors.New("the SQL session has ended"), s.broken)
	}
	if err := ctx.Err(); err != nil {
		return nil, err
	}
	if len(payload) > duck.MaxRequest {
		return nil, &duck.Error{Class: duck.InvalidInput, Message: "the statement is too long", Position: -1}
	}
	a := &answer{session: s, ctx: ctx}
	_, a.span = instrument.Step(ctx, "SQL process")
	a.span.Text("request", k.Name())
	a.stop = context.AfterFunc(ctx, a.cancel)
	if err := a.write(k, payload); err != nil {
		return nil, a.fail(err)
	}
	return a, nil
}

// ErrDied is wrapped by the error of a call during which the child died.
var ErrDied = errors.New("SQL process died")

// Cause says why a child died.
type Cause string

// The causes.
const (
	causeMemory   Cause = "out_of_memory"
	CauseCrash    Cause = "crashed"
	CauseKilled   Cause = "killed"   // From outside.
	CauseCPU      Cause = "cpu_time" // Options.CPUSeconds.
	causeProtocol Cause = "protocol" // It sent what no child sends, and was killed.
)

// DiedError tells how a child died. It wraps ErrDied and a class: ErrLimit for
// memory and CPU time, ErrOverload when it was killed from outside, and
// ErrInvalid for a crash, which the same statement would cause again.
type DiedError struct {
	Cause Cause
	Line  string // What it wrote to stderr, for people; may be empty.
}

// Error implements error.
func (e *DiedError) Error() string {
	what := map[Cause]string{
		causeMemory:   duck.NeedsMemory,
		CauseCrash:    "the query crashed the SQL process",
		CauseKilled:   "the SQL process was killed externally",
		CauseCPU:      "the query exceeded its CPU time limit",
		causeProtocol: "the SQL process sent an invalid response and was stopped",
	}[e.Cause]
	if e.Line == "" {
		return what
	}
	return fmt.Sprintf("%s (%s)", what, e.Line)
}

// Unwrap gives ErrDied and the class.
func (e *DiedError) Unwrap() []error {
	switch e.Cause {
	case causeMemory, CauseCPU:
		return []error{ErrDied, series.ErrLimit}
	case CauseKilled:
		return []error{ErrDied, status.ErrSaturated}
	}
	return []error{ErrDied, series.ErrInvalid}
}

// died makes a DiedError from a process's end and what it wrote to stderr.
func died(state *os.ProcessState, stderr string) *DiedError {
	line := firstLine(stderr)
	status, _ := state.Sys().(syscall.WaitStatus)
	if status.Signaled() {
		line = strings.TrimSpace(status.Signal().String() + " " + line)
	}
	switch {
	case strings.Contains(stderr, "out of memory"), strings.Contains(stderr, "cannot allocate memory"),
		strings.Contains(stderr, "bad_alloc"), strings.Contains(stderr, "pthread_create failed"):
		return &DiedError{causeMemory, line}
	case strings.HasPrefix(stderr, duck.CPUMessage), status.Signaled() && status.Signal() == syscall.SIGXCPU:
		return &DiedError{CauseCPU, line}
	case status.Signaled() && (status.Signal() == syscall.SIGKILL || status.Signal() == syscall.SIGTERM):
		return &DiedError{CauseKilled, line}
	}
	return &DiedError{CauseCrash, line}
}

// firstLine is the line that says what happened: runtime and C++ library say it
// first and then dump.
func firstLine(stderr string) string {
	for line := range strings.SplitSeq(stderr, "\n") {
		if line = strings.TrimSpace(line); line != "" {
			return line[:min(len(line), 200)]
		}
	}
	return ""
}
