package block

import (
	"context"
	"maps"
	"slices"
	"strings"
	"sync"

	"herringbone/storage/budget"
)

// StringSet collects the label names or values of all files of a lookup, so that its memory follows the result and not the number
// of files. The zero value is ready for concurrent use.
type StringSet struct {
	mu      sync.RWMutex
	strings map[string]struct{}
}

// stringSetEntryBytes is the memory for a string in a StringSet and in the sorted result, without its text.
const stringSetEntryBytes = 64

// Add copies the strings that are new, and adds their memory to the reservation of the context's query.
func (s *StringSet) Add(ctx context.Context, list []string) error {
	bytes := 0
	s.mu.Lock()
	if s.strings == nil {
		s.strings = map[string]struct{}{}
	}
	for _, text := range list {
		if _, known := s.strings[text]; !known {
			s.strings[strings.Clone(text)] = struct{}{}
			bytes += len(text) + stringSetEntryBytes
		}
	}
	s.mu.Unlock()
	return budget.Reserve(ctx, int64(bytes))
}

// Len returns the number of strings.
func (s *StringSet) Len() int {
	s.mu.RLock()
	defer s.mu.RUnlock()
	return len(s.strings)
}

// Sorted returns the strings.
func (s *StringSet) Sorted() []string {
	s.mu.RLock()
	defer s.mu.RUnlock()
	return slices.Sorted(maps.Keys(s.strings))
}

func (s *StringSet) has(text string) bool {
	s.mu.RLock()
	defer s.mu.RUnlock()
	_, known := s.strings[text]
	return known
}

// hasAll reports whether the set has each of n strings.
func (s *StringSet) hasAll(n int, text func(i int) string) bool {
	s.mu.RLock()
	defer s.mu.RUnlock()
	for i := range n {
		if _, known := s.strings[text(i)]; !known {
			return false
		}
	}
	return true
}
