package catalog

import (
	"context"
	"crypto/rand"
	"crypto/sha256"
	"database/sql"
	"encoding/binary"
	"encoding/hex"
	"encoding/json"
	"errors"
	"fmt"
	"maps"
	"strings"
	"sync/atomic"
	"unicode/utf8"

	"herringbone/storage/catalog/db"
	"herringbone/storage/catalog/journal"
	"herringbone/storage/series"
)

// This file copies a catalog from one database to another: from SQLite to PostgreSQL
// and back.
//
// The rows that say what all others add up to are copied last, with the log position of
// the node. So a catalog that was copied in part is a damaged one to every node, which
// refuses to start on it, and Copy goes on with it.

// ErrSame: the database that a catalog is to be copied into is the one it is in.
var ErrSame = series.Errorf(series.ErrInvalid, "the source and destination are the same database")

// ErrOccupied: the database that a catalog is to be copied into holds another one.
var ErrOccupied = series.Errorf(series.ErrInvalid, "the destination already contains another catalog")

// Copy copies a catalog into an empty database, or goes on with one that it began. It
// returns the number of rows, and done says that all of it was there already. Both are
// compared in the end. Steps are counted in p: each row is read, copied and compared.
//
// The error wraps ErrRunning if a node uses either, ErrSame or ErrOccupied.
func Copy(ctx context.Context, from, to *CopyEnd, p *CopyProgress) (n int64, done bool, err error) {
	before, err := from.leases(ctx)
	if err != nil {
		return 0, false, err
	}
	if _, err := to.leases(ctx); err != nil {
		return 0, false, err
	}
	if err := differ(ctx, from, to); err != nil {
		return 0, false, err
	}
	if n, err = from.count(ctx); err != nil {
		return 0, false, err
	}
	p.total.Store(3 * n)
	source, err := from.contents(ctx, p.step)
	if err != nil {
		return 0, false, err
	}
	if done, err = to.begin(ctx, source); err != nil {
		return n, false, err
	}
	if err := to.db.MigrateTo(ctx, db.SchemaOf(from.db.Format())); err != nil {
		return 0, false, err
	}
	if done {
		return n, true, nil
	}
	for _, t := range copiedTables {
		_, err := from.pages(ctx, t, func(columns []string, page [][]any) error {
			p.step(len(page))
			return to.db.Write(ctx, db.Direct, func(tx *transaction) error { return journal.WriteRows(ctx, tx, db.RowsOf(t.Name, columns, page)) })
		})
		if err != nil {
			return 0, false, err
		}
	}
	copied, err := to.contents(ctx, p.step)
	if err != nil {
		return 0, false, err
	}
	if name := source.differs(copied, stateTables...); name != "" {
		return 0, false, series.Errorf(series.ErrCorrupt, "copy of table %s does not match the source: got %+v, expected %+v", name, copied[name], source[name])
	}
	if after, err := from.leases(ctx); err != nil || after != before {
		return 0, false, errors.Join(err, fmt.Errorf("catalog %s changed during the copy: %w", from.db.Place, ErrRunning))
	}
	if to.BeforeFinish != nil {
		if err := to.BeforeFinish(); err != nil {
			return 0, false, err
		}
	}
	return n, false, finish(ctx, from, to, source)
}

// differ returns ErrSame if both are one database, whatever their addresses say: what is
// written through one is seen through the other.
func differ(ctx context.Context, from, to *CopyEnd) (err error) {
	name := transferLease + "-" + rand.Text()
	err = from.db.Write(ctx, db.Direct, func(t *transaction) error {
		_, err := t.Exec(ctx, `INSERT INTO leases (name, holder, fence, expires_at) VALUES (?, '', 0, 0) ON CONFLICT (name) DO NOTHING`, name)
		return err
	})
	defer func() {
		err = errors.Join(err, from.db.Write(ctx, db.Direct, func(t *transaction) error {
			_, err := t.Exec(ctx, `DELETE FROM leases WHERE name = ?`, name)
			return err
		}))
	}()
	if err != nil {
		return fmt.Errorf("write to catalog %s: %w", from.db.Place, err)
	}
	var seen int
	err = to.db.Read(ctx, func(t *transaction) error {
		return t.QueryRow(ctx, `SELECT count(*) FROM leases WHERE name = ?`, name).Scan(&seen)
	})
	switch {
	case err != nil:
		return fmt.Errorf("read catalog %s: %w", to.db.Place, err)
	case seen > 0:
		return ErrSame
	}
	return nil
}

