package main

import (
	"errors"
	"io/fs"
	"net/http"
	"net/http/httptest"
	"os"
	"path/filepath"
	"strings"
	"sync/atomic"
	"syscall"
	"testing"
	"time"

	"herringbone/internal/integrationtest"
)

func wantOutput(t *testing.T, wantCode int, want string, args ...string) {
	t.Helper()
	if out, code := runAdapter(args...); code != wantCode || !strings.Contains(out, want) {
		t.Errorf("%v: exit code %d, output %q, want %d and %q", args, code, out, wantCode, want)
	}
}

// compact does not delete what the node would retain, although it cannot see the node's flags and environment.
func TestCompactChecksRetention(t *testing.T) {
	dir, file := t.TempDir(), filepath.Join(t.TempDir(), "herringbone.yml")
	writeFile(t, file, "storage: {retention: 5d}")
	p := startNode(t, dir, "--self-monitoring=false", "--config.file="+file, "--storage.retention=400d")
	push(t, p.url, 10, time.Now().Add(-40*24*time.Hour))
	p.stop(t)

	compact := []string{"compact", "--data.dir=" + dir, "--config.file=" + file}
	wantOutput(t, 1, "The node last ran with:\nstorage.retention: 400d", compact...)
	wantOutput(t, 0, "Warning: the retention settings differ", append(compact, "--plan")...)
	wantOutput(t, 0, "Retention: 0 files removed", append(compact, "--storage.retention=400d")...)
	wantOutput(t, 0, "Retention: 0 files removed", compact[:2]...)
	if err := os.Remove(filepath.Join(dir, "retention.yml")); err != nil { // As after an upgrade.
		t.Fatal(err)
	}
	wantOutput(t, 1, "retention settings are unknown", compact...)
	wantOutput(t, 0, "Retention: 1 file removed", append(compact, "--override-retention")...)
}

func TestOfflineCommandsRunAsOwner(t *testing.T) {
	integrationtest.NeedsRoot(t, "change the owner of files")
	const nobody = 65534
	top := t.TempDir()
	dir, token := filepath.Join(top, "data"), filepath.Join(t.TempDir(), "token")
	for range 2 {
		p := startNode(t, dir, "--self-monitoring=false")
		push(t, p.url, 10, time.Now().Add(-40*24*time.Hour))
		p.stop(t)
	}
	each := func(do func(string, fs.FileInfo) error) {
		t.Helper()
		err := filepath.Walk(top, func(name string, info fs.FileInfo, err error) error {
			if err != nil {
				return err
			}
			return do(name, info)
		})
		if err != nil {
			t.Fatal(err)
		}
	}
	each(func(name string, _ fs.FileInfo) error { return os.Chown(name, nobody, nobody) })
	if err := os.Chmod(filepath.Dir(top), 0o711); err != nil {
		t.Fatal(err)
	}
	if err := os.Remove(filepath.Join(dir, "catalog.db")); err != nil {
		t.Fatal(err)
	}
	// This fails after the switch to a user who cannot remove the file. The file must not block the retry.
	wantOutput(t, 1, "Running as user", "token", "first", "--output-file="+token, "--data.dir="+dir)
	for _, args := range [][]string{{"catalog", "rebuild"}, {"compact"}, {"fsck"}, {"token", "first", "--output-file=" + token}} {
		wantOutput(t, 0, "Running as user", append(args, "--data.dir="+dir)...)
	}
	// On a Kubernetes volume, the directory itself belongs to root.
	if err := errors.Join(os.Remove(filepath.Join(dir, "LOCK")), os.Chown(dir, 0, nobody), os.Chmod(dir, 0o775)); err != nil {
		t.Fatal(err)
	}
	wantOutput(t, 0, "Running as user", "compact", "--data.dir="+dir)
	if err := os.Chown(dir, nobody, nobody); err != nil {
		t.Fatal(err)
	}
	each(func(name string, info fs.FileInfo) error {
		if uid := info.Sys().(*syscall.Stat_t).Uid; uid != nobody {
			t.Errorf("%s belongs to user %d", name, uid)
		}
		return nil
	})
}

