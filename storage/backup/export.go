package backup

import (
	"bytes"
	"context"
	"errors"
	"io"

	"github.com/klauspost/compress/zstd"

	"herringbone/storage/bucket/owner"
	"herringbone/storage/catalog"
	"herringbone/storage/series"
)

const (
	exportSuffix = ".jsonl.zst"
	// branchSuffix marks an export that may not continue the history of the one before it, as after a restore.
	branchSuffix = "-branch" + exportSuffix
)

// export is a catalog export: its compressed bytes, and what it says about files, WALs and bucket properties.
type export struct {
	catalog.Exported
	compressed []byte
}

// store returns the identity of the store that the catalog belongs to.
func (e *export) store() string { return e.Notes[owner.IdentityProperty] }

// takeExport exports the catalog of a store.
func takeExport(ctx context.Context, from Source) (*export, error) {
	var buf bytes.Buffer
	z, err := zstd.NewWriter(nil, zstd.WithEncoderConcurrency(1))
	if err != nil {
		return nil, err
	}
	_, err = from.Export(ctx, func() (io.Writer, error) {
		buf.Reset()
		z.Reset(&buf)
		return z, nil
	})
	if err != nil {
		return nil, err
	}
	if err := z.Close(); err != nil {
		return nil, err
	}
	return parseExport(buf.Bytes())
}

// readExport reads a catalog export from a backup location.
func readExport(ctx context.Context, from Opener, o Object) (*export, error) {
	compressed, err := readObject(ctx, from, o)
	if err != nil {
		return nil, err
	}
	e, err := parseExport(compressed)
	if err != nil {
		return nil, corruptError(o.Name, err.Error())
	}
	return e, nil
}

func parseExport(compressed []byte) (*export, error) {
	e := &export{compressed: compressed}
	return e, e.decode(func(r io.Reader) (err error) {
		e.Exported, err = catalog.ReadExported(r)
		return err
	})
}

// importTo creates a SQLite catalog from the export.
func (e *export) importTo(ctx context.Context, path string) error {
	return e.decode(func(r io.Reader) error {
		_, err := catalog.Import(ctx, r, path)
		return err
	})
}

func (e *export) decode(read func(io.Reader) error) error {
	z, err := zstd.NewReader(bytes.NewReader(e.compressed), zstd.WithDecoderConcurrency(1))
	if err != nil {
		return err
	}
	defer z.Close()
	if err := read(z); err != nil {
		return err
	}
	_, err = io.Copy(io.Discard, z) // The checksum is at the end of the frame.
	return err
}

var errNoIdentity = series.Errorf(series.ErrNotReady, "the store has not claimed its bucket yet")

// ignoreDamage returns nil for an error about a missing or corrupt object, for callers that skip such objects.
func ignoreDamage(err error) error {
	if errors.Is(err, ErrDamaged) {
		return nil
	}
	return err
}
