package main

import (
	"go/parser"
	"go/token"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"testing"
)

const module = "herringbone/"

// order lists all packages from the ground up: a package imports only what stands before it.
// Beside that, a service imports no other service; package tests may use anything.
var order = []string{
	// The words that all share, and what knows nothing of samples.
	"internal/human", "internal/rowsum", "internal/stall", "internal/fsys", "internal/work", "internal/instrument", "internal/envelope", "internal/form", "internal/lru",
	"storage/series", "storage/reserve", "storage/status", "storage/aggregate", "storage/usage", "storage/budget", "storage/queries",
	"storage/restrict", "storage/reason", "storage/limits", "storage/manifest",
	// The parts of a store, and the store.
	"storage/bucket", "storage/bucket/owner", "storage/bucket/objectstore", "storage/bucket/cache",
	"storage/block/encoding", "storage/block/foreign", "storage/block", "storage/catalog/db", "storage/catalog/bucketlog", "storage/catalog/logstore", "storage/catalog/journal", "storage/catalog", "storage/wal",
	"storage/head", "storage/oldwal", "storage/read", "storage/shardrpc", "storage/fsck", "storage", "storage/backup", "storage/guard", "storage/rebuild", "storage/iceberg", "storage/iceberg/rest",
	// Services.
	"remote/rejected", "remote/election", "remote/pipeline", "remote/forward", "remote/table", "remote",
	"promql/queryable", "promql/columnar", "promql/engine", "promql",
	"sql/syntax", "sql/format", "sql/duck", "sql/worker", "sql/plan", "sql/tables", "sql/disk", "sql/scan", "sql", "sql/httpapi", "sql/pgcatalog", "sql/pgwire", "sql/flightsql",
	"compactor/plan", "compactor/merge", "compactor/scrub", "compactor/gc", "compactor/retention", "compactor",
	"ring/peer", "ring/member", "ring",
	"rules/spec", "rules/notify", "rules/senders", "rules/runner", "rules",
	// The program that users run, then the one for load.
	"adapter/oidc", "adapter/access", "adapter/page", "adapter/server", "adapter/terminal", "adapter/telemetry", "adapter/config", "adapter/transfer",
	"adapter/diagnostics", "adapter/datadir", "adapter/node", "adapter/offline", "adapter",
	"bench/workload", "bench/simulate", "bench",
}

var services = []string{"remote", "promql", "sql", "compactor", "ring", "rules"}

// service is the one that a package belongs to, or "".
func service(folder string) string {
	top, _, _ := strings.Cut(folder, "/")
	if slices.Contains(services, top) {
		return top
	}
	return ""
}

// mayImport reports whether an arrow may go from one package to another.
func mayImport(from, to string) bool {
	f, t := slices.Index(order, from), slices.Index(order, to)
	return t >= 0 && t < f && (service(from) == "" || service(to) == "" || service(from) == service(to))
}

// Each heavy dependency has one door: the folder that may import it. Tests may
// use more, as judges; so may packages of tests.
var doors = map[string]string{
	"github.com/hashicorp/memberlist":         "ring",
	"github.com/grafana/dskit":                "ring",
	"github.com/prometheus/prometheus/promql": "promql",
	"github.com/prometheus/prometheus/web":    "promql",
	"github.com/parquet-go/parquet-go":        "storage/block",
	"github.com/DataDog/zstd":                 "storage/block",
	"github.com/apache/iceberg-go":            "storage/iceberg",
	"github.com/duckdb":                       "sql/duck",
	"github.com/landlock-lsm":                 "sql/duck",
	"github.com/ergochat/readline":            "adapter/terminal",
	"github.com/schollz/progressbar":          "adapter/terminal",
	"modernc.org/sqlite":                      "storage/catalog/db",
	"github.com/jackc/pgx":                    "storage/catalog/db",
	"github.com/pressly/goose":                "storage/catalog/db",
	"database/sql":                            "storage/catalog",
	"github.com/minio/minio-go":               "storage/bucket/objectstore",
	"github.com/Azure":                        "storage/bucket/objectstore",
	"golang.org/x/oauth2":                     "storage/bucket/objectstore",
	"github.com/coreos/go-oidc":               "adapter/oidc",
	"github.com/go-jose":                      "adapter/oidc",
	"github.com/prometheus/exporter-toolkit":  "adapter/server",
	"github.com/alecthomas/kingpin":           "adapter",
	"go.yaml.in/yaml/v3":                      "adapter",
	"github.com/KimMachineGun/automemlimit":   "adapter/node",
	"go.opentelemetry.io/otel/sdk":            "adapter/telemetry",
	"go.opentelemetry.io/otel/exporters":      "adapter/telemetry",
	"go.opentelemetry.io/contrib":             "adapter/telemetry",
	"google.golang.org/grpc":                  "adapter/telemetry",
}

