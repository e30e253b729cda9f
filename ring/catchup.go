package ring

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"herringbone/storage/series"
	"herringbone/storage/status"
)

const (
	// currentMost is how long a read waits for what this node lacks.
	currentMost = 10 * time.Second
	// repairAfter is how long frames may be under way before another node is asked for them.
	repairAfter = 500 * time.Millisecond
	// standstill is how long a read waits without receiving any missing frames. This node may be unable to store them,
	// for example because its disk is full.
	standstill = 1500 * time.Millisecond
	// sealLinger is how long a flush waits for the replicas beyond a quorum. One of them may have the only
	// copy of a write, if the disk of another was reverted.
	sealLinger = 500 * time.Millisecond
)

var errNoProgress = errors.New("no WAL records arrived")

// Current implements storage.Peers. Reads that come while others are being asked share
// one question to them.
func (r *Ring) Current(ctx context.Context) error {
	if r.idle() {
		own, err := r.localStore()
		if err == nil {
			err = own.RefreshForRead(ctx) // It may not know yet that it is not any more.
		}
		if err != nil || r.idle() {
			return err
		}
	}
	if err := ctx.Err(); err != nil { // No peer is to blame for this timeout.
		return err
	}
	err := r.catchUps.Ask(ctx, r.catchUp)
	if err != nil && ctx.Err() != nil {
		return status.WaitEnded(ctx, fmt.Sprintf("the other replicas (%s)", nodeNames(r.members.Load().others)))
	}
	return err
}

// catchUp returns when this node has what others have now.
func (r *Ring) catchUp() error {
	ctx, cancel := context.WithTimeout(context.Background(), currentMost)
	defer cancel()
	own, err := r.localStore()
	if err != nil {
		return err
	}
	answers, err := r.pollQuorum(ctx)
	if err != nil {
		return fmt.Errorf("read the WAL positions of other replicas: %w", err)
	}
	for progressed := time.Now(); ; {
		late, err := awaitStreams(ctx, own, answers, &progressed)
		if err != nil || len(late) == 0 {
			return err
		}
		r.metrics.repairs.Inc()
		// The replica that reported the frames may be lost by now. What the others have now is as good.
		r.polls.responded = nil // Gives no replica a head start.
		if again, err := r.pollQuorum(ctx); err == nil {
			answers = again
		}
		before := missing(own, answers)
		err = r.repair(ctx, own, answers)
		if len(before) == 0 || !samePositions(before, missing(own, answers)) {
			progressed = time.Now()
		} else if time.Since(progressed) > standstill {
			return series.Errorf(series.ErrNotReady, "cannot fetch missing samples from replica %s: %w", before[0].from.Name, cmp.Or(err, errNoProgress))
		}
		if err != nil && ctx.Err() == nil {
			r.log.Warn("failed to fetch WAL records from other replicas", "err", err)
		}
	}
}

// awaitStreams waits for the frames that other replicas have reported, for as long as they keep arriving, and returns
// what is still missing. It sets progressed whenever some arrive. Other frames do not count: under steady writes there
// are always some.
func awaitStreams(ctx context.Context, own localStore, answers []report, progressed *time.Time) ([]report, error) {
	arrived, late := own.Arrived(), missing(own, answers)
	stalled := time.NewTimer(repairAfter)
	defer stalled.Stop()
	for len(late) > 0 {
		select {
		case <-arrived:
		case <-stalled.C:
			return late, nil
		case <-ctx.Done():
			return nil, series.Errorf(series.ErrNotReady, "timed out waiting for samples from replica %s", late[0].from.Name)
		}
		arrived = own.Arrived()
		if now := missing(own, answers); !samePositions(now, late) {
			late, *progressed = now, time.Now()
			stalled.Reset(repairAfter)
		}
	}
	return nil, nil
}

func samePositions(a, b []report) bool {
	return slices.EqualFunc(a, b, func(a, b report) bool { return slices.Equal(a.positions, b.positions) })
}

// missing returns of the answers what this node lacks, each position as far as it is.
func missing(own localStore, answers []report) (late []report) {
	for _, a := range answers {
		if list := own.Missing(a.positions); len(list) > 0 {
			late = append(late, report{a.from, list})
		}
	}
	return late
}

