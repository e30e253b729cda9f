package packagetest

import (
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"runtime"
	"strings"
	"syscall"
	"testing"
	"time"
)

// The name of the test that a child process runs, and the file that it creates once that test has passed.
const (
	childVariable  = "HERRINGBONE_CHILD_TEST"
	passedVariable = "HERRINGBONE_CHILD_PASSED"
)

// InChild runs the calling test again in a child process, and returns true only there:
//
//	if !packagetest.InChild(t, nil) {
//		return
//	}
//
// The test fails unless the child reaches the same call and passes without skipping. Its name must
// therefore be the same in every run. If configure is not nil, it can change the command before it starts.
func InChild(t *testing.T, configure func(*exec.Cmd)) bool {
	t.Helper()
	switch name := os.Getenv(childVariable); name {
	case "":
		runChild(t, configure)
		return false
	case t.Name():
		passed := os.Getenv(passedVariable)
		t.Cleanup(func() {
			if t.Failed() || t.Skipped() {
				return
			}
			if err := os.WriteFile(passed, nil, 0o600); err != nil {
				t.Error(err)
			}
		})
		return true
	default:
		t.Fatalf("the child process for %s cannot start another one", name)
		return false
	}
}

// Pattern returns the value of -test.run that selects t and its subtests.
func Pattern(t testing.TB) string {
	return "^" + strings.ReplaceAll(regexp.QuoteMeta(t.Name()), "/", "$/^") + "$"
}

func runChild(t *testing.T, configure func(*exec.Cmd)) {
	t.Helper()
	passed := filepath.Join(t.TempDir(), "passed")
	var timeout time.Duration
	if deadline, ok := t.Deadline(); ok {
		timeout = time.Until(deadline) * 9 / 10 // A child that hangs must time out first, or its stacks are lost.
	}
	cmd := exec.CommandContext(t.Context(), os.Args[0], "-test.run="+Pattern(t), "-test.v", "-test.timeout="+timeout.String())
	if testing.Short() {
		cmd.Args = append(cmd.Args, "-test.short")
	}
	cmd.Env = append(os.Environ(), childVariable+"="+t.Name(), passedVariable+"="+passed)
	cmd.SysProcAttr = &syscall.SysProcAttr{Pdeathsig: syscall.SIGKILL}
	if configure != nil {
		configure(cmd)
	}
	runtime.LockOSThread() // The kernel sends Pdeathsig when this thread ends.
	defer runtime.UnlockOSThread()
	out, err := cmd.CombinedOutput()
	t.Logf("output of the child process:\n%s", out)
	if err != nil {
		t.Fatalf("child process: %v", err)
	}
	if _, err := os.Stat(passed); err != nil {
		t.Fatal("the child process did not run this test to its end")
	}
}