// twoDoors are exceptions to doors, with their reason.
var twoDoors = map[string][]string{
	"github.com/jackc/pgx":   {"sql"},           // The server side of the wire protocol.
	"database/sql":           {"sql"},           // DuckDB's driver speaks it as well.
	"google.golang.org/grpc": {"remote", "sql"}, // OTLP errors carry gRPC status codes, and Flight SQL is a gRPC service.

	"github.com/alecthomas/kingpin": {"bench"}, // The second binary has its own flags.

	// Rule files are YAML, and rules use the types of PromQL and of the Prometheus API.
	"go.yaml.in/yaml/v3":                      {"rules"},
	"github.com/prometheus/prometheus/promql": {"rules"},
	"github.com/prometheus/prometheus/web":    {"rules"},
}

// source is one Go file.
type source struct {
	file    string
	folder  string // From the root, with slashes.
	test    bool   // _test.go, or in a package of tests.
	imports []string
}

func sources(t *testing.T) []source {
	t.Helper()
	var all []source
	root := ".."
	err := filepath.WalkDir(root, func(path string, e fs.DirEntry, err error) error {
		if err != nil {
			return err
		}
		if e.IsDir() {
			if name := e.Name(); name == "testdata" || name == "node_modules" || path != root && strings.HasPrefix(name, ".") {
				return filepath.SkipDir
			}
			if _, err := os.Stat(filepath.Join(path, "go.mod")); err == nil && path != root {
				return filepath.SkipDir // Another module, which only makes packages.
			}
			return nil
		}
		if strings.HasSuffix(path, ".go") {
			all = append(all, parseSource(t, root, path))
		}
		return nil
	})
	if err != nil {
		t.Fatal(err)
	}
	if len(all) < 50 {
		t.Fatalf("only %d Go files found: the test looks in the wrong place", len(all))
	}
	return all
}

func parseSource(t *testing.T, root, path string) source {
	t.Helper()
	f, err := parser.ParseFile(token.NewFileSet(), path, nil, parser.ImportsOnly)
	if err != nil {
		t.Fatal(err)
	}
	rel, err := filepath.Rel(root, path)
	if err != nil {
		t.Fatal(err)
	}
	folder := filepath.ToSlash(filepath.Dir(rel))
	s := source{file: filepath.ToSlash(rel), folder: folder}
	s.test = strings.HasSuffix(rel, "_test.go") || strings.HasSuffix(folder, "test") || folder == "internal/seed" || folder == "internal/tier"
	for _, i := range f.Imports {
		p, err := strconv.Unquote(i.Path.Value)
		if err != nil {
			t.Fatal(err)
		}
		s.imports = append(s.imports, p)
	}
	return s
}

// under reports whether path is prefix or below it; a module's major version
// (prefix/v2) is below it too.
func under(path, prefix string) bool {
	return path == prefix || strings.HasPrefix(path, prefix+"/")
}

func TestArrowsGoDown(t *testing.T) {
	for _, s := range sources(t) {
		if s.test || len(s.imports) == 0 {
			continue
		}
		if !slices.Contains(order, s.folder) {
			t.Errorf("%s: package %s has no place in the order", s.file, s.folder)
			continue
		}
		for _, p := range s.imports {
			path, ours := strings.CutPrefix(p, module)
			if ours && !mayImport(s.folder, path) {
				t.Errorf("%s imports %s: no arrow goes from %s to %s", s.file, p, s.folder, path)
			}
		}
	}
}

func TestOneDoorEach(t *testing.T) {
	for _, s := range sources(t) {
		if s.test {
			continue
		}
		top, _, _ := strings.Cut(s.folder, "/")
		for _, p := range s.imports {
			if p == "testing" {
				t.Errorf("%s imports testing", s.file)
			}
			for dependency, door := range doors {
				if under(p, dependency) && !under(s.folder, door) && !slices.Contains(twoDoors[dependency], top) {
					t.Errorf("%s imports %s, whose door is %s", s.file, p, door)
				}
			}
		}
	}
}

// The tests above must be able to fail.
func TestArrowTable(t *testing.T) {
	tests := map[string]struct {
		from, to string
		ok       bool
	}{
		"a service to the words of all":  {"remote", "storage/series", true},
		"the wiring to a service":        {"adapter/node", "promql", true},
		"the store to its files":         {"storage", "storage/block", true},
		"a service to a service":         {"promql", "remote", false},
		"up":                             {"storage/series", "storage", false},
		"a service to the wiring":        {"promql", "adapter/node", false},
		"a node to the load programs":    {"adapter", "bench", false},
		"planning to merging":            {"compactor/plan", "compactor/merge", false},
		"merging to planning":            {"compactor/merge", "compactor/plan", true},
		"retention to the compactor":     {"compactor/retention", "compactor", false},
		"the engine to the HTTP API":     {"promql/engine", "promql", false},
		"anybody to a package for tests": {"storage", "storage/storagetest", false},
	}
	for name, tt := range tests {
		if ok := mayImport(tt.from, tt.to); ok != tt.ok {
			t.Errorf("%s: allowed is %v", name, ok)
		}
	}
	if !under("github.com/alecthomas/kingpin/v2", "github.com/alecthomas/kingpin") || under("modernc.org/sqlitex", "modernc.org/sqlite") {
		t.Error("under is wrong")
	}
}
