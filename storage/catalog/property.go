package catalog

import (
	"context"
	"encoding/json"
	"fmt"
	"strings"

	"herringbone/storage/catalog/db"
	"herringbone/storage/catalog/journal"
	"herringbone/storage/series"
)

// jsonProperty is the name or prefix of bucket properties whose value is a T as JSON. In its methods, key is what
// follows a prefix, and otherwise "".
type jsonProperty[T any] string

func (p jsonProperty[T]) kind(durability db.Durability) rowKind {
	return rowKind{string(p), jsonValue, durability}
}

func (p jsonProperty[T]) name(key string) string { return string(p) + key }

// decode returns the zero value for a property that is not set.
func (p jsonProperty[T]) decode(key, text string) (value T, err error) {
	if text == "" {
		return value, nil
	}
	if err := json.Unmarshal([]byte(text), &value); err != nil {
		return value, series.Errorf(series.ErrCorrupt, "catalog is corrupt: bucket property %s: %w", p.name(key), err)
	}
	return value, nil
}

func (p jsonProperty[T]) read(ctx context.Context, t *transaction, key string) (value T, err error) {
	text, err := journal.ReadBucketProperty(ctx, t, p.name(key))
	if err != nil {
		return value, fmt.Errorf("read bucket property %s: %w", p.name(key), err)
	}
	return p.decode(key, text)
}

// each visits all properties with the prefix, in the order of their names.
func (p jsonProperty[T]) each(ctx context.Context, t *transaction, visit func(key string, value T)) error {
	return t.Each(ctx, "bucket properties "+p.name("*"), func(row db.Scanner) error {
		var name, text string
		if err := row.Scan(&name, &text); err != nil {
			return err
		}
		key := strings.TrimPrefix(name, string(p))
		value, err := p.decode(key, text)
		if err == nil {
			visit(key, value)
		}
		return err
	}, `SELECT name, value FROM bucket WHERE name LIKE ? ORDER BY name`, p.name("%"))
}

func (p jsonProperty[T]) write(ctx context.Context, t *transaction, key string, value T) error {
	text, err := json.Marshal(value)
	if err != nil {
		return fmt.Errorf("encode bucket property %s: %w", p.name(key), err)
	}
	return journal.WriteBucketProperty(ctx, t, p.name(key), string(text))
}

func (p jsonProperty[T]) delete(ctx context.Context, t *transaction, key string) error {
	_, err := t.Exec(ctx, `DELETE FROM bucket WHERE name = ?`, p.name(key))
	return err
}
