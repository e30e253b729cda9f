package e2e

import (
	"bytes"
	"os"
	"os/exec"
	"path/filepath"
	"runtime"
	"strings"
	"syscall"
	"testing"
	"time"

	"herringbone/storage/storagetest"
)

// process is one running program. Its methods are used by one goroutine.
type process struct {
	t    testing.TB
	name string
	cmd  *exec.Cmd
	log  string        // File with its output.
	done chan struct{} // Closed when it has ended; err is set then.
	err  error
}

// start starts a program that ends with the test at the latest. Its output is
// printed if the test fails.
func start(t testing.TB, name, binary string, args ...string) *process {
	t.Helper()
	return startCommand(t, name, exec.Command(binary, args...))
}

func startCommand(t testing.TB, name string, cmd *exec.Cmd) *process {
	t.Helper()
	_ = os.Getenv(runVariable)
	out, err := os.CreateTemp(t.TempDir(), name+"-*.log")
	if err != nil {
		t.Fatal(err)
	}
	defer out.Close()
	p := &process{t: t, name: name, cmd: cmd, log: out.Name(), done: make(chan struct{})}
	p.cmd.Stdout, p.cmd.Stderr = out, out
	p.cmd.Dir = filepath.Dir(out.Name())
	// Also a test binary that is killed leaves nothing running.
	p.cmd.SysProcAttr = &syscall.SysProcAttr{Pdeathsig: syscall.SIGKILL}
	started := make(chan error)
	go func() {
		runtime.LockOSThread() // The kernel sends Pdeathsig when this thread ends.
		defer runtime.UnlockOSThread()
		err := p.cmd.Start()
		if started <- err; err == nil {
			p.err = p.cmd.Wait()
			close(p.done)
		}
	}()
	if err := <-started; err != nil {
		t.Fatalf("start %s: %v", name, err)
	}
	t.Cleanup(func() {
		p.kill()
		p.checkRaces()
		if t.Failed() {
			t.Logf("log of %s (pid %d):\n%s", name, p.pid(), p.tail(80))
		}
	})
	return p
}

func (p *process) pid() int { return p.cmd.Process.Pid }

// kill is kill -9. It returns when the process has ended.
func (p *process) kill() {
	select {
	case <-p.done:
	default:
		_ = p.cmd.Process.Kill() // It may have ended just now.
		<-p.done
	}
}

// stop asks for an orderly stop and wants exit code 0.
func (p *process) stop() {
	p.t.Helper()
	if err := p.cmd.Process.Signal(syscall.SIGTERM); err != nil {
		p.t.Fatalf("stop %s: %v", p.name, err)
	}
	select {
	case <-p.done:
	case <-time.After(60 * time.Second):
		p.t.Fatalf("%s did not stop within a minute", p.name)
	}
	if p.err != nil {
		p.t.Fatalf("stop %s: %v", p.name, p.err)
	}
}

// pause lets the process stand still for a time.
func (p *process) pause(d time.Duration) {
	p.signal(syscall.SIGSTOP)
	time.Sleep(d)
	p.signal(syscall.SIGCONT)
}

func (p *process) signal(s syscall.Signal) {
	if err := p.cmd.Process.Signal(s); err != nil {
		p.t.Errorf("%s: %v: %v", p.name, s, err)
	}
}

func (p *process) ended() bool {
	select {
	case <-p.done:
		return true
	default:
		return false
	}
}

// checkRaces fails the test if the race detector has reported anything. The exit code would not
// show that for a process that was killed.
func (p *process) checkRaces() {
	text, err := os.ReadFile(p.log)
	if err != nil {
		p.t.Errorf("read the log of %s: %v", p.name, err)
	}
	if at := bytes.Index(text, []byte("WARNING: DATA RACE")); at >= 0 {
		p.t.Errorf("%s:\n%.16000s", p.name, text[at:])
	}
}

// tail returns the last lines of the log.
func (p *process) tail(lines int) string {
	text, err := os.ReadFile(p.log)
	if err != nil {
		return err.Error()
	}
	all := strings.Split(strings.TrimRight(string(text), "\n"), "\n")
	return strings.Join(all[max(0, len(all)-lines):], "\n")
}

var freeAddress = storagetest.FreeAddress

// await polls until cond is true, and fails the test after a bounded time with
// what cond last complained of.
func await(t testing.TB, what string, within time.Duration, cond func() error) {
	t.Helper()
	deadline := time.Now().Add(within)
	poll := time.NewTicker(20 * time.Millisecond)
	defer poll.Stop()
	for {
		err := cond()
		if err == nil {
			return
		}
		if time.Now().After(deadline) {
			t.Fatalf("await %s: still not after %v: %v", what, within, err)
		}
		<-poll.C
	}
}
