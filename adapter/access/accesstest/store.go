// Package accesstest is a catalog for tests of who may ask, in memory.
package accesstest

import (
	"context"
	"maps"
	"sync"

	"herringbone/storage/catalog"
)

// Store implements access.Store in memory. If Away is not nil, every call returns it.
type Store struct {
	mu      sync.Mutex
	version int64
	records map[string]string
	Away    error
}

// Access implements access.Store.
func (n *Store) Access(_ context.Context, known int64) (catalog.Access, error) {
	n.mu.Lock()
	defer n.mu.Unlock()
	if n.Away != nil || known == n.version {
		return catalog.Access{Version: n.version}, n.Away
	}
	records := map[string]string{}
	maps.Copy(records, n.records)
	return catalog.Access{Version: n.version, Notes: records}, nil
}

// UpdateAccess implements access.Store.
func (n *Store) UpdateAccess(_ context.Context, name string, change func(string) (string, error)) error {
	n.mu.Lock()
	defer n.mu.Unlock()
	value, err := change(n.records[name])
	if err != nil || n.Away != nil {
		return err
	}
	if n.records == nil {
		n.records = map[string]string{}
	}
	n.version++
	if n.records[name] = value; value == "" {
		delete(n.records, name)
	}
	return nil
}
