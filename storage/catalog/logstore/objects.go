package logstore

import (
	"bytes"
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"slices"
	"strconv"
	"strings"
	"sync"

	"github.com/klauspost/compress/zstd"

	"herringbone/storage/bucket"
	"herringbone/storage/bucket/owner"
	"herringbone/storage/catalog/bucketlog"
	"herringbone/storage/catalog/db"
	"herringbone/storage/series"
)

const (
	EntryFormat = 1
	EntryPrefix = owner.Directory + "log/"
	// Checkpoints are named like the snapshots of earlier releases, which therefore notice that their catalog is stale.
	CopyPrefix     = owner.Directory + "copy-"
	checkpointName = CopyPrefix + "%010d-e%dt%di%s"
	copySuffix     = ".jsonl.zst"
	trimPrefix     = CopyPrefix + "trimmed-"

	ChallengeSuffix = ".challenge"
)

func EntryName(seq int64) string     { return fmt.Sprintf("%s%016d", EntryPrefix, seq) }
func ChallengeName(seq int64) string { return EntryName(seq) + ChallengeSuffix }

func InvitationName(p LogPosition) string { return EntryName(0) + ".invitation-" + p.ID }

// CheckpointName returns the name of a checkpoint of the state after p, written at a time in milliseconds.
func CheckpointName(p LogPosition, at int64) string {
	return fmt.Sprintf(checkpointName, p.Seq, p.Epoch, at, p.ID) + copySuffix
}

// LogPosition identifies an entry.
type LogPosition = bucketlog.Position

// Entry is one object of the log.
type Entry struct {
	Format      int    `json:"format"`
	LogPosition        // After this entry.
	Previous    string `json:"previous"` // The ID of the preceding entry. Empty if this one starts an epoch.
	Store       string `json:"store"`
	StoreEpoch  int64  `json:"store_epoch"` // catalog.Position.Epoch.
	Restored    int64  `json:"restored"`
	Schema      int64  `json:"schema"`
	Shared      bool   `json:"shared"` // The database is PostgreSQL.
	Writer      string `json:"writer"` // catalog.LogOptions.Self.

	Changes []db.TableChanges `json:"changes,omitempty"`
	Marks   []string          `json:"marks,omitempty"`
	Marked  []db.TableChanges `json:"marked,omitempty"`

	encoded []byte
}

func (e *Entry) StartsEpoch() bool { return e.Previous == "" }

// Describe returns nil for a nil entry.
func (e *Entry) Describe() *bucketlog.Entry {
	if e == nil {
		return nil
	}
	return &bucketlog.Entry{Position: e.LogPosition, StartsEpoch: e.StartsEpoch(), Store: e.Store, Restored: e.Restored, Shared: e.Shared, Writer: e.Writer}
}

// Encoded returns the content of the entry's object. It is nil until Encode has been called, unless the entry was decoded.
func (e *Entry) Encoded() []byte { return e.encoded }

var entryEncoder = sync.OnceValues(func() (*zstd.Encoder, error) {
	return zstd.NewWriter(nil, zstd.WithEncoderConcurrency(1), zstd.WithEncoderLevel(zstd.SpeedFastest), zstd.WithWindowSize(1<<17))
})

// encoding guards entryEncoder. Its stream interface, unlike EncodeAll, uses no channel, and so also works in simulated time.
var encoding sync.Mutex

func (e *Entry) Encode() error {
	z, err := entryEncoder()
	if err != nil {
		return err
	}
	encoding.Lock()
	defer encoding.Unlock()
	var b bytes.Buffer
	z.Reset(&b)
	err = errors.Join(json.NewEncoder(z).Encode(e), z.Close())
	e.encoded = b.Bytes()
	return err
}

func DecodeEntry(encoded []byte) (*Entry, error) {
	z, err := zstd.NewReader(bytes.NewReader(encoded), zstd.WithDecoderConcurrency(1))
	if err != nil {
		return nil, err
	}
	defer z.Close()
	e := &Entry{encoded: encoded}
	text, err := io.ReadAll(z)
	if err == nil {
		err = json.Unmarshal(text, e)
	}
	if e.Format > EntryFormat || e.Schema > db.SchemaOf(series.LatestFormat) {
		return nil, series.Errorf(db.ErrWrongHistory, "the catalog log requires a later version of Herringbone")
	}
	for _, c := range slices.Concat(e.Changes, e.Marked) {
		err = cmp.Or(err, c.Validate())
	}
	if err != nil {
		return nil, series.Errorf(series.ErrCorrupt, "the entry is corrupt: %w", err)
	}
	return e, nil
}

