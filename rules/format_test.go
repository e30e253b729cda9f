package rules

import (
	"encoding/json"
	"testing"
	"testing/synctest"
	"time"
)

// Checkpoints and reports are stored, and nodes of the previous release read them. These have every field.
func TestFormatsKeepTheirFields(t *testing.T) {
	const at = `"2026-01-02T03:04:05Z"`
	const alert = `{"labels":{"a":"b"},"annotations":{"c":"d"},"value":"1e+00","activeAt":` + at + `,"firedAt":` + at + `,"resolvedAt":` + at +
		`,"keepFiringSince":` + at + `,"startsAt":` + at + `,"validUntil":` + at + `,"unsent":true}`
	const rule = `{"key":"k","started":` + at + `,"duration":1,"error":"e","broken":true,"alerts":[` + alert + `],"warnings":["w"],` +
		`"progress":{"filled":` + at + `,"resumed":` + at + `,"last":` + at + `,"delay":2,"failing":true},` +
		`"repair":{"version":3,"since":` + at + `,"round":` + at + `,"next":` + at + `},"stalledAt":` + at + `}`
	const state = `{"format":1,"slot":` + at + `,"offset":4,"started":` + at + `,"duration":5,"rules":[` + rule + `],` +
		`"timeline":{"seen":` + at + `,"resumed":` + at + `,"held":` + at + `,"oldest":` + at + `,"spent":6},"definition":"name: g"}`
	const sender = `{"newest":1,"ended":2,"floor":3,"heard":4,"onTime":5,"waitFrom":6,"caughtUp":7,"usualAt":8,"usualNewest":9,"backlog":10}`
	const want = `{"report":{"available":true,"ticked":1,"files":{"g":true},"running":{"g":true},"notifies":{"t":true},` +
		`"senders":{"t":{"7":` + sender + `}},"late":{"t":{"2":1}},"zone":"z","direct":true},"slots":{"g":` + at + `},"checkpoints":{"g":` + state + `}}`

	var res peerResponse
	if err := json.Unmarshal([]byte(want), &res); err != nil {
		t.Fatal(err)
	}
	if got, err := json.Marshal(res); err != nil || string(got) != want {
		t.Errorf("got %s, %v\nwant %s", got, err, want)
	}
}

// After an upgrade, another ID would lose the group's alerts, another slot would move its samples, and another version
// would keep its results from being repaired.
func TestStoredIdentifiersAreStable(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		w := newWorld(t, "a")
		m, kill := w.run(oneRule)
		defer kill()
		time.Sleep(3 * time.Minute)
		c := w.state(m)
		if got := m.settings.Load().Files[0].ID; got != "8721a0b188c019040ca4d77b5887f83a" {
			t.Errorf("the ID is %s", got)
		}
		if got := c.Slot.Format(time.RFC3339Nano); got != "2000-01-01T00:02:45.709829387Z" {
			t.Errorf("the slot is %s", got)
		}
		if got := c.Rules[0]; got.Key != "r{}1" || got.Repair.Version != 7692646644780383477 {
			t.Errorf("the rule has the key %s and the version %d", got.Key, got.Repair.Version)
		}
	})
}
