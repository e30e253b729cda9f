package e2e

import (
	"context"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"log/slog"
	"net/http"
	"net/url"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"
	"time"

	promconfig "github.com/prometheus/prometheus/config"
	"github.com/prometheus/prometheus/model/labels"
	"go.yaml.in/yaml/v3"

	"herringbone/adapter/server/servertest"
	"herringbone/internal/integrationtest"
	"herringbone/internal/tier"
	"herringbone/sql/duck"
)

// documented is the address that the documents show.
const documented = "127.0.0.1:9201"

// codeBlock is a fenced code block in the documentation.
type codeBlock struct {
	file string
	line int
	kind string // The info string after the opening fence. It selects the check; see runBlock.
	text string
}

func (b codeBlock) String() string {
	return fmt.Sprintf("%s:%d", strings.TrimPrefix(b.file, "../../"), b.line)
}

// docFiles returns the READMEs and all pages under docs. The guide to tokens creates a file that other pages
// use, so it precedes them. The rest are in lexical order.
func docFiles(t testing.TB) []string {
	t.Helper()
	const tokens = "../../docs/operating/tokens.md"
	files := []string{"../../README.md", "../../bench/README.md", tokens}
	err := filepath.WalkDir("../../docs", func(name string, _ fs.DirEntry, err error) error {
		if filepath.Ext(name) == ".md" && name != tokens {
			files = append(files, name)
		}
		return err
	})
	if err != nil {
		t.Fatal(err)
	}
	return files
}

// docBlocks returns the code blocks of docFiles in order, including those indented in lists.
func docBlocks(t testing.TB) []codeBlock {
	t.Helper()
	var all []codeBlock
	for _, file := range docFiles(t) {
		text, err := os.ReadFile(file)
		if err != nil {
			t.Fatal(err)
		}
		open, indent := false, ""
		for i, line := range strings.Split(string(text), "\n") {
			kind, fence := strings.CutPrefix(strings.TrimLeft(line, " "), "```")
			switch {
			case fence && !open:
				all = append(all, codeBlock{file: file, line: i + 1, kind: kind})
				open, indent = true, line[:strings.IndexByte(line, '`')]
			case fence:
				open = false
			case open:
				all[len(all)-1].text += strings.TrimPrefix(line, indent) + "\n"
			}
		}
		if open {
			t.Fatalf("%v: the code block is not closed", all[len(all)-1])
		}
	}
	return all
}

// blocks returns the two blocks of a document that have a text, such as the way there and back.
func blocks(t *testing.T, file, text string) (first, second string) {
	t.Helper()
	var found []string
	for _, b := range docBlocks(t) {
		if filepath.Base(b.file) == file && strings.Contains(b.text, text) {
			found = append(found, b.text)
		}
	}
	if len(found) != 2 {
		t.Fatalf("%s has %d blocks with %s", file, len(found), text)
	}
	return found[0], found[1]
}

// handbook is a node with data, on which the blocks of the documents are run.
type handbook struct {
	*runningNode
	cwd string // Has data, bin/herringbone and what the blocks write.
}

// exceptions lists the shell blocks that cannot simply be run against the test node. The first
// entry whose pattern matches the start of a line applies to the whole block.
var exceptions = []struct {
	pattern string
	check   func(*handbook, *testing.T, codeBlock) // If nil, the block runs after the node has stopped.
}{
	// These never exit, take too long, or run this test.
	{`make `, (*handbook).checkMake},
	{`herringbone (--[a-z]+\.|run\b)`, (*handbook).checkFlags},
	{`herringbone bench`, (*handbook).checkFlags},
	// These need other systems and have their own tests.
	{`herringbone migrate-storage`, (*handbook).checkFlags},
	{`herringbone import tsdb`, (*handbook).checkFlags},
	// These need the data directory of a stopped node.
	{`herringbone (compact|catalog rebuild|fsck)`, nil},
}

// TestDocuments runs every command, configuration and SQL statement that README
// and docs show.
func TestDocuments(t *testing.T) {
	tier.In(t, tier.Normal)
	t.Parallel()
	integrationtest.Needs(t, "curl and the other programs that the manual uses")
	blocks := docBlocks(t)
	h := newHandbook(t)
	used := make([]bool, len(exceptions))
	var later []codeBlock
	count := map[string]int{}
	for _, b := range blocks {
		count[b.kind]++
		h.runBlock(t, b, used, &later)
	}
	h.checkMetrics(t)
	h.checkEndpoints(t)
	h.process.stop()
	run(t, "cp", h.config, filepath.Join(h.cwd, "herringbone.yml")) // Offline commands need the node's configuration.
	for _, b := range later {
		h.runShell(t, b)
	}
	for i, e := range exceptions {
		if !used[i] {
			t.Errorf("the exception %q no longer matches any block", e.pattern)
		}
	}
	t.Logf("blocks: %v", count)
	for kind, least := range map[string]int{"sh": 20, "sql": 3, "yaml": 3, "yaml prometheus": 1, "yaml grafana": 1, "yaml web": 1, "sql duckdb": 1} {
		if count[kind] < least {
			t.Errorf("%d blocks of kind %q, want %d", count[kind], kind, least)
		}
	}
}

