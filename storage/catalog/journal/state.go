package journal

import (
	"context"
	"database/sql"
	"errors"
	"fmt"

	"herringbone/internal/rowsum"
	"herringbone/storage/catalog/db"
	"herringbone/storage/series"
)

// This file reads and writes the rows that hold the versions and totals of the other tables.

// State is the one row that says what all others add up to.
type State struct {
	Version int64  // Of the last commit.
	Purged  int64  // Highest version of a removal whose row was purged.
	Live    int64  // Number of live files.
	Digest  uint32 // Sum of their checksums.
}

func (s State) checksum() uint32 {
	var c rowsum.Fields
	c.Numbers(s.Version, s.Purged, s.Live, int64(s.Digest))
	return c.Sum()
}

const stateColumns = `version, purged, live, digest, checksum`

// ReadState reads the state as of the transaction.
func ReadState(ctx context.Context, t *Tx) (State, error) {
	return scanState(t.QueryRow(ctx, `SELECT `+stateColumns+` FROM catalog_state WHERE id = 1`))
}

// LockState reads the state and makes every other writer wait until the
// transaction ends, so that versions become visible in their order.
func LockState(t *Tx) (State, error) {
	return scanState(t.LockState("catalog_state", stateColumns))
}

// StateError is what is wrong if a state, which is always there, was not read.
func StateError(what string, err error) error {
	if errors.Is(err, sql.ErrNoRows) {
		return series.Errorf(series.ErrCorrupt, "%s is corrupt: row is missing", what)
	}
	return fmt.Errorf("read %s: %w", what, err)
}

func scanState(from db.Scanner) (State, error) {
	var s State
	var digest, sum int64
	err := from.Scan(&s.Version, &s.Purged, &s.Live, &digest, &sum)
	if err != nil {
		return s, StateError("catalog state", err)
	}
	s.Digest = uint32(digest)
	if int64(s.Digest) != digest || int64(s.checksum()) != sum {
		return s, series.Errorf(series.ErrCorrupt, "catalog state is corrupt: checksum mismatch")
	}
	return s, nil
}

// WriteState replaces the state, which the transaction has locked.
func WriteState(ctx context.Context, t *Tx, s State) error {
	_, err := t.Exec(ctx, `UPDATE catalog_state SET version = ?, purged = ?, live = ?, digest = ?, checksum = ? WHERE id = 1`,
		s.Version, s.Purged, s.Live, int64(s.Digest), int64(s.checksum()))
	if err != nil {
		return fmt.Errorf("write catalog state: %w", err)
	}
	return nil
}

// AccessState is what the rows must add up to: one that is missing could be a tenant's retention.
type AccessState struct {
	Version, Rows int64
	Digest        uint32 // Sum of the checksums of rows.
}

// Checksum is stored with the state.
func (s AccessState) Checksum() uint32 {
	var c rowsum.Fields
	c.Numbers(s.Version, s.Rows, int64(s.Digest))
	return c.Sum()
}

// Add counts a row; n is -1 to take it out.
func (s *AccessState) Add(n int64, name, value string) {
	sum := rowsum.New()
	sum.Text(name, value)
	s.Rows += n
	s.Digest += uint32(n) * sum.Sum()
}

// AccessColumns are the columns that ScanAccessState reads.
const AccessColumns = `version, row_count, digest, checksum`

// ScanAccessState reads and verifies the totals of the tokens or of the rule groups.
func ScanAccessState(from db.Scanner) (AccessState, error) {
	var s AccessState
	var digest, sum int64
	if err := from.Scan(&s.Version, &s.Rows, &digest, &sum); err != nil {
		return s, StateError("access state", err)
	}
	s.Digest = uint32(digest)
	if int64(s.Digest) != digest || int64(s.Checksum()) != sum {
		return s, series.Errorf(series.ErrCorrupt, "access state is corrupt: checksum mismatch")
	}
	return s, nil
}
