package catalog

import (
	"context"
	"fmt"
	"slices"

	"herringbone/storage/manifest"
	"herringbone/storage/series"
)

// SetLayout commits a layout. It must have a later epoch than the current one, or complete its change.
func (c *Catalog) SetLayout(ctx context.Context, l *Layout) error {
	segment := l.Summary().Segment()
	_, err := c.Commit(ctx, Edit{Token: fmt.Sprint("shards/", segment), WAL: &WALPosition{Node: manifest.ShardsLog, Segment: segment}, Layout: l})
	return err
}

// LayoutFormat is the version of the JSON in which the layout is stored.
const LayoutFormat = 1

// storedLayout is written together with the position of ShardsLog, and is valid only while that position
// equals Segment. Version 0.3.0 writes only the position.
type storedLayout struct {
	Format  int    `json:"format"`
	Segment uint64 `json:"segment"`
	Layout
}

// writeLayout stores the layout of an edit that advances ShardsLog.
func (w *edition) writeLayout(ctx context.Context, t *transaction) error {
	segment := w.edit.WAL.Segment
	if w.edit.Layout == nil {
		w.Change.Layout = manifest.ShardsAt(segment).Layout()
		return nil
	}
	w.Change.Layout = w.edit.Layout
	return layoutProperty.write(ctx, t, "", storedLayout{Format: LayoutFormat, Segment: segment, Layout: *w.edit.Layout})
}

// readLayout returns the layout that belongs to the positions in logs, or nil if s already has it.
func readLayout(ctx context.Context, t *transaction, s *Snapshot, logs []WALPosition) (*Layout, error) {
	at := slices.IndexFunc(logs, func(p WALPosition) bool { return p.Node == manifest.ShardsLog })
	if at < 0 || logs[at].Segment == s.Position(manifest.ShardsLog) {
		return nil, nil
	}
	stored, err := layoutProperty.read(ctx, t, "")
	if err != nil {
		return nil, err
	}
	switch {
	case stored.Segment != logs[at].Segment:
		return manifest.ShardsAt(logs[at].Segment).Layout(), nil
	case stored.Format > LayoutFormat:
		return nil, series.Errorf(series.ErrInvalid, "the shard layout has format %d, but this binary supports only up to %d: upgrade Herringbone", stored.Format, LayoutFormat)
	case !stored.Valid() || stored.Next != nil && !stored.Next.Valid() || stored.Summary().Segment() != stored.Segment:
		return nil, series.Errorf(series.ErrCorrupt, "catalog is corrupt: bucket property %s is not a valid shard layout", layoutProperty)
	}
	return &stored.Layout, nil
}
