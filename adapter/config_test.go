package main

import (
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/google/go-cmp/cmp"

	"herringbone/adapter/config"
)

// commandTest is a command's arguments, its exit code and part of its output.
type commandTest struct {
	args []string
	code int
	want string
}

func testCommand(t *testing.T, command string, tests map[string]commandTest) {
	t.Helper()
	for name, tt := range tests {
		t.Run(name, func(t *testing.T) {
			out, code := runAdapter(append([]string{command}, tt.args...)...)
			if code != tt.code || !strings.Contains(out, tt.want) {
				t.Errorf("exit code %d, output %q; want %d and %q", code, out, tt.code, tt.want)
			}
		})
	}
}

func TestConfigCommand(t *testing.T) {
	dir := t.TempDir()
	good, bad := filepath.Join(dir, "good.yml"), filepath.Join(dir, "bad.yml")
	writeFile(t, good, "query: {timeout: 77s}\nstorage: {retention_rules: [{match: '{a=\"b\"}', keep: 2h}]}\n")
	writeFile(t, bad, "query: {timeoutt: 1m}\n")
	testCommand(t, "config", map[string]commandTest{
		"defaults":           {nil, 0, "lookback_delta: 5m\n"},
		"file":               {[]string{"--config.file=" + good}, 0, "timeout: 1m17s\n"},
		"rules":              {[]string{"--config.file=" + good}, 0, `match: '{a="b"}'`},
		"comments":           {[]string{"--comments"}, 0, "    # How long to retain samples."},
		"reference":          {[]string{"--docs"}, 0, "| `storage.series_idle` | duration | `30m` | *Advanced.* "},
		"rare keys":          {[]string{"--all"}, 0, "series_idle: 30m\n"},
		"a flag wins":        {[]string{"--self-monitoring=false"}, 0, "self_monitoring:\n    enabled: false\n"},
		"zone":               {[]string{"--cluster.zone=west"}, 0, "zone: west\n"},
		"empty zone":         {[]string{"--cluster.zone="}, 1, "--cluster.zone is empty"},
		"features":           {[]string{"--enable-feature=use-start-timestamps,type-and-unit-labels", "--enable-feature=promql-duration-expr"}, 0, "features:\n        - use-start-timestamps\n        - type-and-unit-labels\n        - promql-duration-expr\n"},
		"unknown feature":    {[]string{"--enable-feature=time-travel"}, 1, `unknown feature "time-travel"; supported features: promql-`},
		"unknown key":        {[]string{"--config.file=" + bad}, 1, `bad.yml: line 1: unknown key "timeoutt"`},
		"unknown flag":       {[]string{"--doc"}, 1, "--doc"},
		"unexpected argment": {[]string{"docs"}, 1, "unexpected docs"},
	})
}

func TestRetentionFlagOverridesVariable(t *testing.T) {
	const (
		flag, variable           = "--storage.retention=", "HERRINGBONE_STORAGE_RETENTION="
		aliasFlag, aliasVariable = "--storage.tsdb.retention.time=", "HERRINGBONE_STORAGE_TSDB_RETENTION_TIME="
	)
	for name, tt := range map[string]struct {
		env, args []string
		want      string
	}{
		"alias over variable":         {[]string{variable + "40d"}, []string{aliasFlag + "50d"}, "retention: 50d"},
		"flag over alias variable":    {[]string{aliasVariable + "40d"}, []string{flag + "50d"}, "retention: 50d"},
		"flag over both variables":    {[]string{variable + "30d", aliasVariable + "40d"}, []string{flag + "50d"}, "retention: 50d"},
		"alias variable":              {[]string{aliasVariable + "40d"}, nil, "retention: 40d"},
		"variables that are the same": {[]string{variable + "40d", aliasVariable + "40d"}, nil, "retention: 40d"},
		"variables that differ":       {[]string{variable + "30d", aliasVariable + "40d"}, nil, "set only one"},
	} {
		cmd := adapterCommand(append([]string{"config"}, tt.args...)...)
		cmd.Env = append(cmd.Env, tt.env...)
		if out, err := cmd.CombinedOutput(); !strings.Contains(string(out), tt.want) {
			t.Errorf("%s: want %q, got %v:\n%.300s", name, tt.want, err, out)
		}
	}
}

// What herringbone config prints is a file that means the same.
func TestConfigCommandRoundTrip(t *testing.T) {
	out, code := runAdapter("config")
	printed := filepath.Join(t.TempDir(), "printed.yml")
	writeFile(t, printed, out)
	got, err := config.Load(printed)
	if err != nil || code != 0 {
		t.Fatalf("exit code %d: %v", code, err)
	}
	if diff := cmp.Diff(config.Default(), got); diff != "" {
		t.Errorf("(-default +printed):\n%s", diff)
	}
}

