package table

import (
	"cmp"
	"slices"
	"strings"
	"time"
)

// This file decides whether the header of a table allows reading its times as UTC.

var (
	// headingWord splits at punctuation, underscores and changes of case.
	headingWord = lazyRegexp(`\p{Lu}?\p{Ll}+|\p{Lu}+|\pL+`)
	// headingFormat matches descriptions of the format, such as ISO-8601 and YYYY-MM-DD.
	headingFormat = lazyRegexp(`(?i)(iso|rfc)[-_ ]?\d+|\b[ymdjt]{1,4}([-/.][ymdjt]{1,4}){2}(hh)?\b|\b(yy|mm|dd|t?hh|ss)+\b|\d{4}-\d\d-\d\d|pdh-.sv`)
	headingOffset = lazyRegexp(`(?i)((utc|gmt)[\p{Pd}\p{Sm}_ ]*(plus|minus)?[_ ]?|\+ ?|(^|[^\pL\d])[\p{Pd}−])[0:]*[1-9][\d:]*|-\d\d:?[03]0`)

	utcWords = strings.Fields("utc gmt ut z zulu universal greenwich")
	// plainWords say which time a column has, or how it is written.
	plainWords = slices.Concat(timeNames, utcWords, strings.Fields(`t dt stamp day month year hour index unnamed etc coordinated
		unix epoch iso excel s ms us ns sec seconds milliseconds h am pm at of on in and
		start end stop begin from to first last period interval created updated changed recorded measured event sample reading`))
	// zoneWords name a zone wherever they are. Local time counts, because it is written to tell it from UTC.
	zoneWords = lazyRegexp(`^(lo[ck]al(e|e?zeit|time|date|datetime|timestamp)?|ortszeit|eastern|central|mountain|pacific|western|atlantic|beijing|北京.*|` +
		`([cmpl]|ak|a[cew]|nz)[sd]t|edt|[ce]es?t|mes?z|[bhijkn]st|msk|sast|(hk|sg|br|pk|ph|my|np)t|wita?|wib)$`)
	// zoneHomonyms are abbreviations of zones that have other meanings too, as in est_arrival, dst_time and "date et heure".
	zoneHomonyms = strings.Fields(`et ct mt pt lt est wet west aet ast adt gst idt ndt hdt irst ict trt art clt cot pet uyt vet cat eat wat
		samt yekt omst novt krat irkt yakt vlat magt pett azt uzt kgt tjt tmt almt aqtt mmt bnt fjt pgt pyt`)
	// regions are countries and other places that the time zone database does not name.
	regions = strings.Fields(`argentina austria bangladesh belgium brazil britain california canada chile china colombia czechia delhi denmark
		deutschland england finland france germany greece hungary india indonesia ireland italy kenya korea malaysia mexico mumbai nepal
		netherlands nigeria norway nz pakistan peru philippines romania russia spain sweden switzerland taiwan texas thailand uae uk
		ukraine usa vietnam zealand`)
	// zonePhrase matches names such as India Standard Time.
	zonePhrase = lazyRegexp(`(?i)(standard|daylight|summer|winter)[-_ ]?(time|saving|zeit)`)
	// placeHomonyms are in the time zone database, but are more likely to be ordinary words.
	placeHomonyms = strings.Fields("factory wake midway north south west oral nome easter christmas reunion resolute")
)

// explainHeading returns the first text in a time heading that names a zone other than UTC. If there is none, it
// returns the first word that it does not understand, unless the heading says that the times are in UTC.
func explainHeading(heading string) (zone, unexplained string) {
	const maxHeading = 256 // Bounds the lookups in the time zone database.
	if len(heading) > maxHeading {
		zone, _ = explainHeading(heading[:maxHeading])
		return zone, heading
	}
	heading = headingFormat().ReplaceAllLiteralString(heading, " ")
	if offset := headingOffset().FindString(heading); offset != "" {
		return strings.TrimLeft(offset, "([_, "), ""
	}
	words := headingWord().FindAllString(heading, -1)
	saysUTC := slices.ContainsFunc(words, func(word string) bool { return oneOf(word, utcWords...) })
	phrase := zonePhrase().FindString(heading)
	if phrase != "" && !saysUTC {
		return phrase, ""
	}
	for i, word := range words {
		if oneOf(word, plainWords...) {
			continue
		}
		if zoneWords().MatchString(strings.ToLower(word)) {
			return word, ""
		}
		if saysUTC {
			continue
		}
		if startsWithZone(words[i:]) {
			return word, ""
		}
		unexplained = cmp.Or(unexplained, word)
	}
	return "", unexplained
}

// startsWithZone reports whether the first of the remaining words of a heading is used as the name of a zone.
func startsWithZone(words []string) bool {
	word, isLast := words[0], len(words) == 1
	writtenAsZone := isLast || word == strings.ToUpper(word)
	switch {
	case oneOf(word, zoneHomonyms...) && writtenAsZone:
		return true
	case oneOf(word, regions...):
		return isLast || oneOf(words[1], "time") // Unlike china_order_date.
	}
	return !oneOf(word, placeHomonyms...) && startsWithPlace(words)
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

// unitsOf returns the cells that continue the heading of a column.
func (h *Header) unitsOf(column int) (units []string) {
	for _, r := range h.units {
		if len(r.Cells) > 1 { // Not a comment.
			units = append(units, strings.Trim(r.textAt(column), "()[]"))
		}
	}
	return units
}

var zoneMention = lazyRegexp(`(?i)time[-_ ]?zone|\btz(\b|_)|local[_ ]time|(utc|gmt)[_ ]?([-+−][0:]*[1-9]|offset)`)

// mentionsZone reports whether a title, a comment or any heading refers to a zone that may not be UTC. That zone need
// not apply to the time column.
func (h *Header) mentionsZone() bool {
	for _, r := range slices.Concat(h.titles, h.units) {
		if text := strings.Join(texts(&r), " "); !isAnnotation(&r) && zoneMention().MatchString(text) && !strings.HasSuffix(strings.TrimSpace(text), "UTC") {
			return true
		}
	}
	return slices.ContainsFunc(h.Columns, func(c Column) bool { return zoneMention().MatchString(c.Heading) })
}
