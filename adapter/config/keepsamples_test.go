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

func TestOverriddenKeepSamplesWarns(t *testing.T) {
	t.Parallel()
	const drop = `{resolution: 1h, after: 9d, keep_samples: false, match: '{__name__=~"node_.*"}'}`
	for other, want := range map[string]int{
		"{resolution: 5m, after: 1d, keep_samples: true}":                    1,
		"{resolution: 1d, after: 99d, keep_samples: true, match: node_load}": 1,
		"{resolution: 5m, after: 1d, keep_samples: true, match: billing}":    0,
		"{resolution: 5m, after: 1d, keep_samples: true, tenant: elsewhere}": 0,
		"{resolution: 1h, after: 9d, keep_samples: true, match: node_load}":  0,
		"{resolution: 5m, after: 1d, keep_samples: false}":                   0,
		"{resolution: 5m, after: 1d}":                                        1, // PromQL would not read it.
		"{resolution: 6h, after: 1d}":                                        0,
	} {
		c := Default()
		if err := decode([]byte("downsampling: ["+drop+", "+other+"]"), &c); err != nil {
			t.Fatal(err)
		}
		if got := c.Warnings(); len(got) != want {
			t.Errorf("with %s, the warnings are %q", other, got)
		}
	}
}
