package backup

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"path/filepath"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/klauspost/compress/zstd"

	"herringbone/storage/bucket"
	"herringbone/storage/fsys"
	"herringbone/storage/head"
	"herringbone/storage/series"
	"herringbone/storage/wal"
)

// Log is the write-ahead log of a running node.
type Log struct {
	FS   fsys.FS
	Dir  string // Of its segments.
	Name string // What the catalog calls it. Nodes that keep the same samples have one name.
	Node string
}

// mostStretch bounds one object, and the memory for it.
const mostStretch = 32 << 20

// CopyLog copies what was written to a log since the last call, or since another process' last one.
func (b *Backup) CopyLog(ctx context.Context, l Log) error {
	b.mu.Lock()
	defer b.mu.Unlock()
	if err := b.copyLog(ctx, l); err != nil {
		return fmt.Errorf("back up the write-ahead log: %w", err)
	}
	return nil
}

func (b *Backup) copyLog(ctx context.Context, l Log) error {
	prefix := logs + escaped(l.Name) + "/" + escaped(l.Node) + "/"
	if b.logs == nil {
		there := map[string]int64{}
		all, err := stretches(ctx, b.to, prefix)
		if err != nil {
			return err
		}
		for _, s := range all {
			there[s.segment] = max(there[s.segment], s.to)
		}
		b.logs = there
	}
	segments, err := wal.List(l.FS, l.Dir)
	if errors.Is(err, fs.ErrNotExist) {
		return nil
	}
	if err != nil {
		return err
	}
	for _, number := range segments {
		segment := prefix + fmt.Sprintf("%020d", number)
		if err := b.copySegment(ctx, l, number, segment); err != nil && !errors.Is(err, fs.ErrNotExist) { // It is in files by now.
			return err
		}
	}
	return nil
}

func (b *Backup) copySegment(ctx context.Context, l Log, number uint64, segment string) error {
	file, err := l.FS.Open(filepath.Join(l.Dir, wal.Name(number)))
	if err != nil {
		return err
	}
	defer file.Close() // Only read.
	size, err := file.Size()
	if err != nil {
		return err
	}
	for b.logs[segment] < size {
		from := b.logs[segment]
		to := min(size, from+mostStretch)
		if err := b.writeStretch(ctx, io.NewSectionReader(file, from, to-from), fmt.Sprintf("%s/%020d-%020d-%s.zst", segment, from, to, b.now().UTC().Format(timeFormat))); err != nil {
			return err
		}
		b.logs[segment] = to
		b.copied.Add(to - from)
	}
	return nil
}

func (b *Backup) writeStretch(ctx context.Context, from io.Reader, name string) error {
	w, err := b.to.Create(ctx, name)
	if err != nil {
		return err
	}
	z, err := zstd.NewWriter(w, zstd.WithEncoderConcurrency(1), zstd.WithEncoderLevel(zstd.SpeedFastest))
	if err == nil {
		_, err = io.Copy(z, from)
		err = errors.Join(err, z.Close())
	}
	if err != nil {
		return errors.Join(err, w.Abort())
	}
	return w.Commit()
}

// stretch is one of a segment.
type stretch struct {
	name    string
	log     string // As escaped.
	segment string // What the names of its segment's begin with.
	number  uint64 // Of the segment.
	from    int64  // Bytes, as is to.
	to      int64
	at      time.Time
}

var stretchName = regexp.MustCompile(`^(` + logs + `([^/]+)/[^/]+/(\d{20}))/(\d{20})-(\d{20})-(\d{8}T\d{6}\.\d{3}Z)\.zst$`)

// stretches lists those of logs, in the order of names.
func stretches(ctx context.Context, b bucket.Bucket, prefix string) (list []stretch, err error) {
	err = b.List(ctx, prefix, func(i bucket.Info) error {
		m := stretchName.FindStringSubmatch(i.Name)
		if m == nil {
			return nil
		}
		s := stretch{name: i.Name, segment: m[1], log: m[2]}
		var errs [4]error
		s.number, errs[0] = strconv.ParseUint(m[3], 10, 64)
		s.from, errs[1] = strconv.ParseInt(m[4], 10, 64)
		s.to, errs[2] = strconv.ParseInt(m[5], 10, 64)
		s.at, errs[3] = time.Parse(timeFormat, m[6])
		if errors.Join(errs[:]...) == nil {
			list = append(list, s)
		}
		return nil
	})
	if err != nil {
		return nil, fmt.Errorf("list the write-ahead logs of the backup: %w", err)
	}
	return list, nil
}

// needed keeps the stretches that a point needs: of what was in no file then, by the positions in its
// catalog.
func needed(all []stretch, at time.Time, inFiles map[string]uint64) []stretch {
	flushed := map[string]uint64{}
	for log, segment := range inFiles {
		flushed[escaped(log)] = segment
	}
	return slices.DeleteFunc(slices.Clone(all), func(s stretch) bool { return s.at.After(at) || s.number <= flushed[s.log] })
}

