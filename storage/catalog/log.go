package catalog

import (
	"context"
	"io"

	"herringbone/storage/bucket"
	"herringbone/storage/catalog/journal"
	"herringbone/storage/series"
)

// This file has the part of the journal that other packages use. The journal's methods have the full descriptions. Catalog embeds
// only journalAPI, because the whole journal would hand raw transactions to every service.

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

// journalAPI has the methods of the journal that Catalog exports unchanged.
type journalAPI interface {
	// Format returns the store's format version as of Open, RefreshFormat or RaiseFormat.
	Format() series.StoreFormat
	// RefreshFormat reads the format version, which another node may have raised.
	RefreshFormat(ctx context.Context) error
	// RaiseFormat raises the format version, unless it is already that high.
	RaiseFormat(ctx context.Context, to series.StoreFormat) error
	// Position reads the current position from the database.
	Position(ctx context.Context) (p Position, err error)
	// OwnCommits returns the value for Options.Commits at the node's next start.
	OwnCommits() OwnCommits
	// Lacks reports whether the catalog has lost one of a node's commits, or is marked as stale.
	Lacks(ctx context.Context, own OwnCommits) (lacks bool, err error)
	// Away is the last error if the database did not answer when it was last asked, else nil.
	Away() error
	// Unavailable reports whether the database is away, or responds but rejects writes.
	Unavailable() bool
	// Logged reports whether this process has found that the store has a log.
	Logged() bool
	// LogPosition returns the latest position that the log is known to have reached.
	LogPosition() LogPosition
	// Provisional reports whether the catalog can only be read, until the bucket is available.
	Provisional() bool
	// LogUnread returns an error while the catalog is provisional and has not been compared with its log.
	LogUnread() error
	// AnswersAddressChecks reports whether starting nodes should ask this one about their bucket.
	AnswersAddressChecks() bool
	// ConfirmLog returns when the database has every entry of the log, and reports whether there is one.
	ConfirmLog(ctx context.Context) (logged bool, err error)
	// SyncLog is ConfirmLog, but also finishes an entry that was being committed, and updates the snapshot.
	SyncLog(ctx context.Context) (logged bool, err error)
	// CatchUp must precede planning a change from the catalog's contents.
	CatchUp(ctx context.Context) error
	// AwaitLogged returns nil once the log has every change to tokens and tenants that was made before the call.
	AwaitLogged(ctx context.Context) error
	// MaintainLog writes a checkpoint if one is due, and then trims the log.
	MaintainLog(ctx context.Context) error
	// Checkpoint is MaintainLog, but writes a checkpoint even if none is due.
	Checkpoint(ctx context.Context) error
	// CheckLog returns an error if the log in a bucket has entries that the database lacks.
	CheckLog(ctx context.Context, b bucket.Bucket) error
	// OtherBucket returns the address of the catalog's bucket, or "" if it has recorded none, or if o is that bucket or a copy of it.
	OtherBucket(ctx context.Context, o LogOptions) (string, error)
	// CheckDestination returns the refusal that InviteLog would.
	CheckDestination(ctx context.Context, o LogOptions) error
	// InviteLog allows the log to move to a bucket that the files were copied to, until the catalog changes again.
	InviteLog(ctx context.Context, o LogOptions) error
	// ClaimLog makes a bucket and its log continue from the database as it is, and fences all other databases.
	ClaimLog(ctx context.Context, o LogOptions, prepare func() error) error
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
