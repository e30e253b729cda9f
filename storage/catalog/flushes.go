package catalog

import (
	"context"
	"maps"
	"slices"
	"time"

	"herringbone/storage/manifest"
	"herringbone/storage/series"
)

// Flushes is what the catalog remembers of the flushes of one WAL.
type Flushes struct {
	// Segments up to Since were flushed without a record, by version 0.4.0 or earlier.
	Since  uint64  `json:"since"`
	Recent []Flush `json:"recent"` // Oldest first.
	// Of the flushes up to Summarized, only the last frame of each origin remains, in Older.
	Summarized uint64            `json:"summarized"`
	Older      []series.Position `json:"older,omitempty"`
}

const (
	maxRecentFlushes = 32
	maxOlderOrigins  = 64
)

func (f *Flushes) through() uint64 {
	if len(f.Recent) == 0 {
		return f.Since
	}
	return f.Recent[len(f.Recent)-1].Through
}

// Identifies reports whether the flush that moved the WAL position past a segment was recorded.
func (f *Flushes) Identifies(segment uint64) bool { return f.Since < segment && segment <= f.through() }

// Of returns the recent flush that moved the WAL position past a segment. It has no Frames if it skipped the segment.
func (f *Flushes) Of(segment uint64) (flush Flush, ok bool) {
	if !f.Identifies(segment) || segment <= f.Summarized {
		return flush, false
	}
	flush = f.Recent[slices.IndexFunc(f.Recent, func(r Flush) bool { return segment <= r.Through })]
	if flush.Segment != segment {
		flush.Frames = nil
	}
	return flush, true
}

// Has reports whether a frame is known to be in files.
func (f *Flushes) Has(p series.Position) bool {
	if flush, ok := f.Of(p.Generation); ok {
		return p.Number <= flush.Frames[p.Origin]
	}
	return slices.ContainsFunc(f.Older, func(last series.Position) bool {
		return last.Origin == p.Origin && (p.Generation < last.Generation || p.Generation == last.Generation && p.Number <= last.Number)
	})
}

// Until returns a time before which all acknowledged writes have been flushed, or the zero time.
func (f *Flushes) Until() time.Time {
	for _, flush := range slices.Backward(f.Recent) {
		if flush.Until != 0 {
			return time.UnixMilli(flush.Until).UTC()
		}
	}
	return time.Time{}
}

// add records a flush that follows the WAL position previous.
func (f *Flushes) add(previous uint64, flush Flush) {
	if f.through() != previous {
		*f = Flushes{Since: previous}
	}
	if f.Recent = append(f.Recent, flush); len(f.Recent) <= maxRecentFlushes {
		return
	}
	oldest := f.Recent[0]
	f.Recent, f.Summarized = f.Recent[1:], oldest.Through
	f.Older = slices.DeleteFunc(f.Older, func(p series.Position) bool { return oldest.Frames[p.Origin] > 0 })
	for _, origin := range slices.Sorted(maps.Keys(oldest.Frames)) {
		f.Older = append(f.Older, series.Position{Generation: oldest.Segment, Origin: origin, Number: oldest.Frames[origin]})
	}
	f.Older = f.Older[max(0, len(f.Older)-maxOlderOrigins):]
}

// Flushes returns the record of a WAL's flushes.
func (c *Catalog) Flushes(ctx context.Context, wal string) (*Flushes, error) {
	text, err := c.BucketProperty(ctx, flushesProperty.name(wal))
	if err != nil {
		return nil, err
	}
	return parseFlushes(wal, text)
}

// Flushes returns the record of a WAL's flushes in an export.
func (e *Exported) Flushes(wal string) (*Flushes, error) {
	return parseFlushes(wal, e.Notes[flushesProperty.name(wal)])
}

func parseFlushes(wal, text string) (*Flushes, error) {
	f, err := flushesProperty.decode(wal, text)
	if err != nil {
		return nil, err
	}
	return &f, nil
}

// recordFlush runs before the WAL position is written. It rejects a segment that the position has passed, whose samples
// would replace later ones.
func (w *edition) recordFlush(ctx context.Context, t *transaction) error {
	if w.edit.Flush == nil || w.edit.WAL == nil {
		return nil
	}
	flush, wal := *w.edit.Flush, w.edit.WAL.Node
	previous, err := readPosition(ctx, t, wal)
	if err != nil {
		return err
	}
	if flush.Segment <= previous {
		return series.Errorf(manifest.ErrConflict, "the WAL of node %s is already flushed up to segment %d, which includes segment %d", wal, previous, flush.Segment)
	}
	all, err := flushesProperty.read(ctx, t, wal)
	if err != nil {
		return err
	}
	flush.Through, flush.Version = w.edit.WAL.Segment, w.Change.Version
	all.add(previous, flush)
	return flushesProperty.write(ctx, t, wal, all)
}
