package table

import (
	"errors"
	"fmt"
	"math"
	"net/netip"
	"slices"
	"strconv"
	"strings"
)

// isNull reports whether a cell says that it is empty, whatever the role of its column.
func isNull(text string) bool {
	return text == "" || text == "undefined" || len(text) <= 4 && oneOf(text, "null", `\N`, "na", "n/a", "#n/a", "<na>")
}

// isMissing reports whether a cell of a value column has no value.
func isMissing(text string) bool {
	return isNull(text) || !startsWithDigit(text) && oneOf(text, "-", "none", "undefined", "unavailable", "unknown")
}

func oneOf(text string, words ...string) bool {
	return slices.ContainsFunc(words, func(word string) bool { return strings.EqualFold(text, word) })
}

// numberFormat is how the numbers of one column are written.
type numberFormat struct {
	decimal  byte   // 0 until a cell or an option decides it.
	dotIsAny bool   // "1.234" is ambiguous too, because the delimiter or another column suggests a decimal comma.
	comma    bool   // "1,234" has a decimal comma, as other columns do.
	strings  bool   // The file declares that the cells are not numbers.
	unit     string // Such as "%". It is not part of the value.
	booleans bool
}

var (
	// Digit groups have three digits, or two in the Indian system.
	withDecimalPoint = lazyRegexp(`^[-+]?[1-9]\d{0,2}((,\d{2})*(,\d{3})+|([ '’\x{a0}\x{202f}]\d{3})+)(\.\d*)?$`)
	withDecimalComma = lazyRegexp(`^[-+]?[1-9]\d{0,2}((\.\d{3})+|([ '’\x{a0}\x{202f}]\d{3})+)(,\d*)?$`)
	withUnit         = lazyRegexp(`^([-+−]?)([$€£¥]?) ?(\d(?:[\d.,'’ \x{a0}\x{202f}]*\d)?)(?:[ \x{a0}\x{202f}]?(%|°[CF]?|[mµn]s|[$€£¥])|[ \x{a0}](\pL[\pL/²³]{0,5}))?$`)
)

// parseNumber reads a number with the given decimal separator.
func parseNumber(text string, decimal byte) (float64, bool) {
	if rest, negative := strings.CutPrefix(text, "−"); negative {
		text = "-" + rest
	}
	grouped := withDecimalPoint
	if decimal == ',' {
		grouped = withDecimalComma
	}
	if decimal == '.' || !strings.Contains(text, ".") {
		v, err := strconv.ParseFloat(strings.Replace(text, string(decimal), ".", 1), 64)
		if err == nil || errors.Is(err, strconv.ErrRange) {
			return v, !strings.ContainsAny(text, "_xX") // Go's own syntax.
		}
	}
	if !grouped().MatchString(text) {
		return 0, false
	}
	v, err := strconv.ParseFloat(strings.Map(func(r rune) rune {
		switch {
		case r == rune(decimal):
			return '.'
		case r == '-' || r >= '0' && r <= '9':
			return r
		}
		return -1
	}, text), 64)
	return v, err == nil
}

// splitUnit separates a number from a unit such as "%", " kWh" or "$".
func splitUnit(text string) (number, unit string) {
	if _, err := strconv.ParseFloat(text, 64); err == nil {
		return text, ""
	}
	if m := withUnit().FindStringSubmatch(text); m != nil {
		return m[1] + m[3], m[2] + m[4] + m[5]
	}
	return text, ""
}

// needsUnit reports whether a number depends on its unit, as zero, NaN and infinity do not.
func needsUnit(number string) bool {
	v, err := strconv.ParseFloat(strings.Replace(number, ",", ".", 1), 64)
	return err != nil || v != 0 && !math.IsNaN(v) && !math.IsInf(v, 0)
}

// isIPv4 recognises addresses such as 192.168.100.101, which also look like numbers with thousands separators.
func isIPv4(text string) bool {
	_, err := netip.ParseAddr(text)
	return err == nil
}

// separators returns which decimal separators make text a number.
func separators(text string) (point, comma bool) {
	_, point = parseNumber(text, '.')
	if !strings.ContainsAny(text, ".,") {
		return point, point
	}
	_, comma = parseNumber(text, ',')
	return point, comma
}

func isNumber(text string) bool {
	point, comma := separators(text)
	return point || comma
}

var errAmbiguousNumber = fmt.Errorf("could have a decimal or a thousands separator; set %s to . or ,", option("decimal"))

// parse reads a cell that is not missing. The first cell with a separator decides a format that is still open.
func (f *numberFormat) parse(cell string) (float64, error) {
	if f.strings {
		return 0, fmt.Errorf("%.40q is a string; only numbers and booleans are stored", cell)
	}
	text := cell
	if f.unit != "" {
		if number, unit := splitUnit(cell); unit == f.unit {
			text = number
		} else if isNumber(number) && (unit != "" || needsUnit(number)) {
			return 0, fmt.Errorf("%.40q does not have the column's unit %q; export the values without formatting", cell, f.unit)
		}
	}
	decimal := f.decimal
	if decimal == 0 {
		decimal = '.'
		if strings.ContainsAny(text, ".,") {
			switch point, comma := separators(text); {
			case point && comma && f.comma && strings.Contains(text, ","):
				f.decimal, decimal = ',', ','
			case point && comma && (f.dotIsAny || strings.Contains(text, ",")):
				return 0, fmt.Errorf("%.40q %w", cell, errAmbiguousNumber)
			case point:
				f.decimal = '.'
			case comma:
				f.decimal, decimal = ',', ','
			}
		}
	}
	v, ok := parseNumber(text, decimal)
	switch {
	case ok:
		return v, nil
	case f.booleans && oneOf(text, "true", "t", "on"):
		return 1, nil
	case f.booleans && oneOf(text, "false", "f", "off"):
		return 0, nil
	case isNumber(text):
		return 0, fmt.Errorf("%.40q is not a number with the decimal separator %q; see %s", cell, decimal, option("decimal"))
	}
	return 0, fmt.Errorf("%.40q is not a number", cell)
}

// survey counts what the first cells of a column look like.
type survey struct {
	numbers, texts, missing int      // Null cells are not counted.
	points, commas          int      // Numbers that have only one possible decimal separator.
	units                   []string // The first two. "" stands for numbers without a unit.
}

func surveyColumn(sample []Row, i int) (s survey) {
	for r := range sample {
		text := sample[r].textAt(i)
		if isNull(text) || sample[r].Err != nil {
			continue
		}
		number, unit := splitUnit(text)
		point, comma := separators(number)
		switch {
		case isMissing(text) || text[0] == '#' && strings.HasSuffix(text, "!"): // A spreadsheet error such as #DIV/0!.
			s.missing++
			continue
		case !point && (!comma || isIPv4(text)):
			s.texts++
			continue
		case !comma:
			s.points++
		case !point:
			s.commas++
		}
		if s.numbers++; len(s.units) < 2 && !slices.Contains(s.units, unit) && (unit != "" || needsUnit(number)) {
			s.units = append(s.units, strings.Clone(unit))
		}
	}
	return s
}

// decimal returns the separator of most numbers, or 0.
func (s survey) decimal() byte {
	switch {
	case s.commas > s.points:
		return ','
	case s.points > 0:
		return '.'
	}
	return 0
}