// CopyProgress is how far Copy is.
type CopyProgress struct{ done, total atomic.Int64 }

// Of returns the steps that are done, of how many.
func (p *CopyProgress) Of() (done, total int64) { return p.done.Load(), p.total.Load() }

func (p *CopyProgress) step(n int) { p.done.Add(int64(n)) }

// begin notes in an empty catalog what is copied into it. It returns true if all of it is
// there.
func (d *CopyEnd) begin(ctx context.Context, source contents) (done bool, err error) {
	is, err := d.contents(ctx, func(int) {})
	if err != nil {
		return false, err
	}
	err = d.db.Write(ctx, db.Direct, func(t *transaction) error {
		state, err := journal.LockState(t)
		if err != nil {
			return err
		}
		var id string
		err = t.QueryRow(ctx, `SELECT holder FROM leases WHERE name = ?`, transferLease).Scan(&id)
		switch {
		case err != nil && !errors.Is(err, sql.ErrNoRows):
			return err
		case id == "" && source.differs(is, "wal_positions", "commits") == "": // See rename.
			done = true
			return nil
		case state != journal.State{} || id == "" && is.rows() > 0:
			return ErrOccupied
		case id == source.id():
			return nil
		}
		for _, table := range copiedTables { // The source was another when this was begun.
			if _, err := t.Exec(ctx, `DELETE FROM `+table.Name); err != nil {
				return err
			}
		}
		_, err = t.Exec(ctx, `INSERT INTO leases (name, holder, fence, expires_at) VALUES (?, ?, 0, 0)
			ON CONFLICT (name) DO UPDATE SET holder = excluded.holder`, transferLease, source.id())
		return err
	})
	if err != nil {
		return false, fmt.Errorf("start copying into catalog %s: %w", d.db.Place, err)
	}
	return done, nil
}

// finish makes a catalog whole that has all rows.
func finish(ctx context.Context, from, to *CopyEnd, source contents) error {
	var all []db.TableChanges
	err := from.db.Read(ctx, func(t *transaction) error {
		columns, slots, err := read(ctx, t, nil, `SELECT * FROM leases WHERE `+journal.ReplicaLeases)
		if err != nil {
			return err
		}
		all = []db.TableChanges{db.RowsOf("leases", columns, slots)}
		for _, name := range stateTables {
			var s sum
			columns, page, err := read(ctx, t, &s, `SELECT * FROM `+name)
			if err != nil {
				return err
			}
			if s != source[name] {
				return fmt.Errorf("%s changed during the copy: %w", name, ErrRunning)
			}
			all = append(all, db.RowsOf(name, columns, page))
		}
		return nil
	})
	if err != nil {
		return fmt.Errorf("read the state of catalog %s: %w", from.db.Place, err)
	}
	err = to.db.Write(ctx, db.Direct, func(t *transaction) error {
		r, err := t.Exec(ctx, `DELETE FROM leases WHERE name = ?`, transferLease)
		if err != nil {
			return err
		}
		if n, err := r.RowsAffected(); err != nil || n == 0 {
			return err // This was committed, and the reply was lost.
		}
		for _, rows := range all {
			if err := journal.WriteRows(ctx, t, rows); err != nil {
				return err
			}
		}
		if err := to.recordUnflushed(ctx, t); err != nil {
			return err
		}
		return rename(ctx, t, from.node, to.node)
	})
	if err != nil {
		return fmt.Errorf("finish copying into catalog %s: %w", to.db.Place, err)
	}
	return nil
}

// recordUnflushed leaves the expired lease that UnflushedNode would have if it had crashed with this catalog. Other nodes may start
// before it does. Their queries then warn about its samples, and their deletes wait for it.
func (d *CopyEnd) recordUnflushed(ctx context.Context, t *transaction) error {
	if d.UnflushedNode == "" {
		return nil
	}
	about, err := json.Marshal(WALState{Unflushed: true})
	if err != nil {
		return err
	}
	l := Lease{Name: NodeLeasePrefix + d.UnflushedNode, Holder: d.node}
	if err := l.acquire(ctx, t, 0); err != nil {
		return err
	}
	return l.describe(ctx, t, string(about))
}

// flushPrefix starts the token of a flush, as the store names it.
const flushPrefix = "flush/"

