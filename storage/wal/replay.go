package wal

import (
	"bytes"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"path/filepath"

	"herringbone/internal/fsys"
	"herringbone/internal/human"
	"herringbone/storage/series"
)

// maxDamage bounds how many damaged stretches of a segment are listed and kept
// aside singly. The last one listed reaches to the end of the segment.
const maxDamage = 64

// Report says what a replay found in one segment.
type Report struct {
	Segment string // Path.
	Bytes   int64  // Length before a torn tail was cut.
	Records int    // That were given to the caller.

	Torn        *Damage  // Cut from the end of the newest segment, else nil.
	Damaged     []Damage // In the order of offsets.
	MoreDamaged int      // Stretches that are part of the last one listed.
}

// Damage is a stretch of a segment that holds no whole record. It is an error
// that wraps series.ErrCorrupt.
type Damage struct {
	Segment string // Path.
	Offset  int64
	Length  int64
	Cause   string // What was seen first.
	Aside   string // Path of a copy of the bytes; empty after Verify, and if the disk was full.
}

func (d Damage) Error() string {
	s := fmt.Sprintf("%s: %s of corrupt data at offset %d: %s", d.Segment, human.Bytes(d.Length), d.Offset, d.Cause)
	if d.Aside != "" {
		s += "; copy saved to " + d.Aside
	}
	return s
}

// Unwrap returns series.ErrCorrupt.
func (d Damage) Unwrap() error { return series.ErrCorrupt }

// Replay gives fn every record of segment seq, in the order of Enqueue. A record
// belongs to the caller only until fn returns. An error of fn ends the replay
// and is returned, wrapped; the segment is then as it was.
//
// The bytes that hold no whole record are copied to a file beside the segment.
// If the segment is the newest and they reach to its end they are its torn tail,
// and cut; everything else stays where it is until Remove. Both are durable when
// Replay returns. A replay may be repeated: it gives the same records.
//
// On a full disk nothing is copied and nothing is cut: what can be read must not wait
// for space. A torn tail then counts as damage once the segment is not the newest.
//
// Memory: the longest record and a fixed buffer, whatever the segment's size.
//
// Errors: damage is not an error but part of the Report. An error means that
// the replay is not complete: bytes could not be read or kept aside,
// ErrVersion, or ErrForeign.
func Replay(files fsys.FS, dir string, seq uint64, newest bool, fn func(rec []byte) error) (Report, error) {
	return replay(files, filepath.Join(dir, Name(seq)), seq, newest, fn, saveDamage(files))
}

// ReplayFile is Replay for a segment that has any file name and may have been the newest.
func ReplayFile(files fsys.FS, path string, seq uint64, fn func(rec []byte) error) (Report, error) {
	return replay(files, path, seq, true, fn, saveDamage(files))
}

func saveDamage(files fsys.FS) func(*evidence, *Damage, string) error {
	return func(e *evidence, d *Damage, infix string) (err error) {
		d.Aside, err = e.keep(infix, d.Offset, d.Length)
		if err == nil && infix == tornInfix {
			err = files.Truncate(d.Segment, d.Offset)
		}
		if series.DiskFull(err) {
			err = nil
		}
		return err
	}
}

// Verify is Replay without a change of any file.
func Verify(files fsys.FS, dir string, seq uint64, newest bool, fn func(rec []byte) error) (Report, error) {
	return replay(files, filepath.Join(dir, Name(seq)), seq, newest, fn, func(*evidence, *Damage, string) error { return nil })
}

func replay(files fsys.FS, path string, seq uint64, newest bool, fn func([]byte) error,
	secure func(*evidence, *Damage, string) error,
) (r Report, err error) {
	r.Segment = path
	defer func() {
		if err != nil {
			err = fmt.Errorf("replay WAL segment %s: %w", r.Segment, err)
		}
	}()
	file, err := files.Open(r.Segment)
	if err != nil {
		return r, err
	}
	defer func() { err = errors.Join(err, file.Close()) }()
	if r.Bytes, err = file.Size(); err != nil {
		return r, err
	}
	e := &evidence{files: files, dir: filepath.Dir(path), seq: seq, from: file}
	s := scan{window: window{file: file, size: r.Bytes}, seq: seq}
	s.record = func(rec []byte, _ int64) error {
		r.Records++
		return fn(rec)
	}
	s.damage = func(from, to int64, cause string) error {
		d := &Damage{Segment: r.Segment, Offset: from, Length: to - from, Cause: cause}
		if newest && to == r.Bytes {
			r.Torn = d
			return secure(e, d, tornInfix)
		}
		if d = r.list(d); d == nil {
			return nil
		}
		return secure(e, d, damagedInfix)
	}
	return r, s.run()
}

