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
	// manyNumbers is how many different numbers are more likely to be readings than codes.
	manyNumbers = 10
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
	failureWord = regexp.MustCompile(`(?i)\b(off(line)?|err(or)?|fault|fail(ed|ure)?|invalid|bad|time.?out|no.?(data|value)|missing|n\.a)\b`)
	// quantity matches a number with an attached unit, or two as in "1.5MiB / 2GiB". Labels such as 4xx, 1080p and 1st have none.
	quantity = regexp.MustCompile(`^` + quantityPattern + `( ?/ ?` + quantityPattern + `)?$`)
)

const quantityPattern = `[-+−]?\d[\d.,]*(?:(?i:[kmgtp](?:i|i?b|bit|bps)|bytes?|bits?|bps|[km]?(?:wh|var|va|ah|pa|bar)|[kmg]?hz|db[am]?|pp[mb]|rpm|lu?x|deg[cf]?|mph|kph|sec|min|[km][wva])|` +
	`[kcmµun]?[mgls]|[BWVACFKLkMGThd]|m[³3])(?:/(?:s|h|min|m[²³23]))?`

// variety describes the different cells of a column that was guessed to be a label. It does not depend on their
// order or frequency, so neither does the result of an import.
type variety struct {
	words, numbers distinct // Placeholders such as "---" are neither.
	fractions      bool     // Some of the numbers have one.
	names          bool     // Some of the words do not report a failure.

	// Numbers with an attached unit, which are not words.
	wholeQuantities, fractionalQuantities distinct
	quantityExample                       string
}

// observe records a cell, and returns its survey.
func (v *variety) observe(r *Row, i int) survey {
	text := r.textAt(i)
	if v.words.has(text) || v.wholeQuantities.has(text) || v.fractionalQuantities.has(text) {
		return survey{texts: 1}
	}
	s := surveyColumn([]Row{{Cells: r.Cells, Err: r.Err}}, i)
	hasFraction := strings.ContainsAny(text, ".,")
	switch {
	case s.numbers > 0:
		v.numbers.add(text)
		v.fractions = v.fractions || hasFraction
	case s.texts == 0:
	case quantity.MatchString(text):
		v.quantityExample = strings.Clone(text)
		if hasFraction {
			v.fractionalQuantities.add(text)
		} else {
			v.wholeQuantities.add(text)
		}
	case strings.ContainsFunc(text, func(r rune) bool { return unicode.IsLetter(r) || unicode.IsDigit(r) }):
		v.words.add(text)
		v.names = v.names || !failureWord.MatchString(text)
	}
	return s
}

func (v *variety) quantities() int { return len(v.wholeQuantities) + len(v.fractionalQuantities) }

// hasPlaceholders reports whether the column has readings and placeholders, unlike the versions beta, 1.1 and 1.2.
func (v *variety) hasPlaceholders() bool {
	onlyPunctuation := len(v.words) == 0 && v.quantities() == 0
	onlyFailures := !v.names && v.quantities() == 0
	return len(v.numbers) > len(v.words) && (onlyPunctuation || v.fractions && onlyFailures || len(v.numbers) >= manyNumbers)
}

// hasAttachedUnits reports whether the column has readings such as 500.1MiB, unlike the bands 2.4GHz and 5GHz.
func (v *variety) hasAttachedUnits() bool {
	mostlyFractions := len(v.fractionalQuantities) > len(v.wholeQuantities)
	return v.quantities() > len(v.words) && len(v.words) < manyWords && (mostlyFractions || v.quantities() >= manyNumbers)
}

func chooseRole() string {
	return "name it with " + option("label_column") + " or " + option("ignore_column") + ", or name all value columns with " + option("value_column")
}

// checkGuessedLabel fails if a label column has readings, and warns once if it has any numbers.
func (m *Mapping) checkGuessedLabel(i int) error {
	c := &m.columns[i]
	if c.variety.hasAttachedUnits() {
		return invalid("%s has readings with an attached unit, such as %.40q, which would become a label; export plain numbers, skip the column with %s, or keep it with %s",
			m.describe(i), c.variety.quantityExample, option("ignore_column"), option("label_column"))
	}
	if c.variety.hasPlaceholders() {
		return invalid("%s has both text and numbers, so it could be a label or readings with placeholders; %s. To skip a placeholder, set %s",
			m.describe(i), chooseRole(), option("missing_value"))
	}
	if len(c.variety.numbers) > 0 && len(c.variety.words) < manyWords && !c.warned {
		c.warned = true
		m.options.warn("%s has both text and numbers, and is imported as a label; to choose its role, %s", m.describe(i), chooseRole())
	}
	return nil
}

var decoratedNumber = regexp.MustCompile(`^[^\pL\d]*\d+([.,]\d+)?\D*$`)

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
			looksNumeric := words == 0 || words < c.variety.quantities() || words == manyWords && decoratedNumber.MatchString(first)
			err = m.checkGuessedLabel(i)
			if err == nil && looksNumeric {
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

// sourceWords name things that produce readings.
var sourceWords = strings.Fields("device sensor station channel node host rack port serial machine meter server site")

// checkIdentifier examines a column of integers whose heading suggests that it identifies the source of each row.
// Importing it as a metric would merge the series of different sources.
func (m *Mapping) checkIdentifier(sample []Row, i int) error {
	name := m.columns[i].name
	words := headingWord.FindAllString(name[max(0, len(name)-20):], -1)
	isID := len(words) > 0 && oneOf(words[len(words)-1], "id")
	if !isID && !oneOf(name, sourceWords...) {
		return nil
	}
	identifiesSource := isID && (len(words) == 1 || oneOf(words[len(words)-2], sourceWords...)) // Unlike status_id.
	ids, cells := map[string]bool{}, 0
	for r := range sample {
		if text := sample[r].textAt(i); !isMissing(text) {
			if !isDigits(text) {
				return nil
			}
			ids[text], cells = true, cells+1
		}
	}
	if identifiesSource && len(ids) > 1 && len(ids) < cells {
		return invalid("%s has repeating IDs, so it could be a label or readings; %s", m.describe(i), chooseRole())
	}
	m.options.warn("%s may be an ID, but is imported as a metric; to choose its role, %s", m.describe(i), chooseRole())
	return nil
}
