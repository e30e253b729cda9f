package main

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"strings"
	"time"

	"github.com/prometheus/common/model"

	"herringbone/bench/workload"
	"herringbone/storage/series"
)

// This file builds the data of the weeks benchmark. A store has one data directory for VictoriaMetrics, and one for each phase
// of Herringbone. Each gets its name when it is complete, and a run builds those that are missing. Servers run on copies.

// weeksShape describes the samples of a store.
type weeksShape struct {
	Recording   string
	Hosts, Days int
	End         time.Time
}

const shapeFile = "weeks.json"

// weeksEnd is fixed, because the calendar determines which files compaction merges.
var weeksEnd = time.Date(2026, time.December, 30, 0, 0, 0, 0, time.UTC)

// openStore sets r.load to the samples in r.Store, or to those that it will get if it is new.
func (r *weeksRun) openStore(recording *workload.Recording) error {
	want := weeksShape{Recording: recording.String(), Hosts: r.Hosts, Days: r.Days, End: weeksEnd}
	path, stored := filepath.Join(r.Store, shapeFile), want
	text, err := os.ReadFile(path)
	switch {
	case errors.Is(err, fs.ErrNotExist):
		err = errors.Join(os.MkdirAll(r.Store, 0o755), workload.WriteJSON(path, want))
	case err == nil:
		err = json.Unmarshal(text, &stored)
	}
	if err != nil {
		return fmt.Errorf("open the store: %w", err)
	}
	want.End = stored.End
	if stored != want {
		return series.Errorf(series.ErrInvalid, "%s has a different store, built with --hosts=%d --days=%d from a recording of %s: use another --store",
			r.Store, stored.Hosts, stored.Days, stored.Recording)
	}
	length := time.Duration(r.Days) * workload.Day
	r.load = workload.Load{
		Series: r.Hosts * recording.SeriesPerHost(), Start: stored.End.Add(-length), Duration: length, Step: recording.Interval, Seed: 1, Recording: recording,
	}
	return nil
}

// inPhase returns p with the data and the settings of a phase.
func (r *weeksRun) inPhase(p workload.Peer, phase weeksPhase) workload.Peer {
	if p.Name == victoriaServer {
		p.InitialData = filepath.Join(r.Store, victoriaServer)
		return p
	}
	name := strings.ReplaceAll(phase.name, " ", "-")
	p.Config = "compaction: {settle: 0s, lateness: 0s, level0_age: 0s, late_age: 0s}\nretention: {delay: 0s}\n" // Jobs run as soon as they are requested.
	if phase.downsampled {
		resolution := model.Duration(r.Resolution)
		name += "-" + resolution.String()
		p.Config += fmt.Sprintf("downsampling: [{resolution: %v, after: 1d, keep_samples: %v}]\n", resolution, phase.keepSamples)
	}
	p.InitialData = filepath.Join(r.Store, p.Name+"-"+name)
	return p
}

// build creates the data directory of p in a phase, unless the store has it.
func (r *weeksRun) build(ctx context.Context, p workload.Peer, phase weeksPhase) error {
	raw := r.inPhase(p, weeksPhases[0])
	p = r.inPhase(p, phase)
	dir := p.InitialData
	if _, err := os.Stat(dir); !errors.Is(err, fs.ErrNotExist) {
		return err
	}
	fmt.Fprintf(r.out, "building %s\n", dir)
	config := p.Config
	p.Config, p.InitialData = raw.Config, raw.InitialData
	if !phase.downsampled {
		p.InitialData = ""
	}
	return workload.WithServers(ctx, r.Store, false, []workload.Peer{p}, func(servers []*workload.Server) (err error) {
		s := servers[0]
		if phase.downsampled {
			err = s.Reload(ctx, config)
		} else {
			err = r.ingest(ctx, s)
		}
		if err != nil {
			return err
		}
		if err := errors.Join(s.WaitIdle(ctx), s.Stop()); err != nil {
			return err
		}
		return os.Rename(filepath.Join(s.Dir, "data"), dir)
	})
}

func (r *weeksRun) ingest(ctx context.Context, s *workload.Server) error {
	w := defaultWriteOptions()
	w.Load, w.Settle, w.Timeout = r.load, 0, r.Timeout
	w.Shape.Connections = 4
	w.Targets = []workload.Target{s.WriteTarget()}
	return writeLoad(ctx, &w)
}
