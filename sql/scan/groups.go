package scan

import (
	"errors"
	"strconv"
	"strings"

	"herringbone/sql/plan"
	"herringbone/storage/block"
)

// CountGroups counts the different values of the columns over all series that
// the statement may see. It opens the index of every file.
func (r *Table) CountGroups(columns []string) (int, error) {
	sources, err := r.st.openAll(r)
	if err != nil {
		return 0, err
	}
	names := make([]string, len(columns))
	bySeries := false
	for i, name := range columns {
		c, ok := r.table.Find(name)
		if ok && c.Kind == plan.Key {
			bySeries = true
			continue
		}
		if !ok || c.Kind != plan.Label && c.Kind != plan.Name {
			return 0, errors.New("it groups by a column that is not a label")
		}
		names[i] = c.Label
		if c.Kind == plan.Name {
			names[i] = plan.NameColumn
		}
	}
	seen := map[string]struct{}{}
	var key strings.Builder
	for _, s := range sources {
		err := s.Each(r.minT(), r.maxT(), func(ref block.Ref) bool {
			key.Reset()
			ls := ref.Labels()
			if bySeries {
				key.WriteString(strconv.FormatInt(plan.SeriesKey(ls), 10))
			}
			for _, n := range names {
				key.WriteString(ls.Get(n))
				key.WriteByte(0)
			}
			seen[key.String()] = struct{}{}
			return true
		})
		if err != nil {
			return 0, err
		}
	}
	return len(seen), nil
}
