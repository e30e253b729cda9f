package journal

import (
	"context"
	"encoding/json"
	"fmt"
	"maps"
	"slices"
	"time"

	"herringbone/internal/rowsum"
	"herringbone/storage/catalog/db"
	"herringbone/storage/catalog/logstore"
	"herringbone/storage/series"
)

// This file handles the changes that take effect in the database first, and are logged afterwards. See LOG.md.

// markWait is how long such a change waits for the log.
const markWait = 5 * time.Second

// marked runs a change that must work without the bucket, and waits for a limited time until it is logged. It repeats
// the change if the database has failed over in the meantime.
func (j *Journal) marked(ctx context.Context, fn func(*Tx) error) error {
	l, online := j.log, j.Logged() && ctx.Value(reconcilingKey{}) == nil
	bounded := func(limit time.Duration, do func(context.Context) error) {
		if deadline, ok := ctx.Deadline(); ok { // The bucket must not use up the time for the database.
			limit = min(limit, time.Until(deadline)/3)
		}
		ctx, cancel := context.WithTimeout(ctx, limit)
		defer cancel()
		_ = do(ctx) // RunLog retries, and reports the error.
	}
	if online && !l.failing.Load() {
		bounded(markWait/2, l.poll)
	}
	for changed := false; ; {
		if err := j.rejected.Load(); err != nil {
			return *err
		}
		var before logState
		err := j.caughtUp(ctx, func() error {
			j.writing.Lock()
			defer j.writing.Unlock()
			return j.db.Write(ctx, db.DatabaseFirst, func(t *Tx) (err error) {
				before, err = readLogState(ctx, t, j.admitted)
				if err != nil {
					return err
				}
				marked, err := j.Mark(ctx, t, fn)
				changed = changed || marked
				return err
			})
		})
		if err != nil || !changed || !online {
			return err
		}
		bounded(markWait, func(ctx context.Context) error { return l.submit(ctx, &logRequest{}) })
		after, err := l.state(context.WithoutCancel(ctx))
		if err != nil {
			return err
		}
		sameDatabase := after.fingerprint == before.fingerprint && after.Log.Instance == before.Log.Instance
		if sameDatabase && j.rejected.Load() == nil {
			return nil
		}
	}
}

// markName returns a name that sorts after those of the marks made before a time in milliseconds.
func markName(at int64) string { return fmt.Sprintf("%s%016d-", markPrefix, at) }

// Mark runs fn and marks the rows that it changes.
func (j *Journal) Mark(ctx context.Context, t *Tx, fn func(*Tx) error) (marked bool, err error) {
	p, err := lockPosition(ctx, t)
	if err != nil {
		return false, err
	}
	if p.Log.Instance == "" {
		return false, fn(t)
	}
	changes, err := t.Record(func() error { return fn(t) })
	if err != nil || len(changes) == 0 {
		return false, err
	}
	return true, writeMark(ctx, t, markName(j.opts.Now().UnixMilli())+newLogID(), changes)
}

func writeMark(ctx context.Context, t *Tx, name string, rows []db.RowChange) error {
	text, err := json.Marshal(rows)
	if err != nil {
		return err
	}
	return WriteBucketProperty(ctx, t, name, string(text))
}

// keepMarked calls load, which replaces all rows with a checkpoint, and then repeats the marked changes that were made after
// the checkpoint's time. Earlier marks are from a dump, and the checkpoint has their changes or later ones.
func keepMarked(ctx context.Context, t *Tx, at int64, load func() error) error {
	marks, err := readMarks(ctx, t)
	if err != nil {
		return err
	}
	maps.DeleteFunc(marks, func(name string, _ []db.RowChange) bool { return name < markName(at+1) })
	rows, err := markedRows(ctx, t, marks)
	if err == nil {
		err = load()
	}
	if err != nil {
		return err
	}
	for _, c := range db.ByTable(rows) {
		if err := mergeRows(ctx, t, c); err != nil {
			return err
		}
	}
	for name, keys := range marks {
		if err := writeMark(ctx, t, name, keys); err != nil {
			return err
		}
	}
	return nil
}

