package backup

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"herringbone/storage/manifest"
)

// Copying large files can take many intervals. Meanwhile, continuous backup writes interim restore points. Each has
// the catalog export of an earlier restore point, whose files are already in the location, and the whole WAL since then.

// errNoInterim means that the next restore point has to wait for the files.
var errNoInterim = errors.New("no restore point can be created until the new files are copied")

// keepingUp runs copyFiles, and calls b.whileCopying at every interval until that returns.
func (b *Backup) keepingUp(ctx context.Context, copyFiles func()) {
	if b.whileCopying == nil {
		copyFiles()
		return
	}
	done := make(chan struct{})
	go func() {
		defer close(done)
		copyFiles()
	}()
	tick := time.NewTicker(cmp.Or(b.interimEvery, b.interval))
	defer tick.Stop()
	for {
		select {
		case <-done:
			return
		case <-tick.C:
			b.whileCopying(ctx)
		}
	}
}

// writeInterim writes an interim restore point that extends base or, if that is nil, the newest restore point.
func (b *Backup) writeInterim(ctx context.Context, base *Point) (Point, error) {
	names, err := pointNames(ctx, b.To)
	if err != nil {
		return Point{}, err
	}
	if continuous := continuousOnly(names); base == nil && len(continuous) > 0 {
		newest, err := readPoint(ctx, b.To, continuous[len(continuous)-1])
		if err != nil {
			return Point{}, err
		}
		base = &newest
	}
	p, current, err := b.describe(ctx, names)
	if err != nil {
		return Point{}, err
	}
	if base == nil || !current.wrote(base.name) || len(base.Skipped) > 0 {
		return Point{}, fmt.Errorf("%w: there is no complete restore point to extend", errNoInterim)
	}
	old, err := readExport(ctx, b.To, base.Catalog)
	if err != nil {
		return Point{}, err
	}
	if old.AdminState != current.AdminState { // The WAL does not have such changes, so a restore would undo them.
		return Point{}, fmt.Errorf("%w: data was deleted, or tenants, tokens or rules have changed", errNoInterim)
	}
	p.Catalog, p.Files, p.Bytes, p.Rows, p.positions = base.Catalog, base.Files, base.Bytes, base.Rows, old.Logs
	if err := p.addFlushed(current); err != nil {
		return Point{}, err
	}
	existing, err := list(ctx, b.To, "")
	if err != nil {
		return Point{}, fmt.Errorf("list the backup location: %w", err)
	}
	for _, f := range old.Files {
		if err := existing.check(f.Name, f.Size); err != nil {
			return Point{}, fmt.Errorf("%w: %w", errNoInterim, err)
		}
	}
	if p.dropMissingRanges(existing); len(p.Skipped) > 0 {
		return Point{}, fmt.Errorf("%w: uploaded WAL data is missing", errNoInterim)
	}
	return b.writePoint(ctx, p, names)
}

// addFlushed adds the segments that were flushed between p.positions and the current export. Each node in p.Nodes must
// have uploaded all those of its WAL.
func (p *Point) addFlushed(current *export) error {
	covered, reports := map[string]bool{}, map[string]report{}
	overlap := false // Several WALs can have the same series, so the order of their flushes decides which value wins.
	for node := range p.Nodes {
		r, err := current.report(node)
		if err != nil {
			return err
		}
		reports[node], overlap = r, overlap || len(p.Nodes) > 1 && !manifest.IsShardLog(r.Log)
	}
	for node, r := range reports {
		flushes, err := current.Flushes(r.Log)
		if err != nil {
			return err
		}
		uploaded := slices.Concat(r.Flushed, r.Segments)
		for number := p.positions[r.Log] + 1; number <= current.Logs[r.Log]; number++ {
			flush, recorded := flushes.Of(number)
			if recorded {
				number = max(number, flush.Segment) // Not every number is used.
			}
			i := slices.IndexFunc(uploaded, func(s Segment) bool { return s.Number == number })
			switch {
			case i < 0:
				return fmt.Errorf("%w: node %s flushed WAL segment %d without uploading it", errNoInterim, node, number)
			case overlap && !recorded:
				return fmt.Errorf("%w: the order of the flushes of node %s is unknown", errNoInterim, node)
			case overlap:
				uploaded[i].Commit = flush.Version
			}
			p.WAL, number = append(p.WAL, uploaded[i]), max(number, flush.Through)
		}
		covered[r.Log] = true
	}
	for log, position := range current.Logs {
		if position != p.positions[log] && !covered[log] { // The shard layout is stored as a position too.
			return fmt.Errorf("%w: no node has uploaded the changes to %s", errNoInterim, log)
		}
	}
	return nil
}
