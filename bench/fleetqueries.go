package main

import (
	"fmt"
	"strings"
)

// This file has the queries of the fleet benchmark.

// hostOverview is the top of a node dashboard. HOST stands for the matchers of one host.
var hostOverview = []string{
	`100 * (1 - avg(rate(node_cpu_seconds_total{HOST,mode="idle"}[5m])))`,
	`sum by (mode) (irate(node_cpu_seconds_total{HOST}[5m])) / scalar(count(count by (cpu) (node_cpu_seconds_total{HOST})))`,
	`sum(irate(node_cpu_seconds_total{HOST,mode=~".*irq"}[5m]))`,
	`count(count by (cpu) (node_cpu_seconds_total{HOST}))`,
	`scalar(node_load1{HOST}) * 100 / count(count by (cpu) (node_cpu_seconds_total{HOST}))`,
	`100 * (1 - node_memory_MemAvailable_bytes{HOST} / node_memory_MemTotal_bytes{HOST})`,
	`node_memory_MemTotal_bytes{HOST} - node_memory_MemFree_bytes{HOST} - node_memory_Cached_bytes{HOST} - node_memory_Buffers_bytes{HOST}`,
	`node_memory_SwapTotal_bytes{HOST} - node_memory_SwapFree_bytes{HOST}`,
	`100 - 100 * node_filesystem_avail_bytes{HOST,fstype!="tmpfs"} / node_filesystem_size_bytes{HOST,fstype!="tmpfs"}`,
	`8 * irate(node_network_receive_bytes_total{HOST}[5m])`,
	`8 * irate(node_network_transmit_bytes_total{HOST}[5m])`,
	`rate(node_disk_read_time_seconds_total{HOST}[5m]) / rate(node_disk_reads_completed_total{HOST}[5m])`,
	`rate(node_disk_write_time_seconds_total{HOST}[5m]) / rate(node_disk_writes_completed_total{HOST}[5m])`,
	`node_time_seconds{HOST} - node_boot_time_seconds{HOST}`,
}

// hostDashboard returns the overview and one query per node exporter metric, for one host.
func hostDashboard(metrics []string, instance string) []string {
	matchers := fmt.Sprintf(`instance=%q,job="node"`, instance)
	var queries []string
	for _, q := range hostOverview {
		queries = append(queries, strings.ReplaceAll(q, "HOST", matchers))
	}
	for _, name := range metrics {
		switch {
		case strings.HasSuffix(name, "_total"), strings.HasPrefix(name, "node_netstat_"), strings.HasPrefix(name, "node_vmstat_"):
			queries = append(queries, fmt.Sprintf("rate(%s{%s}[5m])", name, matchers))
		case strings.HasPrefix(name, "node_"):
			queries = append(queries, fmt.Sprintf("%s{%s}", name, matchers))
		}
	}
	return queries
}

// fleetAlerts are evaluated over all hosts.
var fleetAlerts = []string{
	`up == 0`,
	`absent(up{job="node"})`,
	`count(up == 0) / count(up) > 0.1`,
	`topk(3, scrape_duration_seconds)`,
	`node_scrape_collector_success{collector=~"cpu|meminfo|filesystem"} == 0`,
	`changes(node_boot_time_seconds[1h]) > 0`,
	`1 - avg by (instance) (rate(node_cpu_seconds_total{mode="idle"}[5m])) > 0.9`,
	`avg by (instance) (rate(node_cpu_seconds_total{mode="iowait"}[5m])) > 0.2`,
	`avg by (instance) (rate(node_cpu_seconds_total{mode="steal"}[5m])) > 0.1`,
	`node_load5 / on (instance) count by (instance) (node_cpu_seconds_total{mode="idle"}) > 8`,
	`rate(node_context_switches_total[15m]) > 1e6`,
	`node_procs_blocked > 20`,
	`node_memory_MemAvailable_bytes / node_memory_MemTotal_bytes < 0.1`,
	`node_memory_SwapFree_bytes / node_memory_SwapTotal_bytes < 0.2`,
	`rate(node_vmstat_pgmajfault[5m]) > 500`,
	`increase(node_vmstat_oom_kill[30m]) > 0`,
	`max_over_time(node_memory_Dirty_bytes[10m]) > 8e9`,
	`node_filesystem_avail_bytes{fstype!="tmpfs"} / node_filesystem_size_bytes < 0.05 and node_filesystem_readonly == 0`,
	`predict_linear(node_filesystem_avail_bytes{fstype!="tmpfs"}[1h], 4 * 3600) < 0`,
	`predict_linear(node_filesystem_avail_bytes{fstype!="tmpfs"}[6h], 24 * 3600) < 0`,
	`node_filesystem_files_free / node_filesystem_files < 0.05`,
	`node_filesystem_device_error == 1`,
	`rate(node_disk_io_time_weighted_seconds_total[5m]) > 10`,
	`rate(node_disk_read_time_seconds_total[5m]) / rate(node_disk_reads_completed_total[5m]) > 0.1`,
	`rate(node_disk_write_time_seconds_total[5m]) / rate(node_disk_writes_completed_total[5m]) > 0.1`,
	`sum by (instance) (rate(node_disk_written_bytes_total[5m])) > 5e8`,
	`rate(node_network_receive_errs_total[2m]) / rate(node_network_receive_packets_total[2m]) > 0.01`,
	`rate(node_network_transmit_errs_total[2m]) / rate(node_network_transmit_packets_total[2m]) > 0.01`,
	`sum by (instance) (rate(node_network_receive_bytes_total{device!="lo"}[5m])) > 1e9`,
	`changes(node_network_up[10m]) > 2`,
	`rate(node_netstat_Tcp_RetransSegs[5m]) / rate(node_netstat_Tcp_OutSegs[5m]) > 0.05`,
	`node_filefd_allocated / node_filefd_maximum > 0.8`,
	`node_entropy_available_bits < 100`,
	`abs(node_timex_offset_seconds) > 0.05 and deriv(node_timex_offset_seconds[5m]) >= 0`,
	`min_over_time(node_timex_sync_status[5m]) == 0 and node_timex_maxerror_seconds >= 60`,
}