// Store is the log in one bucket.
type Store struct{ bucket.Bucket }

// New returns the log in a bucket, which must not cache reads.
func New(b bucket.Bucket) Store { return Store{b} }

func (b Store) Get(ctx context.Context, name string) ([]byte, error) {
	o, err := b.Open(ctx, name)
	if err != nil {
		return nil, err
	}
	defer o.Close()
	content := make([]byte, o.Size())
	_, err = io.ReadFull(io.NewSectionReader(o, 0, o.Size()), content)
	return content, err
}

func (b Store) Put(ctx context.Context, name string, content []byte) error {
	w, err := b.Create(ctx, name)
	if err != nil {
		return err
	}
	if _, err := w.Write(content); err != nil {
		return errors.Join(err, w.Abort())
	}
	return w.Commit()
}

// Touch creates an object that matters only by its name.
func (b Store) Touch(ctx context.Context, name string) error {
	if err := b.Put(ctx, name, []byte("\n")); !errors.Is(err, bucket.ErrExists) {
		return err
	}
	return nil
}

func (b Store) Exists(ctx context.Context, name string) (bool, error) {
	o, err := b.Open(ctx, name)
	if errors.Is(err, bucket.ErrNotFound) {
		return false, nil
	}
	if err != nil {
		return false, err
	}
	return true, o.Close()
}

// Entry reads an entry. The error wraps series.ErrCorrupt if it is missing or corrupt.
func (b Store) Entry(ctx context.Context, seq int64) (e *Entry, err error) {
	content, err := b.Get(ctx, EntryName(seq))
	if err == nil {
		e, err = DecodeEntry(content)
	}
	if err == nil && e.Seq != seq {
		err = series.Errorf(series.ErrCorrupt, "it contains entry %d", e.Seq)
	}
	if err != nil {
		return nil, fmt.Errorf("read %s: %w", EntryName(seq), err)
	}
	return e, nil
}

// Checkpoint is the state of the catalog after an entry.
type Checkpoint struct {
	Name, ID       string
	Seq, Epoch, At int64
}

// Index is the result of listing checkpoints and trim marks.
type Index struct {
	Checkpoints []Checkpoint // Oldest first.
	Trimmed     int64        // Lower entries are void.
	Highest     int64        // The highest number in any name.
	snapshot    int64        // The number of the last snapshot that is not a checkpoint.
	obsolete    []string     // Lower trim marks, and snapshots from before the log.
}

func (b Store) Index(ctx context.Context) (x Index, err error) {
	var mark string
	err = b.List(ctx, CopyPrefix, func(i bucket.Info) error {
		c := Checkpoint{Name: i.Name}
		name, isCopy := strings.CutSuffix(i.Name, copySuffix)
		fields, _ := fmt.Sscanf(name, checkpointName, &c.Seq, &c.Epoch, &c.At, &c.ID)
		var trimmed int64
		markFields, _ := fmt.Sscanf(i.Name, trimPrefix+"%d", &trimmed)
		switch {
		case isCopy && fields == 4 && len(c.ID) >= 16:
			x.Checkpoints = append(x.Checkpoints, c)
		case isCopy && fields > 0:
			x.obsolete, x.snapshot = append(x.obsolete, i.Name), c.Seq
		case markFields == 1:
			if mark != "" {
				x.obsolete = append(x.obsolete, mark)
			}
			mark, x.Trimmed = i.Name, trimmed
		}
		x.Highest = max(x.Highest, c.Seq, x.Trimmed)
		return nil
	})
	return x, err
}

// Covers reports whether a position is not trimmed, and belongs to an epoch that this bucket has a checkpoint of.
func (x Index) Covers(p LogPosition) bool {
	return p.Seq >= x.Trimmed && slices.ContainsFunc(x.Checkpoints, func(c Checkpoint) bool { return c.Epoch == p.Epoch })
}

// CheckpointAfter reports whether a checkpoint of a position's epoch is later than the position.
func (x Index) CheckpointAfter(p LogPosition) bool {
	return slices.ContainsFunc(x.Checkpoints, func(c Checkpoint) bool { return c.Epoch == p.Epoch && c.Seq > p.Seq })
}

// ReachesBackTo reports whether the log still has an entry, or a checkpoint that is no later.
func (x Index) ReachesBackTo(seq int64) bool {
	return x.Trimmed <= seq || slices.ContainsFunc(x.Checkpoints, func(c Checkpoint) bool { return c.Seq <= seq })
}

