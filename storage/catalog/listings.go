package catalog

import (
	"herringbone/internal/rowsum"
	"herringbone/storage/series"
)

// Finding is one thing that should not be.
type Finding struct {
	File string // ID of the file it is about, if it is about one.
	What string // For people.
}

// DeletedFile is a file that an edit removed.
type DeletedFile struct {
	File
	At      int64 // Time of the removal in milliseconds.
	Version int64 // Of the commit that removed it.
}

// Sighting is one thing that a metric was said to mean, and when.
type Sighting struct {
	series.Metadata
	First int64 // Milliseconds.
	Last  int64 // Milliseconds; may be behind by Options.MetadataSeenEvery.
}

// OrphanCandidate is an object that no file of the catalog, live or removed, names. No
// edit can add it any more, so it can be removed when it has been one for long
// enough.
type OrphanCandidate struct {
	Name string
	At   int64 // When it was recorded, in milliseconds.
}

func (s *OrphanCandidate) Checksum() uint32 {
	c := rowsum.New()
	c.Text(s.Name)
	c.Numbers(s.At)
	return c.Sum()
}

// Quarantined is a live file that was found damaged.
type Quarantined struct {
	ID   string // Of the file.
	Name string // Of its object.
	What string // What was found first, for people.
	At   int64  // When, in milliseconds.
}

func (q *Quarantined) Checksum() uint32 {
	c := rowsum.New()
	c.Text(q.ID, q.What)
	c.Numbers(q.At)
	return c.Sum()
}

// Totals are the sums over all files.
type Totals struct {
	LiveFiles, LiveBytes       int64
	RemovedFiles, RemovedBytes int64 // Removed and not purged yet.
}
