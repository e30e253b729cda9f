package catalog

import (
	"context"
	"database/sql"
	"errors"
	"fmt"
	"strings"
	"time"

	"herringbone/storage/series"
)

// Lease says that its holder has a name alone, until it expires. The clock is the
// database's.
type Lease struct {
	Name   string
	Holder string
	Fence  int64 // Higher with each holder: of an earlier one, Renew says that it is lost.
}

// IsSlot reports whether the lease is a replica slot, which a node also holds while it is stopped.
func (l Lease) IsSlot() bool { return strings.HasPrefix(l.Name, slotPrefix) }

var (
	// ErrHeld: another holder has the lease, and it has not expired.
	ErrHeld = series.Errorf(series.ErrNotReady, "the lease is held by another process")
	// ErrLost: the lease has expired, or another holder took it.
	ErrLost = series.Errorf(series.ErrNotReady, "the lease was lost")
)

// changeLease runs a transaction that changes a lease. Only replica slots wait for the log.
func (c *Catalog) changeLease(ctx context.Context, l Lease, fn func(*transaction) error) error {
	if l.IsSlot() {
		return c.logged(ctx, fn)
	}
	return c.db.Change(ctx, fn)
}

// lookAtLeases runs a transaction that reads the leases with a prefix.
func (c *Catalog) lookAtLeases(ctx context.Context, prefix string, fn func(*transaction) error) error {
	if !strings.HasPrefix(prefix, slotPrefix) {
		return c.db.Look(ctx, fn)
	}
	if err := c.ready(); err != nil {
		return err
	}
	return c.look(ctx, fn)
}

// Acquire takes a lease that nobody has, that has expired or that the same holder has:
// then whoever held it in that name before has lost it. The error wraps ErrHeld if
// another has it.
func (c *Catalog) Acquire(ctx context.Context, name, holder string, term time.Duration) (Lease, error) {
	l := Lease{Name: name, Holder: holder}
	err := c.changeLease(ctx, l, func(t *transaction) error {
		if _, err := lockState(ctx, t); err != nil {
			return err
		}
		n, err := affectedRows(t.Exec(ctx, `INSERT INTO leases (name, holder, fence, expires_at) VALUES (?, ?, 1, `+t.Now()+` + ?)
			ON CONFLICT (name) DO UPDATE SET holder = excluded.holder, fence = leases.fence + 1, expires_at = excluded.expires_at
			WHERE leases.holder = excluded.holder OR leases.expires_at <= `+t.Now(),
			name, holder, term.Milliseconds()))
		if err != nil {
			return err
		}
		if n == 0 {
			return ErrHeld
		}
		return t.QueryRow(ctx, `SELECT fence FROM leases WHERE name = ?`, name).Scan(&l.Fence)
	})
	if err != nil {
		return Lease{}, fmt.Errorf("acquire lease %s: %w", name, err)
	}
	return l, nil
}

// Renew lets a lease expire later, also one that has expired if nobody took it: then the
// lease that it returns has a new fence, and commits under the old one are refused. The
// error wraps ErrLost if somebody took it.
func (c *Catalog) Renew(ctx context.Context, l Lease, term time.Duration) (Lease, error) {
	next := l // Of an attempt whose commit may have succeeded, too.
	err := c.db.Change(ctx, func(t *transaction) error {
		err := t.QueryRow(ctx, `UPDATE leases SET fence = fence + CASE WHEN expires_at <= `+t.Now()+` THEN 1 ELSE 0 END, expires_at = `+t.Now()+` + ?
			WHERE name = ? AND holder = ? AND fence IN (?, ?) RETURNING fence`,
			term.Milliseconds(), l.Name, l.Holder, l.Fence, next.Fence).Scan(&next.Fence)
		if errors.Is(err, sql.ErrNoRows) && c.Logged() { // Fences only rise, so a lower one means that the database has lost the lease.
			err = t.QueryRow(ctx, `INSERT INTO leases (name, holder, fence, expires_at) VALUES (?, ?, ?, `+t.Now()+` + ?)
				ON CONFLICT (name) DO UPDATE SET holder = excluded.holder, fence = excluded.fence, expires_at = excluded.expires_at
				WHERE leases.fence < ? AND (leases.holder = excluded.holder OR leases.expires_at <= `+t.Now()+`) RETURNING fence`,
				l.Name, l.Holder, l.Fence+1, term.Milliseconds(), l.Fence).Scan(&next.Fence)
		}
		if errors.Is(err, sql.ErrNoRows) {
			return ErrLost
		}
		return err
	})
	if err != nil {
		return l, fmt.Errorf("renew lease %s: %w", l.Name, err)
	}
	return next, nil
}

