package backup

import (
	"context"
	"errors"
	"sync/atomic"
)

// A node that lost its disk starts a new, empty store, which looks like any other first day. Only its backup location can show
// the difference. This file tracks whether the location has ever confirmed that it belongs to this store.

// claimedProperty is the location that continuous backup has claimed. It is in the catalog, so that it is lost with the store,
// and survives a restart while the location is unreachable.
const claimedProperty = propertyPrefix + "claimed"

// ClaimState says what a node knows about the owner of its backup location.
type ClaimState int32

const (
	// Unclaimed means that the store has not been able to claim the location yet, so it may hold the backup of a lost store.
	Unclaimed ClaimState = iota
	// OtherStore means that the store has never claimed the location, which holds the backup of another store.
	OtherStore
	// Claimed means that the store has claimed the location at least once. It is final.
	Claimed
)

// Claim is the state of a configured backup location. Continuous updates it, and any goroutine may read it.
type Claim struct {
	Location string // As configured.

	state atomic.Int32
}

// State returns the current state.
func (c *Claim) State() ClaimState { return ClaimState(c.state.Load()) }

// load adopts an earlier claim, by this node or another.
func (c *Claim) load(ctx context.Context, r Records) error {
	if c.State() == Claimed {
		return nil
	}
	claimed, err := r.BucketProperty(ctx, claimedProperty)
	if err == nil && claimed == c.Location {
		c.state.Store(int32(Claimed))
	}
	return err
}

// observe notes the result of an attempt to claim the location. Other errors say nothing about its owner.
func (c *Claim) observe(result error) {
	switch {
	case result == nil:
		c.state.Store(int32(Claimed))
	case errors.Is(result, errOtherStore):
		c.state.CompareAndSwap(int32(Unclaimed), int32(OtherStore))
	}
}

// save records a successful claim.
func (c *Claim) save(ctx context.Context, r Records) error {
	_, err := r.UpdateBucketProperty(ctx, claimedProperty, func(string) string { return c.Location })
	return err
}
