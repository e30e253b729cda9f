package table

import (
	"cmp"
	"fmt"
	"slices"
	"strconv"
	"strings"
	"unicode/utf8"

	"github.com/prometheus/prometheus/model/labels"
)

type role uint8

const (
	roleOpen role = iota // Not decided yet. After NewMapping, the first cell that is not null decides.
	roleIgnored
	roleTime
	roleLabel
	roleValue
	roleName // The metric name, or a part of it.
	roleLabelMap
)

type column struct {
	Column
	role     role
	name     string // The heading or its replacement, and so the label name.
	metric   string // For values, unless the table has one sample per row.
	labels   string // Encoded as in a series key. From the heading of a value column.
	renamed  bool
	explicit bool // An option has set the role.
	number   numberFormat

	provisional bool   // The column is a label because of its first cells, which later ones can contradict.
	seen        survey // The cells of a provisional label.
	variety     variety
	warned      bool
	skipped     string // A cell such as NA that was skipped while the role was open.
}

// Mapping is the role and format of each column of a table.
type Mapping struct {
	options  *Options
	columns  []column
	verbatim bool
	grouped  bool  // See Header.
	long     bool  // There is one sample per row, named by the name columns or the metric option.
	times    []int // None, one, or date and time of day.
	names    []int // The parts of the metric name.
	format   timeFormat

	sampledUntil int // The number of the last row that NewMapping saw.
	rowsPerTime  int // The most rows with the same time that it saw.
}

var timeNames = []string{"time", "timestamp", "ts", "date", "datetime", "date time", "_time", "last_changed", "zeit", "uhrzeit", "datum", "zeitstempel"}

// NewMapping maps the columns of a table, given its first rows. Errors wrap series.ErrInvalid and name the option that
// resolves them.
func NewMapping(o *Options, h Header, sample []Row) (*Mapping, error) {
	m := &Mapping{options: o, verbatim: h.Verbatim, grouped: h.grouped, format: timeFormat{zone: o.zone}}
	if o.timeFormat != "rfc3339" { // That name has always accepted the other common formats too.
		m.format.name = o.timeFormat
	}
	if o.format != nil {
		m.columns = slices.Clone(o.format)
		for i, c := range m.columns {
			if c.role == roleTime {
				m.times = []int{i}
			}
		}
	} else {
		if err := m.applyOptions(h); err != nil {
			return nil, err
		}
		m.applyDeclaredRoles()
		if err := m.findTime(sample); err != nil {
			return nil, err
		}
		m.applyLayout(sample)
		if err := m.applyDeclaredTypes(); err != nil {
			return nil, err
		}
		m.checkZone(h)
	}
	for _, step := range []func([]Row) error{m.inferTimeFormat, m.inferColumns, m.checkGuessedRoles, m.applyMetric, m.checkNames, m.checkNumbers, m.checkRowsDiffer} {
		if err := step(sample); err != nil {
			return nil, err
		}
	}
	return m, nil
}

// applyOptions creates the columns, with the names and roles that options and types set.
func (m *Mapping) applyOptions(h Header) error {
	m.columns = make([]column, len(h.Columns))
	for i, c := range h.Columns {
		if !utf8.ValidString(c.Heading) {
			return invalid("the heading of column %d: %v", i+1, errEncoding(c.Heading))
		}
		m.columns[i] = column{Column: c, name: c.Heading, role: map[Type]role{Internal: roleIgnored, LabelMap: roleLabelMap}[c.Type]}
	}
	o := m.options
	for _, text := range o.rename {
		from, to, _ := strings.Cut(text, "=")
		if to == "" {
			return invalid("%s must have the form COLUMN=NAME, not %.100q", option("column"), text)
		}
		i, err := m.lookUp(from)
		if err != nil {
			return err
		}
		m.columns[i].name, m.columns[i].Label, m.columns[i].renamed = to, "", true
	}
	for r, references := range [...][]string{roleIgnored: o.ignore, roleTime: o.time, roleLabel: o.labels, roleValue: o.values} {
		if err := m.assign(references, role(r)); err != nil {
			return err
		}
	}
	return nil
}

func (m *Mapping) assign(references []string, to role) error {
	for _, reference := range references {
		i, err := m.lookUp(reference)
		if err != nil && m.grouped && (to == roleIgnored || to == roleLabel) {
			m.options.warn("column %.100q is missing from at least one table", reference)
			continue
		}
		if err != nil {
			return err
		}
		c := &m.columns[i]
		if c.explicit {
			return invalid("%s is in more than one column option", m.describe(i))
		}
		if c.role, c.explicit = to, true; c.role == roleTime {
			m.times = append(m.times, i)
		}
	}
	return nil
}

