package journal

import (
	"cmp"
	"context"
	"errors"
	"maps"
	"slices"

	"herringbone/internal/work"
	"herringbone/storage/bucket"
	"herringbone/storage/catalog/bucketlog"
	"herringbone/storage/catalog/db"
	"herringbone/storage/catalog/logstore"
)

// This file reads the bucketlog.Facts, and gathers their Evidence.

const (
	// A node that waits for another one checks several times per LogOptions.Interval, for three intervals.
	pollsPerInterval = 8
	challengePolls   = 3 * pollsPerInterval
)

// readFacts reads the database before and after the bucket, because other nodes keep committing.
func (r *reconciler) readFacts(ctx context.Context) error {
	floor := r.j.db.floor.Load()
	before, err := r.state(ctx)
	if err != nil {
		return err
	}
	r.db, r.read = before, true
	if err := r.readLog(ctx, floor); err != nil {
		return err
	}
	r.db, err = r.state(ctx)
	if err != nil {
		return err
	}
	if r.view.Last == 0 && r.db.Store == "" && r.instance() == "" { // A new store, unless the bucket's owner objects.
		if r.MayCreate != nil && r.db.Version == 0 {
			if err := r.MayCreate(ctx); err != nil {
				return err
			}
		}
		floor = nil
		r.j.db.floor.Store(nil)
	}
	return r.describe(ctx, before, floor)
}

// readLog sets r.view. If that fails, queries may continue without it.
func (r *reconciler) readLog(ctx context.Context, floor *Position) error {
	read := func(ctx context.Context) (err error) {
		r.view, err = viewFor(ctx, r.objects, r.j.db, r.db.Position)
		return err
	}
	queriesWait := !r.j.host.Known() || r.db.Log.Seq > 0 && !r.readable(r.db.fingerprint)
	if !queriesWait {
		return read(ctx)
	}
	err := r.promptly(ctx, read)
	if err != nil && ctx.Err() == nil && !errors.Is(err, ErrWrongHistory) { // A caller's deadline says nothing about the bucket.
		r.serveUnread(r.db, floor, err)
	}
	return err
}

// promptly limits requests that a node's queries wait for. After one has timed out, queries no longer wait, and later
// requests get the bucket's own timeout, so that a slow bucket still works.
func (r *reconciler) promptly(ctx context.Context, do func(context.Context) error) error {
	if !r.j.opts.Later || r.slow {
		return do(ctx)
	}
	bounded, cancel := context.WithTimeout(ctx, startWait)
	defer cancel()
	err := do(bounded)
	r.slow = err != nil && bounded.Err() != nil && ctx.Err() == nil
	if r.slow {
		return errors.New(err.Error()) // Callers must not take it for their own deadline.
	}
	return err
}

// describe sets r.facts from r.db and r.view, and reads the facts that only some states need.
func (r *reconciler) describe(ctx context.Context, before logState, floor *Position) (err error) {
	s, v, seen, f := r.db, r.view, cmp.Or(floor, &Position{}), &r.facts
	f.DB = bucketlog.Database{
		At: s.Log, Earlier: before.Log, Changed: !s.same(before), Staged: s.staged.Describe(), Fingerprint: s.fingerprint,
		Store: s.Store, Restored: s.Restored, Empty: s.Store == "" && s.Version == 0, Shared: r.j.Shared(),
		FormatOne: s.schema < db.SchemaOf(LogFormat), Refused: s.refused, LacksSeen: s.lacks(floor),
	}
	f.Log = bucketlog.Log{
		Last: v.Last, Head: v.Head.Describe(), Trimmed: v.Trimmed, Highest: v.Highest, Gap: v.Gap,
		Covers: v.Covers(s.Log), CheckpointAhead: v.CheckpointAfter(s.Log),
	}
	f.Process = bucketlog.Process{
		Address: r.Address, Writer: r.Self, Instance: r.instance(),
		Node: r.MayMove, ReadOnly: r.ReadOnly, Alone: r.Alone, Confirmed: r.Confirmed, AllowMissing: r.AllowMissing, CanWait: r.j.opts.Later && !r.j.host.Known(),
		DirStore: r.Seen.Store, DirRestored: r.Seen.Restored, Seen: seen.Log, SeenStore: seen.Store,
	}
	// A count and a rejected checkpoint describe one state of the database, and silence one end of the log.
	f.Evidence.Files, f.Evidence.CheckpointLacksCommit = nil, false
	f.Evidence.Silent = v.Last > 0 && r.silentAt == v.Last
	f.Evidence.WaitingSince = r.waitingAt
	if v.Last > 0 {
		err = r.j.db.CheckRestore(ctx)
		f.DB.Restoring = errors.Is(err, db.ErrPartlyRestored)
		if err != nil && !f.DB.Restoring {
			return err
		}
	}
	if f.NeedsMove() {
		f.Log.Invited, err = r.objects.Exists(ctx, logstore.InvitationName(s.Log))
		if err != nil {
			return err
		}
	}
	if f.AtNewAddress() {
		f.DB.OtherNodes, err = r.j.host.OtherWriters(ctx, r.Node)
		return err
	}
	return nil
}

