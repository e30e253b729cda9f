package journal

import (
	"cmp"
	"context"
	"fmt"
	"time"

	"herringbone/storage/bucket/owner"
	"herringbone/storage/catalog/bucketlog"
	"herringbone/storage/catalog/db"
	"herringbone/storage/catalog/logstore"
	"herringbone/storage/series"
)

// This file explains why a process waits or stops, and what the administrator can do.

var (
	// ErrWrongBucket means that the catalog has its log in another bucket than the configured one.
	ErrWrongBucket = series.Errorf(ErrWrongHistory, "the catalog belongs to another bucket")
	// ErrLogBehind means that the bucket has lost commits, and the database cannot replace them.
	ErrLogBehind = series.Errorf(ErrWrongBucket, "the bucket is older than the catalog")
)

const (
	salvageAdvice = `Restore that object, or stop all nodes and run "herringbone catalog rebuild --salvage" ` + emptyFirst + `, which loses the deletes and the changes to tenants, tokens and rules in that object and after it`
	rebuildAdvice = `replace the database with an empty one (or move catalog.db away) and run "herringbone catalog rebuild"`
	emptyFirst    = `(with PostgreSQL, first replace the database with an empty one)`
	lostAdvice    = `To keep this catalog although those files are lost, run "herringbone catalog claim --abandon-commits --allow-missing-files"`
)

// refuse performs Wait and Stop. The error of the latter wraps ErrWrongHistory.
func (r *reconciler) refuse(ctx context.Context, d bucketlog.Decision) error {
	switch {
	case d.State == bucketlog.NewDisk:
		r.waitingAt = cmp.Or(r.waitingAt, r.view.Last)
		if !r.ReadOnly { // If the store uses another database, its answers end the wait.
			if err := r.objects.Touch(ctx, logstore.ChallengeName(r.view.Last+1)); err != nil {
				return err
			}
		}
	case d.Permission == bucketlog.InUse && !r.db.refused:
		// Otherwise a copy that is restarted again and again would take over at the original's next restart.
		err := r.change(ctx, func(t *Tx, _ logState) error {
			return WriteBucketProperty(ctx, t, refusedProperty, r.view.Writer())
		})
		if err != nil {
			return err
		}
	}
	if r.facts.Evidence.Unwritable && (d.State == bucketlog.NewAddress || d.Permission == bucketlog.Unwritable) {
		return fmt.Errorf("write a challenge: %w", r.writeErr)
	}
	if d.Permission != "" {
		return r.explainPermission(d.Permission)
	}
	return r.explainState(d.State)
}

func (r *reconciler) explainState(state bucketlog.Row) error {
	switch state {
	case bucketlog.NewAddress:
		return r.errNewAddress()
	case bucketlog.Restoring:
		return db.ErrPartlyRestored
	case bucketlog.Corrupt:
		return fmt.Errorf("%s is corrupt. %s", logstore.EntryName(r.view.Last), salvageAdvice)
	case bucketlog.NewDisk:
		return fmt.Errorf("the database is empty and this node's data directory is new, so it is waiting for another node of the store (last written by %s) to recover the database. "+
			"If all data directories were lost, stop this node and run \"herringbone catalog rebuild\". A new store needs its own bucket or prefix", r.view.Writer())
	case bucketlog.Foreign:
		return series.Errorf(ErrWrongHistory, "%s belongs to another catalog (last written by %s). Two catalogs would delete each other's files, so use a separate bucket or prefix for this node. "+
			"If the other catalog was lost and this node replaces it, run \"herringbone catalog rebuild\"", r.Place, r.view.Writer())
	case bucketlog.OtherRestore:
		return series.Errorf(ErrWrongHistory, "the store was restored from a backup, and this node's database or data directory does not belong to the same restore as %s: "+
			"check bucket.url and catalog.url, or start this node with an empty data directory", r.Place)
	case bucketlog.Left:
		return series.Errorf(ErrWrongBucket, "the store has moved from %s to %s: check --config.file and bucket.url. "+
			"If these are two addresses of one bucket, run this command with the second. If that bucket is lost, run \"herringbone catalog rebuild --salvage\"", r.Place, r.facts.Process.Seen.Settled().Bucket)
	case bucketlog.Forked:
		return r.errForked()
	case bucketlog.WrongBucket:
		return series.Errorf(ErrWrongBucket, "this catalog keeps its log and files in %s, but the configured bucket is %s: check --config.file and bucket.url. "+
			"If the change is intended, see docs/reference/recovery.md#changed-bucket-address", r.db.Log.Bucket, r.Address)
	case bucketlog.Incomplete:
		return r.errIncomplete()
	case bucketlog.Stale:
		if r.view.Last == 0 || r.facts.NeedsMove() {
			return series.Errorf(ErrWrongHistory, "the catalog is stale, and %s has no log entries to catch up from. %s", r.Place, owner.Remedies)
		}
		return series.Errorf(ErrLogBehind, "the catalog is stale: its database and the log in %s both lack commits that this node has seen, so the bucket was restored to an earlier state. "+
			"To continue from the bucket without them, stop all nodes and run \"herringbone catalog rebuild\" %s", r.Place, emptyFirst)
	default:
		panic("BUG: no explanation for " + state)
	}
}

