package member

import (
	"context"
	"errors"
	"sync"
	"time"

	"herringbone/storage/catalog"
)

const (
	dutyPrefix = catalog.DutyLeasePrefix
	// dutyTerm is how long a duty stays with a node that has crashed or lost the catalog.
	dutyTerm = 30 * time.Second
	// dutyTimeout bounds each catalog call, and is the minimum time between attempts to acquire a duty.
	dutyTimeout = 2 * time.Second
)

// Leases is the part of the catalog that grants leases.
type Leases interface {
	Acquire(ctx context.Context, name, holder string, term time.Duration) (catalog.Lease, error)
	Renew(ctx context.Context, l catalog.Lease, term time.Duration) (catalog.Lease, error)
	Release(ctx context.Context, l catalog.Lease) error
	Leases(ctx context.Context, prefix string) ([]catalog.Lease, error)
}

// Duty is work that one node does for all nodes that share a catalog. Each duty has its own named
// lease, and only nodes that call Held compete for it, so it never falls to a node that is not
// configured to do it. All methods are safe for concurrent use.
//
// A holder that stalls can outlast its lease, so the work must tolerate a brief overlap of two nodes.
type Duty struct {
	catalog Leases // nil: no other node shares the catalog.
	name    string
	holder  string

	mu      sync.Mutex // Guards the fields below. Held during catalog calls.
	lease   catalog.Lease
	expires time.Time // By this node's clock, never later than in the catalog. Zero: not held.
	retryAt time.Time
	renewal *time.Timer
}

// NewDuty returns a duty with any lease name, which works also on a catalog that is not shared. Its user releases it.
func NewDuty(c Leases, lease, holder string) *Duty {
	return &Duty{catalog: c, name: lease, holder: holder}
}

// Duty returns the duty with the given name. Calls with the same name return the same value.
func (m *Member) Duty(name string) *Duty {
	d, _ := m.duties.LoadOrStore(name, NewDuty(m.catalog, dutyPrefix+name, m.id))
	return d.(*Duty)
}

// ReleaseDuties releases every duty that this node holds.
func (m *Member) ReleaseDuties() {
	for _, d := range m.duties.Range {
		d.(*Duty).Release()
	}
}

// Held reports whether this node has the duty, and acquires it if no node does. The lease is then
// renewed in the background until Release or ReleaseDuties.
func (d *Duty) Held() bool {
	if d.catalog == nil {
		return true
	}
	d.mu.Lock()
	defer d.mu.Unlock()
	now := time.Now()
	if now.Before(d.expires) || now.Before(d.retryAt) {
		return now.Before(d.expires)
	}
	d.retryAt = now.Add(dutyTimeout)
	ctx, cancel := context.WithTimeout(context.Background(), dutyTimeout)
	defer cancel()
	held, err := d.catalog.Leases(ctx, d.name) // Unlike Acquire, this does not lock the catalog.
	if err != nil {
		return false
	}
	for _, l := range held {
		if l.Name == d.name && l.Holder != d.holder {
			return false
		}
	}
	return d.acquireLocked(ctx) == nil
}

// Acquire takes the lease, which is then renewed as after Held.
func (d *Duty) Acquire(ctx context.Context) error {
	d.mu.Lock()
	defer d.mu.Unlock()
	return d.acquireLocked(ctx)
}

func (d *Duty) acquireLocked(ctx context.Context) error {
	now := time.Now()
	lease, err := d.catalog.Acquire(ctx, d.name, d.holder, dutyTerm)
	if err != nil {
		return err
	}
	d.lease, d.expires = lease, now.Add(dutyTerm)
	if d.renewal == nil {
		d.renewal = time.AfterFunc(dutyTerm/3, d.renew)
	} else {
		d.renewal.Reset(dutyTerm / 3)
	}
	return nil
}

// Kept reports whether the lease has lasted since Acquire.
func (d *Duty) Kept() bool {
	d.mu.Lock()
	defer d.mu.Unlock()
	return time.Now().Before(d.expires)
}

func (d *Duty) renew() {
	d.mu.Lock()
	defer d.mu.Unlock()
	now := time.Now()
	if !now.Before(d.expires) {
		return
	}
	ctx, cancel := context.WithTimeout(context.Background(), dutyTimeout)
	defer cancel()
	switch lease, err := d.catalog.Renew(ctx, d.lease, dutyTerm); {
	case err == nil:
		d.lease, d.expires = lease, now.Add(dutyTerm)
		d.renewal.Reset(dutyTerm / 3)
	case errors.Is(err, catalog.ErrLost):
		d.expires = time.Time{}
	default:
		d.renewal.Reset(dutyTimeout)
	}
}

// Release lets another node take the duty immediately. A later call to Held competes for it again.
func (d *Duty) Release() {
	d.mu.Lock()
	defer d.mu.Unlock()
	if d.expires.IsZero() {
		return
	}
	d.expires = time.Time{}
	d.renewal.Stop()
	ctx, cancel := context.WithTimeout(context.Background(), time.Second)
	defer cancel()
	_ = d.catalog.Release(ctx, d.lease) // If this fails, the lease expires.
}