// rename moves the position of a node's WAL to its new name. A restored or rebuilt catalog may know an
// earlier WAL of that name. Its position and flush tokens are removed, or they would make new segments
// count as flushed.
func rename(ctx context.Context, t *transaction, from, to string) error {
	segment, err := readPosition(ctx, t, from)
	if err != nil || from == to {
		return err
	}
	state, err := journal.ReadState(ctx, t)
	if err != nil {
		return err
	}
	if _, err := t.Exec(ctx, `DELETE FROM wal_positions WHERE node IN (?, ?)`, from, to); err != nil {
		return err
	}
	flushes := flushPrefix + to + "/"
	if _, err := t.Exec(ctx, `DELETE FROM commits WHERE substr(token, 1, ?) = ?`, utf8.RuneCountInString(flushes), flushes); err != nil || segment == 0 {
		return err
	}
	return writePosition(ctx, t, WALPosition{Node: to, Segment: segment}, state.Version)
}

// contents tell one state of a catalog from others, by the name of each table.
type contents map[string]sum

// contents reads all of a catalog. step is called with the number of rows of each page.
func (d *CopyEnd) contents(ctx context.Context, step func(int)) (contents, error) {
	all := contents{}
	for _, t := range copiedTables {
		s, err := d.pages(ctx, t, func(_ []string, page [][]any) error { step(len(page)); return nil })
		if err != nil {
			return nil, err
		}
		all[t.Name] = s
	}
	err := d.db.Read(ctx, func(t *transaction) error {
		for _, name := range stateTables {
			var s sum
			if _, _, err := read(ctx, t, &s, `SELECT * FROM `+name); err != nil {
				return err
			}
			all[name] = s
		}
		return nil
	})
	if err != nil {
		return nil, fmt.Errorf("read the state of catalog %s: %w", d.db.Place, err)
	}
	return all, nil
}

// rows is how many there are.
func (c contents) rows() (n int64) {
	for _, t := range copiedTables {
		n += c[t.Name].Rows
	}
	return n
}

// id is a text that is another for every other contents.
func (c contents) id() string {
	h := sha256.New()
	for _, t := range copiedTables {
		fmt.Fprint(h, c[t.Name], " ")
	}
	for _, name := range stateTables {
		fmt.Fprint(h, c[name], " ")
	}
	return hex.EncodeToString(h.Sum(nil))
}

// differs returns the name of a table that is not the same in both, or "". Those that
// except has are not compared.
func (c contents) differs(other contents, except ...string) string {
	left := maps.Clone(c)
	for _, name := range except {
		delete(left, name)
	}
	for name, s := range left {
		if other[name] != s {
			return name
		}
	}
	return ""
}

// count is the number of rows to copy.
func (d *CopyEnd) count(ctx context.Context) (n int64, err error) {
	err = d.db.Read(ctx, func(t *transaction) error {
		n = 0
		for _, table := range copiedTables {
			var rows int64
			if err := t.QueryRow(ctx, `SELECT count(*) FROM `+table.Name).Scan(&rows); err != nil {
				return err
			}
			n += rows
		}
		return nil
	})
	if err != nil {
		return 0, fmt.Errorf("count the rows of catalog %s: %w", d.db.Place, err)
	}
	return n, nil
}

// ErrRunning: a node has joined the cluster of this catalog, or stopped without leaving it
// less than half a minute ago.
var ErrRunning = series.Errorf(series.ErrNotReady, "the catalog is in use by a running node")

// CopyEnd holds a catalog, or will.
type CopyEnd struct {
	// BeforeFinish, if the destination has it, is called before the transaction that lets nodes use the copy.
	BeforeFinish func() error
	// UnflushedNode, in the destination, is the name of the moving node if its WAL has samples.
	UnflushedNode string

	db   *journal.Database
	node string // What the catalog calls the node whose data directory moves.
}

// OpenSQLiteCopy opens the catalog in a file, which is made if there is none. The caller holds
// the lock of the data directory.
func OpenSQLiteCopy(ctx context.Context, path, node string) (*CopyEnd, error) {
	d, err := wrap(db.OpenSQLite(path))
	return openCopy(ctx, d, node, err)
}

