package e2e

import (
	"encoding/json"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"herringbone/internal/tier"
	"herringbone/storage/storagetest"
)

// engines is a process with Spark, DuckDB and PyIceberg. See testdata/interop/engines.py.
type engines struct {
	requests *json.Encoder
	results  *json.Decoder
}

func startEngines(t testing.TB, sparkMaster string) *engines {
	python := interopPython(t)
	dir := t.TempDir()
	log, err := os.Create(filepath.Join(dir, "log"))
	if err != nil {
		t.Fatal(err)
	}
	cmd := exec.Command(python, "testdata/interop/engines.py", dir, sparkMaster)
	cmd.Env = append(os.Environ(), "TZ=UTC", "SPARK_LOCAL_IP=127.0.0.1", "AWS_EC2_METADATA_DISABLED=true", "PYSPARK_PYTHON="+python)
	cmd.Stderr = log
	in, err := cmd.StdinPipe()
	if err != nil {
		t.Fatal(err)
	}
	out, err := cmd.StdoutPipe()
	if err == nil {
		err = cmd.Start()
	}
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() {
		in.Close()
		cmd.Wait()
		log.Close()
		if text, _ := os.ReadFile(log.Name()); t.Failed() {
			t.Logf("the engines' log ends with:\n%s", text[max(0, len(text)-4000):])
		}
	})
	return &engines{json.NewEncoder(in), json.NewDecoder(out)}
}

// call calls a method of the Python class, and returns its rows.
func (e *engines) call(t testing.TB, method string, arguments ...string) [][]any {
	t.Helper()
	var result struct {
		Rows  [][]any
		Error string
	}
	err := e.requests.Encode(append([]string{method}, arguments...))
	if err == nil {
		err = e.results.Decode(&result)
	}
	if err != nil {
		t.Fatalf("%s: %v", method, err)
	}
	if result.Error != "" {
		t.Errorf("%s %q: %s", method, arguments, result.Error)
	}
	return result.Rows
}

// icebergManual returns the only code block of the Iceberg page that contains a text, for a node at the given address.
func icebergManual(t testing.TB, text, address string) string {
	t.Helper()
	var found []string
	for _, b := range docBlocks(t) {
		if filepath.Base(b.file) == "iceberg.md" && strings.Contains(b.text, text) {
			found = append(found, b.text)
		}
	}
	if len(found) != 1 {
		t.Fatalf("iceberg.md has %d blocks with %s", len(found), text)
	}
	return strings.ReplaceAll(found[0], documented, address)
}

// connect configures all engines as the manual says. s3 is the URL of the object store, or "" for local disk.
func (e *engines) connect(t *testing.T, address, token, s3 string) {
	block := func(text string) string {
		return strings.NewReplacer(
			"=TOKEN", "="+token, "'TOKEN'", "'"+token+"'", `"TOKEN"`, `"`+token+`"`,
			"https://s3.example.com", s3, "s3.example.com", strings.TrimPrefix(s3, "http://"), "USE_SSL true", "USE_SSL false",
			"=KEY_ID", "="+storagetest.AccessKey, "'KEY_ID'", "'"+storagetest.AccessKey+"'", "SECRET_KEY", storagetest.SecretKey,
		).Replace(icebergManual(t, text, address))
	}
	spark, duckdb, python := block("spark.jars.packages"), block("TOKEN 'TOKEN'"), block("import load_catalog")
	if s3 != "" {
		spark, duckdb = spark+block("s3.secret-access-key"), block("CREATE SECRET")+duckdb
		python = strings.Replace(python, `type="rest",`, fmt.Sprintf(`type="rest", **{"s3.endpoint": %q, "s3.access-key-id": %q, "s3.secret-access-key": %q, "s3.region": "us-east-1"},`,
			s3, storagetest.AccessKey, storagetest.SecretKey), 1)
	}
	e.call(t, "spark_connect", spark)
	e.call(t, "duckdb_connect", duckdb)
	e.call(t, "pyiceberg_connect", python)
	e.call(t, "spark", "USE herringbone.default")
	e.call(t, "duckdb", "USE herringbone.default")
}