func (r *reconciler) explainPermission(row bucketlog.Row) error {
	writer := r.view.Writer()
	switch row {
	case bucketlog.QueryOnly:
		return errNeedsWriter
	case bucketlog.OtherKind:
		return series.Errorf(ErrWrongHistory, "the catalog is stale: %s was last used with another kind of catalog database (by %s), so check catalog.url. "+
			"Only if that database is lost, stop all nodes and run \"herringbone catalog rebuild\"", r.Place, writer)
	case bucketlog.Fenced:
		return series.Errorf(ErrWrongHistory, "another copy of this catalog has taken over %s (%s), so this node must stop. To take it back, stop that copy and run \"herringbone catalog rebuild\"", r.Place, writer)
	case bucketlog.InUse:
		return series.Errorf(ErrWrongHistory, "another copy of this catalog is in use: %s was writing to %s when this copy started. A copy of a store needs its own bucket: "+
			"create it with \"herringbone restore\". To replace the other copy, stop its nodes and run \"herringbone catalog rebuild\"", writer, r.Place)
	case bucketlog.OtherWriter:
		keep := `To discard them and keep this catalog, run "herringbone catalog claim --abandon-commits"`
		if r.facts.DB.Empty {
			keep = `This node's own catalog is empty`
		}
		return series.Errorf(ErrWrongHistory, "the log in %s has commits that this catalog lacks, and they were written by %s, not by this node (%s). "+
			"To accept them, for example because this node was renamed, run \"herringbone catalog rebuild\". %s", r.Place, writer, r.Self, keep)
	default:
		panic("BUG: no explanation for " + row)
	}
}

func (r *reconciler) errNewAddress() error {
	const moveAdvice = `To move the store to another bucket, stop all nodes and run "herringbone migrate-storage"`
	if r.facts.Evidence.NodesDenied {
		return series.Errorf(ErrWrongBucket, "the running nodes of this catalog use %s, and do not see what this node writes to %s, so that is another bucket, a copy or a mirror: "+
			"check bucket.url and bucket.endpoint. %s", r.db.Log.Bucket, r.Address, moveAdvice)
	}
	return series.Errorf(ErrWrongBucket, "the running nodes of this catalog last wrote to %s, and have not confirmed that %s is the same bucket. They cannot if their own address is unreachable. "+
		"Check bucket.url and bucket.endpoint. If only the address has changed, stop all nodes and start them with the new one. %s", r.db.Log.Bucket, r.Address, moveAdvice)
}

