package main

import (
	"context"
	"fmt"
	"io"
	"net/url"
	"os"
	"strings"
	"time"

	"github.com/alecthomas/kingpin/v2"

	"herringbone/bench/workload"
	"herringbone/internal/work"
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
	adapterFlag(c, &o.Adapter)
	return c, func(ctx context.Context) error { return record(ctx, o, os.Stdout) }
}

// recordConfig takes the addresses of the node exporter and Herringbone.
const recordConfig = `global: {scrape_interval: 15s}
scrape_configs:
  - {job_name: node, static_configs: [{targets: [%q], labels: {instance: "host-0:9100"}}]}
  - {job_name: prometheus, static_configs: [{targets: ["$ADDRESS"], labels: {instance: "host-0:9090"}}]}
  - {job_name: herringbone, static_configs: [{targets: [%[2]q], labels: {instance: "host-0:9201"}}]}
remote_write: [{url: "http://%[2]s/api/v1/write"}]
`

// record lets Prometheus scrape the three servers and write to Herringbone, and then exports the samples.
func record(ctx context.Context, o recordOptions, out io.Writer) error {
	peers := []workload.Peer{
		{Name: "node-exporter", Binary: o.NodeExporter, Version: "--version", Ready: "/metrics", Args: []string{"--web.listen-address=$ADDRESS"}},
		workload.Herringbone(o.Adapter, ""),
	}
	return workload.WithServers(ctx, "", false, peers, func(servers []*workload.Server) error {
		exporter, node, scraper := servers[0], servers[1], workload.Prometheus(o.Prometheus)
		scraper.Config = fmt.Sprintf(recordConfig, strings.TrimPrefix(exporter.Base, "http://"), strings.TrimPrefix(node.Base, "http://"))
		fmt.Fprintf(out, "recording into %s until %s\n", node.Base, time.Now().Add(o.Duration).Format(time.TimeOnly))
		// Prometheus sends its remaining samples when it stops.
		if err := workload.WithServer(ctx, scraper, func(*workload.Server) error { return work.Sleep(ctx, o.Duration) }); err != nil {
			return err
		}
		samples, err := node.Get(ctx, "/api/v1/export?"+url.Values{"match[]": {`{job!=""}`}, "skip_histograms": {"true"}}.Encode())
		if err != nil {
			return fmt.Errorf("export the recording: %w", err)
		}
		return os.WriteFile(o.Output, samples, 0o644)
	})
}
