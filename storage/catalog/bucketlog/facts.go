package bucketlog

// Facts are everything that a decision depends on.
type Facts struct {
	DB       Database
	Log      Log
	Process  Process
	Evidence Evidence
}

// Entry describes an entry of the log.
type Entry struct {
	Position
	StartsEpoch bool
	Store       string
	Restored    int64  // Identifies the last restore from a backup.
	Shared      bool   // It was written with PostgreSQL.
	Writer      string // The host name and data directory of the process that wrote it.
}

// Database is what the database says. It is read before and after the bucket, because other nodes keep committing.
type Database struct {
	At          Position // At the second read.
	Earlier     Position // At the first read.
	Changed     bool     // The position, the store or the staged entry differs between the reads.
	Staged      *Entry
	Fingerprint string // The actual one.
	Store       string // Empty until it has claimed a bucket.
	Restored    int64
	Empty       bool // It has neither a store nor a commit.
	Shared      bool // It is PostgreSQL.
	FormatOne   bool // Its format version does not allow a log.
	Restoring   bool // A dump is being restored into it.
	Refused     bool // Another database has answered its challenge in an earlier run.
	LacksSeen   bool // It lacks entries that this process or its data directory has seen.
	OtherNodes  bool // Nodes that can answer an address check hold leases in it. It is read only if Facts.AtNewAddress.
}

// Log is what the bucket says.
type Log struct {
	Last    int64  // The number of the last entry, confirmed with HEAD. It is 0 if there is no log.
	Head    *Entry // That entry. If it is corrupt, Head is an earlier one, or nil.
	Trimmed int64  // Lower entries are void.
	Highest int64  // The highest number in the name of a checkpoint or trim mark.
	Gap     bool   // An entry between the last checkpoint and the last entry is missing.

	Covers          bool // It has a checkpoint of the database's epoch, and has not trimmed the database's entry.
	CheckpointAhead bool // A checkpoint of the database's epoch is later than the database.
	Invited         bool // migrate-storage has invited the database's position. It is read only if Facts.NeedsMove.
}

// Process describes the node or command that reconciles.
type Process struct {
	Address  string // Of its bucket.
	Writer   string // See Entry.Writer.
	Instance string // The instance that it has joined. It is empty while the process is starting.

	Node         bool // It is not a command.
	ReadOnly     bool // It does not write to the bucket.
	Alone        bool // Its bucket is in its own data directory.
	Confirmed    bool // An administrator has asked for a recovery.
	AllowMissing bool // An administrator has accepted missing files. Only DecideClaim uses it.
	CanWait      bool // It can wait for another node to recover the database.

	// DirStore and DirRestored are what its data directory had recorded at startup.
	DirStore    string
	DirRestored int64
	// Seen is the latest position that it knows the log of SeenStore to have reached.
	Seen      Position
	SeenStore string
}

// Evidence holds the facts that are expensive, or take time. An action gathers each of them when a decision needs it.
type Evidence struct {
	Files *Files // Set by CountFiles.

	// Set by Challenge and Watch.
	Silent     bool // For three poll intervals, nothing has answered, and the database has not changed.
	Answers    int  // How many challenges another database has answered.
	Unwritable bool // The bucket has failed to store the challenge.

	// Set by ChallengeNodes.
	NodesAnswered bool // A running node has found the challenge in its own bucket.
	NodesDenied   bool // It has looked, and has not found it.
	NodeRounds    int  // How often they have been asked.

	// Set by LoadCheckpoint and Replay.
	Reloaded              bool // A checkpoint has replaced a tentative branch.
	CheckpointLacksCommit bool // A checkpoint was not loaded, because it lacks the database's last commit.

	// WaitingSince is the end of the log when the process first found NewDisk, or 0.
	WaitingSince int64
}

// Files compares the database's live files, apart from quarantined ones, with the bucket.
type Files struct {
	Live    int
	Missing int
	Example string // The name of a missing file.
}

func (l Log) intact() bool { return l.Head != nil && l.Head.Seq == l.Last }

// endsAt reports whether p is the end of the log. A corrupt last entry can only be compared by its number.
func (l Log) endsAt(p Position) bool {
	return p.Seq == l.Last && (!l.intact() || l.Head.ID == p.ID)
}

func (f Facts) starting() bool { return f.Process.Instance == "" }

// logged reports whether the database has applied any entry.
func (f Facts) logged() bool { return f.DB.At.Seq > 0 }

// owned reports whether the database is the one that made the last entry that it has.
func (f Facts) owned() bool { return f.logged() && f.DB.At.Fingerprint == f.DB.Fingerprint }

// recovering reports whether the database has applied entries that it did not stage, and has not taken over since.
func (f Facts) recovering() bool { return f.logged() && f.DB.At.Fingerprint == "" }

