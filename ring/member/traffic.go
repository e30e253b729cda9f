package member

import (
	"context"
	"encoding/json"
	"fmt"
	"log/slog"
	"time"

	"herringbone/internal/work"
	"herringbone/storage/catalog"
	"herringbone/storage/limits"
)

const (
	// trafficPrefix names the lease whose description is a node's limits.Traffic. It ends with the lease on the node's name.
	trafficPrefix = catalog.TrafficLeasePrefix
	trafficEvery  = 5 * time.Second
	// trafficStale is how long after its last heartbeat a node loses its share. Its clients have probably failed over.
	trafficStale = heartbeat + time.Second
)

// ShareRateLimits exchanges traffic with the other nodes of the catalog until ctx ends. While the catalog is unavailable,
// the shares stay as they are.
func (m *Member) ShareRateLimits(ctx context.Context, log *slog.Logger, l *limits.Limiter) error {
	if m.catalog == nil {
		return nil
	}
	for measured := time.Now().Add(-trafficEvery); ; {
		own := l.MeasureTraffic(time.Since(measured))
		measured = time.Now()
		if others, err := m.exchangeTraffic(ctx, own); err == nil {
			l.ShareWith(others)
		} else {
			log.Debug("could not update this node's share of the rate limits", "err", err)
		}
		if work.Sleep(ctx, trafficEvery) != nil {
			return nil
		}
	}
}

// exchangeTraffic publishes this node's traffic if it has changed, and returns that of the other running nodes.
func (m *Member) exchangeTraffic(ctx context.Context, own limits.Traffic) (others []limits.Traffic, err error) {
	ctx, cancel := context.WithTimeout(ctx, trafficEvery)
	defer cancel()
	var text []byte
	if len(own) > 0 {
		if text, err = json.Marshal(own); err != nil {
			return nil, fmt.Errorf("encode the traffic: %w", err)
		}
	}
	reports, err := m.catalog.Descriptions(ctx, trafficPrefix, 0)
	for _, d := range reports {
		var traffic limits.Traffic
		if d.Name == trafficPrefix+m.name {
			if d.About != string(text) {
				err = m.catalog.Describe(ctx, catalog.Lease{Name: d.Name, Holder: m.id}, string(text))
			}
		} else if nameTerm-d.Left < trafficStale && json.Unmarshal([]byte(d.About), &traffic) == nil { // A node without traffic has no description.
			others = append(others, traffic)
		}
	}
	return others, err
}
