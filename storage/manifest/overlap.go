package manifest

import (
	"slices"
	"strings"
)

// MayShareSeries reports whether a series can be in both files. It cannot be in two hash partitions of one template.
func (f *File) MayShareSeries(o *File) bool {
	if f.MaxName != "" && o.MaxName != "" && (f.MaxName < o.MinName || o.MaxName < f.MinName) {
		return false
	}
	template := templateOf(f.Partition)
	return f.Partition == o.Partition || template == "" || template != templateOf(o.Partition)
}

// templateOf returns the template of a partition key with one label, and "" for any other key.
func templateOf(key string) string {
	if left, right, ok := strings.Cut(key, "="); ok && !strings.Contains(right, "=") {
		return left
	}
	return ""
}

// Overwriting returns the files that were written after f and may have rows with the same series and timestamp.
func (s *Snapshot) Overwriting(f *File) []*File {
	return slices.DeleteFunc(s.Files(f.Tenant, f.Kind, f.MinT, f.MaxT), func(o *File) bool {
		return compareFiles(o, f) <= 0 || !f.MayShareSeries(o)
	})
}
