package main

import (
	"errors"
	"net/http"
	"net/url"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/google/go-cmp/cmp"

	"herringbone/internal/seed"
	"herringbone/internal/tier"
)

// lostCatalog is the data directory of a node whose catalog is lost, with the answers it gave.
type lostCatalog struct {
	t    *testing.T
	dir  string
	at   time.Time
	want map[string]string
}

// allPushed tells of every sample.
const allPushed = `sum by (i) (sum_over_time(pushed[1d]) + 1000 * count_over_time(pushed[1d]))`

// loseCatalog writes files of several levels, deletes samples, leaves some in the log alone, and
// removes the catalog.
func loseCatalog(t *testing.T, deletes bool) *lostCatalog {
	t.Helper()
	noonYesterday := seed.Start(t).Truncate(24 * time.Hour).Add(-12 * time.Hour) // All samples are in one day.
	l := &lostCatalog{t: t, dir: t.TempDir(), at: noonYesterday}
	p := startNode(t, l.dir, "--self-monitoring=false", "--web.enable-admin-api")
	post := func(path string) {
		t.Helper()
		res, err := http.Post(p.url+path, "", nil)
		if err != nil {
			t.Fatal(err)
		}
		if code, body := readAnswer(t, res); code != http.StatusNoContent {
			t.Fatalf("%s: %d %s", path, code, body)
		}
	}
	for i := range 6 {
		push(t, p.url, 20, l.at.Add(time.Duration(i-20)*time.Minute))
		post("/-/flush")
	}
	post("/-/compact")
	push(t, p.url, 20, l.at.Add(-10*time.Minute))
	post("/-/flush")
	if deletes {
		post("/api/v1/admin/tsdb/delete_series?match[]=" + url.QueryEscape(`pushed{i="3"}`))
	}
	push(t, p.url, 20, l.at.Add(-9*time.Minute))
	post("/-/flush")
	push(t, p.url, 20, l.at.Add(-8*time.Minute))
	l.want = query(t, p.url, allPushed, l.at)
	if len(l.want) != 20 {
		t.Fatalf("answers before: %v", l.want)
	}
	p.kill(t)
	for _, end := range []string{"", "-wal", "-shm"} {
		if err := os.Remove(filepath.Join(l.dir, "catalog.db"+end)); err != nil {
			t.Fatal(err)
		}
	}
	return l
}

// rebuild is refused a start, makes the catalog again and compares the answers.
func (l *lostCatalog) rebuild(says string) {
	l.t.Helper()
	for range 2 { // The first makes an empty catalog.
		if out, code := runAdapter("--data.dir="+l.dir, "--web.listen-address=127.0.0.1:0"); code != 1 || !strings.Contains(out, "catalog rebuild") {
			l.t.Fatalf("started without its catalog: exit code %d, output %s", code, out)
		}
	}
	for _, says := range []string{says, "nothing was done"} {
		if out, code := runAdapter("catalog", "rebuild", "--data.dir="+l.dir); code != 0 || !strings.Contains(out, says) {
			l.t.Fatalf("rebuild: exit code %d, want %q in %s", code, says, out)
		}
	}
	l.check()
}

func (l *lostCatalog) check() {
	l.t.Helper()
	p := startNode(l.t, l.dir, "--self-monitoring=false")
	if diff := cmp.Diff(l.want, query(l.t, p.url, allPushed, l.at)); diff != "" {
		l.t.Errorf("answers (-before +after):\n%s", diff)
	}
	p.stop(l.t)
	if out, code := runAdapter("fsck", "--data.dir="+l.dir); code != 0 {
		l.t.Errorf("fsck: exit code %d, output %s", code, out)
	}
}

func TestLostCatalog(t *testing.T) { loseCatalog(t, true).check() }

func TestCorruptLogIsSalvaged(t *testing.T) {
	l := loseCatalog(t, true)                                                   // The delete precedes the corrupt entry.
	entries, _ := filepath.Glob(filepath.Join(l.dir, "objects/_catalog/log/*")) // The pattern is valid.
	entry := filepath.Base(entries[len(entries)-1])
	writeFile(t, entries[len(entries)-1], "corrupt")
	if out, code := runAdapter("catalog", "rebuild", "--data.dir="+l.dir); code != 1 || !strings.Contains(out, entry) {
		t.Fatalf("rebuild: exit code %d, output %s", code, out)
	}
	if out, code := runAdapter("catalog", "rebuild", "--salvage", "--data.dir="+l.dir); code != 0 {
		t.Fatalf("salvage: exit code %d, output %s", code, out)
	}
	l.check()
}

