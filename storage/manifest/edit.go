package manifest

import (
	"cmp"
	"errors"
	"maps"
	"math"
	"slices"
	"time"

	"herringbone/storage/series"
	"herringbone/storage/usage"
)

// ErrConflict: nothing was written, because the plan behind the edit is stale. A
// file it removes or needs is not live, a file it adds has been there before or is
// an orphan candidate, a tombstone it knows is not there any more, or the log
// position is behind the one that is known.
var ErrConflict = series.Errorf(series.ErrInvalid, "catalog conflict")

// ErrUnchanged is wrapped by every error after which the catalog is certainly
// unchanged: nothing names the objects that were to be added.
var ErrUnchanged = errors.New("the catalog is unchanged")

// Edit is one change of the catalog, applied whole or not at all.
type Edit struct {
	// Token names the edit. Committing an edit again changes nothing, so whoever
	// does not know how a commit ended repeats it with the same token.
	Token  string
	Add    []File
	Remove []string // IDs of live files.
	// Needs are IDs of files that stay and must be live: what is added was made of
	// them. If one was removed meanwhile, a tombstone may be lifted that hid rows of it,
	// which would be seen again in what is added.
	Needs []string
	// Base is the version of the snapshot that the edit was planned on. Every edit that depends on a
	// snapshot must set it. The edit is an ErrConflict if the database has since lost or recommitted
	// commits, or if later edits added aggregates of the same partition key and kind in the same days.
	// An edit that drops samples also conflicts with later delete requests that may split one of its aggregates.
	Base int64
	// Rewrite means that the added files contain only rows of the removed ones, so they do not conflict with later aggregates.
	Rewrite bool
	// Least, if not 0, is the least number that the commit may get.
	Least int64
	// Tables is what the added files hold, by table. It is added to what is known
	// already, in the same transaction; what is known costs nothing.
	Tables []Table
	// TablesComplete: with Tables, the catalog knows the tables of all live files.
	TablesComplete bool
	// Tombstones are added; their Seq, if it is 0, becomes the number of this commit, their
	// Done, Purged and Rewritten are 0.
	Tombstones []Tombstone
	// Purged is added to the receipts of tombstones, in the same transaction.
	Purged []Purge
	// Lift ends live tombstones, by ID: from then on they hide nothing. It is for
	// tombstones that have nothing left to hide, or whose rows another one hides.
	Lift []string
	// Usage are the samples of the added files, where they were not counted before.
	Usage []usage.Day
	// WAL, if not nil, is recorded with the files.
	WAL *WALPosition
	// Flush, if not nil, identifies the writes that move the WAL position.
	Flush *Flush
	// Deletes, if not nil, makes the edit fail with ErrUnknownDelete if the catalog has other delete requests.
	Deletes *KnownDeletes
	// Recoveries, if not nil, makes the edit fail with ErrRecovering unless Catalog.Recoveries would still return it.
	Recoveries *int64
	// Drop, if not nil, is the announcement that the edit ends. The edit is an ErrConflict if it has ended already.
	Drop *Drop
	// RangeChecked, if not nil, is the version in which the Tombstones split no aggregate whose samples were dropped. The edit is
	// an ErrConflict if they may split one that was added later.
	RangeChecked *int64
	// Register, if not nil, adds label fields.
	Register *Registration
	// RetentionState, if not nil, replaces that of the snapshot. It is a JSON object with the WaitingCutoffs in "hidden", or empty.
	RetentionState *string
	// Erase, if not nil, is all that the edit does.
	Erase *Erasure
	// Layout, if not nil, is stored with the position of ShardsLog. Catalog.SetLayout sets both.
	Layout *Layout
}

// WALPosition says that everything in the segments up to and including Segment
// of a node's write-ahead log is held by files. It never goes back.
type WALPosition struct {
	Node    string
	Segment uint64
}

// Validate refuses edits that cannot be meant. The error wraps
// series.ErrInvalid.
func (e *Edit) Validate() error {
	if e.Token == "" {
		return series.Errorf(series.ErrInvalid, "edit has no commit token")
	}
	if p := e.WAL; p != nil && (p.Node == "" || p.Segment > math.MaxInt64) {
		return series.Errorf(series.ErrInvalid, "invalid WAL position %q %d", p.Node, p.Segment)
	}
	if err := errors.Join(e.validateTables(), e.validateTombstones()); err != nil {
		return err
	}
	ids := make(map[string]bool, len(e.Add)+len(e.Remove))
	names := make(map[string]bool, len(e.Add))
	for i := range e.Add {
		f := &e.Add[i]
		if err := f.Validate(); err != nil {
			return err
		}
		if ids[f.ID] || names[f.Name] {
			return series.Errorf(series.ErrInvalid, "file %s (%s) occurs twice in the edit", f.ID, f.Name)
		}
		ids[f.ID], names[f.Name] = true, true
	}
	for _, id := range e.Remove {
		if ids[id] {
			return series.Errorf(series.ErrInvalid, "file %s occurs twice in the edit", id)
		}
		ids[id] = true
	}
	return nil
}

