package head

import "sync"

// aliasTable finds aliases by their identity. It is an open hash table with linear
// probing: looking for a key that is new, which a map does in three places of memory,
// is one here. The zero value is empty.
type aliasTable struct {
	slots []aliasSlot // None, or a power of two; at most three quarters are used.
	used  int
}

type aliasSlot struct {
	first uint64 // Half of the identity, so that the alias need not be looked at.
	alias *Alias // nil: the slot is free.
}

// firstSlots is the size of a table that is not empty.
const firstSlots = 16

func (t *aliasTable) find(id identity) *Alias {
	if len(t.slots) == 0 {
		return nil
	}
	return t.slots[t.slot(id)].alias
}

// slot returns where the alias of id is or, if there is none, would be put.
func (t *aliasTable) slot(id identity) uint64 {
	mask := uint64(len(t.slots) - 1)
	for i := id.First & mask; ; i = (i + 1) & mask {
		s := &t.slots[i]
		if s.alias == nil || s.first == id.First && s.alias.id == id {
			return i
		}
	}
}

// put adds an alias whose identity is not in the table.
func (t *aliasTable) put(a *Alias) {
	if 4*(t.used+1) > 3*len(t.slots) {
		t.resize(max(firstSlots, 2*len(t.slots)))
	}
	t.slots[t.slot(a.id)] = aliasSlot{a.id.First, a}
	t.used++
}

func (t *aliasTable) resize(slots int) {
	old := t.slots
	t.slots = make([]aliasSlot, slots)
	mask := uint64(slots - 1)
	for _, s := range old {
		if s.alias == nil {
			continue
		}
		// Identities are distinct, so the alias need not be read. That would be a cache miss for each, while writers wait.
		i := s.first & mask
		for t.slots[i].alias != nil {
			i = (i + 1) & mask
		}
		t.slots[i] = s
	}
}

// remove takes out the alias of an identity, if there is one.
func (t *aliasTable) remove(id identity) {
	if t.find(id) == nil {
		return
	}
	t.used--
	mask := uint64(len(t.slots) - 1)
	hole := t.slot(id)
	// What follows may have been pushed on by the alias that goes: no search may end at
	// the hole that belongs behind it.
	for i := (hole + 1) & mask; t.slots[i].alias != nil; i = (i + 1) & mask {
		if home := t.slots[i].first & mask; (i-home)&mask >= (i-hole)&mask {
			t.slots[hole], hole = t.slots[i], i
		}
	}
	t.slots[hole] = aliasSlot{}
	if len(t.slots) > firstSlots && 8*t.used < len(t.slots) {
		t.resize(len(t.slots) / 4) // Many series have left.
	}
}

// otherKeys are the aliases of series beside their own: of senders that write
// labels in another order.
type otherKeys struct {
	mu sync.Mutex // Guards of; no other lock is taken while it is held.
	of map[*Series][]identity
}

// maxOtherKeys is how many other keys of a series are remembered. Senders keep to one order;
// of those that do not, each write is parsed.
const maxOtherKeys = 4

// add remembers a key of a series, and returns the oldest one if it is to be forgotten for
// that. ok is false if the series has left: then nobody would take the key out.
func (o *otherKeys) add(s *Series, id identity) (oldest identity, forget, ok bool) {
	o.mu.Lock()
	defer o.mu.Unlock()
	if s.Left() {
		return oldest, false, false
	}
	if o.of == nil {
		o.of = map[*Series][]identity{}
	}
	ids := o.of[s]
	if len(ids) == maxOtherKeys {
		oldest, forget = ids[0], true
		copy(ids, ids[1:])
		ids = ids[:maxOtherKeys-1]
	}
	o.of[s] = append(ids, id)
	return oldest, forget, true
}

// take returns the identities of a series and forgets them.
func (o *otherKeys) take(s *Series) []identity {
	o.mu.Lock()
	defer o.mu.Unlock()
	ids := o.of[s]
	delete(o.of, s)
	return ids
}
