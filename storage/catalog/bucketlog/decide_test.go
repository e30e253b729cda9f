package bucketlog

import (
	"os"
	"regexp"
	"slices"
	"testing"
)

// healthy returns a starting node whose SQLite database has the last entry.
func healthy() Facts {
	at := Position{Epoch: 100, Seq: 10, ID: "10", Instance: "first", Fingerprint: "disk", Bucket: "home", Branch: "main"}
	return Facts{
		DB:      Database{At: at, Earlier: at, Fingerprint: "disk", Store: "store"},
		Log:     Log{Last: 10, Head: &Entry{Position: at, Store: "store", Writer: "host:/data"}, Highest: 5, Covers: true},
		Process: Process{Address: "home", Writer: "host:/data", Node: true, DirStore: "store"},
	}
}

type change func(*Facts)

func postgres(f *Facts)     { f.DB.Shared, f.Log.Head.Shared = true, true }
func running(f *Facts)      { f.Process.Instance = "first" }
func rebooted(f *Facts)     { f.DB.Fingerprint = "another" }
func silence(f *Facts)      { f.Evidence.Silent = true }
func fullBucket(f *Facts)   { f.Evidence.Unwritable = true }
func confirmed(f *Facts)    { f.Process.Confirmed = true }
func readOnly(f *Facts)     { f.Process.ReadOnly = true }
func newAddress(f *Facts)   { f.Process.Address = "elsewhere" }
func otherNodes(f *Facts)   { f.DB.OtherNodes = true }
func noLog(f *Facts)        { f.Log = Log{} }
func allFiles(f *Facts)     { f.Evidence.Files = &Files{Live: 3} }
func missingFile(f *Facts)  { f.Evidence.Files = &Files{Live: 3, Missing: 1} }
func logGrew(f *Facts)      { f.Log.Last, f.Log.Head.Seq, f.Log.Head.ID = 12, 12, "12" }
func logShrank(f *Facts)    { f.Log.Last, f.Log.Head.Seq, f.Log.Head.ID = 8, 8, "8" }
func earlierEpoch(f *Facts) { f.Log.Head.Epoch-- }
func otherHost(f *Facts)    { f.Log.Head.Writer = "staging:/data" }
func beforeLog(f *Facts)    { f.DB.At, f.DB.Earlier = Position{}, Position{} }
func newDirectory(f *Facts) { f.Process.DirStore, f.Process.CanWait = "", true }

func emptyDatabase(f *Facts) {
	f.DB, f.Log.Covers = Database{Empty: true, Fingerprint: "new", Shared: f.DB.Shared}, false
}

func staged(seq int64, id, instance string) change {
	return func(f *Facts) {
		f.DB.Staged = &Entry{Position: Position{Seq: seq, ID: id, Instance: instance, Fingerprint: f.DB.Fingerprint, Bucket: "home"}}
	}
}

// movedOn returns the position after a move from p to another bucket.
func movedOn(p Position, tentative bool) Position {
	next := Position{Epoch: 200, Seq: 1, ID: "moved", Instance: "second", Fingerprint: p.Fingerprint, Bucket: "elsewhere"}
	next.StartBranch("side", tentative, p)
	return next
}

func movedAway(tentative bool) change {
	return func(f *Facts) { f.DB.At = movedOn(f.DB.At, tentative) }
}

type testCase struct {
	name    string
	changes []change
	want    Decision
}

func with(changes ...change) []change { return changes }

