package forward

import (
	"errors"
	"time"

	"herringbone/internal/human"
	"herringbone/storage/series"
)

// This file decides which tenants reach a receiver. A receiver that ignores the tenant header merges their series for good, and
// nothing in its responses shows that. So only the default tenant is sent, until the administrator has decided about the others.

// OtherTenants says what becomes of the samples of tenants other than the default one.
type OtherTenants uint8

const (
	// HoldOthers queues them without sending them, so that nothing is lost before the decision.
	HoldOthers OtherTenants = iota
	// SendOthers sends them, each under its own name.
	SendOthers
	// SkipOthers does not queue them, and discards those that are queued.
	SkipOthers
)

// sends reports whether the samples of a tenant may reach the receiver.
func (q *queue) sends(t series.Tenant) bool {
	return t == series.DefaultTenant || q.others == SendOthers
}

// accepts reports whether the samples of a tenant are queued.
func (q *queue) accepts(t series.Tenant) bool {
	return t == series.DefaultTenant || q.others != SkipOthers
}

// heldBytes returns the size of the lanes that are not sent.
func (q *queue) heldBytes() (bytes int64) {
	for _, l := range q.allLanes() {
		if !q.sends(l.tenant) {
			bytes += l.bytes.Load()
		}
	}
	return bytes
}

const heldAdvice = "samples of tenants other than default are queued but not forwarded, because a receiver without tenants would merge them; " +
	"set forward.all_tenants to true if every receiver separates tenants, and otherwise to false"

// warnOfHeldTenant says why the samples of a tenant are not sent.
func (q *queue) warnOfHeldTenant(t series.Tenant) {
	if q.holdLog.allow() {
		q.log.Warn(heldAdvice, "tenant", t)
	}
}

// discardSkipped empties the lanes of the tenants that are no longer queued. It runs before the queue is in use.
func (q *queue) discardSkipped() error {
	var errs []error
	for _, l := range q.lanes {
		if q.accepts(l.tenant) {
			continue
		}
		size, err := l.discard(func(time.Time) bool { return false })
		q.log.Info("discarded the forwarding queue of a tenant, because forward.all_tenants is false", "tenant", l.tenant, "size", human.Bytes(size))
		errs = append(errs, err)
	}
	return errors.Join(errs...)
}
