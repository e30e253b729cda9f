package iceberg

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"runtime/debug"
	"slices"
	"time"

	"github.com/google/uuid"
	"github.com/oklog/ulid/v2"

	"herringbone/storage/block"
	"herringbone/storage/catalog"
	"herringbone/storage/manifest"
	"herringbone/storage/series"
)

// object is an object that a snapshot adds to the store's own files.
type object struct {
	Name string `json:"name"`
	Size int64  `json:"size"`
	Rows int64  `json:"rows"`
}

// prepared is what a snapshot needs for one data file. It is stored as the file's note in the catalog.
type prepared struct {
	// Inputs is the digest of the files and the matching tombstones that decide which rows are hidden. See inputs.go.
	Inputs string `json:"inputs"`
	// Candidates is that digest with all tombstones that may match, if it is different.
	Candidates string `json:"candidates,omitempty"`
	// Omitted is set if all rows are hidden.
	Omitted bool    `json:"omitted,omitempty"`
	Deletes *object `json:"deletes,omitempty"`
	// Positions is the digest of the rows in Deletes.
	Positions string  `json:"positions,omitempty"`
	Merged    *object `json:"merged,omitempty"` // See writeMerged.
}

// unfinished is the error of a build that has used up its turn. The next build continues its work.
type unfinished struct{ done, total int }

func (u unfinished) Error() string {
	return fmt.Sprintf("%d of %d files are prepared", u.done, u.total)
}

// builder builds one snapshot.
type builder struct {
	*Service
	*contents
	known  map[string]string        // The notes of the table's objects in the catalog.
	staged map[string]string        // The objects and notes that this build adds.
	masks  map[string]manifest.Mask // By file ID. See narrowMasks.
	names  []string                 // The objects of the snapshot.
}

// build publishes a snapshot and returns the name of its metadata object. Even after an error, the catalog records the
// objects that were written, so that they are either reused or deleted.
func (s *Service) build(ctx context.Context, c *contents, previous catalog.IcebergTable) (metadata string, err error) {
	defer recoverAsError(&err)
	if err := s.dropIfLost(ctx, previous); err != nil {
		return "", err
	}
	b := &builder{Service: s, contents: c, staged: map[string]string{}, masks: map[string]manifest.Mask{}}
	if b.known, err = s.opts.Catalog.IcebergObjects(ctx, c.id()); err != nil {
		return "", err
	}
	metadata, err = b.write(ctx)
	if failed := s.opts.Catalog.StageIcebergObjects(ctx, c.id(), b.staged); failed != nil {
		return "", failed
	}
	if err != nil {
		return "", err
	}
	row := catalog.IcebergTable{ID: c.id(), Metadata: metadata, Fingerprint: c.fingerprint, Version: c.catalog.Version()}
	return metadata, s.opts.Catalog.PublishIcebergSnapshot(ctx, row, b.names)
}

// recoverAsError turns a panic into an error. It must be deferred.
func recoverAsError(err *error) {
	if p := recover(); p != nil {
		*err = fmt.Errorf("panic: %v\n%s", p, debug.Stack())
	}
}

// outdatedFile is a data file whose note may no longer hold.
type outdatedFile struct {
	index      int              // In contents.files.
	inputs     []*manifest.File // The file, and then the related ones.
	candidates string
}

// prepareAll returns what is prepared for each file, after it has brought that up to date.
func (b *builder) prepareAll(ctx context.Context) ([]prepared, error) {
	all := make([]prepared, len(b.files))
	var outdated []outdatedFile
	for i, f := range b.files {
		inputs := append([]*manifest.File{f}, b.related(f)...)
		candidates := b.inputsDigest(inputs, b.catalog.Mask)
		all[i] = b.earlier(f)
		if candidates != all[i].Candidates && candidates != all[i].Inputs {
			outdated = append(outdated, outdatedFile{i, inputs, candidates})
		}
	}
	deadline, done := time.Now().Add(b.turn), len(b.files)-len(outdated)
	for batch := range slices.Chunk(outdated, narrowers) {
		var inputs []*manifest.File
		for _, o := range batch {
			inputs = append(inputs, o.inputs...)
		}
		if err := b.narrowMasks(ctx, inputs); err != nil {
			return nil, err
		}
		for _, o := range batch {
			if len(b.staged) > 0 && time.Now().After(deadline) {
				return nil, unfinished{done, len(b.files)}
			}
			if err := b.update(ctx, o, &all[o.index]); err != nil {
				return nil, err
			}
			done++
		}
	}
	return all, nil
}