func (e *Edit) validateTables() error {
	rising := true // As flushes bring them.
	for i := range e.Tables {
		t := &e.Tables[i]
		if i == 0 || e.Tables[i-1].Tenant != t.Tenant {
			if err := t.Validate(); err != nil {
				return err
			}
		} else if err := t.validateColumns(); err != nil {
			return err
		}
		rising = rising && (i == 0 || compareTables(&e.Tables[i-1], t) < 0)
	}
	if rising {
		return nil
	}
	sorted := make([]*Table, len(e.Tables))
	for i := range e.Tables {
		sorted[i] = &e.Tables[i]
	}
	slices.SortFunc(sorted, compareTables)
	for i, t := range sorted[1:] {
		if compareTables(sorted[i], t) == 0 {
			return series.Errorf(series.ErrInvalid, "table %.60q occurs twice in the edit", t.Metric)
		}
	}
	return nil
}

func (e *Edit) validateTombstones() error {
	ids := map[string]bool{}
	for i := range e.Tombstones {
		t := &e.Tombstones[i]
		if err := t.Validate(); err != nil {
			return err
		}
		if ids[t.ID] {
			return series.Errorf(series.ErrInvalid, "tombstone %s occurs twice in the edit", t.ID)
		}
		ids[t.ID] = true
	}
	for _, p := range e.Purged {
		if p.Tombstone == "" || p.Rows < 0 || p.Files < 0 || ids[p.Tombstone] {
			return series.Errorf(series.ErrInvalid, "invalid purge for tombstone %.40q: rows=%d, files=%d", p.Tombstone, p.Rows, p.Files)
		}
	}
	for _, id := range e.Lift {
		if id == "" || ids[id] {
			return series.Errorf(series.ErrInvalid, "cannot revoke tombstone %.40q: ID is empty or occurs twice in the edit", id)
		}
		ids[id] = true
	}
	return nil
}

// Apply returns the snapshot after ch. It copies only the parts that ch touches
// and, of the sets they are in, the list of parts.
func (s *Snapshot) Apply(ch Change) *Snapshot {
	next := &Snapshot{version: ch.Version, live: s.live, digest: s.digest, sets: maps.Clone(s.sets),
		tables: s.tables, tablesState: s.tablesState, tombstones: s.tombstones, tombstonesState: s.tombstonesState, logs: s.logs,
		fields: s.fields, fieldsState: s.fieldsState, layout: cmp.Or(ch.Layout, s.layout)}
	if len(ch.Logs) > 0 {
		if next.logs = maps.Clone(s.logs); next.logs == nil {
			next.logs = map[string]uint64{}
		}
		for _, p := range ch.Logs {
			next.logs[p.Node] = max(next.logs[p.Node], p.Segment)
		}
	}
	if next.sets == nil {
		next.sets = map[fileSetKey]*fileSet{}
	}
	if len(ch.Facts) > 0 {
		if next.tables = maps.Clone(s.tables); next.tables == nil {
			next.tables = map[series.Tenant][]*Table{}
		}
		next.addTableEdits(ch.Facts)
	}
	next.tablesState.Complete = next.tablesState.Complete || ch.Complete
	next.layTombstones(ch.Tombstones, ch.Version)
	next.retention = s.retention
	var waitingChanged []alteration
	if ch.RetentionState != nil && *ch.RetentionState != s.retention.text {
		next.retention = parseRetentionState(*ch.RetentionState)
		waitingChanged = next.retention.changesSince(s.retention, ch.Version)
	}
	next.history = s.history.after(s.version, &ch, waitingChanged)
	edits := map[fileSetKey]map[partKey]*partEdit{}
	for _, f := range ch.Add {
		e := editOf(edits, f)
		e.add = append(e.add, f)
		next.live++
		next.digest += f.Checksum()
	}
	for _, f := range ch.Remove {
		editOf(edits, f).remove[f.ID] = true
		next.live--
		next.digest -= f.Checksum()
	}
	for k, parts := range edits {
		if sh := next.sets[k].apply(parts); len(sh.parts) > 0 {
			next.sets[k] = sh
		} else {
			delete(next.sets, k)
		}
	}
	return next
}

