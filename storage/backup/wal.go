package backup

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"math"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/klauspost/compress/zstd"

	"herringbone/internal/fsys"
	"herringbone/storage/bucket"
	"herringbone/storage/head"
	"herringbone/storage/wal"
)

// Segment is the uploaded part of one node's WAL segment.
type Segment struct {
	Log    string  `json:"log"` // The name of the WAL in the catalog. The replicas of a shard share it.
	Node   string  `json:"node"`
	Number uint64  `json:"number"`
	Ranges []Range `json:"ranges"` // Contiguous, starting at offset 0.
	// Commit is the catalog version of the segment's flush, in an interim restore point with several private WALs.
	Commit int64 `json:"commit,omitempty"`
}

// Range is an object with the compressed bytes From to To (exclusive) of a segment.
type Range struct {
	Object
	From int64 `json:"from"`
	To   int64 `json:"to"`
}

func (s *Segment) name() string { return fmt.Sprintf("WAL segment %d of node %s", s.Number, s.Node) }

func (s *Segment) size() int64 {
	if len(s.Ranges) == 0 {
		return 0
	}
	return s.Ranges[len(s.Ranges)-1].To
}

// maxRange limits the size of a range, and so the memory needed for it.
const maxRange = 32 << 20

// uploader copies one node's WAL to the location. It trusts only what it has uploaded itself: a
// restart may have truncated or replaced any segment.
type uploader struct {
	to             bucket.Bucket
	timeline, node string
	dir, log       string
	progress       *Progress

	segments []Segment
	modified map[string]time.Time // Of each range, when it was first listed.
	// open keeps the segments readable after a flush has removed them, so that their ends can be uploaded.
	open    map[uint64]segmentFile
	flushed []Segment // See report.Flushed.
}

type segmentFile interface {
	io.ReaderAt
	io.Closer
	Size() (int64, error)
}

// maxFlushed bounds the size of a report, and the WAL that a restore has to replay.
const maxFlushed = 64

// release closes the segments, which frees the disk space of flushed ones. u may be nil.
func (u *uploader) release() {
	if u == nil {
		return
	}
	for number := range u.open {
		u.closeSegment(number)
	}
}

// openSegments opens all segments in the WAL directory.
func (u *uploader) openSegments() (present []uint64, err error) {
	numbers, err := wal.List(fsys.OS, u.dir)
	if err != nil && !errors.Is(err, fs.ErrNotExist) {
		return nil, err
	}
	if u.open == nil {
		u.open = map[uint64]segmentFile{}
	}
	for _, number := range numbers {
		file, err := fsys.OS.Open(filepath.Join(u.dir, wal.Name(number)))
		if errors.Is(err, fs.ErrNotExist) { // It has just been flushed.
			continue
		}
		if err != nil {
			return nil, err
		}
		u.closeSegment(number)
		u.open[number], present = file, append(present, number)
	}
	return present, nil
}

func (u *uploader) closeSegment(number uint64) {
	if file := u.open[number]; file != nil {
		_ = file.Close() // Only read.
		delete(u.open, number)
	}
}

// upload copies what was written since the last call, and repairs ranges that are missing or were modified.
// backedUp are the WAL positions of the newest restore point, or nil if there is none to extend.
func (u *uploader) upload(ctx context.Context, now time.Time, backedUp map[string]uint64) error {
	numbers, err := u.openSegments()
	if err != nil {
		return err
	}
	modified := map[string]time.Time{}
	unneeded := func(s Segment) bool { return backedUp == nil || s.Number <= backedUp[u.log] }
	u.flushed = slices.DeleteFunc(u.flushed, unneeded)
	for _, s := range u.segments {
		if slices.Contains(numbers, s.Number) {
			continue
		}
		if u.open[s.Number] != nil && !unneeded(s) {
			if err := u.uploadSegment(ctx, &s, now, modified); err != nil {
				return err
			}
			u.flushed = append(u.flushed[max(0, len(u.flushed)+1-maxFlushed):], s)
		}
		u.closeSegment(s.Number)
	}
	u.segments = slices.DeleteFunc(u.segments, func(s Segment) bool { return !slices.Contains(numbers, s.Number) })
	for _, number := range numbers {
		i := slices.IndexFunc(u.segments, func(s Segment) bool { return s.Number == number })
		if i < 0 {
			i, u.segments = len(u.segments), append(u.segments, Segment{Log: u.log, Node: u.node, Number: number})
		}
		if err := u.uploadSegment(ctx, &u.segments[i], now, modified); err != nil {
			return err
		}
	}
	u.modified = modified
	return nil
}