// cases follows the order of LOG.md. The first case of a row is the typical one.
var cases = []testCase{
	{"bucket.url changes on one node", with(postgres, newAddress, otherNodes), Decision{NewAddress, "", ChallengeNodes}},
	{"the running nodes never answer there", with(postgres, newAddress, otherNodes, func(f *Facts) { f.Evidence.NodeRounds = maxNodeRounds }), Decision{NewAddress, "", Stop}},
	{"a mirror of the bucket", with(postgres, newAddress, otherNodes, func(f *Facts) { f.Evidence.NodesDenied = true }), Decision{NewAddress, "", Stop}},
	{"the running nodes cannot be asked", with(postgres, newAddress, otherNodes, fullBucket), Decision{NewAddress, "", Wait}},
	{"a crash after an upload", with(logGrew, staged(12, "12", "first")), Decision{Uploaded, "", Apply}},
	{"another node is about to apply its entry", with(running, logGrew, staged(12, "12", "first")), Decision{Uploaded, "", ApplyAndServe}},
	{"a crash during a takeover", with(rebooted, staged(11, "11", "second")), Decision{Interrupted, "", Finish}},
	{"an entry staged after a stale listing", with(staged(10, "other", "second")), Decision{Superseded, "", Discard}},
	{"a restart", nil, Decision{Current, "", Join}},
	{"a restart with a copied bucket", with(postgres, newAddress), Decision{Current, "", Join}},
	{"a second endpoint", with(postgres, newAddress, otherNodes, func(f *Facts) { f.Evidence.NodesAnswered = true }), Decision{Current, "", Join}},
	{"a query node after a failover", with(postgres, readOnly, rebooted), Decision{Current, "", Join}},
	{"a commit during the listing", with(func(f *Facts) { f.DB.At.Seq, f.DB.Changed = 11, true }), Decision{Current, "", Join}},
	{"a commit to another bucket during the listing", with(logShrank, func(f *Facts) { f.DB.At.Seq, f.DB.Changed = 11, true }), Decision{Changing, "", Reread}},
	{"pg_restore is running", with(postgres, logGrew, func(f *Facts) { f.DB.Restoring = true }), Decision{Restoring, "", Wait}},
	{"no entry is readable", with(emptyDatabase, func(f *Facts) { f.Log.Head = nil }), Decision{Corrupt, "", Wait}},
	{"a replaced node starts first", with(postgres, emptyDatabase, newDirectory), Decision{NewDisk, "", Wait}},
	{"another store's bucket", with(logGrew, func(f *Facts) { f.Log.Head.Store = "other" }), Decision{Foreign, "", Stop}},
	{"a new store in a used bucket", with(emptyDatabase, newDirectory), Decision{Foreign, "", Stop}},
	{"the log grows during the wait", with(postgres, emptyDatabase, newDirectory, logGrew, func(f *Facts) { f.Evidence.WaitingSince = 10 }), Decision{Foreign, "", Stop}},
	{"a database from before a restore", with(logGrew, func(f *Facts) { f.Log.Head.Restored = 1 }), Decision{OtherRestore, "", Stop}},
	{"a rebuild from the bucket before a migration", with(emptyDatabase, confirmed, func(f *Facts) {
		f.Process.Seen, f.Process.SeenStore = movedOn(f.Log.Head.Position, false), "store"
	}), Decision{Left, "", Stop}},
	{"commits in both buckets", with(movedAway(false), logGrew), Decision{Forked, "", Stop}},
	{"a copy with a longer, earlier epoch", with(newAddress, logGrew, earlierEpoch), Decision{Forked, "", Stop}},
	{"the bucket was restored to an earlier branch", with(movedAway(false), func(f *Facts) { f.DB.At.Bucket, f.DB.At.Origin.Branch = "home", "between" }), Decision{Forked, "", Stop}},
	{"an earlier release has continued with the database", with(beforeLog, func(f *Facts) { f.Evidence.CheckpointLacksCommit = true }), Decision{Forked, "", Stop}},
	{"the log has lost its end", with(logShrank), Decision{Unchecked, "", CountFiles}},
	{"an upgrade starts", with(noLog, beforeLog), Decision{Unchecked, "", CountFiles}},
	{"a new address without a file", with(newAddress, noLog, missingFile), Decision{WrongBucket, "", Stop}},
	{"a running node's bucket lacks another node's entry", with(postgres, running, newAddress, logShrank, allFiles), Decision{WrongBucket, "", Stop}},
	{"a command finds an outdated copy", with(newAddress, logShrank, allFiles, func(f *Facts) { f.Process.Node = false }), Decision{WrongBucket, "", Stop}},
	{"the bucket was restored", with(logShrank, missingFile), Decision{Incomplete, "", Stop}},
	{"the bucket was restored to an earlier epoch", with(logGrew, missingFile, earlierEpoch), Decision{Incomplete, "", Stop}},
	{"the bucket was restored during an upload", with(running, missingFile, func(f *Facts) { f.Log.Gap = true }), Decision{Incomplete, "", Stop}},
	{"the bucket was restored after an epoch was staged", with(logShrank, missingFile, staged(11, "11", "second"), func(f *Facts) { f.DB.Staged.StartsEpoch = true }), Decision{Incomplete, "", Stop}},
	{"a rebuild from a log that is newer than the files", with(confirmed, missingFile, func(f *Facts) { f.DB.At.Fingerprint = "" }), Decision{Incomplete, "", Stop}},
	{"the log and a file are lost", with(noLog, missingFile), Decision{Incomplete, "", Stop}},
	{"an upgrade without any file", with(noLog, beforeLog, func(f *Facts) { f.Evidence.Files = &Files{Live: 3, Missing: 3} }), Decision{Incomplete, "", Stop}},
	{"database and bucket were both reverted", with(func(f *Facts) { f.DB.LacksSeen = true }), Decision{Stale, "", Stop}},
	{"the log is lost during a recovery", with(noLog, allFiles, func(f *Facts) { f.DB.At.Fingerprint = "" }), Decision{Stale, "", Stop}},
	{"only a later checkpoint is left", with(noLog, allFiles, func(f *Facts) { f.Log.CheckpointAhead = true }), Decision{Stale, "", Stop}},
	{"only the log is lost", with(noLog, allFiles), Decision{OtherBucket, Unopposed, StartLog}},
	{"an invitation although a file is lost", with(newAddress, noLog, func(f *Facts) { f.Log.Invited = true }), Decision{OtherBucket, Unopposed, StartLog}},
	{"a move back to the first bucket", with(movedAway(false), allFiles, silence), Decision{OtherBucket, Silent, StartEpoch}},
	{"format version 1", with(noLog, beforeLog, func(f *Facts) { f.DB.FormatOne = true }), Decision{NoLog, "", ServeUnlogged}},
	{"an upgrade", with(noLog, beforeLog, allFiles), Decision{FirstLog, "", StartLog}},
	{"an upgrade although a file is lost", with(noLog, beforeLog, missingFile), Decision{FirstLog, "", StartLog}},
	{"a new store", with(noLog, emptyDatabase, func(f *Facts) { f.Evidence.Files = &Files{} }), Decision{FirstLog, "", StartLog}},
	{"entries are lost, and no files", with(logShrank, allFiles), Decision{Ahead, Unopposed, StartEpoch}},
	{"back from a mistaken move", with(movedAway(true), logGrew, silence), Decision{Returning, Silent, LoadCheckpoint}},
	{"a reverted disk", with(logGrew, silence), Decision{Behind, Silent, Replay}},
	{"no entry is readable with local files", with(emptyDatabase, func(f *Facts) { f.Log.Head, f.Process.Alone = nil, true }), Decision{Behind, Unopposed, Replay}},
	{"a copy with a shorter, later epoch", with(newAddress, logShrank, silence, func(f *Facts) { f.Log.Head.Epoch++ }), Decision{Behind, Silent, Replay}},
	{"a reboot", with(rebooted, silence), Decision{Moved, Silent, StartEpoch}},

	{"a query node is behind", with(postgres, readOnly, logGrew), Decision{Behind, QueryOnly, Wait}},
	{"catalog.url is missing", with(logGrew, func(f *Facts) { f.Log.Head.Shared = true }), Decision{Behind, OtherKind, Stop}},
	{"a failover", with(postgres, running, rebooted), Decision{Moved, Unopposed, TakeOver}},
	{"a failover during a commit", with(postgres, running, staged(11, "11", "first"), rebooted), Decision{Moved, Unopposed, Finish}},
	{"the last entry is corrupt", with(func(f *Facts) { f.Log.Head.Seq, f.Log.Head.ID = 9, "9" }), Decision{Moved, Unopposed, StartEpoch}},
	{"local files in a renamed directory", with(logGrew, otherHost, func(f *Facts) { f.Process.Alone = true }), Decision{Behind, Unopposed, Replay}},
	{"a copy has taken over", with(running, logGrew), Decision{Behind, Fenced, Stop}},
	{"a takeover that this node has missed", with(postgres, running, logGrew, func(f *Facts) { f.Log.Head.Instance = "second" }), Decision{Behind, Fenced, Watch}},
	{"the original answers twice", with(logGrew, func(f *Facts) { f.Evidence.Answers = 2 }), Decision{Behind, InUse, Stop}},
	{"a refused copy restarts", with(rebooted, func(f *Facts) { f.DB.Refused = true }), Decision{Moved, InUse, Stop}},
	{"a late upload", with(logGrew, func(f *Facts) { f.Evidence.Answers = 1 }), Decision{Behind, Unasked, Challenge}},
	{"a staging copy has run", with(logGrew, otherHost, silence), Decision{Behind, OtherWriter, Stop}},
	{"a staging copy has filled the bucket", with(logGrew, otherHost, fullBucket), Decision{Behind, OtherWriter, Stop}},
	{"a reboot with a full bucket", with(rebooted, fullBucket), Decision{Moved, Unwritable, Wait}},
	{"a reverted disk with a full bucket", with(logGrew, fullBucket), Decision{Behind, Unwritable, Replay}},
	{"a rebuild on a renamed host", with(logGrew, otherHost, silence, confirmed), Decision{Behind, Silent, Replay}},
	{"another node of the cluster wrote last", with(postgres, logGrew, otherHost, silence), Decision{Behind, Silent, Replay}},
}

