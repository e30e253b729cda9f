package catalog

import (
	"context"
	"fmt"
	"slices"
	"time"

	"herringbone/internal/human"
	"herringbone/storage/catalog/db"
	"herringbone/storage/series"
)

// AddOrphanCandidates records those of the named objects that no file, live or removed,
// names. It may be repeated: the time of the first call stays. It returns how many
// of the names, which differ from each other, are candidates now. An object that is
// one cannot be added any more, so the caller leaves out what is young:
// somebody may be about to commit it. Names should come in batches of some
// thousands at most, because commits wait meanwhile.
func (c *Catalog) AddOrphanCandidates(ctx context.Context, names []string) (int, error) {
	now := c.opts.now().UnixMilli()
	var n int
	err := c.changeWatched(ctx, func(t *transaction) (err error) {
		n, err = addOrphanCandidates(ctx, t, names, now)
		return err
	})
	if err != nil {
		return 0, fmt.Errorf("record %s: %w", human.Count(len(names), "orphan candidate"), err)
	}
	return n, nil
}

func addOrphanCandidates(ctx context.Context, t *transaction, names []string, now int64) (n int, err error) {
	for page := range slices.Chunk(names, db.RowsAtOnce) {
		files := map[string]bool{}
		collect := func(r *fileRow, err error) error {
			files[r.Name] = true
			return err
		}
		if err := eachFile(ctx, t, collect, `WHERE name IN (`+db.Placeholders(len(page))+`)`, db.AnyList(page)...); err != nil {
			return n, err
		}
		orphans := slices.DeleteFunc(slices.Clone(page), func(name string) bool { return files[name] })
		n += len(orphans)
		err := t.Insert(ctx, db.Insertion{
			Into: `suspects (name, found_at, checksum)`, Then: `ON CONFLICT DO NOTHING`, Rows: len(orphans),
			Row: func(i int) []any {
				s := OrphanCandidate{Name: orphans[i], At: now}
				return []any{s.Name, s.At, int64(s.Checksum())}
			},
		})
		if err != nil {
			return n, fmt.Errorf("write orphan candidates: %w", err)
		}
	}
	return n, nil
}

// OrphanCandidates returns up to limit objects that were recorded before a time,
// the oldest first. None of them is named by a file.
func (c *Catalog) OrphanCandidates(ctx context.Context, before time.Time, limit int) ([]OrphanCandidate, error) {
	var list []OrphanCandidate
	collect := func(s OrphanCandidate, named bool, err error) error {
		if err == nil && named { // What is removed for being nobody's must be nobody's.
			err = series.Errorf(series.ErrCorrupt, "orphan candidate %.200q is referenced by the catalog", s.Name)
		}
		list = append(list, s)
		return err
	}
	err := c.journal.Read(ctx, func(t *transaction) error {
		list = nil
		return eachOrphanCandidate(ctx, t, collect, `WHERE s.found_at < ? ORDER BY s.found_at, s.name LIMIT ?`, before.UnixMilli(), limit)
	})
	if err != nil {
		return nil, fmt.Errorf("list orphan candidates: %w", err)
	}
	return list, nil
}

// ForgetOrphanCandidates drops candidates whose objects are deleted. A name that is not
// one is no error.
func (c *Catalog) ForgetOrphanCandidates(ctx context.Context, names []string) error {
	err := c.changeWatched(ctx, func(t *transaction) error {
		for page := range slices.Chunk(names, db.RowsAtOnce) {
			if _, err := t.Exec(ctx, `DELETE FROM suspects WHERE name IN (`+db.Placeholders(len(page))+`)`, db.AnyList(page)...); err != nil {
				return err
			}
		}
		return nil
	})
	if err != nil {
		return fmt.Errorf("clear %s: %w", human.Count(len(names), "orphan candidate"), err)
	}
	return nil
}

// eachOrphanCandidate visits the rows of the table suspects, called s, that the
// condition selects. Damage of a single one is given to the visitor, who decides.
func eachOrphanCandidate(ctx context.Context, t *transaction, visit func(s OrphanCandidate, named bool, err error) error, where string, args ...any) error {
	return t.Each(ctx, "orphan candidates", func(row db.Scanner) error {
		var s OrphanCandidate
		var sum, named int64
		if err := row.Scan(&s.Name, &s.At, &sum, &named); err != nil {
			return fmt.Errorf("read orphan candidates: %w", err)
		}
		var damage error
		if int64(s.Checksum()) != sum {
			damage = series.Errorf(series.ErrCorrupt, "catalog row for orphan candidate %.200q is corrupt: checksum mismatch", s.Name)
		}
		return visit(s, named != 0, damage)
	}, `SELECT s.name, s.found_at, s.checksum, CASE WHEN f.id IS NULL THEN 0 ELSE 1 END
		FROM suspects s LEFT JOIN files f ON f.name = s.name `+where, args...)
}
