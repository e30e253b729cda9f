package scan

import (
	"bufio"
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"slices"
	"sync"
	"time"

	"github.com/oklog/ulid/v2"
	"github.com/prometheus/prometheus/model/labels"

	"herringbone/sql/disk"
	"herringbone/storage"
	"herringbone/storage/block"
	"herringbone/storage/budget"
	"herringbone/storage/limits"
	"herringbone/storage/manifest"
	"herringbone/storage/series"
)

// This file gives what is only in memory to children: as Parquet files, which DuckDB reads as it reads
// those of a flush.
//
// Life story: the first statement that reads many unflushed rows of a metric writes all of them to a
// file. The next ones take that, and write only the times to which samples were written since: what an
// older file has of these times does not count. Small files are written anew together with what is
// behind them, so there are few, and each sample is written a few times. When the store flushes, the
// files are of no more use, and the next statement begins again.

const (
	// unflushedUnused is how long files are kept that no statement asks for.
	unflushedUnused = 5 * time.Minute
	// unflushedGrowth: a file is written anew if what is new has at least this share of its rows.
	unflushedGrowth = 4
	// unflushedTimes is how many ranges of time a file may have: each is a condition in the statement.
	unflushedTimes = 8
	// unflushedBytes is the memory for writing a file, and unflushedSeries what each series adds.
	unflushedBytes  = 16 << 20
	unflushedSeries = 300
	// unflushedGroup is the rows of a row group: DuckDB's threads share groups out.
	unflushedGroup = 1 << 18
)

// unflushedFiles has the files of all metrics. Its methods may be called from any goroutine.
type unflushedFiles struct {
	store Store
	dir   string // On the file system of the children's.
	disk  *disk.Disk

	mu     sync.Mutex // Guards tables and the fields of each table.
	tables map[unflushedKey]*unflushedTable
}

// unflushedKey is a metric of a tenant, or all of them if metric is "".
type unflushedKey struct {
	tenant series.Tenant
	metric string
}

type unflushedTable struct {
	turn  chan struct{} // Held by the statement that refreshes and links the files.
	users int           // Statements that hold turn or wait for it.
	parts []*unflushedPart
	timer *time.Timer // Removes the files after they have been unused for unflushedUnused.
}

// unflushedPart is one file. It does not change.
type unflushedPart struct {
	file    manifest.File // It is not in the catalog.
	path    string
	index   *block.Reader // Its Scan is not used.
	version storage.MemoryVersion
	times   []series.TimeRange // Of which it has everything that was in memory.
	release func()             // Ends its count in the metrics. It is nil until the file is complete.
}

func newUnflushedFiles(store Store, dir string, disk *disk.Disk) *unflushedFiles {
	return &unflushedFiles{store: store, dir: dir, disk: disk, tables: map[unflushedKey]*unflushedTable{}}
}

// Known reports whether there are files of a metric.
func (u *unflushedFiles) Known(key unflushedKey) bool {
	u.mu.Lock()
	defer u.mu.Unlock()
	t := u.tables[key]
	return t != nil && len(t.parts) > 0
}

// Link gives the files of a metric names with add. They have what was only in memory when it was called,
// and perhaps what came later. The memory for writing them is reserved from the reservation in ctx.
func (u *unflushedFiles) Link(ctx context.Context, key unflushedKey, add func(*unflushedPart) (string, error)) ([]*linkedPart, error) {
	t := u.acquire(key)
	defer u.release(t)
	select {
	case t.turn <- struct{}{}:
		defer func() { <-t.turn }()
	case <-ctx.Done():
		return nil, ctx.Err()
	}
	if err := u.refresh(ctx, key, t); err != nil {
		return nil, fmt.Errorf("write unflushed rows for SQL: %w", err)
	}
	linked := make([]*linkedPart, len(t.parts))
	var later []series.TimeRange
	for i, p := range slices.Backward(t.parts) {
		path, err := add(p)
		if err != nil {
			return nil, err
		}
		linked[i] = &linkedPart{p, path, slices.Clone(later)}
		later = series.Union(append(slices.Clone(later), p.times...))
	}
	return linked, nil
}