func (c testCase) facts() Facts {
	f := healthy()
	for _, change := range c.changes {
		change(&f)
	}
	return f
}

func TestDecide(t *testing.T) {
	for _, c := range cases {
		t.Run(c.name, func(t *testing.T) {
			if got := Decide(c.facts()); got != c.want {
				t.Errorf("got %+v, want %+v", got, c.want)
			}
		})
	}
}

func TestDecideClaim(t *testing.T) {
	allow := func(f *Facts) { f.Process.AllowMissing = true }
	for _, c := range []testCase{
		{"files are checked first", with(logGrew), Decision{Unchecked, "", CountFiles}},
		{"a recent dump", with(logGrew, allFiles), Decision{Action: StartEpoch}},
		{"a dump from before a compaction", with(logGrew, missingFile), Decision{Incomplete, "", Stop}},
		{"files are lost", with(noLog, allow), Decision{Action: StartEpoch}},
		{"the configuration is missing", with(newAddress, noLog, missingFile, allow), Decision{WrongBucket, "", Stop}},
		{"another store's bucket", with(newAddress, allow, func(f *Facts) { f.Log.Head.Store = "other" }), Decision{Foreign, "", Stop}},
		{"no entry is readable at another address", with(newAddress, allow, func(f *Facts) { f.Log.Head, f.Log.Covers = nil, false }), Decision{Corrupt, "", Wait}},
		{"another restore's bucket", with(newAddress, allow, func(f *Facts) { f.Log.Head.Restored = 1 }), Decision{OtherRestore, "", Stop}},
		{"commits in both buckets", with(movedAway(false), logGrew, allow), Decision{Forked, "", Stop}},
	} {
		if got := DecideClaim(c.facts()); got != c.want {
			t.Errorf("%s: got %+v, want %+v", c.name, got, c.want)
		}
	}
}

