package storage

import (
	"context"
	"math"

	"herringbone/storage/series"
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
	// Acknowledged returns the last frame of a generation for which Wait has reported a quorum.
	Acknowledged(generation uint64) uint64
	// Current returns when this node has all that was acknowledged, by any node, before the
	// call.
	Current(ctx context.Context) error
	// Unseen returns 0 if this node has every record that any replica had logged before the call, including those of
	// failed writes. Otherwise it returns the last generation that can have a missing one. An unreachable replica is no error.
	Unseen(ctx context.Context) (through uint64, err error)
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
type Nobody struct{ process uint64 }

// Origin implements Peers.
func (n Nobody) Origin() uint64 { return 1 + n.process }

// Acknowledged implements Peers. Without replicas, every frame in the WAL counts.
func (Nobody) Acknowledged(uint64) uint64 { return math.MaxUint64 }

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

// Unseen implements Peers.
func (Nobody) Unseen(context.Context) (through uint64, err error) { return 0, nil }

// Turn implements Peers.
func (Nobody) Turn(context.Context, uint64) (end func(), done bool, err error) {
	return func() {}, false, nil
}

// Confirm implements Peers.
func (Nobody) Confirm(ctx context.Context) (context.Context, error) { return ctx, nil }

// Complete implements Peers.
func (Nobody) Complete(context.Context, uint64) error { return nil }
