package catalog

import (
	"context"
	"database/sql"
	"encoding/hex"
	"encoding/json"
	"errors"
	"fmt"
	"math"
	"unique"

	"github.com/prometheus/prometheus/model/labels"

	"herringbone/internal/rowsum"
	"herringbone/storage/catalog/db"
	"herringbone/storage/catalog/journal"
	"herringbone/storage/manifest"
	"herringbone/storage/series"
)

// eachFile visits the rows of files that the condition selects, each with the
// error of scanFile, until the visitor returns one. The row stays with the
// visitor.
func eachFile(ctx context.Context, t *transaction, visit func(*fileRow, error) error, where string, args ...any) error {
	return t.Each(ctx, "files", func(row db.Scanner) error {
		r, err := scanFile(row)
		if err := visit(&r, err); err != nil {
			return fmt.Errorf("read files: %w", err)
		}
		return nil
	}, `SELECT `+fileColumns+` FROM files `+where, args...)
}

// fileRow is a file as the table has it.
type fileRow struct {
	File
	Changed   int64 // Version of the commit that added it or, if it is removed, removed it.
	DeletedAt int64 // Milliseconds; 0 is live.
}

// fileColumns are the columns in the order of fileRow.Values and scanFile.
const fileColumns = `id, tenant, kind, day, days, partition_key, level, name, size, sha256, tail, tail_crc,
	row_count, series_count, min_t, max_t, min_name, max_name, seq, writer, created, clean, sole, changed, deleted_at, checksum, field_set`

func (r *fileRow) Values() []any {
	f := &r.File
	return []any{
		f.ID, string(f.Tenant), string(f.Kind), f.Day, f.Days, f.Partition, f.Level, f.Name, f.Size,
		hex.EncodeToString(f.SHA256[:]), f.Tail, int64(f.TailCRC), f.Rows, f.Series, f.MinT, f.MaxT,
		db.EncodeText(f.MinName), db.EncodeText(f.MaxName), f.Seq, f.Writer, f.Created, f.Clean, rowsum.Flag(f.SamplesDropped), r.Changed, r.DeletedAt, int64(r.Sum()),
		f.FieldSet,
	}
}

func (r *fileRow) Sum() uint32 { return r.RowChecksum(r.Changed, r.DeletedAt) }

// scanFile reads the columns fileColumns and checks them. A row that cannot be
// right is an error wrapping series.ErrCorrupt; what could be read of it is
// returned all the same.
func scanFile(from db.Scanner) (fileRow, error) {
	var r fileRow
	var tenant, kind, sum256 string
	var tailCRC, dropped, sum int64
	f := &r.File
	err := from.Scan(&f.ID, &tenant, &kind, &f.Day, &f.Days, &f.Partition, &f.Level, &f.Name, &f.Size,
		&sum256, &f.Tail, &tailCRC, &f.Rows, &f.Series, &f.MinT, &f.MaxT,
		&f.MinName, &f.MaxName, &f.Seq, &f.Writer, &f.Created, &f.Clean, &dropped, &r.Changed, &r.DeletedAt, &sum, &f.FieldSet)
	if err != nil {
		return r, err
	}
	f.Tenant, f.Kind = series.Tenant(interned(tenant)), Kind(interned(kind))
	f.Partition, f.Writer = interned(f.Partition), interned(f.Writer)
	f.MinName, f.MaxName = interned(db.DecodeText(f.MinName)), interned(db.DecodeText(f.MaxName))
	if tailCRC < 0 || tailCRC > math.MaxUint32 {
		return r, rowDamage(f, "tail checksum is out of range")
	}
	if dropped != 0 && dropped != 1 {
		return r, rowDamage(f, "the flag for dropped raw samples is neither 0 nor 1")
	}
	f.TailCRC, f.SamplesDropped = uint32(tailCRC), dropped == 1
	if n, err := hex.Decode(f.SHA256[:], []byte(sum256[:min(len(sum256), 64)])); err != nil || n != len(f.SHA256) || len(sum256) != 64 {
		return r, rowDamage(f, "invalid SHA-256")
	}
	if int64(r.Sum()) != sum {
		return r, rowDamage(f, "checksum mismatch")
	}
	return r, nil
}

func rowDamage(f *File, what string) error {
	return series.Errorf(series.ErrCorrupt, "catalog row for file %.40q (%.200q) is corrupt: %s", f.ID, f.Name, what)
}

// storedMatcher is a matcher as JSON in the database.
type storedMatcher struct {
	Label string `json:"label"`
	Op    string `json:"op"` // As in PromQL: = != =~ !~
	Value string `json:"value"`
}