func (u *uploader) uploadSegment(ctx context.Context, s *Segment, now time.Time, modified map[string]time.Time) error {
	file := u.open[s.Number]
	size, err := file.Size()
	if err != nil {
		return err
	}
	prefix := fmt.Sprintf("%s%s/%s/%020d/", logs, u.timeline, escaped(u.node), s.Number)
	for s.size() < size {
		r := Range{From: s.size(), To: min(size, s.size()+maxRange)}
		r.Name = fmt.Sprintf("%s%020d-%020d-%s.zst", prefix, r.From, r.To, stamp(now))
		if err := u.uploadRange(ctx, file, &r); err != nil {
			return err
		}
		s.Ranges = append(s.Ranges, r)
	}
	existing, err := list(ctx, u.to, prefix)
	if err != nil {
		return err
	}
	for i, r := range s.Ranges {
		if seen, ok := u.modified[r.Name]; existing.check(r.Name, r.Size) == nil && (!ok || seen.Equal(existing[r.Name].Modified)) {
			modified[r.Name] = existing[r.Name].Modified
			continue
		}
		// The same bytes under the same name also repair earlier restore points.
		if err := u.to.Delete(ctx, r.Name); err != nil {
			return err
		}
		if err := u.uploadRange(ctx, file, &s.Ranges[i]); err != nil {
			return err
		}
	}
	return nil
}

var (
	rangeEncoder = sync.OnceValues(func() (*zstd.Encoder, error) {
		return zstd.NewWriter(nil, zstd.WithEncoderConcurrency(1), zstd.WithEncoderLevel(zstd.SpeedFastest))
	})
	rangeDecoder = sync.OnceValues(func() (*zstd.Decoder, error) {
		return zstd.NewReader(nil, zstd.WithDecoderConcurrency(1), zstd.WithDecoderMaxMemory(2*maxRange))
	})
)

func (u *uploader) uploadRange(ctx context.Context, segment io.ReaderAt, r *Range) error {
	z, err := rangeEncoder()
	if err != nil {
		return err
	}
	plain := make([]byte, r.To-r.From)
	if _, err := io.ReadFull(io.NewSectionReader(segment, r.From, r.To-r.From), plain); err != nil {
		return err
	}
	o, err := writeObject(ctx, u.to, r.Name, z.EncodeAll(plain, nil))
	if err != nil {
		return err
	}
	r.Object = o
	u.progress.copied.Add(r.To - r.From)
	return nil
}

// escaped turns any text into one part of an object name.
func escaped(text string) string {
	var b strings.Builder
	for i := range len(text) {
		c := text[i]
		if c >= 'a' && c <= 'z' || c >= 'A' && c <= 'Z' || c >= '0' && c <= '9' || c == '-' || c == '.' && i > 0 {
			b.WriteByte(c)
		} else {
			fmt.Fprintf(&b, "_%02x", c)
		}
	}
	return b.String()
}

// assembler writes the segments of a restore point as one new WAL.
type assembler struct {
	from         bucket.Bucket
	dir, scratch string // Existing directories for the result, and for one downloaded segment.
	damage       *damage
}

func (a *assembler) assemble(ctx context.Context, all []Segment) error {
	all = slices.SortedStableFunc(slices.Values(all), func(a, b Segment) int {
		flushed := cmp.Compare(cmp.Or(a.Commit, math.MaxInt64), cmp.Or(b.Commit, math.MaxInt64))
		return cmp.Or(flushed, strings.Compare(a.Log, b.Log), cmp.Compare(a.Number, b.Number))
	})
	for number := uint64(1); len(all) > 0; number++ {
		n := 1
		for n < len(all) && all[n].Log == all[0].Log && all[n].Number == all[0].Number {
			n++
		}
		if err := a.merge(ctx, all[:n], number); err != nil {
			return err
		}
		all = all[n:]
	}
	return nil
}

