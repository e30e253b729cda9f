package db

import (
	"context"
	"database/sql"
	"fmt"
)

// AffectedRows is the number of rows that a statement changed.
func AffectedRows(r sql.Result, err error) (int64, error) {
	if err != nil {
		return 0, err
	}
	return r.RowsAffected()
}

// AnyList returns texts as arguments of a statement.
func AnyList(texts []string) []any {
	list := make([]any, len(texts))
	for i, text := range texts {
		list[i] = text
	}
	return list
}

// Each calls visit with every row that a query returns, until it returns an error.
// what the rows are is for errors of the query.
func (t *Tx) Each(ctx context.Context, what string, visit func(Scanner) error, query string, args ...any) error {
	rows, err := t.Query(ctx, query, args...)
	if err != nil {
		return fmt.Errorf("read %s: %w", what, err)
	}
	defer rows.Close()
	for rows.Next() {
		t.Heard()
		if err := visit(rows); err != nil {
			return err
		}
	}
	if err := rows.Err(); err != nil {
		return fmt.Errorf("read %s: %w", what, err)
	}
	return nil
}
