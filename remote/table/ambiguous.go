package table

import (
	"cmp"
	"hash/maphash"
	"slices"
	"strings"
	"unicode"
)

// This file finds columns that could be either readings or a label.

const (
	// manyWords is how many different words make a column a label, whatever follows.
	manyWords = 16
	// manyNumbers is how many different numbers are more likely to be readings than codes.
	manyNumbers = 10
	// manyQuantities is more than the steps of a scale, such as the 22 block sizes from 512B to 1G.
	manyQuantities = 30
)

// distinct is a small set of cells. It stops growing at manyWords.
type distinct []uint64

var cellSeed = maphash.MakeSeed()

func (d *distinct) has(text string) bool { return slices.Contains(*d, maphash.String(cellSeed, text)) }

func (d *distinct) add(text string) {
	if len(*d) < manyWords && !d.has(text) {
		*d = append(*d, maphash.String(cellSeed, text))
	}
}

var (
	// failureWord matches what devices write instead of a reading.
	failureWord = lazyRegexp(`(?i)\b(off(line)?|err(or)?|fault|fail(ed|ure)?|invalid|bad|time.?out|no.?(data|value|signal|conn(ection)?)|disconnected|calibrating|missing|n\.a)\b`)
	// quantity matches a number with an attached unit, or two as in "1.5MiB / 2GiB". Labels such as 4xx, 1080p and 1st have none.
	quantity = lazyRegexp(`^` + quantityPattern + `( ?/ ?` + quantityPattern + `)?$`)
)

const quantityPattern = `[-+−]?\d[\d.,]*(?:(?i:[kmgtp](?:i|i?b|bit|bps)|bytes?|bits?|bps|[km]?(?:wh|var|va|ah|pa|bar)|[kmg]?hz|db[am]?|pp[mb]|rpm|lu?x|deg[cf]?|mph|kph|sec|min|[km][wva])|` +
	`[kcmµun]?[mgls]|[BWVACFKLkMGThd]|m[³3])(?:/(?:s|h|min|m[²³23]))?`

// variety describes the cells of a column that was guessed to be a label.
type variety struct {
	words, numbers distinct // Placeholders such as "---" are neither.
	fractions      bool     // Some of the numbers have one.
	names          bool     // Some of the words do not report a failure.

	// Numbers with an attached unit, which are not words.
	quantities      map[uint64]bool // The hashes of up to SampleRows different ones.
	withFraction    int             // How many of them have a fraction.
	quantityExample string
}

// observe records a cell, and returns its survey.
func (v *variety) observe(r *Row, i int) survey {
	text := r.textAt(i)
	if v.words.has(text) {
		return survey{texts: 1}
	}
	hash := maphash.String(cellSeed, text)
	if v.quantities[hash] {
		return survey{texts: 1}
	}
	s := surveyColumn([]Row{{Cells: r.Cells, Err: r.Err}}, i)
	switch {
	case s.numbers > 0:
		v.numbers.add(text)
		v.fractions = v.fractions || strings.ContainsAny(text, ".,")
	case s.texts == 0:
	case quantity().MatchString(text):
		if v.quantities == nil {
			v.quantities, v.quantityExample = map[uint64]bool{}, strings.Clone(text)
		}
		if len(v.quantities) < SampleRows {
			v.quantities[hash] = true
			if strings.ContainsAny(text, ".,") {
				v.withFraction++
			}
		}
	case strings.ContainsFunc(text, func(r rune) bool { return unicode.IsLetter(r) || unicode.IsDigit(r) }):
		v.words.add(text)
		v.names = v.names || !failureWord().MatchString(text)
	}
	return s
}

// hasPlaceholders reports whether the column has readings and placeholders. A few numbers beside an unknown word are
// not enough, because the versions beta, 1.1 and 1.2 have the same shape.
func (v *variety) hasPlaceholders() bool {
	texts := len(v.words) + len(v.quantities)
	fractionsAmongFailures := v.fractions && !v.names && len(v.quantities) == 0
	numbersAreReadings := texts == 0 || fractionsAmongFailures || len(v.numbers) >= manyNumbers
	return len(v.numbers) > texts && numbersAreReadings
}

func (v *variety) mostlyQuantities() bool {
	return len(v.quantities) > len(v.words) && len(v.words) < manyWords
}

// hasAttachedUnits reports whether the column has readings such as 500.1MiB. One cell cannot show that, because 2.4GHz
// and 3.3V are good labels. But a label has few values, or needs them to tell apart the rows of one time. Whole numbers
// prove nothing, because the reading 15W has the shape of the rack 15A.
func (v *variety) hasAttachedUnits(rowsPerTime int) bool {
	changesWithTime := len(v.quantities) > 2*rowsPerTime
	return v.mostlyQuantities() && v.withFraction >= manyQuantities && changesWithTime
}

func chooseRole() string {
	return "name it with " + option("label_column") + " or " + option("ignore_column") + ", or name all value columns with " + option("value_column")
}

