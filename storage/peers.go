package storage

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io/fs"
	"slices"

	"herringbone/storage/catalog"
	"herringbone/storage/head"
	"herringbone/storage/series"
	"herringbone/storage/wal"
)

// Peers are the other nodes that keep the samples of this one until they are in files, as this
// one keeps theirs. Their methods may be called from any goroutine.
//
// A sample is acknowledged when it is on the disks of most nodes. A generation ends on all
// of them, and then one writes it to files for all.
type Peers interface {
	// Origin is the number of this process among all that ever wrote to the log; not 0.
	Origin() uint64
	// Ready is an error while writes cannot be acknowledged.
	Ready() error
	// Admit is called before each attempt to log a batch in a generation. It returns an error if the
	// caller has given up on the batch, which could then overwrite later writes.
	Admit(ctx context.Context, generation uint64) error
	// Send gives the others a frame of this node's log, in the order of numbers. It returns
	// at once and keeps no frame.
	Send(generation, number uint64, frame []byte)
	// Wait returns when enough nodes have the frame, or when it must be written again: in a
	// later generation, or in another layer.
	Wait(ctx context.Context, generation, number uint64) (series.Placed, error)
	// Current returns when this node has all that was acknowledged, by any node, before the
	// call.
	Current(ctx context.Context) error
	// Turn returns when it falls to this node to write a generation to files, until end is called, or
	// when others have done so: then done is true, and there is no end.
	Turn(ctx context.Context, generation uint64) (end func(), done bool, err error)
	// Confirm returns an error unless this node has been a replica for the whole life of its WAL. Only
	// then does a WAL position that was read from the catalog before the call cover its segments: a
	// cluster that has continued without the node reuses their numbers for other samples. The catalog
	// rejects commits made with the returned context once the node is no longer a replica.
	Confirm(ctx context.Context) (context.Context, error)
	// Complete returns when this node has all of a generation that was acknowledged or will
	// be. The error wraps series.ErrEarlier if another one must be flushed before, which this node
	// did not have.
	Complete(ctx context.Context, generation uint64) error
}

// Nobody are no Peers.
type Nobody struct{}

// Origin implements Peers. Each process has segments of its own, so one number is enough.
func (Nobody) Origin() uint64 { return 1 }

// Ready implements Peers.
func (Nobody) Ready() error { return nil }

// Admit implements Peers.
func (Nobody) Admit(context.Context, uint64) error { return nil }

// Send implements Peers.
func (Nobody) Send(uint64, uint64, []byte) {}

// Wait implements Peers.
func (Nobody) Wait(_ context.Context, generation, number uint64) (series.Placed, error) {
	return series.Placed{Generation: generation, Number: number}, nil
}

// Current implements Peers.
func (Nobody) Current(context.Context) error { return nil }

// Turn implements Peers.
func (Nobody) Turn(context.Context, uint64) (end func(), done bool, err error) {
	return func() {}, false, nil
}

// Confirm implements Peers.
func (Nobody) Confirm(ctx context.Context) (context.Context, error) { return ctx, nil }

// Complete implements Peers.
func (Nobody) Complete(context.Context, uint64) error { return nil }

// Current returns when queries of this node see everything that was acknowledged before the
// call.
func (in *Ingester) Current(ctx context.Context) error { return in.opts.Peers.Current(ctx) }

// What other nodes ask of an ingester that has Peers. All of it may be called
// from any goroutine, and wraps series.ErrNotReady before Replay and after Close.

// Generation is the number of the one that takes writes.
func (in *Ingester) Generation() (uint64, error) {
	in.mu.RLock()
	defer in.mu.RUnlock()
	if in.active == nil {
		return 0, errNotOpen
	}
	return in.active.seq, nil
}

// Seal ends a generation, and all before it: when it returns, nothing is added to them any
// more but by Restore. It returns what this node has.
func (in *Ingester) Seal(generation uint64) ([]series.Position, error) {
	if err := in.Follow(generation + 1); err != nil {
		return nil, err
	}
	for _, g := range in.unflushed() {
		if g.seq <= generation {
			g.writers.Wait()
		}
	}
	return in.Positions()
}

// unflushed are the generations that are not in files, as far as this node knows.
func (in *Ingester) unflushed() []*generation {
	in.mu.RLock()
	all := slices.Clone(in.frozen)
	if in.active != nil {
		all = append(all, in.active)
	}
	in.mu.RUnlock()
	flushed := in.catalog.Snapshot().ShardFlushed(in.opts.Shard)
	return slices.DeleteFunc(all, func(g *generation) bool { return g.seq <= flushed })
}

// find returns a generation that is not in files, nil if this node has none of the number.
func (in *Ingester) find(number uint64) *generation {
	all := in.unflushed()
	i := slices.IndexFunc(all, func(g *generation) bool { return g.seq == number })
	if i < 0 {
		return nil
	}
	return all[i]
}

