package pgwire

import (
	"encoding/binary"
	"fmt"
	"os"

	"golang.org/x/sync/semaphore"
)

// spool is a queue of messages. Its two ends are in memory, and the rest is in a temporary file.
type spool struct {
	create func() (*os.File, error)
	write  func(bytes int64, write func() error) error // See sql.Engine.WriteTemp.
	space  *semaphore.Weighted                         // The disk space of all spools.

	head, tail    []byte
	file          *os.File
	chunks        []int // The sizes of the unread parts of the file.
	read, written int64
}

func (s *spool) empty() bool { return len(s.head)+len(s.chunks)+len(s.tail) == 0 }

// makeRoom reports whether a message can be appended to tail. A disk error counts as a full spool and loses nothing.
func (s *spool) makeRoom() bool {
	size := int64(len(s.tail))
	if size < flushBytes {
		return true
	}
	if s.written+size > maxSpoolBytes || !s.space.TryAcquire(size) {
		return false
	}
	var err error
	if s.file == nil {
		s.file, err = s.create()
	}
	if err == nil {
		err = s.write(size, func() error {
			_, err := s.file.WriteAt(s.tail, s.written)
			return err
		})
	}
	if err != nil {
		s.space.Release(size)
		return false
	}
	s.chunks, s.written, s.tail = append(s.chunks, len(s.tail)), s.written+size, s.tail[:0]
	return true
}

// pop removes the first message of a spool that is not empty.
func (s *spool) pop() ([]byte, error) {
	switch {
	case len(s.head) > 0:
	case len(s.chunks) == 0:
		s.head, s.tail = s.tail, nil
	default:
		s.head, s.chunks = make([]byte, s.chunks[0]), s.chunks[1:]
		if _, err := s.file.ReadAt(s.head, s.read); err != nil {
			return nil, fmt.Errorf("read buffered rows: %w", err)
		}
		if s.read += int64(len(s.head)); len(s.chunks) == 0 {
			s.closeFile()
		}
	}
	message := s.head[:1+binary.BigEndian.Uint32(s.head[1:])]
	s.head = s.head[len(message):]
	return message, nil
}

func (s *spool) closeFile() {
	if s.file != nil {
		_ = s.file.Close() // Its contents are no longer needed.
		s.space.Release(s.written)
	}
	s.file, s.chunks, s.read, s.written = nil, nil, 0, 0
}

func (s *spool) close() {
	s.closeFile()
	s.head, s.tail = nil, nil
}