func TestCheckConfigCommand(t *testing.T) {
	dir := t.TempDir()
	good, bad := filepath.Join(dir, "good.yml"), filepath.Join(dir, "bad.yml")
	writeFile(t, good, "query: {timeout: 1m}\n")
	writeFile(t, bad, "query:\n  timeoutt: 1m\n")
	prometheus, shared := filepath.Join(dir, "prometheus"), filepath.Join(dir, "shared.yml")
	if err := os.MkdirAll(filepath.Join(prometheus, "chunks_head"), 0o700); err != nil {
		t.Fatal(err)
	}
	const database = "catalog: {url: 'postgres://a@localhost/x', password_file: %s}\nbucket: {url: 's3://bucket'}\ncluster: {replicas: 3, listen: '%s'}\n"
	writeFile(t, shared, fmt.Sprintf(database, good+"x", "127.0.0.1:1"))
	exposed := filepath.Join(dir, "exposed.yml")
	writeFile(t, exposed, fmt.Sprintf(database, good, "192.0.2.1:1"))
	certificate, noTLS, noAccount := filepath.Join(dir, "certificate.yml"), filepath.Join(dir, "tls.yml"), filepath.Join(dir, "azure.yml")
	writeFile(t, certificate, fmt.Sprintf(database, good, "192.0.2.1:1', cert_file: '"+good+"', key_file: '"+good+"', ca_file: '"+good))
	writeFile(t, noTLS, "catalog: {url: 'postgres://a@localhost/x?sslmode=never', password_file: /nonexistent}\nbucket: {url: 's3://bucket'}\n")
	writeFile(t, noAccount, "bucket: {url: 'azure://a'}\n")
	noSecretKey, noCertificates, noBackup := filepath.Join(dir, "s3.yml"), filepath.Join(dir, "cluster.yml"), filepath.Join(dir, "backup.yml")
	absent := filepath.Join(dir, "absent")
	writeFile(t, noSecretKey, "bucket: {url: 's3://bucket', access_key: a, secret_key_file: "+absent+"}\n")
	writeFile(t, noCertificates, fmt.Sprintf(database, good, "192.0.2.1:1', cert_file: '"+absent+"', key_file: '"+absent+"', ca_file: '"+absent))
	writeFile(t, noBackup, "backup: {every: 5m}\n")
	testCommand(t, "check-config", map[string]commandTest{
		"changed default":       {[]string{configFile(t, "bucket: {url: 's3://metrics', endpoint: 'https://minio.example', path_style: false}")}, 0, "NOTE: since 0.12.0, bucket.path_style"},
		"removed key":           {[]string{configFile(t, "query: {split_range: true}")}, 1, `unknown key "split_range"; remove it`},
		"file as argument":      {[]string{bad}, 1, `bad.yml: line 2: unknown key "timeoutt"`},
		"two files":             {[]string{good, "--config.file=" + bad}, 1, "not both"},
		"no secret key":         {[]string{noSecretKey}, 0, "WARNING: open bucket: read bucket.secret_key_file"},
		"no cluster files":      {[]string{noCertificates}, 0, "WARNING: configuration key cluster.cert_file"},
		"connect needs secrets": {[]string{shared, "--connect"}, 1, "catalog.password_file"},
		"backup without to":     {[]string{noBackup}, 1, "nothing would be backed up: set backup.to"},
		"Prometheus' data":      {[]string{"--data.dir=" + prometheus}, 1, "data directory of a Prometheus"},
		"no password":           {[]string{"--config.file=" + shared}, 0, "WARNING: read catalog.password_file"},
		"exposed to nodes":      {[]string{"--config.file=" + exposed}, 1, "cluster.listen"},
		"no certificate":        {[]string{"--config.file=" + certificate}, 1, "cluster.cert_file"},
		"unknown sslmode":       {[]string{"--config.file=" + noTLS}, 1, "catalog.url"},
		"no Azure account":      {[]string{"--config.file=" + noAccount}, 1, "storage account"},
		"data in a file":        {[]string{"--data.dir=" + good}, 1, "--data.dir"},
		"defaults":              {nil, 0, "SUCCESS: the built-in defaults are valid, but no file was checked"},
		"good file":             {[]string{"--config.file=" + good}, 0, good},
		"unknown key":           {[]string{"--config.file=" + bad}, 1, `bad.yml: line 2: unknown key "timeoutt"`},
		"no such file":          {[]string{"--config.file=" + good + "x"}, 1, "good.ymlx"},
		"web file absent":       {[]string{"--web.config.file=" + good + "x"}, 1, "good.ymlx"},
		"bad web file":          {[]string{"--web.config.file=" + bad}, 1, `bad.yml: line 1: unknown key "query"`},
		"exposed":               {[]string{"--web.listen-address=:9201"}, 1, "web.insecure-allow-unauthenticated"},
		"no address":            {[]string{"--web.listen-address=9201"}, 1, "web.listen-address"},
		"no port for OTLP":      {[]string{"--web.grpc-listen-address=4317"}, 1, "web.grpc-listen-address"},
		"bad CORS origin":       {[]string{"--web.cors.origin=("}, 1, "web.cors.origin"},
		"no time to stop":       {[]string{"--shutdown.timeout=0s"}, 1, "shutdown.timeout"},
		"unknown flag":          {[]string{"--no-such-flag"}, 1, "no-such-flag"},
	})
}
