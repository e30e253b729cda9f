package block

import (
	"cmp"
	"encoding/binary"
	"fmt"
	"hash/crc32"
	"slices"

	"github.com/prometheus/prometheus/model/labels"

	"herringbone/storage/block/encoding"
)

// This file writes a split series index: series blocks, postings, and the root that locates them.

// DefaultBlockSeries is the usual Options.BlockSeries. Smaller blocks make narrow queries cheaper, and files larger.
const DefaultBlockSeries = 128

const (
	// unsplitBlocks is the number of blocks up to which an index is not split. Postings would save it little.
	unsplitBlocks = 8
	// postingsBytesPerSeries relates the size of a postings block in memory to Options.BlockSeries.
	postingsBytesPerSeries = 96
)

// MaxUnsplitSeries is the highest number of series in an index that is not split, with DefaultBlockSeries.
const MaxUnsplitSeries = unsplitBlocks * DefaultBlockSeries

// splits reports whether the index is to be split. A block has a limited number of series and of page groups. With the tiny blocks
// of tests, nearly every index is split.
func (x *table) splits(blockSeries int) bool {
	return blockSeries > 0 && max(x.series(), len(x.Groups)) > min(unsplitBlocks, blockSeries)*blockSeries
}

// indexSplitter writes the parts of one index.
type indexSplitter struct {
	*table
	root        *root
	out         *output
	press       *encoding.Press
	blockSeries int

	body []byte
	// By symbol and by shape of the file: 1 + the number in the current block, or 0.
	symbolIn, shapeIn []uint32
}

// writeSplit writes all parts of the index, and returns its root as it is stored.
func (x *table) writeSplit(out *output, press *encoding.Press, blockSeries int) ([]byte, error) {
	s := &indexSplitter{
		table: x, root: rootOf(x), out: out, press: press, blockSeries: blockSeries,
		symbolIn: make([]uint32, len(x.symbols)), shapeIn: make([]uint32, len(x.shapes)),
	}
	start := out.size
	if err := s.writeSeriesBlocks(); err != nil {
		return nil, err
	}
	for i, runs := range s.runsByLabel() {
		if err := s.writePostings(&s.root.labels[i], runs); err != nil {
			return nil, err
		}
	}
	version := byte(splitIndexVersion)
	if x.micros {
		version = splitIcebergIndexVersion
	}
	return appendBlob(nil, x.form.Magic, version, s.root.appendTo(nil, start), press), nil
}

// writePart compresses and writes s.body.
func (s *indexSplitter) writePart() (location, error) {
	if len(s.body) > maxPageRaw {
		return location{}, fmt.Errorf("a block of the series index has %d bytes, exceeding the limit of %d", len(s.body), maxPageRaw)
	}
	stored := s.press.Compress(s.body)
	at := location{offset: s.out.size, size: int32(len(stored)), raw: int32(len(s.body)), crc: crc32.Checksum(stored, encoding.Castagnoli)}
	_, err := s.out.Write(stored)
	return at, err
}

func (s *indexSplitter) writeSeriesBlocks() error {
	var block table
	for first := 0; first < s.series(); {
		firstGroup, end := s.GroupAt(s.firstRow[first]), min(first+s.blockSeries, s.series())
		if last := firstGroup + s.blockSeries; last < len(s.Groups) {
			within, _ := slices.BinarySearch(s.firstRow, s.Groups[last].FirstRow)
			end = min(end, within)
		}
		s.fillBlock(&block, first, end)
		block.Groups = s.Groups[firstGroup : s.GroupAt(s.firstRow[end]-1)+1]
		s.body = binary.AppendUvarint(s.body[:0], uint64(firstGroup))
		s.body = binary.AppendUvarint(s.body, uint64(block.Groups[0].FirstRow))
		s.body = binary.AppendUvarint(s.body, uint64(block.firstRow[0]-block.Groups[0].FirstRow))
		s.body = append(block.appendBody(s.body), s.presence[first:end]...)
		at, err := s.writePart()
		if err != nil {
			return err
		}
		s.root.blocks = append(s.root.blocks, rootBlock{span{int32(first), int32(end)}, slices.Min(block.minT), slices.Max(block.maxT), at})
		first = end
	}
	return nil
}

// fillBlock makes b a table of the series from first to end, with its own symbols and shapes.
func (s *indexSplitter) fillBlock(b *table, first, end int) {
	*b = table{
		form: s.form, firstRow: s.firstRow[first : end+1], minT: s.minT[first:end], maxT: s.maxT[first:end],
		symbols: b.symbols[:0], shapes: b.shapes[:0], shape: b.shape[:0], firstVal: b.firstVal[:0], values: b.values[:0],
	}
	var used []uint32
	symbol := func(n uint32) uint32 {
		if s.symbolIn[n] == 0 {
			b.symbols, used = append(b.symbols, s.symbols[n]), append(used, n)
			s.symbolIn[n] = uint32(len(b.symbols))
		}
		return s.symbolIn[n] - 1
	}
	for i := first; i < end; i++ {
		shape := s.shape[i]
		if s.shapeIn[shape] == 0 {
			names := slices.Clone(s.shapes[shape])
			for k := range names {
				names[k] = symbol(names[k])
			}
			b.shapes = append(b.shapes, names)
			s.shapeIn[shape] = uint32(len(b.shapes))
		}
		b.shape, b.firstVal = append(b.shape, s.shapeIn[shape]-1), append(b.firstVal, uint32(len(b.values)))
		for _, v := range s.values[s.firstVal[i]:][:len(s.shapes[shape])] {
			b.values = append(b.values, symbol(v))
		}
	}
	for _, n := range used {
		s.symbolIn[n] = 0
	}
	for _, shape := range s.shape[first:end] {
		s.shapeIn[shape] = 0
	}
}

