package journal

import (
	"context"
	"database/sql"
	"errors"
)

// Names of the rows that the log treats specially.
const (
	BackupProperties = "backup/"  // In the bucket table.
	SlotPrefix       = "replica/" // A lease. Followed by the number of the slot.
	NodeLeasePrefix  = "node/"    // Followed by the name of a node.
)

// ReadBucketProperty returns the value of a property, or "" if it is not set.
func ReadBucketProperty(ctx context.Context, t *Tx, name string) (value string, err error) {
	err = t.QueryRow(ctx, `SELECT value FROM bucket WHERE name = ?`, name).Scan(&value)
	if errors.Is(err, sql.ErrNoRows) {
		return "", nil
	}
	return value, err
}

// WriteBucketProperty sets a property.
func WriteBucketProperty(ctx context.Context, t *Tx, name, value string) error {
	_, err := t.Exec(ctx, `INSERT INTO bucket (name, value) VALUES (?, ?) ON CONFLICT (name) DO UPDATE SET value = excluded.value`, name, value)
	return err
}

// DeleteProperties deletes the properties whose names start with prefix.
func DeleteProperties(ctx context.Context, t *Tx, prefix string) error {
	_, err := t.Exec(ctx, `DELETE FROM bucket WHERE substr(name, 1, ?) = ?`, len(prefix), prefix)
	return err
}
