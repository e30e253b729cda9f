package transfer

import (
	"github.com/prometheus/prometheus/model/labels"

	"herringbone/remote/pipeline"
)

// importOrder returns the order in which to import blocks that are sorted by MinTime.
//
// The replica that is imported first wins a period. If that changed from block to block, counters that differ between the
// replicas would jump each time. So a block waits for the blocks around its period whose external labels sort earlier.
// Otherwise older blocks stay first, because the node starts to downsample a period soon after its import.
func importOrder(blocks []*Block) []*Block {
	ordered, added := make([]*Block, 0, len(blocks)), map[*Block]bool{}
	var add func(*Block)
	add = func(b *Block) {
		if added[b] {
			return
		}
		added[b] = true
		for _, other := range blocks {
			if other.Meta.MinTime > b.Meta.MaxTime+pipeline.OverlapMargin {
				break
			}
			if other.Meta.MaxTime >= b.Meta.MinTime-pipeline.OverlapMargin && labels.Compare(other.Labels, b.Labels) < 0 {
				add(other)
			}
		}
		ordered = append(ordered, b)
	}
	for _, b := range blocks {
		add(b)
	}
	return ordered
}
