package main

import (
	"context"
	"errors"
	"fmt"
	"io"
	"strings"

	"herringbone/adapter/config"
	"herringbone/adapter/datadir"
	"herringbone/adapter/offline"
	"herringbone/ring/member"
	"herringbone/storage"
	"herringbone/storage/catalog"
)

// Only one node can use an SQLite catalog, so a migration to it leaves the WALs of all other nodes behind. A migration to another
// PostgreSQL database does not, because they can follow.

// checkNodesLeftBehind returns the other nodes whose WALs the migration leaves behind. It fails if any node is known not to have
// stopped cleanly, unless the flags accept that. It always fails if this node's own WAL would keep it from starting afterwards.
func checkNodesLeftBehind(ctx context.Context, f flags, from, to config.Config) (others []member.WALHolder, err error) {
	if from.Catalog.Embedded() || !to.Catalog.Embedded() {
		return nil, nil
	}
	var own member.StopState
	err = offline.Run(ctx, from, f.DataDir, datadir.Inspect, func(d *datadir.Dir) (err error) {
		if own, others, err = member.WALHolders(ctx, d.Catalog, d.Node); err != nil {
			return err
		}
		return storage.CheckReplicaWALs(d.FS, f.DataDir, d.Catalog.Snapshot())
	})
	if errors.Is(err, storage.ErrReplicaWAL) {
		return nil, fmt.Errorf("the store was not moved: %w, which only a cluster can flush. Start the nodes with the old configuration, "+
			"and replace each lost one with a node that has its name and an empty data directory. When they are ready, stop this node first, and then the others", err)
	}
	if err != nil {
		return nil, err
	}
	unclean := false
	for _, n := range others {
		if n.Running {
			return nil, fmt.Errorf("%w: stop node %s, or wait 30 seconds if it has just crashed", catalog.ErrRunning, n.Name)
		}
		unclean = unclean || n.Stop == member.StopUnclean
	}
	stops := others
	if own == member.StopUnclean { // Segments that the others have flushed past can still have samples that only a replica recovers.
		unclean, stops = true, append([]member.WALHolder{{Name: "this node", Stop: own}}, others...)
	}
	if unclean && !f.allowUnflushedLoss {
		return nil, fmt.Errorf("the store was not moved, because replicas may have acknowledged samples that are only in their WALs:\n%s"+
			"Start the nodes with the old configuration, wait until they are ready, stop them gracefully (this one first), and run this command again. "+
			"To migrate without those samples, pass --allow-unflushed-loss", listStops(stops))
	}
	return others, nil
}

// reportNodesLeftBehind also names the nodes that have recorded a clean stop, because that record can be out of date.
func reportNodesLeftBehind(stdout io.Writer, others []member.WALHolder) {
	if len(others) > 0 {
		fmt.Fprintf(stdout, "The WALs of these nodes were not copied, so any samples that they had not flushed may be missing:\n%s"+
			"Keep their data directories, the old database and the bucket, and check that the migrated node has the most recent samples. "+
			"If it does not, migrate it back to that bucket and an empty PostgreSQL database, and start all nodes there.\n", listStops(others))
	}
}

func listStops(nodes []member.WALHolder) string {
	var list strings.Builder
	for _, n := range nodes {
		state := "has no record of how it stopped"
		switch n.Stop {
		case member.StopClean:
			state = "recorded a clean stop"
		case member.StopUnclean:
			state = "did not stop cleanly"
		}
		fmt.Fprintf(&list, "  %s: %s\n", n.Name, state)
	}
	return list.String()
}
