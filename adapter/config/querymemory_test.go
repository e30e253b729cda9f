package config

import "testing"

func TestDefaultMemoryByRole(t *testing.T) {
	const limit = 1000 << 20
	for name, tt := range map[string]struct {
		roles          []Role
		storage, query int64 // In MiB.
	}{
		"all roles":         {roles: []Role{Ingest, Query, Compact}, storage: 400, query: 400},
		"without queries":   {roles: []Role{Ingest, Compact}, storage: 700, query: 200},
		"only compaction":   {roles: []Role{Compact}, storage: 700, query: 200},
		"without ingestion": {roles: []Role{Query}, storage: 400, query: 600},
	} {
		c := Default()
		c.Roles = tt.roles
		storage, query := c.StorageOptions("", limit).MemoryBytes, c.DefaultQueryMemory(limit)
		if storage != tt.storage<<20 || query != tt.query<<20 {
			t.Errorf("%s: %d bytes for storage, and %d for queries", name, storage, query)
		}
	}
}
