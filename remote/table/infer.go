package table

import (
	"cmp"
	"errors"
	"fmt"
	"slices"
	"strconv"
	"strings"
	"unicode"

	"github.com/prometheus/prometheus/model/labels"
	"github.com/prometheus/prometheus/model/textparse"

	"herringbone/storage/series"
)

// This file decides from the first rows what the options and headings leave open, and checks the result.

// inferColumns decides the remaining roles and the number formats.
func (m *Mapping) inferColumns(sample []Row) error {
	decimals := map[byte]bool{} // Of the value columns.
	for i := range m.columns {
		c := &m.columns[i]
		c.metric = c.name
		if !c.renamed && !m.verbatim && m.names == nil {
			c.metric, c.labels = m.options.seriesOf(c.name)
		}
		if c.Type == Nested && c.role != roleIgnored {
			return invalid("%s has a nested type, which cannot be imported; skip it with %s", m.describe(i), option("ignore_column"))
		}
		if c.role != roleOpen && c.role != roleValue {
			continue
		}
		var s survey
		if c.Type != Numeric && !c.number.strings {
			s = surveyColumn(sample, i)
		}
		if c.role == roleOpen {
			m.decide(i, s)
		}
		switch {
		case c.name == "" && (c.role == roleLabel || c.role == roleValue && !m.long):
			return invalid("column %d has no heading; name it with %s, as in %d=host, or skip it with %s; if the header has several rows, combine them into one", i+1, option("column"), i+1, option("ignore_column"))
		case c.metric == "" && c.name != "" && !m.long && (c.role == roleValue || c.role == roleOpen) && !m.options.replaces(labels.MetricName):
			return invalid("%s has labels but no metric name; set %s", m.describe(i), option("metric"))
		case c.role != roleValue:
			continue
		case len(s.units) > 1:
			return invalid("%s mixes the units %q and %q; export the values without formatting, or use %s or %s", m.describe(i), s.units[0], s.units[1], option("label_column"), option("ignore_column"))
		}
		c.number.decimal, c.number.unit, c.number.booleans = s.decimal(), strings.Join(s.units, ""), c.number.booleans || c.explicit
		decimals[s.decimal()] = true
	}
	m.shareDecimal(decimals['.'], decimals[','])
	if len(sample) > 0 {
		m.sampledUntil = sample[len(sample)-1].Number
	}
	return nil
}

// shareDecimal applies the decimal separator of some columns to those whose own cells do not show one. Only a
// semicolon-separated file makes "1.234" a thousand: elsewhere, "0,1" in another column may be a list.
func (m *Mapping) shareDecimal(point, comma bool) {
	var shared byte
	semicolons := m.options.delimiter == ';'
	if point && !comma {
		shared = '.'
	} else if comma && !point && semicolons {
		shared = ','
	}
	for i := range m.columns {
		f := &m.columns[i].number
		f.decimal, f.dotIsAny, f.comma = cmp.Or(m.options.decimal, f.decimal, shared), semicolons || comma, comma && !point
	}
}

// decide sets the role of a column from the cells seen so far.
func (m *Mapping) decide(i int, s survey) {
	c := &m.columns[i]
	c.role, c.seen = m.roleOf(i, s), s
	c.provisional = c.role == roleLabel && c.Type == Untyped && !m.long && m.options.values == nil
}

func (m *Mapping) roleOf(i int, s survey) role {
	c := &m.columns[i]
	rowNumbers := i == 0 && (c.name == "" || c.name == "Unnamed: 0") || c.name == "__index_level_0__" && c.Type == Numeric // Of pandas and R.
	switch {
	case rowNumbers && s.texts == 0 && c.Type != String:
		return roleIgnored
	case c.name == "" && s.numbers+s.texts+s.missing == 0:
		return roleOpen
	case m.long || len(m.options.values) > 0:
		return roleLabel
	case c.Type == Numeric || c.Type == Untyped && s.numbers > 0 && s.numbers >= s.texts:
		return roleValue
	case c.Type != Untyped || s.texts+s.missing > 0:
		return roleLabel
	}
	return roleOpen
}

// seriesOf returns the metric name and the encoded labels of a value column. Its heading can be a series such as
// up{job="a"}, as Grafana writes for Prometheus queries. The name is "" if neither that series nor an option has one.
func (o *Options) seriesOf(heading string) (metric, key string) {
	const maxHeading = 64 << 10
	if !strings.HasSuffix(heading, `"}`) || len(heading) > maxHeading || strings.Contains(heading, "\n") {
		return metricName(heading), ""
	}
	text, metric := heading, o.metric
	if heading[0] == '{' { // The parser requires a name.
		text = "_" + heading
	}
	p := textparse.NewPromParser([]byte(text+" 0\n"), labels.NewSymbolTable(), false)
	if entry, err := p.Next(); err != nil || entry != textparse.EntrySeries {
		return metricName(heading), ""
	}
	var ls labels.Labels
	var encoded []byte
	p.Labels(&ls)
	ls.Range(func(l labels.Label) {
		if l.Name == labels.MetricName && l.Value != "_" {
			metric = l.Value
		} else if l.Name != labels.MetricName && l.Value != "" && !o.replaces(l.Name) {
			encoded = series.AppendKeyLabel(encoded, l.Name, l.Value)
		}
	})
	return metric, string(encoded)
}

