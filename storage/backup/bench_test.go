package backup_test

import (
	"crypto/sha256"
	"fmt"
	"math/rand/v2"
	"os"
	"path/filepath"
	"syscall"
	"testing"
	"time"

	"herringbone/internal/fsys"
	"herringbone/storage/backup"
	"herringbone/storage/bucket"
	"herringbone/storage/bucket/cache"
	"herringbone/storage/bucket/objectstore"
	"herringbone/storage/bucket/owner"
	"herringbone/storage/catalog"
	"herringbone/storage/manifest"
	"herringbone/storage/series"
	"herringbone/storage/storagetest"
)

// BenchmarkRestore restores 24 files of 16 MiB to a directory, from another one and from an S3 server: how fast, and how
// much CPU time a MB takes, without that of the server. Beside it stands the plain copy of the same files, each with
// one sync: what the disk can do.
func BenchmarkRestore(b *testing.B) {
	const files, size = 24, 16 << 20
	from := filesOf(b, files, size)
	run := func(name string, restore func(to string) error) {
		b.Run(name, func(b *testing.B) {
			b.SetBytes(files * size)
			var spent time.Duration
			for b.Loop() {
				to, before := b.TempDir(), cpuTime(b)
				if err := restore(to); err != nil {
					b.Fatal(err)
				}
				spent += cpuTime(b) - before
				b.StopTimer()
				if err := os.RemoveAll(to); err != nil {
					b.Fatal(err)
				}
				b.StartTimer()
			}
			b.ReportMetric(spent.Seconds()*1000/float64(b.N*files*size/1e6), "cpu-ms/MB")
		})
	}
	restore := func(from bucket.Bucket) func(string) error {
		return func(to string) error {
			_, err := restoreInto(b.Context(), from, backup.Selection{}, target(to))
			return err
		}
	}
	run("from=directory", restore(bucket.ReadDir(fsys.OS, from)))
	run("from=S3", restore(onS3(b, from)))
	run("copy", func(to string) error { return copyAll(from, to) })
}

// onS3 returns a bucket of an S3 server with the files of a directory.
func onS3(b *testing.B, dir string) bucket.Bucket {
	b.Helper()
	server := storagetest.StartS3(b)
	if err := os.CopyFS(filepath.Join(server.Root, storagetest.S3Bucket), os.DirFS(dir)); err != nil {
		b.Fatal(err)
	}
	client, err := objectstore.NewS3(server.Options(), objectstore.Default().Requests)
	if err != nil {
		b.Fatal(err)
	}
	store, err := objectstore.New(client, objectstore.Default(), nil)
	if err != nil {
		b.Fatal(err)
	}
	remote, err := cache.Open(store, b.TempDir(), 1, nil)
	if err != nil {
		b.Fatal(err)
	}
	return remote.Direct()
}

// filesOf makes a backup of random files, and returns its directory.
func filesOf(b *testing.B, files, size int) string {
	b.Helper()
	stored, err := bucket.Dir(fsys.OS, b.TempDir())
	if err != nil {
		b.Fatal(err)
	}
	c, err := catalog.OpenSQLite(b.Context(), filepath.Join(b.TempDir(), "catalog.db"), catalog.DefaultOptions(), nil)
	if err != nil {
		b.Fatal(err)
	}
	defer c.Close()
	content, random := make([]byte, size), rand.NewChaCha8([32]byte{1})
	e := manifest.Edit{Token: "files"}
	for i := range files {
		_, _ = random.Read(content) // It never fails.
		f := manifest.File{
			ID: fmt.Sprint(i), Tenant: series.DefaultTenant, Kind: manifest.Samples, Day: 20000, Days: 1, Size: int64(size), SHA256: sha256.Sum256(content),
			Rows: 1, Series: 1, MinT: 20000 * series.DayMillis, MaxT: 20000 * series.DayMillis, Writer: "n", Created: 1,
		}
		f.Name = series.ObjectName(f.Tenant, f.Kind, f.Day, f.Days, "", 0, f.ID)
		storagetest.Put(b, stored, f.Name, string(content))
		e.Add = append(e.Add, f)
	}
	if _, err := c.Commit(b.Context(), e); err != nil {
		b.Fatal(err)
	}
	if err := owner.New(owner.Options{Catalog: c, Bucket: stored}).Check(b.Context()); err != nil {
		b.Fatal(err)
	}
	dir := b.TempDir()
	to, err := bucket.Dir(fsys.OS, dir)
	if err != nil {
		b.Fatal(err)
	}
	if _, err := (&backup.Backup{From: backup.Source{Files: stored, Export: c.Export}, To: to}).Run(b.Context()); err != nil {
		b.Fatal(err)
	}
	return dir
}

// copyAll copies all files of a directory, one after the other.
func copyAll(from, to string) error {
	if err := os.CopyFS(to, os.DirFS(from)); err != nil {
		return err
	}
	return filepath.WalkDir(to, func(path string, d os.DirEntry, err error) error {
		if err != nil {
			return err
		}
		f, err := os.Open(path)
		if err != nil {
			return err
		}
		defer f.Close()
		return f.Sync()
	})
}

func cpuTime(b *testing.B) time.Duration {
	b.Helper()
	var used syscall.Rusage
	if err := syscall.Getrusage(syscall.RUSAGE_SELF, &used); err != nil {
		b.Fatal(err)
	}
	return time.Duration(used.Utime.Nano() + used.Stime.Nano())
}
