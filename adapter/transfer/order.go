package transfer

import (
	"github.com/prometheus/prometheus/model/labels"

	"herringbone/remote/pipeline"
)

// importOrder returns the order in which to import groups of blocks that are sorted by minT.
//
// The replica that is imported first wins a period. If that changed from block to block, counters that differ between the
// replicas would jump each time. So a group waits for the groups around its period whose external labels sort earlier.
// Otherwise older blocks stay first, because the node starts to downsample a period soon after its import.
func importOrder(groups []*blockGroup) []*blockGroup {
	ordered, added := make([]*blockGroup, 0, len(groups)), map[*blockGroup]bool{}
	var add func(*blockGroup)
	add = func(b *blockGroup) {
		if added[b] {
			return
		}
		added[b] = true
		for _, other := range groups {
			if other.minT > b.maxT+1+pipeline.OverlapMargin {
				break
			}
			if other.maxT+1 >= b.minT-pipeline.OverlapMargin && labels.Compare(other.external, b.external) < 0 {
				add(other)
			}
		}
		ordered = append(ordered, b)
	}
	for _, b := range groups {
		add(b)
	}
	return ordered
}
