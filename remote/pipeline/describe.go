package pipeline

import (
	"fmt"
	"strings"

	"github.com/prometheus/prometheus/model/labels"

	"herringbone/storage/series"
)

// maxDescribed is the longest key whose labels are read only to name the series.
const maxDescribed = 64 << 10

// Describe names a series for people.
func Describe(key []byte) string {
	if len(key) <= maxDescribed {
		var b labels.ScratchBuilder
		if ls, err := series.ParseKey(key, &b, series.Limits{}); err == nil {
			return ls.String()
		}
	}
	return fmt.Sprintf("series with key %q", key[:min(len(key), 100)])
}

// maxExample bounds one example in an answer, in bytes: a Prometheus sender
// reads 1 KiB of an answer.
const maxExample = 400

// OneLine shortens a text to one line of an error message.
func OneLine(s string) string {
	s = strings.NewReplacer("\n", " ", "\r", " ").Replace(s)
	if len(s) > maxExample {
		s = strings.ToValidUTF8(s[:maxExample], "") + "…"
	}
	return s
}
