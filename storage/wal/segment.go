package wal

import (
	"crypto/rand"
	"encoding/binary"
	"errors"
	"fmt"
	"hash/crc32"
	"io/fs"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"sync"

	"github.com/prometheus/client_golang/prometheus"

	"herringbone/internal/fsys"
	"herringbone/internal/human"
	"herringbone/internal/instrument"
	"herringbone/storage/series"
)

var (
	// ErrTooLarge means that a record is longer than MaxRecord.
	ErrTooLarge = series.Errorf(series.ErrInvalid, "WAL record exceeds the limit of %s", human.Bytes(MaxRecord))
	// ErrClosed means that the segment was closed before the call.
	ErrClosed = series.Errorf(series.ErrNotReady, "WAL segment is closed")
)

// Segment is the end of the log: the one file that takes records.
//
// Positions are offsets in the file, in bytes. A record's position is its end,
// so a higher position includes every lower one.
//
// Failure: the first write or sync that fails ends the segment. From then on
// Enqueue, and Sync of what was not durable before, return that error; nothing
// is retried, because after a failed sync the kernel may have dropped the bytes
// it could not write. The records may or may not come back in a replay.
//
// Concurrency: every method may be called from any goroutine.
type Segment struct {
	file fsys.File
	seq  uint64
	salt uint64

	mu       sync.Mutex // Guards all below; never held during I/O.
	wake     *sync.Cond // Of mu: a group is done, well or badly.
	pending  []byte     // Frames that are not written yet.
	spare    []byte     // The buffer that pending does not use.
	enqueued int64      // Position after pending.
	durable  int64      // Position up to which a sync has succeeded.
	leading  bool       // A goroutine is writing the group before pending.
	closed   bool
	err      error
	metrics  *Metrics
}

// Create makes segment seq in dir, which must exist. It is durable when Create
// returns; fs.ErrExist if there is one already. After an error there is none, as far
// as it could be removed.
//
// The segment before must have been closed, because only the newest segment can
// have a torn tail; elsewhere it counts as damage.
func Create(files fsys.FS, dir string, seq uint64) (*Segment, error) {
	var salt [8]byte
	rand.Read(salt[:]) // Never fails.
	return create(files, dir, seq, binary.LittleEndian.Uint64(salt[:]))
}

func create(files fsys.FS, dir string, seq, salt uint64) (_ *Segment, err error) {
	defer func() {
		if err != nil {
			err = fmt.Errorf("create WAL segment %d: %w", seq, err)
		}
	}()
	name := filepath.Join(dir, Name(seq))
	file, err := files.Create(name)
	if err != nil {
		return nil, err
	}
	_, err = file.Write(appendHeader(nil, seq, salt))
	if err == nil {
		err = file.Datasync()
	}
	if err == nil {
		if err = files.SyncDir(dir); err != nil {
			err = fmt.Errorf("sync directory: %w", err)
		}
	}
	if err != nil { // The caller tries again, with another number.
		return nil, errors.Join(err, file.Close(), files.Remove(name))
	}
	s := &Segment{file: file, seq: seq, salt: salt, enqueued: headerSize, durable: headerSize, metrics: NewMetrics(nil)}
	s.wake = sync.NewCond(&s.mu)
	return s, nil
}

// Failed returns segment seq as one that err, of Create, ended before its first record.
// There is no file of it.
func Failed(seq uint64, err error) *Segment {
	return &Segment{seq: seq, err: err, closed: true}
}

// Seq is the segment's number.
func (s *Segment) Seq() uint64 { return s.seq }

// Enqueue copies rec to the end of the log, in memory, and returns its
// position. The order of calls is the order of the log. It does no I/O: until
// Sync, rec can be lost. The caller bounds what is enqueued and not synced.
func (s *Segment) Enqueue(rec []byte) (pos int64, err error) {
	if len(rec) > MaxRecord {
		return 0, fmt.Errorf("%w: got %s", ErrTooLarge, human.Bytes(len(rec)))
	}
	payload := checksum(rec)
	s.mu.Lock()
	defer s.mu.Unlock()
	switch {
	case s.err != nil:
		return 0, s.err
	case s.closed:
		return 0, ErrClosed
	}
	f := frame{length: len(rec), offset: s.enqueued, salt: s.salt, payload: payload}
	s.pending = append(f.append(s.pending), rec...)
	s.enqueued = f.end()
	return s.enqueued, nil
}

