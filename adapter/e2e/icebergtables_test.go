package e2e

import (
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net/http"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/google/go-cmp/cmp"
	"github.com/minio/minio-go/v7/pkg/s3utils"
	"github.com/minio/minio-go/v7/pkg/signer"

	"herringbone/internal/tier"
	"herringbone/storage/iceberg/icebergtest"
	"herringbone/storage/storagetest"
)

const (
	icebergNamespaces = "/v1/iceberg/v1/namespaces"
	// snapshotAge exists only while there is an Iceberg table.
	snapshotAge = "herringbone_iceberg_snapshot_age_seconds"
)

// loadedTable is the response to loading an Iceberg table.
type loadedTable struct {
	Location string `json:"metadata-location"`
	Metadata json.RawMessage
	Config   map[string]string
}

func (s *server) loadTable(tenant, table string) (l loadedTable) {
	s.t.Helper()
	if err := json.Unmarshal([]byte(s.mustDo(http.MethodGet, icebergNamespaces+"/"+tenant+"/tables/"+table, "", "")), &l); err != nil {
		s.t.Fatal(err)
	}
	return l
}

// fetch reads an object with the table's credentials. header is pairs of names and values.
func (l loadedTable) fetch(t testing.TB, client *http.Client, path string, header ...string) (status int, body []byte) {
	t.Helper()
	req, err := http.NewRequestWithContext(t.Context(), http.MethodGet, l.Config["s3.endpoint"]+"/"+s3utils.EncodePath(strings.TrimPrefix(path, "s3://")), nil)
	if err != nil {
		t.Fatal(err)
	}
	req.Header.Set("X-Amz-Content-Sha256", "UNSIGNED-PAYLOAD")
	for pair := range slices.Chunk(header, 2) {
		req.Header.Set(pair[0], pair[1])
	}
	res, err := client.Do(signer.SignV4(*req, l.Config["s3.access-key-id"], l.Config["s3.secret-access-key"], l.Config["s3.session-token"], l.Config["s3.region"]))
	if err != nil {
		t.Fatal(err)
	}
	defer res.Body.Close()
	if body, err = io.ReadAll(res.Body); err != nil {
		t.Fatal(err)
	}
	return res.StatusCode, body
}

func (l loadedTable) read(t testing.TB) icebergtest.Table {
	t.Helper()
	return icebergtest.Read(t, l.Metadata, func(path string) []byte {
		status, body := l.fetch(t, http.DefaultClient, path)
		if status != http.StatusOK {
			t.Fatalf("%s: status %d: %s", path, status, body)
		}
		return body
	})
}

// compareTable checks that an Iceberg table has the rows of an SQL statement.
func (n *runningNode) compareTable(table icebergtest.Table, statement string, columns ...string) {
	n.t.Helper()
	text := func(row []any) string {
		for i, v := range row {
			switch v.(type) {
			case int64, json.Number:
				row[i] = number(v)
			}
		}
		return fmt.Sprintln(row...)
	}
	var got, want []string
	for _, r := range table.Rows {
		var row []any
		for _, c := range columns {
			row = append(row, r[c])
		}
		got = append(got, text(row))
	}
	for _, row := range n.mustSQL(statement).Rows {
		want = append(want, text(row))
	}
	slices.Sort(got)
	slices.Sort(want)
	if !slices.Equal(got, want) || len(want) == 0 {
		n.t.Fatalf("%s has %d rows (-SQL +Iceberg):\n%.3000s", statement, len(want), cmp.Diff(want, got))
	}
}

func (n *runningNode) compareSamples(table icebergtest.Table) {
	n.t.Helper()
	n.compareTable(table, `SELECT __name__, instance, epoch_ms(time), value, count, sum, pod, "label_Pod", "service.name", label_value, l230 FROM samples`,
		"__name__", "instance", "time", "value", "count", "sum", "pod", "label_pod", "service_name", "label_value", "l230")
}

func (n *runningNode) compareDownsampled() {
	n.t.Helper()
	n.compareTable(n.loadTable("default", "samples_5m").read(n.t),
		`SELECT instance, epoch_ms(time), count, min, max, sum, first, last, epoch_ms(first_time), epoch_ms(last_time), increase_within FROM "temperature@5m"`,
		"instance", "time", "count", "min", "max", "sum", "first", "last", "first_time", "last_time", "increase")
}

