// Package human formats sizes and counts for messages that people read.
package human

import (
	"fmt"
	"strings"
)

type integer interface {
	~int | ~int32 | ~int64 | ~uint32 | ~uint64
}

// Bytes formats a size in binary units, with at most one decimal: "512 B", "13.8 KiB", "64 MiB".
func Bytes[N integer](n N) string {
	size, units := float64(n), []string{"B", "KiB", "MiB", "GiB", "TiB", "PiB", "EiB"}
	for size >= 1023.95 || size <= -1023.95 { // Anything that would round to 1024.
		size, units = size/1024, units[1:]
	}
	return strings.TrimSuffix(fmt.Sprintf("%.1f", size), ".0") + " " + units[0]
}

// Count formats a number with its noun: "1 file", "2 files". The noun must form its plural with "s".
func Count[N integer](n N, noun string) string {
	if n != 1 {
		noun += "s"
	}
	return fmt.Sprintf("%d %s", n, noun)
}
