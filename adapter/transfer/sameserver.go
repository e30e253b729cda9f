package transfer

import (
	"context"
	"errors"
	"fmt"
	"slices"

	"github.com/prometheus/prometheus/model/labels"
	"github.com/prometheus/prometheus/storage"
)

// The overlapping blocks of one server must be merged, and those of two replicas must not be. Blocks are taken for one server's only
// on recorded evidence:
//
//   - They have the same external labels, which Thanos requires to differ between servers.
//   - They have none, and are marked as out-of-order samples. Those belong to the in-order blocks that they overlap.
//
// In-order blocks without external labels are merged only if that interleaves no samples, so that it does not matter whose they are.
// A WAL beside them is no evidence, because two data directories may have been copied into one. This file refuses the rest.

// isLate reports whether a block has a server's out-of-order samples.
func isLate(b *Block) bool {
	isExport := b.Meta.Compaction.FromSelectedSeries() // Export sets both hints.
	return b.Meta.Compaction.FromOutOfOrder() && !isExport
}

// onlyLate reports whether a group lacks the in-order blocks that its samples belong to.
func (g *blockGroup) onlyLate() bool {
	return !slices.ContainsFunc(g.blocks, func(b *Block) bool { return !isLate(b) })
}

// addsSameLabels reports whether equal series of parts with two sets of external labels become one series.
func (i *Import) addsSameLabels(a, b labels.Labels) bool {
	return labels.Equal(i.rename(a)(labels.EmptyLabels()), i.rename(b)(labels.EmptyLabels()))
}

// rejectUnknownServer fails if blocks with external labels overlap a data directory's own samples, and get the same labels. Nothing
// says whether they are from that server or from its replica.
func (i *Import) rejectUnknownServer(labelled, own []part) error {
	if i.KeepOverlap {
		return nil
	}
	for _, a := range labelled {
		for _, b := range own {
			overlaps := max(a.minT, b.minT, i.MinT) <= min(a.maxT, b.maxT, i.MaxT)
			if overlaps && i.addsSameLabels(a.external, b.external) {
				return fmt.Errorf("%s, with the external labels %v, overlaps %s, which has none. If they are from the same server, pass --keep-overlap. "+
					"Otherwise move the blocks with external labels to another directory, and import it separately", a.name, a.external, b.name)
			}
		}
	}
	return nil
}

// rejectStrayLateBlocks fails if late samples overlap only blocks with other external labels, and get the same labels as those.
func (i *Import) rejectStrayLateBlocks(groups []*blockGroup) error {
	if i.KeepOverlap {
		return nil
	}
	selected := slices.DeleteFunc(slices.Clone(groups), func(g *blockGroup) bool { return !i.selects(g.external) })
	for _, late := range selected {
		if !late.onlyLate() {
			continue
		}
		for _, other := range selected {
			overlaps := other != late && max(late.minT, other.minT) <= min(late.maxT, other.maxT)
			if overlaps && i.addsSameLabels(late.external, other.external) {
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
		if isLate(g.blocks[n]) {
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
				"import each from its own directory. If they are from one server, pass --keep-overlap. "+
				"That also merges them with stored samples, so add an --end from before any replica began to write to this store", p.name, s.Labels())
		}
	}
	return errors.Join(found, merged.Err())
}