// Size is the length in bytes of the segment with all that was enqueued.
func (s *Segment) Size() int64 {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.enqueued
}

// Err is the error that ended the segment, or nil.
func (s *Segment) Err() error {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.err
}

// Measure counts the segment's writes in m; call it before the first Sync.
func (s *Segment) Measure(m *Metrics) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.metrics = m
}

// FORMAT.md draws these bytes.
const (
	headerSize  = 32 // Of a segment.
	frameSize   = 32 // Of a frame's header.
	version     = 1
	headerMagic = "HBONEWAL"
	frameMagic  = "\xf7HBr"
)

// MaxRecord is the length in bytes of the longest record.
const MaxRecord = 64 << 20

// ErrVersion means that a segment was written by a newer version of this
// program.
var ErrVersion = series.Errorf(series.ErrInvalid, "unsupported WAL format version")

// ErrForeign means that a segment is whole but is not the one its name says.
var ErrForeign = series.Errorf(series.ErrCorrupt, "WAL segment file was renamed or copied")

func checksum(b []byte) uint32 { return crc32.Checksum(b, crc32.MakeTable(crc32.Castagnoli)) }

func appendHeader(b []byte, seq, salt uint64) []byte {
	from := len(b)
	b = append(b, headerMagic...)
	b = binary.LittleEndian.AppendUint64(b, seq)
	b = binary.LittleEndian.AppendUint64(b, salt)
	b = binary.LittleEndian.AppendUint32(b, version)
	return binary.LittleEndian.AppendUint32(b, checksum(b[from:]))
}

// parseHeader returns the salt of a segment's header; whole is false if the
// bytes were hit. A whole header that is not the one of segment seq is an error.
func parseHeader(b []byte, seq uint64) (salt uint64, whole bool, err error) {
	if len(b) < headerSize || string(b[:8]) != headerMagic || binary.LittleEndian.Uint32(b[28:]) != checksum(b[:28]) {
		return 0, false, nil
	}
	if v := binary.LittleEndian.Uint32(b[24:]); v != version {
		return 0, true, fmt.Errorf("version %d: %w", v, ErrVersion)
	}
	if s := binary.LittleEndian.Uint64(b[8:]); s != seq {
		return 0, true, fmt.Errorf("header belongs to segment %d: %w", s, ErrForeign)
	}
	return binary.LittleEndian.Uint64(b[16:]), true, nil
}

// frame is the header of a record.
type frame struct {
	length  int    // Of the record.
	offset  int64  // Of this frame in its file.
	salt    uint64 // Of its segment.
	payload uint32 // Checksum of the record.
}

func (f frame) end() int64 { return f.offset + frameSize + int64(f.length) }

func (f frame) append(b []byte) []byte {
	from := len(b)
	b = append(b, frameMagic...)
	b = binary.LittleEndian.AppendUint32(b, uint32(f.length))
	b = binary.LittleEndian.AppendUint64(b, uint64(f.offset))
	b = binary.LittleEndian.AppendUint64(b, f.salt)
	b = binary.LittleEndian.AppendUint32(b, f.payload)
	return binary.LittleEndian.AppendUint32(b, checksum(b[from:]))
}

// parseFrame parses a frame's header that stands at offset; ok is false if
// these bytes are not one that was written there.
func parseFrame(b []byte, offset int64) (f frame, ok bool) {
	if len(b) < frameSize || string(b[:4]) != frameMagic || binary.LittleEndian.Uint32(b[28:]) != checksum(b[:28]) {
		return frame{}, false
	}
	f = frame{
		length:  int(binary.LittleEndian.Uint32(b[4:])),
		offset:  int64(binary.LittleEndian.Uint64(b[8:])),
		salt:    binary.LittleEndian.Uint64(b[16:]),
		payload: binary.LittleEndian.Uint32(b[24:]),
	}
	return f, f.offset == offset && f.length <= MaxRecord
}

