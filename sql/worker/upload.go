package worker

import (
	"encoding/binary"
	"errors"
)

// CheckUpload checks an Arrow message from a client, which is trusted as little as a child. Reading a message that
// passes allocates no more than its size.
func CheckUpload(meta []byte, bodyLength int) (err error) {
	if err := checkMetadata(meta); err != nil {
		return err
	}
	defer func() {
		if recover() != nil { // An offset that leaves the metadata.
			err = errMetadata
		}
	}()
	v := &verifier{buf: meta}
	message := v.at(0)
	kind, header := meta[message.field(1)], v.table(message, 2)
	if kind == headerSchema {
		return nil
	}
	if kind != headerBatch || header.field(3) != 0 {
		return errors.New("dictionaries and compression are not supported")
	}
	if _, views := v.vector(header, 4, 8); views > 0 {
		return errors.New("view types are not supported")
	}
	buffers, n := v.vector(header, 2, 16)
	total := uint64(0)
	for i := range n {
		length := binary.LittleEndian.Uint64(meta[buffers+16*i+8:])
		if total += length; max(length, total) > uint64(bodyLength) {
			return errMetadata
		}
	}
	return nil
}