func (h *handbook) runBlock(t *testing.T, b codeBlock, used []bool, later *[]codeBlock) {
	switch b.kind {
	case "", "text", "json", "ini", "toml", "nginx", "python", "mermaid": // Not checked.
	case "sh victoriametrics", "sh influxdb": // The tests in guides_test.go and migration_test.go run these.
	case "sh kubernetes": // The tests in kuberollout_test.go run these.
	case "sql report": // TestSQLRecipes compares these with a model.
	case "sh guide": // TestOperatorGuides runs these.
	case "sh histograms", "sql histograms": // The tests in histogramguides_test.go run these.
	case "sql iceberg", "sql iceberg-duckdb": // TestInteropIceberg runs these.
	case "sh views", "sql views": // TestViewsGuide runs these.
	case "sql postgres_fdw": // TestPostgresFDW runs these.
	case "sh":
		for i, e := range exceptions {
			if !regexp.MustCompile(`(?m)^` + e.pattern).MatchString(b.text) {
				continue
			}
			used[i] = true
			if e.check == nil {
				*later = append(*later, b)
			} else {
				e.check(h, t, b)
			}
			return
		}
		h.runShell(t, b)
		if strings.Contains(b.text, "clean_tombstones") {
			// This removes the downsampled files that a delete touches. Later blocks query them, so
			// recompute them now: the node's own compaction interval is a day.
			if _, err := h.do(http.MethodPost, "/-/compact", "", nil); err != nil {
				t.Errorf("%v: %v", b, err)
			}
		}
	case "sql", "sql promql": // Package sqlrows also runs the first kind, without a PromQL engine.
		h.runSQL(t, b)
	case "promql":
		h.runPromQL(t, b)
	case "sql duckdb":
		h.runDuckDB(t, b)
	case "yaml":
		h.checkConfig(t, b, "--config.file")
	case "yaml web":
		h.checkConfig(t, b, "--web.listen-address=:0", "--web.config.file")
	case "yaml prometheus":
		checkPrometheusConfig(t, b)
	case "yaml grafana":
		checkGrafana(t, b)
	case "yaml collector", "yaml kubernetes":
		if err := yaml.Unmarshal([]byte(b.text), new(map[string]any)); err != nil {
			t.Errorf("%v: %v", b, err)
		}
	default:
		t.Errorf("%v: unknown kind of code block %q", b, b.kind)
	}
}

// handbookConfig measures itself often and compacts when it is asked to.
const handbookConfig = `
self_monitoring: {interval: 1s}
compaction: {interval: 24h, level0_files: 2, level0_age: 0s, lateness: 0s, settle: 0s, late_age: 0s}
scrub: {rate: 0B}
limits: {requests_in_flight: 1000}
receive_relabel_configs: [{source_labels: [__name__], regex: nothing, action: drop}]
downsampling: [{resolution: 5m, after: 1h}]
`

func newHandbook(t *testing.T) *handbook {
	t.Helper()
	n := newNode(t, handbookConfig)
	for i, a := range n.args {
		if a == "--self-monitoring=false" {
			n.args[i] = "--self-monitoring=true"
		}
	}
	h := &handbook{runningNode: n, cwd: filepath.Dir(n.dir)}
	h.prepareDirectory(t)
	n.startReady()
	h.writeOldDays(t)
	n.flush()
	if _, err := n.do(http.MethodPost, "/-/compact", "", nil); err != nil {
		t.Fatal(err)
	}
	await(t, "rates of the node's own metrics", time.Minute, func() error {
		m, err := n.query("(rate(herringbone_http_requests_total[5m]))[1ms:1ms]", time.Now())
		if err == nil && len(m) == 0 {
			err = errors.New("none yet")
		}
		return err
	})
	n.flush() // So that files hold something new.
	return h
}

