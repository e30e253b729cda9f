package main

import (
	"context"
	"time"

	"herringbone/bench/workload"
)

// coldLoads is the number of loads that are timed after each start. Herringbone caches a page when it is read for the second time.
const coldLoads = 2

func (v suiteView) coldRow() string { return v.name + "/cold" }

// measureColdLoads starts the servers again for each round, and reports the mean CPU time of their first loads. Their files
// have just been copied, so those are in the operating system's cache.
func (r *suiteRun) measureColdLoads(ctx context.Context, v suiteView, peers []workload.Peer) error {
	cpu := measurements{}
	for range r.Rounds {
		total := map[string]time.Duration{}
		err := r.withStoredServers(ctx, peers, func(servers []*workload.Server) error {
			r.useStoredServers(servers)
			requests, err := r.firstLoad(ctx, v, 0)
			if err != nil {
				return err
			}
			for range coldLoads {
				costs, err := r.loadAll(ctx, v.coldRow(), r.oneViewer(requests))
				if err != nil {
					return err
				}
				for name, cost := range costs {
					total[name] += cost.CPU
				}
			}
			return nil
		})
		if err != nil {
			return err
		}
		for name, d := range total {
			cpu.add(name, float64(d/coldLoads)/float64(time.Millisecond))
		}
	}
	r.addRow(v.coldRow(), "CPU ms", cpu)
	return nil
}
