package main

import (
	"strings"
	"testing"
	"time"

	"github.com/prometheus/common/model"

	"herringbone/rules/runner"
	"herringbone/storage/reason"
)

func TestReplayReportSaysWhatItLeavesOut(t *testing.T) {
	start := time.Date(2020, 1, 1, 0, 0, 0, 0, time.UTC)
	end := start.AddDate(0, 0, 7)
	for want, r := range map[string]runner.Replayed{
		"explained (2020-01-07 23:00 to 2020-01-08 00:00)": {Reasons: []reason.Reason{{}}, ReasonsStart: end.Add(-time.Hour)},
		"only the latest periods":                          {Alerts: []runner.ReplayedAlert{{Truncated: true}}},
	} {
		var out strings.Builder
		r.Start, r.End, r.Interval = start, end, 60
		printReplayed(&out, &r)
		if !strings.Contains(out.String(), want) {
			t.Errorf("the report lacks %q:\n%s", want, &out)
		}
	}
}

func TestReplayReportDoesNotRepeatADifference(t *testing.T) {
	var out strings.Builder
	d := runner.Difference{Message: "Another for."}
	printReplayed(&out, &runner.Replayed{Alerts: []runner.ReplayedAlert{{Differences: []runner.Difference{d, d, d, d}}}})
	if strings.Count(out.String(), d.Message) != 1 {
		t.Errorf("the report is:\n%s", &out)
	}
}

func TestStrictReplayIgnoresAGapAtTheEnd(t *testing.T) {
	start := time.Date(2020, 1, 1, 0, 0, 0, 0, time.UTC)
	day := func(n int) model.Time { return model.TimeFromUnix(start.AddDate(0, 0, n).Unix()) }
	for name, c := range map[string]struct {
		why   reason.Reason
		fails bool
	}{
		"ended within the range": {reason.Reason{Kind: reason.Ended, Latest: day(2)}, false},
		"ended before the range": {reason.Reason{Kind: reason.Ended, Latest: day(-1)}, true},
		"not checked":            {reason.Reason{Kind: reason.Undetermined}, true},
		"unknown for a week":     {reason.Reason{Kind: reason.UnknownMetric, Start: day(-1)}, true},
	} {
		r := &runner.Replayed{Start: start, ReasonsStart: day(6).Time(), Reasons: []reason.Reason{c.why}}
		if problem := (&replayCommand{strict: true}).problem(r); (problem != "") != c.fails {
			t.Errorf("%s: %q", name, problem)
		}
	}
}