// LinkOnce is Link for the rows of list alone, which only one statement reads.
func (u *unflushedFiles) LinkOnce(ctx context.Context, list []series.Series, add func(*unflushedPart) (string, error)) ([]*linkedPart, error) {
	if err := budget.Reserve(ctx, unflushedBytes+unflushedSeries*int64(len(list))); err != nil {
		return nil, err
	}
	defer budget.ReservationOf(ctx).Shrink(unflushedBytes) // Only the index stays in memory.
	p, err := u.write(list, storage.UnflushedChange{}, limits.FilterOf(ctx).Restricts())
	if err != nil || p == nil {
		return nil, err
	}
	defer remove([]*unflushedPart{p})
	path, err := add(p)
	if err != nil {
		return nil, err
	}
	return []*linkedPart{{unflushedPart: p, path: path}}, nil
}

// linkedPart is a file as a child sees it.
type linkedPart struct {
	*unflushedPart
	path   string
	except []series.TimeRange // Other files have these times.
}

// acquire returns the table for key. Its files do not expire until release is called.
func (u *unflushedFiles) acquire(key unflushedKey) *unflushedTable {
	u.mu.Lock()
	defer u.mu.Unlock()
	t := u.tables[key]
	if t == nil {
		t = &unflushedTable{turn: make(chan struct{}, 1)}
		t.timer = time.AfterFunc(unflushedUnused, func() { u.expire(key, t) })
		u.tables[key] = t
	}
	t.users++
	return t
}

func (u *unflushedFiles) release(t *unflushedTable) {
	u.mu.Lock()
	defer u.mu.Unlock()
	t.users--
	t.timer.Reset(unflushedUnused)
}

// expire removes a table and its files, unless a statement is using them.
func (u *unflushedFiles) expire(key unflushedKey, t *unflushedTable) {
	u.mu.Lock()
	defer u.mu.Unlock()
	if t.users > 0 || u.tables[key] != t {
		return
	}
	delete(u.tables, key)
	remove(t.parts)
}

// remove removes files. One that cannot be removed goes when the node starts again.
func remove(parts []*unflushedPart) {
	for _, p := range parts {
		_ = os.Remove(p.path)
		if p.release != nil {
			p.release()
		}
	}
}

// refresh brings the files of a table up to date. The caller holds t.turn.
func (u *unflushedFiles) refresh(ctx context.Context, key unflushedKey, t *unflushedTable) error {
	reservation := budget.ReservationOf(ctx)
	held := reservation.Held()
	defer reservation.Settle(held)
	var matchers []*labels.Matcher
	if key.metric != "" {
		matchers = append(matchers, labels.MustNewMatcher(labels.MatchEqual, labels.MetricName, key.metric))
	}
	parts := t.parts
	for {
		reservation.Settle(held) // The selection of the previous iteration is no longer needed.
		var since storage.MemoryVersion
		if len(parts) > 0 {
			since = parts[len(parts)-1].version
		}
		change, err := u.store.UnflushedSince(ctx, key.tenant, since, matchers)
		if err != nil {
			return err
		}
		if change.All {
			parts = nil
		}
		if n := len(change.Times); n > unflushedTimes {
			change.Times = []series.TimeRange{{MinT: change.Times[0].MinT, MaxT: change.Times[n-1].MaxT}}
		}
		var list []series.Series
		for change.Set != nil && change.Set.Next() {
			list = append(list, change.Set.At())
		}
		if keep := merged(parts, list, change.Times); keep < len(parts) {
			parts = parts[:keep]
			continue
		}
		if len(list) > 0 {
			if err := reservation.Grow(ctx, unflushedBytes+unflushedSeries*int64(len(list))); err != nil {
				return err
			}
			p, err := u.write(list, change, false)
			if err != nil {
				return err
			}
			if p != nil {
				parts = append(slices.Clip(parts), p)
			}
		}
		u.replace(t, parts)
		return nil
	}
}