func (f Facts) atRecordedAddress() bool { return f.DB.At.Bucket == f.Process.Address }

// hasLastEntry reports whether the database and the log end with the same, intact entry.
func (f Facts) hasLastEntry() bool {
	return f.Log.intact() && f.Log.endsAt(f.DB.At) && !f.Log.CheckpointAhead && !f.DB.LacksSeen
}

// otherBranch reports whether the log and the database end in different branches.
func (f Facts) otherBranch() bool {
	return f.logged() && f.Log.Head != nil && !f.DB.At.SameBranch(f.Log.Head.Position)
}

// AtNewAddress reports whether a starting process would write to another address than the last writer of its database.
func (f Facts) AtNewAddress() bool {
	mayJoinOthers := f.starting() && f.DB.Shared && !f.Process.ReadOnly
	return mayJoinOthers && f.logged() && !f.atRecordedAddress()
}

// unprovenAddress reports whether the running nodes may be using another bucket than this process. A copy of a bucket has
// the same contents as a second endpoint of it, and a live mirror keeps them, so only an object that this process writes can
// tell them apart.
func (f Facts) unprovenAddress() bool {
	otherStore := f.Log.Head != nil && f.Log.Head.Store != f.DB.Store // Foreign stops it without a write.
	return f.AtNewAddress() && f.DB.OtherNodes && !f.Evidence.NodesAnswered && !otherStore
}

// uploaded reports whether the staged entry is the end of the log.
func (f Facts) uploaded() bool {
	return f.DB.Staged != nil && f.Log.intact() && f.DB.Staged.ID == f.Log.Head.ID
}

// interrupted reports whether this database has staged a takeover or an epoch that the log can still continue with. The
// permission and the files were checked before it was staged.
func (f Facts) interrupted() bool {
	e := f.DB.Staged
	if e == nil || e.Fingerprint != f.DB.Fingerprint {
		return false
	}
	numberIsFree := e.Seq > f.Log.Last && e.Seq >= f.Log.Trimmed
	// A higher number means that the bucket has gone back since, so those checks no longer hold.
	followsLog := e.Seq <= max(f.Log.Last, f.Log.Highest)+1
	epoch := e.StartsEpoch && e.Bucket == f.Process.Address && followsLog
	takeover := e.Instance != f.DB.At.Instance && f.Log.endsAt(f.DB.At)
	return numberIsFree && (epoch || takeover)
}

// superseded reports whether the staged entry has a number that the database has already passed. It can never commit, and
// would block all later commits. Version 0.5.0 staged such entries after a stale listing.
func (f Facts) superseded() bool {
	passed := f.DB.Staged != nil && f.DB.Staged.Seq <= f.DB.At.Seq
	return passed && f.hasLastEntry() && !f.Process.ReadOnly
}

// current reports whether the process can use the database as it is.
func (f Facts) current() bool {
	// A read-only process never appends, so it need not wait for a takeover.
	usable := f.owned() || f.Process.ReadOnly && f.DB.At.Fingerprint != ""
	return usable && !f.Log.Gap && (f.hasLastEntry() || f.overtookListing())
}

// overtookListing reports whether other nodes of the instance have committed since the bucket was read. Without this case, a
// node might never find a busy database current.
func (f Facts) overtookListing() bool {
	at, earlier := f.DB.At, f.DB.Earlier
	sameWriter := f.Log.intact() && at.Instance == f.Log.Head.Instance
	return sameWriter && earlier.Before(at) && earlier.Seq <= f.Log.Last && f.Log.Last < at.Seq
}

// corrupt reports whether no entry is readable, and nothing else shows that the log is this database's.
func (f Facts) corrupt() bool {
	mayLoadAnyCheckpoint := f.DB.Empty && (f.Process.Confirmed || f.Process.Alone)
	return f.Log.Last > 0 && f.Log.Head == nil && !f.Log.Covers && !mayLoadAnyCheckpoint
}

// stranger reports whether neither the database, the data directory nor an administrator connects the process to the log.
func (f Facts) stranger() bool {
	if f.Log.Head == nil || !f.DB.Empty || !f.starting() {
		return false
	}
	return !f.Process.Confirmed && !f.Process.Alone && f.Process.DirStore != f.Log.Head.Store
}

// newDisk reports whether a stranger may be a replaced node of a cluster whose database was lost. If the log keeps growing
// while the database stays empty, the store uses another database. One entry can be a late upload.
func (f Facts) newDisk() bool {
	if !f.stranger() || !f.Process.CanWait || f.Process.DirStore != "" {
		return false
	}
	grown := f.Evidence.WaitingSince > 0 && f.Log.Last > f.Evidence.WaitingSince+1
	return f.DB.Shared && f.Log.Head.Shared && !grown
}

