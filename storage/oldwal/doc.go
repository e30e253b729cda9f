// Package oldwal recovers the samples of WAL segments that were set aside, because the store has continued without them.
//
// An old WAL comes from a replica that has lost its slot, from a segment that a flush has superseded, or from a backup
// (dirs.go). The store usually has all of its samples already. A Recovery compares the two and writes what is missing
// (recovery.go, segment.go, difference.go). It follows three rules:
//
//   - It only fills gaps. If the store has another value, nothing says which of the two is newer. Comparing and writing are
//     separate steps, so a recovered sample can still replace one that a client writes in between.
//   - It never undoes a delete. It leaves out the samples of every request that catalog.DeletesAfter returns for the
//     position of the WAL (watermark.go). If that list is incomplete, it writes none of the tenant's samples.
//   - It never destroys what it did not write. Such a segment is renamed to *.kept, and an administrator decides (kept.go).
//
// An unreplicated node that has missed deletes does not set its WAL aside, because nobody has continued without it. It
// replays the WAL with the same list of requests, and calls Withhold if that is incomplete.
package oldwal