// merge writes the replicas of one segment as a single segment that has each frame once.
func (a *assembler) merge(ctx context.Context, replicas []Segment, number uint64) (err error) {
	to, err := wal.Create(fsys.OS, a.dir, number)
	if err != nil {
		return err
	}
	defer func() { err = errors.Join(err, to.Close()) }()
	type id struct{ origin, number uint64 }
	seen, synced := map[id]bool{}, int64(0)
	add := func(frame []byte) error {
		h, _ := head.ParseFrame(frame)
		if h.Origin != 0 && seen[id{h.Origin, h.Number}] {
			return nil
		}
		seen[id{h.Origin, h.Number}] = true
		end, err := to.Enqueue(frame)
		if err == nil && end-synced > maxRange { // Frames stay in memory until they are synced.
			err, synced = to.Sync(end), end
		}
		return err
	}
	// What follows a damaged range comes last: another replica may have the earlier writes that it overwrites.
	var broken []Segment
	for _, s := range replicas {
		gaps, err := a.read(ctx, s, false, add)
		if err != nil {
			return err
		}
		if gaps {
			broken = append(broken, s)
		}
	}
	for _, s := range broken {
		if _, err := a.read(ctx, s, true, add); err != nil {
			return err
		}
	}
	return nil
}

// read calls add with the frames of one replica: those before its first damaged range or, if pastGaps
// is set, the intact ones after it. It reports whether there is such a range.
func (a *assembler) read(ctx context.Context, s Segment, pastGaps bool, add func([]byte) error) (gaps bool, err error) {
	path := filepath.Join(a.scratch, wal.Name(s.Number))
	if gaps, err = a.download(ctx, s, pastGaps, path); err != nil {
		return gaps, err
	}
	report, err := wal.Verify(fsys.OS, a.scratch, s.Number, true, add)
	if !pastGaps { // Otherwise the damage is the gaps, which have been reported by name.
		for _, d := range report.Damaged {
			_ = a.damage.collect(corruptError(s.name(), fmt.Sprintf("%s at offset %d", d.Cause, d.Offset)))
		}
	}
	return gaps, errors.Join(err, fsys.OS.Remove(path))
}

// download checks all ranges of a segment, and writes those that read needs to a file. Frames are only
// valid at their original offsets, so omitted ranges become zeros.
func (a *assembler) download(ctx context.Context, s Segment, pastGaps bool, path string) (gaps bool, err error) {
	to, err := os.Create(path)
	if err != nil {
		return false, err
	}
	defer func() { err = errors.Join(err, to.Close()) }()
	end := int64(0)
	for i, r := range s.Ranges {
		if r.From > end { // Format 1 only, whose ranges come from a listing.
			gaps, _ = true, a.damage.collect(missingError("the WAL range before "+r.Name))
		}
		from := max(end, r.From) // Ranges of format 1 can overlap.
		end = max(end, r.To)
		plain, err := readRange(ctx, a.from, r)
		if errors.Is(err, ErrDamaged) && i < len(s.Ranges)-1 {
			_ = a.damage.collect(corruptError(s.name(), "later samples in it are also lost if the labels of their series were only in a damaged range"))
		}
		if err != nil {
			gaps, err = true, a.damage.collect(err)
		} else if gaps == pastGaps && from < r.To {
			_, err = to.WriteAt(plain[from-r.From:], from)
		}
		if err != nil {
			return gaps, err
		}
	}
	return gaps, nil
}

func readRange(ctx context.Context, from Opener, r Range) ([]byte, error) {
	z, err := rangeDecoder()
	if err != nil {
		return nil, err
	}
	compressed, err := readObject(ctx, from, r.Object)
	if err != nil {
		return nil, err
	}
	plain, err := z.DecodeAll(compressed, nil)
	switch {
	case err != nil:
		return nil, corruptError(r.Name, "it cannot be decompressed")
	case int64(len(plain)) != r.To-r.From:
		return nil, corruptError(r.Name, wrongSize)
	}
	return plain, nil
}
