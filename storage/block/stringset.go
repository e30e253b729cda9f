package block

import (
	"context"
	"slices"
	"strings"
	"sync"

	"herringbone/storage/budget"
	"herringbone/storage/series"
)

// StringSet collects the label names or values of all files of a lookup, so that its memory follows the result and not the number
// of files. The zero value is ready for concurrent use.
//
// Indexes list their strings in order, so the set keeps them in sorted runs, and neither hashes them nor sorts them again.
type StringSet struct {
	mu sync.RWMutex
	// No string is in two runs. Each run is more than twice as long as the next, so there are few.
	runs [][]string
}

// stringSetEntryBytes is the memory for a string in a StringSet and in the sorted result, without its text.
const stringSetEntryBytes = 64

// Add copies the strings that are new, and adds their memory to the reservation of the context's query. It overwrites list.
func (s *StringSet) Add(ctx context.Context, list []string) error {
	if !slices.IsSorted(list) {
		slices.Sort(list)
	}
	return budget.Reserve(ctx, s.addSorted(slices.Compact(list)))
}

func (s *StringSet) addSorted(list []string) (bytes int64) {
	s.mu.Lock()
	defer s.mu.Unlock()
	list = s.withoutKnown(list)
	if len(list) == 0 {
		return 0
	}
	text := strings.Join(list, "")
	if len(list) == 1 { // Join has not copied it.
		text = strings.Clone(text)
	}
	bytes = int64(len(text) + len(list)*stringSetEntryBytes)
	run := make([]string, len(list))
	for i, one := range list {
		run[i], text = text[:len(one)], text[len(one):]
	}
	for n := len(s.runs); n > 0 && len(s.runs[n-1]) <= 2*len(run); n-- {
		run, s.runs = series.MergeStrings(s.runs[n-1], run), s.runs[:n-1]
	}
	s.runs = append(s.runs, run)
	return bytes
}

// withoutKnown removes the set's strings from a sorted list, in place. s.mu is held.
func (s *StringSet) withoutKnown(list []string) []string {
	for _, run := range s.runs {
		unknown := list[:0]
		for _, text := range list {
			var known bool
			if run, known = skipThrough(run, text); !known {
				unknown = append(unknown, text)
			}
		}
		list = unknown
	}
	return list
}

// skipThrough returns the strings of a run that come after text, and whether the run has text. It is fastest if text is near
// the start, as it is when files have nearly the same strings.
func skipThrough(run []string, text string) (rest []string, found bool) {
	if len(run) > 0 && run[0] == text {
		return run[1:], true
	}
	end := 1
	for end < len(run) && run[end-1] < text {
		end *= 2
	}
	i, found := slices.BinarySearch(run[end/2:min(end, len(run))], text)
	if found {
		i++
	}
	return run[end/2+i:], found
}

// Len returns the number of strings.
func (s *StringSet) Len() (n int) {
	s.mu.RLock()
	defer s.mu.RUnlock()
	for _, run := range s.runs {
		n += len(run)
	}
	return n
}

// Sorted returns the strings. The slice must not be changed.
func (s *StringSet) Sorted() (all []string) {
	s.mu.RLock()
	defer s.mu.RUnlock()
	for _, run := range slices.Backward(s.runs) {
		all = series.MergeStrings(run, all)
	}
	return all
}

func (s *StringSet) has(text string) bool {
	s.mu.RLock()
	defer s.mu.RUnlock()
	return slices.ContainsFunc(s.runs, func(run []string) bool {
		_, found := slices.BinarySearch(run, text)
		return found
	})
}

// hasAll reports whether the set has each of n strings, which are in ascending order.
func (s *StringSet) hasAll(n int, text func(i int) string) bool {
	known := s.cursor()
	for i := range n {
		if !known.advanceTo(text(i)) {
			return false
		}
	}
	return true
}

// stringCursor is what remains of a set's runs. It needs no lock, because a run never changes.
type stringCursor [][]string

// cursor returns a cursor before the strings that the set has now.
func (s *StringSet) cursor() stringCursor {
	s.mu.RLock()
	defer s.mu.RUnlock()
	return slices.Clone(s.runs)
}

// advanceTo reports whether the set has text, if that comes after the texts of earlier calls. Otherwise it may miss it.
func (c stringCursor) advanceTo(text string) (found bool) {
	for k := 0; k < len(c) && !found; k++ {
		c[k], found = skipThrough(c[k], text)
	}
	return found
}