// rowsText formats results so that those of all engines can be compared. Times become milliseconds, and nulls 0.
func rowsText(rows [][]any) string {
	var text strings.Builder
	for _, row := range rows {
		for _, v := range row {
			if at, err := time.Parse(time.RFC3339, fmt.Sprint(v)); err == nil {
				v = float64(at.UnixMilli())
			}
			switch v.(type) {
			case nil:
				text.WriteString("0 ")
			case string:
				fmt.Fprint(&text, v, " ")
			default:
				fmt.Fprintf(&text, "%.15g ", number(v))
			}
		}
		text.WriteString("; ")
	}
	return text.String()
}

// compare checks counts and sums under several filters in every engine.
func (e *engines) compare(t *testing.T, h *icebergHistory) {
	filters := append(h.filters(), "__name__ = 'up'", "l230 = 'v'", "label_value = 'db'", "value > 60", "count > 50")
	e.compareSums(t, h, "samples", "samples", "value", filters)
	// Engines can answer the first statement from the manifests alone.
	for _, statement := range []string{"SELECT count(*), min(time), max(time) FROM samples", icebergManual(t, "owners", "")} {
		want := rowsText(h.mustSQL(statement).Rows)
		for _, engine := range []string{"spark", "duckdb"} {
			if got := rowsText(e.call(t, engine, statement)); got != want || want == "" {
				t.Errorf("%s, %s: got %s, want %s", engine, statement, got, want)
			}
		}
	}
	for engine, key := range map[string]string{"duckdb": duckSeriesKey, "spark": icebergManual(t, "* EXCEPT", "")} {
		e.checkCounterRecipe(t, h, engine, key)
	}
	if t.Failed() {
		t.FailNow()
	}
}

func (e *engines) compareDownsampled(t *testing.T, h *icebergHistory) {
	filters := h.filters()
	const own = `(SELECT * RENAME (increase_within AS increase) FROM "temperature@5m")`
	e.compareSums(t, h, "samples_5m", own, "increase", []string{filters[0], filters[2], filters[3], filters[5]})
}

// filters returns conditions on the columns that all Iceberg tables have.
func (h *icebergHistory) filters() []string {
	at := func(day, minutes int) string {
		return "'" + time.UnixMilli(h.midnight(day, minutes)).UTC().Format("2006-01-02T15:04:05") + "+00:00'"
	}
	return []string{
		"true", "time >= " + at(1, 7), "time > " + at(0, 15) + " AND time <= " + at(2, 0), "time = " + at(2, 0),
		"pod = 'db'", "label_pod = 'api'", "service_name IN ('api', 'db') AND time < " + at(2, -3), "pod IS NULL", "pod != 'db' AND pod IS NOT NULL",
	}
}

// compareSums compares the totals of a column and of count, in an Iceberg table and in the node's own.
func (e *engines) compareSums(t *testing.T, h *icebergHistory, table, own, column string, filters []string) {
	ownNames := strings.NewReplacer("label_pod", `"label_Pod"`, "service_name", `"service.name"`)
	for _, filter := range filters {
		statement := func(millis, table, filter string) string {
			return fmt.Sprintf("SELECT count(*), sum(%s), sum(count), sum(%s(time) %% 86400000)::DOUBLE FROM %s WHERE %s", column, millis, table, filter)
		}
		want := rowsText(h.mustSQL(statement("epoch_ms", own, ownNames.Replace(filter))).Rows)
		for engine, rows := range map[string][][]any{
			"Spark":     e.call(t, "spark", statement("unix_millis", table, filter)),
			"DuckDB":    e.call(t, "duckdb", statement("epoch_ms", table, filter)),
			"PyIceberg": e.call(t, "pyiceberg", "default", table, strings.ReplaceAll(filter, "__name__", `"__name__"`), column, "count"),
		} {
			if got := rowsText(rows); got != want {
				t.Errorf("%s, %s WHERE %s: got %s, want %s", engine, table, filter, got, want)
			}
		}
	}
}

