package promql

import (
	"bufio"
	"io"
	"sync"
)

var responseBuffers = sync.Pool{New: func() any { return bufio.NewWriterSize(nil, pieceBytes) }}

// bufferResponse collects the small writes of a response. Each write that reaches the server sets a deadline, and net/http
// would make a system call for every 4 KiB. The caller flushes the buffer, and calls release.
func bufferResponse(w io.Writer) (buffer *bufio.Writer, release func()) {
	buffer = responseBuffers.Get().(*bufio.Writer)
	buffer.Reset(w)
	return buffer, func() {
		buffer.Reset(nil)
		responseBuffers.Put(buffer)
	}
}
