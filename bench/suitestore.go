package main

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"time"

	"github.com/prometheus/common/model"

	"herringbone/bench/workload"
)

// This file loads the data of a suite. A store has a directory for each suite and size, with a data directory for each server.
// That gets its name when it is complete, and a run builds those that are missing. Queries run on copies, so neither new
// samples nor a newer binary change the store.

func (r *suiteRun) storePath(name string) string {
	return filepath.Join(r.Store, fmt.Sprintf("%s-%d-%v", r.name, r.Extent.Count, model.Duration(r.Extent.Duration)), name)
}

// openStore sets the end of the stored samples. A new store always ends at the same date and time, which determine how samples
// are divided into files and blocks, and early enough for the samples that refreshes add.
func (r *suiteRun) openStore() error {
	path := r.storePath("end.json")
	text, err := os.ReadFile(path)
	if err == nil {
		return json.Unmarshal(text, &r.Extent.End)
	}
	if !errors.Is(err, fs.ErrNotExist) {
		return err
	}
	r.Extent.End = time.Date(2026, time.December, 25, 18, 0, 0, 0, time.UTC)
	return errors.Join(os.MkdirAll(filepath.Dir(path), 0o755), workload.WriteJSON(path, r.Extent.End))
}

func (r *suiteRun) isStored(p workload.Peer) bool {
	_, err := os.Stat(r.storePath(p.Name))
	return err == nil
}

// blockDuration is that of Prometheus' smallest blocks. It is the default unless loading would write hundreds of blocks,
// only to merge them.
func (r *suiteRun) blockDuration() time.Duration {
	if r.Extent.Duration > 2*workload.Day {
		return workload.Day
	}
	return 2 * time.Hour
}

// configured returns p with limits that reject no query.
func (r *suiteRun) configured(p workload.Peer) workload.Peer {
	switch p.Name {
	case prometheusServer:
		p.Args = slices.Concat(p.Args, []string{
			"--query.max-samples=2000000000", "--query.timeout=10m",
			"--storage.tsdb.min-block-duration=" + model.Duration(r.blockDuration()).String(),
			"--enable-feature=memory-snapshot-on-shutdown", // Otherwise each run begins by replaying the WAL.
		})
	case victoriaServer:
		p.Args = slices.Concat(p.Args, victoriaLimits, []string{
			"-search.maxQueryDuration=10m", "-search.maxQueueDuration=10m", "-search.maxSamplesPerQuery=0",
			"-search.disableAutoCacheReset", // The samples between refreshes are days old, and would empty its cache.
		})
	default:
		// Scrubbing reads all files after a start, which would count as the cost of queries.
		p.Config = "query: {max_samples: 2000000000, timeout: 10m}\nscrub: {rate: 0B}\n"
	}
	return p
}

// storedConfig makes all compactions due. With aggregates, it has the effect that "after: 1d" had when the last sample was new.
// The days without aggregates stay open, because merging them into a week would delay the aggregates of the whole week.
func (r *suiteRun) storedConfig() string {
	if !r.hourly {
		return noCompactionDelays
	}
	after := workload.Day + time.Since(r.Extent.End).Truncate(time.Hour)
	const config = "compaction: {level0_age: 0s, settle: 0s, late_age: 0s, lateness: %[1]v}\ndownsampling: [{resolution: 1h, after: %[1]v}]\n"
	return fmt.Sprintf(config, model.Duration(after))
}

// withStoredServers runs f with servers that have the suite's data.
func (r *suiteRun) withStoredServers(ctx context.Context, peers []workload.Peer, f func([]*workload.Server) error) error {
	var stored []workload.Peer
	for _, p := range peers {
		if !r.isStored(p) {
			fmt.Fprintf(r.out, "building %s\n", r.storePath(p.Name))
			if err := r.withEmptyServer(ctx, p, func(s *workload.Server) error { return r.ingest(ctx, s, false) }); err != nil {
				return err
			}
		}
		p = r.configured(p)
		p.InitialData = r.storePath(p.Name)
		if isHerringbone(p.Name) {
			p.Config += r.storedConfig()
		}
		stored = append(stored, p)
	}
	return workload.WithServers(ctx, r.Store, false, stored, func(servers []*workload.Server) error {
		for _, s := range servers {
			defer s.Kill() // The copy is discarded, so there is nothing to flush.
			if !r.printedVersions {
				fmt.Fprintf(r.out, "%s: %s\n", s.Peer.Name, s.Version)
			}
		}
		r.printedVersions = true
		if err := awaitQuiet(ctx, time.Second, servers...); err != nil {
			return err
		}
		return f(servers)
	})
}

