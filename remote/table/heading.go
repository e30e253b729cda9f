package table

import (
	"regexp"
	"slices"
	"strings"
	"time"
	"unicode"
)

// This file decides whether the heading of a time column allows reading its times as UTC.

var (
	// headingWord splits at punctuation, underscores and changes of case.
	headingWord = regexp.MustCompile(`\p{Lu}?\p{Ll}+|\p{Lu}+|\pL+`)
	// headingFormat matches descriptions of the format, such as ISO-8601 and YYYY-MM-DD.
	headingFormat = regexp.MustCompile(`(?i)(iso|rfc)[-_ ]?\d+|\b[ymdjt]{1,4}([-/.][ymdjt]{1,4}){2}(hh)?\b|\b(yy|mm|dd|t?hh|ss)+\b|\d{4}-\d\d-\d\d|pdh-.sv`)
	headingOffset = regexp.MustCompile(`(?i)((utc|gmt)[\p{Pd}\p{Sm}_ ]*(plus|minus)?[_ ]?|\+ ?|(^|[^\pL\d])[\p{Pd}−])[0:]*[1-9][\d:]*|-\d\d:?[03]0`)

	utcWords = strings.Fields("utc gmt ut z zulu universal")
	// plainWords say which time a column has, or how it is written.
	plainWords = slices.Concat(timeNames, utcWords, strings.Fields(`t dt stamp day month year hour index unnamed etc coordinated
		unix epoch iso excel s ms us ns sec seconds milliseconds h am pm at of on in and
		start end stop begin from to first last period interval created updated changed recorded measured event sample reading`))
	// zoneWords refer to a zone even in lower case and outside brackets.
	zoneWords = regexp.MustCompile(`^(lo[ck]al.*|ortszeit|tz|(time)?zone|standard|daylight|summer|winter|eastern|central|mountain|pacific|western|atlantic|` +
		`([ecmpl]|ak|a[ecw]|nz)[sd]?t|[cew]es?t|mes?z|[abdhijkn]st|msk|sast|(hk|sg|br)t)$`)
)

// explainHeading returns the first text in a time heading that may name a zone other than UTC. If there is none, it
// returns the first word that it does not understand, unless the heading says that the times are in UTC.
func explainHeading(heading string) (zone, unexplained string) {
	const maxHeading = 256 // Bounds the lookups in the time zone database.
	if len(heading) > maxHeading {
		return heading, ""
	}
	heading = headingFormat.ReplaceAllLiteralString(heading, " ")
	if offset := headingOffset.FindString(heading); offset != "" {
		return strings.TrimLeft(offset, "([_, "), ""
	}
	words := headingWord.FindAllString(heading, -1)
	saysUTC := slices.ContainsFunc(words, func(word string) bool { return oneOf(word, utcWords...) })
	qualifier := heading[strings.IndexAny(heading+"(", "([,（"):]
	for i, word := range words {
		if oneOf(word, plainWords...) {
			continue
		}
		abbreviation := len(word) >= 2 && len(word) <= 5 && word == strings.ToUpper(word) && heading != strings.ToUpper(heading)
		properName := !unicode.IsLower([]rune(word)[0]) && strings.Contains(qualifier, word)
		if zoneWords.MatchString(strings.ToLower(word)) || !saysUTC && (abbreviation || properName || startsWithPlace(words[i:])) {
			return word, ""
		}
		if unexplained == "" && !saysUTC {
			unexplained = word
		}
	}
	return "", unexplained
}

// startsWithPlace reports whether the first one or two words are a region or a place in the time zone database.
func startsWithPlace(words []string) bool {
	name := ""
	for _, word := range words[:min(len(words), 2)] {
		name += strings.ToUpper(word[:1]) + strings.ToLower(word[1:])
		for _, region := range []string{"", "Africa/", "America/", "Asia/", "Australia/", "Europe/", "Indian/", "Pacific/", "US/"} {
			if _, err := time.LoadLocation(region + name); err == nil || region == name+"/" {
				return true
			}
		}
		name += "_"
	}
	return false
}
