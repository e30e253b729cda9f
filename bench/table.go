package main

import (
	"context"
	"fmt"
	"io"
	"slices"
	"text/tabwriter"

	"herringbone/bench/workload"
)

// serverTable has one column for each server of a comparison.
type serverTable struct {
	servers []*workload.Server
	rows    []tableRow
}

// tableRow is one measurement of all servers that it applies to.
type tableRow struct {
	Name   string             `json:"name"`
	Values map[string]float64 `json:"values"`           // By server.
	Target float64            `json:"target,omitempty"` // The highest ratio to VictoriaMetrics that the project aims for.
}

// addRow adds a row with one value for each server.
func (r *serverTable) addRow(name string, target float64, value func(i int, s *workload.Server) (float64, error)) (err error) {
	row := tableRow{Name: name, Values: map[string]float64{}, Target: target}
	for i, s := range r.servers {
		if row.Values[s.Peer.Name], err = value(i, s); err != nil {
			return fmt.Errorf("%s: %s: %w", name, s.Peer.Name, err)
		}
	}
	r.rows = append(r.rows, row)
	return nil
}

// addDiskUse waits until each server has finished flushing and merging, and measures its live files with samples and
// indexes. The directories also hold files that compaction has replaced, so the sizes come from the servers' metrics.
func (r *serverTable) addDiskUse(ctx context.Context, name string, target float64, samples int64) error {
	return r.addRow(name, target, func(_ int, s *workload.Server) (float64, error) {
		if err := s.WaitIdle(ctx); err != nil {
			return 0, err
		}
		size, err := s.Metric(ctx, s.Peer.Size...)
		if err == nil && size == 0 {
			err = fmt.Errorf("the metrics %v are missing or 0", s.Peer.Size)
		}
		return size / float64(samples), err
	})
}

// cpuSeconds is the CPU time of a server since it started.
func cpuSeconds(_ int, s *workload.Server) (float64, error) {
	d, err := workload.CPUTime(s.PID())
	return d.Seconds(), err
}

// peakMegabytes is the peak memory of a server since it started.
func peakMegabytes(_ int, s *workload.Server) (float64, error) {
	m, err := workload.ReadMemory(s.PID())
	return float64(m.Peak) / 1e6, err
}

func (r *serverTable) print(out io.Writer) {
	baseline := slices.ContainsFunc(r.servers, func(s *workload.Server) bool { return s.Peer.Name == baselineServer })
	t := tabwriter.NewWriter(out, 0, 0, 2, ' ', 0)
	fmt.Fprint(t, "\nWorkload")
	for _, s := range slices.Backward(r.servers) {
		fmt.Fprint(t, "\t", s.Peer.Name)
	}
	fmt.Fprint(t, "\therringbone / victoria-metrics\ttarget")
	if baseline {
		fmt.Fprint(t, "\therringbone / baseline")
	}
	for _, row := range r.rows {
		fmt.Fprint(t, "\n", row.Name)
		for _, s := range slices.Backward(r.servers) {
			fmt.Fprint(t, "\t", row.cell(s.Peer.Name))
		}
		ratio, verdict := workload.Ratio(row.Values["herringbone"], row.Values[victoriaServer]), ""
		if row.Target > 0 && ratio > row.Target {
			verdict = " (missed)"
		}
		fmt.Fprintf(t, "\t%s\t%s%s", known("%.2f", ratio), known("%.2f", row.Target), verdict)
		if baseline {
			fmt.Fprint(t, "\t", known("%.2f", workload.Ratio(row.Values["herringbone"], row.Values[baselineServer])))
		}
	}
	fmt.Fprintln(t)
	_ = t.Flush()
}

func (row tableRow) cell(server string) string {
	switch v, ok := row.Values[server]; {
	case !ok:
		return "-"
	case v >= 1000:
		return fmt.Sprintf("%.0f", v)
	default:
		return fmt.Sprintf("%.4g", v)
	}
}