// repair fetches what does not come by itself: its writer may be lost, or this node was away.
func (r *Ring) repair(ctx context.Context, own localStore, answers []report) error {
	if err := own.RefreshForRead(ctx); err != nil {
		return err
	}
	ctx, cancel := context.WithTimeout(ctx, standstill) // The refresh has its own limit, and is slower without the database.
	defer cancel()
	now, err := own.Generation()
	if err != nil {
		return err
	}
	for _, l := range missing(own, answers) {
		for generation, behind := range byGeneration(l.positions) {
			var err error
			if generation == now {
				err = r.fetch(ctx, own, l.from, generation, behind)
			} else {
				err = r.askFrames(ctx, l.from, generation, behind, func(data []byte) error { return own.Restore(generation, data) })
			}
			if err != nil {
				return err
			}
		}
	}
	return nil
}

// fetch places frames of the generation that takes writes, many at a time: they share a sync.
func (r *Ring) fetch(ctx context.Context, own localStore, from Node, generation uint64, behind []series.Position) error {
	var frames [][]byte
	bytes := 0
	place := func() error {
		if len(frames) == 0 {
			return nil
		}
		_, err := own.Place(ctx, generation, frames)
		frames, bytes = nil, 0
		return err
	}
	err := r.askFrames(ctx, from, generation, behind, func(data []byte) error {
		frames, bytes = append(frames, data), bytes+len(data)
		if bytes < sendBytes {
			return nil
		}
		return place()
	})
	if err != nil {
		return err
	}
	return place()
}

func byGeneration(list []series.Position) map[uint64][]series.Position {
	m := map[uint64][]series.Position{}
	for _, p := range list {
		m[p.Generation] = append(m[p.Generation], p)
	}
	return m
}

// Complete implements storage.Peers. The generation ends on so many nodes that nothing
// of it can be acknowledged any more; then this node fetches what any of them has.
func (r *Ring) Complete(ctx context.Context, generation uint64) error {
	own, err := r.localStore()
	if err != nil {
		return err
	}
	answers, err := r.seal(ctx, generation)
	if err != nil {
		return fmt.Errorf("seal WAL segment %d on other replicas: %w", generation, err)
	}
	late, first := missing(own, answers), generation // Only one generation fits in memory, so fetch the oldest incomplete one.
	for _, a := range late {
		for _, p := range a.positions {
			first = min(first, p.Generation)
		}
	}
	for _, a := range late {
		behind := byGeneration(a.positions)[first]
		if len(behind) == 0 {
			continue
		}
		take := func(data []byte) error { return own.Restore(first, data) }
		if err := r.askFrames(ctx, a.from, first, behind, take); err != nil {
			return fmt.Errorf("fetch records of WAL segment %d: %w", first, err)
		}
	}
	if first < generation {
		return fmt.Errorf("seal WAL segment %d: %w", generation, series.ErrEarlier)
	}
	for _, a := range missing(own, answers) {
		if len(byGeneration(a.positions)[generation]) > 0 {
			return series.Errorf(series.ErrNotReady, "failed to fetch all records of WAL segment %d from replica %s", generation, a.from.Name)
		}
	}
	return nil
}

// seal ends a generation on a quorum and returns what the other replicas in it have. If too many replicas
// are new for a quorum, it does so on all that are left.
func (r *Ring) seal(ctx context.Context, generation uint64) ([]report, error) {
	if len(r.members.Load().all) == 0 { // The first flush can come before the first membership refresh.
		if err := r.look(ctx); err != nil {
			return nil, err
		}
	}
	others := r.members.Load().others
	if !r.tooManyNew(others) {
		return r.askFor(ctx, r.needed(), sealLinger, r.direct.askSeal("seal", generation))
	}
	answers, err := r.askFor(ctx, len(others), 0, r.direct.askSeal("sealall", generation))
	if err != nil {
		return nil, err
	}
	present := make([]Node, len(answers))
	for i, a := range answers {
		present[i] = a.from
	}
	if err := markVacantPlaces(ctx, r.opts.Catalog, r.self, present); err != nil {
		r.lookSoon()
		return nil, err
	}
	if r.idle() { // A shard that is not in use has no samples to lose.
		return answers, nil
	}
	return answers, r.recordShardLoss(ctx, generation, present)
}

// tooManyNew reports whether the replicas that are in sync are too few to be sure of holding every acknowledged write,
// and reach a quorum only together with the new replicas.
func (r *Ring) tooManyNew(others []Node) bool {
	all, counting := 1, 0
	if !r.fresh.Load() {
		counting++
	}
	for _, m := range others {
		all++
		if !m.New {
			counting++
		}
	}
	enough := r.self.Size - r.quorum.need
	return counting < enough && all >= enough
}
