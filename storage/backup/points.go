package backup

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"regexp"
	"strings"
	"time"

	"herringbone/storage/bucket"
	"herringbone/storage/bucket/owner"
	"herringbone/storage/catalog"
	"herringbone/storage/series"
)

const (
	directory = "_backup/"
	points    = directory + "points/"
	catalogs  = directory + "catalogs/"
	logs      = directory + "logs/"

	// timeFormat is that of times in names, which sort by it: UTC.
	timeFormat = "20060102T150405.000Z"
)

// Point is a time to which a store can be restored.
type Point struct {
	Time    time.Time `json:"time"`    // Everything acknowledged before is there.
	Catalog string    `json:"catalog"` // The object that has it.
	Version int64     `json:"version"` // Of the catalog.
	Files   int       `json:"files"`
	Bytes   int64     `json:"bytes"` // Of files.
	Rows    int64     `json:"rows"`  // Of files.
	// Left says why files are not here, by name: they were missing or damaged in the store.
	Left map[string]string `json:"left_out,omitempty"`

	name string
}

var pointName = regexp.MustCompile(`^` + points + `(\d{8}T\d{6}\.\d{3}Z)-[a-z0-9]+\.json$`)

// Points returns the points of a backup, the newest last.
func Points(ctx context.Context, b bucket.Bucket) (list []Point, err error) {
	names, err := pointNames(ctx, b)
	if err != nil {
		return nil, err
	}
	for _, name := range names {
		p, err := readPoint(ctx, b, name)
		if errors.Is(err, bucket.ErrNotFound) { // It was not kept.
			continue
		}
		if err != nil {
			return nil, err
		}
		list = append(list, p)
	}
	return list, nil
}

func pointNames(ctx context.Context, b bucket.Bucket) (list []string, err error) {
	err = b.List(ctx, points, func(i bucket.Info) error {
		if pointName.MatchString(i.Name) {
			list = append(list, i.Name)
		}
		return nil
	})
	if err != nil {
		return nil, fmt.Errorf("list the points of the backup: %w", err)
	}
	return list, nil
}

// timeOf is the time in the name of a point.
func timeOf(name string) time.Time {
	t, _ := time.Parse(timeFormat, pointName.FindStringSubmatch(name)[1]) // What matches can be parsed, or is as old as can be.
	return t
}

// ErrNoPoint: the backup has none, or none so old.
var ErrNoPoint = series.Errorf(series.ErrInvalid, "the backup has no such point in time")

// Find returns the last point up to a time; the zero time is now.
func Find(ctx context.Context, b bucket.Bucket, at time.Time) (Point, error) {
	names, err := pointNames(ctx, b)
	if err != nil {
		return Point{}, err
	}
	if len(names) == 0 {
		return Point{}, fmt.Errorf("there is no complete backup here: %w", ErrNoPoint)
	}
	for i := len(names) - 1; i >= 0; i-- {
		if at.IsZero() || !timeOf(names[i]).After(at) {
			return readPoint(ctx, b, names[i])
		}
	}
	return Point{}, fmt.Errorf("the oldest point is %s, later than %s: %w", timeOf(names[0]).Format(time.RFC3339), at.UTC().Format(time.RFC3339), ErrNoPoint)
}

func readPoint(ctx context.Context, b bucket.Bucket, name string) (p Point, err error) {
	o, err := b.Open(ctx, name)
	if err != nil {
		return p, err
	}
	defer o.Close() // Only read.
	if err := json.NewDecoder(io.NewSectionReader(o, 0, o.Size())).Decode(&p); err != nil {
		return p, series.Errorf(series.ErrCorrupt, "read %s: %w", name, err)
	}
	p.name = name
	return p, nil
}

// readCatalog returns what the catalog of a point says of files and logs.
func readCatalog(ctx context.Context, b bucket.Bucket, name string) (catalog.Exported, error) {
	r, err := owner.ReadCopy(ctx, b, name)
	if err != nil {
		return catalog.Exported{}, err
	}
	defer r.Close() // Only read.
	e, err := catalog.ReadExported(r)
	if err != nil {
		return e, fmt.Errorf("%s: %w", name, err)
	}
	return e, nil
}

// writeObject writes a small object.
func writeObject(ctx context.Context, b bucket.Bucket, name string, content []byte) error {
	w, err := b.Create(ctx, name)
	if err != nil {
		return err
	}
	if _, err := w.Write(content); err != nil {
		return errors.Join(err, w.Abort())
	}
	return w.Commit()
}

// escaped makes any text a part of an object's name. Parts do not begin with a dot.
func escaped(text string) string {
	var b strings.Builder
	for i := range len(text) {
		c := text[i]
		if c >= 'a' && c <= 'z' || c >= 'A' && c <= 'Z' || c >= '0' && c <= '9' || c == '-' || c == '.' && i > 0 {
			b.WriteByte(c)
		} else {
			fmt.Fprintf(&b, "_%02x", c)
		}
	}
	return b.String()
}