// readMarks returns the keys of the marked rows, by the name of their mark.
func readMarks(ctx context.Context, t *Tx) (map[string][]db.RowChange, error) {
	marks := map[string][]db.RowChange{}
	return marks, t.Each(ctx, "unlogged changes", func(row db.Scanner) (err error) {
		var name, text string
		if err := row.Scan(&name, &text); err != nil {
			return err
		}
		var keys []db.RowChange
		err = json.Unmarshal([]byte(text), &keys)
		marks[name] = keys
		invalidKey := func(c db.RowChange) bool { return len(c.Key) == 0 || len(c.Key) != len(db.TableNamed(c.Table).Key) }
		if err != nil || slices.ContainsFunc(keys, invalidKey) {
			return series.Errorf(series.ErrCorrupt, "catalog is corrupt: bucket property %s is invalid", name)
		}
		return nil
	}, `SELECT name, value FROM bucket WHERE `+isMark)
}

// markedRows returns the current state of the marked rows.
func markedRows(ctx context.Context, t *Tx, marks map[string][]db.RowChange) (rows []db.RowChange, err error) {
	for _, c := range slices.Concat(slices.Collect(maps.Values(marks))...) {
		c, err = t.ReadRow(ctx, c.Table, c.Key)
		if err != nil {
			return nil, err
		}
		rows = append(rows, c)
	}
	return rows, nil
}

// addMarked adds all marked rows to an entry.
func addMarked(ctx context.Context, t *Tx, e *logstore.Entry) error {
	marks, err := readMarks(ctx, t)
	if err != nil {
		return err
	}
	rows, err := markedRows(ctx, t, marks)
	e.Marks, e.Marked = slices.Sorted(maps.Keys(marks)), db.ByTable(rows)
	return err
}

// applyMarked removes an entry's marks. A database that has all of them already has those rows, or later ones.
func applyMarked(ctx context.Context, t *Tx, e *logstore.Entry) error {
	var found int64
	for page := range slices.Chunk(e.Marks, db.RowsAtOnce) {
		n, err := db.AffectedRows(t.Exec(ctx, `DELETE FROM bucket WHERE name IN (`+db.Placeholders(len(page))+`)`, db.AnyList(page)...))
		if err != nil {
			return err
		}
		found += n
	}
	if found == int64(len(e.Marks)) {
		return nil
	}
	marks, err := readMarks(ctx, t)
	if err != nil {
		return err
	}
	local, err := markedRows(ctx, t, marks)
	if err != nil {
		return err
	}
	deleted := map[string]bool{}
	for _, c := range local {
		deleted[c.ID()] = c.Row() == nil
	}
	for _, c := range e.Marked {
		c.Rows = slices.DeleteFunc(slices.Clone(c.Rows), func(row db.Row) bool {
			return deleted[db.RowChange{Table: c.Table, Key: db.TableNamed(c.Table).KeyOf(c.Columns, row)}.ID()]
		})
		if err := mergeRows(ctx, t, c); err != nil {
			return err
		}
	}
	return nil
}

// mergeRows writes marked rows to a database that may have other changes. The totals of a table are therefore adjusted
// instead of copied, and its version rises above both, so that nodes read the table again.
func mergeRows(ctx context.Context, t *Tx, c db.TableChanges) error {
	table := db.TableNamed(c.Table)
	if table.Durability != db.DatabaseFirst {
		return WriteRows(ctx, t, c)
	}
	totals := table.State
	s, err := ScanAccessState(t.QueryRow(ctx, `SELECT `+AccessColumns+` FROM `+totals+` WHERE id = 1`))
	if err != nil {
		return err
	}
	if c.Table == totals {
		for _, row := range c.Rows {
			logged, _ := row[max(slices.Index(c.Columns, "version"), 0)].(int64)
			s.Version = max(s.Version, logged) + 1
		}
	} else if err := writeCounted(ctx, t, c, &s); err != nil {
		return err
	}
	_, err = t.Exec(ctx, `UPDATE `+totals+` SET version = ?, row_count = ?, digest = ?, checksum = ? WHERE id = 1`, s.Version, s.Rows, int64(s.Digest), int64(s.Checksum()))
	return err
}

func writeCounted(ctx context.Context, t *Tx, c db.TableChanges, s *AccessState) error {
	count := func(n int64, row db.Row) {
		sum := rowsum.New()
		for _, v := range row {
			sum.Text(fmt.Sprint(v))
		}
		s.Rows += n
		s.Digest += uint32(n) * sum.Sum()
	}
	keys := slices.Clone(c.Deleted)
	for _, row := range c.Rows {
		keys = append(keys, db.TableNamed(c.Table).KeyOf(c.Columns, row))
		count(1, row)
	}
	for _, key := range keys {
		old, err := t.ReadRow(ctx, c.Table, key)
		if err != nil {
			return err
		}
		if old.Row() != nil {
			count(-1, old.Row())
		}
	}
	return WriteRows(ctx, t, c)
}
