package bucketlog

// Row is the name of a row in LOG.md.
type Row string

// The states of a database.
const (
	NewAddress   Row = "New address"
	Uploaded     Row = "Uploaded"
	Interrupted  Row = "Interrupted"
	Superseded   Row = "Superseded"
	Current      Row = "Current"
	Changing     Row = "Changing"
	Restoring    Row = "Restoring"
	Corrupt      Row = "Corrupt"
	NewDisk      Row = "New disk"
	Foreign      Row = "Foreign"
	OtherRestore Row = "Other restore"
	Left         Row = "Left"
	Forked       Row = "Forked"
	Unchecked    Row = "Unchecked"
	WrongBucket  Row = "Wrong bucket"
	Incomplete   Row = "Incomplete"
	Stale        Row = "Stale"
	OtherBucket  Row = "Other bucket"
	NoLog        Row = "No log"
	FirstLog     Row = "First log"
	Ahead        Row = "Ahead"
	Returning    Row = "Returning"
	Behind       Row = "Behind"
	Moved        Row = "Moved"
)

// The outcomes of asking for permission.
const (
	QueryOnly   Row = "Query only"
	OtherKind   Row = "Other kind"
	Unopposed   Row = "Unopposed"
	Fenced      Row = "Fenced"
	InUse       Row = "In use"
	Unasked     Row = "Unasked"
	OtherWriter Row = "Other writer"
	Unwritable  Row = "Unwritable"
	Silent      Row = "Silent"
)

// Action is what the caller of Decide does next.
type Action string

// These actions end reconciling.
const (
	Join          Action = "join"            // Use the database as a member of its instance.
	ApplyAndServe Action = "apply and serve" // Apply the staged entry, which this process's instance wrote.
	ServeUnlogged Action = "serve without a log"
	Wait          Action = "wait"   // Report an outage. The caller tries again later.
	Stop          Action = "stop"   // Never use this database again.
	Invite        Action = "invite" // Allow the log to move to this bucket. Only DecideMigration returns it.
)

// These actions add to the Evidence, and change neither the database nor the log.
const (
	CountFiles     Action = "count files"
	Challenge      Action = "challenge"       // Ask any other database that uses the log to append an entry.
	ChallengeNodes Action = "challenge nodes" // Ask the other nodes of this database to find a new object.
	Watch          Action = "watch"           // Give other nodes three poll intervals to recover the database.
)

// After these actions, the facts are read again.
const (
	Reread         Action = "reread"
	Apply          Action = "apply"   // Apply the staged entry.
	Finish         Action = "finish"  // Upload and apply the staged entry.
	Discard        Action = "discard" // Delete the staged entry.
	Replay         Action = "replay"  // Apply the entries that the database lacks.
	LoadCheckpoint Action = "load checkpoint"
	TakeOver       Action = "take over"   // Append an entry with a new instance.
	StartEpoch     Action = "start epoch" // TakeOver with a checkpoint of the database.
	StartLog       Action = "start log"   // StartEpoch, if the bucket's owner marker and snapshots allow it.
)

// Decision is the result of Decide.
type Decision struct {
	State      Row
	Permission Row // Empty if the state needs none.
	Action     Action
}

// maxNodeRounds is how often running nodes are challenged. At 6 seconds each, that outlasts the lease of a killed node.
const maxNodeRounds = 6

// Decide returns the first row of "Reconciling" in LOG.md that matches.
//
// The order matters. The rows up to Current only continue what the database has already decided. Every refusal follows
// Changing, so it rests on a database that stood still while the bucket was read. Every row that chooses between two
// histories follows all refusals, so no entry, file or logged row has changed when a process stops.
func Decide(f Facts) Decision {
	switch {
	case f.unprovenAddress():
		return Decision{State: NewAddress, Action: f.proveAddress()}
	case f.uploaded():
		return Decision{State: Uploaded, Action: f.applyUploaded()}
	case f.interrupted():
		return Decision{State: Interrupted, Action: Finish}
	case f.superseded():
		return Decision{State: Superseded, Action: Discard}
	case f.current():
		return Decision{State: Current, Action: Join}
	case f.DB.Changed:
		return Decision{State: Changing, Action: Reread}

	case f.DB.Restoring:
		return Decision{State: Restoring, Action: Wait}
	case f.corrupt():
		return Decision{State: Corrupt, Action: Wait}
	case f.newDisk():
		return Decision{State: NewDisk, Action: Wait}
	case f.foreign():
		return Decision{State: Foreign, Action: Stop}
	case f.otherRestore():
		return Decision{State: OtherRestore, Action: Stop}
	case f.left():
		return Decision{State: Left, Action: Stop}
	case f.forked():
		return Decision{State: Forked, Action: Stop}
	case f.unchecked():
		return Decision{State: Unchecked, Action: CountFiles}
	case f.wrongBucket():
		return Decision{State: WrongBucket, Action: Stop}
	case f.incomplete():
		return Decision{State: Incomplete, Action: Stop}
	case f.stale():
		return Decision{State: Stale, Action: Stop}

	case f.NeedsMove():
		return f.permit(OtherBucket, f.move())
	case f.noLogYet():
		return Decision{State: NoLog, Action: ServeUnlogged}
	case f.firstLog():
		return Decision{State: FirstLog, Action: StartLog}
	case f.ahead():
		return f.permit(Ahead, StartEpoch)
	case f.returning():
		return f.permit(Returning, LoadCheckpoint)
	case f.behind():
		return f.permit(Behind, Replay)
	default:
		return f.permit(Moved, f.takeOver())
	}
}