func storeMatchers(list []*labels.Matcher) []storedMatcher {
	out := make([]storedMatcher, 0, len(list))
	for _, m := range list {
		out = append(out, storedMatcher{Label: m.Name, Op: m.Type.String(), Value: m.Value})
	}
	return out
}

// matchersText is t's matchers and exceptions as JSON.
func matchersText(t *Tombstone) (matchers, exceptions string, err error) {
	except := make([][]storedMatcher, 0, len(t.Except))
	for _, list := range t.Except {
		except = append(except, storeMatchers(list))
	}
	m, err := json.Marshal(storeMatchers(t.Matchers))
	if err != nil {
		return "", "", fmt.Errorf("encode matchers: %w", err)
	}
	e, err := json.Marshal(except)
	if err != nil {
		return "", "", fmt.Errorf("encode exceptions: %w", err)
	}
	return string(m), string(e), nil
}

// parseMatchers puts into t what matchersText made.
func parseMatchers(t *Tombstone, matchers, exceptions string) error {
	var list []storedMatcher
	var except [][]storedMatcher
	if err := json.Unmarshal([]byte(matchers), &list); err != nil {
		return fmt.Errorf("decode matchers: %w", err)
	}
	if err := json.Unmarshal([]byte(exceptions), &except); err != nil {
		return fmt.Errorf("decode exceptions: %w", err)
	}
	var err error
	if t.Matchers, err = loadMatchers(list); err != nil {
		return err
	}
	for _, list := range except {
		loaded, err := loadMatchers(list)
		if err != nil {
			return err
		}
		t.Except = append(t.Except, loaded)
	}
	return nil
}

func loadMatchers(list []storedMatcher) ([]*labels.Matcher, error) {
	var out []*labels.Matcher
	for _, stored := range list {
		op, ok := matchType(stored.Op)
		if !ok {
			return nil, fmt.Errorf("unknown matcher operator %.20q", stored.Op)
		}
		m, err := labels.NewMatcher(op, stored.Label, stored.Value)
		if err != nil {
			return nil, fmt.Errorf("matcher for label %.60q: %w", stored.Label, err)
		}
		out = append(out, m)
	}
	return out, nil
}

func matchType(op string) (labels.MatchType, bool) {
	for t := labels.MatchEqual; t <= labels.MatchNotRegexp; t++ {
		if t.String() == op {
			return t, true
		}
	}
	return 0, false
}

// readPosition returns 0 for a node that was never heard of.
func readPosition(ctx context.Context, t *transaction, node string) (uint64, error) {
	p, err := scanPosition(t.QueryRow(ctx, `SELECT `+positionColumns+` FROM wal_positions WHERE node = ?`, node))
	if errors.Is(err, sql.ErrNoRows) {
		return 0, nil
	}
	return p.Segment, err
}

const positionColumns = `node, segment, changed, checksum`

func scanPosition(row db.Scanner) (p WALPosition, err error) {
	var segment, changed, sum int64
	if err := row.Scan(&p.Node, &segment, &changed, &sum); err != nil {
		return p, fmt.Errorf("read WAL position: %w", err)
	}
	if int64(positionChecksum(p.Node, segment, changed)) != sum {
		return p, series.Errorf(series.ErrCorrupt, "WAL position for node %s is corrupt: checksum mismatch", p.Node)
	}
	p.Segment = uint64(segment)
	return p, nil
}

// clusterPositions returns those of IsShardLog.
func clusterPositions(ctx context.Context, t *transaction) (list []WALPosition, err error) {
	found, err := t.Query(ctx, `SELECT `+positionColumns+` FROM wal_positions WHERE substr(node, 1, 8) = 'replicas'`)
	if err != nil {
		return nil, fmt.Errorf("read WAL positions: %w", err)
	}
	defer found.Close()
	for found.Next() {
		p, err := scanPosition(found)
		if err != nil {
			return nil, err
		}
		if manifest.IsShardLog(p.Node) {
			list = append(list, p)
		}
	}
	return list, found.Err()
}

func writePosition(ctx context.Context, t *transaction, p WALPosition, version int64) error {
	segment := int64(p.Segment)
	_, err := t.Exec(ctx, `INSERT INTO wal_positions (node, segment, changed, checksum) VALUES (?, ?, ?, ?)
		ON CONFLICT (node) DO UPDATE SET segment = excluded.segment, changed = excluded.changed, checksum = excluded.checksum`,
		p.Node, segment, version, int64(positionChecksum(p.Node, segment, version)))
	if err != nil {
		return fmt.Errorf("write WAL position for node %s: %w", p.Node, err)
	}
	return nil
}

