package block

import (
	"herringbone/storage/block/encoding"
	"herringbone/storage/series"
)

// histogramPage is a decompressed page of the histogram column. Its rows stay encoded, because most reads need only a few of them.
type histogramPage struct {
	buffer []byte // The memory of data.
	data   []byte // Each histogram follows its length.
	// Row i is data[offsets[i]:offsets[i+1]], which is empty for a float. There are no offsets if the group has no histogram.
	offsets []uint32
}

// lengthBytes is the size of the length that precedes a byte array in Parquet's plain encoding.
const lengthBytes = 4

func (p *histogramPage) isEmpty() bool { return len(p.offsets) == 0 }

func (p *histogramPage) bytes() int64 { return int64(cap(p.buffer) + 4*cap(p.offsets)) }

// index finds the rows in data. present says which rows have a histogram.
func (p *histogramPage) index(data []byte, rows int, present []encoding.Run) error {
	p.data = data
	p.offsets = append(resize(p.offsets, rows+1)[:0], 0)
	c := encoding.Cursor{Rest: data}
	for _, run := range present {
		for range run.N {
			if run.Value == 1 {
				c.Bytes(int(c.Fixed32()))
			}
			p.offsets = append(p.offsets, uint32(len(data)-len(c.Rest)))
		}
	}
	if c.Bad || len(c.Rest) != 0 {
		return errPage
	}
	return nil
}

// rows checks and returns the rows from up to, but not including, to. They share one copy of their bytes, so the
// page can be reused, and a reader retains no more than it has selected.
func (p *histogramPage) rows(from, to int) ([]series.EncodedHistogram, error) {
	offsets := p.offsets[from : to+1]
	selected := series.EncodedHistogram(p.data[offsets[0]:p.offsets[to]])
	rows := make([]series.EncodedHistogram, to-from)
	var checker series.HistogramChecker
	for i := range rows {
		start, end := offsets[i]-offsets[0], offsets[i+1]-offsets[0]
		if start == end {
			continue
		}
		rows[i] = selected[start+lengthBytes : end]
		if isRepeat := i > 0 && rows[i] != "" && rows[i] == rows[i-1]; isRepeat {
			continue
		}
		if err := checker.Check(rows[i]); err != nil {
			return nil, err
		}
	}
	return rows, nil
}
