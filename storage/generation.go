package storage

import (
	"cmp"
	"fmt"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"herringbone/storage/head"
	"herringbone/storage/series"
	"herringbone/storage/wal"
)

// generation is the memory between two flushes and the WAL segment that stands
// for it on disk. It is active (one, taking writes), then frozen (waiting for
// its flush or being flushed), then forgotten. A frozen one can be only in the log
// until it is flushed: see Store.unload.
type generation struct {
	*head.Generation

	seq   uint64
	born  time.Time
	ended int64 // See catalog.Flush.Until.

	readAt int64 // The catalog version whose deletes readBack has applied. Guarded by Store.flushing.

	// segment takes the records of an active generation; it is nil in one that
	// was replayed, and where nothing is written.
	segment *wal.Segment
	repeats head.Repeats
	logged  int64 // Bytes of the segment, once it is frozen.

	// logOnly: Generation is empty. It changes while Store.mu is held, as Generation and
	// reader do.
	logOnly atomic.Bool
	reader  atomic.Pointer[head.RecordReader] // Of what others sent, and of this log when it is replayed.

	// summary takes the place of Generation for reads, if it is not nil. See unload.go. Guarded by Store.mu.
	summary *head.Summary
	adopted bool // All its frames were fetched from other replicas, so it has no WAL segment.

	peers Peers

	numbering sync.Mutex // Guards number. Held until a frame is in the log and sent: both have one order.
	number    uint64     // Of the last frame that this process wrote.

	reading sync.Mutex        // Guards found.
	found   []series.Position // See Store.loggedPositions; nil: nobody has asked yet.

	// writers counts the appends under way. It only grows while Store.mu is held
	// and the generation is active, so waiting for it after freezing is safe.
	writers sync.WaitGroup
}

// hold makes m the generation's memory, which r reads frames into. Store.mu is held, or nobody else
// knows the generation yet.
func (g *generation) hold(m *head.Generation, r *head.RecordReader) {
	g.Generation = m
	g.reader.Store(r)
}

// broken is the error that ended the generation's log, or nil.
func (g *generation) broken() error {
	if g.segment == nil {
		return nil
	}
	return g.segment.Err()
}

// log puts a payload into the generation's log, and hands it to the other nodes that keep it.
// It returns where it ends there, and its number.
func (g *generation) log(w *head.RecordWriter, layer uint16) (pos int64, number uint64, err error) {
	g.numbering.Lock()
	defer g.numbering.Unlock()
	frame := w.Frame(head.FrameHeader{Layer: layer, Origin: g.peers.Origin(), Number: g.number + 1})
	if pos, err = g.segment.Enqueue(frame); err != nil {
		return 0, 0, err
	}
	g.number++
	g.peers.Send(g.seq, g.number, frame)
	return pos, g.number, nil
}

// last is the number of the last frame that this process wrote.
func (g *generation) last() uint64 {
	g.numbering.Lock()
	defer g.numbering.Unlock()
	return g.number
}

// define puts a payload of definitions into the generation's log.
func (g *generation) define(w *head.RecordWriter) error {
	_, number, err := g.log(w, 0)
	if err != nil {
		return fmt.Errorf("write series to WAL: %w", err)
	}
	return g.repeat(g.repeats.Add(w.Frame(head.FrameHeader{Origin: g.peers.Origin(), Number: number})))
}

// repeat writes frames of definitions again. No sync waits for them: the first
// copy is what makes a write durable.
func (g *generation) repeat(frames [][]byte) error {
	for _, f := range frames {
		if _, err := g.segment.Enqueue(f); err != nil {
			return fmt.Errorf("rewrite series to WAL: %w", err)
		}
	}
	return nil
}

// rotateLocked freezes the active generation, if there is one, begins a new one
// and wakes the writers that wait for it. Store.mu is held.
func (s *Store) rotateLocked() error {
	seq := s.nextSeq
	s.nextSeq++ // Also if it fails: the name may be taken then.
	seg, err := s.segment(seq)
	if err != nil {
		return fmt.Errorf("create WAL segment %d: %w", seq, series.Classify(err))
	}
	if s.active != nil {
		_ = s.active.repeat(s.active.repeats.Take()) // An error ended the segment: its writers are told.
		if s.active.segment != nil {
			s.active.logged = s.active.segment.Size()
		}
		s.active.ended = s.now().UnixMilli()
		s.waitLocked(s.active)
	}
	s.active = s.newGeneration(seq, seg)
	s.announceLocked()
	return nil
}

func (s *Store) newGeneration(seq uint64, segment *wal.Segment) *generation {
	g := &generation{seq: seq, born: s.now(), segment: segment, peers: s.opts.Peers}
	g.hold(s.newMemory(seq))
	return g
}

// newMemory returns an empty memory for a generation, and what reads frames into it.
func (s *Store) newMemory(seq uint64) (*head.Generation, *head.RecordReader) {
	m := head.NewGeneration(s.known)
	m.Number = seq
	r := head.NewRecordReader(m, s.now().Unix())
	r.Metadata = func(t series.Tenant, list []series.Metadata, at int64) {
		m.Grow(metadataRecordBytes)
		s.catalog.RememberMetadata(t, list, at)
	}
	return m, r
}

// Follow ends all generations before the one with a number, and begins that one unless it
// or a later one takes writes already.
func (s *Store) Follow(generation uint64) error {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.active == nil {
		return errNotOpen
	}
	if s.active.seq >= generation {
		return nil
	}
	if skipsSome := generation > s.active.seq+1; skipsSome {
		s.gaps.open(AllTenants, s.now())
	}
	s.nextSeq = max(s.nextSeq, generation)
	if err := s.rotateLocked(); err != nil {
		return err
	}
	s.wake()
	return nil
}

// waitLocked puts a generation among those that wait for their flush, which are sorted by number.
func (s *Store) waitLocked(g *generation) {
	at, _ := s.searchFrozenLocked(g.seq)
	s.frozen = slices.Insert(slices.Clone(s.frozen), at, g)
	s.behind += g.logged
}

func (s *Store) searchFrozenLocked(number uint64) (at int, found bool) {
	return slices.BinarySearchFunc(s.frozen, number, func(g *generation, n uint64) int { return cmp.Compare(g.seq, n) })
}

// dropLocked takes a generation out of those that wait, if it is one, and wakes the
// writers that wait for memory.
func (s *Store) dropLocked(g *generation) {
	if s.waitsLocked(g) {
		s.frozen = slices.DeleteFunc(slices.Clone(s.frozen), func(o *generation) bool { return o == g })
		s.behind -= g.logged
	}
	s.announceLocked()
}

func (s *Store) waitsLocked(g *generation) bool { return slices.Contains(s.frozen, g) }

// segment begins a segment of the log; nil if there is none.
func (s *Store) segment(seq uint64) (*wal.Segment, error) {
	if s.opts.ReadOnly {
		return nil, nil
	}
	seg, err := wal.Create(s.fs, s.walDir(), seq)
	if err != nil {
		return nil, err
	}
	seg.Measure(s.metrics.wal)
	return seg, nil
}

// announceLocked wakes the writers that wait for memory.
func (s *Store) announceLocked() {
	close(s.changed)
	s.changed = make(chan struct{})
}
