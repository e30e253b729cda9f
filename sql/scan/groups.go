package scan

import (
	"cmp"
	"errors"
	"math"
	"strconv"
	"strings"

	"herringbone/sql/plan"
	"herringbone/storage/block"
)

// This file finds the groups of a statement that needs the last or first value of each.

// Groups is what the series indexes tell about those groups.
type Groups struct {
	Count int

	// Both are a Goal.nearness.
	needed int64 // A step with a nearer cut lacks a group.
	likely int64 // A step with this cut probably has a value for every group.
}

// group is the samples of one group.
type group struct {
	near     int64   // It has no nearer row.
	interval float64 // The shortest meanInterval of its series.
}

// FindGroups finds the different values of the columns over all series that the statement needs, for a Goal with the same order.
// It opens the index of every file.
func (r *Table) FindGroups(columns []string, desc bool) (*Groups, error) {
	if len(columns) == 0 && r.table.Resolution > 0 { // Opening everything would compute every period.
		return &Groups{Count: 1, needed: math.MaxInt64, likely: math.MaxInt64}, nil
	}
	if len(columns) > 0 { // A whole group may have been dropped.
		if err := r.st.checkKept(r, r.minT(), r.maxT()); err != nil {
			return nil, err
		}
	}
	keyOf, err := r.groupKey(columns)
	if err != nil {
		return nil, err
	}
	sources, err := r.st.openAll(r)
	if err != nil {
		return nil, err
	}
	memory := r.st.newGroupMemory()
	defer memory.release()
	goal, seen := Goal{Desc: desc}, map[string]group{}
	err = r.eachNeeded(sources, func(ref block.Ref) {
		if memory.err != nil {
			return
		}
		key, g := keyOf(ref), group{interval: meanInterval(ref)}
		g.near, _ = goal.ends(r.rowTimes(ref.MinT, ref.MaxT))
		if other, ok := seen[key]; ok {
			g.near, g.interval = max(g.near, other.near), min(g.interval, other.interval)
		} else {
			memory.add(groupBytes + int64(len(key)))
		}
		seen[key] = g
	})
	if err = cmp.Or(err, memory.err); err != nil {
		return nil, err
	}
	all := &Groups{Count: len(seen), needed: math.MaxInt64, likely: math.MaxInt64}
	for _, g := range seen {
		all.needed, all.likely = min(all.needed, g.near), min(all.likely, g.likelyCut())
	}
	return all, nil
}

// groupBytes is about what FindGroups needs for a group, without its key. It reserves groupChunkBytes at a time.
const groupBytes, groupChunkBytes = 80, 16 << 10

// groupMemory is the memory of FindGroups. A statement can run without steps, so that gives up well within the memory limit.
type groupMemory struct {
	st                    *Statement
	used, reserved, limit int64
	err                   error
}

func (st *Statement) newGroupMemory() *groupMemory {
	if st.memory == nil {
		return &groupMemory{st: st, limit: math.MaxInt64}
	}
	return &groupMemory{st: st, limit: st.memory.Left() / 2}
}

func (m *groupMemory) add(bytes int64) {
	m.used += bytes
	if m.used <= m.reserved {
		return
	}
	more := max(bytes, groupChunkBytes)
	if m.reserved+more > m.limit {
		m.err = errors.New("its groups are too many to count within the memory limit")
	} else if m.err = m.st.memory.Grow(m.st.ctx, more); m.err == nil {
		m.reserved += more
	}
}

func (m *groupMemory) release() { m.st.memory.Shrink(m.reserved) }

// likelyCut returns the nearness from which g probably has a value.
func (g group) likelyCut() int64 {
	if math.IsInf(g.interval, 1) {
		return g.near
	}
	return g.near - int64(lastValueIntervals*g.interval)
}

// groupKey returns a function that tells the groups of series apart.
func (r *Table) groupKey(columns []string) (func(block.Ref) string, error) {
	var names []string
	bySeries := false
	for _, name := range columns {
		c, ok := r.table.Find(name)
		switch {
		case ok && c.Kind == plan.Key:
			bySeries = true
		case ok && c.Kind == plan.Name:
			names = append(names, plan.NameColumn)
		case ok && c.Kind == plan.Label:
			names = append(names, c.Label)
		default:
			return nil, errors.New("it groups by a column that is not a label")
		}
	}
	return func(ref block.Ref) string {
		var key strings.Builder
		ls := ref.Labels()
		if bySeries {
			key.WriteString(strconv.FormatInt(plan.SeriesKey(ls), 10))
			key.WriteByte(0)
		}
		for _, n := range names {
			key.WriteString(ls.Get(n))
			key.WriteByte(0)
		}
		return key.String()
	}, nil
}