const serviceUser = 65534

// serviceDir returns an empty directory of serviceUser.
func serviceDir(t *testing.T) string {
	t.Helper()
	integrationtest.NeedsRoot(t, "change the owner of files")
	dir := t.TempDir()
	if err := errors.Join(os.Chown(dir, serviceUser, serviceUser), os.Chmod(filepath.Dir(dir), 0o711)); err != nil {
		t.Fatal(err)
	}
	return dir
}

// privateDir returns a directory that only root can enter.
func privateDir(t *testing.T) string {
	t.Helper()
	dir := t.TempDir()
	if err := os.Chmod(dir, 0o700); err != nil {
		t.Fatal(err)
	}
	return dir
}

func wantServiceFiles(t *testing.T, dir string) {
	t.Helper()
	if err := filepath.Walk(dir, func(name string, info fs.FileInfo, err error) error {
		if err == nil && ownerOf(info) != serviceUser {
			t.Errorf("%s belongs to user %d", name, ownerOf(info))
		}
		return err
	}); err != nil {
		t.Fatal(err)
	}
}

// serviceLink creates a symbolic link that belongs to serviceUser.
func serviceLink(t *testing.T, target, name string) string {
	t.Helper()
	if err := errors.Join(os.Symlink(target, name), os.Lchown(name, serviceUser, serviceUser)); err != nil {
		t.Fatal(err)
	}
	return name
}

func TestBackupAndRestoreAsRoot(t *testing.T) {
	t.Parallel()
	service, private := serviceDir(t), privateDir(t)
	backups := private + "/backups"
	p := startNode(t, t.TempDir(), "--self-monitoring=false", "--web.enable-backup-api")
	defer p.stop(t)
	push(t, p.url, 10, time.Now().Add(-time.Hour))
	wantOutput(t, 0, "Created restore point", "backup", "--to="+backups, "--url="+p.url)
	wantOutput(t, 0, "chown -R", "restore", "--from="+backups, "--to="+t.TempDir())

	t.Run("root's backup", func(t *testing.T) {
		if err := os.Symlink("backups", private+"/latest"); err != nil {
			t.Fatal(err)
		}
		writeFile(t, private+"/config.yml", "backup: {to: "+private+"/latest}")
		for _, source := range []string{"--from=" + backups, "--config.file=" + private + "/config.yml"} {
			to := serviceDir(t)
			wantOutput(t, 0, "10 raw samples", "restore", source, "--to="+to)
			wantServiceFiles(t, to)
			wantOutput(t, 0, "Running as user", "fsck", "--data.dir="+to)
		}
		wantOutput(t, 0, "chown -R", "restore", "--from="+backups, "--to="+serviceDir(t)+"/new")
	})

	t.Run("relative paths", func(t *testing.T) {
		writeFile(t, private+"/relative.yml", "backup: {to: backups}")
		for _, source := range []string{"--from=backups", "--config.file=relative.yml"} {
			cmd := adapterCommand("restore", source, "--to="+serviceDir(t))
			cmd.Dir = private
			if out, err := cmd.CombinedOutput(); err != nil || !strings.Contains(string(out), "10 raw samples") {
				t.Errorf("%s: %v\n%s", source, err, out)
			}
		}
	})

	t.Run("the service's backup", func(t *testing.T) {
		for _, to := range []string{service, service + "/new/backup"} {
			wantOutput(t, 1, service+" belongs to the user with ID 65534", "backup", "--to="+to, "--url="+p.url)
		}
		if err := errors.Join(os.CopyFS(service, os.DirFS(backups)), filepath.WalkDir(service, func(name string, _ fs.DirEntry, err error) error {
			return errors.Join(err, os.Chown(name, serviceUser, serviceUser))
		})); err != nil {
			t.Fatal(err)
		}
		wantOutput(t, 0, "Running as user", "restore", "--from="+service, "--to="+serviceDir(t)+"/new/data")
		home := t.TempDir() // Of an administrator, who is not the node's user.
		if err := os.Chown(home, 1234, 1234); err != nil {
			t.Fatal(err)
		}
		wantOutput(t, 0, "chown -R", "restore", "--from="+service, "--to="+home+"/restored")
	})

	t.Run("the service cannot make root read", func(t *testing.T) {
		dir := serviceDir(t)
		wantOutput(t, 1, "root does not follow it", "restore", "--from="+serviceLink(t, backups, dir+"/link"), "--to="+serviceDir(t))
		serviceLink(t, backups+"/_backup", dir+"/_backup")
		wantOutput(t, 1, "root does not follow it", "restore", "--from="+dir, "--to="+serviceDir(t))
		writeFile(t, dir+"/config.yml", "backup: {to: "+backups+"}")
		wantOutput(t, 1, "permission denied", "restore", "--config.file="+dir+"/config.yml", "--to="+serviceDir(t))
	})

	t.Run("the service cannot make root write", func(t *testing.T) {
		elsewhere := privateDir(t)
		writeFile(t, elsewhere+"/file", "unchanged")
		dir := serviceDir(t)
		serviceLink(t, elsewhere+"/file", dir+"/LOCK")
		serviceLink(t, elsewhere+"/file", dir+"/restoring.new")
		wantOutput(t, 1, "permission denied", "restore", "--from="+backups, "--to="+dir)
		entries, _ := os.ReadDir(elsewhere)
		if text, err := os.ReadFile(elsewhere + "/file"); string(text) != "unchanged" || len(entries) != 1 {
			t.Errorf("root's directory has %v, and the file %q: %v", entries, text, err)
		}
	})
}

