package catalog

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"math"
	"slices"

	"herringbone/storage/catalog/db"
	"herringbone/storage/catalog/journal"
	"herringbone/storage/series"
)

// This file looks for damage in a catalog.

// inspectRows looks for damage in the database and between it and a snapshot, which is
// taken after the database was read.
func inspectRows(ctx context.Context, j *journal.Journal, snapshot func() *Snapshot) ([]Finding, error) {
	lines, err := j.Damage(ctx)
	if err != nil {
		return nil, err
	}
	var in inspection
	err = j.ReadUnchecked(ctx, func(t *transaction) error {
		in = inspection{}
		for _, line := range lines {
			in.find("", "database: "+line)
		}
		return in.read(ctx, t)
	})
	if errors.Is(err, series.ErrCorrupt) {
		in.find("", err.Error())
	} else if err != nil {
		return in.found, err
	}
	in.compare(snapshot())
	in.overlaps()
	return in.found, nil
}

// compare looks whether a snapshot of the same version is what the rows are.
func (in *inspection) compare(s *Snapshot) {
	if s.Version() != in.state.Version {
		return
	}
	if int64(s.Len()) != in.state.Live || s.Digest() != in.state.Digest {
		in.find("", "the cached file list does not match the database")
	}
	if s.TombstonesState() != in.laid {
		in.find("", "the cached tombstones do not match the database")
	}
}

func (in *inspection) read(ctx context.Context, t *transaction) (err error) {
	if in.state, err = journal.ReadState(ctx, t); err != nil {
		return err
	}
	if err := eachFile(ctx, t, in.row, ``); err != nil {
		return err
	}
	for _, look := range []func(context.Context, *transaction) error{in.tables, in.tombstones, in.orphanCandidates, in.quarantine, in.access, in.usage, in.ruleGroups, in.fields} {
		if err := look(ctx, t); err != nil {
			return err
		}
	}
	if in.counted.Live != in.state.Live || in.counted.Digest != in.state.Digest {
		in.find("", fmt.Sprintf("live file count is %d with digest %08x, expected %d with digest %08x",
			in.counted.Live, in.counted.Digest, in.state.Live, in.state.Digest))
	}
	if in.counted.Version > in.state.Version {
		in.find("", fmt.Sprintf("a row has version %d, but the catalog state has version %d", in.counted.Version, in.state.Version))
	}
	return in.positions(ctx, t)
}

func (in *inspection) access(ctx context.Context, t *transaction) error {
	_, err := readAccess(ctx, t, -1)
	if errors.Is(db.ClassifyScan(err), series.ErrCorrupt) {
		in.find("", err.Error())
		return nil
	}
	return err
}

func (in *inspection) usage(ctx context.Context, t *transaction) error {
	return eachUsage(ctx, t, func(r *usageRow) {
		if r.Incomplete {
			in.find("", fmt.Sprintf("usage record for tenant %s on day %d (%s) is corrupt; counting restarts from zero", r.Tenant, r.Day.Day, r.part))
		}
	}, ``)
}

func (in *inspection) tables(ctx context.Context, t *transaction) error {
	st, err := readTablesState(ctx, t)
	if err != nil {
		return err
	}
	counted := TablesState{Complete: st.Complete}
	err = eachTableEdit(ctx, t, math.MinInt64, func(f TableEdit, err error) error {
		if err != nil && !errors.Is(db.ClassifyScan(err), series.ErrCorrupt) {
			return err
		}
		if err == nil {
			err = f.Validate()
		}
		if err != nil {
			in.find("", err.Error())
		}
		counted.Add(f)
		in.counted.Version = max(in.counted.Version, f.Changed)
		return nil
	})
	if err == nil && counted != st {
		in.find("", fmt.Sprintf("table count is %d with digest %08x, expected %d with digest %08x", counted.Rows, counted.Digest, st.Rows, st.Digest))
	}
	return err
}

func (in *inspection) row(r *fileRow, err error) error {
	if err != nil && !errors.Is(db.ClassifyScan(err), series.ErrCorrupt) {
		return err
	}
	f := &r.File
	if err == nil {
		err = f.Validate()
	}
	if err != nil {
		in.find(f.ID, err.Error())
	}
	in.counted.Version = max(in.counted.Version, r.Changed, f.Seq, f.Clean)
	if r.DeletedAt == 0 {
		in.counted.Live++
		in.counted.Digest += f.Checksum()
		in.live = append(in.live, f)
	}
	return nil
}

