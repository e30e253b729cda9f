package storage

import (
	"context"
	"encoding/binary"
	"fmt"
	"os"
	"path/filepath"
	"testing"
	"time"

	promlabels "github.com/prometheus/prometheus/model/labels"
	"github.com/prometheus/prometheus/tsdb/record"

	"herringbone/internal/fsys"
	"herringbone/storage/series"
	"herringbone/storage/wal"
)

// A damaged frame of definitions costs no sample: they stand in the log twice.
func TestDamagedDefinitionsCostNothing(t *testing.T) {
	for name, damaged := range map[string]func(frames []int64) int64{
		"first copy":  func(frames []int64) int64 { return frames[0] },
		"second copy": func(frames []int64) int64 { return frames[len(frames)-1] },
	} {
		t.Run(name, func(t *testing.T) {
			r := newRig(t, nil)
			for i := range 20 {
				b := &series.Batch{}
				for k := range 10 {
					one := floats(fmt.Sprintf("m%d", k), int64(i)*1000)
					b.Entries, b.Samples = append(b.Entries, one.Entries...), append(b.Samples, one.Samples...)
				}
				r.append(b)
			}
			r.close()
			damage(t, filepath.Join(r.dir, "wal"), damaged)
			r.open()
			if got := r.store.KnownSeries(); got != 10 {
				t.Errorf("%d series are known", got)
			}
			for k := range 10 {
				if got := len(r.times(fmt.Sprintf("m%d", k))); got != 20 {
					t.Errorf("series %d has %d samples, want 20", k, got)
				}
			}
		})
	}
}

// damage flips a byte in the record of a frame of the only segment with records;
// which is given the offsets of its frames.
func damage(t *testing.T, dir string, which func(frames []int64) int64) {
	t.Helper()
	names, err := filepath.Glob(filepath.Join(dir, "*.wal"))
	if err != nil || len(names) != 1 {
		t.Fatalf("segments %v, %v", names, err)
	}
	text, err := os.ReadFile(names[0])
	if err != nil {
		t.Fatal(err)
	}
	const segmentHeader, frameHeader = 32, 32
	var frames []int64
	for at := int64(segmentHeader); at < int64(len(text)); {
		frames = append(frames, at)
		at += frameHeader + int64(binary.LittleEndian.Uint32(text[at+4:]))
	}
	text[which(frames)+frameHeader+12] ^= 1
	if err := os.WriteFile(names[0], text, 0o600); err != nil {
		t.Fatal(err)
	}
}

// A series leaves memory when nothing was written to it for long, and its samples
// do not.
func TestSilentSeriesLeave(t *testing.T) {
	now := time.UnixMilli(5_000)
	r := newRig(t, func(o *Options) { o.Now = func() time.Time { return now } })
	both := func(t int64) *series.Batch { // The one is expected after the other from then on.
		b, second := floats("alive", t), floats("silent", t)
		b.Entries, b.Samples = append(b.Entries, second.Entries...), append(b.Samples, second.Samples...)
		return b
	}
	r.append(both(1000))
	r.flush()
	r.append(floats("alive", 2000))
	now = now.Add(r.opts.SeriesIdle)
	if err := r.store.FlushDue(context.Background()); err != nil {
		t.Fatal(err)
	}
	r.append(floats("alive", 3000))
	now = now.Add(r.opts.SeriesIdle / 2)
	r.store.maintain(t.Context())
	if got := r.store.KnownSeries(); got != 1 {
		t.Errorf("%d series are known, want the one that is alive", got)
	}
	if got := r.times("silent"); len(got) != 1 {
		t.Errorf("samples of the silent series: %v", got)
	}
	r.append(both(4000))
	if got := r.times("silent"); len(got) != 2 {
		t.Errorf("samples of the series that came back: %v", got)
	}
}

// Definitions of before they were compressed are replayed.
func TestPlainDefinitions(t *testing.T) {
	r := newRig(t, nil)
	r.close()
	dir := filepath.Join(r.dir, "wal")
	names, err := filepath.Glob(filepath.Join(dir, "*.wal"))
	if err != nil || len(names) != 1 {
		t.Fatalf("segments %v, %v", names, err)
	}
	seq, ok := wal.ParseName(filepath.Base(names[0]))
	if !ok || os.Remove(names[0]) != nil {
		t.Fatal("no segment to replace")
	}
	seg, err := wal.Create(fsys.OS, dir, seq)
	if err != nil {
		t.Fatal(err)
	}
	var enc record.Encoder
	payload := append([]byte{byte(len(tenant))}, tenant...)
	for _, rec := range [][]byte{
		enc.Series([]record.RefSeries{{Ref: 7, Labels: promlabels.FromStrings("__name__", "old")}}, nil),
		enc.Samples([]record.RefSample{{Ref: 7, T: 1000, V: 1}, {Ref: 7, T: 2000, V: 2}}, nil),
	} {
		payload = append(binary.BigEndian.AppendUint32(payload, uint32(len(rec))), rec...)
	}
	if _, err := seg.Enqueue(payload); err != nil {
		t.Fatal(err)
	}
	if err := seg.Close(); err != nil {
		t.Fatal(err)
	}
	r.open()
	if got := r.times("old"); len(got) != 2 {
		t.Errorf("samples %v", got)
	}
}
