package terminal

import (
	"bytes"
	"io"
	"sync/atomic"
)

// cursorAnswerer stands between the line editor and the terminal. Before each prompt, the editor asks where the cursor is, and
// ignores the keyboard until it is told, which tools such as expect never do. A prompt always begins a line, so the answer is known.
type cursorAnswerer struct {
	in    io.Reader
	out   io.Writer
	asked atomic.Bool
}

const cursorQuery, cursorAtLineStart = "\x1b[6n", "\x1b[1;1R"

func (c *cursorAnswerer) Write(p []byte) (int, error) {
	if bytes.Equal(p, []byte(cursorQuery)) {
		c.asked.Store(true)
		return len(p), nil
	}
	return c.out.Write(p)
}

// Read relies on the editor reading only when it needs input, and into a large buffer.
func (c *cursorAnswerer) Read(p []byte) (int, error) {
	if c.asked.Swap(false) {
		return copy(p, cursorAtLineStart), nil
	}
	return c.in.Read(p)
}