// View is the state of the log at one time.
type View struct {
	Index
	Last int64 // The number of the last entry, or 0 if there is no log.
	// Head is that entry. If it is corrupt, Head is an earlier one, or nil.
	Head *Entry
	Gap  bool // An entry between the last checkpoint and the last entry is missing.
}

// View finds the end of the log. It lists a thousand numbers at a time, starting at the last checkpoint.
func (b Store) View(ctx context.Context) (v View, err error) {
	v.Index, err = b.Index(ctx)
	if err != nil {
		return v, err
	}
	var found []int64
	visit := func(i bucket.Info) error {
		if seq, err := strconv.ParseInt(strings.TrimPrefix(i.Name, EntryPrefix), 10, 64); err == nil && seq >= v.Trimmed {
			found, v.Last = append(found, seq), seq
		}
		return nil
	}
	for from, more := v.Highest/1000*1000, len(v.Checkpoints) > 0; more && err == nil; from += 1000 {
		err = b.List(ctx, strings.TrimSuffix(EntryName(from), "000"), visit)
		more = v.Last >= from
	}
	if err == nil && len(found) == 0 {
		err = b.List(ctx, EntryPrefix, visit)
	}
	if err == nil {
		found, err = b.confirmListing(ctx, &v, found)
	}
	if err != nil {
		return v, err
	}
	if v.snapshot > 0 && !slices.ContainsFunc(v.Checkpoints, func(c Checkpoint) bool { return c.Seq >= v.snapshot }) {
		return v.Abandoned(), nil // Only a catalog that has claimed the bucket writes a snapshot after a checkpoint.
	}
	for _, seq := range slices.Backward(found) {
		v.Head, err = b.Entry(ctx, seq)
		if !errors.Is(err, series.ErrCorrupt) {
			return v, err
		}
	}
	return v, nil
}

// confirmListing asks for each entry that a listing lacks, because some stores list a new object only after a while. It
// sets v.Last and v.Gap, and returns found with the entries that follow it.
func (b Store) confirmListing(ctx context.Context, v *View, found []int64) ([]int64, error) {
	for seq := max(v.Highest+1, v.Trimmed); seq < v.Last && !v.Gap; seq++ {
		if _, listed := slices.BinarySearch(found, seq); listed {
			continue
		}
		exists, err := b.Exists(ctx, EntryName(seq))
		if err != nil {
			return nil, err
		}
		v.Gap = !exists
	}
	// An epoch can skip numbers, so the log continues either after the last listed entry or at the last checkpoint.
	for _, from := range []int64{max(v.Last+1, v.Trimmed), v.Highest} {
		for seq := from; seq > v.Last; seq++ {
			exists, err := b.Exists(ctx, EntryName(seq))
			if err != nil {
				return nil, err
			}
			if !exists {
				break
			}
			found, v.Last = append(found, seq), seq
		}
	}
	return found, nil
}

// Abandoned returns the view of a log that the store has left behind in a rollback to an earlier release.
func (v View) Abandoned() View {
	return View{Index: Index{Trimmed: v.Trimmed, Highest: max(v.Highest, v.Last)}}
}

// Writer returns the writer of the last readable entry.
func (v View) Writer() string {
	if v.Head == nil {
		return ""
	}
	return v.Head.Writer
}

func (v View) Intact() bool { return v.Head != nil && v.Head.Seq == v.Last }

// ReplayBatch is how many entries are downloaded at once, and applied in one transaction.
const ReplayBatch = 16

// Download returns a batch of the entries that continue from at, up to number last, and why it is incomplete.
func (b Store) Download(ctx context.Context, at LogPosition, last int64) ([]*Entry, error) {
	entries := make([]*Entry, min(last-at.Seq, ReplayBatch))
	errs := make([]error, len(entries))
	var downloads sync.WaitGroup
	for i := range entries {
		downloads.Go(func() { entries[i], errs[i] = b.Entry(ctx, at.Seq+1+int64(i)) })
	}
	downloads.Wait()
	x, err := b.Index(ctx)
	if err != nil {
		return nil, err
	}
	for i, e := range entries {
		if errs[i] != nil {
			return entries[:i], errs[i]
		}
		if e.Seq < x.Trimmed || e.Previous != at.ID {
			return entries[:i], series.Errorf(series.ErrCorrupt, "%s does not continue the database's history", EntryName(e.Seq))
		}
		at = e.LogPosition
	}
	return entries, nil
}