// prepareDirectory makes what the blocks find where they are run: the binary, a
// certificate, a password, and a curl that fails when the answer is an error.
func (h *handbook) prepareDirectory(t *testing.T) {
	t.Helper()
	err := errors.Join(
		os.Mkdir(filepath.Join(h.cwd, "bin"), 0o755),
		os.Symlink(adapterBinary, filepath.Join(h.cwd, "bin", "herringbone")),
		os.WriteFile(filepath.Join(h.cwd, "postgres.password"), []byte("secret\n"), 0o600),
		os.WriteFile(filepath.Join(h.cwd, ".curlrc"), []byte("fail-with-body\nshow-error\nmax-time = 60\n"), 0o600),
	)
	if err != nil {
		t.Fatal(err)
	}
	for _, name := range []string{"server", "node", "ca"} {
		servertest.MakeCertificate(t, filepath.Join(h.cwd, name+".crt"), filepath.Join(h.cwd, name+".key"))
	}
}

// writeOldDays writes the metrics that the documents name, for days that are over:
// the one before yesterday, and for the job that is deleted also one of 2025.
func (h *handbook) writeOldDays(t *testing.T) {
	t.Helper()
	recent := daysAgo(t, 2)
	var list []sent
	for job, days := range map[string][]time.Time{
		"herringbone": {recent}, "old": {time.Date(2025, 12, 30, 0, 0, 0, 0, time.UTC), recent},
	} {
		for _, name := range []string{"up", "go_goroutines"} {
			s := sent{labels: labels.FromStrings("__name__", name, "instance", documented, "job", job)}
			for _, day := range days {
				for i := range int64(24 * 60) {
					s.points = append(s.points, floatPoint(day.UnixMilli()+i*60_000, float64(i%7)))
				}
			}
			list = append(list, s)
		}
	}
	h.mustSend(protocolTwo, list)
}

var (
	// clientCommand matches a command that connects to a node, and the rest of its line.
	clientCommand = regexp.MustCompile(`(herringbone (?:sql|check-health|retention status|rules backfill|tenant [a-z]+|token (?:create|list|set|revoke)|(?:import|export) [a-z]+))(.*)`)
	urlHost       = regexp.MustCompile(`\b[a-z0-9]+://([^/\s'"]+)`)
)

// runShell runs a block against the test node, and fails on an error or an empty result. It returns the output.
func (h *handbook) runShell(t *testing.T, b codeBlock) string {
	t.Helper()
	for _, m := range urlHost.FindAllStringSubmatch(b.text, -1) {
		if m[1] != documented {
			t.Errorf("%v: an sh block may only connect to %s; use a text block for %s", b, documented, m[0])
			return ""
		}
	}
	text := strings.NewReplacer(documented, h.address, "\\\n", "").Replace(b.text)
	text = clientCommand.ReplaceAllStringFunc(text, func(line string) string {
		if strings.Contains(line, " --url") {
			return line
		}
		return clientCommand.ReplaceAllString(line, "$1 --url=http://"+h.address+"$2")
	})
	out, err := h.command("sh", "-euc", text)
	for _, bad := range []string{`"status":"error"`, `"result":[]`, `"data":[]`, "(0 rows)"} {
		if strings.Contains(out, bad) {
			err = errors.Join(err, fmt.Errorf("the output has %s", bad))
		}
	}
	if err != nil {
		t.Errorf("%v: %v\n%s\n%s", b, err, text, out)
	}
	if testing.Verbose() { // Otherwise the output of all blocks would bury the one that failed.
		t.Logf("%v: %.300s", b, out)
	}
	return out
}

// command runs a program in the handbook's directory, with an empty input that is
// no terminal.
func (h *handbook) command(name string, args ...string) (string, error) {
	ctx, cancel := context.WithTimeout(context.Background(), 2*time.Minute)
	defer cancel()
	c := exec.CommandContext(ctx, name, args...)
	c.Dir, c.Stdin = h.cwd, strings.NewReader("")
	c.Env = append(os.Environ(), "CURL_HOME="+h.cwd, "HOME="+h.cwd, "PATH="+filepath.Join(h.cwd, "bin")+":"+os.Getenv("PATH"))
	out, err := c.CombinedOutput()
	return string(out), err
}

// runPromQL asks each line.
func (h *handbook) runPromQL(t *testing.T, b codeBlock) {
	t.Helper()
	for _, line := range strings.Split(strings.TrimSpace(b.text), "\n") {
		if _, err := h.call("query", url.Values{"query": {line}}); err != nil {
			t.Errorf("%v: %v", b, err)
		}
	}
}