// checkGuessedLabel fails if a label column has readings, and warns once if it may have some.
func (m *Mapping) checkGuessedLabel(i int) error {
	c := &m.columns[i]
	if c.variety.hasAttachedUnits(m.rowsPerTime) {
		return invalid("%s has readings with an attached unit, such as %.40q, which would become a label; export plain numbers, skip the column with %s, or keep it with %s",
			m.describe(i), c.variety.quantityExample, option("ignore_column"), option("label_column"))
	}
	if c.variety.hasPlaceholders() {
		return invalid("%s has both text and numbers, so it could be a label or readings with placeholders; %s. To skip a placeholder, set %s",
			m.describe(i), chooseRole(), option("missing_value"))
	}
	switch {
	case c.warned:
	case len(c.variety.numbers) > 0 && len(c.variety.words) < manyWords:
		c.warned = true
		m.options.warn("%s has both text and numbers, and is imported as a label; to choose its role, %s", m.describe(i), chooseRole())
	case c.variety.mostlyQuantities():
		m.warnNumericLabel(i, c.variety.quantityExample)
	}
	return nil
}

func (m *Mapping) warnNumericLabel(i int, example string) {
	m.columns[i].warned = true
	m.options.warn("%s has cells such as %.40q, and is imported as a label; to choose its role, %s", m.describe(i), example, chooseRole())
}

// mostRowsPerTime returns the largest number of rows that have the same time.
func (m *Mapping) mostRowsPerTime(sample []Row) (most int) {
	if m.times == nil {
		return len(sample)
	}
	rows := map[string]int{}
	for r := range sample {
		text := m.timeText(&sample[r])
		rows[text]++
		most = max(most, rows[text])
	}
	return most
}

var decoratedNumber = lazyRegexp(`^[^\pL\d]*\d+([.,]\d+)?\D*$`)

// checkGuessedRoles examines the columns whose roles come only from their first cells.
func (m *Mapping) checkGuessedRoles(sample []Row) error {
	severalValues := m.count(roleValue) > 1
	m.rowsPerTime = m.mostRowsPerTime(sample)
	for i := range m.columns {
		var err error
		switch c := &m.columns[i]; {
		case c.provisional:
			for r := range sample {
				c.variety.observe(&sample[r], i)
			}
			words, first := len(c.variety.words), firstText(sample, i)
			decoratedNumbers := words == manyWords && decoratedNumber().MatchString(first)
			looksNumeric := words == 0 || decoratedNumbers
			err = m.checkGuessedLabel(i)
			if err == nil && looksNumeric && !c.warned {
				m.warnNumericLabel(i, first)
			}
		case c.role == roleValue && severalValues && !c.explicit && c.datatype == "" && c.labels == "":
			err = m.checkIdentifier(sample, i)
		}
		if err != nil {
			return err
		}
	}
	return nil
}

var (
	// sourceWords name things that produce readings.
	sourceWords = strings.Fields("device sensor station channel node host rack port serial machine meter server site")
	// stateWords name things whose IDs are readings. Only the heading tells status_id 1, 2, 1, 2 from turbine_id 1, 2, 1, 2.
	stateWords = strings.Fields("status state error fault alarm event mode code type result reason level phase step condition quality weather")
)

// checkIdentifier examines a column of integers whose heading suggests that it identifies the source of each row.
// Importing it as a metric would merge the series of different sources.
func (m *Mapping) checkIdentifier(sample []Row, i int) error {
	name := m.columns[i].name
	words := headingWord().FindAllString(name[max(0, len(name)-20):], -1)
	isID := len(words) > 0 && oneOf(words[len(words)-1], "id")
	if !isID && !oneOf(name, sourceWords...) {
		return nil
	}
	ids, cells := map[string]bool{}, 0
	for r := range sample {
		if text := sample[r].textAt(i); !isMissing(text) {
			if !isDigits(text) {
				return nil
			}
			ids[text], cells = true, cells+1
		}
	}
	subject := ""
	if len(words) > 1 {
		subject = words[len(words)-2]
	}
	repeats := isID && len(ids) > 1 && len(ids) < cells
	namesSource := subject == "" || oneOf(subject, sourceWords...)
	mayBeSource := !oneOf(subject, stateWords...)
	alternatingSources := repeats && mayBeSource && m.alternates(sample, i)
	namedSources := repeats && namesSource
	if namedSources || alternatingSources {
		return invalid("%s has repeating IDs, so it could be a label or readings; %s", m.describe(i), chooseRole())
	}
	m.options.warn("%s may be an ID, but is imported as a metric; to choose its role, %s", m.describe(i), chooseRole())
	return nil
}

// alternates reports whether a value of a column returns after another one, in the order of time. The IDs of sources
// that report side by side do, and those of successive runs or batches do not.
func (m *Mapping) alternates(sample []Row, i int) bool {
	type cell struct {
		time int64
		text string
	}
	var cells []cell
	for r := range sample {
		t, err := m.timestamp(&sample[r])
		text := sample[r].textAt(i)
		if err == nil && !isMissing(text) {
			cells = append(cells, cell{t, text})
		}
	}
	slices.SortStableFunc(cells, func(a, b cell) int { return cmp.Compare(a.time, b.time) })
	seen, previous := map[string]bool{}, ""
	for _, c := range cells {
		if c.text != previous && seen[c.text] {
			return true
		}
		seen[c.text], previous = true, c.text
	}
	return false
}