func (in *inspection) positions(ctx context.Context, t *transaction) error {
	list, err := t.Query(ctx, `SELECT node FROM wal_positions`)
	if err != nil {
		return fmt.Errorf("read WAL positions: %w", err)
	}
	var nodes []string
	for list.Next() {
		var node string
		if err := list.Scan(&node); err != nil {
			return errors.Join(err, list.Close())
		}
		nodes = append(nodes, node)
	}
	if err := errors.Join(list.Err(), list.Close()); err != nil {
		return fmt.Errorf("read WAL positions: %w", err)
	}
	for _, node := range nodes {
		if _, err := readPosition(ctx, t, node); errors.Is(err, series.ErrCorrupt) {
			in.find("", err.Error())
		} else if err != nil {
			return err
		}
	}
	return nil
}

// overlaps finds files of one level above 0 of one partition that share times
// and metric names. The last name of one file may be the first of another: one
// metric's series may be in both, some here and some there.
func (in *inspection) overlaps() {
	place := func(a, b *File) int {
		return cmp.Or(cmp.Compare(a.Tenant, b.Tenant), cmp.Compare(a.Kind, b.Kind), cmp.Compare(a.Days, b.Days), cmp.Compare(a.Day, b.Day), cmp.Compare(a.Partition, b.Partition), cmp.Compare(a.Level, b.Level))
	}
	slices.SortFunc(in.live, func(a, b *File) int {
		return cmp.Or(place(a, b), cmp.Compare(a.MinT, b.MinT), cmp.Compare(a.ID, b.ID))
	})
	var open []*File // Files of b's place that end at or after its start.
	for _, b := range in.live {
		if b.Level == 0 || b.Kind.Resolution() > 0 { // Downsampled files of one level can hold interleaved series.
			continue
		}
		open = slices.DeleteFunc(open, func(a *File) bool { return place(a, b) != 0 || a.MaxT < b.MinT })
		for _, a := range open {
			if unknown := a.MaxName == "" || b.MaxName == ""; unknown || a.MaxName > b.MinName && b.MaxName > a.MinName {
				in.find(b.ID, fmt.Sprintf("overlaps file %s in the same partition at level %d", a.ID, b.Level))
			}
		}
		open = append(open, b)
	}
}

// inspection gathers findings.
type inspection struct {
	found []Finding
	state journal.State
	laid  TombstonesState
	live  []*File
	// counted is what the rows add up to.
	counted journal.State
}

func (in *inspection) find(file, what string) {
	in.found = append(in.found, Finding{File: file, What: what})
}

// orphanCandidates finds damaged rows, and candidates that are somebody's after all:
// although a file names them.
func (in *inspection) orphanCandidates(ctx context.Context, t *transaction) error {
	return eachOrphanCandidate(ctx, t, func(s OrphanCandidate, named bool, err error) error {
		if err != nil {
			in.find("", err.Error())
		}
		if named {
			in.find("", fmt.Sprintf("object %.200q is an orphan candidate, but the catalog references it", s.Name))
		}
		return nil
	}, ``)
}

// quarantine finds damaged rows, and those of files that are not live: they go
// with their files.
func (in *inspection) quarantine(ctx context.Context, t *transaction) error {
	return eachQuarantined(ctx, t, func(q Quarantined, live bool, err error) error {
		if err != nil {
			in.find(q.ID, err.Error())
		}
		if !live {
			in.find(q.ID, "is quarantined but not live")
		}
		return nil
	})
}

// tombstones looks at all of them, live and lifted.
func (in *inspection) tombstones(ctx context.Context, t *transaction) error {
	st, err := readTombstonesState(ctx, t)
	if err != nil {
		return err
	}
	in.laid = st
	counted := TombstonesState{Version: st.Version}
	err = eachTombstone(ctx, t, func(found *Tombstone, err error) error {
		if err != nil && !errors.Is(db.ClassifyScan(err), series.ErrCorrupt) {
			return err
		}
		if err == nil {
			err = asAdded(found).Validate()
		}
		if err != nil {
			in.find("", err.Error())
		}
		in.counted.Version = max(in.counted.Version, found.Seq)
		if found.Done == 0 {
			counted.Live++
			counted.Digest += found.Checksum()
		}
		return nil
	}, ``)
	if err == nil && counted != st {
		in.find("", fmt.Sprintf("live tombstone count is %d with digest %08x, expected %d with digest %08x", counted.Live, counted.Digest, st.Live, st.Digest))
	}
	in.counted.Version = max(in.counted.Version, st.Version)
	return err
}

// asAdded is t as the edit had it that added it.
func asAdded(t *Tombstone) *Tombstone {
	added := *t
	added.Purged, added.Rewritten, added.Done = 0, 0, 0
	return &added
}
