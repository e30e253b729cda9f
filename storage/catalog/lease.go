package catalog

import (
	"cmp"
	"context"
	"database/sql"
	"encoding/json"
	"errors"
	"fmt"
	"time"

	"herringbone/storage/catalog/db"
	"herringbone/storage/catalog/journal"
	"herringbone/storage/manifest"
	"herringbone/storage/series"
)

// Lease says that its holder has a name alone, until it expires. The clock is the
// database's.
type Lease struct {
	Name   string
	Holder string
	Fence  int64 // Higher with each holder: of an earlier one, Renew says that it is lost.
}

var (
	// ErrHeld: another holder has the lease, and it has not expired.
	ErrHeld = series.Errorf(series.ErrNotReady, "the lease is held by another process")
	// ErrLost: the lease has expired, or another holder took it.
	ErrLost = series.Errorf(series.ErrNotReady, "the lease was lost")
)

// Acquire takes a lease that nobody has, that has expired or that the same holder has:
// then whoever held it in that name before has lost it. The error wraps ErrHeld if
// another has it.
func (c *Catalog) Acquire(ctx context.Context, name, holder string, term time.Duration) (Lease, error) {
	l := Lease{Name: name, Holder: holder}
	err := c.journal.Write(ctx, db.NotLogged, func(t *transaction) error {
		if _, err := journal.LockState(t); err != nil {
			return err
		}
		return l.acquire(ctx, t, term)
	})
	if err != nil {
		return Lease{}, fmt.Errorf("acquire lease %s: %w", name, err)
	}
	return l, nil
}

// acquire sets l.Fence. The transaction has locked the catalog's state.
func (l *Lease) acquire(ctx context.Context, t *transaction, term time.Duration) error {
	n, err := db.AffectedRows(t.Exec(ctx, `INSERT INTO leases (name, holder, fence, expires_at) VALUES (?, ?, 1, `+t.Now()+` + ?)
		ON CONFLICT (name) DO UPDATE SET holder = excluded.holder, fence = leases.fence + 1, expires_at = excluded.expires_at
		WHERE leases.holder = excluded.holder OR leases.expires_at <= `+t.Now(),
		l.Name, l.Holder, term.Milliseconds()))
	if err != nil || n == 0 {
		return cmp.Or(err, ErrHeld)
	}
	return t.QueryRow(ctx, `SELECT fence FROM leases WHERE name = ?`, l.Name).Scan(&l.Fence)
}

// Renew lets a lease expire later, also one that has expired if nobody took it: then the
// lease that it returns has a new fence, and commits under the old one are refused. The
// error wraps ErrLost if somebody took it.
func (c *Catalog) Renew(ctx context.Context, l Lease, term time.Duration) (Lease, error) {
	next := l // Of an attempt whose commit may have succeeded, too.
	err := c.journal.Write(ctx, db.NotLogged, func(t *transaction) error {
		fence, err := t.ExecReturning("fence", `UPDATE leases SET fence = fence + CASE WHEN expires_at <= `+t.Now()+` THEN 1 ELSE 0 END, expires_at = `+t.Now()+` + ?
			WHERE name = ? AND holder = ? AND fence IN (?, ?)`,
			term.Milliseconds(), l.Name, l.Holder, l.Fence, next.Fence)
		if errors.Is(err, sql.ErrNoRows) && c.Logged() { // Fences only rise, so a lower one means that the database has lost the lease.
			fence, err = t.ExecReturning("fence", `INSERT INTO leases (name, holder, fence, expires_at) VALUES (?, ?, ?, `+t.Now()+` + ?)
				ON CONFLICT (name) DO UPDATE SET holder = excluded.holder, fence = excluded.fence, expires_at = excluded.expires_at
				WHERE leases.fence < ? AND (leases.holder = excluded.holder OR leases.expires_at <= `+t.Now()+`)`,
				l.Name, l.Holder, l.Fence+1, term.Milliseconds(), l.Fence)
		}
		if errors.Is(err, sql.ErrNoRows) {
			return ErrLost
		}
		if err == nil {
			next.Fence = fence
		}
		return err
	})
	if !errors.Is(err, ErrLost) {
		err = c.journal.RecordRenewal(err)
	}
	if err != nil {
		return l, fmt.Errorf("renew lease %s: %w", l.Name, err)
	}
	return next, nil
}