// OpenPostgresCopy opens the catalog in a PostgreSQL database. No error has the password of
// the URL.
func OpenPostgresCopy(ctx context.Context, url, node string) (*CopyEnd, error) {
	d, err := wrap(db.OpenPostgres(url))
	return openCopy(ctx, d, node, err)
}

func openCopy(ctx context.Context, d *journal.Database, node string, err error) (*CopyEnd, error) {
	if err != nil {
		return nil, fmt.Errorf("open catalog: %w", err)
	}
	if err := d.Migrate(ctx); err != nil {
		return nil, errors.Join(fmt.Errorf("open catalog %s: %w", d.Place, err), d.Close())
	}
	return &CopyEnd{db: d, node: node}, nil
}

// Close lets go of the database.
func (d *CopyEnd) Close() error { return d.db.Close() }

// leases returns the sum of all leases but that of Copy, which changes whenever a node
// joins, stays or leaves. The error wraps ErrRunning if one has not expired.
func (d *CopyEnd) leases(ctx context.Context) (sum, error) {
	var s sum
	err := d.db.Read(ctx, func(t *transaction) error {
		var running int
		if err := t.QueryRow(ctx, `SELECT count(*) FROM leases WHERE expires_at > `+t.Now()+` AND `+journal.NodeLeases).Scan(&running); err != nil {
			return err
		}
		if running > 0 {
			return ErrRunning
		}
		s = sum{}
		_, _, err := read(ctx, t, &s, `SELECT name, holder, fence, expires_at FROM leases WHERE name <> ?`, transferLease)
		return err
	})
	if err != nil {
		return s, fmt.Errorf("list nodes using catalog %s: %w", d.db.Place, err)
	}
	return s, nil
}

// sum tells sets of rows from one another, in whatever order they come: databases do not
// agree on that of texts.
type sum struct {
	Rows   int64
	Digest uint64 // The sum of the first 8 bytes of the SHA-256 of each.
}

func (s *sum) add(row []any) error {
	h := sha256.New()
	for _, value := range row {
		switch v := value.(type) {
		case int64:
			fmt.Fprintf(h, "%d ", v)
		case string:
			fmt.Fprintf(h, "%d:%s ", len(v), v)
		default:
			return fmt.Errorf("unsupported column type %T", value)
		}
	}
	s.Rows++
	s.Digest += binary.LittleEndian.Uint64(h.Sum(nil))
	return nil
}

// read returns the rows of a query and the names of its columns, and adds the rows to s unless it is nil.
func read(ctx context.Context, t *transaction, s *sum, query string, args ...any) (columns []string, rows [][]any, err error) {
	columns, rows, err = t.QueryAll(ctx, query, args...)
	if err != nil || s == nil {
		return columns, rows, err
	}
	for _, row := range rows {
		if err := s.add(row); err != nil {
			return nil, nil, err
		}
	}
	return columns, rows, nil
}

// copiedTables are copied page by page. finish copies the stateTables, and some of the leases.
var copiedTables, stateTables = func() (copied []db.Table, states []string) {
	for _, t := range db.Tables {
		if t.Key != nil && t.Name != "leases" {
			copied = append(copied, t)
		}
		if t.State != "" {
			states = append(states, t.State)
		}
	}
	return copied, states
}()

// pageRows is how many rows are copied at a time.
const pageRows = 500

// pages calls visit with all rows of a table, some at a time, and returns their sum.
func (d *CopyEnd) pages(ctx context.Context, t db.Table, visit func(columns []string, page [][]any) error) (sum, error) {
	var all sum
	key := strings.Join(t.Key, ", ")
	after, args := "", []any(nil)
	for {
		var columns []string
		var page [][]any
		var s sum
		err := d.db.Read(ctx, func(tx *transaction) (err error) {
			s = sum{}
			columns, page, err = read(ctx, tx, &s, fmt.Sprintf(`SELECT * FROM %s %s ORDER BY %s LIMIT %d`, t.Name, after, key, pageRows), args...)
			return err
		})
		if err != nil {
			return all, fmt.Errorf("read table %s of catalog %s: %w", t.Name, d.db.Place, err)
		}
		all.Rows += s.Rows
		all.Digest += s.Digest
		if len(page) == 0 {
			return all, nil
		}
		if err := visit(columns, page); err != nil {
			return all, err
		}
		after, args = fmt.Sprintf("WHERE (%s) > (%s)", key, db.Placeholders(len(t.Key))), t.KeyOf(columns, page[len(page)-1])
	}
}