func (r *reconciler) errForked() error {
	switch {
	case r.db.Log.Seq == 0:
		return series.Errorf(ErrWrongHistory, "the catalog database has commits that the log in %s lacks: either bucket.url is wrong, or the store was rolled back to an earlier release. "+
			"Its last commit was at %s, and the log's checkpoint is from %s. To keep the database and discard the log's other commits, stop all nodes and run "+
			"\"herringbone catalog claim --abandon-commits\". An empty database would lose everything since the rollback",
			r.Place, time.UnixMilli(r.lastCommitAt).UTC().Format(time.RFC3339), time.UnixMilli(r.checkpointAt).UTC().Format(time.RFC3339))
	case r.facts.RestoredToEarlierBranch():
		return series.Errorf(ErrWrongBucket, "the log in %s is older than this catalog, so the bucket was restored to an earlier state, or the configuration is wrong: check --config.file and bucket.url. "+
			"To keep this catalog, which requires all its files, stop all nodes and run \"herringbone catalog claim --abandon-commits\". To continue from the bucket instead, %s", r.Place, rebuildAdvice)
	}
	return series.Errorf(ErrWrongBucket, "this catalog was last used with %s, and the log in %s has other commits: check --config.file and bucket.url. "+
		"To continue from that log instead, %s", r.db.Log.Bucket, r.Place, rebuildAdvice)
}

func (r *reconciler) errDestinationAhead() error {
	return series.Errorf(ErrWrongBucket, "the store was not moved: %s has commits of this store that this catalog lacks (last written by %s). "+
		"If they are from a trial with a copy of the store, use an empty bucket or prefix. If the store already ran there, it needs no migration", r.Place, r.view.Writer())
}

// missingFiles describes the result of countFiles.
func (r *reconciler) missingFiles() string {
	files := r.facts.Evidence.Files
	if files.Missing == files.Live {
		return r.Place + " has none of the catalog's files"
	}
	return fmt.Sprintf("%s lacks %d of the catalog's %d files, such as %s", r.Place, files.Missing, files.Live, files.Example)
}

func (r *reconciler) errNoFiles() error {
	return series.Errorf(ErrWrongBucket, "%s: check --config.file and bucket.url, and that its volume is mounted. %s", r.missingFiles(), lostAdvice)
}

// errIncomplete explains why a database that is ahead of its bucket cannot replace the bucket's state.
func (r *reconciler) errIncomplete() error {
	files := r.facts.Evidence.Files
	switch {
	case r.facts.Rebuilt():
		return r.errIncompleteLog()
	case r.view.Last > 0:
		return series.Errorf(ErrLogBehind, "%s, and its log has lost commits, so it was restored to an earlier state. Nothing was changed. "+
			"To continue from the bucket, stop all nodes and run \"herringbone catalog rebuild\" %s. %s", r.missingFiles(), emptyFirst, lostAdvice)
	case files.Missing == files.Live:
		return r.errNoFiles()
	}
	return series.Errorf(ErrLogBehind, "%s, and has no catalog log. Nothing was changed. "+
		"To continue from the files that it has, stop all nodes and run \"herringbone catalog rebuild --salvage\" %s. %s", r.missingFiles(), emptyFirst, lostAdvice)
}

// errIncompleteLog explains why "catalog rebuild" does not continue from the log. It must not suggest a claim,
// which would keep a catalog that does not list the files with the only copy of the missing samples.
func (r *reconciler) errIncompleteLog() error {
	return series.Errorf(ErrLogBehind, "%s, although its own log lists them, so it may have been restored from an incomplete copy. Do not start a node, which could delete the only other copy of their samples. "+
		"Put the missing files back and repeat this command, or run \"herringbone catalog rebuild --salvage --allow-missing-files\" %s to continue from the files that it has",
		r.missingFiles(), emptyFirst)
}

// errIncompleteClaim explains why ClaimLog does not abandon commits.
func (r *reconciler) errIncompleteClaim() error {
	return series.Errorf(ErrWrongBucket, "%s, so no commits were abandoned. If the catalog is older than collection.grace, compaction has replaced those files with ones that it would delete. "+
		"To continue from the bucket, run \"herringbone catalog rebuild\". To return to an earlier state, restore a backup. %s", r.missingFiles(), lostAdvice)
}