// metricName simplifies a heading such as "CPU load (%)".
func metricName(heading string) string {
	words := strings.FieldsFunc(heading, func(r rune) bool { return !unicode.IsLetter(r) && !unicode.IsDigit(r) && r != '_' && r != ':' })
	name := ""
	for _, word := range words[:min(len(words), 1000)] {
		if name != "" && !strings.HasSuffix(name, "_") {
			name += "_"
		}
		name += word
	}
	if startsWithDigit(name) {
		name = "_" + name
	}
	return cmp.Or(strings.TrimRight(name, "_"), heading)
}

func (c *column) labelName() string { return cmp.Or(c.Label, c.name) }

// applyMetric makes sure that the metric option has an effect if no column has metric names.
func (m *Mapping) applyMetric([]Row) error {
	name := m.options.metric
	switch {
	case name == "":
	case m.options.replaces(labels.MetricName):
		m.options.warn("%s has no effect, because an added __name__ label replaces the metric name", option("metric"))
	case m.names != nil || m.options.format != nil:
		m.options.warn("%s has no effect, because the input already has metric names; to replace them, use --label __name__=NAME (extra_label over HTTP)", option("metric"))
	}
	if name == "" || m.long || m.names != nil || m.options.format != nil || slices.ContainsFunc(m.columns, func(c column) bool { return c.role == roleValue && c.metric == name }) {
		return nil
	}
	if n := m.count(roleValue); n > 1 {
		return invalid("%s names one value column, but there are %d; choose one with %s, or rename them with %s", option("metric"), n, option("value_column"), option("column"))
	}
	if i := slices.IndexFunc(m.columns, func(c column) bool { return c.role == roleValue }); i >= 0 {
		m.columns[i].metric = name
	}
	return nil
}

// checkNames makes sure that there are values, and that no two columns become the same metric or label.
func (m *Mapping) checkNames(sample []Row) error {
	type use struct {
		role         role
		name, labels string
	}
	seen := map[use]int{}
	for i := range m.columns {
		c := &m.columns[i]
		for _, u := range []use{{roleLabel, c.labelName(), ""}, {roleValue, c.metric, c.labels}} {
			if u.name == "" || c.role != u.role && c.role != roleOpen || c.explicit && m.options.format != nil {
				continue
			}
			if other, found := seen[u]; found {
				return invalid("%s and %s both get the name %.100q; rename one with %s, as in %d=other", m.describe(other), m.describe(i), u.name, option("column"), i+1)
			}
			seen[u] = i
		}
	}
	// Later cells or later InfluxDB tables may still have values. CSV.EndTable reports those cases.
	if m.count(roleValue) == 0 && m.count(roleOpen) == 0 && len(sample) > 0 && m.names == nil {
		return m.errNoValues()
	}
	return nil
}

func (m *Mapping) errNoValues() error {
	return invalid("no numeric column to import as values; choose one of %s with %s", m.headings(), option("value_column"))
}

// checkNumbers fails if a number among the first rows has two readings.
func (m *Mapping) checkNumbers(sample []Row) error {
	for i := range m.columns {
		c := &m.columns[i]
		if c.role != roleValue || c.Type == Numeric || c.number.decimal != 0 {
			continue
		}
		for r := range sample {
			if _, err := c.number.parse(sample[r].textAt(i)); errors.Is(err, errAmbiguousNumber) && sample[r].Err == nil {
				return invalid("%s: %v", m.describe(i), err)
			}
		}
	}
	return nil
}

// checkRowsDiffer fails if two of the first rows would overwrite each other, and a numeric column could be the label
// that tells them apart. Nothing has been stored under the wrong names at this point.
func (m *Mapping) checkRowsDiffer(sample []Row) error {
	if o := m.options; m.count(roleValue) < 2 || o.format != nil || o.values != nil {
		return nil
	}
	seen := map[string]*Row{}
	for r := range sample {
		row := &sample[r]
		if _, err := m.timestamp(row); err != nil || row.Err != nil {
			continue
		}
		key := fmt.Appendf(nil, "%q", row.Labels)
		cells := row.Cells[:min(len(row.Cells), len(m.columns))]
		for i, cell := range cells {
			if role := m.columns[i].role; role != roleValue && role != roleIgnored {
				key = strconv.AppendQuote(key, cell.Text)
			}
		}
		other := seen[string(key)]
		seen[string(key)] = row
		for i := 0; other != nil && i < len(cells); i++ {
			if a, b := other.textAt(i), row.textAt(i); m.columns[i].role == roleValue && a != b && !isMissing(a) && !isMissing(b) {
				return invalid("rows %d and %d have the same time and labels, but differ in %s; name the numeric columns that are labels with %s, or all value columns with %s",
					other.Number, row.Number, m.describe(i), option("label_column"), option("value_column"))
			}
		}
	}
	return nil
}
