package config

import (
	"testing"
	"time"
)

func TestDroppingSamplesWithinADayWarns(t *testing.T) {
	for after, warnings := range map[time.Duration]int{30 * time.Minute: 1, 24 * time.Hour: 0} {
		c := Default()
		c.Downsampling = []DownsamplingRule{
			{Resolution: Duration(time.Minute), After: Duration(after), KeepSamples: new(false)},
			{Resolution: Duration(time.Hour), After: Duration(after)},
		}
		if got := c.Warnings(); len(got) != warnings {
			t.Errorf("after %v: %q", after, got)
		}
	}
}