func (f Facts) foreign() bool {
	otherStore := f.Log.Head != nil && !f.DB.Empty && f.DB.Store != f.Log.Head.Store
	return otherStore || f.stranger()
}

// otherRestore reports whether the log and the process belong to different restores of one store.
func (f Facts) otherRestore() bool {
	head := f.Log.Head
	if head == nil {
		return false
	}
	if !f.DB.Empty {
		return f.DB.Restored != head.Restored
	}
	return !f.Process.Confirmed && f.Process.DirStore == head.Store && f.Process.DirRestored != head.Restored
}

// ChoosesOtherLog reports whether an administrator is rebuilding from another log than the data directory has seen.
func (f Facts) ChoosesOtherLog() bool {
	rebuilding := f.Process.Confirmed && f.DB.Store == ""
	return rebuilding && f.Log.Head != nil && !f.Process.Seen.SameBranch(f.Log.Head.Position)
}

// left reports whether the data directory knows that the store has moved on from the log that is being rebuilt from.
func (f Facts) left() bool {
	if !f.ChoosesOtherLog() {
		return false
	}
	seen, head := f.Process.Seen, f.Log.Head
	elsewhere := f.Process.SeenStore == head.Store && seen.Settled().Bucket != f.Process.Address
	return elsewhere && seen.Includes(head.Position) && !head.Includes(seen)
}

// logIsOlder reports whether a log on the database's branch ends before the database's position. Numbers do not order
// epochs: one that replaces a lost end can begin below it.
func (f Facts) logIsOlder() bool {
	at, head := f.DB.At, f.Log.Head
	laterEpoch := head != nil && head.Epoch > at.Epoch
	earlierEpoch := f.Log.intact() && head.Epoch < at.Epoch
	return earlierEpoch || at.Seq > f.Log.Last && !laterEpoch
}

// NeedsMove reports whether the database has a position that the bucket's log, if any, does not continue from.
func (f Facts) NeedsMove() bool {
	at, head := f.DB.At, f.Log.Head
	switch {
	case !f.logged():
		return false
	case head == nil:
		return f.Log.Last == 0
	case !f.otherBranch():
		return f.logIsOlder() && !f.atRecordedAddress() // An outdated copy of the bucket.
	}
	return !f.Log.endsAt(at) && !head.Includes(at)
}

func (f Facts) uninvitedMove() bool { return f.NeedsMove() && !f.Log.Invited }

// hasOtherCommits reports whether the log is on another branch, and may have changes that the database lacks.
func (f Facts) hasOtherCommits() bool {
	return f.otherBranch() && !f.DB.At.Includes(f.Log.Head.Position)
}

// earlierBranch reports whether the log is from before the database's origin. The database no longer records where it left
// that log.
func (f Facts) earlierBranch() bool {
	return f.otherBranch() && !f.Log.Head.Tentative && f.Log.Head.Branch != f.DB.At.Origin.Branch
}

// divergedCopy reports whether an outdated copy of the bucket has entries whose numbers the database's epoch has used again.
// Nothing records whether the database had those entries when it started the epoch.
func (f Facts) divergedCopy() bool {
	return f.NeedsMove() && !f.otherBranch() && f.DB.At.Seq <= f.Log.Last
}

// RestoredToEarlierBranch reports whether the bucket at the recorded address has only the log of an earlier branch.
func (f Facts) RestoredToEarlierBranch() bool {
	return f.earlierBranch() && f.atRecordedAddress() && !f.hasOtherCommits()
}

// forked reports whether continuing from either side might discard commits of the other.
func (f Facts) forked() bool {
	logMayHaveMore := f.hasOtherCommits() || f.divergedCopy() || f.RestoredToEarlierBranch()
	return f.uninvitedMove() && logMayHaveMore || f.Evidence.CheckpointLacksCommit
}

// wrongBucket reports whether the log must not move to another address. It needs Evidence.Files.
func (f Facts) wrongBucket() bool {
	if !f.uninvitedMove() || f.atRecordedAddress() {
		return false
	}
	files := f.Evidence.Files
	// A command is easily run without the node's configuration, so it needs positive evidence: files, and no other log.
	intended := f.Process.Node || f.Log.Head == nil && files.Live > 0
	// A running node never moves the log: the address is not its own, so other nodes are committing there.
	mayMove := f.starting() && intended && !f.earlierBranch() && files.Missing == 0
	return !mayMove
}

