package catalog

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"

	"herringbone/storage/bucket"
	"herringbone/storage/catalog/db"
	"herringbone/storage/series"
)

// This file decides which bucket holds the log. See "Which bucket" in LOG.md.

// ErrWrongBucket means that the catalog has its log in another bucket than the configured one.
var ErrWrongBucket = series.Errorf(ErrWrongHistory, "the catalog belongs to another bucket")

// logPoint identifies an entry among the logs that a store has had.
type logPoint struct {
	Bucket string `json:"bucket"`
	Branch string `json:"branch"`
	Epoch  int64  `json:"epoch"`
	Seq    int64  `json:"seq"`
}

// before orders the entries that were written to one bucket.
func (p logPoint) before(q logPoint) bool {
	return cmp.Or(cmp.Compare(p.Epoch, q.Epoch), cmp.Compare(p.Seq, q.Seq)) < 0
}

func (p LogPosition) point() logPoint { return logPoint{p.Bucket, p.Branch, p.Epoch, p.Seq} }

// settled returns the position without a tentative move.
func (p LogPosition) settled() logPoint {
	if p.Tentative {
		return p.Origin
	}
	return p.point()
}

func (p LogPosition) sameLog(q LogPosition) bool { return p.Branch == q.Branch }

// branchFrom starts a branch that continues the history of each parent. The first one is its origin.
func (p *LogPosition) branchFrom(tentative bool, parents ...LogPosition) {
	p.Branch, p.Origin, p.Tentative, p.Ancestors = newLogID(), parents[0].settled(), tentative, map[string]logPoint{}
	for _, parent := range parents {
		for _, a := range append(slices.Collect(maps.Values(parent.Ancestors)), parent.settled()) {
			if p.Ancestors[a.Bucket].before(a) {
				p.Ancestors[a.Bucket] = a
			}
		}
	}
}

// behind is before for positions that may be in different logs.
func (p LogPosition) behind(q LogPosition) bool {
	if p.Seq == 0 || p.sameLog(q) {
		return p.before(q)
	}
	return !p.includes(q)
}

// includes reports whether the log that ends at p has all changes up to q, a position in another log.
func (p LogPosition) includes(q LogPosition) bool {
	last := q.settled()
	if p.Branch == last.Branch {
		return !p.point().before(last)
	}
	return !p.Ancestors[last.Bucket].before(last)
}

// inOtherBucket reports whether the database cannot continue from the bucket's log, if any, without a move.
func (r *reconciler) inOtherBucket() bool {
	p, v := r.db.Log, r.view
	if p.Seq == 0 || v.head == nil {
		return p.Seq > 0 && v.last == 0
	}
	if p.sameLog(v.head.LogPosition) {
		return p.Seq > v.last && !r.atRecordedAddress() // An outdated copy of the bucket.
	}
	return !v.endsAt(p) && !v.head.includes(p)
}

func (r *reconciler) atRecordedAddress() bool {
	return r.db.Log.Bucket == r.Address || r.db.Log.Instance == r.instance()
}

// forked reports whether the bucket's log may have changes that the database lacks.
func (r *reconciler) forked() bool {
	p, head := r.db.Log, r.view.head
	return head != nil && !p.sameLog(head.LogPosition) && !p.includes(head.LogPosition)
}

// checkMove returns nil if the log may move to the bucket.
func (r *reconciler) checkMove(ctx context.Context) (err error) {
	p, head := r.db.Log, r.view.head
	if r.invited, err = r.objects.exists(ctx, invitationName(p)); r.invited || err != nil {
		return err
	}
	switch {
	case r.forked():
		return r.errForked()
	case head != nil && !head.Tentative && head.Branch != p.Branch && head.Branch != p.Origin.Branch:
		if r.atRecordedAddress() { // The database no longer records where it left that log.
			return r.errForked()
		}
	case r.atRecordedAddress():
		return r.checkNotEmpty(ctx)
	case r.instance() == "":
		if live, found, err := r.countFiles(ctx); err != nil || found == live && (r.MayMove || head == nil && live > 0) {
			return err
		}
	}
	return series.Errorf(ErrWrongBucket, "this catalog keeps its log and files in %s, but the configured bucket is %s: check --config.file and bucket.url. "+
		"To move the store, run \"herringbone migrate-storage\" with the old configuration as --from", p.Bucket, r.Address)
}

func (r *reconciler) errForked() error {
	return series.Errorf(ErrWrongBucket, "this catalog was last used with %s, and the log in %s has other commits: check --config.file and bucket.url. "+
		"To continue from that log instead, replace the database with an empty one (or move catalog.db away) and run \"herringbone catalog rebuild\"", r.db.Log.Bucket, r.Place)
}

// checkNotEmpty keeps a log from starting in a bucket that has none of the live files, such as a volume that is not mounted.
func (r *reconciler) checkNotEmpty(ctx context.Context) error {
	live, found, err := r.countFiles(ctx)
	if err != nil || live == 0 || found > 0 {
		return err
	}
	return series.Errorf(ErrWrongBucket, "%s has none of the catalog's %d files: check --config.file and bucket.url, and that its volume is mounted. "+
		"If the files are lost, run \"herringbone catalog claim --abandon-commits\"", r.Place, live)
}