// valueRun is consecutive series with the same value of a label.
type valueRun struct {
	symbol uint32
	span
}

func (r valueRun) isContinuedBy(symbol uint32, series int) bool {
	return r.symbol == symbol && r.end == int32(series)
}

// runsByLabel returns the runs of each label in the root, in the order of the series.
func (s *indexSplitter) runsByLabel() [][]valueRun {
	labelAt := make([][]int, len(s.shapes)) // -1 is the metric name.
	for shape, names := range s.shapes {
		for _, name := range names {
			at, _ := slices.BinarySearchFunc(s.root.labels, s.symbols[name], func(l rootLabel, name string) int { return cmp.Compare(l.name, name) })
			if s.symbols[name] == labels.MetricName {
				at = -1
			}
			labelAt[shape] = append(labelAt[shape], at)
		}
	}
	runs := make([][]valueRun, len(s.root.labels))
	for at, n := range s.countRuns(labelAt) {
		runs[at] = make([]valueRun, 0, n)
	}
	for i, shape := range s.shape {
		for k, at := range labelAt[shape] {
			if at < 0 {
				continue
			}
			list, symbol := runs[at], s.values[int(s.firstVal[i])+k]
			if n := len(list); n > 0 && list[n-1].isContinuedBy(symbol, i) {
				list[n-1].end++
			} else {
				runs[at] = append(list, valueRun{symbol, span{int32(i), int32(i + 1)}})
			}
		}
	}
	return runs
}

// countRuns returns the number of runs of each label in the root. labelAt has the positions there of each shape's labels.
func (s *indexSplitter) countRuns(labelAt [][]int) []int {
	counts, last := make([]int, len(s.root.labels)), make([]valueRun, len(s.root.labels))
	for i, shape := range s.shape {
		for k, at := range labelAt[shape] {
			if at < 0 {
				continue
			}
			symbol := s.values[int(s.firstVal[i])+k]
			if counts[at] == 0 || !last[at].isContinuedBy(symbol, i) {
				counts[at]++
			}
			last[at].symbol, last[at].end = symbol, int32(i+1)
		}
	}
	return counts
}

// sortByValue returns the distinct values of some runs in order, and their series grouped by value. It leaves the end of each
// value's group in s.symbolIn.
func (s *indexSplitter) sortByValue(runs []valueRun) (symbols []uint32, series spans) {
	for _, r := range runs {
		if s.symbolIn[r.symbol]++; s.symbolIn[r.symbol] == 1 {
			symbols = append(symbols, r.symbol)
		}
	}
	slices.SortFunc(symbols, func(a, b uint32) int { return cmp.Compare(s.symbols[a], s.symbols[b]) })
	var start uint32
	for _, n := range symbols {
		s.symbolIn[n], start = start, start+s.symbolIn[n]
	}
	series = make(spans, len(runs))
	for _, r := range runs {
		series[s.symbolIn[r.symbol]] = r.span
		s.symbolIn[r.symbol]++
	}
	return symbols, series
}

func (s *indexSplitter) writePostings(label *rootLabel, runs []valueRun) error {
	symbols, series := s.sortByValue(runs)
	label.values = len(symbols)
	var block postings
	var start uint32
	lowest := ""
	for i, n := range symbols {
		block.add(s.symbols[n], series[start:s.symbolIn[n]])
		start, s.symbolIn[n] = s.symbolIn[n], 0
		if i+1 < len(symbols) && block.sizeBytes() < int64(s.blockSeries)*postingsBytesPerSeries {
			continue
		}
		s.body = block.appendTo(s.body[:0])
		at, err := s.writePart()
		if err != nil {
			return err
		}
		label.blocks = append(label.blocks, rootPostings{lowest, at})
		if i+1 < len(symbols) {
			lowest = separator(s.symbols[n], s.symbols[symbols[i+1]])
		}
		block = postings{values: block.values[:0], ends: block.ends[:0], series: block.series[:0]}
	}
	return nil
}

// separator returns the shortest prefix of high that is greater than low, which must be less than high.
func separator(low, high string) string {
	n := 0
	for n < len(low) && low[n] == high[n] {
		n++
	}
	return high[:n+1]
}

// appendTo encodes a root whose first part is at offset start.
func (t *root) appendTo(b []byte, start int64) []byte {
	numbers := func(list ...int64) {
		for _, n := range list {
			b = binary.AppendUvarint(b, uint64(n))
		}
	}
	text := func(s string) { b = append(binary.AppendUvarint(b, uint64(len(s))), s...) }
	part := func(l location) {
		numbers(int64(l.size), int64(l.raw))
		b = binary.LittleEndian.AppendUint32(b, l.crc)
	}
	var kinds, row, minT int64
	if t.histograms {
		kinds |= 1
	}
	if t.starts {
		kinds |= 2
	}
	numbers(start, kinds, int64(len(t.metrics)))
	for _, m := range t.metrics {
		text(m.name)
		numbers(int64(m.series.end-m.series.first), m.endRow-row, m.pageBytes)
		row = m.endRow
	}
	numbers(int64(len(t.blocks)))
	for _, block := range t.blocks {
		numbers(int64(block.series.end - block.series.first))
		b, minT = binary.AppendVarint(b, block.minT-minT), block.minT
		numbers(block.maxT - block.minT)
		part(block.location)
	}
	numbers(int64(len(t.labels)))
	for _, l := range t.labels {
		text(l.name)
		numbers(int64(l.series), int64(l.values), int64(len(l.blocks)))
		for _, p := range l.blocks {
			text(p.lowest)
			part(p.location)
		}
	}
	return b
}
