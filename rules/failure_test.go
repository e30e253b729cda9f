package rules

import (
	"encoding/json"
	"testing"
	"testing/synctest"
	"time"

	"herringbone/storage/series"
)

func TestExpiredAlertStaysExpired(t *testing.T) {
	for name, then := range map[string]func(*simulation){
		"restart":         func(s *simulation) { s.kill(0); s.startNode(0) },
		"temporary error": func(s *simulation) { s.change(func() { s.coldErr = series.ErrOverload }) },
		"upgrade from 0.4": func(s *simulation) {
			s.kill(0)
			for id, row := range s.checkpoints {
				var c checkpoint
				if err := json.Unmarshal([]byte(row.State), &c); err != nil {
					s.t.Fatal(err)
				}
				c.Rules[0].Broken, c.Rules[0].Progress = false, progress{}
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