// list adds d to the listed damage and returns the entry, or nil if d is part
// of the last entry.
func (r *Report) list(d *Damage) *Damage {
	if len(r.Damaged) == maxDamage {
		r.MoreDamaged++
		return nil
	}
	if len(r.Damaged) == maxDamage-1 {
		d.Length = r.Bytes - d.Offset
		d.Cause += "; further corrupt records are not listed"
	}
	r.Damaged = append(r.Damaged, *d)
	return &r.Damaged[len(r.Damaged)-1]
}

// scan reads one segment from front to back.
type scan struct {
	window
	seq   uint64
	salt  uint64
	known bool // salt is known: from the header, or else from the first frame.

	// record gets every whole record, and where its frame starts.
	record func(rec []byte, offset int64) error
	// damage gets every stretch of bytes that is not a whole record, with what
	// was seen first in it. Neighbouring ones are one.
	damage func(from, to int64, cause string) error

	hit      bool // A stretch is open.
	from, to int64
	cause    string
}

func (s *scan) run() error {
	pos, err := s.header()
	for err == nil && pos < s.size {
		pos, err = s.next(pos)
	}
	if err != nil {
		return err
	}
	return s.closeDamage()
}

func (s *scan) header() (pos int64, err error) {
	if s.size == 0 {
		return 0, nil // Made, and lost power before its first byte.
	}
	b, err := s.bytes(0, headerSize)
	if err != nil {
		return 0, err
	}
	s.salt, s.known, err = parseHeader(b, s.seq)
	if err == nil && !s.known {
		err = s.addDamage(0, int64(len(b)), "invalid segment header")
	}
	return int64(len(b)), err
}

// next handles what stands at pos and returns where it ends.
func (s *scan) next(pos int64) (int64, error) {
	f, ok, err := s.frame(pos)
	switch {
	case err != nil:
		return 0, err
	case !ok:
		to, err := s.resync(pos + 1)
		if err != nil {
			return 0, err
		}
		return to, s.addDamage(pos, to, "invalid record header")
	case f.end() > s.size:
		return s.size, s.addDamage(pos, s.size, "truncated record")
	}
	b, err := s.bytes(pos+frameSize, f.length)
	switch {
	case err != nil:
		return 0, err
	case checksum(b) != f.payload:
		// The header is whole, so its length can be trusted, and what looks like
		// a frame inside the record is not looked at.
		return f.end(), s.addDamage(pos, f.end(), "record checksum mismatch")
	}
	if err := s.closeDamage(); err != nil {
		return 0, err
	}
	if err := s.record(b, pos); err != nil {
		return 0, fmt.Errorf("record at offset %d: %w", pos, err)
	}
	return f.end(), nil
}

// frame parses the frame's header at pos.
func (s *scan) frame(pos int64) (f frame, ok bool, err error) {
	b, err := s.bytes(pos, frameSize)
	if err != nil {
		return frame{}, false, err
	}
	if f, ok = parseFrame(b, pos); !ok {
		return frame{}, false, nil
	}
	if !s.known {
		s.salt, s.known = f.salt, true
	}
	return f, f.salt == s.salt, nil
}

// resync returns the offset of the first frame's header at or after pos, or the
// end of the file.
func (s *scan) resync(pos int64) (int64, error) {
	for pos+frameSize <= s.size {
		b, err := s.rest(pos, frameSize)
		if err != nil {
			return 0, err
		}
		i := bytes.Index(b, []byte(frameMagic))
		if i < 0 {
			pos += int64(len(b) - len(frameMagic) + 1)
			continue
		}
		pos += int64(i)
		if _, ok, err := s.frame(pos); ok || err != nil {
			return pos, err
		}
		pos++
	}
	return s.size, nil
}

func (s *scan) addDamage(from, to int64, cause string) error {
	if s.hit && s.to == from {
		s.to = to
		return nil
	}
	err := s.closeDamage()
	s.hit, s.from, s.to, s.cause = true, from, to, cause
	return err
}

func (s *scan) closeDamage() error {
	if !s.hit {
		return nil
	}
	s.hit = false
	return s.damage(s.from, s.to, s.cause)
}

