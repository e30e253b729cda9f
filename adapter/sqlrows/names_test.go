package sqlrows

import (
	"crypto/sha256"
	"os"
	"strings"
	"testing"

	"github.com/google/go-cmp/cmp"
	"github.com/prometheus/prometheus/model/labels"

	"herringbone/internal/tier"
	"herringbone/sql"
	"herringbone/storage/manifest"
)

// series1 is a series of the metric m_, which shares files with the metric m_xxxxxxxxx.
func series1(pairs ...string) labels.Labels {
	return labels.FromStrings(append([]string{"__name__", "m_"}, pairs...)...)
}

// counts asks statements of the form "SELECT … FROM …" whose answers are one row.
func (r *rig) counts(when string, want map[string]string) {
	r.t.Helper()
	for statement, answer := range want {
		for _, scan := range []bool{false, true} {
			got, err := r.ask(sql.Request{SQL: statement, Scan: scan})
			if err != nil || strings.Join(got, " ") != answer {
				r.t.Errorf("%s: %s (scan %v): %v %v, want %s", when, statement, scan, got, err, answer)
			}
		}
	}
}

// What a statement said before a series with another label came, it says afterwards.
func TestSQLOfOthersLabels(t *testing.T) {
	tier.In(t, tier.Normal)
	for name, tt := range map[string]struct {
		mine, others []string // Labels with their values.
		statement    string
	}{
		"small letters, capitals come":    {[]string{"pod", "a"}, []string{"Pod", "b"}, "SELECT count(*) FROM m_ WHERE pod = 'a'"},
		"capitals, small letters come":    {[]string{"ifName", "a"}, []string{"ifname", "b"}, "SELECT count(*) FROM m_ WHERE ifName = 'a'"},
		"written in capitals":             {[]string{"pod", "a"}, []string{"Pod", "b"}, "SELECT count(*) FROM M_ WHERE POD = 'a'"},
		"a name that the statement gives": {[]string{"pod", "a"}, []string{"Pod", "b"}, "SELECT count(Pod) FROM (SELECT pod AS Pod FROM m_)"},
		"a name by WITH":                  {[]string{"pod", "a"}, []string{"Pod", "b"}, "WITH x(Pod) AS (SELECT pod FROM m_) SELECT count(Pod) FROM x"},
		"of two tables": {[]string{"Pod", "a"}, []string{"pod", "b"},
			"SELECT count(*) FROM m_ a JOIN m_xxxxxxxxx b ON a.Pod = b.pod"},
		"a label called like a column":      {[]string{"label_value", "a"}, []string{"value", "b"}, "SELECT count(*) FROM m_ WHERE label_value = 'a'"},
		"an alias with the same name":       {[]string{"Pod", "a"}, []string{"pod", "b"}, "SELECT count(*) FROM (SELECT Pod AS Pod FROM m_) WHERE Pod = 'a'"},
		"DuckDB's number of the file":       {[]string{"job", "a"}, []string{"file_index", "7"}, "SELECT count(*) FROM m_ WHERE job = 'a'"},
		"a number that is none":             {[]string{"job", "a"}, []string{"File_Index", "x"}, "SELECT count(*) FROM samples WHERE job = 'a'"},
		"a zero byte":                       {[]string{"job", "a"}, []string{"a\x00b", "x"}, "SELECT count(*) FROM samples WHERE job = 'a'"},
		"a zero byte beside what stands so": {[]string{"a␀b", "a"}, []string{"a\x00b", "b"}, `SELECT count(*) FROM m_ WHERE "a␀b" = 'a'`},
	} {
		t.Run(name, func(t *testing.T) {
			r := newRig(t, nil)
			own := []point{{series1(tt.mine...), start, 1}, {labels.FromStrings("__name__", "m_xxxxxxxxx", "pod", "a"), start, 1}}
			r.write(own...)
			r.flush()
			r.write(own...)
			r.counts("before", map[string]string{tt.statement: "1"})
			r.write(point{series1(tt.others...), start, 2})
			r.counts("in memory", map[string]string{tt.statement: "1"})
			r.flush()
			r.write(own...)
			r.flush()
			r.counts("in files", map[string]string{tt.statement: "1"})
		})
	}
}

