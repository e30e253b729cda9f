package shardrpc

import (
	"encoding/binary"
	"errors"
	"fmt"
)

// Stamp identifies the state in which a node checked that it was current. The check holds for the rest of
// its query, as long as the node's stamp stays the same. No node has the zero stamp.
type Stamp struct {
	Process uint64 `json:"process"`
	// Layout identifies the shard layout.
	Layout uint64 `json:"layout"`
	// Unloads counts how often the process has dropped unflushed samples from memory.
	Unloads uint64 `json:"unloads"`
}

// header is the first part of the response to a read: headerMarker, the protocol version as one byte, and then the fields of
// the stamp and the catalog version as little-endian 64-bit integers.
type header struct {
	checked Stamp
	catalog int64
}

const (
	// headerMarker distinguishes a header from JSON, and from a WAL record.
	headerMarker = 0
	headerBytes  = 2 + 4*8
)

func (h header) encode() []byte {
	b := append(make([]byte, 0, headerBytes), headerMarker, protocolVersion)
	for _, field := range []uint64{h.checked.Process, h.checked.Layout, h.checked.Unloads, uint64(h.catalog)} {
		b = binary.LittleEndian.AppendUint64(b, field)
	}
	return b
}

var errNoHeader = errors.New("the response of a peer has no header: check that it runs this release or the previous one")

func parseHeader(part []byte) (*header, error) {
	if len(part) < 2 || part[0] != headerMarker {
		return nil, errNoHeader
	}
	if part[1] != protocolVersion {
		return nil, fmt.Errorf("peer responded with protocol version %d, but this node supports only version %d", part[1], protocolVersion)
	}
	if len(part) != headerBytes {
		return nil, errors.New("malformed header in peer response")
	}
	field := func(i int) uint64 { return binary.LittleEndian.Uint64(part[2+8*i:]) }
	return &header{checked: Stamp{Process: field(0), Layout: field(1), Unloads: field(2)}, catalog: int64(field(3))}, nil
}
