package transfer

import (
	"context"
	"crypto/sha256"
	"encoding/hex"
	"encoding/json"
	"errors"
	"fmt"
	"io/fs"
	"log/slog"
	"os"
	"path/filepath"
	"strings"
	"time"

	"github.com/prometheus/prometheus/model/labels"
	"github.com/prometheus/prometheus/storage"
	"github.com/prometheus/prometheus/tsdb"
	"golang.org/x/sync/errgroup"

	"herringbone/storage/human"
)

// Import brings the blocks of a source to a node.
//
// A block is written day by day, because a node keeps days in files of their own. What day is there is noted, so an
// interrupted import goes on behind it.
type Import struct {
	Source  Source
	Writer  *Writer
	Scratch string // A directory for copies of two blocks, and for the samples of a Prometheus that are in no block.
	Notes   string // The file that says how far the import is; see NotesFile.
	Compare bool   // Read back all that was written.
	Say     func(format string, args ...any)

	Differences int // Series that the node lacks, or has with other samples.

	notes notes
}

// notes are what an interrupted import knows of itself.
type notes struct {
	Until map[string]int64 // By block, milliseconds: what is older is there.
	Read  int64
	Counts
}

// NotesFile is a file for the notes of an import of a source to a node. for whom tells tenants apart.
func NotesFile(source string, n *Node, forWhom []string) string {
	dir, err := os.UserCacheDir()
	if err != nil {
		dir = os.TempDir()
	}
	sum := sha256.Sum256([]byte(strings.Join(append([]string{source, n.String()}, forWhom...), "\x00")))
	return filepath.Join(dir, "herringbone", "import-"+hex.EncodeToString(sum[:8])+".json")
}

// Run imports the blocks, and returns how many that were and how many were left out.
func (i *Import) Run(ctx context.Context, blocks []*Block) (done, left int, err error) {
	if err := i.resume(); err != nil {
		return 0, 0, err
	}
	var todo []*Block
	for _, b := range blocks {
		switch until, begun := i.notes.Until[b.Name]; {
		case b.Left != "":
			i.Say("Skipped block %s: %s", b.Name, b.Left)
			left++
		case begun && until >= b.Meta.MaxTime:
			done++
		default:
			todo = append(todo, b)
		}
	}
	// While one block is sent, the next one is copied.
	g, ctx := errgroup.WithContext(ctx)
	ready := make(chan *copied)
	g.Go(func() error {
		defer close(ready)
		for _, b := range todo {
			c, err := i.Source.local(ctx, b, i.Scratch)
			if err != nil {
				return fmt.Errorf("block %s: %w", b.Name, err)
			}
			select {
			case ready <- c:
			case <-ctx.Done():
				return errors.Join(ctx.Err(), c.remove())
			}
		}
		return nil
	})
	g.Go(func() error {
		for c := range ready {
			if err := errors.Join(i.block(ctx, c), c.remove()); err != nil {
				return fmt.Errorf("block %s: %w", c.Name, err)
			}
			done++
		}
		return nil
	})
	if err := g.Wait(); err != nil {
		return done, left, err
	}
	if err := os.Remove(i.Notes); err != nil && !errors.Is(err, fs.ErrNotExist) {
		return done, left, err
	}
	return done, left, nil
}

func (i *Import) resume() error {
	i.notes.Until = map[string]int64{}
	text, err := os.ReadFile(i.Notes)
	if errors.Is(err, fs.ErrNotExist) {
		return os.MkdirAll(filepath.Dir(i.Notes), 0o700)
	}
	if err == nil {
		err = json.Unmarshal(text, &i.notes)
	}
	if err != nil {
		return fmt.Errorf("read the progress of the previous import (remove %s to start from scratch): %w", i.Notes, err)
	}
	i.Say("Resuming the previous import (%s already written). Remove %s to start from scratch.", human.Count(i.notes.Stored(), "sample"), i.Notes)
	i.Writer.Read.Store(i.notes.Read)
	i.Writer.Written.Store(i.notes.Written)
	i.Writer.dropped.Store(i.notes.Dropped)
	i.Writer.overwritten.Store(i.notes.Overwritten)
	return nil
}

