package journal

import (
	"context"
	"errors"
	"fmt"
	"slices"

	"herringbone/storage/catalog/bucketlog"
	"herringbone/storage/catalog/db"
	"herringbone/storage/catalog/logstore"
)

// This file holds what "migrate-storage" and "catalog claim" do to the log. See "Reconciling" in LOG.md.

// look reads the database and the bucket for a command. The catalog was opened without LogOptions.
func (r *reconciler) look(ctx context.Context) (err error) {
	r.view, err = r.objects.View(ctx)
	if err != nil {
		return err
	}
	r.db, err = r.state(ctx)
	if err != nil {
		return err
	}
	return r.describe(ctx, r.db, nil)
}

// OtherBucket returns the address of the catalog's bucket, or "" if it has recorded none, or if o is that bucket or a copy of it.
func (j *Journal) OtherBucket(ctx context.Context, o LogOptions) (string, error) {
	p, err := j.Position(ctx)
	if err != nil || p.Log.Bucket == o.Address {
		return "", err
	}
	v, err := logstore.New(o.Bucket).View(ctx)
	if err != nil || v.Head != nil && v.Head.SameBranch(p.Log) {
		return "", err
	}
	return p.Log.Bucket, nil
}

// CheckDestination returns the refusal that InviteLog would. It changes nothing in the bucket or the database.
func (j *Journal) CheckDestination(ctx context.Context, o LogOptions) error {
	r := reconciler{bucketLog: newBucketLog(j, o)}
	defer r.close()
	return r.checkDestination(ctx)
}

func (r *reconciler) checkDestination(ctx context.Context) error {
	if err := r.look(ctx); err != nil {
		return err
	}
	d := bucketlog.DecideMigration(r.facts)
	switch {
	case d.Action == bucketlog.Invite:
		return nil
	case d.State == bucketlog.Behind:
		return r.errDestinationAhead()
	}
	return r.explainState(d.State)
}

// InviteLog allows the log to move to a bucket that the files were copied to, until the catalog changes again.
func (j *Journal) InviteLog(ctx context.Context, o LogOptions) error {
	r := reconciler{bucketLog: newBucketLog(j, o)}
	defer r.close()
	if err := r.checkDestination(ctx); err != nil {
		return err
	}
	if err := r.j.host.Owner(r.LogOptions).Adopt(ctx); err != nil || r.db.Log.Seq == 0 {
		return err
	}
	return r.objects.Touch(ctx, logstore.InvitationName(r.db.Log))
}

// ClaimLog makes a bucket and its log continue from the database as it is, and fences all other databases. Entries that the
// database lacks are abandoned. The catalog was opened without LogOptions. prepare can commit to it first. It is nil for a
// salvaged catalog, which already owns the bucket.
func (j *Journal) ClaimLog(ctx context.Context, o LogOptions, prepare func() error) error {
	r := reconciler{bucketLog: newBucketLog(j, o)}
	defer r.close()
	r.AllowMissing = r.AllowMissing || prepare == nil // Salvage reports missing files itself.
	if err := r.checkClaim(ctx); err != nil {
		return err
	}
	r.claimed = []LogPosition{r.db.Log}
	if prepare != nil {
		if err := r.j.host.Owner(r.LogOptions).Adopt(ctx); err != nil {
			return err
		}
		if err := j.detachLog(ctx); err != nil {
			return err
		}
		if err := prepare(); err != nil {
			return err
		}
	}
	if r.facts.DB.FormatOne && r.view.Last == 0 {
		return nil
	}
	if err := j.db.MigrateTo(ctx, db.SchemaOf(LogFormat)); err != nil {
		return err
	}
	for repetition := 1; ; repetition++ {
		if err := r.look(ctx); err != nil {
			return fmt.Errorf("claim the catalog log: %w", err)
		}
		if head := r.view.Head; head != nil {
			r.claimed = slices.Insert(r.claimed, 0, head.LogPosition)
		}
		err := r.takeOver(ctx, true)
		if !errors.Is(err, errAgain) && !errors.Is(err, ErrSuperseded) {
			return err
		}
		if err := r.pause(ctx, repetition, err); err != nil {
			return err
		}
	}
}

// checkClaim returns an error if bucketlog.DecideClaim refuses. It changes nothing.
func (r *reconciler) checkClaim(ctx context.Context) error {
	if err := r.look(ctx); err != nil {
		return err
	}
	d := bucketlog.DecideClaim(r.facts)
	if d.Action == bucketlog.CountFiles {
		if err := r.countFiles(ctx); err != nil {
			return err
		}
		d = bucketlog.DecideClaim(r.facts)
	}
	switch {
	case d.Action == bucketlog.StartEpoch:
		return nil
	case d.State == bucketlog.Incomplete && r.Confirmed:
		return r.errIncompleteLog()
	case d.State == bucketlog.Incomplete:
		return r.errIncompleteClaim()
	}
	return r.explainState(d.State)
}

// detachLog makes the database forget its log position, so that it can be changed without a bucket.
func (j *Journal) detachLog(ctx context.Context) error {
	return j.db.Write(ctx, db.Direct, func(t *Tx) error { return DeleteProperties(ctx, t, LogPrefix) })
}
