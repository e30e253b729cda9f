package main

import (
	"fmt"
	"io"
	"slices"
	"strings"
	"time"

	"github.com/prometheus/common/model"
	"github.com/prometheus/prometheus/model/labels"

	"herringbone/internal/human"
	"herringbone/rules/runner"
)

// maxListed is how many periods or differences a line of the report names.
const maxListed = 3

// replayReport prints the result of one rule. Its times are in UTC.
type replayReport struct {
	*runner.Replayed
	out    io.Writer
	layout string
}

func printReplayed(out io.Writer, result *runner.Replayed) {
	r := replayReport{result, out, "15:04"}
	if r.Interval < time.Minute.Seconds() {
		r.layout += ":05"
	}
	if today := time.Now().UTC().Truncate(24 * time.Hour); r.Start.Before(today) {
		r.layout = time.DateOnly + " " + r.layout
	}
	r.printFailures()
	for _, a := range r.Alerts {
		r.printAlert(a)
	}
	switch more := r.TotalAlerts - len(r.Alerts); {
	case more > 0:
		fmt.Fprintf(out, "%s: %s (of all %d, %d fired and %d differ)\n", r.Name, human.Count(more, "more alert"), r.TotalAlerts, r.FiredAlerts, r.DifferentAlerts)
	case r.TotalAlerts > 0, len(r.Failures) > 0: // They have been printed.
	case r.Incomplete != "":
		fmt.Fprintf(out, "%s: no result\n", r.Name)
	default:
		fmt.Fprintf(out, "%s: never active\n", r.Name)
	}
	if len(r.Reasons) > 0 && r.ReasonsStart.After(r.Start) {
		r.detail("Only the end of the range is explained (%s):", r.periods([]runner.Span{{Start: r.ReasonsStart, End: r.End}}))
	}
	for _, why := range r.Reasons {
		r.detail("%s", why.Text)
	}
	if len(r.Unrecorded) > 0 {
		r.detail("No record of live evaluations: %s.", r.periods(r.Unrecorded))
	}
	if len(r.Skipped) > 0 {
		r.detail("Not exact, and not compared: %s (%s).", r.periods(r.Skipped), r.Skipped[0].Message)
	}
	if r.Truncated || slices.ContainsFunc(r.Alerts, func(a runner.ReplayedAlert) bool { return a.Truncated }) {
		r.detail("The state changed so often that this report covers only the latest periods.")
	}
	if r.Incomplete != "" {
		r.detail("Stopped at %s: %s", r.time(r.End), r.Incomplete)
	}
	for _, text := range r.Warnings {
		r.detail("Warning: %s", text)
	}
	for _, text := range r.Notes {
		r.detail("Note: %s", text)
	}
}

func (r replayReport) detail(format string, args ...any) {
	fmt.Fprintf(r.out, "  "+format+"\n", args...)
}

func (r replayReport) time(t time.Time) string { return t.UTC().Format(r.layout) }

func (r replayReport) printFailures() {
	both := slices.EqualFunc(r.Failures, r.LiveFailures, func(a, b runner.Span) bool { return a.Start.Equal(b.Start) && a.End.Equal(b.End) })
	if len(r.Failures) > 0 {
		where := "in the replay"
		if both {
			where = "live and in the replay"
		}
		fmt.Fprintf(r.out, "%s: failed %s, %s\n", r.Name, r.periods(r.Failures), where)
		r.detail("%s", r.Failures[len(r.Failures)-1].Message)
	}
	if len(r.LiveFailures) > 0 && !both {
		fmt.Fprintf(r.out, "%s: failed %s, live (%s)\n", r.Name, r.periods(r.LiveFailures), r.LiveFailures[len(r.LiveFailures)-1].Class)
	}
}

func (r replayReport) printAlert(a runner.ReplayedAlert) {
	name := r.Name
	if own := labels.NewBuilder(a.Labels).Del(labels.AlertName).Labels(); !own.IsEmpty() {
		name += own.String()
	}
	replayed := r.history(a.Replay, fmt.Sprint(" of ", model.Duration(r.For*float64(time.Second))))
	if len(a.Differences) == 0 {
		fmt.Fprintf(r.out, "%s: %s\n", name, replayed)
		return
	}
	live := "no alert with these labels" // It may have been active before an edit of the rule's labels.
	if len(a.Live) > 0 {
		live = r.history(a.Live, "") // Its for may have been another.
	}
	fmt.Fprintf(r.out, "%s: %s. Live: %s.\n", name, replayed, live)
	differences := slices.CompactFunc(slices.Clone(a.Differences), func(a, b runner.Difference) bool { return a.Message == b.Message })
	earlier := max(len(differences)-maxListed, 0)
	if earlier > 0 {
		r.detail("The latest %d differences:", maxListed)
	}
	for _, d := range differences[earlier:] {
		r.detail("%s", d.Message)
	}
}

// history says when an alert fired, or else how close it came.
func (r replayReport) history(spans []runner.Span, needed string) string {
	firing := slices.DeleteFunc(slices.Clone(spans), func(s runner.Span) bool { return s.State != "firing" })
	var text string
	switch {
	case len(spans) == 0:
		return "never active"
	case len(firing) == 0:
		var longest time.Duration
		for _, s := range spans {
			longest = max(longest, s.End.Sub(s.Start))
		}
		text = fmt.Sprintf("pending %s, for at most %v%s", r.periods(spans), model.Duration(longest), needed)
	default:
		text = "firing " + r.periods(firing)
	}
	if slices.ContainsFunc(spans, func(s runner.Span) bool { return s.Uncertain }) {
		text += " (it may have been firing since before the replay)"
	}
	return text
}

// periods lists the latest spans.
func (r replayReport) periods(spans []runner.Span) string {
	var parts []string
	earlier := max(len(spans)-maxListed, 0)
	for _, s := range spans[earlier:] {
		if s.Start.Equal(s.End) {
			parts = append(parts, "at "+r.time(s.Start))
		} else {
			parts = append(parts, r.time(s.Start)+" to "+r.time(s.End))
		}
	}
	if earlier > 0 {
		parts = append(parts, "and earlier")
	}
	return strings.Join(parts, ", ")
}
