package runner

import (
	"testing"
	"time"

	"herringbone/rules/spec"
)

func TestReadersSkipWhatWasTooOldToRepair(t *testing.T) {
	now := time.Now().Truncate(time.Minute)
	r := &Runner{schedule: spec.Schedule{Interval: time.Minute}}
	st := &ruleState{RuleDefinition: &spec.RuleDefinition{}, progress: progressAt(now), repair: repairState{Round: now, Next: now.Add(-65 * time.Minute)}}
	st.Record = "r:raw"
	st.repairer.rule = newRule(st.RuleDefinition)
	r.env, r.group = &Env{Memory: NewStateMemory(MaxStateBytes)}, &spec.Group{FromFile: true}
	r.updateRepair(st, horizon{Settings: &spec.Settings{MaxCatchUp: time.Hour}, now: now, arrived: now}, now)
	inputs := sources{{RuleProgress: RuleProgress{repair: st.repair}, schedule: r.schedule}}
	if got, want := inputs.firstConsistent(15*time.Minute), now.Add(-44*time.Minute); !got.Equal(want) {
		t.Errorf("a reader of 15 minutes is repaired from %v, want %v", got, want)
	}
}

func TestOutputSelector(t *testing.T) {
	d := settingsWith(t, `{name: g, labels: {team: 'a"b'}, rules: [{record: 'r:x', expr: x, labels: {q: "0.9"}}]}`).Files[0].ParsedRules[0]
	if got, want := outputSelector(&d), `{__name__="r:x",q="0.9",team="a\"b"}`; got != want {
		t.Errorf("got %s, want %s", got, want)
	}
}

// The catch-up lane does not repeat the live slots after a gap, so a repair has to wait for it and then continue.
func TestRepairContinuesBeyondGap(t *testing.T) {
	now := time.Now()
	r := &Runner{schedule: spec.Schedule{Interval: time.Minute}}
	st := &ruleState{RuleDefinition: &settingsWith(t, oneRule).Files[0].ParsedRules[0]}
	st.repairer.rule, r.group = newRule(st.RuleDefinition), &spec.Group{FromFile: true}
	st.Filled, st.Last, st.repair.Next = now.Add(-10*time.Minute), now, now.Add(-5*time.Minute)
	r.updateRepair(st, horizon{Settings: &spec.Settings{MaxCatchUp: time.Hour}, now: now, arrived: now}, st.repair.Round)
	if !st.repair.active() {
		t.Error("the repair ended at the gap")
	}
}
