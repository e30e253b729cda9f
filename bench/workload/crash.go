package workload

import (
	"context"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"syscall"
	"time"
)

// RestartCopy is Restart for a server whose measurements must continue. It suspends the process while it copies the data
// directory, which gives the files that kill -9 would leave, and returns the cost of starting a second server on them.
func (s *Server) RestartCopy(ctx context.Context) (_ Cost, err error) {
	other := &Server{Peer: s.Peer, Dir: s.Dir + "-copy", client: s.client}
	defer func() { err = errors.Join(err, os.RemoveAll(other.Dir)) }()
	if err := s.cmd.Process.Signal(syscall.SIGSTOP); err != nil {
		return Cost{}, err
	}
	err = os.CopyFS(filepath.Join(other.Dir, "data"), os.DirFS(filepath.Join(s.Dir, "data")))
	if err := errors.Join(err, s.cmd.Process.Signal(syscall.SIGCONT)); err != nil {
		return Cost{}, fmt.Errorf("copy the data directory: %w", err)
	}
	begin := time.Now()
	if err := other.start(ctx); err != nil {
		return Cost{}, err
	}
	defer other.Kill()
	cpu, err := CPUTime(other.PID())
	return Cost{Wall: time.Since(begin), CPU: cpu}, err
}

// RestartCost is Restart that also returns the CPU time.
func (s *Server) RestartCost(ctx context.Context) (c Cost, err error) {
	if c.Wall, err = s.Restart(ctx); err == nil {
		c.CPU, err = CPUTime(s.PID())
	}
	return c, err
}
