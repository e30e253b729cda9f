package journal

import (
	"cmp"
	"context"
	"crypto/rand"
	"encoding/base64"
	"encoding/json"
	"errors"
	"fmt"
	"log/slog"
	"reflect"
	"strings"
	"sync"
	"sync/atomic"
	"syscall"
	"time"

	"herringbone/internal/work"
	"herringbone/storage/bucket"
	"herringbone/storage/catalog/bucketlog"
	"herringbone/storage/catalog/db"
	"herringbone/storage/catalog/logstore"
	"herringbone/storage/series"
)

// This file holds what a process and its database know about the log. LOG.md specifies the protocol.

// LogFormat is the format version at which a store starts its log.
const LogFormat series.StoreFormat = 2

// Names of rows in the bucket table.
const (
	LogPrefix        = "log/"
	PositionProperty = LogPrefix + "position"
	stagedProperty   = LogPrefix + "staged"
	refusedProperty  = LogPrefix + "refused"
	markPrefix       = LogPrefix + "mark/"
	isMark           = `name LIKE '` + markPrefix + `%'`

	addressCheckPrefix = LogPrefix + "address-check/"
)

// LogOptions connect a catalog to the log in its bucket.
type LogOptions struct {
	Bucket bucket.Bucket // It must not cache reads.
	Place  string        // Of the bucket, for error messages.
	Self   string        // The host name and data directory. Entries record it as their writer.
	Node   string        // The name of this node in a shared database.
	// Address is how the log records the bucket. It does not change when a data directory with local files is moved.
	Address string
	// MayMove lets the log move to this bucket if no file is left behind. Nodes set it, and commands do not.
	MayMove bool
	// Alone means that no other process can use the bucket.
	Alone bool
	// ReadOnly means that this process does not write to the bucket. Other nodes finish its changes.
	ReadOnly bool
	// Seen is the position that the data directory has recorded, if any.
	Seen Position
	// MayCreate, if set, is asked before an empty database and a bucket without a log become a new store. An error that wraps
	// ErrWrongHistory stops the process, and any other makes it wait.
	MayCreate func(context.Context) error
	// Confirmed means that an administrator has asked for a recovery, so the data directory need not belong to the store.
	Confirmed bool
	// AllowMissing lets ClaimLog keep a catalog whose files are not all in the bucket.
	AllowMissing bool
	// Interval is the time between polls, which must be the same on all nodes. 0 means 2 seconds.
	Interval time.Duration
	Logger   *slog.Logger // nil discards messages.
}

// LogPosition identifies the last entry that a database has applied.
type LogPosition = bucketlog.Position

func newLogID() string { return strings.ToLower(rand.Text()[:16]) }

func writeLogPosition(ctx context.Context, t *Tx, p LogPosition) error {
	text, err := json.Marshal(p)
	if err != nil {
		return err
	}
	return WriteBucketProperty(ctx, t, PositionProperty, string(text))
}

// lacks reports whether a database at p is missing log entries that were seen at floor, which may be nil.
func (p Position) lacks(floor *Position) bool {
	if floor == nil || floor.Log.Seq == 0 {
		return false
	}
	sameHistory := p.Store == floor.Store && p.Epoch <= floor.Epoch // A later epoch has replaced what was seen.
	return p.Store == "" || sameHistory && p.Log.Behind(floor.Log)
}

// bucketLog is one process's connection to the log. A catalog without LogOptions has none.
type bucketLog struct {
	LogOptions
	j       *Journal
	objects logstore.Store

	joined      atomic.Pointer[LogPosition] // The instance and the database that were last found to be current.
	conditional atomic.Bool                 // The bucket is known to reject overwrites.
	probed      atomic.Bool
	failing     atomic.Bool // The last attempt to use the log failed.

	sighted      atomic.Pointer[sighting]            // The entry that this process has last found in its bucket.
	provisional  atomic.Pointer[provisional]         // Set while queries use a database that this process has not joined.
	outdated     atomic.Int64                        // Not 0 if the database was found to be behind since the last refresh.
	checkpointed atomic.Pointer[logstore.Checkpoint] // A checkpoint that maintainLog has found to be recent.

	reconciling chan struct{} // Full during reconcile. It guards the next two fields.
	waitingAt   int64         // See bucketlog.Evidence.WaitingSince.
	slow        bool          // See promptly.
	retries     work.Repeated // See pause.

	ctx     context.Context // Ends when the catalog is closed.
	stop    context.CancelFunc
	workers sync.WaitGroup

	mu       sync.Mutex
	waiting  []*logRequest
	draining bool
	// undecided is an entry whose upload may still succeed. Only drain uses it.
	undecided *logstore.Entry
}