func positionChecksum(node string, segment, changed int64) uint32 {
	var c rowsum.Fields
	c.Text(node)
	c.Numbers(segment, changed)
	return c.Sum()
}

// What follows reads and writes single rows of the catalog with their checksums.

// tableEdits returns what edits after a version told of tables.
func tableEdits(ctx context.Context, t *transaction, after int64) (facts []TableEdit, err error) {
	err = eachTableEdit(ctx, t, after, func(f TableEdit, err error) error {
		facts = append(facts, f)
		return err
	})
	return facts, err
}

const tableColumns = `tenant, metric, changed, labels, histograms, starts, checksum, long_metric`

// newTableEdit returns what an edit tells of a table, and the values of its row.
func newTableEdit(t Table, changed int64) (TableEdit, []any) {
	names := t.Labels
	if names == nil {
		names = []string{}
	}
	list, _ := json.Marshal(names) // Texts can always be written.
	f := TableEdit{Table: t.Shared(), Changed: changed}
	key, long := db.EncodeKey(t.Metric)
	f.Sum = factChecksum(string(t.Tenant), db.DecodeText(key), string(list), rowsum.Flag(t.Histograms), rowsum.Flag(t.Starts), changed)
	return f, []any{string(t.Tenant), key, changed, string(list), rowsum.Flag(t.Histograms), rowsum.Flag(t.Starts), int64(f.Sum), long}
}

// factChecksum is over the key of a metric. That has the hash of a long name, and nodes of
// versions that know no long names can check it.
func factChecksum(tenant, metric, labels string, histograms, starts, changed int64) uint32 {
	c := rowsum.New()
	c.Text(tenant, metric, labels)
	c.Numbers(histograms, starts, changed)
	return c.Sum()
}

// scanFact reads the columns tableColumns and checks them.
func scanFact(from db.Scanner) (TableEdit, error) {
	var tenant, key, list, long string
	var changed, histograms, starts, sum int64
	if err := from.Scan(&tenant, &key, &changed, &list, &histograms, &starts, &sum, &long); err != nil {
		return TableEdit{}, fmt.Errorf("read tables: %w", err)
	}
	metric := db.DecodeKey(key, long)
	f := TableEdit{Table: Table{Tenant: series.Tenant(tenant), Metric: metric, Histograms: histograms != 0, Starts: starts != 0}, Changed: changed}
	f.Sum = factChecksum(tenant, db.DecodeText(key), list, histograms, starts, changed)
	whole := true
	if long != "" {
		again, _ := db.EncodeKey(metric)
		whole = again == key
		if int64(f.Sum) != sum { // Its key was the whole name when it was written.
			f.Sum = factChecksum(tenant, metric, list, histograms, starts, changed)
		}
	}
	if !whole || int64(f.Sum) != sum {
		return f, series.Errorf(series.ErrCorrupt, "catalog row for table %.200q is corrupt: checksum mismatch", metric)
	}
	if err := json.Unmarshal([]byte(list), &f.Labels); err != nil {
		return f, series.Errorf(series.ErrCorrupt, "catalog row for table %.200q is corrupt: decode labels: %w", metric, err)
	}
	f.Table = f.Table.Shared()
	return f, nil
}

// eachTableEdit visits what edits told of tables after a version. Damage of a single row is
// given to the visitor, who decides.
func eachTableEdit(ctx context.Context, t *transaction, after int64, visit func(TableEdit, error) error) error {
	return t.Each(ctx, "tables", func(row db.Scanner) error {
		return visit(scanFact(row))
	}, `SELECT `+tableColumns+` FROM tables WHERE changed > ? ORDER BY changed`, after)
}

func readTablesState(ctx context.Context, t *transaction) (TablesState, error) {
	var s TablesState
	var digest, complete, sum int64
	err := t.QueryRow(ctx, `SELECT row_count, digest, complete, checksum FROM tables_state WHERE id = 1`).Scan(&s.Rows, &digest, &complete, &sum)
	if err != nil {
		return s, journal.StateError("table state", err)
	}
	s.Digest, s.Complete = uint32(digest), complete != 0
	if int64(s.Digest) != digest || rowsum.Flag(s.Complete) != complete || int64(s.Checksum()) != sum {
		return s, series.Errorf(series.ErrCorrupt, "table state is corrupt: checksum mismatch")
	}
	return s, nil
}