// update brings p up to date and stages it. It reads the file's rows only if a related file or a matching tombstone has changed.
func (b *builder) update(ctx context.Context, o outdatedFile, p *prepared) (err error) {
	f, inputs := o.inputs[0], b.inputsDigest(o.inputs, b.maskOf)
	if inputs != p.Inputs {
		if *p, err = b.prepare(ctx, f, o.inputs[1:], *p); err != nil {
			return err
		}
	}
	p.Inputs, p.Candidates = inputs, ""
	if o.candidates != inputs {
		p.Candidates = o.candidates
	}
	note, err := json.Marshal(p)
	if err == nil {
		b.staged[f.Name] = string(note)
	}
	return err
}

func (b *builder) write(ctx context.Context) (metadata string, err error) {
	all, err := b.prepareAll(ctx)
	if err != nil {
		return "", err
	}
	var data, deletes []entry
	for i, f := range b.files {
		p := all[i]
		if !p.Omitted {
			data = append(data, dataEntry(f, object{f.Name, f.Size, f.Rows}, f.MinT, f.MaxT))
		}
		if p.Merged != nil {
			data = append(data, dataEntry(f, *p.Merged, midnight(f), midnight(f)))
		}
		if p.Deletes != nil {
			deletes = append(deletes, deleteEntry(*p.Deletes, b.url(f.Name)))
		}
	}
	return b.writeSnapshot(ctx, data, deletes)
}

// related returns the other files that decide which rows of f are hidden.
func (c *contents) related(f *manifest.File) []*manifest.File {
	if f.Kind == manifest.Samples {
		return c.catalog.Overwriting(f)
	}
	return c.adjacent(f)
}

// earlier returns what an earlier build prepared for f, or the zero value if that cannot be reused.
func (b *builder) earlier(f *manifest.File) (p prepared) {
	if json.Unmarshal([]byte(b.known[f.Name]), &p) != nil {
		return prepared{}
	}
	for _, o := range []*object{p.Deletes, p.Merged} {
		if o == nil {
			continue
		}
		if _, ok := b.known[o.Name]; !ok {
			return prepared{}
		}
	}
	return p
}

// prepare finds the hidden rows of f. It keeps the earlier delete file if they are the same.
func (b *builder) prepare(ctx context.Context, f *manifest.File, related []*manifest.File, earlier prepared) (p prepared, err error) {
	var hidden *rowSet
	var merges bool
	if f.Kind == manifest.Samples {
		hidden, err = b.hiddenSamples(ctx, f, related)
	} else {
		hidden, merges, err = b.hiddenIntervals(ctx, f, related)
	}
	if err == nil && merges {
		p.Merged, err = b.create(ctx, "merged.parquet", func(w io.Writer) (int64, error) { return b.writeMerged(ctx, w, f, related) })
	}
	if err != nil {
		return p, err
	}
	if p.Omitted = hidden.count == f.Rows; p.Omitted || hidden.count == 0 {
		return p, nil
	}
	h := b.newHash()
	hidden.hash(h)
	if p.Positions = sum(h); p.Positions == earlier.Positions {
		p.Deletes = earlier.Deletes
		return p, nil
	}
	p.Deletes, err = b.create(ctx, "deletes.parquet", func(w io.Writer) (int64, error) {
		return hidden.count, block.WritePositionDeletes(w, b.url(f.Name), hidden.all)
	})
	return p, err
}

// create writes and stages a new object. series.IsIcebergName must know the suffix.
func (b *builder) create(ctx context.Context, suffix string, fill func(io.Writer) (rows int64, err error)) (*object, error) {
	id := ulid.Make().String()
	if suffix == "metadata.json" { // The specification prescribes this name, and ClickHouse parses it.
		id = fmt.Sprintf("%05d-%s", b.catalog.Version(), uuid.New())
	}
	o := &object{Name: series.IcebergName(b.Tenant, id, suffix)}
	w, err := b.opts.Bucket.Create(ctx, o.Name)
	if err != nil {
		return nil, err
	}
	if o.Rows, err = fill(counter{w, &o.Size}); err != nil {
		return nil, errors.Join(err, w.Abort())
	}
	if err := w.Commit(); err != nil {
		return nil, err
	}
	b.staged[o.Name] = ""
	return o, nil
}

// counter counts the bytes that are written.
type counter struct {
	w     io.Writer
	bytes *int64
}

func (c counter) Write(p []byte) (int, error) {
	n, err := c.w.Write(p)
	*c.bytes += int64(n)
	return n, err
}
