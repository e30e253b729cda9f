package storagetest

import (
	"fmt"
	"net"
	"os"
	"os/exec"
	"path/filepath"
	"runtime"
	"strings"
	"syscall"
	"time"
)

// StartPgBouncer starts a pooler in front of the server, and returns it as a server with the same databases. Settings are lines of pgbouncer.ini.
func (s *Databases) StartPgBouncer(settings ...string) *Databases {
	t := s.t
	t.Helper()
	server := &Postgres{Databases: Databases{t: t}} // Only for its directory and user: PgBouncer refuses to run as root too.
	server.directory()
	t.Cleanup(func() { _ = os.RemoveAll(server.dir) })
	pooler := &Databases{Address: FreeAddress(t), t: t}
	host, port, _ := net.SplitHostPort(s.Address)
	listenHost, listenPort, _ := net.SplitHostPort(pooler.Address)
	config := fmt.Sprintf("[databases]\n* = host=%s port=%s user=herringbone password=%s\n[pgbouncer]\nlisten_addr = %s\nlisten_port = %s\nunix_socket_dir =\nauth_type = any\n%s\n",
		host, port, PostgresPassword, listenHost, listenPort, strings.Join(settings, "\n"))
	file := filepath.Join(server.dir, "pgbouncer.ini")
	if err := os.WriteFile(file, []byte(config), 0o644); err != nil {
		t.Fatal(err)
	}
	var log strings.Builder
	cmd := exec.CommandContext(t.Context(), "pgbouncer", file)
	cmd.Stderr, cmd.SysProcAttr = &log, &syscall.SysProcAttr{Credential: server.as, Pdeathsig: syscall.SIGKILL}
	var err error
	ended := make(chan struct{})
	go func() {
		runtime.LockOSThread() // The kernel ends the pooler when this thread ends.
		defer close(ended)
		err = cmd.Run()
	}()
	t.Cleanup(func() { <-ended })
	for deadline := time.Now().Add(time.Minute); pooler.Exec("postgres", `SELECT 1`) != nil; {
		select {
		case <-ended:
			t.Fatalf("pgbouncer ended: %v\n%s", err, &log)
		case <-time.After(20 * time.Millisecond):
		}
		if time.Now().After(deadline) {
			t.Fatal("pgbouncer does not respond")
		}
	}
	return pooler
}