// permit returns the first row of "Permission" in LOG.md that matches. action is what the state does if it may.
//
// Permission only chooses which of two databases continues. That only one does follows from the takeover, which no two can
// append at the same number.
func (f Facts) permit(state Row, action Action) Decision {
	asked := f.Evidence.Silent || f.Evidence.Unwritable
	switch {
	case f.Process.ReadOnly:
		return Decision{state, QueryOnly, Wait}
	case f.otherKind():
		return Decision{state, OtherKind, Stop}
	case f.unopposed():
		return Decision{state, Unopposed, action}
	case !f.starting():
		return Decision{state, Fenced, f.fence()}
	case f.inUse():
		return Decision{state, InUse, Stop}
	case !asked:
		return Decision{state, Unasked, Challenge}
	case f.otherWriter():
		return Decision{state, OtherWriter, Stop}
	case f.Evidence.Unwritable:
		return Decision{state, Unwritable, f.withoutWriting(action)}
	default:
		return Decision{state, Silent, action}
	}
}

// DecideClaim is Decide for "catalog claim", which makes the log continue from the database as it is. At the recorded
// address, the administrator's choice replaces every rule but that about files.
func DecideClaim(f Facts) Decision {
	elsewhere := f.logged() && !f.atRecordedAddress()
	needsFiles := elsewhere || !f.Process.AllowMissing
	switch {
	case elsewhere && f.corrupt():
		return Decision{State: Corrupt, Action: Wait}
	case elsewhere && f.foreign():
		return Decision{State: Foreign, Action: Stop}
	case elsewhere && f.otherRestore():
		return Decision{State: OtherRestore, Action: Stop}
	case elsewhere && f.forked():
		return Decision{State: Forked, Action: Stop}
	case needsFiles && f.Evidence.Files == nil:
		return Decision{State: Unchecked, Action: CountFiles}
	case elsewhere && f.wrongBucket():
		return Decision{State: WrongBucket, Action: Stop}
	case !f.Process.AllowMissing && f.Evidence.Files.Missing > 0:
		return Decision{State: Incomplete, Action: Stop}
	default:
		return Decision{Action: StartEpoch}
	}
}

// DecideMigration is Decide for the destination of "migrate-storage". The administrator's choice replaces the log there,
// unless the store has continued in the bucket that this database left, or a node would catch up from that log.
func DecideMigration(f Facts) Decision {
	head := f.Log.Head
	originContinued := f.hasOtherCommits() && head.Bucket == f.DB.At.Origin.Bucket
	lacksEntries := head != nil && !f.DB.At.Includes(head.Position)
	switch {
	case f.NeedsMove() && originContinued:
		return Decision{State: Forked, Action: Stop}
	case !f.NeedsMove() && lacksEntries:
		return Decision{State: Behind, Action: Stop}
	default:
		return Decision{Action: Invite}
	}
}

// Readable reports whether queries may use the database while d waits for a write to the bucket. That is so if the write
// would only confirm the database's state.
func (f Facts) Readable(d Decision) bool {
	if d.Action == Stop || !f.logged() || f.DB.LacksSeen {
		return false
	}
	switch d.State {
	case NewAddress, Superseded:
		return f.hasLastEntry()
	case Interrupted, OtherBucket, Ahead, Moved:
		return true
	default:
		return false
	}
}

func (f Facts) proveAddress() Action {
	switch {
	case f.Evidence.Unwritable:
		return Wait
	case f.Evidence.NodesDenied:
		return Stop
	case f.Evidence.NodeRounds < maxNodeRounds:
		return ChallengeNodes
	}
	return Stop
}

// applyUploaded ends reconciling if it can, because a busy instance would have staged another entry by the next read.
func (f Facts) applyUploaded() Action {
	ownEntry := f.owned() && f.DB.Staged.Instance == f.Process.Instance && !f.DB.Staged.StartsEpoch
	if ownEntry && f.Log.Covers && !f.Log.Gap {
		return ApplyAndServe
	}
	return Apply
}

func (f Facts) move() Action {
	if f.Log.Last == 0 {
		return StartLog
	}
	return StartEpoch
}

func (f Facts) takeOver() Action {
	switch {
	case f.needsEpoch():
		return StartEpoch
	case f.DB.Staged != nil && !f.DB.Staged.StartsEpoch:
		return Finish // Its upload may be under way.
	}
	return TakeOver
}

// fence lets a node with PostgreSQL wait first. The takeover may be that of its own cluster, after which the database
// failed over, and a node that saw it is about to recover the database.
func (f Facts) fence() Action {
	if f.DB.Shared && !f.Evidence.Silent {
		return Watch
	}
	return Stop
}

// withoutWriting lets a database catch up without a challenge, so that it can serve queries. It gets the same rows as if the
// challenge had gone unanswered, and cannot commit until it has taken over, for which it needs a challenge after all.
func (f Facts) withoutWriting(action Action) Action {
	if f.behind() {
		return action
	}
	return Wait
}