// Joined is what became of the logs of a backup.
type Joined struct {
	Segments int
	Bytes    int64
	Damaged  []string // What could not be read, and why.
}

// joinLogs writes stretches as segments of a new log in dir, from a number on. Of several nodes with the same
// log, each frame is taken once: one that a node lacked another one has. scratch is a directory for
// a while.
func joinLogs(ctx context.Context, from bucket.Bucket, all []stretch, files fsys.FS, dir, scratch string, next uint64) (j Joined, err error) {
	slices.SortFunc(all, func(a, b stretch) int {
		return cmp.Or(strings.Compare(a.log, b.log), cmp.Compare(a.number, b.number), strings.Compare(a.segment, b.segment), cmp.Compare(a.from, b.from), a.at.Compare(b.at))
	})
	for len(all) > 0 {
		same := func(s stretch) bool { return s.log != all[0].log || s.number != all[0].number }
		n := slices.IndexFunc(all, same)
		if n < 0 {
			n = len(all)
		}
		if err := joinSegment(ctx, from, all[:n], files, dir, scratch, next, &j); err != nil {
			return j, err
		}
		all = all[n:]
		next++
	}
	return j, nil
}

func joinSegment(ctx context.Context, from bucket.Bucket, all []stretch, files fsys.FS, dir, scratch string, number uint64, j *Joined) (err error) {
	to, err := wal.Create(files, dir, number)
	if err != nil {
		return err
	}
	defer func() { err = errors.Join(err, to.Close()) }()
	type id struct{ origin, number uint64 }
	taken, synced := map[id]bool{}, int64(0)
	for len(all) > 0 {
		n := slices.IndexFunc(all, func(s stretch) bool { return s.segment != all[0].segment })
		if n < 0 {
			n = len(all)
		}
		if err := fetchSegment(ctx, from, all[:n], files, scratch, j); err != nil {
			return err
		}
		report, err := wal.Verify(files, scratch, all[0].number, true, func(frame []byte) error {
			h, _ := head.ParseFrame(frame)
			if h.Origin != 0 && taken[id{h.Origin, h.Number}] {
				return nil
			}
			taken[id{h.Origin, h.Number}] = true
			end, err := to.Enqueue(frame)
			if err == nil && end-synced > mostStretch { // What is not synced is in memory.
				err, synced = to.Sync(end), end
			}
			return err
		})
		if err != nil {
			return err
		}
		for _, d := range report.Damaged {
			j.Damaged = append(j.Damaged, fmt.Sprintf("%s: %v", all[0].segment, d))
		}
		if err := files.Remove(filepath.Join(scratch, wal.Name(all[0].number))); err != nil {
			return err
		}
		all = all[n:]
	}
	j.Segments++
	j.Bytes += to.Size()
	return to.Sync(to.Size())
}

// fetchSegment puts the stretches of one node's segment together, up to the first that is missing.
func fetchSegment(ctx context.Context, from bucket.Bucket, all []stretch, files fsys.FS, scratch string, j *Joined) (err error) {
	to, err := files.Create(filepath.Join(scratch, wal.Name(all[0].number)))
	if err != nil {
		return err
	}
	defer func() { err = errors.Join(err, to.Close()) }()
	end := int64(0)
	for _, s := range all {
		if s.to <= end { // Two processes copied it.
			continue
		}
		if s.from > end {
			j.Damaged = append(j.Damaged, fmt.Sprintf("%s: bytes %d to %d are missing", s.segment, end, s.from))
			return nil
		}
		if err := fetchStretch(ctx, from, s, end-s.from, to); errors.Is(err, series.ErrCorrupt) {
			j.Damaged = append(j.Damaged, err.Error())
			return nil
		} else if err != nil {
			return err
		}
		end = s.to
	}
	return nil
}

func fetchStretch(ctx context.Context, from bucket.Bucket, s stretch, skip int64, to io.Writer) error {
	o, err := from.Open(ctx, s.name)
	if err != nil {
		return err
	}
	defer o.Close() // Only read.
	z, err := zstd.NewReader(io.NewSectionReader(o, 0, o.Size()), zstd.WithDecoderConcurrency(1))
	if err != nil {
		return fmt.Errorf("read %s: %w", s.name, err)
	}
	defer z.Close()
	text, err := io.ReadAll(io.LimitReader(z, mostStretch+1))
	if err != nil {
		return series.Errorf(series.ErrCorrupt, "read %s: %w", s.name, err)
	}
	if int64(len(text)) != s.to-s.from {
		return series.Errorf(series.ErrCorrupt, "read %s: it has %d bytes instead of %d", s.name, len(text), s.to-s.from)
	}
	_, err = to.Write(text[skip:])
	return err
}
