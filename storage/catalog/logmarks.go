package catalog

import (
	"context"
	"encoding/json"
	"fmt"
	"maps"
	"slices"
	"strings"
	"time"

	"herringbone/storage/series"
)

// This file handles the changes that take effect in the database first, and are logged afterwards. See LOG.md.

// markWait is how long such a change waits for the bucket, before and after its transaction.
const markWait = 5 * time.Second

// marked runs a change that must work without the bucket. It waits for the log only while that is available.
func (c *Catalog) marked(ctx context.Context, fn func(*transaction) error) error {
	c.log.ifAvailable(ctx, (*bucketLog).poll)
	if err := c.rejected.Load(); err != nil {
		return *err
	}
	var changed bool
	err := c.caughtUp(ctx, func() error {
		c.writing.Lock()
		defer c.writing.Unlock()
		return c.db.Change(ctx, func(t *transaction) error {
			if _, err := c.admitted(ctx, t); err != nil {
				return err
			}
			marked, err := mark(ctx, t, fn)
			changed = changed || marked
			return err
		})
	})
	if err == nil && changed {
		c.log.ifAvailable(ctx, (*bucketLog).logMarks)
	}
	return err
}

func (l *bucketLog) ifAvailable(ctx context.Context, do func(*bucketLog, context.Context) error) {
	if l == nil || l.instance() == "" || l.failing.Load() || ctx.Value(reconcilingKey{}) != nil {
		return
	}
	ctx, cancel := context.WithTimeout(ctx, markWait)
	defer cancel()
	l.failing.Store(do(l, ctx) != nil) // RunLog retries, and reports the error.
}

// logMarks returns when all marked rows are in the log.
func (l *bucketLog) logMarks(ctx context.Context) error {
	return l.submit(ctx, &logRequest{})
}

// mark runs fn and marks the rows that it changes.
func mark(ctx context.Context, t *transaction, fn func(*transaction) error) (marked bool, err error) {
	p, err := lockPosition(ctx, t)
	if err != nil {
		return false, err
	}
	if p.Log == (LogPosition{}) {
		return false, fn(t)
	}
	changes, err := t.record(fn)
	if err != nil || len(changes) == 0 {
		return false, err
	}
	text, err := json.Marshal(changes)
	if err != nil {
		return false, err
	}
	return true, writeBucketProperty(ctx, t, markPrefix+newLogID(), string(text))
}

// readMarks returns the keys of the marked rows, by the name of their mark.
func readMarks(ctx context.Context, t *transaction) (map[string][]rowChange, error) {
	marks := map[string][]rowChange{}
	return marks, each(ctx, t, "unlogged changes", func(row scanner) (err error) {
		var name, text string
		if err := row.Scan(&name, &text); err != nil {
			return err
		}
		marks[name], err = decodeJSON[[]rowChange]([]byte(text))
		if err != nil || slices.ContainsFunc(marks[name], func(c rowChange) bool { return len(c.Key) == 0 || len(c.Key) != len(primaryKey(c.Table)) }) {
			return series.Errorf(series.ErrCorrupt, "catalog is corrupt: bucket property %s is invalid", name)
		}
		return nil
	}, `SELECT name, value FROM bucket WHERE `+isMark)
}

// markedRows returns the current state of the marked rows.
func markedRows(ctx context.Context, t *transaction, marks map[string][]rowChange) (rows []rowChange, err error) {
	for _, c := range slices.Concat(slices.Collect(maps.Values(marks))...) {
		if c, err = readRow(ctx, t, c.Table, c.Key); err != nil {
			return nil, err
		}
		rows = append(rows, c)
	}
	return rows, nil
}

// addMarked adds all marked rows to an entry.
func (e *logEntry) addMarked(ctx context.Context, t *transaction) error {
	marks, err := readMarks(ctx, t)
	if err != nil {
		return err
	}
	rows, err := markedRows(ctx, t, marks)
	e.Marks, e.Marked = slices.Sorted(maps.Keys(marks)), byTable(rows)
	return err
}

// applyMarked removes an entry's marks. A database that has all of them already has those rows, or later ones.
func (e *logEntry) applyMarked(ctx context.Context, t *transaction) error {
	var found int64
	for page := range slices.Chunk(e.Marks, rowsAtOnce) {
		n, err := affectedRows(t.Exec(ctx, `DELETE FROM bucket WHERE name IN (`+Placeholders(len(page))+`)`, anyList(page)...))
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
		deleted[c.id()] = c.row == nil
	}
	for _, c := range e.Marked {
		c.Rows = slices.DeleteFunc(slices.Clone(c.Rows), func(row logRow) bool {
			return deleted[rowChange{Table: c.Table, Key: keyOf(c.Table, c.Columns, row)}.id()]
		})
		if err := c.merge(ctx, t); err != nil {
			return err
		}
	}
	return nil
}

// merge writes marked rows to a database that may have other changes. The totals of a table are therefore adjusted
// instead of copied, and its version rises above both, so that nodes read the table again.
func (c tableChanges) merge(ctx context.Context, t *transaction) error {
	if durabilityOf[c.Table] != databaseFirst {
		return c.write(ctx, t)
	}
	totals := strings.TrimSuffix(c.Table, "_state") + "_state"
	s, err := scanAccessState(t.QueryRow(ctx, `SELECT `+accessColumns+` FROM `+totals+` WHERE id = 1`))
	if err != nil {
		return err
	}
	if c.Table == totals {
		for _, row := range c.Rows {
			logged, _ := row[max(slices.Index(c.Columns, "version"), 0)].(int64)
			s.Version = max(s.Version+1, logged)
		}
	} else if err := c.writeCounted(ctx, t, &s); err != nil {
		return err
	}
	_, err = t.Exec(ctx, `UPDATE `+totals+` SET version = ?, row_count = ?, digest = ?, checksum = ? WHERE id = 1`, s.Version, s.Rows, int64(s.Digest), int64(s.checksum()))
	return err
}

func (c tableChanges) writeCounted(ctx context.Context, t *transaction, s *accessState) error {
	count := func(n int64, row logRow) {
		sum := newChecksum()
		for _, v := range row {
			sum.Text(fmt.Sprint(v))
		}
		s.Rows += n
		s.Digest += uint32(n) * sum.Sum()
	}
	keys := slices.Clone(c.Deleted)
	for _, row := range c.Rows {
		keys = append(keys, keyOf(c.Table, c.Columns, row))
		count(1, row)
	}
	for _, key := range keys {
		old, err := readRow(ctx, t, c.Table, key)
		if err != nil {
			return err
		}
		if old.row != nil {
			count(-1, old.row)
		}
	}
	return c.write(ctx, t)
}
