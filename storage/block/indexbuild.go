package block

import (
	"encoding/binary"
	"hash/crc32"
	"slices"

	"github.com/parquet-go/parquet-go/format"
	"github.com/prometheus/prometheus/model/labels"

	"herringbone/storage/block/encoding"
)

// builder makes the index of a file that is being written.
type builder struct {
	table
	symbolOf map[string]uint32
	shapeOf  map[string]uint32
	shapeKey []byte
	names    []uint32
}

// newBuilder begins the index of a file of form f.
func newBuilder(f *form) *builder {
	return &builder{
		table:    table{form: f, firstRow: []int64{0}},
		symbolOf: map[string]uint32{},
		shapeOf:  map[string]uint32{},
	}
}

func (x *builder) grow(series, labels int) {
	x.shape, x.firstVal, x.presence = slices.Grow(x.shape, series), slices.Grow(x.firstVal, series), slices.Grow(x.presence, series)
	x.firstRow, x.minT, x.maxT = slices.Grow(x.firstRow, series), slices.Grow(x.minT, series), slices.Grow(x.maxT, series)
	x.values = slices.Grow(x.values, labels)
}

// Add adds a series with the given rows behind the last one.
func (x *builder) Add(ls labels.Labels, rows int, minT, maxT int64, p Presence) {
	var lastNames, lastValues []uint32
	if last := x.series() - 1; last >= 0 {
		lastNames, lastValues = x.shapes[x.shape[last]], x.values[x.firstVal[last]:]
	}
	x.firstVal = append(x.firstVal, uint32(len(x.values)))
	x.names = x.names[:0]
	ls.Range(func(l labels.Label) {
		k := len(x.names)
		x.names = append(x.names, x.symbolAt(l.Name, lastNames, k))
		x.values = append(x.values, x.symbolAt(l.Value, lastValues, k))
	})
	x.shape = append(x.shape, x.shapeNumber())
	x.firstRow = append(x.firstRow, x.rows()+int64(rows))
	x.minT = append(x.minT, minT)
	x.maxT = append(x.maxT, maxT)
	x.presence = append(x.presence, byte(p))
}

// Extend adds rows, from time minT to maxT, to the series that was added last.
func (x *builder) Extend(rows int, minT, maxT int64, p Presence) {
	last := x.series() - 1
	x.firstRow[last+1] += int64(rows)
	x.presence[last] = byte(Presence(x.presence[last]).Then(minT-x.maxT[last], p))
	x.maxT[last] = maxT
}

// AddGroup adds the next page group.
func (x *builder) AddGroup(g Group) {
	if n := len(x.Groups); n > 0 {
		g.FirstRow = x.Groups[n-1].FirstRow + int64(x.Groups[n-1].Rows)
	}
	x.Groups = append(x.Groups, g)
}

// symbolAt is symbol for a string that is probably last[k]. Consecutive series share their label names and many values, and
// in a large file a lookup in the map is a cache miss.
func (x *builder) symbolAt(s string, last []uint32, k int) uint32 {
	if k < len(last) && x.symbols[last[k]] == s {
		return last[k]
	}
	return x.symbol(s)
}

func (x *builder) symbol(s string) uint32 {
	n, ok := x.symbolOf[s]
	if !ok {
		n = uint32(len(x.symbols))
		x.symbolOf[s] = n
		x.symbols = append(x.symbols, s)
	}
	return n
}

func (x *builder) shapeNumber() uint32 {
	x.shapeKey = x.shapeKey[:0]
	for _, n := range x.names {
		x.shapeKey = binary.LittleEndian.AppendUint32(x.shapeKey, n)
	}
	n, ok := x.shapeOf[string(x.shapeKey)]
	if !ok {
		n = uint32(len(x.shapes))
		x.shapeOf[string(x.shapeKey)] = n
		x.shapes = append(x.shapes, append([]uint32(nil), x.names...))
	}
	return n
}

// AppendBlob adds the whole index as it stands in the file: magic, version,
// codec, lengths, body, checksum.
func (x *builder) AppendBlob(b []byte, p *encoding.Press) []byte {
	version := byte(indexVersion)
	if x.micros {
		version = icebergIndexVersion
	}
	return appendBlob(b, x.form.Magic, version, x.appendBody(nil), p)
}