// TestLostCatalogWithoutCopy: as a released version leaves it.
func TestLostCatalogWithoutCopy(t *testing.T) {
	tier.In(t, tier.Normal)
	l := loseCatalog(t, false)
	if err := os.RemoveAll(filepath.Join(l.dir, "objects/_catalog")); err != nil {
		t.Fatal(err)
	}
	l.rebuild("from the data files alone")
}

func TestRebuildDoesNotTurnTenantsOff(t *testing.T) {
	dir, file := t.TempDir(), filepath.Join(t.TempDir(), "herringbone.yml")
	if err := os.WriteFile(file, []byte("tenants: {mode: header, require_header: false}\n"), 0o600); err != nil {
		t.Fatal(err)
	}
	p := startNode(t, dir, "--self-monitoring=false", "--web.enable-admin-api", "--config.file="+file)
	for _, path := range []string{"/write", "/-/flush"} {
		req, err := http.NewRequest(http.MethodPost, p.url+path, strings.NewReader("m value=1\n"))
		if err != nil {
			t.Fatal(err)
		}
		if path == "/write" {
			req.Header.Set("X-Scope-OrgID", "a")
		}
		res, err := http.DefaultClient.Do(req)
		if err != nil {
			t.Fatal(err)
		}
		if code, body := readAnswer(t, res); code != http.StatusNoContent {
			t.Fatalf("%s: %d %s", path, code, body)
		}
	}
	p.stop(t)
	for _, name := range []string{"catalog.db", "catalog.db-wal", "catalog.db-shm", "objects/_catalog"} {
		if err := os.RemoveAll(filepath.Join(dir, name)); err != nil {
			t.Fatal(err)
		}
	}
	if out, code := runAdapter("catalog", "rebuild", "--data.dir="+dir); code != 0 || !strings.Contains(out, "has been set to token") {
		t.Fatalf("rebuild: exit code %d, output %s", code, out)
	}
	if out, _ := runAdapter("tenant", "mode", "--data.dir="+dir); strings.TrimSpace(out) != "token" {
		t.Errorf("mode: %s", out)
	}
}

// TestRestoredBucket: a bucket that has gone back is used only after the administrator has chosen one of the two states.
func TestRestoredBucket(t *testing.T) {
	dir, backup, at := t.TempDir(), t.TempDir(), time.Now()
	objects := filepath.Join(dir, "objects")
	write := func(series int) {
		t.Helper()
		p := startNode(t, dir, "--self-monitoring=false")
		push(t, p.url, series, at)
		p.stop(t)
	}
	write(10)
	if err := os.CopyFS(backup, os.DirFS(objects)); err != nil {
		t.Fatal(err)
	}
	write(20)
	if err := errors.Join(os.RemoveAll(objects), os.CopyFS(objects, os.DirFS(backup))); err != nil {
		t.Fatal(err)
	}
	for _, tt := range []struct {
		command, says string
		code          int
	}{
		{"--web.listen-address=127.0.0.1:0", "restored to an earlier state", 1},
		{"catalog claim", "restored to an earlier state", 1},
		{"catalog claim --abandon-commits", "no commits were abandoned", 1},
		{"catalog rebuild", "Warning: the bucket was restored", 0},
	} {
		if out, code := runAdapter(append(strings.Fields(tt.command), "--data.dir="+dir)...); code != tt.code || !strings.Contains(out, tt.says) {
			t.Fatalf("%s: exit code %d, output %s", tt.command, code, out)
		}
	}
	p := startNode(t, dir, "--self-monitoring=false")
	wantPushed(t, p.url, 10, at)
	p.stop(t)
}

// TestIncompleteRestoredBucket: if a restored bucket lacks a file of its own log, the advice keeps the other files.
func TestIncompleteRestoredBucket(t *testing.T) {
	tier.In(t, tier.Normal)
	t.Run("the catalog is ahead", func(t *testing.T) { incompleteRestoredBucket(t, false) })
	t.Run("the disk is lost", func(t *testing.T) { incompleteRestoredBucket(t, true) })
}