// Labels that differ by letter case alone can all be named in one statement.
func TestSQLNamesLabelsAlike(t *testing.T) {
	r := newRig(t, nil)
	r.write(point{series1("pod", "a", "Pod", "b"), start, 1})
	r.counts("both", map[string]string{
		"SELECT pod, label_Pod FROM m_": "a|b", "SELECT Pod, label_pod FROM m_": "b|a", "SELECT pod FROM m_ WHERE label_Pod = 'b'": "a",
		"SELECT * EXCLUDE (time, value, pod) FROM m_": "b", "SELECT * EXCLUDE (time, value, Pod) FROM m_": "a",
		"WITH t AS (SELECT * FROM m_) SELECT t.Pod FROM t": "b",
	})
	for _, statement := range []string{"SELECT pod, Pod FROM m_", "SELECT max(Pod) AS Pod FROM m_ WHERE pod = 'a'", "SELECT Pod AS Pod FROM m_ WHERE pod = 'a'"} {
		if _, err := r.ask(sql.Request{SQL: statement}); err == nil || !strings.Contains(err.Error(), `the second as "label_pod"`) {
			t.Errorf("%s: %v", statement, err)
		}
	}
}

// DELETE uses the label that a name spells exactly, and does not guess between two labels.
func TestSQLDeleteByAmbiguousName(t *testing.T) {
	r := newRig(t, func(r *rig, o *sql.EngineOptions) { o.Delete = r.store.Delete })
	r.write(point{series1("label_value", "a"), start, 1}, point{series1("value", "a"), start, 2})
	_, err := r.ask(sql.Request{SQL: "DELETE FROM samples WHERE LABEL_VALUE = 'a'", Writes: true})
	if err == nil || !strings.Contains(err.Error(), "ambiguous") {
		t.Errorf("DELETE with an ambiguous name: %v", err)
	}
	r.mustAsk(sql.Request{SQL: "DELETE FROM samples WHERE label_value = 'a'", Writes: true})
	r.counts("after DELETE", map[string]string{"SELECT value, label_label_value FROM m_": "2|a"})
}

func TestSQLDeleteByExactLabels(t *testing.T) {
	r := newRig(t, func(r *rig, o *sql.EngineOptions) { o.Delete = r.store.Delete })
	r.write(point{series1("Pod", "a", "pod", "b"), start, 1}, point{series1("Pod", "b", "pod", "a"), start, 2},
		point{series1("Value", "x"), start, 4}, point{series1("value", "8"), start, 8})
	for _, where := range []string{"Pod = 'a' OR pod = 'a'", "pod = 'a' OR POD = 'b'", "Value = 'x' OR value = '8'", "value = '8'"} {
		if _, err := r.ask(sql.Request{SQL: "DELETE FROM m_ WHERE " + where, Writes: true}); err == nil {
			t.Errorf("%s was accepted", where)
		}
	}
	r.mustAsk(sql.Request{SQL: "DELETE FROM m_ WHERE Pod = 'a' AND pod = 'b'", Writes: true})
	r.mustAsk(sql.Request{SQL: "DELETE FROM m_ WHERE Value = 'x' OR Value = '8'", Writes: true})
	r.counts("after DELETE", map[string]string{"SELECT sum(value) FROM m_": "10"})
}

func TestSQLDeleteByLabelsNamedLikeOtherColumns(t *testing.T) {
	r := newRig(t, func(r *rig, o *sql.EngineOptions) { o.Delete = r.store.Delete })
	r.write(point{series1("Time", "2001-01-01"), start, 1}, point{series1("Count", "a"), start, 2}, point{series1("job", "b"), start, 4})
	for _, rest := range []string{`WHERE "Time" >= '2001-01-01'`, `AS "Time" WHERE "Time" >= '2001-01-01' AND time < now()`} {
		if _, err := r.ask(sql.Request{SQL: "DELETE FROM m_ " + rest, Writes: true}); err == nil || !strings.Contains(err.Error(), "ambiguous") {
			t.Errorf("%s: %v", rest, err)
		}
	}
	r.mustAsk(sql.Request{SQL: "DELETE FROM m_ WHERE label_Time = '2001-01-01' AND time > '2001-01-01'", Writes: true})
	r.mustAsk(sql.Request{SQL: "DELETE FROM m_ WHERE Count = 'a'", Writes: true})
	r.counts("after DELETE", map[string]string{"SELECT sum(value) FROM m_": "4"})
}

