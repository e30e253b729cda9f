package sqlrows

import (
	"bytes"
	"errors"
	"io"
	"os"
	"path/filepath"
	"sync"
	"testing"

	"github.com/parquet-go/parquet-go"

	"herringbone/sql/duck"
	"herringbone/sql/worker"
	"herringbone/storage/block"
)

// tap records everything that a worker is given: its messages, and the files that are in its directory when one is sent.
type tap struct {
	t *testing.T

	mu       sync.Mutex
	messages bytes.Buffer
	files    map[string][]byte // By name.
	workers  map[string]bool   // The directories of all that ran a query.
}

// install makes all statements use one worker, and sets sql.max_temp to 0.
func (p *tap) install(o *worker.Options) {
	p.files, p.workers = map[string][]byte{}, map[string]bool{}
	o.Children, o.TempBytes = 1, 0
	o.Tap = func(dir string) io.Writer { return &workerTap{tap: p, dir: dir} }
}

type workerTap struct {
	*tap
	dir     string
	greeted bool
}

func (w *workerTap) Write(b []byte) (int, error) {
	w.mu.Lock()
	defer w.mu.Unlock()
	if !w.greeted { // The handshake of the spare worker can come at any time.
		w.greeted = true
		return len(b), nil
	}
	w.workers[w.dir] = true
	w.messages.Write(b)
	entries, err := os.ReadDir(w.dir)
	for _, e := range entries {
		if w.files[e.Name()] == nil && err == nil {
			w.files[e.Name()], err = os.ReadFile(filepath.Join(w.dir, e.Name()))
		}
	}
	return len(b), err
}

// take returns the decoded contents of all that was recorded since the last call, and the files as they were.
func (p *tap) take() (decoded []byte, files map[string][]byte) {
	p.mu.Lock()
	defer p.mu.Unlock()
	if len(p.workers) != 1 {
		p.t.Fatalf("the statements ran in %d workers", len(p.workers))
	}
	frames := duck.New(&p.messages)
	for {
		_, payload, err := frames.Receive(func(duck.Kind) int { return duck.MaxRequest }, 0)
		if errors.Is(err, io.EOF) {
			break
		}
		p.check(err)
		decoded = append(decoded, payload...) // SQL text, or Arrow without compression.
	}
	files, p.files = p.files, map[string][]byte{}
	for _, file := range files {
		decoded = append(decoded, file...) // For the schema and the statistics.
		decoded = p.appendIndex(p.appendStrings(decoded, file), file)
	}
	return decoded, files
}

func (p *tap) check(err error) {
	p.t.Helper()
	if err != nil {
		p.t.Fatal(err)
	}
}

// appendStrings appends the strings in all columns of a file, including dictionary entries that no row uses.
func (p *tap) appendStrings(dst, file []byte) []byte {
	f, err := parquet.OpenFile(bytes.NewReader(file), int64(len(file)))
	p.check(err)
	for _, group := range f.RowGroups() {
		for _, chunk := range group.ColumnChunks() {
			if chunk.Type().Kind() != parquet.ByteArray {
				continue
			}
			pages := chunk.Pages()
			for {
				page, err := pages.ReadPage()
				if errors.Is(err, io.EOF) {
					break
				}
				p.check(err)
				if dictionary := page.Dictionary(); dictionary != nil {
					page = dictionary.Page()
				}
				values := page.Data()
				data, _ := values.Data()
				dst = append(dst, data...)
			}
			p.check(pages.Close())
		}
	}
	return dst
}

// appendIndex appends the labels in the series index of a file.
func (p *tap) appendIndex(dst, file []byte) []byte {
	r := bytes.NewReader(file)
	m, err := block.Examine(r, r.Size(), "file")
	p.check(err)
	var index *block.File
	if samples, err := block.Open(r, m.Size, "file", m.Tail, m.TailCRC); err == nil {
		index = &samples.File
	} else {
		aggregates, err := block.OpenAggregates(r, m.Size, "file", m.Tail, m.TailCRC)
		p.check(err)
		index = &aggregates.File
	}
	p.check(index.EachRef(p.t.Context(), func(ref block.Ref) error {
		dst = append(dst, ref.Labels().Bytes(nil)...)
		return nil
	}))
	return dst
}
