package oldwal

import (
	"errors"
	"fmt"
	"io"
	"io/fs"
	"log/slog"
	"maps"
	"os"
	"path/filepath"
	"slices"
	"strings"

	"herringbone/internal/fsys"
	"herringbone/storage/series"
	"herringbone/storage/wal"
)

// A kept segment may have the only copy of something that the node cannot safely write. The node neither reads nor removes
// it. An administrator either removes it, or approves it by renaming it. An approved segment is recovered like any other,
// except that an incomplete list of deletes no longer withholds its samples.
const (
	keptSuffix     = ".kept"
	approvedSuffix = ".restore"
)

// tenantsSuffix names the file that lists the tenants for whose sake a segment is kept, one per line.
// Only those are recovered. The samples of the others have been stored, so their gaps are the work of later deletes or of retention.
const tenantsSuffix = ".tenants"

// unrestored counts what a segment has, the store lacks, and the node does not write.
type unrestored struct {
	conflicts   int // Samples for which the store has another value.
	exemplars   int
	withheld    int // Samples that a delete may cover which the catalog no longer lists.
	unordered   int // Samples that a listed delete covers, but that may have been written after it.
	downsampled int // Samples inside an aggregate that has replaced raw samples, and may or may not include them.
}

func (u *unrestored) add(o unrestored) {
	u.conflicts += o.conflicts
	u.exemplars += o.exemplars
	u.withheld += o.withheld
	u.unordered += o.unordered
	u.downsampled += o.downsampled
}

// warn tells the administrator why a file was kept. The runbook explains the attributes.
func (u unrestored) warn(log *slog.Logger, file string, tenants []series.Tenant) {
	log.Warn("an old WAL segment has samples or exemplars that were not restored; the segment was kept",
		"conflicting_samples", u.conflicts, "exemplars", u.exemplars, "samples_older_than_the_delete_history", u.withheld, "saved_to", file,
		"samples_that_may_be_deleted", u.unordered, "samples_in_downsampled_intervals", u.downsampled, "tenants", tenants)
}

func (s segment) tenantsPath() string {
	return filepath.Join(filepath.Dir(s.path), wal.Name(s.number)+tenantsSuffix)
}

// saveTenants must precede the creation of the kept file, which would otherwise be approved for all tenants.
func saveTenants(path string, tenants []series.Tenant) error {
	var list []byte
	for _, t := range tenants {
		list = fmt.Appendln(list, t)
	}
	return fsys.Replace(path, list)
}

// withheldTenants returns the only tenants to recover from a segment, or nil for all.
func (s segment) withheldTenants() (tenants []series.Tenant, err error) {
	text, err := os.ReadFile(s.tenantsPath())
	if errors.Is(err, fs.ErrNotExist) {
		return nil, nil
	}
	for name := range strings.FieldsSeq(string(text)) {
		tenants = append(tenants, series.Tenant(name))
	}
	return tenants, err
}

// keep renames a segment to *.kept, and returns its new path.
func (s segment) keep(files fsys.FS) (string, error) {
	dir := filepath.Dir(s.path)
	kept := filepath.Join(dir, wal.Name(s.number)+keptSuffix)
	if err := files.Rename(s.path, kept); err != nil {
		return "", fmt.Errorf("keep a segment of an old WAL: %w", err)
	}
	return kept, files.SyncDir(dir)
}

// Withhold keeps a segment of a node's current WAL, whose flush is about to leave out some samples. It may be repeated.
//
// It must precede the commit of that flush, after which the segment is removed even if the node crashes. It makes a copy,
// because until that commit the WAL still needs the segment for the samples of other tenants.
func Withhold(files fsys.FS, log *slog.Logger, dataDir, walDir string, number uint64, samples map[series.Tenant]int) error {
	dir := filepath.Join(dataDir, UnflushedDir, withheldDir)
	name := filepath.Join(dir, wal.Name(number))
	if err := fsys.MkdirAll(files, dir); err != nil {
		return err
	}
	tenants := slices.Sorted(maps.Keys(samples))
	var left unrestored
	for _, n := range samples {
		left.withheld += n
	}
	if err := saveTenants(name+tenantsSuffix, tenants); err != nil {
		return err
	}
	for _, suffix := range []string{keptSuffix, approvedSuffix} {
		if _, err := files.Stat(name + suffix); err == nil { // An earlier attempt to flush has made the copy.
			return files.SyncDir(dir)
		}
	}
	if err := copyFile(files, filepath.Join(walDir, wal.Name(number)), name+keptSuffix); err != nil {
		return err
	}
	left.warn(log, name+keptSuffix, tenants)
	return files.SyncDir(dir)
}

// copyFile gives the copy its name only once it is complete and synced.
func copyFile(files fsys.FS, from, to string) error {
	source, err := files.Open(from)
	if err != nil {
		return err
	}
	defer source.Close()
	size, err := source.Size()
	if err != nil {
		return err
	}
	temporary := to + ".tmp"
	if err := files.Remove(temporary); err != nil && !errors.Is(err, fs.ErrNotExist) { // A crash may have left it.
		return err
	}
	target, err := files.Create(temporary)
	if err != nil {
		return err
	}
	_, err = io.Copy(target, io.NewSectionReader(source, 0, size))
	if err := errors.Join(err, target.Datasync(), target.Close()); err != nil {
		return errors.Join(err, files.Remove(temporary))
	}
	return files.Rename(temporary, to)
}
