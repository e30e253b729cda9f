package table

import (
	"errors"
	"fmt"
	"slices"
	"strings"
	"time"
	"unicode/utf8"

	"github.com/prometheus/prometheus/model/labels"

	"herringbone/storage/series"
)

// flushBytes is how much an Importer collects before it passes the series to its sink.
const flushBytes = 4 << 20

// Importer groups the values of rows by series. The work for a row is proportional to its cells, however wide the
// header is.
type Importer struct {
	Mapping *Mapping
	Sink    Sink
	RowName string // What Row.Number counts, such as "line".

	index map[string]int // Into list, by key.
	list  []collected
	bytes int
	rows  int // Of the current table, without the rejected ones.

	labels, key []byte // Of the current row and value.
	labelled    labelSource
	last        int // The index in list of the previous value's series, which is often that of the next.
}

// labelSource is what Importer.labels was built from. The rows of a series are often adjacent, and need that only once.
type labelSource struct {
	mapping *Mapping // nil if the labels are not valid.
	cells   []string // Empty for the columns that were not labels.
	labels  []labels.Label
}

func (s *labelSource) matches(m *Mapping, r *Row, cells []Cell) bool {
	if s.mapping != m || len(s.cells) != len(cells) {
		return false
	}
	for i := range cells {
		if m.columns[i].role == roleLabel && cells[i].Text != s.cells[i] {
			return false
		}
	}
	return slices.Equal(s.labels, r.Labels)
}

func (s *labelSource) set(m *Mapping, r *Row, cells []Cell) {
	s.mapping, s.cells, s.labels = m, s.cells[:0], append(s.labels[:0], r.Labels...)
	for i := range cells {
		text := ""
		if m.columns[i].role == roleLabel {
			text = cells[i].Text
		}
		s.cells = append(s.cells, text)
	}
}

type collected struct {
	key        string
	samples    []series.Sample
	histograms []series.Histogram
}

// Add imports one row. A bad value costs only itself; a bad time or label costs the values of its row. An error ends
// the import: it is the sink's, or the row shows that the mapping is ambiguous.
func (im *Importer) Add(r *Row) error {
	m := im.Mapping
	cells := r.Cells[:min(len(r.Cells), len(m.columns))]
	err := m.checkLateCells(r, cells)
	if errors.Is(err, series.ErrInvalid) {
		return fmt.Errorf("%s %d: %w", im.RowName, r.Number, err)
	}
	err = errors.Join(r.Err, err)
	var t int64
	if err == nil {
		t, err = m.timestamp(r)
	}
	reason := series.ReasonUntranslated
	if err == nil {
		if err = im.readLabels(r, cells); err != nil {
			reason = series.ReasonLabels
		}
	}
	if err != nil {
		// A row without values, such as a footer, is reported too: it may have been meant to have some.
		im.Sink.Reject(reason, max(1, m.countValues(cells)), func() string { return fmt.Sprintf("%s %d: %v", im.RowName, r.Number, err) })
		return nil
	}
	im.rows++
	prefix := m.namePrefix(r)
	for i := range cells {
		c, cell := &m.columns[i], &cells[i]
		if c.role != roleValue {
			continue
		}
		v := cell.Number
		if !cell.IsNumber && r.Histogram == nil || cell.IsNumber && c.Type != Numeric {
			text := strings.TrimSpace(cell.Text)
			if isMissing(text) {
				continue
			}
			if v, err = c.number.parse(text); err != nil {
				im.Sink.Reject(reason, 1, func() string { return fmt.Sprintf("%s %d: %s: %v", im.RowName, r.Number, m.describe(i), err) })
				continue
			}
		}
		name := prefix
		if !m.long {
			name += c.metric
		}
		if im.collect(name, c.labels, series.Sample{T: t, V: v, Start: r.Start}, r.Histogram); im.bytes >= flushBytes {
			if err := im.Flush(); err != nil {
				return err
			}
		}
	}
	return nil
}

// checkLateCells handles the columns about which the first rows said little or nothing.
func (m *Mapping) checkLateCells(r *Row, cells []Cell) (first error) {
	for i := range cells {
		var err error
		if c := &m.columns[i]; c.role == roleOpen {
			err = m.decideOpen(r, i)
		} else if c.provisional && r.Number > m.sampledUntil {
			err = m.checkProvisional(r, i)
		}
		if first == nil {
			first = err
		}
	}
	return first
}

// decideOpen gives a role to a column if this row has its first cell.
func (m *Mapping) decideOpen(r *Row, i int) error {
	c := &m.columns[i]
	switch s := surveyColumn([]Row{{Cells: r.Cells}}, i); {
	case s.numbers+s.texts == 0:
		if c.skipped == "" {
			c.skipped = m.labelValue(r, i)
		}
	case c.name == "":
		return fmt.Errorf("column %d has no heading; name it with %s, or skip it with %s", i+1, option("column"), option("ignore_column"))
	case c.skipped != "" && m.roleOf(i, s) == roleLabel:
		return fmt.Errorf("%s has the text %.40q, but %.40q was read as a missing value in earlier rows; set %s or %s",
			m.describe(i), r.textAt(i), c.skipped, option("label_column"), option("value_column"))
	default:
		m.decide(i, s)
		c.variety.observe(r, i)
		c.number.unit = strings.Join(s.units, "")
		if c.provisional {
			return m.checkGuessedLabel(i)
		}
	}
	return nil
}

// settledTexts is how many cells with text keep a column a label, however often a few numbers are repeated in it.
const settledTexts = 100