// lookUp finds a column by its heading, its new name or its number.
func (m *Mapping) lookUp(reference string) (int, error) {
	if i := slices.IndexFunc(m.columns, func(c column) bool { return c.Heading == reference || c.name == reference }); i >= 0 {
		return i, nil
	}
	if n, err := strconv.Atoi(reference); err == nil && n >= 1 && n <= len(m.columns) {
		return n - 1, nil
	}
	return 0, invalid("column %.100q not found; available columns: %s", reference, m.headings())
}

func (m *Mapping) headings() string {
	var all []string
	for _, c := range m.columns[:min(len(m.columns), 20)] {
		all = append(all, fmt.Sprintf("%.40q", c.Heading))
	}
	return strings.Join(all, ", ")
}

func (m *Mapping) describe(i int) string {
	if heading := m.columns[i].Heading; heading != "" {
		return fmt.Sprintf("column %d (%.40q)", i+1, heading)
	}
	return fmt.Sprintf("column %d", i+1)
}

// open returns the first column without a role that has one of the names, or -1. An exact match is preferred.
func (m *Mapping) open(names ...string) int {
	for _, equal := range []func(a, b string) bool{func(a, b string) bool { return a == b }, strings.EqualFold} {
		for _, name := range names {
			if i := slices.IndexFunc(m.columns, func(c column) bool { return c.role == roleOpen && equal(c.name, name) }); i >= 0 {
				return i
			}
		}
	}
	return -1
}

func firstText(sample []Row, i int) string {
	for r := range sample {
		if text := sample[r].textAt(i); !isNull(text) {
			return text
		}
	}
	return ""
}

// findTime picks the time columns by their names, or else by their contents.
func (m *Mapping) findTime(sample []Row) error {
	if m.times != nil {
		return nil
	}
	var named, dates, months, clocks, otherClocks []int
	for i, c := range m.columns {
		if c.role != roleOpen {
			continue
		}
		if c.name == "_time" && !m.verbatim || c.name == "time" && m.verbatim && c.Type != String && c.Type != Numeric {
			named, dates, clocks, otherClocks = []int{i}, nil, nil, nil
			break
		}
		firstWord, _, _ := strings.Cut(c.name, " ")
		switch text := firstText(sample, i); {
		case timeOfDay().MatchString(text) && oneOf(firstWord, timeNames...):
			clocks = append(clocks, i)
		case text != "" && timeOfDay().FindString(text) == text:
			otherClocks = append(otherClocks, i)
		case oneOf(c.name, timeNames...):
			named = append(named, i)
		case c.Type == Instant || c.Type == WallClock || looksLikeDate(text):
			dates = append(dates, i)
		case isMonth(text):
			months = append(months, i)
		}
	}
	if len(named) > 1 { // A label can have such a name too.
		named = slices.DeleteFunc(named, func(i int) bool { return formatOf(firstText(sample, i)) == "" })
	}
	if len(named) == 1 && m.columns[named[0]].Type == Numeric { // It may be a duration.
		named = append(named, dates...)
	}
	if len(named) == 0 {
		named = dates
	}
	if len(named) == 0 {
		named = months
	}
	if len(named) == 0 {
		return invalid("no time column with dates found; set %s to one of %s", option("time_column"), m.headings())
	}
	first := withoutMidnight(firstText(sample, named[0]))
	switch hasClock := strings.Contains(first, ":"); {
	case len(named) > 1 || len(clocks) > 1 || len(clocks) == 1 && hasClock:
		named = append(named, clocks...)
		return invalid("both %s and %s could be the time; choose one with %s, and skip the other with %s",
			m.describe(named[0]), m.describe(named[1]), option("time_column"), option("ignore_column"))
	case len(clocks) == 0 && len(otherClocks) > 0 && !hasClock && looksLikeDate(first):
		return invalid("%s could be the time of day for %s; if so, use %s for both, the date first, or else only for the date",
			m.describe(otherClocks[0]), m.describe(named[0]), option("time_column"))
	}
	m.times = append(named, clocks...)
	for _, i := range m.times {
		m.columns[i].role = roleTime
	}
	return nil
}

func looksLikeDate(text string) bool {
	m := dateTime().FindStringSubmatch(text)
	return m != nil && (len(m[1]) == 4 || len(m[4]) == 4 || m[5] != "") // Unlike the version 1.2.3.
}