// ahead reports whether the log has lost entries that the database has.
func (f Facts) ahead() bool {
	if f.NeedsMove() || f.otherBranch() || f.Log.CheckpointAhead {
		return false
	}
	// An upload that is retried while the bucket is being restored lands after the entries that were lost.
	lostMiddle := f.Log.Gap && f.Log.endsAt(f.DB.At)
	return f.logIsOlder() || lostMiddle
}

// replacesLog reports whether continuing would make the database's state replace the bucket's. Garbage collection then
// deletes what only the bucket's state lists, which may be the only copy of the samples in a missing file. An invitation
// is exempt, because migrate-storage has copied and verified every file that still exists.
func (f Facts) replacesLog() bool { return f.uninvitedMove() || f.ahead() }

// Rebuilt reports whether a command has recovered the database from the log, and has not taken over yet.
func (f Facts) Rebuilt() bool {
	caughtUp := f.Log.Last > 0 && !f.NeedsMove() && !f.ahead() && !f.behind()
	return f.Process.Confirmed && f.recovering() && caughtUp
}

// needsAllFiles reports whether the database may continue only if the bucket has all its live files. A rebuild follows a
// disaster, after which the bucket may be a copy whose log is newer than its files. Garbage collection would then delete
// the inputs of a compaction whose output was never copied.
func (f Facts) needsAllFiles() bool { return f.replacesLog() || f.Rebuilt() }

// unchecked reports whether the decision depends on files that have not been counted.
func (f Facts) unchecked() bool {
	return f.Evidence.Files == nil && (f.needsAllFiles() || f.firstLog())
}

// incomplete reports whether the bucket lacks files that the database needs. A first log replaces no other history, so one
// file is enough to show that this is the store's bucket.
func (f Facts) incomplete() bool {
	files := f.Evidence.Files
	if f.firstLog() {
		return files.Live > 0 && files.Missing == files.Live
	}
	return f.needsAllFiles() && files.Missing > 0
}

// behind reports whether the log has entries that the database must apply.
func (f Facts) behind() bool {
	if f.Log.Last == 0 || f.NeedsMove() || f.ahead() {
		return false
	}
	return !f.Log.endsAt(f.DB.At) || f.Log.CheckpointAhead
}

// stale reports whether the database is known to lack commits that the bucket cannot supply.
func (f Facts) stale() bool {
	switch {
	case f.behind():
		return false
	case f.Log.Last == 0:
		return f.DB.LacksSeen || f.recovering() || f.Log.CheckpointAhead
	}
	return f.DB.LacksSeen || f.NeedsMove() && f.recovering()
}

// noLogYet reports whether a store without a log must continue without one.
func (f Facts) noLogYet() bool {
	return f.Log.Last == 0 && (f.DB.FormatOne || f.Process.ReadOnly)
}

// firstLog reports whether the process must start the log of a store that has never had one.
func (f Facts) firstLog() bool { return f.Log.Last == 0 && !f.logged() && !f.noLogYet() }

// returning reports whether the database is back from a tentative move, whose changes it must drop. The checkpoint
// that it loads may be tentative too.
func (f Facts) returning() bool {
	return f.behind() && f.otherBranch() && f.DB.At.Tentative && !f.Evidence.Reloaded
}

// needsEpoch reports whether a takeover must write a checkpoint: because the log alone could not restore the database, or
// because the database was copied while no node ran. migrate-storage does that, and may rename a WAL without an entry.
func (f Facts) needsEpoch() bool {
	copiedOffline := f.starting() && !f.recovering()
	return !f.Log.intact() || !f.Log.Covers || copiedOffline
}

// otherKind reports whether catching up would replace the database that the store uses with one of another kind.
func (f Facts) otherKind() bool {
	kindsDiffer := f.Log.Head != nil && f.Log.Head.Shared != f.DB.Shared
	return f.behind() && kindsDiffer && !f.Process.Confirmed
}

// unopposed reports whether no other database can be writing the log.
func (f Facts) unopposed() bool {
	head := f.Log.Head
	if head == nil {
		return true
	}
	repairsOwnLog := f.owned() && !f.behind() && !f.NeedsMove()
	failedOver := f.DB.Shared && f.Process.Instance == head.Instance
	ownFiles := f.starting() && f.Process.Alone
	return repairsOwnLog || failedOver || ownFiles
}

// inUse reports whether another database has shown that it is running. One answer can be the late upload of a stopped node.
func (f Facts) inUse() bool {
	return f.Evidence.Answers >= 2 || f.DB.Refused && !f.Process.Confirmed
}

// otherWriter reports whether the entries that a SQLite database lacks were written from another data directory. With
// PostgreSQL, that is normal.
func (f Facts) otherWriter() bool {
	sqliteIsBehind := f.behind() && !f.DB.Shared
	return sqliteIsBehind && !f.Process.Confirmed && f.Log.Head.Writer != f.Process.Writer
}