// checkProvisional fails if a label column would be a metric or ambiguous, had all its cells been in the first rows.
func (m *Mapping) checkProvisional(r *Row, i int) error {
	c := &m.columns[i]
	s := c.variety.observe(r, i)
	c.seen.numbers, c.seen.texts = c.seen.numbers+s.numbers, c.seen.texts+s.texts
	if s.numbers > 0 && c.seen.texts < settledTexts && m.roleOf(i, c.seen) == roleValue {
		return fmt.Errorf("%s has numbers, but was read as a label because its first cells are text; set %s or %s", m.describe(i), option("label_column"), option("value_column"))
	}
	c.provisional = c.seen.texts < settledTexts || len(c.variety.words) < manyWords
	if s.numbers == 0 && len(c.variety.quantities) == 0 {
		return nil
	}
	return m.checkGuessedLabel(i)
}

func (m *Mapping) countValues(cells []Cell) (n int) {
	for i, cell := range cells {
		if m.columns[i].role == roleValue && (cell.IsNumber || !isMissing(strings.TrimSpace(cell.Text))) {
			n++
		}
	}
	return n
}

func (m *Mapping) timestamp(r *Row) (t int64, err error) {
	if m.times == nil {
		return m.options.Now, nil
	}
	switch i := m.times[0]; {
	case !m.typedTime():
		t, err = m.format.parse(m.timeText(r))
	case !r.Cells[i].IsNumber:
		err = errors.New("the time is null")
	case m.columns[i].Type == WallClock:
		t, err = m.format.inZone(time.UnixMilli(int64(r.Cells[i].Number)).UTC())
	default:
		t = int64(r.Cells[i].Number)
	}
	if err != nil {
		return 0, fmt.Errorf("%s: %w", m.describe(m.times[0]), err)
	}
	return t, nil
}

func (m *Mapping) labelValue(r *Row, i int) string {
	if m.verbatim && i < len(r.Cells) {
		return r.Cells[i].Text
	}
	if text := r.textAt(i); text != `\N` { // The null of PostgreSQL and MySQL.
		return text
	}
	return ""
}

// namePrefix returns the metric name of a row, or what precedes the name of each of its value columns.
func (m *Mapping) namePrefix(r *Row) string {
	switch {
	case len(m.names) == 2:
		return m.labelValue(r, m.names[0]) + m.options.Separator + m.labelValue(r, m.names[1])
	case len(m.names) == 1 && m.long:
		return m.labelValue(r, m.names[0])
	case len(m.names) == 1:
		return m.labelValue(r, m.names[0]) + m.options.Separator
	case m.long:
		return m.options.metric
	}
	return ""
}

func (o *Options) replaces(name string) bool {
	return slices.ContainsFunc(o.Extra, func(l labels.Label) bool { return l.Name == name })
}

// readLabels encodes the labels of a row. They are counted here, because each value of the row repeats them.
func (im *Importer) readLabels(r *Row, cells []Cell) error {
	m, o := im.Mapping, im.Mapping.options
	if im.labelled.matches(m, r, cells) {
		return nil
	}
	im.labels, im.labelled.mapping = im.labels[:0], nil
	count := 1 // The metric name.
	add := func(name, value string) {
		if value != "" && !o.replaces(name) {
			im.labels, count = series.AppendKeyLabel(im.labels, name, value), count+1
		}
	}
	for i := range cells {
		if c := &m.columns[i]; c.role == roleLabel {
			if !utf8.ValidString(cells[i].Text) {
				return fmt.Errorf("%s: %w", m.describe(i), errEncoding(cells[i].Text))
			}
			add(c.labelName(), m.labelValue(r, i))
		}
	}
	for _, l := range r.Labels {
		add(l.Name, l.Value)
	}
	if o.MaxLabels > 0 && count > o.MaxLabels {
		return fmt.Errorf("%d labels, the limit is %d (storage.limits.labels_per_series)", count, o.MaxLabels)
	}
	for _, l := range o.Extra {
		if l.Value != "" {
			im.labels = series.AppendKeyLabel(im.labels, l.Name, l.Value)
		}
	}
	im.labelled.set(m, r, cells)
	return nil
}

func (im *Importer) collect(metric, columnLabels string, s series.Sample, h *series.Histogram) {
	const sampleBytes, histogramBytes = 24, 1024
	im.key = im.key[:0]
	if !im.Mapping.options.replaces(labels.MetricName) {
		im.key = series.AppendKeyLabel(im.key, labels.MetricName, metric)
	}
	im.key = append(append(im.key, im.labels...), columnLabels...)
	if im.last >= len(im.list) || im.list[im.last].key != string(im.key) {
		im.last = im.findSeries()
	}
	if to := &im.list[im.last]; h == nil {
		to.samples, im.bytes = append(to.samples, s), im.bytes+sampleBytes
	} else {
		to.histograms, im.bytes = append(to.histograms, series.Histogram{T: s.T, Start: s.Start, H: h.H, FH: h.FH}), im.bytes+histogramBytes
	}
}

// findSeries returns the index in im.list of the series with the key im.key, which it adds if necessary.
func (im *Importer) findSeries() int {
	const seriesOverhead = 160
	n, known := im.index[string(im.key)]
	if !known {
		if im.index == nil {
			im.index = map[string]int{}
		}
		key := string(im.key)
		n = len(im.list)
		im.index[key], im.list = n, append(im.list, collected{key: key})
		im.bytes += len(key) + seriesOverhead
	}
	return n
}

// Flush passes the collected series to the sink.
func (im *Importer) Flush() error {
	for _, s := range im.list {
		if err := im.Sink.Series(s.key, s.samples, s.histograms); err != nil {
			return err
		}
	}
	clear(im.index)
	clear(im.list)
	im.labelled = labelSource{} // The limit on labels can change between the pieces of a file.
	im.list, im.bytes = im.list[:0], 0
	return nil
}
