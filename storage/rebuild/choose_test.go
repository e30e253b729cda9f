package rebuild

import (
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"herringbone/storage/bucket/owner"
	"herringbone/storage/catalog"
)

// TestSnapshotAfterLostCommit: the database loses a flush, and then compacts the file that the flush overwrote.
func TestSnapshotAfterLostCommit(t *testing.T) {
	for _, name := range []string{"earlier snapshot", "no earlier snapshot", "input collected", "own flush", "delayed commit", "unknown loss"} {
		t.Run(name, func(t *testing.T) {
			must := func(err error) {
				t.Helper()
				if err != nil {
					t.Fatal(err)
				}
			}
			ctx, r := t.Context(), newRig(t)
			r.shared = true
			old := r.samples("k=1", 0, -300, 0, 5, "a")
			_, _, files := r.run()

			now, o := start.Add(-290*time.Minute), catalog.DefaultOptions()
			o.Now = func() time.Time { return now }
			c, err := catalog.OpenSQLite(ctx, filepath.Join(t.TempDir(), "catalog.db"), o, nil)
			must(err)
			defer c.Close()
			_, err = c.Commit(ctx, catalog.Edit{Token: "flush/old", Add: files})
			must(err)
			own := owner.New(owner.Options{Catalog: c, Bucket: r.bucket, Alone: true})
			must(own.Adopt(ctx))
			if name != "no earlier snapshot" {
				must(own.Save(ctx))
			}

			written := -200
			if name == "delayed commit" {
				written = -400
			}
			lost := r.samples("k=1", 0, written, 0, 5, "a")
			p, err := c.Position(ctx)
			must(err)
			p.Version++
			commit := catalog.OwnCommit{Token: "flush/lost", At: start.Add(-199 * time.Minute).UnixMilli(), Store: p.Store, Epoch: p.Epoch}
			switch name {
			case "own flush":
				must(writePosition(r.dir, positionFile{Position: p, Commits: catalog.OwnCommits{Flush: commit}}))
			case "unknown loss":
			default:
				g, err := OpenGuard(r.dir)
				must(err)
				must(g.RecordLoss(commit))
			}

			now = start
			merged := files[0]
			merged.ID, merged.Level, merged.Name, merged.Created = id(0), 1, r.samples("k=1", 1, 0, 1, 5, "a"), now.UnixMilli()
			_, err = c.Commit(ctx, catalog.Edit{Token: "compact/1", Add: []catalog.File{merged}, Remove: []string{files[0].ID}})
			must(err)
			_, err = c.AddOrphanCandidates(ctx, []string{lost})
			must(err)
			must(own.Save(ctx))
			if name == "input collected" {
				must(r.bucket.Delete(ctx, old))
			}

			report, _, files := r.run()
			want, unordered, unlisted := []string{old, lost}, []string(nil), []string(nil)
			switch name {
			case "no earlier snapshot", "input collected":
				want, unordered = []string{merged.Name, lost}, []string{lost}
			case "delayed commit":
				want = []string{lost, old}
			case "unknown loss":
				want, unlisted = []string{merged.Name}, []string{lost}
			}
			if name == "delayed commit" { // Both files have the lowest sequence number.
				slices.SortFunc(files, func(a, b catalog.File) int { return strings.Compare(a.ID, b.ID) })
			}
			if !slices.Equal(names(files), want) {
				t.Errorf("files: %q, want %q", names(files), want)
			}
			if !slices.Equal(report.Unordered, unordered) || !slices.Equal(report.Unlisted, unlisted) || report.Incomplete() != (unordered != nil) || !report.Kept {
				t.Errorf("report: %+v", report)
			}
			if unlisted == nil && report.Complete.UnixMilli() >= commit.At {
				t.Errorf("reported as complete until %v, after the lost commit", report.Complete)
			}
		})
	}
}
