package config

import (
	"strings"
	"testing"
)

func TestKeepFiner(t *testing.T) {
	for second, want := range map[string]struct{ err, warning string }{
		"resolution: 1h, keep_samples: false, keep_finer: false":            {},
		"resolution: 1h, keep_samples: false, keep_finer: true":             {},
		"resolution: 1h, keep_samples: false":                               {warning: "set keep_finer: false in downsampling[1]"},
		"resolution: 1h, keep_finer: false":                                 {err: "requires keep_samples: false"},
		"resolution: 1h, keep_samples: false, keep_finer: false, match: up": {err: "remove match"},
		"resolution: 12m, keep_samples: false, keep_finer: false":           {err: "must be a multiple"},
	} {
		text := []byte("downsampling: [{resolution: 5m, after: 30d, keep_samples: false}, {after: 180d, " + second + "}]")
		if err := CheckTenantSettings(text); err != nil || want.err != "" {
			if err == nil || want.err == "" || !strings.Contains(err.Error(), want.err) {
				t.Errorf("%s: error %v, want %q", second, err, want.err)
			}
			continue
		}
		s, err := ParseTenantSettings(text)
		if err != nil {
			t.Fatal(err)
		}
		if got := strings.Join(s.Warnings(), "\n"); (got == "") != (want.warning == "") || !strings.Contains(got, want.warning) {
			t.Errorf("%s: warnings %q, want %q", second, got, want.warning)
		}
	}
}

func TestWarningsAdviseKeepFinerOnlyIfItIsAccepted(t *testing.T) {
	for _, finer := range []string{
		"{resolution: 5m, after: 1d}",
		"{resolution: 5m, after: 1d, keep_samples: false}",
		"{resolution: 5m, after: 1d, keep_samples: false}, {resolution: 8m, after: 1d}",
	} {
		for _, last := range []string{"resolution: 1h", "resolution: 12m", "resolution: 1h, match: up"} {
			rules := "downsampling: [" + finer + ", {after: 30d, keep_samples: false, " + last
			s, err := ParseTenantSettings([]byte(rules + "}]"))
			if err != nil {
				t.Fatal(err)
			}
			advised := strings.Contains(strings.Join(s.Warnings(), "\n"), "keep_finer: false")
			if err := CheckTenantSettings([]byte(rules + ", keep_finer: false}]")); advised != (err == nil) {
				t.Errorf("%s}]: advised: %v, error with the key: %v", rules, advised, err)
			}
		}
	}
}