// Release lets others have the lease at once. One that another took is no error.
func (c *Catalog) Release(ctx context.Context, l Lease) error {
	if err := c.journal.Write(ctx, db.NotLogged, func(t *transaction) error { return l.release(ctx, t) }); err != nil {
		return fmt.Errorf("release lease %s: %w", l.Name, err)
	}
	return nil
}

func (l *Lease) release(ctx context.Context, t *transaction) error {
	_, err := t.Exec(ctx, `UPDATE leases SET expires_at = `+t.Now()+` WHERE name = ? AND holder = ? AND fence = ?`, l.Name, l.Holder, l.Fence)
	return err
}

// Revoke makes an expired lease impossible to renew. The error wraps ErrHeld if it has not expired.
func (c *Catalog) Revoke(ctx context.Context, name string) error {
	err := c.journal.Write(ctx, db.NotLogged, func(t *transaction) error {
		n, err := db.AffectedRows(t.Exec(ctx, `UPDATE leases SET fence = fence + 2 WHERE name = ? AND expires_at <= `+t.Now(), name)) // Renew accepts two fences.
		if err == nil && n == 0 {
			return ErrHeld
		}
		return err
	})
	if err != nil {
		return fmt.Errorf("revoke lease %s: %w", name, err)
	}
	return nil
}

type leaseKey struct{}

// UnderLease returns a context for the work of a lease's holder: each transaction that
// writes with it looks whether the lease still holds, and changes nothing if it has
// expired or another has it. The error then wraps ErrLost and ErrConflict.
func UnderLease(ctx context.Context, l Lease) context.Context {
	return context.WithValue(ctx, leaseKey{}, l)
}

// holds is an error if ctx is under a lease that is lost. The transaction has locked the
// state, so nobody can acquire the lease before it ends.
func holds(ctx context.Context, t *transaction) error {
	l, under := ctx.Value(leaseKey{}).(Lease)
	if !under {
		return nil
	}
	var held int
	err := t.QueryRow(ctx, `SELECT count(*) FROM leases WHERE name = ? AND holder = ? AND fence = ? AND expires_at > `+t.Now(),
		l.Name, l.Holder, l.Fence).Scan(&held)
	switch {
	case err != nil:
		return fmt.Errorf("look up lease %s: %w", l.Name, err)
	case held == 0:
		return series.Errorf(manifest.ErrConflict, "commit under lease %s: %w", l.Name, ErrLost)
	}
	return nil
}

// fenced returns fn for a caller that may work under a lease. The transaction must have locked the state.
func fenced(ctx context.Context, fn func(*transaction) error) func(*transaction) error {
	return func(t *transaction) error {
		if err := holds(ctx, t); err != nil {
			return err
		}
		return fn(t)
	}
}

// Leases returns those whose names begin with a prefix and that have not expired, by name. It omits replica slots.
func (c *Catalog) Leases(ctx context.Context, prefix string) ([]Lease, error) {
	var list []Lease
	err := c.journal.ReadUnchecked(ctx, func(t *transaction) error {
		list = nil
		return t.Each(ctx, "leases", func(row db.Scanner) error {
			var l Lease
			err := row.Scan(&l.Name, &l.Holder, &l.Fence)
			list = append(list, l)
			return err
		}, `SELECT name, holder, fence FROM leases
			WHERE substr(name, 1, ?) = ? AND expires_at > `+t.Now()+` AND `+journal.NodeLeases+` ORDER BY name`, len(prefix), prefix)
	})
	if err != nil {
		return nil, fmt.Errorf("list leases: %w", err)
	}
	return list, nil
}

// Description is what the holder of a lease tells others of itself.
type Description struct {
	Name  string        // Of the lease.
	About string        // As Describe was given it.
	Left  time.Duration // Until the lease expires; negative if it has.
}

// Holder is who has or had a lease.
type Holder struct {
	Lease string // Its name.
	ID    string // See Lease.Holder.
	About string // As Describe was given it.
	Up    bool   // The lease has not expired.

	WALInUse bool // The holder is a node whose unreplicated WAL is recorded under WALInUseProperties.
}

