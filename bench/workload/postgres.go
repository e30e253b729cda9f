package workload

import (
	"context"
	"crypto/rand"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"os/user"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"syscall"
)

// postgres is a PostgreSQL server with default settings. Its directory is always in the system's temporary directory, because
// it may run as another user.
type postgres struct {
	*Server
	password string
}

// findPostgres returns the directory of PostgreSQL's server binaries.
func findPostgres() (string, error) {
	if path, err := exec.LookPath("initdb"); err == nil {
		path, err = filepath.EvalSymlinks(path)
		return filepath.Dir(path), err
	}
	debian, _ := filepath.Glob("/usr/lib/postgresql/*/bin/initdb") // The pattern is valid.
	if len(debian) == 0 {
		return "", fmt.Errorf("start PostgreSQL: initdb %w", ErrAbsent)
	}
	return filepath.Dir(slices.Max(debian)), nil
}

// startPostgres starts an empty server. The caller must call remove.
func startPostgres(ctx context.Context) (_ *postgres, err error) {
	bin, err := findPostgres()
	if err != nil {
		return nil, err
	}
	dir, err := os.MkdirTemp("", "herringbone-bench-postgres-")
	if err != nil {
		return nil, err
	}
	defer func() {
		if err != nil {
			err = errors.Join(err, os.RemoveAll(dir))
		}
	}()
	owner, err := unprivilegedOwner(dir)
	if err != nil {
		return nil, fmt.Errorf("find a user for PostgreSQL: %w", err)
	}
	p := &postgres{password: rand.Text()}
	passwordFile, data := filepath.Join(dir, "password"), filepath.Join(dir, "data")
	if err := os.WriteFile(passwordFile, []byte(p.password), 0o600); err != nil {
		return nil, err
	}
	if _, err := unprivilegedOwner(passwordFile); err != nil {
		return nil, err
	}
	initdb := exec.CommandContext(ctx, filepath.Join(bin, "initdb"), "-D", data, "-U", "postgres", "--pwfile", passwordFile,
		"-A", "scram-sha-256", "-E", "UTF8", "--locale=C", "--no-sync")
	initdb.Dir, initdb.SysProcAttr = dir, &syscall.SysProcAttr{Credential: owner}
	if out, err := initdb.CombinedOutput(); err != nil {
		return nil, fmt.Errorf("initdb: %w: %s", err, out)
	}
	p.Server = &Server{Dir: dir, client: NewClient(1, 0), Peer: Peer{
		Name: "PostgreSQL", Binary: filepath.Join(bin, "postgres"), user: owner,
		Args: []string{"-D", "$DIR", "-h", "127.0.0.1", "-p", "$PORT", "-c", "unix_socket_directories="},
		isReady: func() bool { // This is how pg_ctl waits.
			status, err := os.ReadFile(filepath.Join(data, "postmaster.pid"))
			return err == nil && strings.Contains(string(status), "\nready")
		},
	}}
	return p, p.start(ctx)
}

// unprivilegedOwner gives a file to the user nobody if we are root, as whom PostgreSQL refuses to run. Otherwise it returns nil.
func unprivilegedOwner(path string) (*syscall.Credential, error) {
	if os.Geteuid() != 0 {
		return nil, nil
	}
	u, err := user.Lookup("nobody")
	if err != nil {
		return nil, err
	}
	uid, uidErr := strconv.Atoi(u.Uid)
	gid, gidErr := strconv.Atoi(u.Gid)
	if err := errors.Join(uidErr, gidErr); err != nil {
		return nil, err
	}
	return &syscall.Credential{Uid: uint32(uid), Gid: uint32(gid)}, os.Chown(path, uid, gid)
}

func (p *postgres) address() string { return strings.TrimPrefix(p.Base, "http://") }

// url returns the connection string for the address of the server or a proxy.
func (p *postgres) url(address string) string {
	return fmt.Sprintf("postgres://postgres:%s@%s/postgres?sslmode=disable", p.password, address)
}

func (p *postgres) remove() error { return errors.Join(p.Stop(), os.RemoveAll(p.Dir)) }