func writeTablesState(ctx context.Context, t *transaction, s TablesState) error {
	_, err := t.Exec(ctx, `UPDATE tables_state SET row_count = ?, digest = ?, complete = ?, checksum = ? WHERE id = 1`,
		s.Rows, int64(s.Digest), rowsum.Flag(s.Complete), int64(s.Checksum()))
	if err != nil {
		return fmt.Errorf("write table state: %w", err)
	}
	return nil
}

// tombstoneColumns are the columns in the order of Tombstone.values and
// scanTombstone.
const tombstoneColumns = `id, tenant, cause, rule, matchers, exceptions, min_t, max_t, seq, created, hidden, purged, rewritten, done, checksum`

const tombstoneColumnCount = 15

func tombstoneValues(t *Tombstone) ([]any, error) {
	matchers, exceptions, err := matchersText(t)
	if err != nil {
		return nil, err
	}
	return []any{
		t.ID, string(t.Tenant), string(t.Cause), t.Rule, matchers, exceptions, t.MinT, t.MaxT, t.Seq, t.Created,
		t.Hidden, t.Purged, t.Rewritten, t.Done, int64(t.Checksum()),
	}, nil
}

// scanTombstone reads the columns tombstoneColumns and checks them. A row that
// cannot be right is an error wrapping series.ErrCorrupt; what could be read of it
// is returned all the same.
func scanTombstone(from db.Scanner) (*Tombstone, error) {
	var t Tombstone
	var tenant, cause, matchers, exceptions string
	var sum int64
	err := from.Scan(&t.ID, &tenant, &cause, &t.Rule, &matchers, &exceptions, &t.MinT, &t.MaxT, &t.Seq, &t.Created,
		&t.Hidden, &t.Purged, &t.Rewritten, &t.Done, &sum)
	if err != nil {
		return &t, err
	}
	t.Tenant, t.Cause = series.Tenant(interned(tenant)), Cause(interned(cause))
	if err := parseMatchers(&t, matchers, exceptions); err != nil {
		return &t, series.Errorf(series.ErrCorrupt, "catalog row for tombstone %.40q is corrupt: %w", t.ID, err)
	}
	if int64(t.Checksum()) != sum {
		return &t, series.Errorf(series.ErrCorrupt, "catalog row for tombstone %.40q is corrupt: checksum mismatch", t.ID)
	}
	return &t, nil
}

// findTombstone returns the tombstone of an id, live or done. If there is none,
// the error wraps sql.ErrNoRows.
func findTombstone(ctx context.Context, t *transaction, id string) (*Tombstone, error) {
	found, err := scanTombstone(t.QueryRow(ctx, `SELECT `+tombstoneColumns+` FROM tombstones WHERE id = ?`, id))
	if err == nil && found.ID != id { // A damaged index leads to another row.
		err = series.Errorf(series.ErrCorrupt, "catalog index is corrupt: lookup returned unrelated tombstone %.40q", found.ID)
	}
	return found, err
}

// eachTombstone visits the tombstones that the condition selects, each with the
// error of scanTombstone, until the visitor returns one. The tombstone stays with
// the visitor.
func eachTombstone(ctx context.Context, t *transaction, visit func(*Tombstone, error) error, where string, args ...any) error {
	return t.Each(ctx, "tombstones", func(row db.Scanner) error {
		found, err := scanTombstone(row)
		if err := visit(found, err); err != nil {
			return fmt.Errorf("read tombstones: %w", err)
		}
		return nil
	}, `SELECT `+tombstoneColumns+` FROM tombstones `+where, args...)
}

func readTombstonesState(ctx context.Context, t *transaction) (TombstonesState, error) {
	var s TombstonesState
	var digest, sum int64
	err := t.QueryRow(ctx, `SELECT live, digest, version, checksum FROM tombstones_state WHERE id = 1`).Scan(&s.Live, &digest, &s.Version, &sum)
	if err != nil {
		return s, journal.StateError("tombstone state", err)
	}
	s.Digest = uint32(digest)
	if int64(s.Digest) != digest || int64(s.Checksum()) != sum {
		return s, series.Errorf(series.ErrCorrupt, "tombstone state is corrupt: checksum mismatch")
	}
	return s, nil
}

func writeTombstonesState(ctx context.Context, t *transaction, s TombstonesState) error {
	_, err := t.Exec(ctx, `UPDATE tombstones_state SET live = ?, digest = ?, version = ?, checksum = ? WHERE id = 1`,
		s.Live, int64(s.Digest), s.Version, int64(s.Checksum()))
	if err != nil {
		return fmt.Errorf("write tombstone state: %w", err)
	}
	return nil
}

// What follows sums the fields of a row, so that a changed one is seen.

// interned returns the one copy of texts that many files have in common.
func interned(s string) string { return unique.Make(s).Value() }
