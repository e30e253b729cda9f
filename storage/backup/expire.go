package backup

import (
	"context"
	"fmt"
	"maps"
	"slices"
	"strings"
	"time"

	"herringbone/storage/bucket"
)

const (
	// Every restore point of the last hour is kept, then one per hour for a day, then one per day.
	keepAll    = time.Hour
	keepHourly = 24 * time.Hour
	// inFlight is how long an object that no manifest lists may belong to a backup or a restore that is still running.
	inFlight = 24 * time.Hour
	// As for retention, a step of the clock of over a day is a jump, and is not trusted for a day.
	maxClockStep, clockWait = 24 * time.Hour, 24 * time.Hour
)

// trustedTime returns the time from which the ages of restore points are measured. all is sorted with the newest last.
//
// In the wait after a jump, either clock may be the right one, so it is the earlier of the two. The restore points themselves show the
// jump. The catalog's record of the time would not do: it says nothing about the machine that runs an on-demand backup, and does not
// move unless retention runs. Backups that are days apart look like jumps, and so expire one run later.
func trustedTime(all []Point, now time.Time) (_ time.Time, waits bool) {
	trusted := now
	for i := len(all) - 1; i > 0 && now.Sub(all[i].Time).Abs() <= clockWait; i-- {
		before := all[i-1].Time
		if all[i].Time.Sub(before).Abs() <= maxClockStep {
			continue
		}
		waits = true
		if before.Before(trusted) {
			trusted = before
		}
	}
	return trusted, waits
}

// expired returns the names of the restore points to remove. all is sorted with the newest last.
//
// Each timeline is thinned out separately, so the last state before a restore stays available. The
// newest complete restore point is always kept, and a damaged one never displaces a complete one.
// Nor does a backup of an outdated copy displace one of the original. The last WAL upload of each data
// directory is exempt from thinning, because it may be the only copy.
func expired(all []Point, now time.Time, keep time.Duration) map[string]bool {
	names, taken := map[string]bool{}, map[string]bool{}
	pinned := map[string]bool{}
	for _, p := range lastUploads(all) {
		pinned[p.name] = true
	}
	var gap, newer time.Duration
	var haveComplete bool
	for _, p := range slices.Backward(all) {
		age := now.Sub(p.Time)
		// A gap longer than the retention period is an outage or a clock jump. The most recent one does
		// not count, or the first backup after it would remove all history.
		if gap == 0 && newer >= 0 && age-newer > keep {
			gap = age - newer
		}
		newer = age
		complete := p.Damage == nil && len(p.Skipped) == 0
		slot := p.name
		switch {
		case age.Abs() > keepHourly:
			slot = fmt.Sprint(p.Timeline, complete, p.Missed.IsZero(), p.Time.UTC().Format("20060102"))
		case age.Abs() > keepAll:
			slot = fmt.Sprint(p.Timeline, complete, p.Missed.IsZero(), p.Time.UTC().Format("20060102T15"))
		}
		if (haveComplete || !complete) && (age-gap > keep || taken[slot] && !pinned[p.name]) {
			names[p.name] = true
		}
		taken[slot], haveComplete = true, haveComplete || complete
	}
	return names
}

// Expire removes the owner's restore points that are older than keep, thins out the others, and deletes
// the objects that only the removed ones needed. Call it only after a successful Run, which proves that
// the caller is the owner. b.Now should return the time of that restore point, because a later jump of the clock
// would go unnoticed. The next call finishes the work of an interrupted one.
func (b *Backup) Expire(ctx context.Context, keep time.Duration) error {
	m, err := readMark(ctx, b.To)
	if err != nil {
		return err
	}
	all, err := Points(ctx, b.To)
	if err != nil {
		return err
	}
	now, waits := trustedTime(all, b.now())
	x := expiry{b: b.To, store: m.Store, before: now.Add(-inFlight).Format(nameLayout)}
	var own []Point
	for _, p := range all {
		ours, err := x.owns(ctx, p)
		if err != nil {
			return err
		}
		if ours {
			own = append(own, p)
		} else {
			x.kept, x.shared = append(x.kept, p), true
		}
	}
	remove, released := expired(own, now, keep), map[string]bool{}
	for _, p := range own {
		if waits && p.Time.After(now) { // By the other clock, it may be recent.
			delete(remove, p.name)
		}
		if !remove[p.name] {
			x.kept = append(x.kept, p)
			continue
		}
		released[p.Catalog.Name] = true
	}
	if _, err := bucket.DeleteAll(ctx, b.To, slices.Collect(maps.Keys(remove))); err != nil {
		return err
	}
	if err := x.deleteFiles(ctx, released); err != nil {
		return err
	}
	return x.deleteRanges(ctx)
}

