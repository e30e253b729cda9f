package config

import (
	"testing"

	"github.com/prometheus/prometheus/model/labels"

	"herringbone/compactor/plan"
)

func TestExplicitKeepSamplesWinsAtAnyResolution(t *testing.T) {
	const drop = "{resolution: 1h, after: 9d, keep_samples: false}"
	for other, dropped := range map[string]bool{
		"{resolution: 5m, after: 1d, keep_samples: true}":                    false,
		"{resolution: 1d, after: 99d, keep_samples: true, match: billing}":   false,
		"{resolution: 5m, after: 1d, keep_samples: true, match: other}":      true,
		"{resolution: 5m, after: 1d, keep_samples: true, tenant: elsewhere}": true,
		"{resolution: 5m, after: 1d}":                                        true,
	} {
		c := Default()
		if err := decode([]byte("downsampling: ["+drop+", "+other+"]"), &c); err != nil {
			t.Fatal(err)
		}
		rules, err := c.downsampling()
		if err != nil {
			t.Fatal(err)
		}
		// A job has only the rules of the resolutions that drop samples.
		if got := plan.KeptInstead([]*plan.Rule{&rules[0]}, labels.FromStrings("__name__", "billing")) > 0; got != dropped {
			t.Errorf("with %s, raw samples are dropped: %v", other, got)
		}
	}
}
