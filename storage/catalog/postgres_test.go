package catalog

import (
	"testing"

	"herringbone/storage/storagetest"
)

func TestPostgres(t *testing.T) {
	server := storagetest.SharedPostgres(t)
	runSuite(t, func(t *testing.T) Open {
		url := server.Database()
		return func(t *testing.T, o Options) *Catalog {
			c, err := OpenPostgres(t.Context(), url, o, nil)
			if err != nil {
				t.Fatal(err)
			}
			t.Cleanup(func() { c.Close() })
			return c
		}
	})
}