// note remembers that the samples of a block before a time are there.
func (i *Import) note(b *Block, until int64) error {
	i.notes.Until[b.Name], i.notes.Read, i.notes.Counts = until, i.Writer.Read.Load(), i.Writer.Counts()
	text, err := json.Marshal(i.notes)
	if err != nil {
		return err
	}
	if err := os.WriteFile(i.Notes+".new", text, 0o600); err != nil {
		return err
	}
	return os.Rename(i.Notes+".new", i.Notes)
}

const day = 24 * int64(time.Hour/time.Millisecond)

func (i *Import) block(ctx context.Context, b *copied) (err error) {
	open, closed, err := b.open()
	if err != nil {
		return err
	}
	defer func() { err = errors.Join(err, closed()) }()
	from := b.Meta.MinTime
	if until, begun := i.notes.Until[b.Name]; begun {
		from = until
	}
	for from < b.Meta.MaxTime {
		to := b.Meta.MaxTime // Not included.
		if !b.wal {
			to = min(to, (from/day+1)*day)
		}
		if err := i.day(ctx, b.Block, open, from, to-1); err != nil {
			return err
		}
		if err := i.note(b.Block, to); err != nil {
			return err
		}
		from = to
	}
	return nil
}

// opener opens what a block has in a range of milliseconds, both ends included.
type opener func(minT, maxT int64) (storage.Querier, error)

func (b *copied) open() (opener, func() error, error) {
	log := slog.New(slog.DiscardHandler)
	if b.wal {
		db, err := tsdb.OpenDBReadOnly(b.dir, "", log) // It links files below that directory, and removes the links.
		if err != nil {
			return nil, nil, err
		}
		return db.Querier, db.Close, nil
	}
	block, err := tsdb.OpenBlock(log, b.dir, nil, nil)
	if err != nil {
		return nil, nil, err
	}
	return func(minT, maxT int64) (storage.Querier, error) { return tsdb.NewBlockQuerier(block, minT, maxT) }, block.Close, nil
}

// day writes the samples of a block in minT … maxT, and compares them.
func (i *Import) day(ctx context.Context, b *Block, open opener, minT, maxT int64) (err error) {
	q, err := open(minT, maxT)
	if err != nil {
		return err
	}
	defer func() { err = errors.Join(err, q.Close()) }()
	all := labels.MustNewMatcher(labels.MatchEqual, "", "") // As the TSDB calls it.
	if err := i.Writer.Write(ctx, q.Select(ctx, false, nil, all), Add(b.Labels)); err != nil || !i.Compare {
		return err
	}
	matchers := []*labels.Matcher{labels.MustNewMatcher(labels.MatchNotEqual, labels.MetricName, "")}
	b.Labels.Range(func(l labels.Label) {
		matchers = append(matchers, labels.MustNewMatcher(labels.MatchEqual, l.Name, l.Value))
	})
	missing, different, example, err := i.Writer.Node.compare(ctx, q.Select(ctx, false, nil, all), Add(b.Labels), minT, maxT, matchers)
	if err == nil && missing+different > 0 {
		i.Differences += missing + different
		i.Say("Verification of block %s failed: %d series missing, %d with different samples %s", b.Name, missing, different, example)
	}
	return err
}

// Add returns a function that adds labels to those of a series, or replaces them.
func Add(more labels.Labels) func(labels.Labels) labels.Labels {
	return func(ls labels.Labels) labels.Labels {
		if more.IsEmpty() {
			return ls
		}
		builder := labels.NewBuilder(ls)
		more.Range(func(l labels.Label) { builder.Set(l.Name, l.Value) })
		return builder.Labels()
	}
}
