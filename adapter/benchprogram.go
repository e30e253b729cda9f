package main

import (
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"syscall"
)

// benchProgram has the load programs, which no node needs.
const benchProgram = "herringbone-bench"

// benchArgs returns what follows the command bench, if the command line has it. It is for
// another program, so it is not parsed here.
func (c *commandLine) benchArgs(args []string) (rest []string, ok bool) {
	if slices.Contains(args, "--completion-bash") { // A shell asks what may follow.
		return nil, false
	}
	for i, arg := range args {
		if arg != "bench" {
			continue
		}
		parsed, err := c.app.ParseContext(args[:i+1])
		if err == nil && parsed.SelectedCommand == c.bench {
			return args[i+1:], true
		}
	}
	return nil, false
}

// startBench becomes the program for load, which so has this one's signals and exit code. It
// returns only if that fails.
func startBench(args []string) error {
	self, err := os.Executable()
	if err != nil {
		return fmt.Errorf("locate the herringbone binary: %w", err)
	}
	for _, name := range []string{filepath.Join(filepath.Dir(self), benchProgram), benchProgram} {
		if path, err := exec.LookPath(name); err == nil {
			return fmt.Errorf("start %s: %w", path, syscall.Exec(path, append([]string{path}, args...), os.Environ()))
		}
	}
	return fmt.Errorf("%s was not found next to %s or in PATH: install the %[1]s package, or run make build in a source checkout", benchProgram, self)
}
