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

	out   io.Writer
	notes []string // For the current row.
}

type suiteRow struct {
	Name   string       `json:"name"`
	Unit   string       `json:"unit"`
	Values measurements `json:"values"`
	Ratio  float64      `json:"ratio,omitempty"` // Of Herringbone's median to that of the cheaper peer.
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
	row := suiteRow{Name: name, Unit: unit, Values: m, Ratio: m.ratioToCheaperPeer()}
	header, line := fmt.Sprintf("%-*s %-8s", rowNameWidth, "Row", "Unit"), fmt.Sprintf("%-*s %-8s", rowNameWidth, name, unit)
	for _, server := range reportedServers {
		if values := m[server]; len(values) > 0 {
			header += fmt.Sprintf(" %-21s", server)
			line += fmt.Sprintf(" %-21s", fmt.Sprintf("%s (%s-%s)", rounded(m.median(server)), rounded(slices.Min(values)), rounded(slices.Max(values))))
		}
	}
	if len(r.Rows) == 0 {
		fmt.Fprintf(r.out, "%s %-15s %s\n", header, "/ cheaper peer", "/ baseline")
	}
	toBaseline := workload.Ratio(m.median(herringboneServer), m.median(baselineServer))
	fmt.Fprintf(r.out, "%s %-15s %s\n", line, known("%.3f", row.Ratio), known("%.3f", toBaseline))
	r.printNotes()
	r.Rows = append(r.Rows, row)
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
// look cheap. VictoriaMetrics has other semantics, so its values are not compared.
func (r *suiteReport) check(row string, requests []question, responses map[string][][]byte) {
	reference, victoria := responses[prometheusServer], responses[victoriaServer]
	for i, q := range requests {
		switch {
		case isEmpty(responses[herringboneServer][i]):
			r.note(i, q, "has an empty result")
		case victoria != nil && isEmpty(victoria[i]):
			r.note(i, q, "has an empty result in "+victoriaServer)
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
	for _, server := range reportedServers {
		if counts, ok := r.Plans[server]; ok {
			fmt.Fprintf(r.out, "%-*s %s: %v\n", rowNameWidth, "All plans", server, counts)
		}
	}
	fmt.Fprintf(r.out, "%d results were compared with Prometheus; failures: %d\n", r.Checked, len(r.Failures))
	if len(r.Failures) > 0 {
		return fmt.Errorf("first failure: %s", r.Failures[0])
	}
	return nil
}
