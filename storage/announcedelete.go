package storage

import (
	"context"
	"sync"
	"time"

	"herringbone/internal/work"
	"herringbone/storage/series"
)

// announcementTerm is how long the catalog shows a delete as running after the node last said so.
const announcementTerm = 30 * time.Second

// announceDelete shows in the catalog that a delete is running, until stop is called. Recording rules do not correct their past
// results meanwhile, which would bring back samples that the delete has already flushed.
func (s *Store) announceDelete(ctx context.Context, t series.Tenant) (stop func(), err error) {
	if err := s.catalog.AnnounceDelete(ctx, t, announcementTerm); err != nil {
		return nil, err
	}
	ctx, cancel := context.WithCancel(ctx)
	var renewing sync.WaitGroup
	renewing.Go(func() {
		for work.Sleep(ctx, announcementTerm/4) == nil {
			if err := s.catalog.AnnounceDelete(ctx, t, announcementTerm); err != nil && ctx.Err() == nil {
				s.log.Warn("could not show in the catalog that a delete request is still running", "tenant", t, "err", err)
			}
		}
	})
	return func() { cancel(); renewing.Wait() }, nil
}
