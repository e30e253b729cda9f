package table

import (
	"hash/maphash"
	"regexp"
	"slices"
	"strings"
	"unicode"
)

// This file finds columns that could be either readings or a label.

const (
	// manyWords is how many different words make a column a label, whatever follows.
	manyWords = 16
	// manyIntegers is how many different integers are more likely to be readings than codes.
	manyIntegers = 10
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

// variety describes the different cells of a column that was guessed to be a label. It does not depend on their
// order or frequency, so neither does the result of an import.
type variety struct {
	words, numbers distinct // Placeholders such as "---" are neither.
	fractions      bool
}

// observe records a cell, and returns its survey.
func (v *variety) observe(r *Row, i int) survey {
	text := r.textAt(i)
	if v.words.has(text) {
		return survey{texts: 1}
	}
	s := surveyColumn([]Row{{Cells: r.Cells, Err: r.Err}}, i)
	if s.numbers > 0 {
		v.numbers.add(text)
		v.fractions = v.fractions || strings.ContainsAny(text, ".,")
	} else if s.texts > 0 && strings.ContainsFunc(text, func(r rune) bool { return unicode.IsLetter(r) || unicode.IsDigit(r) }) {
		v.words.add(text)
	}
	return s
}

// couldBeReadings reports whether the text could be placeholders among readings.
func (v *variety) couldBeReadings() bool {
	return len(v.numbers) > len(v.words) && (v.fractions || len(v.words) == 0 || len(v.numbers) >= manyIntegers)
}

func chooseRole() string {
	return "name it with " + option("label_column") + " or " + option("ignore_column") + ", or name all value columns with " + option("value_column")
}

// checkGuessedLabel fails if a label column could be readings, and warns once if it has any numbers.
func (m *Mapping) checkGuessedLabel(i int) error {
	c := &m.columns[i]
	if c.variety.couldBeReadings() {
		return invalid("%s has both text and numbers, so it could be a label or readings with placeholders; %s. To skip a placeholder, set %s",
			m.describe(i), chooseRole(), option("missing_value"))
	}
	if len(c.variety.numbers) > 0 && len(c.variety.words) < manyWords && !c.warned {
		c.warned = true
		m.options.warn("%s has both text and numbers, and is imported as a label; to choose its role, %s", m.describe(i), chooseRole())
	}
	return nil
}

var numberWithSuffix = regexp.MustCompile(`^[-+<>~]?\d+([.,]\d+)? ?[\pL%°/]*$`)

// checkGuessedRoles examines the columns whose roles come only from their first cells.
func (m *Mapping) checkGuessedRoles(sample []Row) error {
	severalValues := m.count(roleValue) > 1
	for i := range m.columns {
		var err error
		switch c := &m.columns[i]; {
		case c.provisional:
			for r := range sample {
				c.variety.observe(&sample[r], i)
			}
			words, first := len(c.variety.words), firstText(sample, i)
			if err = m.checkGuessedLabel(i); err == nil && (words == 0 || words == manyWords && numberWithSuffix.MatchString(first)) {
				m.options.warn("%s has cells such as %.40q, and is imported as a label; to choose its role, %s", m.describe(i), first, chooseRole())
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

// checkIdentifier examines a column of integers whose heading suggests that it identifies the source of each row.
// Importing it as a metric would merge the series of different sources.
func (m *Mapping) checkIdentifier(sample []Row, i int) error {
	name := m.columns[i].name
	words := headingWord.FindAllString(name[max(0, len(name)-10):], -1)
	isID := len(words) > 0 && oneOf(words[len(words)-1], "id")
	if !isID && !oneOf(name, "device", "sensor", "station", "channel", "node", "host", "rack", "port", "serial") {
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
	if isID && len(ids) > 1 && len(ids) < cells {
		return invalid("%s has repeating IDs, so it could be a label or readings; %s", m.describe(i), chooseRole())
	}
	m.options.warn("%s may be an ID, but is imported as a metric; to choose its role, %s", m.describe(i), chooseRole())
	return nil
}
