package storagetest

import (
	"errors"
	"fmt"
	"io/fs"
	"net/http"
	"os"
	"os/exec"
	"path/filepath"
	"runtime"
	"syscall"
	"testing"
	"time"
)

// This file runs the servers of object stores for tests.

// start runs a command and returns when something answers at url. The process ends by
// end, at the latest with the test.
func start(t testing.TB, url, command string, arguments ...string) (end func()) {
	t.Helper()
	log := filepath.Join(t.TempDir(), "server.log")
	out, err := os.Create(log)
	if err != nil {
		t.Fatal(err)
	}
	defer out.Close()
	cmd := exec.Command(command, arguments...)
	cmd.Stdout, cmd.Stderr = out, out
	cmd.Dir = filepath.Dir(log)
	cmd.SysProcAttr = &syscall.SysProcAttr{Pdeathsig: syscall.SIGKILL}
	started, ended := make(chan error), make(chan struct{})
	go func() {
		// The kernel sends the signal when the thread that started the process ends.
		runtime.LockOSThread()
		defer close(ended)
		err := cmd.Start()
		started <- err
		if err == nil {
			_ = cmd.Wait() // It is killed.
		}
	}()
	if err := <-started; err != nil {
		t.Fatalf("start %s: %v", command, err)
	}
	end = func() {
		_ = cmd.Process.Kill() // It may have ended before.
		<-ended
	}
	t.Cleanup(end)
	await(t, url, ended, log)
	return end
}

func await(t testing.TB, url string, ended <-chan struct{}, log string) {
	t.Helper()
	for deadline := time.Now().Add(time.Minute); ; {
		res, err := http.Get(url)
		if err == nil {
			res.Body.Close()
			return
		}
		select {
		case <-ended:
		default:
			if time.Now().Before(deadline) {
				time.Sleep(10 * time.Millisecond)
				continue
			}
		}
		text, _ := os.ReadFile(log)
		t.Fatalf("no answer from %s: %v\n%s", url, err, text)
	}
}

// find returns the path that an environment variable has. If it has none, the path is
// name in the user's cache, outside of the repository, and install makes what is not
// there yet: a file or a directory at the path that it gets.
func find(variable, name string, install func(path string) error) (string, error) {
	if path := os.Getenv(variable); path != "" {
		return path, nil
	}
	cache, err := os.UserCacheDir()
	if err != nil {
		return "", err
	}
	path := filepath.Join(cache, "herringbone", name)
	if _, err := os.Stat(path); !errors.Is(err, fs.ErrNotExist) {
		return path, err
	}
	// Made beside and renamed, so that a run that is broken off leaves no half of one.
	beside := fmt.Sprintf("%s.%d", path, os.Getpid())
	if err := install(beside); err != nil {
		return "", fmt.Errorf("install %s: %w", name, err)
	}
	err = os.Rename(beside, path)
	if errors.Is(err, fs.ErrExist) {
		return path, os.RemoveAll(beside) // Another process was first.
	}
	return path, err
}

// goInstall returns an install for Find that builds a Go program.
func goInstall(program, version string) func(string) error {
	return func(path string) error {
		dir := path + ".bin"
		cmd := exec.Command("go", "install", program+"@"+version)
		cmd.Env = append(os.Environ(), "GOBIN="+dir)
		if text, err := cmd.CombinedOutput(); err != nil {
			return fmt.Errorf("%w\n%s", err, text)
		}
		return errors.Join(os.Rename(filepath.Join(dir, filepath.Base(program)), path), os.Remove(dir))
	}
}