// applyLayout assigns the roles that follow from well-known headings.
func (m *Mapping) applyLayout(sample []Row) {
	take := func(r role, names ...string) int {
		i := m.open(names...)
		if i >= 0 {
			m.columns[i].role, m.columns[i].number.booleans = r, true
		}
		return i
	}
	if oneOf(m.columns[m.times[0]].name, "_time") { // InfluxDB. These columns describe the query, not the data.
		m.ignoreResultAndTable(sample)
		take(roleIgnored, "_start")
		take(roleIgnored, "_stop")
		if m.names == nil && m.open("_measurement") >= 0 && (m.open("_field") >= 0 || m.open("_value") < 0) {
			m.names = append(m.names, take(roleName, "_measurement"))
		}
		if m.open("_field") >= 0 && m.open("_value") >= 0 {
			m.names, m.long = append(m.names, take(roleName, "_field")), true
			c := &m.columns[take(roleValue, "_value")]
			c.number.strings = c.Type == String && !m.verbatim
		}
	}
	if m.names != nil {
		return
	}
	if m.open("entity_id") >= 0 && m.open("value") < 0 && m.count(roleValue) == 0 { // Home Assistant.
		take(roleValue, "state")
	}
	nameColumns := []string{labels.MetricName, "metric", "metric_name", "_measurement"}
	if m.verbatim && m.options.metric != "" {
		nameColumns = nameColumns[:1]
	}
	if m.open(nameColumns...) < 0 && m.options.metric == "" {
		return
	}
	if m.count(roleValue) == 0 {
		take(roleValue, "value", "_value")
	}
	if m.long = m.count(roleValue) == 1; m.long && m.open(nameColumns...) >= 0 {
		m.names = []int{take(roleName, nameColumns...)}
	}
}

func (m *Mapping) count(r role) (n int) {
	for i := range m.columns {
		if m.columns[i].role == r {
			n++
		}
	}
	return n
}

// typedTime reports whether the time column has timestamps rather than text.
func (m *Mapping) typedTime() bool {
	return len(m.times) == 1 && (m.columns[m.times[0]].Type == Instant || m.columns[m.times[0]].Type == WallClock)
}

func (m *Mapping) timeText(r *Row) string {
	if len(m.times) == 2 {
		return withoutMidnight(r.textAt(m.times[0])) + " " + r.textAt(m.times[1])
	}
	return r.textAt(m.times[0])
}

// checkZone looks for signs that times without an offset are not in UTC.
func (m *Mapping) checkZone(h Header) {
	if m.options.zoneSet {
		return
	}
	if zone, unexplained := explainHeading(h.zone); zone != "" || unexplained != "" {
		m.format.headingZone = h.zone
	}
	mentioned := h.mentionsZone()
	for _, i := range m.times {
		for _, text := range append(h.unitsOf(i), m.columns[i].Heading) {
			zone, unexplained := explainHeading(text)
			m.format.headingZone = cmp.Or(m.format.headingZone, zone)
			if unexplained != "" || mentioned {
				m.format.assumingUTC = func() {
					m.options.warn("the times in %s are read as UTC; if they are in another zone, set %s", m.describe(i), option("time_zone"))
				}
			}
		}
	}
}

// Warnings returns the guesses about the file so far that the user should check. m may be nil.
func (m *Mapping) Warnings() []string {
	if m == nil {
		return nil
	}
	return m.options.warnings
}

func (m *Mapping) inferTimeFormat(sample []Row) error {
	if m.format.name != "" || m.times == nil || m.typedTime() {
		return nil
	}
	cells := make([]string, len(sample))
	for r := range sample {
		cells[r] = m.timeText(&sample[r])
	}
	if err := m.format.infer(cells); err != nil {
		return invalid("%s: %v", m.describe(m.times[0]), err)
	}
	return nil
}

// NeedsText reports whether the cells of a typed column are used as text.
func (m *Mapping) NeedsText(i int) bool {
	c := &m.columns[i]
	return c.role == roleLabel || c.role == roleName || c.role == roleTime && !m.typedTime() || c.role == roleValue && c.Type != Numeric
}

// Ignores reports whether a column is skipped.
func (m *Mapping) Ignores(i int) bool { return m.columns[i].role == roleIgnored }

// IsValue reports whether a column has values.
func (m *Mapping) IsValue(i int) bool { return m.columns[i].role == roleValue }

// String describes each column and each warning on one line.
func (m *Mapping) String() string {
	var b strings.Builder
	for i := range m.columns {
		c := &m.columns[i]
		text := [...]string{roleOpen: "empty so far", roleIgnored: "ignored", roleName: "metric name", roleLabelMap: "labels", roleValue: "value"}[c.role]
		switch {
		case c.Type == Internal:
			continue
		case c.role == roleTime:
			text = fmt.Sprintf("time, format %s, default time zone %v", cmp.Or(m.format.name, "timestamp"), m.format.zone)
		case c.role == roleLabel:
			text = "label " + c.labelName()
		case c.role == roleValue && !m.long:
			text = "metric " + c.metric
		}
		if c.role == roleValue && c.number.decimal == ',' {
			text += ", decimal comma"
		}
		if c.number.unit != "" {
			text += ", without the unit " + c.number.unit
		}
		fmt.Fprintf(&b, "%s: %s\n", m.describe(i), text)
	}
	for _, text := range m.Warnings() {
		fmt.Fprintf(&b, "warning: %s\n", text)
	}
	return b.String()
}

func errEncoding(text string) error {
	return fmt.Errorf("%.40q is not UTF-8; set %s, for example to windows-1252", text, option("encoding"))
}