// countFiles returns the number of live files, and how many of them are in the bucket.
func (r *reconciler) countFiles(ctx context.Context) (live, found int, err error) {
	missing := map[string]bool{}
	err = r.c.db.Read(ctx, func(t *transaction) error {
		return eachFile(ctx, t, func(f *fileRow, err error) error { missing[f.Name] = true; return err }, `WHERE deleted_at = 0`)
	})
	if live = len(missing); err == nil && live > 0 {
		err = r.Bucket.List(ctx, "", func(i bucket.Info) error { delete(missing, i.Name); return nil })
	}
	return live, live - len(missing), err
}

// look reads the database and the bucket for a command. The catalog was opened without LogOptions.
func (r *reconciler) look(ctx context.Context) (err error) {
	if r.view, err = r.objects.view(ctx); err == nil {
		r.db, err = r.state(ctx)
	}
	return err
}

// OtherBucket returns the address of the catalog's bucket, or "" if it has recorded none, or if o is that bucket or a copy of it.
func (c *Catalog) OtherBucket(ctx context.Context, o LogOptions) (string, error) {
	p, err := c.Position(ctx)
	if err != nil || p.Log.Bucket == o.Address {
		return "", err
	}
	v, err := logObjects{o.Bucket}.view(ctx)
	if err != nil || v.head != nil && v.head.sameLog(p.Log) {
		return "", err
	}
	return p.Log.Bucket, nil
}

// CheckDestination returns the refusal that InviteLog would. It changes nothing in the bucket or the database.
func (c *Catalog) CheckDestination(ctx context.Context, o LogOptions) error {
	r := reconciler{bucketLog: newBucketLog(c, o)}
	defer r.close()
	return r.checkDestination(ctx)
}

func (r *reconciler) checkDestination(ctx context.Context) error {
	if err := r.look(ctx); err != nil {
		return err
	}
	if r.inOtherBucket() && r.forked() && r.view.head.Bucket == r.db.Log.Origin.Bucket {
		return r.errForked()
	}
	if head := r.view.head; head != nil && !r.inOtherBucket() && !r.db.Log.includes(head.LogPosition) { // A node would catch up from it.
		return series.Errorf(ErrWrongBucket, "the store was not moved: %s has commits of this store that this catalog lacks (last written by %s). "+
			"If they are from a trial with a copy of the store, use an empty bucket or prefix. If the store already ran there, it needs no migration", r.Place, head.Writer)
	}
	return nil
}

// InviteLog allows the log to move to a bucket that the files were copied to, until the catalog changes again.
func (c *Catalog) InviteLog(ctx context.Context, o LogOptions) error {
	r := reconciler{bucketLog: newBucketLog(c, o)}
	defer r.close()
	if err := r.checkDestination(ctx); err != nil {
		return err
	}
	if err := r.owner().Adopt(ctx); err != nil || r.db.Log.Seq == 0 {
		return err
	}
	return r.objects.touch(ctx, invitationName(r.db.Log))
}

// ClaimLog makes a bucket and its log continue from the database as it is, and fences all other databases. Entries that the
// database lacks are abandoned. The catalog was opened without LogOptions. prepare can commit to it first. It is nil for a
// salvaged catalog, which already owns the bucket.
func (c *Catalog) ClaimLog(ctx context.Context, o LogOptions, prepare func() error) error {
	r := reconciler{bucketLog: newBucketLog(c, o)}
	defer r.close()
	err := r.look(ctx)
	if err == nil && r.db.Log.Seq > 0 && !r.atRecordedAddress() {
		if err = r.checkStore(ctx); err == nil && r.inOtherBucket() {
			err = r.checkMove(ctx)
		}
	}
	if err == nil && prepare != nil {
		if err = r.owner().Adopt(ctx); err == nil {
			err = c.detachLog(ctx)
		}
		if err == nil {
			err = prepare()
		}
	}
	if r.claimed = []LogPosition{r.db.Log}; err != nil || r.db.schema < schemaOf(logFormat) && r.view.last == 0 {
		return err
	}
	if err := c.db.MigrateTo(ctx, schemaOf(logFormat)); err != nil {
		return err
	}
	for err = errAgain; errors.Is(err, errAgain) || errors.Is(err, errSuperseded); {
		if err = r.look(ctx); err != nil {
			return fmt.Errorf("claim the catalog log: %w", err)
		}
		if head := r.view.head; head != nil {
			r.claimed = slices.Insert(r.claimed, 0, head.LogPosition)
		}
		err = r.takeOver(ctx, true)
	}
	return err
}

// detachLog makes the database forget its log position, so that it can be changed without a bucket.
func (c *Catalog) detachLog(ctx context.Context) error {
	return c.db.Write(ctx, db.Direct, func(t *transaction) error { return deleteProperties(ctx, t, logPrefix) })
}