// Release lets others have the lease at once. One that another took is no error.
func (c *Catalog) Release(ctx context.Context, l Lease) error {
	err := c.changeLease(ctx, l, func(t *transaction) error {
		_, err := t.Exec(ctx, `UPDATE leases SET expires_at = `+t.Now()+` WHERE name = ? AND holder = ? AND fence = ?`, l.Name, l.Holder, l.Fence)
		return err
	})
	if err != nil {
		return fmt.Errorf("release lease %s: %w", l.Name, err)
	}
	return nil
}

// Revoke makes an expired lease impossible to renew. The error wraps ErrHeld if it has not expired.
func (c *Catalog) Revoke(ctx context.Context, name string) error {
	err := c.db.Change(ctx, func(t *transaction) error {
		n, err := affectedRows(t.Exec(ctx, `UPDATE leases SET fence = fence + 2 WHERE name = ? AND expires_at <= `+t.Now(), name)) // Renew accepts two fences.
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
		return series.Errorf(ErrConflict, "commit under lease %s: %w", l.Name, ErrLost)
	}
	return nil
}

// Leases returns those whose names begin with a prefix and that have not expired, by name.
func (c *Catalog) Leases(ctx context.Context, prefix string) ([]Lease, error) {
	var list []Lease
	err := c.lookAtLeases(ctx, prefix, func(t *transaction) error {
		list = nil
		found, err := t.Query(ctx, `SELECT name, holder, fence FROM leases
			WHERE substr(name, 1, ?) = ? AND expires_at > `+t.Now()+` ORDER BY name`, len(prefix), prefix)
		if err != nil {
			return err
		}
		defer found.Close()
		for found.Next() {
			var l Lease
			if err := found.Scan(&l.Name, &l.Holder, &l.Fence); err != nil {
				return err
			}
			list = append(list, l)
		}
		return found.Err()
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
}

// Describe notes beside a lease what its holder tells others of itself, also when it has expired. Nodes
// that Follow a catalog of a server look at once whether it concerns them.
func (c *Catalog) Describe(ctx context.Context, l Lease, about string) error {
	update := func(t *transaction) error {
		_, err := t.Exec(ctx, `UPDATE leases SET about = ? WHERE name = ? AND holder = ?`, about, l.Name, l.Holder)
		return err
	}
	// A recovered catalog must know which nodes a delete has to wait for.
	awaited := func(about string) bool {
		return strings.Contains(about, Unflushed) || strings.Contains(about, writable)
	}
	err := c.changeLease(ctx, l, func(t *transaction) (err error) {
		old := about
		if strings.HasPrefix(l.Name, "node/") {
			if err := t.QueryRow(ctx, `SELECT coalesce(max(about), '') FROM leases WHERE name = ?`, l.Name).Scan(&old); err != nil {
				return err
			}
		}
		if awaited(old) == awaited(about) {
			err = update(t)
		} else {
			_, err = c.mark(ctx, t, update)
		}
		if err != nil {
			return err
		}
		return t.Announce(ctx, 0)
	})
	if err != nil {
		return fmt.Errorf("update holder details for lease %s: %w", l.Name, err)
	}
	return nil
}

// Descriptions returns those of leases whose names begin with a prefix, by name: also of
// leases that have expired, but not longer than so long ago.
func (c *Catalog) Descriptions(ctx context.Context, prefix string, ago time.Duration) ([]Description, error) {
	var list []Description
	err := c.lookAtLeases(ctx, prefix, func(t *transaction) error {
		list = nil
		found, err := t.Query(ctx, `SELECT name, about, expires_at - `+t.Now()+` FROM leases
			WHERE substr(name, 1, ?) = ? AND expires_at > `+t.Now()+` - ? ORDER BY name`, len(prefix), prefix, ago.Milliseconds())
		if err != nil {
			return err
		}
		defer found.Close()
		for found.Next() {
			var d Description
			var left int64
			if err := found.Scan(&d.Name, &d.About, &left); err != nil {
				return err
			}
			d.Left = time.Duration(left) * time.Millisecond
			list = append(list, d)
		}
		return found.Err()
	})
	if err != nil {
		return nil, fmt.Errorf("list lease holders: %w", err)
	}
	return list, nil
}

// Vacate forgets all leases, and what their holders told of themselves: those of a catalog that was
// restored elsewhere were other nodes'.
func (c *Catalog) Vacate(ctx context.Context) error {
	err := c.db.Change(ctx, func(t *transaction) error {
		_, err := t.Exec(ctx, `DELETE FROM leases`)
		return err
	})
	if err != nil {
		return fmt.Errorf("delete old leases: %w", err)
	}
	return nil
}
