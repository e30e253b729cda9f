package compacttest

import (
	"crypto/sha256"
	"math/rand/v2"
	"os"
	"slices"
	"time"

	"github.com/oklog/ulid/v2"

	"herringbone/storage/bucket"
	"herringbone/storage/manifest"
	"herringbone/storage/series"
)

// This file supports tests that need only the catalog's record of a file and its checksum. Such opaque files hold random bytes.

// ObjectName returns a valid name for a data file.
func ObjectName(id string) string {
	return series.ObjectName("default", "samples", 20779, 1, "", 0, id)
}

// WriteOpaque writes an object of 100 bytes for the day of now, and describes it. It is not in the catalog. change may be nil.
func (r *Rig) WriteOpaque(now time.Time, change func(*manifest.File)) manifest.File {
	r.T.Helper()
	id := ulid.Make().String()
	f := manifest.File{
		ID: id, Tenant: "default", Kind: manifest.Samples, Day: series.Day(now.UnixMilli()), Days: 1,
		Name: ObjectName(id), Size: 100, Tail: 10, Rows: 10, Series: 1, MinName: "a", MaxName: "z", Writer: "n", Created: now.UnixMilli(),
	}
	f.MinT, f.MaxT = f.Day*series.DayMillis, f.Day*series.DayMillis+1000
	if change != nil {
		change(&f)
	}
	body := make([]byte, f.Size)
	random := rand.NewChaCha8(sha256.Sum256([]byte(f.ID)))
	_, _ = random.Read(body)
	f.SHA256 = sha256.Sum256(body)
	r.Put(f.Name, body)
	return f
}

// AddOpaque writes one opaque file for each change, and commits them together.
func (r *Rig) AddOpaque(now time.Time, changes ...func(*manifest.File)) []manifest.File {
	r.T.Helper()
	e := manifest.Edit{Token: ulid.Make().String()}
	for _, change := range changes {
		e.Add = append(e.Add, r.WriteOpaque(now, change))
	}
	r.Edit(e)
	return e.Add
}

// SetAge puts a file's rows between two ages, in days.
func SetAge(f *manifest.File, now time.Time, older, newer int) {
	f.Day, f.Days = series.Day(now.UnixMilli())-int64(older), older-newer+1
	f.MinT, f.MaxT = f.Day*series.DayMillis, (f.Day+int64(f.Days))*series.DayMillis-1
}

// Remove removes files from the catalog, and leaves their objects.
func (r *Rig) Remove(files ...manifest.File) {
	r.T.Helper()
	var e manifest.Edit
	for _, f := range files {
		e.Remove = append(e.Remove, f.ID)
	}
	r.Edit(e)
}

// LiveIDs returns the sorted IDs of the live files.
func (r *Rig) LiveIDs() []string {
	var ids []string
	for f := range r.Catalog.Snapshot().All() {
		ids = append(ids, f.ID)
	}
	slices.Sort(ids)
	return ids
}

// QuarantinedIDs returns the IDs of the quarantined files.
func (r *Rig) QuarantinedIDs() []string {
	r.T.Helper()
	list, err := r.Catalog.Quarantined(r.T.Context())
	if err != nil {
		r.T.Fatal(err)
	}
	var ids []string
	for _, q := range list {
		ids = append(ids, q.ID)
	}
	return ids
}

// ObjectPath returns where an object is on disk. The rig's bucket must be a directory.
func (r *Rig) ObjectPath(name string) string {
	r.T.Helper()
	p, err := r.Bucket.(*bucket.Directory).Path(name)
	if err != nil {
		r.T.Fatal(err)
	}
	return p
}

// Has reports whether an object exists.
func (r *Rig) Has(name string) bool {
	_, err := os.Stat(r.ObjectPath(name))
	return err == nil
}

// Flip changes one byte of an object.
func (r *Rig) Flip(name string, at int) {
	r.T.Helper()
	b, err := os.ReadFile(r.ObjectPath(name))
	if err == nil {
		b[at] ^= 1
		err = os.WriteFile(r.ObjectPath(name), b, 0o600)
	}
	if err != nil {
		r.T.Fatal(err)
	}
}