func (h *handbook) runSQL(t *testing.T, b codeBlock) {
	t.Helper()
	file := filepath.Join(h.cwd, "block.sql")
	if err := os.WriteFile(file, []byte(b.text), 0o600); err != nil {
		t.Fatal(err)
	}
	out, err := h.command(adapterBinary, "sql", "--url=http://"+h.address, "--file="+file)
	if err != nil || strings.Contains(out, "(0 rows)") {
		t.Errorf("%v: %v\n%s\n%s", b, err, b.text, out)
	}
}

// runDuckDB runs a block by DuckDB alone.
func (h *handbook) runDuckDB(t *testing.T, b codeBlock) {
	t.Helper()
	db, err := duck.Open(duck.Options{Threads: 2, Unlocked: true})
	if err != nil {
		t.Fatal(err)
	}
	defer db.Close()
	text := strings.NewReplacer("'data/", "'"+h.dir+"/", "'files.jsonl'", "'"+filepath.Join(h.cwd, "files.jsonl")+"'").Replace(b.text)
	rows := int64(0)
	for _, statement := range strings.SplitAfter(text, ";\n") {
		if strings.TrimSpace(statement) == "" {
			continue
		}
		r, err := db.Query(context.Background(), statement, duck.Params{})
		if err != nil {
			t.Errorf("%v: %v\n%s", b, err, statement)
			return
		}
		for r.Next() {
			rows += r.Batch().NumRows()
		}
		err = r.Err()
		r.Close()
		if err != nil {
			t.Errorf("%v: %v\n%s", b, err, statement)
			return
		}
	}
	if rows < 100 {
		t.Errorf("%v: %d rows", b, rows)
	}
}

// checkConfig asks herringbone check-config; the last flag takes the block's file.
func (h *handbook) checkConfig(t *testing.T, b codeBlock, flags ...string) {
	t.Helper()
	file := filepath.Join(h.cwd, "block.yml")
	text := strings.ReplaceAll(b.text, "/etc/herringbone/", h.cwd+"/")
	if err := os.WriteFile(file, []byte(text), 0o600); err != nil {
		t.Fatal(err)
	}
	flags[len(flags)-1] += "=" + file
	if out, err := h.command(adapterBinary, append([]string{"check-config"}, flags...)...); err != nil {
		t.Errorf("%v: %v\n%s", b, err, out)
	}
}

func checkPrometheusConfig(t *testing.T, b codeBlock) {
	t.Helper()
	c, err := promconfig.Load(b.text, slog.New(slog.NewTextHandler(io.Discard, nil)))
	if err != nil {
		t.Errorf("%v: %v", b, err)
		return
	}
	if len(c.RemoteWriteConfigs)+len(c.RemoteReadConfigs) == 0 {
		t.Errorf("%v: neither remote write nor remote read", b)
	}
	for _, w := range c.RemoteWriteConfigs {
		if w.URL.Port() != "9201" || w.URL.Path != "/api/v1/write" {
			t.Errorf("%v: writes to %v", b, w.URL)
		}
	}
	for _, r := range c.RemoteReadConfigs {
		if r.URL.Host != documented || r.URL.Path != "/api/v1/read" {
			t.Errorf("%v: reads from %v", b, r.URL)
		}
	}
}

func checkGrafana(t *testing.T, b codeBlock) {
	t.Helper()
	var c struct {
		APIVersion  int `yaml:"apiVersion"`
		DataSources []struct {
			Name, Type, URL string
			OrgID           int               `yaml:"orgId"`
			JSONData        map[string]string `yaml:"jsonData"`
			BasicAuth       bool              `yaml:"basicAuth"`
			BasicAuthUser   string            `yaml:"basicAuthUser"`
			SecureJSONData  map[string]string `yaml:"secureJsonData"`
		} `yaml:"datasources"`
	}
	dec := yaml.NewDecoder(strings.NewReader(b.text))
	dec.KnownFields(true)
	if err := dec.Decode(&c); err != nil {
		t.Errorf("%v: %v", b, err)
		return
	}
	if c.APIVersion != 1 || len(c.DataSources) != 1 {
		t.Errorf("%v: %+v", b, c)
		return
	}
	if d := c.DataSources[0]; d.Name == "" || d.Type != "prometheus" || d.URL != "http://"+documented {
		t.Errorf("%v: %+v", b, d)
	}
}

// checkMake asks make for what it would do.
func (h *handbook) checkMake(t *testing.T, b codeBlock) {
	t.Helper()
	for _, m := range regexp.MustCompile(`(?m)^make (\S+)`).FindAllStringSubmatch(b.text, -1) {
		if out, err := exec.Command("make", "-n", "-C", "../..", m[1]).CombinedOutput(); err != nil {
			t.Errorf("%v: make %s: %v\n%s", b, m[1], err, out)
		}
	}
}