// withEmptyServer starts a server for load to fill. If the store lacks the server's data, it keeps the result.
func (r *suiteRun) withEmptyServer(ctx context.Context, p workload.Peer, load func(*workload.Server) error) error {
	err := workload.WithServers(ctx, r.Store, false, []workload.Peer{r.configured(p)}, func(servers []*workload.Server) error {
		s := servers[0]
		if err := load(s); err != nil {
			return err
		}
		if len(r.views) == 0 || r.isStored(p) {
			return nil
		}
		return r.keep(ctx, s)
	})
	if err != nil {
		return fmt.Errorf("load %s: %w", p.Name, err)
	}
	return nil
}

// keep finishes the compaction of a server's data, and moves it to the store.
func (r *suiteRun) keep(ctx context.Context, s *workload.Server) error {
	if isHerringbone(s.Peer.Name) {
		// Flush first, so that the last flush does not cause another round of compactions.
		if err := errors.Join(s.Flush(ctx), s.Reload(ctx, s.Peer.Config+r.storedConfig())); err != nil {
			return err
		}
	}
	if err := errors.Join(finishMerges(ctx, s), s.Stop()); err != nil {
		return err
	}
	return os.Rename(filepath.Join(s.Dir, "data"), r.storePath(s.Peer.Name))
}

// finishMerges flushes a server and waits for the merges that are due. Prometheus starts them itself, and has no way to wait.
func finishMerges(ctx context.Context, s *workload.Server) error {
	if s.Peer.Name == prometheusServer {
		return awaitQuiet(ctx, time.Second, s)
	}
	return s.WaitIdle(ctx)
}

// send writes the scrapes of a feed before until to all deployments.
func (r *suiteRun) send(ctx context.Context, feed workload.Feed, until int, to ...*deployment) error {
	shape, path := workload.DefaultShape(), "/api/v1/write"
	for {
		request, ok := feed.Next(until)
		if !ok {
			return nil
		}
		for _, d := range to {
			if err := workload.NewSender(r.client, d.pick().Base+path, shape).Send(ctx, request); err != nil {
				return fmt.Errorf("write to %s: %w", d.name, err)
			}
		}
	}
}

// ingest sends the suite's data. Scrapes arrive faster than in real time, so a paced load regularly waits for compaction,
// which would otherwise fall behind and do less work.
func (r *suiteRun) ingest(ctx context.Context, s *workload.Server, paced bool) error {
	feed, scrapes := r.generate(r.Extent, 0), r.Extent.Scrapes()
	turn := int(r.blockDuration() / 3 / r.Extent.Interval) // Prometheus rejects samples that are half a block behind.
	for from := 0; from < scrapes; from += turn {
		err := r.send(ctx, feed, min(from+turn, scrapes), standalone(s))
		if err == nil && paced {
			err = errors.Join(s.Compact(ctx), awaitQuiet(ctx, quietPeriod, s))
		}
		if err != nil {
			return err
		}
	}
	if paced {
		return finishMerges(ctx, s)
	}
	return nil
}

// measureIngestion loads each server in turn, from empty in each round.
func (r *suiteRun) measureIngestion(ctx context.Context, row string, peers []workload.Peer) error {
	view := dashboardView{end: r.Extent.End, span: r.Extent.Duration}
	checks := view.requests(instantPanels(r.ingestChecks...))
	cpu, memory := measurements{}, measurements{}
	for range r.Rounds {
		responses := map[string][][]byte{}
		for _, p := range peers {
			err := r.withEmptyServer(ctx, p, func(s *workload.Server) error {
				var cost workload.Cost
				if err := cost.Measure(workload.CPUTime, s.PID(), func() error { return r.ingest(ctx, s, true) }); err != nil {
					return err
				}
				peak, err := peakMegabytes(0, s)
				if err != nil {
					return err
				}
				cpu.add(p.Name, cost.CPU.Seconds())
				memory.add(p.Name, peak)
				responses[p.Name], err = sendQueries(ctx, r.client, s, checks, &workload.Cost{})
				return err
			})
			if err != nil {
				return err
			}
		}
		r.check(row, checks, responses)
	}
	r.addRow(row, "CPU s", cpu)
	r.addRow(row, "peak MB", memory)
	if r.Profile == "" {
		return nil
	}
	return r.withEmptyServer(ctx, peers[len(peers)-1], func(s *workload.Server) error {
		return r.profile(ctx, row, standalone(s), func() error { return r.ingest(ctx, s, true) })
	})
}
