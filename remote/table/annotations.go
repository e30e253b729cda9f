package table

import (
	"slices"
	"strings"
)

// This file handles the annotated CSV of InfluxDB: query results, and the extended form that influx write reads.

// annotations are the rows above a header, by name. Their cells line up with the columns.
type annotations map[string][]string

var annotationNames = []string{"datatype", "group", "default", "constant", "concat", "timezone"}

var datatypes = strings.Fields("measurement tag field ignore ignored time dateTime string double long unsignedLong boolean duration base64Binary")

// shorthandHeader matches a header with inline types, such as m|measurement,host|tag.
var shorthandHeader = lazyRegexp(`^(#.*\n)*[^,|\n]+\|(measurement|tag|field|double|long|boolean|string|dateTime)\b[^,\n]*,[^,|\n]+\|`)

// annotationOf returns the name of an annotation row, or "", and its cell for the first column.
func annotationOf(r *Row) (name, first string) {
	text, found := strings.CutPrefix(r.textAt(0), "#")
	name, first, _ = strings.Cut(text, " ")
	if !found || !oneOf(name, annotationNames...) || len(r.Cells) == 1 && !oneOf(name, "timezone") {
		return "", ""
	}
	return strings.ToLower(name), strings.TrimSpace(first)
}

func isAnnotation(r *Row) bool {
	name, _ := annotationOf(r)
	return name != ""
}

// annotate remembers an annotation row for the next table.
func (c *CSV) annotate(r *Row) error {
	name, first := annotationOf(r)
	switch {
	case name == "" || slices.Contains(c.options.ignoredAnnotations, name):
		return nil
	case name == "constant" || name == "concat":
		if kind, _, _ := strings.Cut(first, ":"); kind != "" && !oneOf(kind, datatypes...) { // A comment that starts with that word.
			return nil
		}
		return invalid("line %d: the annotation #%s is not supported; set %s to %s, and add labels with --label (extra_label)", r.Number, name, option("ignore_annotation"), name)
	case c.upcoming == nil:
		c.upcoming = annotations{}
	}
	c.upcoming[name] = append([]string{first}, texts(r)[1:]...)
	return nil
}

func (a annotations) at(name string, column int) string {
	if column >= len(a[name]) {
		return ""
	}
	return strings.TrimSpace(a[name][column])
}

// applyDeclaredRoles assigns the roles that #datatype names. Column options take precedence.
func (m *Mapping) applyDeclaredRoles() {
	var times []int
	for i := range m.columns {
		switch c := &m.columns[i]; {
		case c.role != roleOpen:
		case c.datatype == "tag":
			c.role = roleLabel
		case c.datatype == "ignore" || c.datatype == "ignored":
			c.role = roleIgnored
		case c.datatype == "measurement" && m.names == nil:
			c.role, m.names = roleName, []int{i}
		case c.datatype == "time" || strings.HasPrefix(c.datatype, "dateTime"):
			times = append(times, i)
		}
	}
	if m.times == nil && len(times) == 1 && m.open(timeNames...) < 0 {
		m.times, m.columns[times[0]].role = times, roleTime
	}
}

// applyDeclaredTypes follows #datatype and #group in the remaining columns, or fails.
func (m *Mapping) applyDeclaredTypes() error {
	// A query result that is still grouped by series has its tags in the group key. The extended form declares them.
	tagsKnown := slices.ContainsFunc(m.columns, func(c column) bool {
		return c.name == "_measurement" && c.group == "true" || c.datatype == "measurement" || c.datatype == "tag"
	})
	for i := range m.columns {
		c := &m.columns[i]
		kind, format, _ := strings.Cut(c.datatype, ":")
		isField := oneOf(c.datatype, "double", "long", "unsignedLong", "boolean", "field")
		switch {
		case c.role == roleTime && m.options.timeFormat == "" && len(m.times) == 1 && !oneOf(format, "", "RFC3339", "RFC3339Nano", "number"):
			m.format.name = "custom:" + format
		case c.role != roleOpen || c.name == "" || m.long || m.options.values != nil:
		case c.group == "true":
			c.role = roleLabel
		case isField:
			c.role, c.number.booleans = roleValue, true
		case kind == "string" && tagsKnown:
			return invalid("%s is a string field, which cannot be stored; skip it with %s, or import it with %s", m.describe(i), option("ignore_column"), option("label_column"))
		case kind == "string" && c.group == "false":
			m.options.warn("%s is imported as a label; if it is a string field, skip it with %s", m.describe(i), option("ignore_column"))
		case kind != "" && kind != "string":
			return invalid("%s has the type %.40q, which is not supported; %s", m.describe(i), c.datatype, chooseRole())
		}
	}
	return nil
}

// ignoreResultAndTable skips the two columns in which InfluxDB names a query result and numbers its tables. Other programs
// use the heading _time too, so that alone is no sign of InfluxDB.
func (m *Mapping) ignoreResultAndTable(sample []Row) {
	find := func(names ...string) int {
		return slices.IndexFunc(m.columns, func(c column) bool { return oneOf(c.name, names...) })
	}
	ignore := func(i int, certain bool) {
		c := &m.columns[i]
		if c.role != roleOpen || c.group == "true" { // An option has set its role, or it is a tag.
			return
		}
		c.role = roleIgnored
		if !certain {
			m.options.warn("%s is skipped as part of an InfluxDB query result; to choose its role, %s", m.describe(i), chooseRole())
		}
	}
	result, table := find("result"), find("table")
	hasDefaultName := result >= 0 && firstText(sample, result) == "_result"
	hasAnnotationColumn := m.columns[0].name == "" && result == 1
	hasReservedColumn := find("_measurement", "_field", "_value", "_start", "_stop") >= 0
	fromInfluxDB := hasDefaultName || hasAnnotationColumn || hasReservedColumn

	numbered := table >= 0 && isTableNumber(firstText(sample, table))
	isPair := numbered && result >= 0 && table == result+1
	if numbered && (fromInfluxDB || isPair) {
		ignore(table, fromInfluxDB)
	}
	if hasDefaultName || isPair {
		ignore(result, fromInfluxDB)
	}
}

func isTableNumber(text string) bool {
	return isDigits(strings.TrimSuffix(text, ".0")) // As pandas writes integers in a column with gaps.
}