// TestIcebergTables reads the catalog, the manifests and all files as an engine does, and compares the rows with SQL.
func TestIcebergTables(t *testing.T) {
	tier.In(t, tier.Normal, tier.Model)
	t.Parallel()
	h := newIcebergHistory(t, "")
	first := h.loadTable("default", "samples")
	rows := first.read(t).Rows
	h.runDownsampled(h.compareDownsampled)
	h.run(func() { h.compareSamples(h.loadTable("default", "samples").read(t)) })
	oldest := int64(number(h.mustSQL("SELECT epoch_ms(min(time)) FROM temperature").Rows[0][0]))
	for _, row := range h.loadTable("default", "samples_5m").read(t).Rows {
		if begin, ok := row["first_time"].(int64); !ok || begin < oldest {
			t.Fatalf("samples_5m has a row that begins before the oldest sample: %v", row)
		}
	}
	if again := first.read(t).Rows; !cmp.Equal(rows, again) {
		t.Errorf("a replaced snapshot has changed from %d rows to %d", len(rows), len(again))
	}
	if _, err := h.metricValue(snapshotAge + `{table="samples",tenant="default"}`); err != nil {
		t.Error(err)
	}

	backup := t.TempDir()
	runCommand(t, true, "backup", "--url="+h.url(""), "--to="+backup)
	h.process.stop()
	h.fsck()
	lost, _ := filepath.Glob(filepath.Join(h.dir, "catalog.db*")) // The pattern is valid.
	for _, recovery := range []struct {
		lost    []string
		command []string
	}{
		{lost, []string{"catalog", "rebuild", "--data.dir=" + h.dir}},
		{[]string{h.dir}, []string{"restore", "--from=" + backup, "--to=" + h.dir}},
	} {
		for _, name := range recovery.lost {
			if err := os.RemoveAll(name); err != nil {
				t.Fatal(err)
			}
		}
		runCommand(t, true, append(recovery.command, "--config.file="+h.config)...)
		h.startReady()
		h.post("/-/compact")
		h.compareSamples(h.loadTable("default", "samples").read(t))
		h.process.stop()
	}
}

// TestIcebergShared loads tables from a node that does not publish them, with the catalog in PostgreSQL.
func TestIcebergShared(t *testing.T) {
	tier.In(t, tier.Normal, tier.Model)
	t.Parallel()
	database, s3 := storagetest.Database(t), storagetest.StartS3(t)
	member := func(name string) string { return onPostgres(database, name) + overS3(s3.URL, "x/y") + inPair(t) }
	newNode(t, icebergConfig+member("peer")).start()
	h := newIcebergHistory(t, member("a"))
	h.awaitStatus("/-/ready?for=writes", http.StatusOK)
	reader := newNode(t, "roles: [query]\n"+member("b"))
	reader.startReady()
	for range 2 {
		h.write()
		h.delete()
		l := reader.loadTable("default", "samples")
		if len(l.Config) > 0 || !strings.HasPrefix(l.Location, "s3://"+storagetest.S3Bucket+"/x/y/default/iceberg/") {
			t.Fatalf("the table at %s has the configuration %v", l.Location, l.Config)
		}
		l.Config = map[string]string{"s3.endpoint": s3.URL, "s3.access-key-id": storagetest.AccessKey, "s3.secret-access-key": storagetest.SecretKey, "s3.region": "us-east-1"}
		h.compareSamples(l.read(t))
	}
}

func TestIcebergTenants(t *testing.T) {
	tier.In(t, tier.Normal)
	t.Parallel()
	n := newTokenNode(t, "")
	enable := func(tenant string, on bool) {
		if err := n.operator.setIceberg(tenant, on); err != nil {
			t.Fatal(err)
		}
		n.operator.mustDo(http.MethodPost, "/-/flush", "", "")
	}
	enable("a", true)
	enable("b", true)
	n.operator.mustDo(http.MethodPost, "/-/compact", "", "")
	for who, want := range map[*server]string{n.as("a"): `[["a"]]`, n.operator: `[["a"],["b"]]`} {
		if got := who.mustDo(http.MethodGet, icebergNamespaces, "", ""); !strings.Contains(got, want) {
			t.Errorf("namespaces %s, want %s", got, want)
		}
	}
	wantStatus := func(s *server, method, path string, want int) string {
		t.Helper()
		var answer *answerError
		if _, err := s.do(method, icebergNamespaces+path, "", nil); !errors.As(err, &answer) || answer.status != want {
			t.Fatalf("%s %s: %v, want status %d", method, path, err, want)
		}
		return string(answer.body)
	}
	for _, path := range []string{"", "/tables", "/tables/samples"} {
		foreign, unknown := wantStatus(n.as("a"), http.MethodGet, "/b"+path, 404), wantStatus(n.as("a"), http.MethodGet, "/c"+path, 404)
		if strings.Replace(foreign, `"b\"`, `"c\"`, 1) != unknown {
			t.Errorf("another tenant can be told from an unknown one: %s and %s", foreign, unknown)
		}
	}
	wantStatus(n.as("a"), http.MethodGet, "/a/tables/up", 404)
	wantStatus(n.as("a"), http.MethodPost, "/a/tables/samples", 405)
	wantStatus(n.as("writer"), http.MethodGet, "/a/tables/samples", 403)
	if body := wantStatus(n.server, http.MethodGet, "/a/tables/samples", 401); !strings.HasPrefix(body, `{"error":{"code":401,"message":"authentication required`) {
		t.Errorf("got %s, want an error in the format of the REST specification", body)
	}

	token, id := n.newToken("a", `"read"`)
	a, b := n.withHeader("Authorization", "Bearer "+token).loadTable("a", "samples"), n.operator.loadTable("b", "samples")
	fileA, fileB := a.read(t).DataFiles[0], b.read(t).DataFiles[0]
	wantObject := func(l loadedTable, path string, want int, header ...string) {
		t.Helper()
		if got, body := l.fetch(t, n.client, path, header...); got != want {
			t.Errorf("%s: status %d, want %d: %.200q", path, got, want, body)
		}
	}
	wantObject(a, fileA, http.StatusPartialContent, "Range", "bytes=0-3")
	wantObject(a, fileB, 404)
	wantObject(a, "s3://herringbone/_catalog/owner.json", 404)
	n.operator.mustDo(http.MethodDelete, "/api/v1/admin/tokens/"+id, "", "")
	wantObject(a, fileA, 403)

	a = n.as("a").loadTable("a", "samples")
	enable("a", false)
	wantObject(a, fileA, 403)
	wantStatus(n.as("a"), http.MethodGet, "/a", 404)

	n.operator.mustDo(http.MethodDelete, "/api/v1/admin/tenants/b", "", "")
	n.operator.mustDo(http.MethodPost, "/api/v1/admin/tenants", "application/json", `{"name": "b", "settings": {"iceberg": true}}`)
	next := n.operator.loadTable("b", "samples")
	wantObject(b, fileB, 403)
	wantObject(next, fileB, 404)
	if rows := next.read(t).Rows; len(rows) > 0 {
		t.Errorf("the new tenant has the rows %v", rows)
	}
}

