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
//
// A restore replays that WAL on top of the old export. This gives the current state only under three conditions, and
// otherwise no interim restore point is written:
//
//   - Nothing has changed that the WAL does not record, such as a delete or a token. See checkExtensible.
//   - Every segment that was flushed since the old export has been uploaded, because its files have not. See addFlushed.
//   - The location still has all the objects that the restore point refers to. See checkObjects.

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
	if base == nil {
		base, err = b.newestContinuous(ctx, names)
		if err != nil {
			return Point{}, err
		}
	}
	p, current, err := b.describe(ctx, names)
	if err != nil {
		return Point{}, err
	}
	old, err := b.checkExtensible(ctx, base, current)
	if err != nil {
		return Point{}, err
	}

	// p already has the unflushed segments. Everything that describes files comes from base.
	p.Catalog = base.Catalog
	p.Files, p.Bytes, p.Rows = base.Files, base.Bytes, base.Rows
	p.positions = old.Logs
	if err := p.addFlushed(current); err != nil {
		return Point{}, err
	}
	if err := b.checkObjects(ctx, &p, old); err != nil {
		return Point{}, err
	}
	return b.writePoint(ctx, p, names)
}

// newestContinuous returns the newest restore point of a continuous backup, or nil if there is none.
func (b *Backup) newestContinuous(ctx context.Context, names []pointName) (*Point, error) {
	continuous := continuousOnly(names)
	if len(continuous) == 0 {
		return nil, nil
	}
	newest, err := readPoint(ctx, b.To, continuous[len(continuous)-1])
	if err != nil {
		return nil, err
	}
	return &newest, nil
}

// checkExtensible returns the export of base, if only samples have been written between it and the current export.
func (b *Backup) checkExtensible(ctx context.Context, base *Point, current *export) (*export, error) {
	// A restore point that another copy of the catalog wrote is not an earlier state of this one.
	usable := base != nil && current.wrote(base.name) && len(base.Skipped) == 0
	if !usable {
		return nil, fmt.Errorf("%w: there is no complete restore point to extend", errNoInterim)
	}
	old, err := readExport(ctx, b.To, base.Catalog)
	if err != nil {
		return nil, err
	}
	if old.AdminState != current.AdminState { // The WAL does not have such changes, so a restore would undo them.
		return nil, fmt.Errorf("%w: data was deleted, or tenants, tokens or rules have changed", errNoInterim)
	}
	return old, nil
}

// checkObjects verifies that the location has the files of the old export and all the WAL of p. An incomplete restore point
// must not become the newest one, which a restore uses by default.
func (b *Backup) checkObjects(ctx context.Context, p *Point, old *export) error {
	existing, err := list(ctx, b.To, "")
	if err != nil {
		return fmt.Errorf("list the backup location: %w", err)
	}
	for _, f := range old.Files {
		if err := existing.check(f.Name, f.Size); err != nil {
			return fmt.Errorf("%w: %w", errNoInterim, err)
		}
	}
	p.dropMissingRanges(existing)
	if len(p.Skipped) > 0 {
		return fmt.Errorf("%w: uploaded WAL data is missing", errNoInterim)
	}
	return nil
}

// addFlushed adds the segments that were flushed between p.positions and the current export. Each node in p.Nodes must
// have uploaded all those of its WAL.
func (p *Point) addFlushed(current *export) error {
	reports := map[string]report{}
	hasPrivateWAL := false
	for node := range p.Nodes {
		r, err := current.report(node)
		if err != nil {
			return err
		}
		reports[node] = r
		if !manifest.IsShardLog(r.Log) {
			hasPrivateWAL = true
		}
	}
	// Shards divide the series among them. A private WAL can have the same series as any other, and then the order of
	// the flushes decides which value wins. A restore has to repeat that order.
	orderMatters := hasPrivateWAL && len(p.Nodes) > 1

	uploaded := map[string]bool{} // By the name of the WAL.
	for node, r := range reports {
		segments, err := flushedSince(p.positions[r.Log], current, node, r, orderMatters)
		if err != nil {
			return err
		}
		p.WAL = append(p.WAL, segments...)
		uploaded[r.Log] = true
	}
	// A WAL can have been flushed by a node that has left since. The shard layout is stored as a position too.
	for name, position := range current.Logs {
		changed := position != p.positions[name]
		if changed && !uploaded[name] {
			return fmt.Errorf("%w: no node has uploaded the changes to %s", errNoInterim, name)
		}
	}
	return nil
}

// flushedSince returns a node's uploads of the segments that took its WAL from position to that of the current export.
// If orderMatters, each has the catalog version of its flush.
func flushedSince(position uint64, current *export, node string, r report, orderMatters bool) ([]Segment, error) {
	flushes, err := current.Flushes(r.Log)
	if err != nil {
		return nil, err
	}
	uploaded := slices.Concat(r.Flushed, r.Segments) // The report can be older than the last flush.
	var segments []Segment
	for position < current.Logs[r.Log] {
		// Segment numbers can have gaps, which only the record of a flush shows. Without a record, the next number is required.
		number := position + 1
		flush, recorded := flushes.Of(number)
		if recorded {
			number = max(number, flush.Segment)
		}
		i := slices.IndexFunc(uploaded, func(s Segment) bool { return s.Number == number })
		if i < 0 {
			return nil, fmt.Errorf("%w: node %s flushed WAL segment %d without uploading it", errNoInterim, node, number)
		}
		segment := uploaded[i]
		if orderMatters {
			if !recorded {
				return nil, fmt.Errorf("%w: the order of the flushes of node %s is unknown", errNoInterim, node)
			}
			segment.Commit = flush.Version
		}
		segments = append(segments, segment)
		position = max(number, flush.Through) // A flush can also move the position past unused numbers.
	}
	return segments, nil
}
