package remote

import (
	"bytes"
	"encoding/csv"
	"regexp"
	"slices"
	"strings"

	"github.com/prometheus/prometheus/model/labels"
)

// escapedHeading matches the headings to which herringbone export csv has added the prefix label_.
var escapedHeading = regexp.MustCompile(`^(label_)+(time|value)$`)

var exportedHeaderEnd = regexp.MustCompile(`,value\r?\n`)

// exportedColumns returns the columns of a file that starts with the header of herringbone export csv: time, the
// sorted label names including __name__, and value. It returns nil for any other file.
func exportedColumns(piece []byte) []csvColumn {
	// The header is parsed before memory is reserved for it, so its size and its number of columns are bounded.
	const maxHeader, maxColumns = 256 << 10, 10_000
	if !bytes.HasPrefix(piece, []byte("time,")) {
		return nil
	}
	end := exportedHeaderEnd.FindIndex(piece[:min(len(piece), maxHeader)])
	if end == nil || bytes.Count(piece[:end[1]], []byte(",")) > maxColumns {
		return nil
	}
	header, err := csv.NewReader(bytes.NewReader(piece[:end[1]])).Read()
	if err != nil || header[len(header)-1] != "value" {
		return nil
	}
	names := header[1 : len(header)-1]
	for i, name := range names {
		if escapedHeading.MatchString(name) {
			names[i] = strings.TrimPrefix(name, "label_")
		}
		if names[i] == "" || i > 0 && names[i] <= names[i-1] {
			return nil
		}
	}
	metric := slices.Index(names, labels.MetricName)
	if metric < 0 {
		return nil
	}
	columns := []csvColumn{{kind: csvTime, time: anyTime}}
	for _, name := range names {
		columns = append(columns, csvColumn{kind: csvLabel, name: name})
	}
	columns[1+metric].kind = csvName
	return append(columns, csvColumn{kind: csvValue})
}
