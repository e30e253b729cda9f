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

// isProfiled reports whether a deployment runs the binary under test.
func isProfiled(d *deployment) bool { return isHerringbone(d.name) && d.name != baselineServer }

// profileLoads profiles Herringbone while it repeats the loads of a row. They run backwards and forwards, so that each refresh
// has as many steps outside the cached range as when it was measured.
func (r *suiteRun) profileLoads(ctx context.Context, row string, loads []pageLoad) error {
	cycle := slices.Clone(loads[:len(loads)-1])
	slices.Reverse(cycle)
	cycle = append(cycle, loads[1:]...)
	for _, d := range r.deployments {
		if !isProfiled(d) {
			continue
		}
		if err := r.profile(ctx, row, d, func() error { return r.repeatLoads(ctx, d, cycle) }); err != nil {
			return err
		}
	}
	return nil
}

func (r *suiteRun) repeatLoads(ctx context.Context, d *deployment, cycle []pageLoad) error {
	end := time.Now().Add(profileSeconds * time.Second * 9 / 10)
	for i := 0; time.Now().Before(end); i++ {
		if _, err := d.query(ctx, r.client, cycle[i%len(cycle)], &workload.Cost{}); err != nil {
			return err
		}
	}
	return nil
}

// profile writes one CPU profile of all nodes during f. A server needs to know the length of a profile in advance, so this one
// is merged from consecutive short ones.
func (r *suiteRun) profile(ctx context.Context, row string, d *deployment, f func() error) error {
	parts := make([][]*profile.Profile, len(d.nodes))
	var done atomic.Bool
	var g errgroup.Group
	g.Go(func() error {
		defer done.Store(true)
		return f()
	})
	for i, s := range d.nodes {
		g.Go(func() error {
			for len(parts[i]) == 0 || !done.Load() {
				part, err := fetchProfile(ctx, s)
				if err != nil {
					return err
				}
				parts[i] = append(parts[i], part)
			}
			return nil
		})
	}
	if err := g.Wait(); err != nil {
		return fmt.Errorf("profile: %w", err)
	}
	if d.name != herringboneServer {
		row += "/" + d.name
	}
	path := filepath.Join(r.Profile, strings.ReplaceAll(row, "/", "-")+".pprof")
	if err := writeProfile(path, slices.Concat(parts...)); err != nil {
		return fmt.Errorf("write the profile: %w", err)
	}
	fmt.Fprintf(r.out, "  profile: %s\n", path)
	return nil
}

// fetchProfile returns a profile whose samples have the label "node", for pprof's -tagfocus.
func fetchProfile(ctx context.Context, s *workload.Server) (*profile.Profile, error) {
	body, err := s.Get(ctx, fmt.Sprint("/debug/pprof/profile?seconds=", profileSeconds))
	if err != nil {
		return nil, err
	}
	p, err := profile.ParseData(body)
	if err == nil {
		p.SetLabel("node", []string{s.Peer.Name})
	}
	return p, err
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
