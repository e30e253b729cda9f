package main

import (
	"net/http"
	"strings"
	"testing"
)

func TestSQLOff(t *testing.T) {
	dir := t.TempDir()
	file := dir + "/config.yml"
	writeFile(t, file, "sql: { enabled: false }\n")
	n := startNode(t, dir, "--config.file="+file)
	if code, text := get(t, n.url+"/api/v1/sql?query=SELECT+1"); code != http.StatusServiceUnavailable || !strings.Contains(text, "sql.enabled") {
		t.Errorf("%d %s", code, text)
	}
}

// TestSQLCommand: the client prints tables, passes errors on with their place,
// and its exit code says whether all went well.
func TestSQLCommand(t *testing.T) {
	n := startNode(t, t.TempDir())
	out, code := runAdapter("sql", "--url="+n.url, "--format=csv", "-p", "41", "SELECT $1::INT + 1 AS a; SELECT $1 AS b")
	if code != 0 || out != "a\r\n42\r\nb\r\n41\r\n" {
		t.Errorf("%d %q", code, out)
	}
	out, code = runAdapter("sql", "--url="+n.url, "SELECT 1 +")
	if code != 1 || !strings.Contains(out, "syntax error") {
		t.Errorf("%d %s", code, out)
	}
	out, code = runAdapter("sql", "--url="+n.url, "SELECT (chr(27) || '[2J')::int")
	if code != 1 || !strings.Contains(out, `\x1b[2J`) || strings.Contains(out, "\x1b") {
		t.Errorf("an error that quotes an escape sequence: %d %q", code, out)
	}
	out, code = runAdapter("sql", "--url=http://127.0.0.1:1", "SELECT 1")
	if code != 1 || !strings.Contains(out, "127.0.0.1:1") {
		t.Errorf("%d %s", code, out)
	}
}