func newBucketLog(j *Journal, o LogOptions) *bucketLog {
	o.Interval, o.Logger = cmp.Or(o.Interval, 2*time.Second), cmp.Or(o.Logger, slog.New(slog.DiscardHandler))
	l := &bucketLog{LogOptions: o, j: j, objects: logstore.New(o.Bucket), reconciling: make(chan struct{}, 1)}
	l.ctx, l.stop = context.WithCancel(context.Background())
	l.conditional.Store(o.Alone)
	if o.Alone && !j.Shared() { // A copy has its own files. A takeover after each reboot would fail on a full disk.
		j.db.Fingerprint = `'local'`
	}
	j.db.floor.Store(&o.Seen)
	return l
}

func (l *bucketLog) close() {
	l.mu.Lock()
	l.stop()
	l.mu.Unlock()
	l.workers.Wait()
}

// instance returns the instance that this process belongs to, or "" if it has never found its database current.
func (l *bucketLog) instance() string {
	if p := l.joined.Load(); p != nil {
		return p.Instance
	}
	return ""
}

// observe records that the log has reached a position.
func (l *bucketLog) observe(p Position) {
	for floor := &l.j.db.floor; p.Log.Seq > 0; {
		old := floor.Load()
		if p.lacks(old) {
			return
		}
		if floor.CompareAndSwap(old, &p) {
			return
		}
	}
}

// ErrBehind means that the database must be reconciled with the log. It is not an overload, which transactions would retry.
var ErrBehind = errors.New("the database is behind the catalog log")

// admit returns ErrBehind if a database is known to be behind. floor was read before the transaction started.
func (l *bucketLog) admit(p Position, floor *Position) error {
	if l == nil {
		return nil
	}
	recovering := p.Log.Seq > 0 && p.Log.Fingerprint == "" && !l.foundAtEnd(p.Log)
	if recovering || p.lacks(floor) {
		return ErrBehind
	}
	if l.instance() != "" {
		l.observe(p)
	}
	return nil
}

// pause is called before a loop repeats an attempt that normally succeeds at once, so that it neither spins nor goes unnoticed.
func (l *bucketLog) pause(ctx context.Context, repetition int, cause error) error {
	l.j.opts.Metrics.Retries.Inc()
	if times, say := l.retries.Again(time.Now()); say {
		l.Logger.Warn("the catalog log and its database keep changing or disagreeing; will retry", "err", cause, "times", times)
	}
	return work.Sleep(ctx, l.Interval/pollsPerInterval*time.Duration(min(repetition, pollsPerInterval)))
}

// LogUnavailable reports any failure of the log as an outage. It hides the class of the cause, because a caller that sees
// series.ErrInvalid or ErrUnchanged deletes the files of its commit.
func LogUnavailable(cause error) error {
	err := series.Errorf(series.ErrOverload, "%w", outageError(cause.Error()))
	for _, kept := range []error{context.Canceled, context.DeadlineExceeded, syscall.ENOSPC, syscall.EDQUOT, syscall.EMFILE, syscall.ENFILE, syscall.ENOMEM} {
		if errors.Is(cause, kept) {
			return series.Errorf(errors.Join(err, kept), "%s", err.Error())
		}
	}
	return err
}

type outageError string

func (e outageError) Error() string { return string(e) }
func (outageError) Unwrap() error   { return db.ErrUnavailable }

// caughtUp calls attempt, and calls it again after catching up if the database was behind.
func (j *Journal) caughtUp(ctx context.Context, attempt func() error) error {
	err := attempt()
	mayReconcile := j.log != nil && j.host.Known() && ctx.Value(reconcilingKey{}) == nil
	if mayReconcile && errors.Is(err, ErrBehind) {
		err = j.log.reconcile(ctx)
		if err == nil {
			err = attempt()
		}
	}
	if errors.Is(err, ErrBehind) {
		return LogUnavailable(err)
	}
	return err
}

