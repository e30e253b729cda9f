package catalog

import (
	"bytes"
	"cmp"
	"context"
	"crypto/rand"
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
	"herringbone/storage/catalog/db"
	"herringbone/storage/series"
)

// This file names, encodes and lists the objects of the log. See LOG.md.

const (
	entryFormat = 1
	entryPrefix = owner.Directory + "log/"
	// Checkpoints are named like the snapshots of earlier releases, which therefore notice that their catalog is stale.
	copyPrefix     = owner.Directory + "copy-"
	checkpointName = copyPrefix + "%010d-e%dt%di%s"
	copySuffix     = ".jsonl.zst"
	trimPrefix     = copyPrefix + "trimmed-"

	challengeSuffix = ".challenge"
)

func entryName(seq int64) string     { return fmt.Sprintf("%s%016d", entryPrefix, seq) }
func challengeName(seq int64) string { return entryName(seq) + challengeSuffix }
func newLogID() string               { return strings.ToLower(rand.Text()[:16]) }

func invitationName(p LogPosition) string { return entryName(0) + ".invitation-" + p.ID }

// logEntry is one object of the log.
type logEntry struct {
	Format      int    `json:"format"`
	LogPosition        // After this entry.
	Previous    string `json:"previous"` // The ID of the preceding entry. Empty if this one starts an epoch.
	Store       string `json:"store"`
	StoreEpoch  int64  `json:"store_epoch"` // Position.Epoch.
	Restored    int64  `json:"restored"`
	Schema      int64  `json:"schema"`
	Shared      bool   `json:"shared"` // The database is PostgreSQL.
	Writer      string `json:"writer"` // LogOptions.Self.

	Changes []db.TableChanges `json:"changes,omitempty"`
	Marks   []string          `json:"marks,omitempty"`
	Marked  []db.TableChanges `json:"marked,omitempty"`

	encoded []byte
}

func (e *logEntry) startsEpoch() bool { return e.Previous == "" }

var entryEncoder = sync.OnceValues(func() (*zstd.Encoder, error) {
	return zstd.NewWriter(nil, zstd.WithEncoderConcurrency(1), zstd.WithEncoderLevel(zstd.SpeedFastest), zstd.WithWindowSize(1<<17))
})

// encoding guards entryEncoder. Its stream interface, unlike EncodeAll, uses no channel, and so also works in simulated time.
var encoding sync.Mutex

