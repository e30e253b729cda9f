package ring

import (
	"context"
	"slices"
	"sync"
	"time"

	"herringbone/storage/series"
)

// A read needs the WAL positions of a quorum. It first polls the replicas that responded to the previous read, and the
// others after a failure or pollHedge. Cancelling the remaining requests would close their connections, so they are
// left to finish. To keep them from piling up at a slow replica, each replica has at most one in flight.
//
// A read that finds a replica busy sends its own request when the earlier one has ended. It cannot use the earlier
// response, which may predate a write that it must see. Nor can it skip the replica, because the others may be down.

// abandonedPollTimeout is how long a request may continue after its read has stopped waiting for it.
const abandonedPollTimeout = time.Second

// pollHedge is the maximum time by which a slow replica delays a read.
const pollHedge = 5 * time.Millisecond

// positionPolls tracks the requests in flight. The zero value is ready for use.
type positionPolls struct {
	mu       sync.Mutex
	inFlight map[string]chan struct{} // By node ID. A channel is closed when its request ends.

	responded []report // The responses to the last poll. Used only by catchUp, which never runs concurrently.
}

// pollQuorum returns the positions of enough other replicas for a read.
func (r *Ring) pollQuorum(ctx context.Context) (reports []report, err error) {
	first := r.polls.responded
	headStart, askAll := context.WithTimeout(ctx, pollHedge)
	defer askAll()
	if len(first) == 0 {
		askAll()
	}
	r.polls.responded, err = r.ask(ctx, func(ctx context.Context, to Node) ([]series.Position, error) {
		if !slices.ContainsFunc(first, func(last report) bool { return last.from.ID == to.ID }) {
			<-headStart.Done()
		}
		positions, err := r.pollPositions(ctx, to) // It sends nothing once the quorum is complete.
		if err != nil {
			askAll()
		}
		return positions, err
	})
	return r.polls.responded, err
}

// acquire waits until a replica has no request in flight. The caller releases it when its own has ended.
func (p *positionPolls) acquire(ctx context.Context, id string) error {
	for ctx.Err() == nil {
		ended, busy := p.tryAcquire(id)
		if !busy {
			return nil
		}
		select {
		case <-ended:
		case <-ctx.Done():
		}
	}
	return ctx.Err()
}

func (p *positionPolls) tryAcquire(id string) (ended <-chan struct{}, busy bool) {
	p.mu.Lock()
	defer p.mu.Unlock()
	if ended, busy := p.inFlight[id]; busy {
		return ended, true
	}
	if p.inFlight == nil {
		p.inFlight = map[string]chan struct{}{}
	}
	p.inFlight[id] = make(chan struct{})
	return nil, false
}

func (p *positionPolls) release(id string) {
	p.mu.Lock()
	defer p.mu.Unlock()
	close(p.inFlight[id])
	delete(p.inFlight, id)
}

// pollPositions is askPositions for reads. It can return up to abandonedPollTimeout after ctx has ended.
func (r *Ring) pollPositions(ctx context.Context, to Node) ([]series.Position, error) {
	if err := r.polls.acquire(ctx, to.ID); err != nil {
		return nil, err
	}
	defer r.polls.release(to.ID)
	request, cancel := context.WithCancel(context.WithoutCancel(ctx))
	defer cancel()
	stop := context.AfterFunc(ctx, func() {
		select {
		case <-request.Done():
		case <-time.After(abandonedPollTimeout):
			cancel()
		}
	})
	defer stop()
	positions, err := r.askPositions(request, to)
	if err != nil && request.Err() != nil { // A timeout must not look like a cancelled query.
		return nil, ctx.Err()
	}
	return positions, err
}