// partEdit is what a change does to one part.
type partEdit struct {
	add    []*File
	remove map[string]bool // By ID.
}

func editOf(edits map[fileSetKey]map[partKey]*partEdit, f *File) *partEdit {
	k := fileSetKey{tenant: f.Tenant, kind: f.Kind}
	if edits[k] == nil {
		edits[k] = map[partKey]*partEdit{}
	}
	if edits[k][f.part()] == nil {
		edits[k][f.part()] = &partEdit{remove: map[string]bool{}}
	}
	return edits[k][f.part()]
}

// apply merges the edited parts with the others. A nil set is an empty one.
func (sh *fileSet) apply(edits map[partKey]*partEdit) *fileSet {
	var rest []*part
	if sh != nil {
		rest = sh.parts
	}
	next := make([]*part, 0, len(rest)+len(edits))
	for _, k := range slices.SortedFunc(maps.Keys(edits), comparePartKeys) {
		at, found := slices.BinarySearchFunc(rest, k, comparePart)
		next = append(next, rest[:at]...)
		rest = rest[at:]
		var before []*File
		if found {
			before, rest = rest[0].files, rest[1:]
		}
		if p := newPart(k, before, edits[k]); len(p.files) > 0 {
			next = append(next, p)
		}
	}
	return &fileSet{parts: append(next, rest...)}
}

func newPart(k partKey, before []*File, e *partEdit) *part {
	p := &part{partKey: k, files: make([]*File, 0, len(before)+len(e.add))}
	for _, f := range before {
		if !e.remove[f.ID] {
			p.files = append(p.files, f)
		}
	}
	p.files = append(p.files, e.add...)
	slices.SortFunc(p.files, compareFiles)
	for i, f := range p.files {
		if i == 0 {
			p.minT, p.maxT = f.MinT, f.MaxT
		}
		p.minT, p.maxT = min(p.minT, f.MinT), max(p.maxT, f.MaxT)
	}
	return p
}

// Change is what one or more commits do to a snapshot. The files in Add are not live in
// it, those in Remove are.
type Change struct {
	Version     int64
	Add, Remove []*File
	Flushed     bool          // What is added was in the memory of this process, where reads found it.
	Logs        []WALPosition // Of IsShardLog: those that may have changed.
	Layout      *Layout       // nil: unchanged.
	Facts       []TableEdit
	Complete    bool         // Tables became complete.
	Tombstones  []*Tombstone // As they are now: added, with more purged, or lifted. In this order.

	RetentionState *string // nil: unchanged.
}

// Flush identifies the writes that one flush has stored. A segment number cannot do that, because the copies of a segment
// on replicas and in disk snapshots can differ. storage/wal/FORMAT.md describes how it is used.
type Flush struct {
	Segment uint64 `json:"segment"`
	// Frames has the number of the last frame of each origin, which is the random ID of the writing process.
	Frames map[uint64]uint64 `json:"frames,omitempty"`
	// Until is when the segment stopped accepting writes, in Unix milliseconds, or 0 if that is unknown.
	Until int64 `json:"until,omitempty"`
	// Through is the WAL position that the flush committed, and Version the commit's. The catalog sets both.
	Through uint64 `json:"through"`
	Version int64  `json:"version"`
}

// Erasure removes a deleted tenant from the catalog, as part of an Edit that does nothing else. Its files are removed and
// later garbage-collected. Its tables, label fields, metadata and delete requests are dropped, and only administrators see its usage.
type Erasure struct {
	Tenant series.Tenant
	// Request is the ID of the delete request that covers all of the tenant's samples. It is the only one that is kept,
	// because recovery must not bring those samples back.
	Request string
}

// KnownDeletes are the delete requests that some unflushed samples are known not to undo.
type KnownDeletes struct {
	Through int64                // All up to this version.
	Flushed map[string]time.Time // When the samples were flushed for later ones, by Tombstone.Key.
}

// FlushedFor reports whether a request is in Flushed.
func (k *KnownDeletes) FlushedFor(t Tombstone) bool {
	_, found := k.Flushed[t.ID]
	t.ID = ""
	return found || k.Flushed[t.Key()].UnixMilli() >= t.Created
}
