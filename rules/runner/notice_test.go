package runner

import (
	"testing"
	"time"
)

func TestAlertThatCanExpireOnItsWayStartsAgain(t *testing.T) {
	const validFor = 4 * time.Minute
	first := time.Unix(1e9, 0)
	for pause, startsAgain := range map[time.Duration]bool{
		time.Minute:              false,
		3 * time.Minute:          false,
		validFor - 2*time.Second: true,
		validFor + time.Second:   true,
	} {
		var a SavedAlert
		a.sendFiring(first, validFor)
		want := first
		if startsAgain {
			want = first.Add(pause)
		}
		if got := a.sendFiring(first.Add(pause), validFor).FiredAt; !got.Equal(want) {
			t.Errorf("after a pause of %v, the alert starts at %v, want %v", pause, got, want)
		}
	}
}