func TestDecideMigration(t *testing.T) {
	for _, c := range []testCase{
		{"the store has continued in the bucket that it left", with(movedAway(false), logGrew), Decision{Forked, "", Stop}},
		{"a trial has run in the destination", with(newAddress, logGrew), Decision{Behind, "", Stop}},
		{"an empty bucket", with(newAddress, noLog), Decision{Action: Invite}},
		{"an outdated copy", with(newAddress, logShrank), Decision{Action: Invite}},
		{"a move back", with(movedAway(false)), Decision{Action: Invite}},
	} {
		if got := DecideMigration(c.facts()); got != c.want {
			t.Errorf("%s: got %+v, want %+v", c.name, got, c.want)
		}
	}
}

func TestReadable(t *testing.T) {
	for _, c := range []struct {
		name    string
		changes []change
		want    bool
	}{
		{"a reboot", with(rebooted, fullBucket), true},
		{"a new address with the last entry", with(postgres, newAddress, otherNodes, fullBucket), true},
		{"a new address with later entries", with(postgres, newAddress, otherNodes, fullBucket, logGrew), false},
		{"a reverted disk", with(logGrew, fullBucket), false},
		{"a refused copy", with(rebooted, func(f *Facts) { f.DB.Refused = true }), false},
	} {
		f := testCase{changes: c.changes}.facts()
		if got := f.Readable(Decide(f)); got != c.want {
			t.Errorf("%s: got %v, want %v", c.name, got, c.want)
		}
	}
}

// TestEveryRowIsTested compares the rows of LOG.md, which have bold names, with the cases and their order.
func TestEveryRowIsTested(t *testing.T) {
	text, err := os.ReadFile("../journal/LOG.md")
	if err != nil {
		t.Fatal(err)
	}
	var documented, states, permissions []Row
	for _, m := range regexp.MustCompile(`(?m)^\| \*\*(.+?)\*\* \|`).FindAllSubmatch(text, -1) {
		documented = append(documented, Row(m[1]))
	}
	for _, c := range cases {
		if !slices.Contains(states, c.want.State) {
			states = append(states, c.want.State)
		} else if slices.Contains(states, Moved) && !slices.Contains(permissions, c.want.Permission) {
			permissions = append(permissions, c.want.Permission)
		}
	}
	if tested := slices.Concat(states, permissions); !slices.Equal(tested, documented) {
		t.Errorf("the cases have the rows\n%q, and LOG.md has\n%q", tested, documented)
	}
}
