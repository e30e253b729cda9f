package compactor

import (
	"math"

	"herringbone/storage/aggregate"
	"herringbone/storage/block"
	"herringbone/storage/read"
	"herringbone/storage/series"
)

// timeScan reads the timestamps of a file of samples or aggregates.
type timeScan struct {
	samples    *block.Scan
	aggregates *block.AggregateScan
	buffer     series.Samples
}

func newTimeScan(f *read.OpenFile) *timeScan {
	if f.Reader != nil {
		return &timeScan{samples: f.Reader.Scan(math.MinInt64, math.MaxInt64)}
	}
	return &timeScan{aggregates: f.Aggregates.Scan(0, math.MinInt64, math.MaxInt64)}
}

// each calls fn for each row of a series, with the time of its last sample and its number of samples.
func (s *timeScan) each(ref block.Ref, fn func(t, samples int64)) error {
	if s.aggregates != nil {
		return s.aggregates.Read(ref, func(a *aggregate.Buckets) {
			for i, count := range a.Counts {
				if count > 0 {
					fn(a.LastTimes[i], count)
				} else {
					fn(a.Stales[i], 0)
				}
			}
		})
	}
	for end := ref.FirstRow + ref.Rows; ref.FirstRow < end; ref.FirstRow += ref.Rows {
		ref.Rows = min(windowRows, end-ref.FirstRow) // Bounds the buffer.
		s.buffer.Reset()
		if err := s.samples.Read(ref, &s.buffer); err != nil {
			return err
		}
		for _, t := range s.buffer.Times {
			fn(t, 1)
		}
	}
	return nil
}

func (s *timeScan) close() {
	if s.samples != nil {
		s.samples.Close()
	} else {
		s.aggregates.Close()
	}
}
