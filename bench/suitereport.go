package main

import (
	"bytes"
	"errors"
	"fmt"
	"io"
	"slices"
	"strings"

	"herringbone/bench/workload"
)

// suiteReport checks the results of a suite and prints its rows as they finish. It is also the content of the JSON file.
type suiteReport struct {
	Rows     []suiteRow            `json:"rows"`
	Plans    map[string]planCounts `json:"plans,omitempty"` // By server, for all selected views.
	Checked  int                   `json:"checked_results"`
	Failures []string              `json:"failures,omitempty"`

	CheckedInClusters int `json:"checked_cluster_results,omitempty"` // Against one node.

	out      io.Writer
	clusters []string // The topologies that have a column.
	notes    []string // For the current row.
}

type suiteRow struct {
	Name   string       `json:"name"`
	Unit   string       `json:"unit"`
	Values measurements `json:"values"`
	Ratio  float64      `json:"ratio,omitempty"` // Of Herringbone's median to that of the cheaper peer.

	ToOneNode map[string]float64 `json:"ratios_to_one_node,omitempty"` // By topology.
}

// measurements has the value of each round, by server.
type measurements map[string][]float64

func (m measurements) add(server string, v float64) { m[server] = append(m[server], v) }

// median is 0 for a server that was not measured.
func (m measurements) median(server string) float64 {
	sorted := slices.Sorted(slices.Values(m[server]))
	if len(sorted) == 0 {
		return 0
	}
	return (sorted[(len(sorted)-1)/2] + sorted[len(sorted)/2]) / 2
}

func (m measurements) ratioToCheaperPeer() float64 {
	own := m.median(herringboneServer)
	return max(workload.Ratio(own, m.median(prometheusServer)), workload.Ratio(own, m.median(victoriaServer)))
}

const rowNameWidth = 44

var reportedServers = []string{herringboneServer, baselineServer, victoriaServer, prometheusServer}

func (r *suiteReport) addRow(name, unit string, m measurements) {
	row := suiteRow{Name: name, Unit: unit, Values: m, Ratio: m.ratioToCheaperPeer(), ToOneNode: map[string]float64{}}
	var header, line string
	column := func(width int, title, cell string) {
		header += fmt.Sprintf("%-*s ", width, title)
		line += fmt.Sprintf("%-*s ", width, cell)
	}
	column(rowNameWidth, "Row", name)
	column(8, "Unit", unit)
	for _, server := range reportedServers {
		if len(m[server]) > 0 {
			column(21, server, m.summary(server))
		}
	}
	for _, topology := range r.clusters {
		ratio := workload.Ratio(m.median(topology), m.median(herringboneServer))
		if ratio > 0 {
			row.ToOneNode[topology] = ratio
		}
		column(21, topology, m.summary(topology))
		column(11, "/ one node", known("%.2f", ratio))
	}
	column(15, "/ cheaper peer", known("%.3f", row.Ratio))
	column(0, "/ baseline", known("%.3f", workload.Ratio(m.median(herringboneServer), m.median(baselineServer))))
	if len(r.Rows) == 0 {
		fmt.Fprintln(r.out, strings.TrimSpace(header))
	}
	fmt.Fprintln(r.out, strings.TrimSpace(line))
	r.printNotes()
	r.Rows = append(r.Rows, row)
}

// summary returns the median and the range.
func (m measurements) summary(server string) string {
	values := m[server]
	if len(values) == 0 {
		return "-"
	}
	return fmt.Sprintf("%s (%s-%s)", rounded(m.median(server)), rounded(slices.Min(values)), rounded(slices.Max(values)))
}

func rounded(v float64) string {
	if v >= 100 {
		return fmt.Sprintf("%.0f", v)
	}
	return fmt.Sprintf("%.3g", v)
}

// note says something about the nth query of the current row, once for all rounds.
func (r *suiteReport) note(n int, q question, text string) {
	prefix := fmt.Sprintf("query %d %s: ", n+1, text)
	if !slices.ContainsFunc(r.notes, func(note string) bool { return strings.HasPrefix(note, prefix) }) {
		r.notes = append(r.notes, fmt.Sprintf("%s%.200s", prefix, oneLine(q)))
	}
}

func oneLine(q question) string { return strings.Join(strings.Fields(q.String()), " ") }

func (r *suiteReport) printNotes() {
	for _, note := range r.notes {
		fmt.Fprintf(r.out, "  %s\n", note)
	}
	r.notes = nil
}

// fail records an error, which fails the command after the remaining rows.
func (r *suiteReport) fail(row string, err error) {
	text := fmt.Sprintf("%s: %v", row, err)
	r.Failures = append(r.Failures, text)
	fmt.Fprintf(r.out, "FAILED %s\n", text)
	r.printNotes()
}

// check compares the responses of each Herringbone server with those of Prometheus, and notes empty results, which make a row
// look cheap. VictoriaMetrics has other semantics, so its values are not compared. Clusters are compared with one node.
func (r *suiteReport) check(row string, requests []question, responses map[string][][]byte) {
	reference, victoria := responses[prometheusServer], responses[victoriaServer]
	for i, q := range requests {
		switch {
		case isEmpty(responses[herringboneServer][i]):
			r.note(i, q, "has an empty result")
		case victoria != nil && isEmpty(victoria[i]):
			r.note(i, q, "has an empty result in "+victoriaServer)
		}
		for _, topology := range r.clusters {
			r.CheckedInClusters++
			if err := compareResponses(responses[herringboneServer][i], responses[topology][i]); err != nil {
				r.fail(row, fmt.Errorf("the result from %s differs from the single-node result: %s: %w", topology, oneLine(q), err))
			}
		}
		for _, server := range []string{baselineServer, herringboneServer} {
			if reference == nil || responses[server] == nil {
				continue
			}
			r.Checked++
			if err := compareResponses(reference[i], responses[server][i]); err != nil {
				r.fail(row, fmt.Errorf("wrong result from %s: %s: %w", server, oneLine(q), err))
			}
		}
	}
}

func isEmpty(response []byte) bool { return bytes.Contains(response, []byte(`"result":[]`)) }

func compareResponses(want, got []byte) error {
	if bytes.Equal(want, got) {
		return nil // Parsing costs more than most queries.
	}
	a, wantErr := parseAnswer(want)
	b, gotErr := parseAnswer(got)
	if err := errors.Join(wantErr, gotErr); err != nil {
		return err
	}
	if d := difference(a, b); d != "" {
		return errors.New(d)
	}
	return nil
}

// finish prints the totals, and returns an error if anything failed.
func (r *suiteReport) finish() error {
	for _, server := range slices.Concat(reportedServers, r.clusters) {
		if counts, ok := r.Plans[server]; ok {
			fmt.Fprintf(r.out, "%-*s %s: %v\n", rowNameWidth, "All plans", server, counts)
		}
	}
	if len(r.clusters) > 0 {
		fmt.Fprintf(r.out, "%d results of clusters were compared with one node\n", r.CheckedInClusters)
	}
	fmt.Fprintf(r.out, "%d results were compared with Prometheus; failures: %d\n", r.Checked, len(r.Failures))
	if len(r.Failures) > 0 {
		return fmt.Errorf("first failure: %s", r.Failures[0])
	}
	return nil
}
