package series

import (
	"errors"
)

// Several nodes can keep the same samples until they are in files. What they keep comes in
// generations, which are numbered alike on all of them. Each process that takes writes puts
// them into frames, which it counts from 1 in each generation, and gives these to the others
// in this order.

// Position says that a node has the frames of one process in a generation, up to a number.
type Position struct {
	Generation uint64 `json:"generation"`
	Origin     uint64 `json:"origin,string"` // The process. Larger than what JavaScript counts to.
	Number     uint64 `json:"number"`
}

// Placed says how a node took frames of one process.
type Placed struct {
	// Generation is the one that the node takes frames of. If it is not that of the frames,
	// none was taken.
	Generation uint64
	// Number is that of the last frame that is on disk and seen by queries, with all before.
	Number uint64
	// Rewrites are the frames with a sample that replaces another one. Nobody sees it there.
	Rewrites []Rewrite
}

// Rewrite asks for a frame to be written again, in a layer: see head.Chunks.MergeFloats.
type Rewrite struct {
	Number uint64
	Layer  uint16
}

// ErrEarlier: another generation must be flushed first.
var ErrEarlier = errors.New("an earlier WAL segment must be flushed first")