// Describe notes beside a lease what its holder tells others of itself, also when it has expired. Nodes
// that Follow a catalog of a server look at once whether it concerns them.
func (c *Catalog) Describe(ctx context.Context, l Lease, about string) error {
	if err := c.journal.Write(ctx, db.NotLogged, func(t *transaction) error { return l.describe(ctx, t, about) }); err != nil {
		return fmt.Errorf("update holder details for lease %s: %w", l.Name, err)
	}
	return nil
}

func (l *Lease) describe(ctx context.Context, t *transaction, about string) error {
	if _, err := t.Exec(ctx, `UPDATE leases SET about = ? WHERE name = ? AND holder = ?`, about, l.Name, l.Holder); err != nil {
		return err
	}
	return t.Announce(ctx, 0)
}

// WALState is the part of a node's description that the catalog reads. A delete waits for a node with either field set.
// Replicas set neither, because their slots stand for them.
type WALState struct {
	// Unflushed is set while the node may have samples that are in no file.
	Unflushed bool `json:"unflushed,omitempty"`
	// Writable is set from the start of an ingest node until its clean shutdown. The node keeps accepting writes while it
	// cannot reach the catalog to set Unflushed.
	Writable bool `json:"writable,omitempty"`
}

func (s WALState) awaited() bool { return s.Unflushed || s.Writable }

// NodeDescription is WALState, or a struct that embeds it.
type NodeDescription interface{ awaited() bool }

// DescribeNode is Describe for the lease on a node's name. about is stored as JSON. It is logged
// whenever deletes start or stop waiting for the node, because a recovered catalog must know that.
func (c *Catalog) DescribeNode(ctx context.Context, l Lease, about NodeDescription) error {
	text, err := json.Marshal(about)
	if err != nil {
		return fmt.Errorf("encode the node description: %w", err)
	}
	if string(text) == "{}" { // Other nodes would take that for the description of an early release.
		text = nil
	}
	update := func(t *transaction) error { return l.describe(ctx, t, string(text)) }
	err = c.journal.Write(ctx, db.NotLogged, func(t *transaction) error { // It only leaves a mark, and does not wait for the log.
		var awaited bool
		if err := t.QueryRow(ctx, `SELECT count(*) > 0 FROM leases WHERE name = ? AND `+journal.AwaitedNodes, l.Name).Scan(&awaited); err != nil {
			return err
		}
		if awaited == about.awaited() {
			return update(t)
		}
		_, err := c.journal.Mark(ctx, t, update)
		return err
	})
	if err != nil {
		return fmt.Errorf("update the description of %s: %w", l.Name, err)
	}
	return nil
}

// Descriptions returns those of leases whose names begin with a prefix, by name: also of
// leases that have expired, but not longer than so long ago.
func (c *Catalog) Descriptions(ctx context.Context, prefix string, ago time.Duration) ([]Description, error) {
	var list []Description
	err := c.journal.ReadUnchecked(ctx, func(t *transaction) error {
		list = nil
		return t.Each(ctx, "leases", func(row db.Scanner) error {
			var d Description
			err := row.Scan(&d.Name, &d.About, &d.Left)
			d.Left *= time.Millisecond
			list = append(list, d)
			return err
		}, `SELECT name, about, expires_at - `+t.Now()+` FROM leases
			WHERE substr(name, 1, ?) = ? AND expires_at > `+t.Now()+` - ? ORDER BY name`, len(prefix), prefix, ago.Milliseconds())
	})
	if err != nil {
		return nil, fmt.Errorf("list lease holders: %w", err)
	}
	return list, nil
}

// Vacate forgets all leases, and what their holders told of themselves: those of a catalog that was
// restored elsewhere were other nodes'.
func (c *Catalog) Vacate(ctx context.Context) error {
	err := c.journal.WriteUnchecked(ctx, func(t *transaction) error { // A restored catalog has no log yet.
		_, err := t.Exec(ctx, `DELETE FROM leases`)
		return err
	})
	if err != nil {
		return fmt.Errorf("delete old leases: %w", err)
	}
	return nil
}
