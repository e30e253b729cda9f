package storage

import (
	"herringbone/internal/fsys"
	"herringbone/internal/human"
	"herringbone/storage/reserve"
)

// Only a flush shortens the WAL, and a flush needs space on the same disk, even with an object store: it writes each file
// locally before the upload. If the WAL took that space during an outage, the disk would stay full afterwards.
// So the WAL counts as full while it would grow into the space for a flush. That also stops the records of other replicas.
//
// Only a flush can notice an outage. So the active generation ends before its own segment grows into that space, which starts one.

// lacksFlushSpaceLocked reports whether a flush is pending or failing, and needs all the free space. A pending one counts
// because writes continue until its first attempt has timed out, and again after each restart.
func (s *Store) lacksFlushSpaceLocked() bool {
	if len(s.frozen) == 0 && s.failure.err == nil {
		return false
	}
	return s.lacksSpaceToFlush(s.largestSegmentLocked())
}

// minSegmentBytes is the size up to which a segment may always grow, so that a nearly full disk does not cause a flush per write.
const minSegmentBytes = 1 << 20

// outgrowsDisk reports whether a generation has to end, because more writes would take the space for its flush.
func (s *Store) outgrowsDisk(g *generation) bool {
	logged := g.segment.Size()
	return logged >= minSegmentBytes && s.lacksSpaceToFlush(logged)
}

func (s *Store) lacksSpaceToFlush(segmentBytes int64) bool {
	free, size, err := fsys.Space(s.opts.Dir)
	if err != nil || size == 0 { // If the disk has failed, writes report it.
		return false
	}
	// Generations are flushed one at a time, and their files are more compact than their segments.
	// The size of the catalog's reserve allows for the commit, and for writes that are in progress.
	return free < segmentBytes+reserve.SizeFor(size)
}

// largestSegmentLocked returns the size of the largest unflushed WAL segment.
func (s *Store) largestSegmentLocked() (bytes int64) {
	if s.active != nil && s.active.segment != nil {
		bytes = s.active.segment.Size()
	}
	for _, g := range s.frozen {
		bytes = max(bytes, g.logged)
	}
	return bytes
}

// reachedLimitLocked names the limit of a WAL that is full.
func (s *Store) reachedLimitLocked() string {
	if s.atMaxLogLocked() {
		return "storage.max_log is " + human.Bytes(s.tuned().MaxLogBytes)
	}
	return "the remaining disk space is needed for flushing"
}
