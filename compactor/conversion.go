package compactor

import (
	"maps"
	"slices"

	"herringbone/internal/instrument"
	"herringbone/storage/manifest"
)

// ConversionRecord is the progress of a tenant's conversion to the Iceberg-compatible format.
type ConversionRecord struct {
	Tenant       string `json:"tenant"`
	Files        int    `json:"files"` // Sample and downsampled files, including pending ones.
	Bytes        int64  `json:"bytes"`
	PendingFiles int    `json:"pending_files"`
	PendingBytes int64  `json:"pending_bytes"`
}

// conversions returns a record for each tenant with the iceberg setting.
func (c *Compactor) conversions(s *manifest.Snapshot) []ConversionRecord {
	list := []ConversionRecord{}
	for _, t := range slices.Sorted(maps.Keys(c.tuned().Iceberg)) {
		p := s.Conversion(t)
		list = append(list, ConversionRecord{string(t), p.Files, p.Bytes, p.PendingFiles, p.PendingBytes})
	}
	return list
}

func (c *Compactor) registerConversionMetrics() {
	total := func(of func(ConversionRecord) float64) func() float64 {
		return func() (sum float64) {
			for _, r := range c.conversions(c.opts.Catalog.Snapshot()) {
				sum += of(r)
			}
			return sum
		}
	}
	f := instrument.New(c.opts.Registerer, "herringbone_compactor_")
	f.GaugeFunc("iceberg_pending_files", "Number of files that have yet to be converted to the Iceberg-compatible format, for all tenants with the iceberg setting.",
		total(func(r ConversionRecord) float64 { return float64(r.PendingFiles) }))
	f.GaugeFunc("iceberg_pending_bytes", "Total size of the files that have yet to be converted to the Iceberg-compatible format.",
		total(func(r ConversionRecord) float64 { return float64(r.PendingBytes) }))
}
