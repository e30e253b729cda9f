package e2e

import (
	"encoding/json"
	"errors"
	"fmt"
	"maps"
	"net/http"
	"os"
	"os/exec"
	"path"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"
	"time"

	"herringbone/internal/fsys"
	"herringbone/internal/seed"
	"herringbone/internal/tier"
	"herringbone/storage/backup"
	"herringbone/storage/bucket"
	"herringbone/storage/storagetest"
)

// TestMetamorphicRecovery is TestMetamorphic with continuous and on-demand backups, expiry, restores to
// any restore point, lost catalogs and tenant changes. All of it uses one backup location.
func TestMetamorphicRecovery(t *testing.T) {
	tier.In(t, tier.Normal, tier.Model)
	t.Parallel()
	runRecoveries(t, tier.Size[uint64](1, 1, 20), nil, nil)
}

// TestMetamorphicRecoveryShared also migrates and restores between SQLite with local files and PostgreSQL with S3.
func TestMetamorphicRecoveryShared(t *testing.T) {
	tier.In(t, tier.Model)
	t.Parallel()
	runRecoveries(t, tier.Size[uint64](1, 2, 10), storagetest.StartS3(t), storagetest.SharedPostgres(t))
}

// newEmbeddedRecovery returns a store with the embedded catalog that can migrate.
func newEmbeddedRecovery(t *testing.T) *recovery {
	r := &recovery{location: t.TempDir(), objects: storagetest.StartS3(t), databases: storagetest.SharedPostgres(t), seed: seed.For(t), tenants: map[string]string{}}
	t.Cleanup(func() { r.dropDatabases(t) })
	r.history = newHistory(t, r.seed, r.settings())
	return r
}

// After a restore into PostgreSQL and a rebuild without it, the WAL gets the name of the one that was backed up. What
// the backup says about that one must not make the new segments count as flushed.
func TestRebuildAfterRestore(t *testing.T) {
	tier.In(t, tier.Normal)
	t.Parallel()
	r := newEmbeddedRecovery(t)
	r.send()
	r.migrate() // There and back, so that no record of a flush tells the segments of the two WALs apart.
	r.migrate()
	r.continuousPoint()
	r.restoreInto(r.points[0], true)
	r.send()
	r.process.kill()
	r.catalog = ""
	r.writeConfig()
	r.command("catalog", "rebuild")
	r.resume()
	r.check()
}

// The same in the other direction, in a directory that has kept the ID by which PostgreSQL knew its WAL.
func TestRebuildAfterRestoreWithOldNodeID(t *testing.T) {
	tier.In(t, tier.Normal)
	t.Parallel()
	r := newEmbeddedRecovery(t)
	r.send()
	for range 3 {
		r.migrate()
	}
	r.continuousPoint()
	r.process.kill()
	idFile := filepath.Join(r.dir, "node-id")
	id, err := os.ReadFile(idFile)
	r.removeData("")
	if err := errors.Join(err, os.WriteFile(idFile, id, 0o600)); err != nil {
		t.Fatal(err)
	}
	r.place(true)
	shared := r.catalog
	r.catalog = ""
	r.writeConfig()
	r.command("restore")
	r.resume()
	r.send()
	r.process.kill()
	r.removeData("catalog.db")
	r.catalog = shared
	r.writeConfig()
	r.command("catalog", "rebuild")
	r.resume()
	r.check()
}

// After a migration to PostgreSQL and a restore without it, the WAL has its first name again, and repeats its segment numbers.
func TestRestoreAfterMigration(t *testing.T) {
	tier.In(t, tier.Normal)
	t.Parallel()
	r := newEmbeddedRecovery(t)
	flushSome := func() {
		for range 3 {
			r.send()
			r.flush()
			r.check()
		}
	}
	flushSome()
	r.migrate()
	r.continuousPoint()
	r.restoreInto(r.points[0], false)
	flushSome()
}

func runRecoveries(t *testing.T, count uint64, objects *storagetest.S3, databases *storagetest.Databases) {
	first := seed.For(t)
	for n := first; n < first+count; n++ {
		t.Run(fmt.Sprintf("SEED=%d", n), func(t *testing.T) {
			t.Parallel()
			r := &recovery{location: t.TempDir(), objects: objects, databases: databases, seed: n, tenants: map[string]string{}}
			t.Cleanup(func() { r.dropDatabases(t) }) // It runs after the node has stopped.
			r.place(databases != nil)
			r.history = newHistory(t, n, r.settings())
			r.run()
		})
	}
}

// recovery is a history with a backup.
type recovery struct {
	*history
	location string
	tenants  map[string]string // The model of tenants: their retention by name.
	points   []savedState

	objects         *storagetest.S3 // nil, like databases, if the store is always embedded.
	databases       *storagetest.Databases
	used            []string // The databases of this history.
	seed, buckets   uint64
	catalog, bucket string // Configuration blocks; empty if embedded.
}