// Positions says what this node has that is not in files, as far as Frames returns it.
func (in *Ingester) Positions() ([]series.Position, error) {
	if _, err := in.Generation(); err != nil {
		return nil, err
	}
	list := []series.Position{}
	for _, g := range in.unflushed() {
		if g.broken() == nil && !g.logOnly.Load() {
			list = append(list, g.positions()...)
			continue
		}
		written, err := in.writtenOf(g)
		if err != nil {
			return nil, err
		}
		list = append(list, written...)
	}
	return list, nil
}

// positions says what was put into the generation's log.
func (g *generation) positions() []series.Position {
	list, own := []series.Position{}, g.peers.Origin()
	if n := g.last(); n > 0 {
		list = append(list, series.Position{Generation: g.seq, Origin: own, Number: n})
	}
	for _, p := range g.reader.Load().Positions(g.seq) {
		if p.Origin != own { // It was read back.
			list = append(list, p)
		}
	}
	return list
}

// writtenOf says what is in the log of a generation that is only there, or that has ended with an error:
// not all that was numbered. Nothing is added to it any more, so it is read once.
func (in *Ingester) writtenOf(g *generation) ([]series.Position, error) {
	g.reading.Lock()
	defer g.reading.Unlock()
	if g.found != nil {
		return g.found, nil
	}
	last := map[uint64]uint64{}
	err := in.eachFrame(g.seq, func(h head.FrameHeader, _ []byte) error {
		if h.Number == last[h.Origin]+1 {
			last[h.Origin] = h.Number
		}
		return nil
	})
	if err != nil {
		return nil, err
	}
	g.found = []series.Position{}
	for origin, n := range last {
		if origin != 0 {
			g.found = append(g.found, series.Position{Generation: g.seq, Origin: origin, Number: n})
		}
	}
	return g.found, nil
}

// reached is the number of the last frame of a process that this node has, with all before it.
func (in *Ingester) reached(g *generation, origin uint64) (number uint64) {
	if g.logOnly.Load() {
		written, _ := in.writtenOf(g) // If it cannot be read, nothing of it is here.
		for _, p := range written {
			if p.Origin == origin {
				number = p.Number
			}
		}
		return number
	}
	if origin == g.peers.Origin() {
		return g.last()
	}
	return g.reader.Load().Origin(origin).Number()
}

// Missing returns those of the positions that this node has not reached, each as far as it
// has. What is in files is not missing.
func (in *Ingester) Missing(list []series.Position) []series.Position {
	flushed := in.catalog.Snapshot().ShardFlushed(in.opts.Shard)
	var missing []series.Position
	for _, p := range list {
		if p.Generation <= flushed {
			continue
		}
		at := series.Position{Generation: p.Generation, Origin: p.Origin}
		if g := in.find(p.Generation); g != nil {
			at.Number = in.reached(g, p.Origin)
		}
		if at.Number < p.Number && !slices.Contains(missing, at) {
			missing = append(missing, at)
		}
	}
	return missing
}

// FlushedIn is the last generation that other nodes may have flushed and that is in the files
// of a snapshot, with all before it; 0: there is none.
func (in *Ingester) FlushedIn(s *catalog.Snapshot) uint64 { return s.ShardFlushed(in.opts.Shard) }

// Flushed is the last generation that is in files with all before it.
func (in *Ingester) Flushed() uint64 { return in.catalog.Snapshot().ShardFlushed(in.opts.Shard) }

// Refresh looks what others have flushed.
func (in *Ingester) Refresh(ctx context.Context) error { return in.catalog.Current(ctx) }

// Arrived returns a channel that is closed when frames of others have come since the call.
func (in *Ingester) Arrived() <-chan struct{} {
	in.arrival.mu.Lock()
	defer in.arrival.mu.Unlock()
	if in.arrival.next == nil {
		in.arrival.next = make(chan struct{})
	}
	return in.arrival.next
}

func (in *Ingester) announceArrival() {
	in.arrival.mu.Lock()
	defer in.arrival.mu.Unlock()
	if in.arrival.next != nil {
		close(in.arrival.next)
		in.arrival.next = nil
	}
}

// Place takes frames that another process wrote, in its order. When it returns, they are on
// disk and seen by queries. Frames that were taken before are not taken twice.
//
// Errors: head.ErrGap, as series.ErrInvalid, if a frame before them did not come.
func (in *Ingester) Place(ctx context.Context, generation uint64, frames [][]byte) (series.Placed, error) {
	g, err := in.beginIn(ctx, generation)
	if err != nil {
		return series.Placed{}, err
	}
	if g == nil {
		now, err := in.Generation()
		return series.Placed{Generation: now}, err
	}
	defer g.writers.Done()
	placed := series.Placed{Generation: generation}
	for _, f := range frames {
		h, next, err := in.placeFrame(g, f, func() error {
			_, err := g.segment.Enqueue(f)
			return err
		})
		if err != nil {
			return series.Placed{}, err
		}
		placed.Number = h.Number
		if next > 0 {
			placed.Rewrites = append(placed.Rewrites, series.Rewrite{Number: h.Number, Layer: next})
		}
	}
	in.announceArrival()
	if err := g.segment.Sync(g.segment.Size()); err != nil { // Also what came twice and was not synced yet.
		return series.Placed{}, series.Classify(err)
	}
	in.grown(g)
	return placed, nil
}

