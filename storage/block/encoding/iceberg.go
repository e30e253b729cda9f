package encoding

import (
	"slices"

	"github.com/parquet-go/parquet-go/format"

	"herringbone/storage/series"
)

// MicrosPerMilli converts the timestamps of Iceberg-compatible files.
const MicrosPerMilli = 1000

// ForIceberg returns l as a column of an Iceberg-compatible file. Such a column has a field ID and
// encoding statistics, and stores timestamps in microseconds.
func (l Leaf) ForIceberg(id int32) Leaf {
	l.ID = id
	if _, times := l.logical.(*format.TimestampType); times {
		l.logical = &format.TimestampType{IsAdjustedToUTC: true, Unit: format.TimeUnit{Value: new(format.MicroSeconds)}}
	}
	return l
}

// IcebergType returns the name of the column's type in the Iceberg specification.
func (l Leaf) IcebergType() string {
	switch l.logical.(type) {
	case *format.StringType:
		return "string"
	case *format.TimestampType:
		return "timestamptz"
	}
	switch l.kind {
	case format.Int64:
		return "long"
	case format.Double:
		return "double"
	case format.Boolean:
		return "boolean"
	default:
		return "binary"
	}
}

func appendMicros(dst, millis []int64) ([]int64, error) {
	for _, t := range millis {
		if !series.Storable(t) {
			return dst, series.Errorf(series.ErrInvalid, "timestamp %d does not fit in 64 bits as microseconds", t)
		}
		dst = append(dst, t*MicrosPerMilli)
	}
	return dst, nil
}

// ToMillis converts timestamps from microseconds to milliseconds in place.
func ToMillis(times []int64) {
	for i, t := range times {
		times[i] = t / MicrosPerMilli
	}
}

// encodingStats counts the chunk's pages by type and encoding. Iceberg readers use a dictionary to skip a row
// group only if these counts show that all data pages refer to it.
func (c *Chunk) encodingStats() []format.PageEncodingStats {
	var stats []format.PageEncodingStats
	if c.dictionarySize() > 0 {
		stats = append(stats, format.PageEncodingStats{PageType: format.DictionaryPage, Encoding: format.Plain, Count: 1})
	}
	for _, p := range c.pages {
		i := slices.IndexFunc(stats, func(s format.PageEncodingStats) bool {
			return s.PageType == format.DataPage && s.Encoding == p.encoding
		})
		if i < 0 {
			i, stats = len(stats), append(stats, format.PageEncodingStats{PageType: format.DataPage, Encoding: p.encoding})
		}
		stats[i].Count++
	}
	return stats
}