// savedState is the model at the time of a restore point.
type savedState struct {
	at      time.Time
	model   *model
	tenants map[string]string
}

func cloneModel(m *model) *model {
	c := &model{series: map[string]*modelSeries{}, engine: m.engine}
	for key, s := range m.series {
		c.series[key] = &modelSeries{labels: s.labels, points: maps.Clone(s.points)}
	}
	return c
}

func (r *recovery) newDatabase() string {
	url := r.databases.Database()
	r.used = append(r.used, path.Base(strings.Split(url, "?")[0]))
	return url
}

// dropDatabases keeps long runs from filling the disk.
func (r *recovery) dropDatabases(t *testing.T) {
	for _, name := range r.used {
		if err := r.databases.Exec("postgres", "DROP DATABASE "+name+" WITH (FORCE)"); err != nil {
			t.Logf("drop database %s: %v", name, err)
		}
	}
}

// place selects a new, empty catalog and bucket.
func (r *recovery) place(shared bool) {
	if r.catalog, r.bucket = "", ""; shared {
		r.buckets++
		r.catalog, r.bucket = onPostgres(r.newDatabase(), "a"), overS3(r.objects.URL, fmt.Sprint(r.seed, "-", r.buckets))
	}
}

func (r *recovery) settings() string {
	return r.catalog + r.bucket + fmt.Sprintf("backup: {to: %q, every: 1s}\n", r.location)
}

func (r *recovery) writeConfig() {
	r.configure(func(string) string { return historyConfig + historyWriteConfig + r.settings() })
}

// command runs herringbone on the node's configuration and data directory.
func (r *recovery) command(args ...string) {
	r.t.Helper()
	runCommand(r.t, true, append(args, "--config.file="+r.config, "--data.dir="+r.dir)...)
}

// runCommand runs herringbone, checks whether it succeeded, and returns its output.
func runCommand(t testing.TB, succeeds bool, args ...string) string {
	t.Helper()
	out, err := exec.CommandContext(t.Context(), adapterBinary, args...).CombinedOutput()
	if (err == nil) != succeeds {
		t.Fatalf("%v: error %v, output:\n%s", args, err, out)
	}
	return string(out)
}

func (r *recovery) run() {
	steps := []func(){r.continuousPoint, r.continuousPoint, r.onDemandPoint, r.changeTenant, r.restore, r.restore, r.expireBackup, r.loseCatalog, r.migrate}
	r.send()
	r.continuousPoint()
	for range 12 {
		for range r.rng.IntN(4) {
			historySteps[r.rng.IntN(len(historySteps))](r.history)
		}
		r.send()
		steps[r.rng.IntN(len(steps))]()
		r.check()
	}
	r.continuousPoint()
	r.restoreTo(r.points[len(r.points)-1])
	r.check()
	r.checkPromQL()
	r.process.stop()
	r.fsck()
}

func (r *recovery) check() {
	r.t.Helper()
	maxT := r.from + historyDays*86_400_000
	got, err := patient(func() (answer, error) { return r.readSamples(r.from, maxT, everything) })
	if err != nil {
		r.t.Fatal(err)
	}
	maps.DeleteFunc(got, func(_ string, points []point) bool { return len(points) == 0 })
	if err := compare(got, r.model.answer(r.from, maxT)); err != nil {
		r.t.Fatal(err)
	}
	var list struct {
		Data []struct {
			Name     string
			Settings struct{ Retention string }
		}
	}
	text, err := r.get("/api/v1/admin/tenants")
	if err := errors.Join(err, json.Unmarshal(text, &list)); err != nil {
		r.t.Fatal(err)
	}
	tenants := map[string]string{}
	for _, tenant := range list.Data {
		if tenant.Settings.Retention != "" {
			tenants[tenant.Name] = tenant.Settings.Retention
		}
	}
	if !maps.Equal(tenants, r.tenants) {
		r.t.Fatalf("tenants %v, want %v", tenants, r.tenants)
	}
}

func (r *recovery) changeTenant() {
	name, retention := fmt.Sprint("t", r.rng.IntN(2)), fmt.Sprint(1+r.rng.IntN(9), "y")
	r.note("set the retention of tenant %s to %s", name, retention)
	method, path, body := http.MethodPost, "", fmt.Sprintf(`{"name":%q,"settings":{"retention":%q}}`, name, retention)
	if r.tenants[name] != "" {
		method, path, body = http.MethodPatch, "/"+name, fmt.Sprintf(`{"settings":{"retention":%q}}`, retention)
	}
	if _, err := r.do(method, "/api/v1/admin/tenants"+path, "application/json", []byte(body)); err != nil {
		r.t.Fatal(err)
	}
	r.tenants[name] = retention
	r.expire() // The node does so when a tenant's retention changes.
}

