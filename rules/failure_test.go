package rules

import (
	"encoding/json"
	"os"
	"testing"
	"testing/synctest"
	"time"

	"github.com/prometheus/prometheus/promql"

	"herringbone/rules/runner"
	"herringbone/storage/limits"
	"herringbone/storage/series"
	"herringbone/storage/status"
)

func TestExpiredAlertStaysExpired(t *testing.T) {
	for name, then := range map[string]func(*simulation){
		"restart":         func(s *simulation) { s.kill(0); s.startNode(0) },
		"temporary error": func(s *simulation) { s.change(func() { s.coldErr = series.ErrOverload }) },
		"upgrade from 0.4": func(s *simulation) {
			s.kill(0)
			for id, row := range s.checkpoints {
				var c runner.Checkpoint
				if err := json.Unmarshal([]byte(row.State), &c); err != nil {
					s.t.Fatal(err)
				}
				c.Rules[0].Broken, c.Rules[0].Progress = false, runner.SavedRule{}.Progress
				text, _ := json.Marshal(c)
				row.State = string(text)
				s.checkpoints[id] = row
			}
			s.startNode(0)
		},
	} {
		synctest.Test(t, func(t *testing.T) {
			s := simulate(t, 1, "{name: g, rules: [{alert: A, expr: cold}]}")
			defer s.stop()
			time.Sleep(3 * time.Minute)
			s.change(func() { s.coldErr, s.notified = series.ErrInvalid, nil })
			time.Sleep(6 * time.Minute)
			then(s)
			if time.Sleep(2 * time.Minute); len(s.notifications("A")) > 0 {
				t.Errorf("%s: the alert of a broken rule was sent", name)
			}
			s.change(func() { s.coldErr, s.notified = nil, nil })
			if time.Sleep(2 * time.Minute); len(s.notifications("A")) == 0 {
				t.Errorf("%s: the alert was not sent after the rule recovered", name)
			}
		})
	}
}

// Slots that a failing rule has given up are not results for its readers.
func TestFailureOutlastsCatchUp(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := simulate(t, 1, `{name: g, rules: [{alert: Never, expr: 'absent(r:cold)'}, {record: 'r:cold', expr: cold}]}
---
{name: h, rules: [{alert: Never, expr: 'absent(r:cold)'}]}`)
		defer s.stop()
		set := settingsWith(t, s.groups)
		set.MaxCatchUp = 0
		if err := s.nodes[0].Configure(set); err != nil {
			t.Fatal(err)
		}
		time.Sleep(4 * time.Minute)
		s.change(func() { s.coldErr = series.ErrOverload })
		time.Sleep(10 * time.Minute)
		s.change(func() { s.coldErr = nil })
		if time.Sleep(2 * time.Minute); len(s.notifications("Never")) > 0 {
			t.Error("the alert took the failure of its input for absence")
		}
	})
}

func TestOnlyMissingDataMakesFailingRulesOverdue(t *testing.T) {
	for name, c := range map[string]struct {
		err   error
		pages bool
	}{
		"incomplete result": {series.ErrNotReady, true},
		"storage error":     {promql.ErrStorage{Err: os.ErrClosed}, true},
		"timeout":           {promql.ErrQueryTimeout("evaluation"), false},
		"no query slot":     {status.ErrSaturated, false},
		"rate limit":        {&limits.Error{After: time.Second}, false},
	} {
		synctest.Test(t, func(t *testing.T) {
			s := simulate(t, 1, "{name: g, rules: [{record: 'r:cold', expr: cold}, {alert: Reader, expr: 'r:cold'}]}")
			defer s.stop()
			time.Sleep(3 * time.Minute)
			s.change(func() { s.coldErr = c.err })
			time.Sleep(6 * time.Minute)
			if late := s.nodes[0].overdue(time.Now()); (late > 3*time.Minute) != c.pages {
				t.Errorf("%s: the group is %v overdue", name, late)
			}
			s.change(func() { s.coldErr = nil })
			time.Sleep(3 * time.Minute)
			if late := s.nodes[0].overdue(time.Now()); late > time.Second {
				t.Errorf("%s: the group is still %v overdue", name, late)
			}
			if n := len(s.alertmanager().started); n != len(jobs) {
				t.Errorf("%s: %d alerts started, want one per job", name, n)
			}
			s.checkHistory()
		})
	}
}
