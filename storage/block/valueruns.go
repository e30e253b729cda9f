package block

import (
	"bytes"
	"encoding/binary"
	"math"
	"slices"
	"sort"
)

// valueRuns are the values of a cached page as runs of equal bits. Most series of a host or a cluster rarely change, so
// this is often a hundredth of the decompressed page.
type valueRuns []equalValues

type equalValues struct {
	bits uint64
	end  int // The row after its last.
}

const (
	valueRunBytes = 16
	// minRowsPerRun is the average length from which runs are worth the time to find them.
	minRowsPerRun = 16
)

// packValues replaces the values of a group with runs, if there are few, and releases their buffer.
func (p *samplePages) packValues(group *Group, d *decoded) {
	const maxStoredBytesPerRun = 8 // A larger page has too many runs, so it is not searched.
	maxRuns := group.Rows / minRowsPerRun
	if d.raw == nil || d.split || int(group.Pages[pageValue].Size) > maxRuns*maxStoredBytesPerRun {
		return
	}
	var few bool
	p.valueRuns, few = appendValueRuns(p.valueRuns[:0], d.raw, maxRuns)
	if few {
		releaseBuffer(d.body)
		d.valueRuns, d.raw, d.body = slices.Clone(p.valueRuns), nil, nil
	}
}

// appendValueRuns appends the runs of values in PLAIN encoding. It gives up and returns false if there are more than maxRuns.
func appendValueRuns(runs valueRuns, raw []byte, maxRuns int) (valueRuns, bool) {
	const stride = 32 * 8
	for at := 0; at < len(raw); {
		if len(runs) == maxRuns {
			return runs, false
		}
		bits := binary.LittleEndian.Uint64(raw[at:])
		at += 8
		// A stretch that equals itself shifted by one value is constant.
		for at+stride <= len(raw) && bytes.Equal(raw[at:at+stride], raw[at-8:at-8+stride]) {
			at += stride
		}
		for at < len(raw) && binary.LittleEndian.Uint64(raw[at:]) == bits {
			at += 8
		}
		runs = append(runs, equalValues{bits, at / 8})
	}
	return runs, true
}

// appendTo appends the values of rows [from, to).
func (runs valueRuns) appendTo(dst []float64, from, to int) []float64 {
	dst = slices.Grow(dst, to-from)
	for i := sort.Search(len(runs), func(i int) bool { return runs[i].end > from }); from < to; i++ {
		n := min(runs[i].end, to) - from
		run := dst[len(dst) : len(dst)+n]
		run[0] = math.Float64frombits(runs[i].bits)
		for filled := 1; filled < n; filled *= 2 {
			copy(run[filled:], run[:filled])
		}
		dst, from = dst[:len(dst)+n], from+n
	}
	return dst
}
