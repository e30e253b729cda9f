package catalog

import (
	"database/sql"
	"testing"

	"herringbone/storage/catalog/catalogtest"
	"herringbone/storage/catalog/journal"
)

func errorOf[T any](_ T, err error) error { return err }

// readPool and writePool run statements that the catalog would reject.
func readPool(c *Catalog) *sql.DB {
	read, _ := c.journal.ForTests().Database().PoolsForTests()
	return read
}

func writePool(c *Catalog) *sql.DB {
	_, write := c.journal.ForTests().Database().PoolsForTests()
	return write
}

// TestSQLite runs the suite with a log, and TestPostgres without one.
func TestSQLite(t *testing.T) {
	runSuite(t, func(t *testing.T) Open {
		path := catalogtest.Path(t)
		objects := &memoryBucket{objects: map[string][]byte{}}
		return func(t *testing.T, o Options) *Catalog {
			o.Log = &LogOptions{Bucket: objects, Alone: true}
			c, err := OpenSQLite(t.Context(), path, o, nil)
			if err == nil {
				err = c.RaiseFormat(t.Context(), journal.LogFormat)
			}
			if err != nil {
				t.Fatal(err)
			}
			t.Cleanup(func() { c.Close() })
			return c
		}
	})
}