const (
	suffix     = ".wal"
	nameDigits = 20 // Of the largest uint64, so that names sort as numbers.
)

// Name is the file name of segment seq.
func Name(seq uint64) string { return fmt.Sprintf("%0*d%s", nameDigits, seq, suffix) }

// ParseName is the inverse of Name; ok is false for every other name.
func ParseName(name string) (seq uint64, ok bool) {
	digits, ok := strings.CutSuffix(name, suffix)
	if !ok || len(digits) != nameDigits {
		return 0, false
	}
	seq, err := strconv.ParseUint(digits, 10, 64)
	return seq, err == nil && Name(seq) == name
}

// The names of files with evidence, beside the segment they are from.
const (
	tornInfix    = ".torn-"
	damagedInfix = ".damaged-"
)

func asideName(seq uint64, infix string, offset int64, attempt int) string {
	name := fmt.Sprintf("%s%s%d", Name(seq), infix, offset)
	if attempt > 1 {
		name += "." + strconv.Itoa(attempt)
	}
	return name
}

// List returns the numbers of the segments in dir, in ascending order. Other
// files are ignored.
func List(files fsys.FS, dir string) ([]uint64, error) {
	entries, err := files.ReadDir(dir)
	if err != nil {
		return nil, fmt.Errorf("list WAL segments: %w", err)
	}
	var seqs []uint64
	for _, e := range entries {
		if seq, ok := ParseName(e.Name); ok && !e.Dir {
			seqs = append(seqs, seq)
		}
	}
	slices.Sort(seqs)
	return seqs, nil
}

// Length is the length of segment seq's file in bytes.
func Length(files fsys.FS, dir string, seq uint64) (int64, error) {
	st, err := files.Stat(filepath.Join(dir, Name(seq)))
	if err != nil {
		return 0, fmt.Errorf("stat WAL segment %d: %w", seq, err)
	}
	return st.Size, nil
}

// IsEmpty reports whether no segment in dir has a record.
func IsEmpty(files fsys.FS, dir string) (bool, error) {
	segments, err := List(files, dir)
	if err != nil {
		return false, err
	}
	for _, seq := range segments {
		if length, err := Length(files, dir, seq); err != nil || length > headerSize {
			return false, err
		}
	}
	return true, nil
}

// Remove drops segment seq for good; the evidence beside it stays. A segment
// that is not there is no error, so Remove may be repeated.
func Remove(files fsys.FS, dir string, seq uint64) error {
	err := files.Remove(filepath.Join(dir, Name(seq)))
	if err != nil && !errors.Is(err, fs.ErrNotExist) {
		return fmt.Errorf("remove WAL segment %d: %w", seq, err)
	}
	if err := files.SyncDir(dir); err != nil {
		return fmt.Errorf("remove WAL segment %d: sync directory: %w", seq, err)
	}
	return nil
}

// Metrics counts the writes of all segments of one log.
type Metrics struct {
	seconds  prometheus.Histogram // One observation a group.
	bytes    prometheus.Counter
	failures prometheus.Counter
}

// NewMetrics registers metrics with reg; with nil they are counted for no one.
// See Segment.Measure.
func NewMetrics(reg prometheus.Registerer) *Metrics {
	f := instrument.New(reg, "herringbone_wal_")
	return &Metrics{
		seconds:  f.Histogram("sync_duration_seconds", "Time taken to write and sync one group of WAL records.", prometheus.ExponentialBuckets(0.0005, 2, 15)),
		bytes:    f.Counter("written_bytes_total", "Total bytes written and synced to the WAL."),
		failures: f.Counter("failures_total", "Total number of failed WAL writes and syncs. Each failure closes the current segment."),
	}
}
