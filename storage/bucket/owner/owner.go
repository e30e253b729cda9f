package owner

import (
	"context"
	"crypto/rand"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"log/slog"
	"sync"
	"time"

	"herringbone/internal/human"
	"herringbone/internal/work"
	"herringbone/storage/bucket"
	"herringbone/storage/series"
)

const (
	// Directory holds the owner's mark and the copies of the catalog.
	Directory = "_catalog/"
	// RestoreMarker exists in a bucket while a restore into it is unfinished.
	RestoreMarker = Directory + "restoring.json"

	markName   = Directory + "owner.json"
	markFormat = 1 // Marks without a format have this one.
	backupMark = "_backup/owner.json"
)

// Catalog is what is asked of the catalog whose files are in the bucket.
type Catalog interface {
	// BucketProperty returns the value of a bucket property in the catalog.
	BucketProperty(ctx context.Context, name string) (string, error)
	// UpdateBucketProperty changes a bucket property atomically.
	UpdateBucketProperty(ctx context.Context, name string, change func(old string) string) (string, error)
	// CountObjects returns how many of the names are objects of files, live or removed.
	CountObjects(ctx context.Context, names []string) (int, error)
}

// Names of bucket properties in the catalog.
const (
	// IdentityProperty holds the catalog's identity.
	IdentityProperty = "catalog"
	// RetentionPausedProperty is not empty while retention waits for an administrator after a rebuild.
	RetentionPausedProperty = "retention-paused"
	// CopiesProperty lists the latest catalog copies, separated by spaces.
	CopiesProperty = "copies"
)

// BlockedDeletionProperty returns the name of the property with the fraction of data that a garbage collection
// step declined to delete in one run. Its value is "" if the step was not blocked.
func BlockedDeletionProperty(step string) string { return "refused/" + step }

// Options are what an Owner works with.
type Options struct {
	Catalog Catalog
	Bucket  bucket.Bucket // What it reads is what is stored, no copy on the disk.
	Place   string        // Of the bucket, for people.
	Self    string        // This node, for the people who look after another one.
	// Alone says that no other process can write to the bucket: it is in a directory that
	// this one has locked.
	Alone bool
	Log   *slog.Logger // nil: slog.Default.
}

// Owner is one process' part in keeping a bucket for its catalog. Its methods may be called
// from any goroutine.
type Owner struct {
	Options

	mu      sync.Mutex // Held throughout each method.
	checked bool       // Check has found that the bucket is the catalog's.
}

// New returns an Owner. It asks nothing yet.
func New(o Options) *Owner {
	if o.Log == nil {
		o.Log = slog.Default()
	}
	return &Owner{Options: o}
}

// mark says whose a bucket is.
type mark struct {
	Format  int       `json:"format"`
	Catalog string    `json:"catalog"` // Its identity.
	Node    string    `json:"node"`    // The first one.
	Since   time.Time `json:"since"`
}

var (
	// ErrForeign: the bucket is another catalog's.
	ErrForeign = series.Errorf(series.ErrInvalid, "the bucket belongs to another catalog")
	// ErrUnknownFiles: the bucket has files, and the catalog knows none of them.
	ErrUnknownFiles = series.Errorf(series.ErrInvalid, "the bucket contains files that are not in the catalog")
)

// IsOwnershipError reports whether err means that the bucket must not be used with this catalog. After any other
// error, ownership is still unknown.
func IsOwnershipError(err error) bool {
	return errors.Is(err, ErrForeign) || errors.Is(err, ErrUnknownFiles)
}

// Check is an error unless the bucket is the catalog's. One that is nobody's is so from now
// on, if it is empty or the catalog knows files of it.
func (o *Owner) Check(ctx context.Context) error {
	o.mu.Lock()
	defer o.mu.Unlock()
	return o.check(ctx)
}

// Peek is the part of Check that changes nothing and needs no open catalog. It describes who claimed the bucket, or returns ""
// if nobody has. The error wraps ErrForeign if that was not the catalog with the given identity, unless identity is "".
func Peek(ctx context.Context, b bucket.Bucket, place, identity string) (claim string, err error) {
	o := New(Options{Bucket: b, Place: place})
	m, err := o.readMark(ctx)
	switch {
	case errors.Is(err, bucket.ErrNotFound):
		return "", nil
	case err != nil:
		return "", err
	case identity != "" && identity != m.Catalog:
		return "", o.foreign(ctx, m)
	}
	return fmt.Sprintf("claimed by %s at %s", m.Node, m.Since.UTC().Format(time.RFC3339)), nil
}

// AwaitCheck repeats Check until ownership is known or ctx ends. It returns an error only if the bucket is not the catalog's.
func (o *Owner) AwaitCheck(ctx context.Context) error {
	tries := work.Retry{What: "checking the owner of the bucket", First: time.Second, Most: time.Minute, Log: o.Log}
	for {
		err := o.Check(ctx)
		if err == nil || IsOwnershipError(err) {
			return err
		}
		if ctx.Err() != nil || work.Sleep(ctx, tries.Failed(err)) != nil {
			return nil
		}
	}
}

func (o *Owner) check(ctx context.Context) error {
	if o.checked {
		return nil
	}
	m, err := o.readMark(ctx)
	if errors.Is(err, bucket.ErrNotFound) {
		m, err = o.claim(ctx)
	}
	if IsOwnershipError(err) {
		return err
	}
	if err != nil {
		return fmt.Errorf("check the owner of the bucket: %w", err)
	}
	id, err := o.Catalog.BucketProperty(ctx, IdentityProperty)
	if err != nil {
		return err
	}
	if m.Catalog != id {
		if err := o.foreign(ctx, m); err != nil {
			return err
		}
	}
	o.checked = true
	return nil
}

