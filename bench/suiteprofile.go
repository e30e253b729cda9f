package main

import (
	"bytes"
	"context"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync/atomic"
	"time"

	"github.com/google/pprof/profile"
	"golang.org/x/sync/errgroup"

	"herringbone/bench/workload"
)

// profileSeconds is the length of a request for a CPU profile.
const profileSeconds = 3

// profileLoads profiles Herringbone while it repeats the loads of a row. They run backwards and forwards, so that each refresh
// has as many steps outside the cached range as when it was measured.
func (r *suiteRun) profileLoads(ctx context.Context, row string, loads [][]question) error {
	s := r.servers[len(r.servers)-1]
	cycle := slices.Clone(loads[:len(loads)-1])
	slices.Reverse(cycle)
	cycle = append(cycle, loads[1:]...)
	return r.profile(ctx, row, s, func() error {
		end := time.Now().Add(profileSeconds * time.Second * 9 / 10)
		for i := 0; time.Now().Before(end); i++ {
			if _, err := sendQueries(ctx, r.client, s, cycle[i%len(cycle)], &workload.Cost{}); err != nil {
				return err
			}
		}
		return nil
	})
}

// profile writes the CPU profile of a server during f. A server needs to know the length of a profile in advance, so this one
// is merged from consecutive short ones.
func (r *suiteRun) profile(ctx context.Context, row string, s *workload.Server, f func() error) error {
	var parts []*profile.Profile
	var done atomic.Bool
	var g errgroup.Group
	g.Go(func() error {
		defer done.Store(true)
		return f()
	})
	g.Go(func() error {
		for len(parts) == 0 || !done.Load() {
			body, err := s.Get(ctx, fmt.Sprint("/debug/pprof/profile?seconds=", profileSeconds))
			if err != nil {
				return err
			}
			part, err := profile.ParseData(body)
			if err != nil {
				return err
			}
			parts = append(parts, part)
		}
		return nil
	})
	if err := g.Wait(); err != nil {
		return fmt.Errorf("profile: %w", err)
	}
	path := filepath.Join(r.Profile, strings.ReplaceAll(row, "/", "-")+".pprof")
	if err := writeProfile(path, parts); err != nil {
		return fmt.Errorf("write the profile: %w", err)
	}
	fmt.Fprintf(r.out, "  profile: %s\n", path)
	return nil
}

func writeProfile(path string, parts []*profile.Profile) error {
	merged, err := profile.Merge(parts)
	if err != nil {
		return err
	}
	var b bytes.Buffer
	if err := merged.Write(&b); err != nil {
		return err
	}
	if err := os.MkdirAll(filepath.Dir(path), 0o755); err != nil {
		return err
	}
	return os.WriteFile(path, b.Bytes(), 0o644)
}
