package main

import (
	"fmt"
	"io"
	"text/tabwriter"

	"herringbone/bench/workload"
)

// This file has the results and targets of the bucket benchmark.

// The measurements. "60 days" is the whole history if that is shorter.
const (
	lookupWithoutTombstones = "Lookup CPU without tombstones"
	lookupWithRule          = "Lookup CPU with a retention rule"
	lookupWithDelete        = "Lookup CPU with the rule and a pending delete"
	oneDayDashboard         = "One pod's dashboard, last day, cold"
	recentHistogram         = "One pod's histogram, 60 days, cold"
	recentMetricNames       = "Metric names, 60 days, cold"
	wholeDashboard          = "One pod's dashboard, all days, cold"
	coldNames               = "Metric and label names, all days, cold"
	warmNames               = "Metric and label names, all days, warm"
	oneSeriesInPromQL       = "One series in PromQL, 60 days, cold"
	oneSeriesInSQL          = "One series in SQL, 60 days, cold"
	absentPodDelete         = "Delete request that matches nothing, cold"
	deleteRewrite           = "Compaction after deleting one pod"
)

var bucketLoadNames = []string{
	lookupWithoutTombstones, lookupWithRule, lookupWithDelete, oneDayDashboard, recentHistogram, recentMetricNames,
	wholeDashboard, coldNames, warmNames, oneSeriesInPromQL, oneSeriesInSQL, absentPodDelete, deleteRewrite,
}

// bucketResult has the measurements of one binary.
type bucketResult struct {
	Server         string                `json:"server"`
	Files          int                   `json:"files"`
	Bytes          int64                 `json:"bytes"`
	FilesWithPod   int                   `json:"files_with_deleted_pod"`
	FilesRewritten int                   `json:"files_rewritten"`
	Loads          map[string]loadResult `json:"loads"`
}

type loadResult struct {
	workload.Traffic
	Seconds    float64 `json:"seconds"`
	CPUSeconds float64 `json:"cpu_seconds"`
	TimedOut   bool    `json:"timed_out,omitempty"` // The figures are those until then.
	Failed     bool    `json:"failed,omitempty"`
}

func (l loadResult) complete() bool { return !l.TimedOut && !l.Failed }

// format shows a figure of the load, which is only a lower bound after a timeout.
func (l loadResult) format(format string, v float64) string {
	switch {
	case l.Failed:
		return "failed"
	case l.TimedOut:
		return "timeout after " + fmt.Sprintf(format, v)
	default:
		return fmt.Sprintf(format, v)
	}
}

// bucketTarget is a figure of one load, and the highest value that the project aims for.
type bucketTarget struct {
	name       string
	load       string
	relativeTo string // If set, the figure is divided by that of this load.
	figure     func(loadResult) float64
	format     string
	limit      float64
}

func (r bucketResult) targets() []bucketTarget {
	roundTrips := func(l loadResult) float64 { return float64(l.RoundTrips) }
	seconds := func(l loadResult) float64 { return l.Seconds }
	cpu := func(l loadResult) float64 { return l.CPUSeconds }
	bytes := func(l loadResult) float64 { return float64(l.Bytes) }
	rewritten := func(loadResult) float64 { return float64(r.FilesRewritten) }
	return []bucketTarget{
		{"Round trips for one pod's histogram, 60 days, cold", recentHistogram, "", roundTrips, "%.0f", 20},
		{"Round trips for metric names, 60 days, cold", recentMetricNames, "", roundTrips, "%.0f", 20},
		{"One pod's dashboard, all days, cold (s)", wholeDashboard, "", seconds, "%.1f", 10},
		{"Metric and label names, all days, cold (s)", coldNames, "", seconds, "%.1f", 15},
		{"Metric and label names, all days, warm (s)", warmNames, "", seconds, "%.2f", 0.3},
		{"CPU of a lookup with a retention rule, relative to none", lookupWithRule, lookupWithoutTombstones, cpu, "%.1f", 2},
		{"The same with the rule and a pending delete", lookupWithDelete, lookupWithoutTombstones, cpu, "%.1f", 2},
		{"Files rewritten to delete one pod", deleteRewrite, "", rewritten, "%.0f", float64(r.FilesWithPod)},
		{"Bytes that SQL fetches for one series, relative to PromQL", oneSeriesInSQL, oneSeriesInPromQL, bytes, "%.1f", 2},
	}
}

// evaluate returns the cell of a target in the table. It is empty if the figure was not measured.
func (t bucketTarget) evaluate(r bucketResult) (cell string, met bool) {
	load, measured := r.Loads[t.load]
	if !measured {
		return "", false
	}
	v := t.figure(load)
	if t.relativeTo != "" {
		base, measured := r.Loads[t.relativeTo]
		if !measured || !base.complete() {
			return "", false
		}
		v /= t.figure(base)
	}
	return load.format(t.format, v), load.complete() && v <= t.limit
}

// printBucketResults prints the loads of each binary, and then the targets. Only the first binary is judged by them.
func printBucketResults(out io.Writer, results []bucketResult) {
	t := tabwriter.NewWriter(out, 0, 0, 2, ' ', 0)
	for _, r := range results {
		fmt.Fprintf(t, "\n%s: %d files, %s MB\tRequests\tRound trips\tMB\tCPU (s)\tTime (s)\n", r.Server, r.Files, megabytes(r.Bytes))
		for _, name := range bucketLoadNames {
			if l, measured := r.Loads[name]; measured {
				fmt.Fprintf(t, "%s\t%d\t%d\t%.1f\t%.3f\t%s\n", name, l.Requests, l.RoundTrips, float64(l.Bytes)/1e6, l.CPUSeconds, l.format("%.2f", l.Seconds))
			}
		}
	}
	fmt.Fprint(t, "\nMeasurement")
	for _, r := range results {
		fmt.Fprint(t, "\t", r.Server)
	}
	fmt.Fprintln(t, "\ttarget")
	for i, target := range results[0].targets() {
		cell, met := target.evaluate(results[0])
		if cell == "" {
			continue
		}
		fmt.Fprint(t, target.name)
		for _, r := range results {
			cell, _ := r.targets()[i].evaluate(r)
			fmt.Fprint(t, "\t", cell)
		}
		verdict := ""
		if !met {
			verdict = " (missed)"
		}
		fmt.Fprintf(t, "\t%v%s\n", target.limit, verdict)
	}
	t.Flush()
}