// TestInteropIceberg runs the manual's configuration and recipes in real engines. make test-interop installs them.
func TestInteropIceberg(t *testing.T) {
	tier.In(t, tier.Interop)
	e := startEngines(t, "local[2]")
	t.Run("local disk", func(t *testing.T) {
		h := newIcebergHistory(t, "")
		e.connect(t, h.address, "ignored", "")
		h.runDownsampled(func() { e.compareDownsampled(t, h) })
		h.run(func() { e.compare(t, h) })
	})
	t.Run("S3", func(t *testing.T) {
		s3 := storagetest.StartS3(t).URL
		h := newIcebergHistory(t, overS3(s3, "a/b"))
		e.connect(t, h.address, "ignored", s3)
		e.call(t, "spark", "SET spark.sql.iceberg.vectorization.enabled=false") // Iceberg has two readers.
		h.runDownsampled(func() { e.compareDownsampled(t, h) })
		h.run(func() { e.compare(t, h) })
	})
	t.Run("tokens", func(t *testing.T) {
		n := newTokenNode(t, "")
		for _, tenant := range []string{"default", "a.b"} {
			if err := n.operator.setIceberg(tenant, true); err != nil {
				n.operator.mustDo("POST", "/api/v1/admin/tenants", "application/json", `{"name": "`+tenant+`", "settings": {"iceberg": true}}`)
			}
		}
		var lines strings.Builder // 1,100 label names, of which 100 get no column.
		for i := range 44 {
			lines.WriteString("wide")
			for j := range 25 {
				fmt.Fprintf(&lines, ",l%d=v", 25*i+j)
			}
			lines.WriteString(" value=1\n")
		}
		n.operator.withHeader("X-Scope-OrgID", "a.b").mustDo("POST", "/write", "text/plain", lines.String())
		n.operator.mustDo("POST", "/-/flush", "", "")
		token, _ := n.newToken(`default","a.b`, `"read"`)
		e.connect(t, n.address, token, "")
		for engine, table := range map[string]string{"spark": "herringbone.`a.b`.samples", "duckdb": `herringbone."a.b".samples`} {
			if rows := e.call(t, engine, "SELECT * FROM "+table); len(rows) != 44 {
				t.Errorf("%s returns %d rows with all columns", engine, len(rows))
			}
		}
		for want, results := range map[string][][][]any{
			"0 ; ": {e.call(t, "spark", "SELECT count(*) FROM samples"), e.call(t, "duckdb", "SELECT count(*) FROM samples")},
			"100 ; ": {
				e.call(t, "spark", "SELECT sum(cardinality(__labels__)) FROM herringbone.`a.b`.samples"),
				e.call(t, "duckdb", `SELECT sum(cardinality(__labels__)) FROM herringbone."a.b".samples`),
				e.call(t, "pyiceberg_mapped", "a.b", "samples"),
			},
			"samples ; ": {e.call(t, "duckdb", "SELECT DISTINCT name FROM (SHOW ALL TABLES)")},
		} {
			for _, rows := range results {
				if got := rowsText(rows); got != want {
					t.Errorf("got %s, want %s", got, want)
				}
			}
		}
	})
}

const duckSeriesKey = "to_json(struct_pack(*COLUMNS(* EXCLUDE (time, value, start_time))))"

// checkCounterRecipe compares the recipe, with an engine's expression for the series, with one that names the label.
func (e *engines) checkCounterRecipe(t *testing.T, h *icebergHistory, engine, key string) {
	recipe := icebergManual(t, duckSeriesKey, "")
	want := rowsText(h.mustSQL(strings.Replace(recipe, duckSeriesKey, "instance", 1)).Rows)
	if got := rowsText(e.call(t, engine, strings.Replace(recipe, duckSeriesKey, key, 1))); got != want || want == "" {
		t.Errorf("the counter recipe in %s: got %s, want %s", engine, got, want)
	}
}

func TestInteropClickHouse(t *testing.T) {
	tier.In(t, tier.Interop)
	e, s3 := startEngines(t, ""), storagetest.StartS3(t).URL
	h := newIcebergHistory(t, overS3(s3, "a/b"))
	e.call(t, "clickhouse", strings.NewReplacer(
		"https://s3.example.com/BUCKET", s3+"/"+storagetest.S3Bucket, "KEY_ID", storagetest.AccessKey, "SECRET_KEY", storagetest.SecretKey,
	).Replace(icebergManual(t, "DataLakeCatalog", h.address)))
	const statement = "SELECT count(*)::DOUBLE, sum(value) FROM "
	h.flush()
	if got, want := rowsText(e.call(t, "clickhouse", statement+"herringbone.`default.samples`")), rowsText(h.mustSQL(statement+"samples").Rows); got != want {
		t.Errorf("got %s, want %s", got, want)
	}
}