// Metrics with a zero byte in their name are listed, and can be read.
func TestSQLMetricWithZeroByte(t *testing.T) {
	r := newRig(t, nil)
	r.write(point{labels.FromStrings("__name__", "a\x00b", "job", "x"), start, 1}, point{labels.FromStrings("__name__", "foo"), start, 2},
		point{labels.FromStrings("__name__", "FOO"), start, 3})
	r.flush()
	r.counts("names", map[string]string{
		`SELECT value FROM "a␀b"`: "1", "SELECT value FROM Foo": "2", "SELECT value FROM FOO": "3",
		"SELECT count(*) FROM information_schema.tables WHERE table_name = 'a␀b'": "1",
	})
}

// TestSQLOfReleasedFiles reads files that version 1 wrote, with columns named Pod, ifName,
// file_index and one with a zero byte, together with new ones.
func TestSQLOfReleasedFiles(t *testing.T) {
	r := newRig(t, nil)
	edit := manifest.Edit{Token: "released", Tables: []manifest.Table{
		{Tenant: tenant, Metric: "m_", Labels: []string{"Pod", "a\x00b", "file_index", "ifName", "pod"}},
		{Tenant: tenant, Metric: "m_xxxxxxxxx", Labels: []string{"job"}},
	}}
	for _, f := range []manifest.File{
		{ID: "released-1", Tail: 1862, TailCRC: 2075464030, Rows: 5, Series: 5, Seq: 1},
		{ID: "released-2", Tail: 1671, TailCRC: 1305155352, Rows: 3, Series: 3, Seq: 2},
	} {
		b, err := os.ReadFile("testdata/" + f.ID + ".parquet")
		if err != nil {
			t.Fatal(err)
		}
		f.Name, f.Size, f.SHA256 = "default/samples/2026-01-01/__name__~8=5/L0-"+f.ID+".parquet", int64(len(b)), sha256.Sum256(b)
		f.Tenant, f.Kind, f.Day, f.Days, f.Partition, f.Writer = tenant, manifest.Samples, start/day, 1, "__name__~8=5", "node"
		f.MinT, f.MaxT, f.MinName, f.MaxName = start, start, "m_", "m_xxxxxxxxx"
		w, err := r.objects.Create(t.Context(), f.Name)
		if err != nil {
			t.Fatal(err)
		}
		if _, err := w.Write(b); err != nil {
			t.Fatal(err)
		}
		if err := w.Commit(); err != nil {
			t.Fatal(err)
		}
		edit.Add = append(edit.Add, f)
	}
	if _, err := r.catalog.Commit(t.Context(), edit); err != nil {
		t.Fatal(err)
	}
	want := map[string]string{
		"SELECT count(*), sum(value) FROM m_":                       "5|20",
		"SELECT value FROM m_ WHERE ifName = 'eth0'":                "6",
		"SELECT value FROM m_ WHERE pod = 'a'":                      "2",
		"SELECT value FROM m_ WHERE Pod = 'B'":                      "5",
		"SELECT value FROM m_ WHERE file_index = '7'":               "3",
		`SELECT value FROM m_ WHERE "a␀b" = 'x'`:                    "4",
		"SELECT sum(value) FROM m_xxxxxxxxx WHERE job = 'a'":        "2",
		"SELECT string_agg(Pod, ',') FROM m_ WHERE Pod IS NOT NULL": "B",
	}

	r.counts("released files", want)
	r.write(point{series1("ifName", "eth0"), start, 7}, point{series1("ifName", "eth1"), start, 8}, point{series1("file_index", "7"), start, 9})
	r.flush()
	want["SELECT count(*), sum(value) FROM m_"] = "6|35"
	want["SELECT value FROM m_ WHERE ifName = 'eth0'"], want["SELECT value FROM m_ WHERE file_index = '7'"] = "7", "9"
	r.counts("with new ones", want)
	if diff := cmp.Diff([]string{"eth0|7", "eth1|8"}, r.mustAsk(sql.Request{SQL: "SELECT ifName, sum(value) FROM m_ WHERE ifName IS NOT NULL GROUP BY ifName ORDER BY ifName", Scan: true})); diff != "" {
		t.Errorf("(-want +got):\n%s", diff)
	}
}