func (e *logEntry) encode() error {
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

func decodeEntry(encoded []byte) (*logEntry, error) {
	z, err := zstd.NewReader(bytes.NewReader(encoded), zstd.WithDecoderConcurrency(1))
	if err != nil {
		return nil, err
	}
	defer z.Close()
	e := &logEntry{encoded: encoded}
	text, err := io.ReadAll(z)
	if err == nil {
		err = json.Unmarshal(text, e)
	}
	if e.Format > entryFormat || e.Schema > schemaOf(series.LatestFormat) {
		return nil, series.Errorf(ErrWrongHistory, "the catalog log requires a later version of Herringbone")
	}
	for _, c := range slices.Concat(e.Changes, e.Marked) {
		err = cmp.Or(err, c.Validate())
	}
	if err != nil {
		return nil, series.Errorf(series.ErrCorrupt, "the entry is corrupt: %w", err)
	}
	return e, nil
}

// logObjects is the log in one bucket.
type logObjects struct{ bucket.Bucket }

func (b logObjects) get(ctx context.Context, name string) ([]byte, error) {
	o, err := b.Open(ctx, name)
	if err != nil {
		return nil, err
	}
	defer o.Close()
	content := make([]byte, o.Size())
	_, err = io.ReadFull(io.NewSectionReader(o, 0, o.Size()), content)
	return content, err
}

func (b logObjects) put(ctx context.Context, name string, content []byte) error {
	w, err := b.Create(ctx, name)
	if err != nil {
		return err
	}
	if _, err := w.Write(content); err != nil {
		return errors.Join(err, w.Abort())
	}
	return w.Commit()
}

// touch creates an object that matters only by its name.
func (b logObjects) touch(ctx context.Context, name string) error {
	if err := b.put(ctx, name, []byte("\n")); !errors.Is(err, bucket.ErrExists) {
		return err
	}
	return nil
}

func (b logObjects) exists(ctx context.Context, name string) (bool, error) {
	o, err := b.Open(ctx, name)
	if errors.Is(err, bucket.ErrNotFound) {
		return false, nil
	}
	if err != nil {
		return false, err
	}
	return true, o.Close()
}

// entry reads an entry. The error wraps series.ErrCorrupt if it is missing or corrupt.
func (b logObjects) entry(ctx context.Context, seq int64) (e *logEntry, err error) {
	content, err := b.get(ctx, entryName(seq))
	if err == nil {
		e, err = decodeEntry(content)
	}
	if err == nil && e.Seq != seq {
		err = series.Errorf(series.ErrCorrupt, "it contains entry %d", e.Seq)
	}
	if err != nil {
		return nil, fmt.Errorf("read %s: %w", entryName(seq), err)
	}
	return e, nil
}

// checkpoint is the state of the catalog after an entry.
type checkpoint struct {
	name, id       string
	seq, epoch, at int64
}

// logIndex is the result of listing checkpoints and trim marks.
type logIndex struct {
	checkpoints []checkpoint // Oldest first.
	trimmed     int64        // Lower entries are void.
	highest     int64        // The highest number in any name.
	snapshot    int64        // The number of the last snapshot that is not a checkpoint.
	obsolete    []string     // Lower trim marks, and snapshots from before the log.
}

func (b logObjects) index(ctx context.Context) (x logIndex, err error) {
	var mark string
	err = b.List(ctx, copyPrefix, func(i bucket.Info) error {
		c := checkpoint{name: i.Name}
		name, isCopy := strings.CutSuffix(i.Name, copySuffix)
		fields, _ := fmt.Sscanf(name, checkpointName, &c.seq, &c.epoch, &c.at, &c.id)
		var trimmed int64
		markFields, _ := fmt.Sscanf(i.Name, trimPrefix+"%d", &trimmed)
		switch {
		case isCopy && fields == 4 && len(c.id) >= 16:
			x.checkpoints = append(x.checkpoints, c)
		case isCopy && fields > 0:
			x.obsolete, x.snapshot = append(x.obsolete, i.Name), c.seq
		case markFields == 1:
			if mark != "" {
				x.obsolete = append(x.obsolete, mark)
			}
			mark, x.trimmed = i.Name, trimmed
		}
		x.highest = max(x.highest, c.seq, x.trimmed)
		return nil
	})
	return x, err
}

// covers reports whether a position is not trimmed, and belongs to an epoch that this bucket has a checkpoint of.
func (x logIndex) covers(p LogPosition) bool {
	return p.Seq >= x.trimmed && slices.ContainsFunc(x.checkpoints, func(c checkpoint) bool { return c.epoch == p.Epoch })
}

// checkpointAfter reports whether a checkpoint of a position's epoch is later than the position.
func (x logIndex) checkpointAfter(p LogPosition) bool {
	return slices.ContainsFunc(x.checkpoints, func(c checkpoint) bool { return c.epoch == p.Epoch && c.seq > p.Seq })
}

// reachesBackTo reports whether the log still has an entry, or a checkpoint that is no later.
func (x logIndex) reachesBackTo(seq int64) bool {
	return x.trimmed <= seq || slices.ContainsFunc(x.checkpoints, func(c checkpoint) bool { return c.seq <= seq })
}

// logView is the state of the log at one time.
type logView struct {
	logIndex
	last int64 // The number of the last entry, or 0 if there is no log.
	// head is that entry. If it is corrupt, head is an earlier one, or nil.
	head *logEntry
	gap  bool // An entry between the last checkpoint and the last entry is missing.
}

// view finds the end of the log. It lists a thousand numbers at a time, starting at the last checkpoint.
func (b logObjects) view(ctx context.Context) (v logView, err error) {
	v.logIndex, err = b.index(ctx)
	if err != nil {
		return v, err
	}
	var found []int64
	visit := func(i bucket.Info) error {
		if seq, err := strconv.ParseInt(strings.TrimPrefix(i.Name, entryPrefix), 10, 64); err == nil && seq >= v.trimmed {
			found, v.last = append(found, seq), seq
		}
		return nil
	}
	for from, more := v.highest/1000*1000, len(v.checkpoints) > 0; more && err == nil; from += 1000 {
		err = b.List(ctx, strings.TrimSuffix(entryName(from), "000"), visit)
		more = v.last >= from
	}
	if err == nil && len(found) == 0 {
		err = b.List(ctx, entryPrefix, visit)
	}
	if err == nil {
		found, err = b.confirmListing(ctx, &v, found)
	}
	if err != nil {
		return v, err
	}
	if v.snapshot > 0 && !slices.ContainsFunc(v.checkpoints, func(c checkpoint) bool { return c.seq >= v.snapshot }) {
		return v.abandoned(), nil // Only a catalog that has claimed the bucket writes a snapshot after a checkpoint.
	}
	for _, seq := range slices.Backward(found) {
		v.head, err = b.entry(ctx, seq)
		if !errors.Is(err, series.ErrCorrupt) {
			return v, err
		}
	}
	return v, nil
}

// confirmListing asks for each entry that a listing lacks, because some stores list a new object only after a while. It
// sets v.last and v.gap, and returns found with the entries that follow it.
func (b logObjects) confirmListing(ctx context.Context, v *logView, found []int64) ([]int64, error) {
	for seq := max(v.highest+1, v.trimmed); seq < v.last && !v.gap; seq++ {
		if _, listed := slices.BinarySearch(found, seq); listed {
			continue
		}
		exists, err := b.exists(ctx, entryName(seq))
		if err != nil {
			return nil, err
		}
		v.gap = !exists
	}
	// An epoch can skip numbers, so the log continues either after the last listed entry or at the last checkpoint.
	for _, from := range []int64{max(v.last+1, v.trimmed), v.highest} {
		for seq := from; seq > v.last; seq++ {
			exists, err := b.exists(ctx, entryName(seq))
			if err != nil {
				return nil, err
			}
			if !exists {
				break
			}
			found, v.last = append(found, seq), seq
		}
	}
	return found, nil
}

// abandoned returns the view of a log that the store has left behind in a rollback to an earlier release.
func (v logView) abandoned() logView {
	return logView{logIndex: logIndex{trimmed: v.trimmed, highest: max(v.highest, v.last)}}
}

// viewFor is view for a database at p, which an earlier release may have used to claim the bucket. A claim records the
// name of the last checkpoint.
func (b logObjects) viewFor(ctx context.Context, d *database, p Position) (logView, error) {
	v, err := b.view(ctx)
	sameStore := v.head != nil && p.Store == v.head.Store && p.Restored == v.head.Restored
	mayHaveClaimed := sameStore && p.Log.Seq == 0 && p.Epoch > v.head.StoreEpoch
	if !mayHaveClaimed {
		return v, err
	}
	var claimed string
	err = d.Read(ctx, func(t *transaction) (err error) {
		claimed, err = readBucketProperty(ctx, t, owner.CopiesProperty)
		return err
	})
	if slices.ContainsFunc(v.checkpoints, func(c checkpoint) bool { return strings.Contains(claimed, c.name) }) {
		v = v.abandoned()
	}
	return v, err
}

// writer returns the writer of the last readable entry.
func (v logView) writer() string {
	if v.head == nil {
		return ""
	}
	return v.head.Writer
}

func (v logView) intact() bool { return v.head != nil && v.head.Seq == v.last }

// HasLog reports whether a bucket has a catalog log.
func HasLog(ctx context.Context, b bucket.Bucket) (bool, error) {
	v, err := logObjects{b}.view(ctx)
	return v.last > 0, err
}
