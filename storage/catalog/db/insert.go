package db

import (
	"context"
	"errors"
	"strings"
)

// Placeholders is a list of n placeholders.
func Placeholders(n int) string { return strings.TrimSuffix(strings.Repeat("?, ", n), ", ") }

// errRefused: the database cannot store a row, for what is in it.
var errRefused = errors.New("the database rejected the row")

// RowsAtOnce is how many values a list of a statement should have, as that of IN.
const RowsAtOnce = 200

// Insertion is an INSERT of any number of rows.
type Insertion struct {
	Into string            // The table with its columns, as "leases (name, holder)".
	Then string            // What follows the values, as "ON CONFLICT DO NOTHING".
	Rows int               // How many there are.
	Row  func(i int) []any // The values of one; it may be called again for the same.
	// Skip is told of each row that is left out because of an errRefused. If it is nil, the
	// first one is an error.
	Skip func(i int, err error)

	page      int    // Rows that a statement has at most.
	statement string // For so many rows:
	size      int
}

// Insert writes rows. Each statement writes many: on a server it costs a round trip.
func (t *Tx) Insert(ctx context.Context, in Insertion) error {
	if in.Rows == 0 {
		return nil
	}
	in.page = max(1, t.db.maxInsertValues/len(in.Row(0)))
	for from := 0; from < in.Rows; from += in.page {
		if err := t.insert(ctx, &in, from, min(from+in.page, in.Rows)); err != nil {
			return err
		}
	}
	return nil
}

// insert writes the rows from … to-1. If one is refused, it finds out which by halves.
func (t *Tx) insert(ctx context.Context, in *Insertion, from, to int) error {
	part := in.Skip != nil && t.db.Shared() // There an error ends the transaction, or what follows a savepoint.
	if part {
		if _, err := t.Exec(ctx, `SAVEPOINT rows`); err != nil {
			return err
		}
	}
	args := in.Row(from)
	if in.size != to-from {
		in.size = to - from
		values := strings.Repeat("("+Placeholders(len(args))+"), ", in.size)
		in.statement = `INSERT INTO ` + in.Into + ` VALUES ` + strings.TrimSuffix(values, ", ") + ` ` + in.Then
	}
	for i := from + 1; i < to; i++ {
		args = append(args, in.Row(i)...)
	}
	_, err := t.repeat(in.size == in.page, in.statement, args...)
	if in.Skip == nil || !errors.Is(t.db.classify(err), errRefused) {
		return err
	}
	if part {
		if _, undo := t.Exec(ctx, `ROLLBACK TO SAVEPOINT rows`); undo != nil {
			return errors.Join(err, undo)
		}
	}
	if to-from == 1 {
		in.Skip(from, err)
		return nil
	}
	middle := (from + to) / 2
	if err := t.insert(ctx, in, from, middle); err != nil {
		return err
	}
	return t.insert(ctx, in, middle, to)
}