// countFiles compares the live files with the bucket. Quarantined files are known to be lost or corrupt in every history.
func (r *reconciler) countFiles(ctx context.Context) error {
	var live []string
	err := r.j.db.Read(ctx, func(t *Tx) (err error) {
		live, err = r.j.host.LiveFiles(ctx, t)
		return err
	})
	unlisted := map[string]bool{}
	for _, name := range live {
		unlisted[name] = true
	}
	files := &bucketlog.Files{Live: len(unlisted)}
	if err == nil && files.Live > 0 {
		err = r.Bucket.List(ctx, "", func(i bucket.Info) error {
			delete(unlisted, i.Name)
			return nil
		})
	}
	if err != nil {
		return err
	}
	// The listing may lack new files. One file that is really missing decides, so the rest are not confirmed.
	for i, name := range slices.Sorted(maps.Keys(unlisted)) {
		found, err := r.objects.Exists(ctx, name)
		if err != nil {
			return err
		}
		if !found {
			files.Missing, files.Example = len(unlisted)-i, name
			break
		}
	}
	r.facts.Evidence.Files = files
	return nil
}

// writeChallenge creates the object of a challenge. A failure of the bucket is evidence, and not an error.
func (r *reconciler) writeChallenge(ctx context.Context, name string) (written bool, err error) {
	r.writeErr = r.promptly(ctx, func(ctx context.Context) error { return r.objects.Touch(ctx, name) })
	if ctx.Err() != nil {
		return false, ctx.Err()
	}
	r.facts.Evidence.Unwritable = r.writeErr != nil
	return r.writeErr == nil, nil
}

// awaitEntry reports whether the log grows within three poll intervals. It returns errAgain if the database changes.
func (r *reconciler) awaitEntry(ctx context.Context) (bool, error) {
	for range challengePolls {
		if err := work.Sleep(ctx, r.Interval/pollsPerInterval); err != nil {
			return false, err
		}
		grown, err := r.objects.Exists(ctx, logstore.EntryName(r.view.Last+1))
		if err == nil {
			err = r.unchanged(ctx)
		}
		if grown || err != nil {
			return grown, err
		}
	}
	return false, nil
}

// challenge finds out whether another database uses the log. An entry from a node of this database is no answer: that
// node stages it here first, which unchanged notices.
func (r *reconciler) challenge(ctx context.Context) error {
	if written, err := r.writeChallenge(ctx, logstore.ChallengeName(r.view.Last+1)); !written {
		return err
	}
	r.Logger.Info("the catalog database was restarted, copied or restored; checking that no other database is using the bucket")
	answered, err := r.awaitEntry(ctx)
	switch {
	case err != nil:
		return err
	case answered:
		r.facts.Evidence.Answers++
		return errAgain
	}
	r.silentAt, r.facts.Evidence.Silent = r.view.Last, true
	return nil
}

// watch returns errAgain if another node changes the database within three poll intervals.
func (r *reconciler) watch(ctx context.Context) error {
	for range challengePolls {
		if err := work.Sleep(ctx, r.Interval/pollsPerInterval); err != nil {
			return err
		}
		if err := r.unchanged(ctx); err != nil {
			return err
		}
	}
	r.facts.Evidence.Silent = true
	return nil
}
