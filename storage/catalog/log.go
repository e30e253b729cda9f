package catalog

import (
	"context"
	"io"

	"herringbone/storage/bucket"
	"herringbone/storage/catalog/journal"
	"herringbone/storage/series"
)

// This file has the part of the journal that other packages use. The journal's methods have the full descriptions. Catalog does
// not embed it, because that would hand raw transactions to every service.

// See package journal for these types.
type (
	ExportedFile = journal.ExportedFile
	Imported     = journal.Imported
	LogOptions   = journal.LogOptions
	LogPosition  = journal.LogPosition
	NoProofError = journal.NoProofError
	OwnCommit    = journal.OwnCommit
	OwnCommits   = journal.OwnCommits
	Position     = journal.Position
)

// Exported is what Export wrote of files and logs, without a database of it.
type Exported journal.Exported

// Names of bucket properties and leases that the journal also uses.
const (
	BackupProperties = journal.BackupProperties
	RestoredProperty = journal.RestoredProperty
	SlotPrefix       = journal.SlotPrefix
	NodeLeasePrefix  = journal.NodeLeasePrefix
)

var (
	// ErrWrongHistory means that a catalog is not the continuation of the one that a node has been using.
	ErrWrongHistory = journal.ErrWrongHistory
	// ErrWrongBucket means that the catalog has its log in another bucket than the configured one.
	ErrWrongBucket = journal.ErrWrongBucket
	// ErrLogBehind means that the bucket has lost commits, and the database cannot replace them.
	ErrLogBehind = journal.ErrLogBehind
)

// FailFast returns a context in which reads do not wait for a database that is known to be away.
func FailFast(ctx context.Context) context.Context { return journal.FailFast(ctx) }

// HasLog reports whether a bucket has a catalog log.
func HasLog(ctx context.Context, b bucket.Bucket) (bool, error) { return journal.HasLog(ctx, b) }

// ImportWithLog is Import for a snapshot from the bucket b, and also applies the log entries that continue it.
func ImportWithLog(ctx context.Context, r io.Reader, path string, b bucket.Bucket) (Imported, error) {
	return journal.ImportWithLog(ctx, r, path, b)
}

// ReadExported reads what Export wrote. Damage wraps series.ErrCorrupt.
func ReadExported(r io.Reader) (Exported, error) {
	e, err := journal.ReadExported(r)
	return Exported(e), err
}

// Format returns the store's format version as of Open, RefreshFormat or RaiseFormat.
func (c *Catalog) Format() series.StoreFormat { return c.journal.Format() }

// RefreshFormat reads the format version, which another node may have raised.
func (c *Catalog) RefreshFormat(ctx context.Context) error { return c.journal.RefreshFormat(ctx) }

// RaiseFormat raises the format version, unless it is already that high.
func (c *Catalog) RaiseFormat(ctx context.Context, to series.StoreFormat) error {
	return c.journal.RaiseFormat(ctx, to)
}

// Position reads the current position from the database.
func (c *Catalog) Position(ctx context.Context) (p Position, err error) {
	return c.journal.Position(ctx)
}

// OwnCommits returns the value for Options.Commits at the node's next start.
func (c *Catalog) OwnCommits() OwnCommits { return c.journal.OwnCommits() }

// Lacks reports whether the catalog has lost one of a node's commits, or is marked as stale.
func (c *Catalog) Lacks(ctx context.Context, own OwnCommits) (lacks bool, err error) {
	return c.journal.Lacks(ctx, own)
}

// Away is the last error if the database did not answer when it was last asked, else nil.
func (c *Catalog) Away() error { return c.journal.Away() }

// Unavailable reports whether the database is away, or responds but rejects writes.
func (c *Catalog) Unavailable() bool { return c.journal.Unavailable() }

// Logged reports whether this process has found that the store has a log.
func (c *Catalog) Logged() bool { return c.journal.Logged() }

// LogPosition returns the latest position that the log is known to have reached.
func (c *Catalog) LogPosition() LogPosition { return c.journal.LogPosition() }

// Provisional reports whether the catalog can only be read, until the bucket is available.
func (c *Catalog) Provisional() bool { return c.journal.Provisional() }

// LogUnread returns an error while the catalog is provisional and has not been compared with its log.
func (c *Catalog) LogUnread() error { return c.journal.LogUnread() }

// AnswersAddressChecks reports whether starting nodes should ask this one about their bucket.
func (c *Catalog) AnswersAddressChecks() bool { return c.journal.AnswersAddressChecks() }

// ConfirmLog returns when the database has every entry of the log, and reports whether there is one.
func (c *Catalog) ConfirmLog(ctx context.Context) (logged bool, err error) {
	return c.journal.ConfirmLog(ctx)
}

// SyncLog is ConfirmLog, but also finishes an entry that was being committed, and updates the snapshot.
func (c *Catalog) SyncLog(ctx context.Context) (logged bool, err error) {
	return c.journal.SyncLog(ctx)
}

// CatchUp must precede planning a change from the catalog's contents.
func (c *Catalog) CatchUp(ctx context.Context) error { return c.journal.CatchUp(ctx) }

// AwaitLogged returns nil once the log has every change to tokens and tenants that was made before the call.
func (c *Catalog) AwaitLogged(ctx context.Context) error { return c.journal.AwaitLogged(ctx) }

// MaintainLog writes a checkpoint if one is due, and then trims the log.
func (c *Catalog) MaintainLog(ctx context.Context) error { return c.journal.MaintainLog(ctx) }

// Checkpoint is MaintainLog, but writes a checkpoint even if none is due.
func (c *Catalog) Checkpoint(ctx context.Context) error { return c.journal.Checkpoint(ctx) }

// CheckLog returns an error if the log in a bucket has entries that the database lacks.
func (c *Catalog) CheckLog(ctx context.Context, b bucket.Bucket) error {
	return c.journal.CheckLog(ctx, b)
}

// OtherBucket returns the address of the catalog's bucket, or "" if it has recorded none, or if o is that bucket or a copy of it.
func (c *Catalog) OtherBucket(ctx context.Context, o LogOptions) (string, error) {
	return c.journal.OtherBucket(ctx, o)
}

// CheckDestination returns the refusal that InviteLog would.
func (c *Catalog) CheckDestination(ctx context.Context, o LogOptions) error {
	return c.journal.CheckDestination(ctx, o)
}

// InviteLog allows the log to move to a bucket that the files were copied to, until the catalog changes again.
func (c *Catalog) InviteLog(ctx context.Context, o LogOptions) error {
	return c.journal.InviteLog(ctx, o)
}

// ClaimLog makes a bucket and its log continue from the database as it is, and fences all other databases.
func (c *Catalog) ClaimLog(ctx context.Context, o LogOptions, prepare func() error) error {
	return c.journal.ClaimLog(ctx, o, prepare)
}

// RunLog is Await, and then polls the log until ctx ends, and maintains it while leads returns true. It returns an error that
// wraps ErrWrongHistory if the node must stop.
func (c *Catalog) RunLog(ctx context.Context, leads func() bool) error {
	if err := c.Await(ctx); err != nil {
		return err
	}
	return c.journal.RunLog(ctx, leads)
}

// AwaitLog is Await for work that changes the store. It also waits while the catalog is provisional.
func (c *Catalog) AwaitLog(ctx context.Context) error {
	if err := c.Await(ctx); err != nil {
		return err
	}
	return c.journal.AwaitLog(ctx)
}