// expiry is one run of Expire.
type expiry struct {
	b      bucket.Bucket
	store  string
	before string  // Objects whose names have an earlier time do not belong to a running backup or restore.
	kept   []Point // Including those of other stores.
	shared bool    // The location has restore points of version 0.3.0 that may be another store's.
}

// owns reports whether the owner of the location wrote a restore point. Version 0.3.0 let any store write.
func (x *expiry) owns(ctx context.Context, p Point) (bool, error) {
	if p.Damage != nil {
		return p.Timeline != noTimeline, nil
	}
	if !p.Legacy() {
		return p.Store == x.store, nil
	}
	e, err := readExport(ctx, x.b, p.Catalog)
	return err == nil && e.store() == x.store, ignoreDamage(err)
}

// deleteFiles deletes the owner's unused catalog exports, and the files that only those list. A file
// that no export lists is not provably the owner's, and is never deleted.
func (x *expiry) deleteFiles(ctx context.Context, released map[string]bool) error {
	exports, err := list(ctx, x.b, catalogs)
	if err != nil {
		return err
	}
	inUse := map[string]bool{}
	for _, p := range x.kept {
		inUse[p.Catalog.Name] = true
	}
	var unused []string
	files := map[string]bool{}
	for name := range exports {
		if inUse[name] || name >= catalogs+x.before {
			continue
		}
		e, err := readExport(ctx, x.b, unchecked(name))
		switch {
		case ignoreDamage(err) != nil:
			return err
		case err == nil && e.store() == x.store:
			for _, f := range e.Files {
				files[f.Name] = true
			}
		case !released[name]:
			continue
		}
		unused = append(unused, name)
		delete(exports, name)
	}
	if err := x.spare(ctx, files, slices.Sorted(maps.Keys(exports)), inUse); err != nil {
		return err
	}
	if _, err := bucket.DeleteAll(ctx, x.b, slices.Collect(maps.Keys(files))); err != nil {
		return err
	}
	_, err = bucket.DeleteAll(ctx, x.b, unused) // Last, because they prove that the files are the owner's.
	return err
}

// spare removes the files that the remaining exports list from candidates, which come from older exports.
//
// A file that has left the catalog never returns in the same history. Of the many recent exports that no restore
// point uses, the first therefore lists every candidate that a later one does, unless the history branches.
func (x *expiry) spare(ctx context.Context, candidates map[string]bool, remaining []string, inUse map[string]bool) error {
	covered := false // An intact recent export of the current history has been read.
	for i, name := range remaining {
		if len(candidates) == 0 {
			break
		}
		branch := strings.HasSuffix(name, branchSuffix)
		if last := i == len(remaining)-1; covered && !branch && !inUse[name] && !last { // Version 0.4.0 does not mark branches.
			continue
		}
		e, err := readExport(ctx, x.b, unchecked(name))
		if ignoreDamage(err) != nil {
			return err
		}
		if covered = err == nil && !branch && !x.shared && name >= catalogs+x.before; err == nil {
			for _, f := range e.Files {
				delete(candidates, f.Name)
			}
		}
	}
	return nil
}

// deleteRanges deletes the WAL ranges that no restore point needs.
func (x *expiry) deleteRanges(ctx context.Context) error {
	all, err := listRanges(ctx, x.b)
	if err != nil {
		return err
	}
	needed := map[string]bool{}
	for _, p := range x.kept {
		if p.Legacy() {
			e, err := readExport(ctx, x.b, p.Catalog)
			if ignoreDamage(err) != nil {
				return err
			}
			if err == nil {
				p.WAL = legacySegments(legacyRanges(all, p.Time, e.Logs))
			}
		}
		for _, s := range p.WAL {
			for _, r := range s.Ranges {
				needed[r.Name] = true
			}
		}
	}
	var unused []string
	for _, r := range all {
		if needed[r.Name] || r.legacy && x.shared || r.time.Format(nameLayout) >= x.before {
			continue
		}
		unused = append(unused, r.Name)
	}
	_, err = bucket.DeleteAll(ctx, x.b, unused)
	return err
}