func incompleteRestoredBucket(t *testing.T, diskLost bool) {
	dir, backup, at := t.TempDir(), t.TempDir(), time.Now()
	objects := filepath.Join(dir, "objects")
	write := func(series int) (files []string) {
		t.Helper()
		p := startNode(t, dir, "--self-monitoring=false")
		push(t, p.url, series, at)
		p.stop(t)
		err := filepath.WalkDir(objects, func(path string, _ os.DirEntry, err error) error {
			if strings.HasSuffix(path, ".parquet") {
				files = append(files, path)
			}
			return err
		})
		if err != nil {
			t.Fatal(err)
		}
		return files
	}
	first := write(10)
	for _, file := range write(20) {
		if slices.Contains(first, file) {
			continue
		}
		if err := os.Remove(file); err != nil {
			t.Fatal(err)
		}
	}
	if err := os.CopyFS(backup, os.DirFS(objects)); err != nil {
		t.Fatal(err)
	}
	if diskLost {
		dir = t.TempDir()
		objects = filepath.Join(dir, "objects")
	} else {
		write(30)
	}
	if err := errors.Join(os.RemoveAll(objects), os.CopyFS(objects, os.DirFS(backup))); err != nil {
		t.Fatal(err)
	}
	out, code := runAdapter("catalog", "rebuild", "--data.dir="+dir)
	if code != 1 || !strings.Contains(out, "catalog rebuild --salvage --allow-missing-files") || strings.Contains(out, "claim") {
		t.Fatalf("rebuild: exit code %d, output %s", code, out)
	}
	if out, code := runAdapter("catalog", "rebuild", "--salvage", "--allow-missing-files", "--data.dir="+dir); code != 0 {
		t.Fatalf("salvage: exit code %d, output %s", code, out)
	}
	p := startNode(t, dir, "--self-monitoring=false")
	wantPushed(t, p.url, 10, at)
	p.stop(t)
}

// TestMirrorHasFilesAfterItsLog: the mirror copied the log before the last flush, and the disk is lost.
func TestMirrorHasFilesAfterItsLog(t *testing.T) {
	tier.In(t, tier.Normal)
	t.Run("before a node starts", func(t *testing.T) { mirrorHasFilesAfterItsLog(t, false, false) })
	t.Run("after a node has flushed", func(t *testing.T) { mirrorHasFilesAfterItsLog(t, true, false) })
	t.Run("and has lost its catalog again", func(t *testing.T) { mirrorHasFilesAfterItsLog(t, true, true) })
}

func mirrorHasFilesAfterItsLog(t *testing.T, nodeRuns, losesCatalog bool) {
	source, dir, oldLog, at := t.TempDir(), t.TempDir(), t.TempDir(), time.Now()
	must := func(err error) {
		t.Helper()
		if err != nil {
			t.Fatal(err)
		}
	}
	write := func(series int) {
		t.Helper()
		p := startNode(t, source, "--self-monitoring=false")
		push(t, p.url, series, at)
		p.stop(t)
	}
	write(10)
	must(os.CopyFS(oldLog, os.DirFS(filepath.Join(source, "objects/_catalog"))))
	write(20)
	must(os.CopyFS(filepath.Join(dir, "objects"), os.DirFS(filepath.Join(source, "objects"))))
	must(os.RemoveAll(filepath.Join(dir, "objects/_catalog")))
	must(os.CopyFS(filepath.Join(dir, "objects/_catalog"), os.DirFS(oldLog)))
	if nodeRuns {
		p := startNode(t, dir, "--self-monitoring=false")
		push(t, p.url, 5, at)
		p.stop(t)
	}
	if losesCatalog {
		must(os.Remove(filepath.Join(dir, "catalog.db")))
	}

	for _, c := range []struct{ flags, says string }{{"", "--salvage --allow-missing-files"}, {"--salvage --allow-missing-files", "snapshot taken at"}} {
		out, code := runAdapter(slices.Concat([]string{"catalog", "rebuild", "--data.dir=" + dir}, strings.Fields(c.flags))...)
		if code != 0 || !strings.Contains(out, c.says) || !strings.Contains(out, "are not deleted until") {
			t.Fatalf("rebuild %s: exit code %d, output %s", c.flags, code, out)
		}
		wantOutput(t, 0, "has been resumed", "catalog", "resume-collection", "--data.dir="+dir)
		wantOutput(t, 0, "is not paused", "catalog", "resume-collection", "--data.dir="+dir)
	}
	p := startNode(t, dir, "--self-monitoring=false")
	wantPushed(t, p.url, 20, at)
	p.stop(t)
}

// TestSalvageOfACatalogThatIsAheadOfTheBucket: the disk survived, and the restored bucket lacks the last flush and its commit.
func TestSalvageOfACatalogThatIsAheadOfTheBucket(t *testing.T) {
	tier.In(t, tier.Normal)
	dir, mirror, at := t.TempDir(), t.TempDir(), time.Now()
	objects := filepath.Join(dir, "objects")
	for _, series := range []int{10, 20} {
		p := startNode(t, dir, "--self-monitoring=false")
		push(t, p.url, series, at)
		p.stop(t)
		if series > 10 {
			continue
		}
		if err := os.CopyFS(mirror, os.DirFS(objects)); err != nil {
			t.Fatal(err)
		}
	}
	if err := errors.Join(os.RemoveAll(objects), os.CopyFS(objects, os.DirFS(mirror))); err != nil {
		t.Fatal(err)
	}
	out, code := runAdapter("catalog", "rebuild", "--salvage", "--allow-missing-files", "--data.dir="+dir)
	if code != 0 || !strings.Contains(out, "since the mirror copied") {
		t.Fatalf("exit code %d, output %s", code, out)
	}
	p := startNode(t, dir, "--self-monitoring=false")
	wantPushed(t, p.url, 10, at)
	p.stop(t)
}