// readAhead is how many bytes a window reads at once.
const readAhead = 512 << 10

// window reads a file from front to back through one buffer, which grows to the
// longest piece asked for.
type window struct {
	file io.ReaderAt
	size int64  // Of the file.
	at   int64  // Offset of buf.
	buf  []byte // Shared with what bytes has returned.
}

// bytes returns n bytes at offset off, fewer only at the end of the file. They
// are valid until the next call.
func (w *window) bytes(off int64, n int) ([]byte, error) {
	n = int(min(int64(n), w.size-off))
	if off < w.at || off+int64(n) > w.at+int64(len(w.buf)) {
		if err := w.fill(off, max(n, readAhead)); err != nil {
			return nil, err
		}
	}
	from := int(off - w.at)
	return w.buf[from : from+n], nil
}

// rest returns what the window holds from off on: at least n bytes, fewer only
// at the end of the file. It reads only if there are fewer than n, so that a
// search may ask again after every step.
func (w *window) rest(off int64, n int) ([]byte, error) {
	if _, err := w.bytes(off, n); err != nil {
		return nil, err
	}
	return w.buf[off-w.at:], nil
}

// fill moves the window to off, keeping the bytes it has already.
func (w *window) fill(off int64, n int) error {
	n = int(min(int64(n), w.size-off))
	var have []byte
	if off >= w.at && off < w.at+int64(len(w.buf)) {
		have = w.buf[off-w.at:]
	}
	into := w.buf
	if cap(into) < n {
		into = make([]byte, n)
	}
	kept := copy(into[:n], have)
	w.at, w.buf = off, into[:n]
	if got, err := w.file.ReadAt(w.buf[kept:], off+int64(kept)); got < n-kept {
		w.buf = w.buf[:0]
		if errors.Is(err, io.EOF) {
			err = io.ErrUnexpectedEOF // The file is shorter than it was.
		}
		return fmt.Errorf("read %d bytes at offset %d: %w", n-kept, off+int64(kept), err)
	}
	return nil
}

// evidence copies damaged bytes of a segment to files beside it.
type evidence struct {
	files fsys.FS
	dir   string
	seq   uint64
	from  io.ReaderAt // The segment.
}

// keep makes a durable copy of length bytes at offset and returns its path. A
// file of that name, left by an earlier replay, is used if it holds the same
// bytes, and otherwise left alone: the copy gets another name.
func (e *evidence) keep(infix string, offset, length int64) (string, error) {
	for attempt := 1; ; attempt++ {
		path := filepath.Join(e.dir, asideName(e.seq, infix, offset, attempt))
		err := e.write(path, io.NewSectionReader(e.from, offset, length))
		if errors.Is(err, fs.ErrExist) {
			var same bool
			if same, err = e.same(path, io.NewSectionReader(e.from, offset, length)); err == nil && !same {
				continue
			}
		}
		if err == nil {
			err = e.files.SyncDir(e.dir)
		}
		if err != nil {
			return "", fmt.Errorf("save %d bytes at offset %d to %s: %w", length, offset, path, err)
		}
		return path, nil
	}
}

// write leaves no file after an error, as far as it can be removed.
func (e *evidence) write(path string, content io.Reader) error {
	f, err := e.files.Create(path)
	if err != nil {
		return err
	}
	_, err = io.Copy(f, content)
	if err == nil {
		err = f.Datasync()
	}
	if err = errors.Join(err, f.Close()); err != nil {
		return errors.Join(err, e.files.Remove(path))
	}
	return nil
}

// same reports whether the file at path holds content, and makes it durable:
// whoever wrote it may have died before its sync.
func (e *evidence) same(path string, content *io.SectionReader) (_ bool, err error) {
	f, err := e.files.Open(path)
	if err != nil {
		return false, err
	}
	defer func() { err = errors.Join(err, f.Close()) }()
	size, err := f.Size()
	if err != nil || size != content.Size() {
		return false, err
	}
	const step = 64 << 10
	a, b := make([]byte, step), make([]byte, step)
	for off := int64(0); off < size; off += step {
		n := min(step, size-off)
		if _, err := content.ReadAt(a[:n], off); err != nil && !errors.Is(err, io.EOF) {
			return false, err
		}
		if _, err := f.ReadAt(b[:n], off); err != nil && !errors.Is(err, io.EOF) {
			return false, err
		}
		if !bytes.Equal(a[:n], b[:n]) {
			return false, nil
		}
	}
	return true, f.Datasync()
}
