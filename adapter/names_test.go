package main

import (
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"
)

// What is asked for goes to standard output with exit code 0, as of every Prometheus server;
// errors name the program.
func TestProgramSaysItsName(t *testing.T) {
	for _, tt := range []struct {
		arg, stdout, stderr string
		code                int
	}{
		{"--version", "herringbone, version ", "", 0},
		{"version", "herringbone, version ", "", 0},
		{"--help", "usage: herringbone ", "", 0},
		{"-h", "usage: herringbone ", "", 0},
		{"--no-such-flag", "", "herringbone: unknown long flag '--no-such-flag' (try --help)\n", 1},
		{"--config.file=/no/such.yml", "", "herringbone: read configuration: ", 1},
	} {
		var stdout, stderr strings.Builder
		cmd := adapterCommand(tt.arg)
		cmd.Stdout, cmd.Stderr = &stdout, &stderr
		_ = cmd.Run() // Its exit code is compared.
		if cmd.ProcessState.ExitCode() != tt.code || !strings.HasPrefix(stdout.String(), tt.stdout) || !strings.HasPrefix(stderr.String(), tt.stderr) || (stdout.Len() > 0) == (stderr.Len() > 0) {
			t.Errorf("%s: exit code %d, standard output %.50q, standard error %.50q", tt.arg, cmd.ProcessState.ExitCode(), stdout.String(), stderr.String())
		}
	}
}

// make build makes the server and the benchmarks, each a file that can be copied alone.
func TestBuildMakesBothPrograms(t *testing.T) {
	makefile, err := filepath.Abs("../Makefile")
	if err != nil {
		t.Fatal(err)
	}
	dir := t.TempDir()
	compiler := filepath.Join(dir, "go")
	const script = `#!/bin/sh
while [ $# -gt 0 ] && [ "$1" != -o ]; do shift; done
[ $# -eq 0 ] || { mkdir -p bin && echo "$3" > "$2"; }
`
	if err := os.WriteFile(compiler, []byte(script), 0o700); err != nil {
		t.Fatal(err)
	}
	for range 2 { // The second build replaces what the first one has made.
		if out, err := exec.Command("make", "-f", makefile, "-C", dir, "GO="+compiler, "build").CombinedOutput(); err != nil {
			t.Fatalf("%v\n%s", err, out)
		}
	}
	for name, want := range map[string]string{"herringbone": "./adapter\n", "herringbone-bench": "./bench\n"} {
		file := filepath.Join(dir, "bin", name)
		if f, err := os.Lstat(file); err != nil || !f.Mode().IsRegular() {
			t.Errorf("bin/%s: %v, %v", name, f, err)
			continue
		}
		if got, err := os.ReadFile(file); string(got) != want {
			t.Errorf("bin/%s is built of %q, %v", name, got, err)
		}
	}
}
