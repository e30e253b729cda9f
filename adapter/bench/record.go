package main

import (
	"context"
	"errors"
	"fmt"
	"io"
	"net/http"
	"net/url"
	"os"
	"path/filepath"
	"strings"
	"time"

	"github.com/alecthomas/kingpin/v2"

	"herringbone/adapter/bench/workload"
)

// This file records real exporters for the fleet benchmark.

type recordOptions struct {
	Output                            string
	Duration                          time.Duration
	NodeExporter, Prometheus, Adapter string
}

func recordCommand(app *kingpin.Application) (*kingpin.CmdClause, func(context.Context) error) {
	c := app.Command("record", "Record the metrics of a node exporter, a Prometheus server and a Herringbone node on this machine, for the fleet command.")
	var o recordOptions
	c.Arg("file", "File to write, in the JSON lines format of /api/v1/export.").Required().StringVar(&o.Output)
	c.Flag("duration", "Length of the recording.").Default("55m").DurationVar(&o.Duration)
	c.Flag("node-exporter", "Path to the node exporter binary.").Default("node_exporter").StringVar(&o.NodeExporter)
	c.Flag("prometheus", "Path to the Prometheus binary.").Default("prometheus").StringVar(&o.Prometheus)
	c.Flag("adapter", "Path to the herringbone binary. By default, it is looked up next to this binary and then in PATH.").StringVar(&o.Adapter)
	return c, func(ctx context.Context) error { return record(ctx, o, os.Stdout) }
}

// recordConfig takes the addresses of the node exporter, Prometheus and Herringbone.
const recordConfig = `global: {scrape_interval: 15s}
scrape_configs:
  - {job_name: node, static_configs: [{targets: [%q], labels: {instance: "host-0:9100"}}]}
  - {job_name: prometheus, static_configs: [{targets: [%q], labels: {instance: "host-0:9090"}}]}
  - {job_name: herringbone, static_configs: [{targets: [%[3]q], labels: {instance: "host-0:9201"}}]}
remote_write: [{url: "http://%[3]s/api/v1/write"}]
`

// record lets Prometheus scrape the three servers and write to Herringbone, and then exports the samples.
func record(ctx context.Context, o recordOptions, out io.Writer) (err error) {
	if o.Adapter, err = workload.Adapter(o.Adapter); err != nil {
		return err
	}
	root, err := os.MkdirTemp("", "herringbone-bench-")
	if err != nil {
		return err
	}
	defer func() { err = errors.Join(err, os.RemoveAll(root)) }()
	exporter, err := workload.Peer{
		Name: "node-exporter", Binary: o.NodeExporter, Version: []string{"--version"}, Ready: "/metrics",
		Args: func(_, address string) ([]string, error) { return []string{"--web.listen-address=" + address}, nil },
	}.Start(ctx, root)
	if err != nil {
		return err
	}
	defer func() { err = errors.Join(err, exporter.Stop()) }()
	peers := workload.All(o.Prometheus, "", o.Adapter)
	node, err := peers[2].Start(ctx, root)
	if err != nil {
		return err
	}
	defer func() { err = errors.Join(err, node.Stop()) }()
	peers[0].Args = func(dir, address string) ([]string, error) {
		file := filepath.Join(filepath.Dir(dir), "prometheus.yml")
		text := fmt.Sprintf(recordConfig, strings.TrimPrefix(exporter.Base, "http://"), address, strings.TrimPrefix(node.Base, "http://"))
		return []string{"--config.file=" + file, "--storage.tsdb.path=" + dir, "--web.listen-address=" + address}, os.WriteFile(file, []byte(text), 0o644)
	}
	scraper, err := peers[0].Start(ctx, root)
	if err != nil {
		return err
	}
	fmt.Fprintf(out, "recording into %s until %s\n", node.Base, time.Now().Add(o.Duration).Format(time.TimeOnly))
	// Prometheus sends its remaining samples when it stops.
	if err := errors.Join(workload.Pause(ctx, o.Duration), scraper.Stop()); err != nil {
		return err
	}
	samples, err := get(ctx, workload.NewClient(1, time.Minute), node.Base+"/api/v1/export?"+url.Values{"match[]": {`{job!=""}`}}.Encode())
	if err != nil {
		return fmt.Errorf("export the recording: %w", err)
	}
	return os.WriteFile(o.Output, samples, 0o644)
}

// get returns the body of a successful response.
func get(ctx context.Context, client *http.Client, address string) ([]byte, error) {
	return request(ctx, client, http.MethodGet, address, nil)
}

func request(ctx context.Context, client *http.Client, method, address string, body io.Reader) ([]byte, error) {
	req, err := http.NewRequestWithContext(ctx, method, address, body)
	if err != nil {
		return nil, err
	}
	resp, err := client.Do(req)
	if err != nil {
		return nil, err
	}
	defer resp.Body.Close()
	if resp.StatusCode/100 != 2 {
		return nil, fmt.Errorf("%s: %s", resp.Status, workload.Excerpt(resp.Body))
	}
	return io.ReadAll(io.LimitReader(resp.Body, workload.MaxAnswer))
}