// checkFlags asks the help of each command for the flags that the block uses.
func (h *handbook) checkFlags(t *testing.T, b codeBlock) {
	t.Helper()
	if err := findBench(); err != nil {
		t.Fatal(err)
	}
	for _, line := range strings.Split(strings.TrimSpace(strings.ReplaceAll(b.text, "\\\n", " ")), "\n") {
		line, _, _ = strings.Cut(line, "#")
		words := strings.Fields(line)
		if len(words) == 0 {
			continue
		}
		var command, flags []string
		for _, word := range words[1:] {
			switch name, _, _ := strings.Cut(word, "="); {
			case strings.HasPrefix(word, "--"):
				flags = append(flags, strings.TrimPrefix(name, "--"))
			case len(flags) == 0:
				command = append(command, word)
			}
		}
		help, err := h.command(adapterBinary, append(command, "--help")...)
		if err != nil {
			t.Errorf("%v: %q: %v\n%s", b, line, err, help)
		}
		for _, f := range flags {
			if !regexp.MustCompile(`--(\[no-\])?` + regexp.QuoteMeta(f) + `[= \n]`).MatchString(help) {
				t.Errorf("%v: %q has no flag --%s", b, line, f)
			}
		}
	}
}

// docText is all of README and docs.
func docText(t testing.TB) string {
	t.Helper()
	var all strings.Builder
	for _, file := range docFiles(t) {
		text, err := os.ReadFile(file)
		if err != nil {
			t.Fatal(err)
		}
		all.Write(text)
	}
	return all.String()
}

// Metrics that only a node has whose files are in an object store, or that forwards samples.
const (
	objectMetrics  = "herringbone_object_"
	forwardMetrics = "herringbone_forward_"
)

// checkMetrics: metrics that the documents name are there.
func (h *handbook) checkMetrics(t *testing.T) {
	t.Helper()
	h.checkDocumented(func(name string) bool {
		// These have series only for rule groups, a tenant with the problem, limits per team, an issuer or a declared token. Other tests check them.
		optional := []string{"herringbone_compactor_bad_partitioning", "herringbone_team_limit_used_ratio", "herringbone_oidc_provider_up", "herringbone_token_file_usable"}
		if slices.Contains(ruleGroupMetrics, name) || slices.Contains(optional, name) {
			return false
		}
		return !strings.HasPrefix(name, objectMetrics) && !strings.HasPrefix(name, forwardMetrics) && name != snapshotAge
	})
}

func (s *server) checkDocumented(which func(name string) bool) {
	t := s.t
	t.Helper()
	text, err := s.get("/metrics")
	if err != nil {
		t.Fatal(err)
	}
	// The reference is generated from the source and also lists metrics that this node does not expose.
	reference, err := os.ReadFile("../../docs/reference/metrics.md")
	if err != nil {
		t.Fatal(err)
	}
	for _, m := range regexp.MustCompile(`# TYPE (herringbone_\w+) (\w+)`).FindAllStringSubmatch(string(text), -1) {
		if m[1] != "herringbone_build_info" && !strings.Contains(string(reference), "| `"+m[1]+"` | "+m[2]+" |") {
			t.Errorf("the metrics reference does not list the %s %s", m[2], m[1])
		}
	}
	otherPages := strings.Replace(docText(t), string(reference), "", 1)
	for _, name := range regexp.MustCompile(`herringbone_[a-z0-9_]+`).FindAllString(otherPages, -1) {
		if which(name) && !strings.Contains(string(text), "# TYPE "+strings.TrimSuffix(name, "_bucket")+" ") {
			t.Errorf("the documents name the metric %s, which /metrics does not have", name)
		}
	}
}

// checkEndpoints: endpoints that the documents name are served.
func (h *handbook) checkEndpoints(t *testing.T) {
	t.Helper()
	found := 0
	inText := regexp.MustCompile("`(GET|POST) (/[^`]*)`")
	inReference := regexp.MustCompile("(?m)^\\| (GET)[A-Z, ]* \\| `(/[^`{]*)`") // Read-only rows without path parameters.
	text := docText(t)
	for _, m := range append(inText.FindAllStringSubmatch(text, -1), inReference.FindAllStringSubmatch(text, -1)...) {
		found++
		_, err := h.do(m[1], m[2], "", nil)
		var a *answerError
		if errors.As(err, &a) && (a.status == http.StatusNotFound || a.status == http.StatusMethodNotAllowed) {
			t.Errorf("%s %s: %v", m[1], m[2], err)
		}
	}
	if found < 15 {
		t.Errorf("only %d endpoints found", found)
	}
}