func TestOfflineCommandsReadRootsCredentials(t *testing.T) {
	service, private := serviceDir(t), privateDir(t)
	var signature atomic.Value
	store := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		signature.Store(r.Header.Get("Authorization"))
		w.WriteHeader(http.StatusForbidden)
	}))
	defer store.Close()
	t.Setenv("AWS_SHARED_CREDENTIALS_FILE", private+"/credentials")
	t.Setenv("AWS_CONTAINER_CREDENTIALS_FULL_URI", store.URL) // Instead of the instance metadata service.
	for _, name := range []string{"AWS_ACCESS_KEY_ID", "AWS_PROFILE"} {
		t.Setenv(name, "")
	}
	writeFile(t, private+"/credentials", "[default]\naws_access_key_id = SHARED\naws_secret_access_key = secret\n")
	writeFile(t, private+"/secret", "secret")
	configure := func(dir, credentials string) string {
		writeFile(t, dir+"/config.yml", "backup: {to: 's3://backups/a', bucket: {endpoint: '"+store.URL+"', region: r, path_style: true, "+credentials+"}}")
		return dir + "/config.yml"
	}
	inFile := "access_key: FILE, secret_key_file: " + private + "/secret"
	for credentials, want := range map[string]string{"": "Credential=SHARED/", inFile: "Credential=FILE/"} {
		signature.Store("")
		out, _ := runAdapter("restore", "--config.file="+configure(private, credentials), "--to="+service)
		if got := signature.Load().(string); !strings.Contains(got, want) {
			t.Errorf("the request was signed with %q, want %q: %s", got, want, out)
		}
	}
	wantOutput(t, 1, "secret: permission denied", "restore", "--config.file="+configure(serviceDir(t), inFile), "--to="+service)
	signature.Store("")
	runAdapter("restore", "--config.file="+configure(private, inFile), "--to="+service+"/new")
	if got := signature.Load().(string); got != "" {
		t.Errorf("root's credentials were used for the owner of a parent directory: %s", got)
	}
	writeFile(t, private+"/old.yml", "{}")
	wantOutput(t, 1, "specify the same bucket and catalog", "migrate-storage", "--from="+private+"/old.yml", "--data.dir="+service)
}