// AppendPresence adds the presence index, as it stands behind the other one. There is none
// in a file of aggregates.
func (x *builder) AppendPresence(b []byte, p *encoding.Press) []byte {
	if x.form != &samples {
		return b
	}
	return appendBlob(b, presenceMagic, presenceVersion, x.presence, p)
}

func appendBlob(b []byte, magic string, version byte, body []byte, p *encoding.Press) []byte {
	codec, stored := byte(codecZstd), p.Compress(body)
	if p.Codec() != format.Zstd || len(body) > maxGrowth*len(stored) {
		codec, stored = codecNone, body
	}
	start := len(b)
	b = append(b, magic...)
	b = append(b, version, codec)
	b = binary.LittleEndian.AppendUint64(b, uint64(len(body)))
	b = binary.LittleEndian.AppendUint64(b, uint64(len(stored)))
	b = append(b, stored...)
	return binary.LittleEndian.AppendUint32(b, crc32.Checksum(b[start:], encoding.Castagnoli))
}

func (x *table) appendBody(b []byte) []byte {
	b = x.appendSymbols(b)
	b = binary.AppendUvarint(b, uint64(len(x.shapes)))
	for _, names := range x.shapes {
		b = binary.AppendUvarint(b, uint64(len(names)))
		for _, n := range names {
			b = binary.AppendUvarint(b, uint64(n))
		}
	}
	b = x.appendSeries(b)
	return x.appendGroups(b)
}

func (x *table) appendSymbols(b []byte) []byte {
	b = binary.AppendUvarint(b, uint64(len(x.symbols)))
	for _, s := range x.symbols {
		b = binary.AppendUvarint(b, uint64(len(s)))
	}
	for _, s := range x.symbols {
		b = append(b, s...)
	}
	return b
}

// appendSeries writes the series column by column: what repeats stands together.
func (x *table) appendSeries(b []byte) []byte {
	n := x.series()
	b = binary.AppendUvarint(b, uint64(n))
	for _, s := range x.shape {
		b = binary.AppendUvarint(b, uint64(s))
	}
	for i := range n {
		b = binary.AppendUvarint(b, uint64(x.firstRow[i+1]-x.firstRow[i]))
	}
	last := int64(0)
	for _, t := range x.minT {
		b = binary.AppendVarint(b, t-last)
		last = t
	}
	for i, t := range x.maxT {
		b = binary.AppendUvarint(b, uint64(t-x.minT[i]))
	}
	return x.appendValues(b)
}

// appendValues writes each label value as the difference to that of the series
// before, if both have the same label names.
func (x *table) appendValues(b []byte) []byte {
	for i := range x.series() {
		width := len(x.shapes[x.shape[i]])
		cur := x.values[x.firstVal[i]:][:width]
		if i == 0 || x.shape[i-1] != x.shape[i] {
			for _, v := range cur {
				b = binary.AppendUvarint(b, uint64(v))
			}
			continue
		}
		prev := x.values[x.firstVal[i-1]:][:width]
		for k, v := range cur {
			b = binary.AppendVarint(b, int64(v)-int64(prev[k]))
		}
	}
	return b
}

func (x *table) appendGroups(b []byte) []byte {
	b = binary.AppendUvarint(b, uint64(len(x.Groups)))
	ends := make([]int64, len(x.form.Read))
	for _, g := range x.Groups {
		b = binary.AppendUvarint(b, uint64(g.Rows))
		b = binary.AppendVarint(b, g.MinT)
		b = binary.AppendUvarint(b, uint64(g.MaxT-g.MinT))
		for k, p := range g.Pages {
			b = binary.AppendUvarint(b, uint64(p.Size))
			if p.Size == 0 {
				continue
			}
			b = binary.AppendVarint(b, p.Offset-ends[k])
			b = binary.AppendUvarint(b, uint64(p.Header))
			b = binary.AppendUvarint(b, uint64(p.Raw))
			if p.Split {
				b = append(b, 1)
			} else {
				b = append(b, 0)
			}
			b = binary.LittleEndian.AppendUint32(b, p.Crc)
			ends[k] = p.Offset + int64(p.Size)
		}
	}
	return b
}
