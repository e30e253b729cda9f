package config

import (
	"strings"
	"testing"

	"go.yaml.in/yaml/v3"

	"herringbone/remote/forward"
)

func TestForwardSendsHistogramsByDefault(t *testing.T) {
	for setting, want := range map[string]bool{"": true, ", send_native_histograms: true": true, ", send_native_histograms: false": false} {
		text := []byte("forward: {remote_write: [{url: 'http://127.0.0.1:9090'" + setting + "}]}")
		for _, form := range []string{"as written", "as printed"} {
			c := Default()
			err := parseConfig(text, &c)
			if err != nil || c.Forward.RemoteWrite[0].SendNativeHistograms != want {
				t.Fatalf("%q %s: error %v, or histograms are not %v:\n%s", setting, form, err, want, text)
			}
			if text, err = yaml.Marshal(map[string]any{"forward": c.Forward}); err != nil {
				t.Fatal(err)
			}
		}
	}
	c := Default()
	if err := parseConfig([]byte("forward: {remote_write: [{url: 'http://127.0.0.1:9090', histograms: true}]}"), &c); err == nil || !strings.Contains(err.Error(), "histograms") {
		t.Errorf("an unknown key returned %v", err)
	}
}

func TestForwardAllTenants(t *testing.T) {
	for setting, want := range map[string]forward.OtherTenants{"": forward.HoldOthers, "all_tenants: true": forward.SendOthers, "all_tenants: false": forward.SkipOthers} {
		c := Default()
		if err := parseConfig([]byte("forward: {"+setting+"}"), &c); err != nil || c.Forward.OtherTenants() != want {
			t.Errorf("%q: got %v, %v", setting, c.Forward.OtherTenants(), err)
		}
	}
}