// TestSalvageKeepsTheDeletesOfTheLog: the database is lost, the bucket lacks a file, and a delete follows the last checkpoint.
func TestSalvageKeepsTheDeletesOfTheLog(t *testing.T) {
	tier.In(t, tier.Normal)
	l := loseCatalog(t, true)
	outputs, _ := filepath.Glob(filepath.Join(l.dir, "objects/default/samples/*/*/L[1-9]-*")) // The pattern is valid.
	if len(outputs) == 0 {
		t.Fatal("no compacted file")
	}
	for _, name := range outputs {
		if err := os.Remove(name); err != nil {
			t.Fatal(err)
		}
	}
	const advice = "catalog rebuild --salvage --allow-missing-files"
	if out, _ := runAdapter("catalog", "rebuild", "--data.dir="+l.dir); !strings.Contains(out, advice) {
		t.Fatalf("rebuild: %s", out)
	}
	if out, code := runAdapter(append(strings.Fields(advice), "--data.dir="+l.dir)...); code != 0 || !strings.Contains(out, "changes in the catalog log") {
		t.Fatalf("salvage: exit code %d, output %s", code, out)
	}
	l.check()
}

// TestMirrorLacksACompactedFile: the catalog is intact, and the bucket has the inputs of a compaction but not its output.
// The output lacked a deleted series, which stays deleted.
func TestMirrorLacksACompactedFile(t *testing.T) {
	tier.In(t, tier.Normal)
	l := loseCatalog(t, true)
	p := startNode(t, l.dir, "--self-monitoring=false", "--web.enable-admin-api")
	res, err := http.Post(p.url+"/api/v1/admin/tsdb/clean_tombstones", "", nil)
	if err != nil {
		t.Fatal(err)
	}
	if code, body := readAnswer(t, res); code != http.StatusNoContent {
		t.Fatalf("clean_tombstones: %d %s", code, body)
	}
	p.stop(t)
	outputs, _ := filepath.Glob(filepath.Join(l.dir, "objects/default/samples/*/*/L[1-9]-*")) // The pattern is valid.
	for _, name := range outputs {
		if err := os.Remove(name); err != nil {
			t.Fatal(err)
		}
	}
	const advice = "catalog rebuild --salvage --allow-missing-files"
	if out, _ := runAdapter("catalog", "rebuild", "--data.dir="+l.dir); !strings.Contains(out, advice) {
		t.Fatalf("rebuild: %s", out)
	}
	for _, want := range []string{"removed: default/samples/", "nothing was done"} {
		if out, code := runAdapter(append(strings.Fields(advice), "--data.dir="+l.dir)...); code != 0 || !strings.Contains(out, want) {
			t.Fatalf("salvage: exit code %d, want %q in %s", code, want, out)
		}
	}
	l.check()
}

// TestRestoredCatalog: a catalog from a backup can catch up with the log,
// or be kept as it is; then the files are those of the backup.
func TestRestoredCatalog(t *testing.T) {
	tier.In(t, tier.Normal)
	dir, at := t.TempDir(), time.Now()
	catalog := filepath.Join(dir, "catalog.db")
	write := func(series int) {
		t.Helper()
		p := startNode(t, dir, "--self-monitoring=false")
		push(t, p.url, series, at)
		p.stop(t)
	}
	write(10)
	backup, err := os.ReadFile(catalog)
	if err != nil {
		t.Fatal(err)
	}
	write(20)
	for _, tt := range []struct {
		command, says string
		series        int
	}{{"rebuild", "from the log", 20}, {"claim", "from the log", 20}, {"claim --abandon-commits", "had later commits", 10}} {
		writeFile(t, catalog, string(backup))
		if out, code := runAdapter("tenant", "mode", "token", "--data.dir="+dir); code != 1 || !strings.Contains(out, "behind the log") {
			t.Fatalf("changed an older catalog: exit code %d, output %s", code, out)
		}
		if out, code := runAdapter(append(strings.Fields("catalog "+tt.command), "--data.dir="+dir)...); code != 0 || !strings.Contains(out, tt.says) {
			t.Fatalf("%s: exit code %d, output %s", tt.command, code, out)
		}
		p := startNode(t, dir, "--self-monitoring=false")
		wantPushed(t, p.url, tt.series, at)
		p.stop(t)
	}
}
