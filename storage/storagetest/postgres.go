package storagetest

import (
	"fmt"
	"net"
	"os"
	"os/exec"
	"os/user"
	"path/filepath"
	"runtime"
	"slices"
	"strconv"
	"strings"
	"sync"
	"syscall"
	"testing"
	"time"

	"herringbone/internal/integrationtest"
	"herringbone/internal/packagetest"
)

// This file runs a real PostgreSQL server for tests.

// PostgresPassword of every server's user.
const PostgresPassword = "not-a-secret-of-anybody"

// Postgres is a server that one test controls.
type Postgres struct {
	Databases

	bin, dir string
	as       *syscall.Credential // nil: who runs the test.
	process  *exec.Cmd
	ended    chan struct{}
	port     net.Listener // Reserves Address.
	settings []string
}

var shared struct {
	sync.Mutex
	server *Postgres
}

// SharedPostgres returns the server that all tests of the package share. The package's TestMain
// must call packagetest.Main.
func SharedPostgres(t testing.TB) *Databases {
	t.Helper()
	integrationtest.Needs(t, "PostgreSQL")
	packagetest.RequireMain(t)
	shared.Lock()
	defer shared.Unlock()
	if shared.server == nil {
		s := &Postgres{Databases: Databases{t: t}, settings: []string{"max_connections=1000"}}
		packagetest.Cleanup(s.remove)
		s.create()
		shared.server = s
	}
	shared.server.logOnFailure(t)
	return &Databases{Address: shared.server.Address, t: t}
}

// StartPostgres starts a server that ends with the test. Settings are lines of postgresql.conf.
// Use SharedPostgres instead, unless the test stops the server, configures it or measures it.
func StartPostgres(t testing.TB, settings ...string) *Postgres {
	t.Helper()
	integrationtest.Needs(t, "PostgreSQL")
	s := &Postgres{Databases: Databases{t: t}, settings: settings}
	t.Cleanup(func() {
		if err := s.remove(); err != nil {
			t.Error(err)
		}
	})
	s.logOnFailure(t)
	s.create()
	return s
}

// create initializes a new directory and starts the server on a free port.
func (s *Postgres) create() {
	t := s.t
	t.Helper()
	s.bin = programs(t)
	s.directory()
	password := filepath.Join(s.dir, "password")
	if err := os.WriteFile(password, []byte(PostgresPassword), 0o644); err != nil {
		t.Fatal(err)
	}
	init := s.command("initdb", "-D", s.data(), "-U", "herringbone", "--pwfile="+password, "-A", "scram-sha-256", "-E", "UTF8", "--locale=C.UTF-8", "--no-sync")
	init.SysProcAttr.Pdeathsig = 0 // It would fire when the starting thread exits, and initdb ends by itself.
	if out, err := init.CombinedOutput(); err != nil {
		t.Fatalf("initdb: %v\n%s", err, out)
	}
	s.Address, s.port = reserveAddress(t)
	s.Restart()
}

// remove stops the server and deletes its directory.
func (s *Postgres) remove() error {
	if s.process != nil {
		s.end(syscall.SIGQUIT) // Unlike SIGKILL, this releases its shared memory.
	}
	if s.port != nil {
		_ = s.port.Close()
	}
	return os.RemoveAll(s.dir)
}

func (s *Postgres) logOnFailure(t testing.TB) {
	t.Cleanup(func() {
		if t.Failed() {
			t.Logf("end of PostgreSQL's log:\n%s", s.logged())
		}
	})
}

// programs finds the directory of initdb and postgres.
func programs(t testing.TB) string {
	if path, err := exec.LookPath("initdb"); err == nil {
		if path, err = filepath.EvalSymlinks(path); err == nil {
			if _, err := os.Stat(filepath.Join(filepath.Dir(path), "postgres")); err == nil {
				return filepath.Dir(path)
			}
		}
	}
	found, err := filepath.Glob("/usr/lib/postgresql/*/bin/postgres") // Debian's place.
	if err != nil || len(found) == 0 {
		t.Fatal("PostgreSQL's initdb and postgres are missing: install the package postgresql, or put them into PATH")
	}
	return filepath.Dir(slices.Max(found))
}

