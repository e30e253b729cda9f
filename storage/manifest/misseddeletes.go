package manifest

import "herringbone/storage/series"

// DeletePosition orders unflushed samples relative to delete requests. The zero value precedes every request.
//
// It has both a version and a time, because neither is enough. A node that cannot reach the catalog writes with an old
// version, a restored catalog uses versions again, and clocks differ.
type DeletePosition struct {
	Version int64 // Of the catalog.
	Time    int64 // In Unix milliseconds.
	// Exact means that the samples were written at Time, so a request must be later by both measures to cover them.
	// Otherwise they were written at some point after the position, and either measure suffices.
	Exact bool
}

// Precedes reports whether a request with a Tombstone.Seq and Created applies to the samples at p. If it does, so does
// any request with higher values.
func (p DeletePosition) Precedes(seq, created int64) bool {
	if p.Exact {
		return seq > p.Version && created >= p.Time
	}
	return seq > p.Version || created > p.Time
}

// MissedDeletes are the delete requests after a DeletePosition.
type MissedDeletes struct {
	Requests []Tombstone
	// Incomplete has the tenants that may have had further requests, which the catalog no longer lists.
	// Any of their samples at the position may have been deleted.
	Incomplete map[series.Tenant]bool
}
