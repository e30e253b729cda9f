package transfer

import (
	"context"
	"errors"
	"fmt"
	"slices"

	"github.com/prometheus/prometheus/model/labels"
	"github.com/prometheus/prometheus/storage"
)

// The blocks of one server must be merged, and those of two replicas must not be. This file refuses the sources of blocks whose
// external labels do not say which is the case.

// isLate reports whether a block has a server's out-of-order samples.
func isLate(b *Block) bool {
	isExport := b.Meta.Compaction.FromSelectedSeries() // Export sets both hints.
	return b.Meta.Compaction.FromOutOfOrder() && !isExport
}

// rejectStrayLateBlocks fails if late samples overlap only blocks with other external labels, and get the same labels as those.
func (i *Import) rejectStrayLateBlocks(groups []*blockGroup) error {
	added := func(g *blockGroup) labels.Labels { return i.rename(g.external)(labels.EmptyLabels()) }
	for _, late := range groups {
		if i.KeepOverlap || !i.selects(late.external) || slices.ContainsFunc(late.blocks, func(b *Block) bool { return !isLate(b) }) {
			continue
		}
		for _, other := range groups {
			overlaps := max(late.minT, other.minT) <= min(late.maxT, other.maxT)
			if other != late && overlaps && i.selects(other.external) && labels.Equal(added(late), added(other)) {
				return fmt.Errorf("%s, with the external labels %v, has out-of-order samples that cannot be told from another HA replica of %s, with %v: "+
					"wait until your compactor has merged them, or pass --keep-overlap", late.name(), late.external, other.name(), other.external)
			}
		}
	}
	return nil
}

// rejectUnlabelledReplicas fails if the in-order blocks of a group without external labels have interleaved samples of a series.
// Prometheus does not write its external labels to blocks, so those of an HA pair form one group. p is the group's part.
func (i *Import) rejectUnlabelledReplicas(ctx context.Context, g *blockGroup, p part) (err error) {
	if i.KeepOverlap || !g.external.IsEmpty() {
		return nil
	}
	var sets []storage.SeriesSet
	for n, block := range p.blocks {
		if g.blocks[n].Meta.Compaction.FromOutOfOrder() {
			continue
		}
		q, openErr := block.open(i.MinT, i.MaxT)
		if openErr != nil {
			return fmt.Errorf("%s: %w", block.name, openErr)
		}
		defer func() { err = errors.Join(err, q.Close()) }()
		sets = append(sets, i.series(ctx, q, g.external))
	}
	if len(sets) < 2 {
		return nil
	}
	var found error
	merged := storage.NewMergeSeriesSet(sets, 0, func(same ...storage.Series) storage.Series {
		found = rejectInterleaved(same)
		return same[0]
	})
	for found == nil && merged.Next() {
		if s := merged.At(); errors.Is(found, errInterleaved) {
			return fmt.Errorf("%s have interleaved samples of %v, which would corrupt rates. If they are from two HA replicas, "+
				"import each from its own directory. If they are from one server, pass --keep-overlap", p.name, s.Labels())
		}
	}
	return errors.Join(found, merged.Err())
}
