package config

import "herringbone/storage/budget"

// These replace budget.MemoryShare on a node that lacks a role.
const (
	queryShareWithoutIngest = 0.6
	// queryShareWithoutQueries is for rules, and for the reads of other nodes. It and storageShareAlone total 90%.
	queryShareWithoutQueries = 0.2
)

// DefaultQueryMemory returns the default of query.memory, for a Go memory limit in bytes.
func (c Config) DefaultQueryMemory(limit int64) int64 {
	share := budget.MemoryShare
	switch {
	case !c.Roles.Has(Query):
		share = queryShareWithoutQueries
	case !c.Roles.Has(Ingest):
		share = queryShareWithoutIngest
	}
	return max(int64(share*float64(limit)), budget.MinMemory)
}
