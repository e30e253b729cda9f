package worker_test

import (
	"context"
	"testing"
	"time"

	"herringbone/sql/duck"
	"herringbone/sql/worker"
	"herringbone/storage/queries"
	"herringbone/storage/series"
)

// The node knows how much of a query is done while it runs, although a child runs it.
func TestProgress(t *testing.T) {
	s := take(t, newPool(t, options(t)), acme)
	defer s.Close()
	tracker := queries.NewTracker()
	ctx, running := tracker.Begin(t.Context(), queries.Query{Tenants: series.TenantSet{acme}, Kind: queries.SQL})
	defer running.End(nil)
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	if err := s.Exec(ctx, "CREATE TABLE numbers AS SELECT range FROM range(3000000)"); err != nil {
		t.Fatal(err)
	}
	ended := make(chan error, 1)
	go func() {
		res, err := s.Query(ctx, "SELECT sum(length(md5(repeat(range::VARCHAR, 100)))) FROM numbers", duck.Params{}, worker.QueryOptions{})
		if err == nil {
			res.Close()
		}
		ended <- err
	}()
	look := time.NewTicker(10 * time.Millisecond)
	defer look.Stop()
	for done := running.Percent(); done == nil || *done == 0; done = running.Percent() {
		select {
		case err := <-ended:
			t.Fatalf("the query ended without progress: %v", err)
		case <-look.C:
		}
	}
	cancel()
	<-ended
}