func (in *Ingester) placeFrame(g *generation, frame []byte, log func() error) (h head.FrameHeader, next uint16, err error) {
	h, payload := head.ParseFrame(frame)
	if h.Origin == 0 || h.Origin == g.peers.Origin() {
		return h, 0, series.Errorf(series.ErrInvalid, "invalid origin %d in WAL frame", h.Origin)
	}
	p, err := g.reader.Load().Origin(h.Origin).Place(h, payload, in.written.Add, log)
	if errors.Is(err, head.ErrGap) {
		err = series.Errorf(series.ErrInvalid, "%w", err)
	}
	if err != nil {
		return h, 0, fmt.Errorf("append replicated WAL record: %w", series.Classify(err))
	}
	return h, p.Next, nil
}

// beginIn is begin for a generation with a number; nil if that takes no writes any more.
func (in *Ingester) beginIn(ctx context.Context, generation uint64) (*generation, error) {
	for {
		g, err := in.begin(ctx)
		if err != nil || g.seq == generation {
			return g, err
		}
		g.writers.Done()
		if g.seq > generation {
			return nil, nil
		}
		if err := in.Follow(generation); err != nil {
			return nil, err
		}
	}
}

// Restore is Place for a generation that has ended. Other nodes have the frame in their
// logs, so this one does not write it to its own. What is in files already is left out. The error wraps
// series.ErrNotReady if there is no memory for the generation, or if it has not ended here.
func (in *Ingester) Restore(generation uint64, frame []byte) error {
	if generation <= in.Flushed() {
		return nil
	}
	g := in.find(generation)
	if g == nil {
		var err error
		if g, err = in.adopt(generation); err != nil {
			return err
		}
	}
	in.mu.RLock() // It is not unloaded meanwhile.
	defer in.mu.RUnlock()
	switch {
	case g.logOnly.Load():
		return in.notReadBackLocked()
	case g == in.active: // What is added to its log after a frame that is not there would help nobody.
		return series.Errorf(series.ErrNotReady, "WAL segment %d is still accepting writes on this node", generation)
	}
	_, _, err := in.placeFrame(g, frame, nil)
	in.announceArrival()
	return err
}

// adopt makes a generation that began and ended while this node was away. The one that is to be flushed
// next always fits.
func (in *Ingester) adopt(number uint64) (*generation, error) {
	in.mu.Lock()
	defer in.mu.Unlock()
	if in.active == nil || in.active.seq <= number {
		return nil, series.Errorf(series.ErrNotReady, "WAL segment %d is still open on this node", number)
	}
	at, found := slices.BinarySearchFunc(in.frozen, number, func(g *generation, n uint64) int { return cmp.Compare(g.seq, n) })
	if !found && !in.fitsLocked(0, in.opts.MaxFrozen+1) && (in.flushed == nil || in.flushed.seq < number) {
		return nil, series.Errorf(series.ErrNotReady, "not enough memory for WAL segment %d until earlier segments are flushed", number)
	}
	if !found {
		in.frozen = slices.Insert(slices.Clone(in.frozen), at, in.newGeneration(number, nil))
	}
	return in.frozen[at], nil
}

// Frames calls fn with what the log of this node has of a generation behind the positions,
// of their origins only. A frame is the caller's until fn returns. If the generation is
// in files there may be none.
func (in *Ingester) Frames(generation uint64, behind []series.Position, fn func(frame []byte) error) error {
	g := in.find(generation)
	if g == nil {
		return nil
	}
	if g.segment != nil {
		if err := g.segment.Sync(g.segment.Size()); err != nil && g.broken() == nil { // Else what was written before can be read.
			return err
		}
	}
	last := map[uint64]uint64{}
	for _, p := range behind {
		last[p.Origin] = p.Number
	}
	return in.eachFrame(generation, func(h head.FrameHeader, frame []byte) error {
		if n, wanted := last[h.Origin]; !wanted || h.Number != n+1 { // Definitions come twice.
			return nil
		}
		last[h.Origin] = h.Number
		return fn(frame)
	})
}

// eachFrame calls fn with what is in the log of a generation, which may be flushed meanwhile.
func (in *Ingester) eachFrame(generation uint64, fn func(h head.FrameHeader, frame []byte) error) error {
	_, err := wal.Verify(in.fs, in.walDir(), generation, true, func(frame []byte) error {
		h, _ := head.ParseFrame(frame)
		return fn(h, frame)
	})
	if errors.Is(err, fs.ErrNotExist) {
		return nil
	}
	return err
}
