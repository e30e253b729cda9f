package plan

import (
	"fmt"
	"io"
	"maps"
	"slices"
	"strings"

	"github.com/prometheus/prometheus/model/labels"

	"herringbone/sql/syntax"
)

// This file adds the column __series__ to a view. Files do not store it, and DuckDB cannot compute it: ordinary label values
// collide in its hash(), and a better hash of every row costs more than sorting by the labels. So the node computes the key once
// for each series, and the view joins the rows with a table of those keys.

// SeriesKey returns the value of __series__ for a series. It is the same on every node and in every release.
func SeriesKey(ls labels.Labels) int64 { return int64(labels.StableHash(ls)) }

// AddSeriesKey adds the column __series__. It must stay the last one, so that the others keep their names inside a view.
func (t *Table) AddSeriesKey() {
	t.Columns = append(slices.Clip(t.Columns), Column{Kind: Key, Name: syntax.SeriesKeyColumn})
}

// HasSeriesKey reports whether the table has the column that AddSeriesKey adds.
func (t *Table) HasSeriesKey() bool {
	return len(t.Columns) > 0 && t.Columns[len(t.Columns)-1].Kind == Key
}

// Keys is a table in the worker with one row for each series: its labels and its key.
type Keys struct {
	Name   string
	Labels map[string]bool // Those that any of its series has, including __name__.
}

// labelName returns the label that a column shows, or "".
func (c Column) labelName() string {
	if c.Kind == Name {
		return labels.MetricName
	}
	return c.Label
}

// Write writes the rows of k for the series of t. A series that is listed twice would have its samples doubled.
func (k *Keys) Write(w io.Writer, t Table, list []labels.Labels) error {
	columns := []ArrowColumn[labels.Labels]{IntColumn(colSeries, SeriesKey)}
	for i, c := range t.Columns {
		if name := c.labelName(); k.Labels[name] {
			columns = append(columns, OptionalTextColumn(inner(i, c), func(ls labels.Labels) string { return ls.Get(name) }))
		}
	}
	return WriteRows(w, columns, list)
}

// withKeys is the query of a view that gets __series__ from v.Keys. The join is at the top, so filters on labels and time
// still reach the scans. It is a LEFT JOIN, so it never changes which rows there are.
func (v *View) withKeys() string {
	rows := *v
	rows.Table.Columns = v.Table.Columns[:len(v.Table.Columns)-1]
	rows.Unused = maps.Clone(v.Unused)
	var list []string
	conditions := []string{"true"} // A metric need not have labels.
	for i, c := range rows.Table.Columns {
		column := "r." + syntax.QuoteName(c.Name)
		if !v.Unused[c.Label] {
			list = append(list, column)
		}
		if v.Keys.Labels[c.labelName()] {
			conditions = append(conditions, column+" IS NOT DISTINCT FROM k."+v.inner(i))
			delete(rows.Unused, c.Label)
		}
	}
	return fmt.Sprintf("SELECT %s, k.%s AS %s FROM (%s) r LEFT JOIN %s k ON %s",
		strings.Join(list, ", "), colSeries, syntax.SeriesKeyColumn, rows.rows(), v.Keys.Name, strings.Join(conditions, " AND "))
}