// replace gives the table other files, and removes those that it had.
func (u *unflushedFiles) replace(t *unflushedTable, parts []*unflushedPart) {
	u.mu.Lock()
	defer u.mu.Unlock()
	remove(slices.DeleteFunc(slices.Clone(t.parts), func(p *unflushedPart) bool { return slices.Contains(parts, p) }))
	t.parts = parts
}

// merged returns how many of the parts stay if the samples of list in some times come to them.
func merged(parts []*unflushedPart, list []series.Series, times []series.TimeRange) (keep int) {
	keep = len(parts)
	if keep == 0 {
		return 0
	}
	var rows int64
	var samples series.Samples
	for _, s := range list {
		_ = s.Read(&samples) // Memory has no errors; whoever writes the samples would meet them.
		only(&samples, times)
		rows += int64(samples.Len())
	}
	for keep > 0 && rows > 0 && rows*unflushedGrowth >= parts[keep-1].file.Rows {
		keep--
		rows += parts[keep].file.Rows
	}
	return keep
}

// only leaves the samples of some times, which are sorted.
func only(s *series.Samples, times []series.TimeRange) {
	for i := 1; i < len(times); i++ {
		series.Cut(s, times[i-1].MaxT+1, times[i].MinT-1)
	}
}

// write writes the samples of list in the changed times to a file; nil if there are none. The file of a restricted statement
// leaves the same headroom as its extracts.
func (u *unflushedFiles) write(list []series.Series, change storage.UnflushedChange, restricted bool) (_ *unflushedPart, err error) {
	id := ulid.Make().String()
	p := &unflushedPart{path: filepath.Join(u.dir, id+".parquet"), version: change.Version, times: change.Times}
	if err := os.MkdirAll(u.dir, 0o700); err != nil {
		return nil, series.Classify(err)
	}
	f, err := os.OpenFile(p.path, os.O_CREATE|os.O_EXCL|os.O_RDWR, 0o600)
	if err != nil {
		return nil, series.Classify(err)
	}
	defer func() {
		err = errors.Join(err, f.Close())
		if err != nil || p.index == nil {
			remove([]*unflushedPart{p})
		}
	}()
	meta, err := writeSamples(u.disk.Writer(f, restricted), list, change.Times)
	if err != nil {
		return nil, series.Classify(err)
	}
	if meta.Rows == 0 {
		return nil, nil
	}
	p.file = manifest.File{
		ID: id, Kind: manifest.Samples, Name: "unflushed/" + id, Size: meta.Size,
		Rows: meta.Rows, Series: meta.Series, MinT: meta.MinT, MaxT: meta.MaxT, MinName: meta.MinName, MaxName: meta.MaxName,
	}
	index, err := block.Open(f, meta.Size, p.file.Name, meta.Tail, meta.TailCRC)
	if err == nil {
		_, err = index.Layout(context.Background()) // It is kept, as is the index, which is not split. The file need not stay open.
	}
	if err != nil {
		return nil, err
	}
	p.index, p.release = index, u.disk.HoldUnflushed(meta.Size)
	return p, nil
}

func writeSamples(f io.Writer, list []series.Series, times []series.TimeRange) (block.Meta, error) {
	slices.SortFunc(list, func(a, b series.Series) int { return series.Compare(a.Labels(), b.Labels()) })
	o := block.LevelOptions(0)
	o.Effort, o.RowGroupRows = block.Uncompressed, unflushedGroup
	o.Labels = block.LabelsByUse(func(yield func(labels.Labels) bool) {
		for _, s := range list {
			if !yield(s.Labels()) {
				return
			}
		}
	})
	out := bufio.NewWriterSize(f, 1<<20)
	w, err := block.NewWriter(out, o)
	if err != nil {
		return block.Meta{}, err
	}
	var samples series.Samples
	for _, s := range list {
		if err := s.Read(&samples); err != nil {
			return block.Meta{}, err
		}
		only(&samples, times)
		if err := w.Append(s.Labels(), &samples); err != nil {
			return block.Meta{}, err
		}
	}
	meta, err := w.Close()
	return meta, errors.Join(err, out.Flush())
}