// TestIcebergBehindPasswords uses TLS, basic authentication, header mode and a route prefix.
func TestIcebergBehindPasswords(t *testing.T) {
	tier.In(t, tier.Normal)
	t.Parallel()
	n, secure := protectedNode(t)
	n.process.stop()
	n.args = append(n.args, "--web.route-prefix=/store")
	n.start()
	client := &http.Client{Transport: &http.Transport{TLSClientConfig: secure}}
	defer client.CloseIdleConnections()
	call := func(method, path, tenant, body string) (text []byte) {
		await(t, path, time.Minute, func() error {
			req, err := http.NewRequestWithContext(t.Context(), method, "https://reader:secret@"+n.address+"/store"+path, strings.NewReader(body))
			if err != nil {
				return err
			}
			if req.Header.Set("Content-Type", "application/json"); tenant != "" {
				req.Header.Set("X-Scope-OrgID", tenant)
			}
			res, err := client.Do(req)
			if err != nil {
				return err
			}
			defer res.Body.Close()
			if text, err = io.ReadAll(res.Body); res.StatusCode/100 != 2 {
				return &answerError{res.StatusCode, text}
			}
			return err
		})
		return text
	}
	call(http.MethodPost, "/api/v1/admin/tenants", "", `{"name": "a.b", "settings": {"iceberg": true}}`)
	var l loadedTable
	if err := json.Unmarshal(call(http.MethodGet, icebergNamespaces+"/a%1Fb/tables/samples", "a.b", ""), &l); err != nil {
		t.Fatal(err)
	}
	if status, body := l.fetch(t, client, l.Location); status != http.StatusOK {
		t.Errorf("%s at %s: status %d: %s", l.Location, l.Config["s3.endpoint"], status, body)
	}
	l.Config["s3.secret-access-key"] = "wrong"
	if status, _ := l.fetch(t, client, l.Location); status != http.StatusForbidden {
		t.Errorf("with a wrong secret: status %d", status)
	}
	l.Config["s3.endpoint"] = "https://" + n.address + "/store"
	if status, _ := l.fetch(t, client, "v1/iceberg/v1/config"); status != http.StatusUnauthorized {
		t.Errorf("the catalog without a password: status %d", status)
	}
}

func TestIcebergIdentityAndCompleteness(t *testing.T) {
	tier.In(t, tier.Normal)
	t.Parallel()
	seen := map[string]bool{}
	for range 2 {
		n := newNode(t, "")
		n.startReady()
		if err := n.setIceberg("default", true); err != nil {
			t.Fatal(err)
		}
		var m struct {
			UUID       string `json:"table-uuid"`
			Location   string
			Properties map[string]string
		}
		completeBefore := func() string {
			l := n.loadTable("default", "samples")
			if err := json.Unmarshal(l.Metadata, &m); err != nil || !regexp.MustCompile(`/\d+-[0-9a-f-]{36}\.metadata\.json$`).MatchString(l.Location) {
				t.Fatalf("%s: %v", l.Location, err)
			}
			return m.Properties["herringbone.complete-before"]
		}
		const at = "2026-01-02T03:00:00Z"
		n.mustDo(http.MethodPost, "/write?precision=s", "text/plain", "m value=1 1767322800")
		if got := completeBefore(); got != at {
			t.Errorf("complete before %q with an unflushed sample at %s", got, at)
		}
		n.flush()
		if got := completeBefore(); got <= at {
			t.Errorf("complete before %q after the flush", got)
		}
		seen[m.UUID], seen[m.Location] = true, true
	}
	if len(seen) != 4 {
		t.Errorf("two stores share a location or a UUID: %v", seen)
	}
}