// awaitBackup returns when the lag metric promises that everything written so far can be restored.
func (n *runningNode) awaitBackup() {
	n.t.Helper()
	written := time.Now()
	await(n.t, "a restore point", time.Minute, func() error {
		age := time.Since(written).Seconds()
		lag, err := n.metricValue("herringbone_backup_lag_seconds")
		if err == nil && (lag == 0 || lag >= age) {
			err = fmt.Errorf("the lag is %v s", lag)
		}
		return err
	})
}

func (r *recovery) listPoints() []backup.Point {
	r.t.Helper()
	all, err := backup.Points(r.t.Context(), bucket.ReadDir(fsys.OS, r.location))
	if err != nil {
		r.t.Fatal(err)
	}
	return all
}

// saveState records that the restore point of that time must equal the model.
func (r *recovery) saveState(at time.Time) {
	r.points = append(r.points, savedState{at, cloneModel(r.model), maps.Clone(r.tenants)})
	r.note("restore point %s", at.Format(backup.TimeLayout))
}

func (r *recovery) newestPoint() time.Time {
	all := r.listPoints()
	return all[len(all)-1].Time
}

func (r *recovery) continuousPoint() {
	r.awaitBackup()
	r.saveState(r.newestPoint())
}

func (r *recovery) onDemandPoint() {
	r.note("on-demand backup")
	out := runCommand(r.t, true, "backup", "--config.file="+r.config, "--url="+r.url(""), "--keep=1h")
	at, err := time.Parse(time.RFC3339, regexp.MustCompile(`\S+T\S+Z`).FindString(out))
	if err != nil {
		r.t.Fatalf("%v in the output: %s", err, out)
	}
	r.saveState(at)
}

// resume starts the node, which applies retention.
func (r *recovery) resume() {
	r.startUp()
	r.expire()
}

func (r *recovery) restore() { r.restoreTo(r.points[r.rng.IntN(len(r.points))]) }

func (r *recovery) restoreTo(s savedState) { r.restoreInto(s, r.databases != nil && r.rng.IntN(3) > 0) }

func (r *recovery) restoreInto(s savedState, shared bool) {
	r.process.kill()
	r.removeData("")
	r.place(shared)
	r.writeConfig()
	at := "--at=" + s.at.Format(backup.TimeLayout)
	r.note("restore %s, shared: %v", at, r.catalog != "")
	r.command("backup", "verify", at)
	r.command("restore", at)
	r.model, r.tenants = cloneModel(s.model), maps.Clone(s.tenants)
	r.resume()
}

// removeData removes the entries of the data directory whose names start with prefix.
func (r *recovery) removeData(prefix string) {
	names, err := filepath.Glob(filepath.Join(r.dir, prefix+"*"))
	for _, name := range names {
		err = errors.Join(err, os.RemoveAll(name))
	}
	if err != nil {
		r.t.Fatal(err)
	}
}

// expireBackup runs expiry as if two days had passed, which leaves one restore point per timeline and day.
func (r *recovery) expireBackup() {
	r.awaitBackup()
	r.process.kill()
	r.saveState(r.newestPoint())
	to, err := bucket.SharedDir(fsys.OS, r.location)
	if err == nil {
		err = (&backup.Backup{To: to, Now: func() time.Time { return time.Now().Add(48 * time.Hour) }}).Expire(r.t.Context(), 30*24*time.Hour)
	}
	if err != nil {
		r.t.Fatal(err)
	}
	left := r.listPoints()
	r.points = slices.DeleteFunc(r.points, func(s savedState) bool {
		return !slices.ContainsFunc(left, func(p backup.Point) bool { return p.Time.Equal(s.at) })
	})
	r.note("expire the backup: %d restore points are left", len(left))
	r.resume()
}

func (r *recovery) loseCatalog() {
	r.note("lose the catalog")
	r.process.kill()
	if r.removeData("catalog.db"); r.catalog != "" {
		r.catalog = onPostgres(r.newDatabase(), "a")
	}
	r.writeConfig()
	r.resume()
}

func (r *recovery) migrate() {
	if r.databases == nil {
		return
	}
	r.note("migrate")
	r.awaitBackup()
	if r.catalog == "" {
		r.process.kill()
		r.command("catalog", "rebuild") // A migration refuses a database that lacks the last commit in the log.
	} else {
		r.process.stop() // A killed node would keep its lease for half a minute.
	}
	old := r.config + ".old"
	if err := os.WriteFile(old, []byte(historyConfig+historyWriteConfig+r.settings()), 0o600); err != nil {
		r.t.Fatal(err)
	}
	r.place(r.catalog == "")
	r.writeConfig()
	r.command("migrate-storage", "--from="+old)
	if r.catalog != "" && r.seed%2 == 0 { // Otherwise the migration back finds them.
		r.removeData("catalog.db")
		r.removeData("objects")
	}
	r.resume()
}
