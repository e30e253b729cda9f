package member

import (
	"encoding/json"
	"slices"

	"herringbone/storage/catalog"
)

// DescribeWAL sets the WAL state of a starting node that is not a replica. Nothing clears that state if the node is killed and never
// returns, so it claims only what the data directory shows. Segments count as unflushed until they have been replayed.
func (a *About) DescribeWAL(hasSegments bool) {
	a.HasWAL = hasSegments
	a.Unflushed = hasSegments
	a.Writable = slices.Contains(a.Roles, "ingest")
}

// mayHoldSamples is false for a node that accepts no writes and has reported no WAL. A description without roles is what a
// migration leaves for the node whose WAL it did not copy.
func (a *About) mayHoldSamples() bool {
	return a.HasWAL || len(a.Roles) == 0 || slices.Contains(a.Roles, "ingest")
}

// describedBy returns the description of a node's lease.
//
// Releases up to 0.8.0 set Unflushed at the start of every node that is not a replica, so an interrupted start leaves it behind.
// Such a node can have samples only from an earlier run with the ingest role, which recorded its WAL as being in use.
func describedBy(h catalog.Holder) About {
	var about About
	_ = json.Unmarshal([]byte(h.About), &about) // Another version may have other fields.
	if !h.Up && !about.mayHoldSamples() && !h.WALInUse {
		about.Unflushed = false
	}
	return about
}