// directory makes the server's directory. The server refuses to run as root, so there
// it belongs to another user.
func (s *Postgres) directory() {
	s.t.Helper()
	dir, err := os.MkdirTemp("", "postgrestest")
	if err != nil {
		s.t.Fatal(err)
	}
	s.dir = dir
	if os.Getuid() != 0 {
		return
	}
	u, err := user.Lookup("nobody")
	if err != nil {
		s.t.Fatal(err)
	}
	uid, err := strconv.Atoi(u.Uid)
	if err != nil {
		s.t.Fatal(err)
	}
	gid, err := strconv.Atoi(u.Gid)
	if err != nil {
		s.t.Fatal(err)
	}
	if err := os.Chown(dir, uid, gid); err != nil {
		s.t.Fatal(err)
	}
	s.as = &syscall.Credential{Uid: uint32(uid), Gid: uint32(gid)}
}

func (s *Postgres) data() string { return filepath.Join(s.dir, "data") }

func (s *Postgres) command(name string, args ...string) *exec.Cmd {
	cmd := exec.Command(filepath.Join(s.bin, name), args...)
	cmd.Dir = s.dir
	cmd.SysProcAttr = &syscall.SysProcAttr{Credential: s.as, Pdeathsig: syscall.SIGKILL}
	return cmd
}

// Restart starts the server after Kill or Stop, and returns when it answers.
func (s *Postgres) Restart() {
	s.t.Helper()
	_, port, _ := net.SplitHostPort(s.Address)
	args := []string{"-D", s.data(), "-p", port, "-c", "listen_addresses=127.0.0.1", "-c", "unix_socket_directories=",
		"-c", "log_line_prefix=%m [%p] ", "-c", "log_lock_waits=on", "-c", "log_min_duration_statement=2000"} // For logged.
	if _, benchmark := s.t.(*testing.B); !benchmark {
		args = append(args, "-c", "fsync=off") // Tests kill the server, which loses nothing that it has written.
	}
	for _, setting := range s.settings {
		args = append(args, "-c", setting)
	}
	out, err := os.OpenFile(filepath.Join(s.dir, "log"), os.O_CREATE|os.O_APPEND|os.O_WRONLY, 0o644)
	if err != nil {
		s.t.Fatal(err)
	}
	defer out.Close()
	s.process, s.ended = s.command("postgres", args...), make(chan struct{})
	s.process.Stdout, s.process.Stderr = out, out
	started := make(chan error)
	go func(cmd *exec.Cmd, ended chan struct{}) {
		runtime.LockOSThread() // The kernel ends the server when this thread ends.
		defer close(ended)
		err := cmd.Start()
		started <- err
		if err == nil {
			_ = cmd.Wait() // It is killed or stopped.
		}
	}(s.process, s.ended)
	if err := <-started; err != nil {
		s.process = nil
		s.t.Fatalf("start postgres: %v", err)
	}
	s.await()
}

// logged returns the end of the server's log, which says who waited for whom and what was slow.
func (s *Postgres) logged() []byte {
	text, err := os.ReadFile(filepath.Join(s.dir, "log"))
	if err != nil {
		return []byte(err.Error())
	}
	return text[max(0, len(text)-16<<10):]
}

func (s *Postgres) await() {
	s.t.Helper()
	for deadline := time.Now().Add(time.Minute); ; time.Sleep(20 * time.Millisecond) {
		err := s.Exec("postgres", `SELECT 1`)
		if err == nil {
			return
		}
		if time.Now().After(deadline) {
			s.t.Fatalf("postgres does not answer: %v\n%s", err, s.logged())
		}
	}
}

// PID is the id of its first process, which starts the others.
func (s *Postgres) PID() int { return s.process.Process.Pid }

// Kill ends the server and all that serve connections at once, as a power loss does.
func (s *Postgres) Kill() { s.end(syscall.SIGKILL) }

// Stop ends the server: connections are told so and closed.
func (s *Postgres) Stop() { s.end(syscall.SIGINT) }

func (s *Postgres) end(with syscall.Signal) {
	var children []string
	if with == syscall.SIGKILL { // They would notice late, and hold the data directory.
		text, _ := os.ReadFile(fmt.Sprintf("/proc/%d/task/%[1]d/children", s.process.Process.Pid))
		children = strings.Fields(string(text))
	}
	_ = s.process.Process.Signal(with)
	for _, child := range children {
		if pid, err := strconv.Atoi(child); err == nil {
			_ = syscall.Kill(pid, with)
		}
	}
	<-s.ended
	s.process = nil
	for _, child := range children {
		for runs(child) { // It holds shared memory, beside which none can start.
			time.Sleep(time.Millisecond)
		}
	}
}

// runs reports whether a process is there and no zombie.
func runs(pid string) bool {
	text, err := os.ReadFile("/proc/" + pid + "/stat")
	if err != nil {
		return false
	}
	_, state, _ := strings.Cut(string(text), ") ")
	return !strings.HasPrefix(state, "Z") && !strings.HasPrefix(state, "X")
}
