package e2e

import (
	"fmt"
	"net/http"
	"net/url"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"herringbone/internal/integrationtest"
	"herringbone/internal/tier"
)

// guide runs the commands of a migration guide between a source server and a new node.
type guide struct {
	*handbook
	source *server
}

func newGuide(t *testing.T, source *server, readyPath string) guide {
	t.Helper()
	integrationtest.Needs(t, "VictoriaMetrics, vmctl and InfluxDB")
	g := guide{&handbook{runningNode: newNode(t, ""), cwd: t.TempDir()}, source}
	g.prepareDirectory(t)
	source.start()
	g.startReady()
	await(t, source.name+" to be ready", time.Minute, func() error {
		_, err := source.get(readyPath)
		return err
	})
	return g
}

func (g guide) post(t *testing.T, path, body string) {
	t.Helper()
	if _, err := g.source.do(http.MethodPost, path, "", []byte(body)); err != nil {
		t.Fatal(err)
	}
}

// run runs the blocks for a source, whose documented address is given, and expects texts in the node's export.
func (g guide) run(t *testing.T, address string, want ...string) {
	t.Helper()
	for _, b := range docBlocks(t) {
		if b.kind != "sh "+g.source.name {
			continue
		}
		text := strings.NewReplacer(documented, g.address, address, g.source.address).Replace(b.text)
		// script provides a terminal, without which vmctl 1.79 fails.
		if out, err := g.command("script", "-qec", "set -eu\n"+text, os.DevNull); err != nil {
			t.Fatalf("%v: %v\n%s", b, err, out)
		}
	}
	got := runCommand(t, true, "export", "openmetrics", "--url="+g.url(""))
	for _, text := range want {
		if !strings.Contains(got, text) {
			t.Errorf("no %q in:\n%s", text, got)
		}
	}
}

func TestVictoriaMetricsGuide(t *testing.T) {
	tier.In(t, tier.Release)
	t.Parallel()
	address := freeAddress(t)
	g := newGuide(t, newServer(t, "victoriametrics", "victoria-metrics", address,
		"-httpListenAddr="+address, "-storageDataPath="+t.TempDir(), "-retentionPeriod=100y"), "/health")
	g.post(t, "/api/v1/import/prometheus", "ratio{job=\"a\"} 0.5 1700000000000\nratio{job=\"a\"} +Inf 1700000015000\n")
	await(t, "searchable samples", time.Minute, func() error {
		if _, err := g.source.get("/internal/force_flush"); err != nil {
			return err
		}
		text, err := g.source.get("/api/v1/export?start=0&match[]=ratio")
		if err == nil && !strings.Contains(string(text), "1700000015000") {
			err = fmt.Errorf("exported %q", text)
		}
		return err
	})
	g.run(t, "victoriametrics:8428", `ratio{job="a"} 0.5 1700000000.000`, `ratio{job="a"} +Inf 1700000015.000`)
}

func TestInfluxDBGuide(t *testing.T) {
	tier.In(t, tier.Release)
	t.Parallel()
	dir, address := t.TempDir(), freeAddress(t)
	config := fmt.Sprintf("reporting-enabled = false\nbind-address = %q\n[meta]\ndir = %q\n[data]\ndir = %q\nwal-dir = %q\n[http]\nbind-address = %q\n",
		freeAddress(t), dir+"/meta", dir+"/data", dir+"/wal", address)
	if err := os.WriteFile(filepath.Join(dir, "influxdb.conf"), []byte(config), 0o600); err != nil {
		t.Fatal(err)
	}
	g := newGuide(t, newServer(t, "influxdb", "influxd", address, "-config", filepath.Join(dir, "influxdb.conf")), "/ping")
	g.post(t, "/query?q="+url.QueryEscape("CREATE DATABASE telegraf"), "")
	g.post(t, "/write?db=telegraf", "room,host=a temp=20.5 1700000000000000000\n")
	// Debian does not package influx_inspect, so this stands in for its output.
	const exported = `# DDL\nCREATE DATABASE telegraf WITH NAME autogen\n# DML\n# CONTEXT-DATABASE:telegraf\n# CONTEXT-RETENTION-POLICY:autogen\nroom,host=a temp=21 1700000015000000000\n`
	if out, err := g.command("sh", "-euc", "printf '"+exported+"' | gzip > telegraf.lp.gz"); err != nil {
		t.Fatalf("%v: %s", err, out)
	}
	g.run(t, "influxdb:8086", `room_temp{db="telegraf",host="a"} 20.5 1700000000.000`, `room_temp{db="telegraf",host="a"} 21 1700000015.000`)
}