// Read is Database.Read for logged rows. It does not read a database that is known to be behind.
func (j *Journal) Read(ctx context.Context, fn func(*Tx) error) error {
	return j.caughtUp(ctx, func() error {
		return j.db.Read(ctx, func(t *Tx) error {
			if j.log != nil {
				if _, err := j.admitted(ctx, t); err != nil {
					return err
				}
			}
			return fn(t)
		})
	})
}

// admitted returns the position of the database, or ErrBehind.
func (j *Journal) admitted(ctx context.Context, t *Tx) (Position, error) {
	p, err := readHistoryPosition(ctx, t)
	if err != nil {
		return p, t.behindIfEmpty(err)
	}
	return p, j.log.admit(p, t.floor)
}

// behindIfEmpty returns ErrBehind if err means that the database of a store with a log was replaced with an empty one.
func (t *Tx) behindIfEmpty(err error) error {
	if db.IsMissingTable(err) && (Position{}).lacks(t.floor) {
		return ErrBehind
	}
	return err
}

// lockPosition makes other writers wait, and returns the position.
func lockPosition(ctx context.Context, t *Tx) (Position, error) {
	if _, err := LockState(t); err != nil {
		return Position{}, t.behindIfEmpty(err)
	}
	return readHistoryPosition(ctx, t)
}

// logState is what a database says about the log.
type logState struct {
	Position
	staged      *logstore.Entry
	marks       bool
	refused     bool // Another database has answered its challenge.
	asked       bool // An address check is waiting for an answer.
	schema      int64
	fingerprint string // The actual one.
}

// owned reports whether the database is the one that made the last entry that it has.
func (s logState) owned() bool { return s.Log.Seq > 0 && s.Log.Fingerprint == s.fingerprint }

func (s logState) hasStaged(id string) bool { return s.staged != nil && s.staged.ID == id }

func (s logState) same(other logState) bool {
	sameStaged := other.staged == nil
	if s.staged != nil {
		sameStaged = other.hasStaged(s.staged.ID)
	}
	return sameStaged && s.Store == other.Store && reflect.DeepEqual(s.Log, other.Log)
}

// isMember reports whether a database belongs to the instance of this process, and has every entry that was seen at floor.
func (l *bucketLog) isMember(s logState, floor *Position) bool {
	return s.owned() && !s.lacks(floor) && s.Log.Instance == l.instance()
}

func readLogState(ctx context.Context, t *Tx, position func(context.Context, *Tx) (Position, error)) (s logState, err error) {
	s.Position, err = position(ctx, t)
	if err != nil {
		return s, err
	}
	var staged string
	err = t.QueryRow(ctx, `SELECT coalesce((SELECT value FROM bucket WHERE name = ?), ''), EXISTS (SELECT 1 FROM bucket WHERE `+isMark+`),
		EXISTS (SELECT 1 FROM bucket WHERE name = ?), EXISTS (SELECT 1 FROM bucket WHERE `+isOpenAddressCheck+`),
		(SELECT max(version_id) FROM goose_db_version), `+t.Fingerprint(),
		stagedProperty, refusedProperty).Scan(&staged, &s.marks, &s.refused, &s.asked, &s.schema, &s.fingerprint)
	if err != nil || staged == "" {
		return s, err
	}
	encoded, err := base64.StdEncoding.DecodeString(staged)
	if err == nil {
		s.staged, err = logstore.DecodeEntry(encoded)
	}
	if err != nil {
		return s, series.Errorf(series.ErrCorrupt, "catalog is corrupt: bucket property %s: %w", stagedProperty, err)
	}
	return s, nil
}

func (l *bucketLog) state(ctx context.Context) (s logState, err error) {
	read := func(t *Tx) (err error) {
		s, err = readLogState(ctx, t, readHistoryPosition)
		return err
	}
	err = l.j.db.Read(ctx, read)
	emptied := db.IsMissingTable(err) && (Position{}).lacks(l.j.db.floor.Load())
	if emptied {
		err = l.j.db.MigrateTo(ctx, db.SchemaOf(LogFormat))
		if err == nil {
			err = l.j.db.Read(ctx, read)
		}
	}
	if err == nil && s.Log.Seq > 0 && s.schema < db.SchemaOf(LogFormat) { // A dump was restored into tables that a node had created.
		err = db.ErrPartlyRestored
	} else if errors.Is(err, series.ErrCorrupt) {
		err = cmp.Or(l.j.db.CheckRestore(ctx), err)
	}
	if err != nil {
		return s, fmt.Errorf("read the database's log position: %w", err)
	}
	return s, nil
}