// foreign is the error of a bucket with another catalog's mark. A directory without files that
// nobody else can use is taken over.
func (o *Owner) foreign(ctx context.Context, m mark) error {
	if !o.Alone {
		return series.Errorf(ErrForeign, "%s belongs to another catalog (claimed by %s at %s). Two catalogs would delete each other's files, so use a separate bucket or prefix for this node. "+
			"If the other catalog was lost and this node replaces it, run \"herringbone catalog rebuild\"", o.Place, m.Node, m.Since.UTC().Format(time.RFC3339))
	}
	switch all, known, err := o.countFiles(ctx); {
	case err != nil:
		return err
	case all == 0:
		return o.adopt(ctx, m)
	case known == 0:
		return o.unknown(all)
	}
	return series.Errorf(ErrForeign, "the files in %s belong to a newer catalog than this one. "+Remedies, o.Place)
}

// unknown is the error of a bucket with files of which the catalog knows none.
func (o *Owner) unknown(files int) error {
	return series.Errorf(ErrUnknownFiles, "%s contains %s, but the catalog lists none of them: the catalog was lost or belongs to another bucket. "+
		"To recover a lost catalog, run \"herringbone catalog rebuild\". A new store needs an empty bucket or prefix", o.Place, human.Count(files, "file"))
}

// Remedies is the advice for an outdated catalog.
const Remedies = `Stop all nodes. To continue from the newest catalog copy in the bucket, run "herringbone catalog rebuild" ` +
	`(with PostgreSQL, first set catalog.url to an empty database). To keep this catalog as it is, run "herringbone catalog claim"`

func (o *Owner) readMark(ctx context.Context) (m mark, err error) {
	object, err := o.Bucket.Open(ctx, markName)
	if err != nil {
		return m, err
	}
	defer object.Close() // Only read.
	if err := json.NewDecoder(io.NewSectionReader(object, 0, object.Size())).Decode(&m); err != nil {
		return m, series.Errorf(series.ErrCorrupt, "%s in %s is corrupt: %w", markName, o.Place, err)
	}
	if m.Format > markFormat {
		return m, series.Errorf(ErrForeign, "%s in %s has format %d, which requires a later version of Herringbone", markName, o.Place, m.Format)
	}
	return m, nil
}

// claim makes a bucket without a mark the catalog's, unless another was faster: it returns the
// mark that is there then. A store without conditional writes may have taken a second one.
func (o *Owner) claim(ctx context.Context) (mark, error) {
	all, known, err := o.countFiles(ctx)
	if err != nil {
		return mark{}, err
	}
	if all > 0 && known == 0 {
		return mark{}, o.unknown(all)
	}
	if all-known > maxUnknownObjects { // They may be another catalog's from before there were marks.
		if _, err := o.Catalog.UpdateBucketProperty(ctx, BlockedDeletionProperty("orphans"), func(string) string { return "1" }); err != nil {
			return mark{}, err
		}
	}
	id, err := o.Catalog.UpdateBucketProperty(ctx, IdentityProperty, func(old string) string {
		if old != "" {
			return old
		}
		return rand.Text()
	})
	if err != nil {
		return mark{}, err
	}
	text, err := json.Marshal(mark{Format: markFormat, Catalog: id, Node: o.Self, Since: time.Now().UTC()})
	if err != nil {
		return mark{}, err
	}
	err = o.write(ctx, markName, func(w io.Writer) error {
		_, err := w.Write(append(text, '\n'))
		return err
	})
	if err != nil && !errors.Is(err, bucket.ErrExists) {
		return mark{}, err
	}
	return o.readMark(ctx)
}

func (o *Owner) write(ctx context.Context, name string, fill func(io.Writer) error) error {
	w, err := o.Bucket.Create(ctx, name)
	if err != nil {
		return err
	}
	if err := fill(w); err != nil {
		return errors.Join(err, w.Abort())
	}
	return w.Commit()
}

const (
	lookupBatchSize = 500
	// maxUnknownObjects is how many objects interrupted work may have left behind.
	maxUnknownObjects = 10
)

// countFiles returns how many files the bucket has, and how many of them are in the catalog.
func (o *Owner) countFiles(ctx context.Context) (all, known int, err error) {
	var names []string
	ask := func() error {
		n, err := o.Catalog.CountObjects(ctx, names)
		all, known, names = all+len(names), known+n, names[:0]
		return err
	}
	err = o.Bucket.List(ctx, "", func(i bucket.Info) error {
		switch {
		case i.Name == RestoreMarker:
			return series.Errorf(ErrForeign, "the restore into %s has not finished: run \"herringbone restore\" again on the machine where it was started", o.Place)
		case i.Name == backupMark:
			return series.Errorf(ErrForeign, "%s is a backup location and cannot be used as a bucket: use \"herringbone restore\" to restore it into an empty bucket", o.Place)
		case !series.IsObjectName(i.Name):
			return nil
		}
		if names = append(names, i.Name); len(names) < lookupBatchSize {
			return nil
		}
		return ask()
	})
	if err == nil {
		err = ask()
	}
	if err != nil && !IsOwnershipError(err) {
		err = fmt.Errorf("list the files in %s: %w", o.Place, err)
	}
	return all, known, err
}
