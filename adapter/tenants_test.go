package main

import (
	"io"
	"strings"
	"testing"

	"herringbone/adapter/config"
)

func TestEmptySettingIsAnError(t *testing.T) {
	for text, valid := range map[string]bool{
		"retention=": false, "retention= ": false, "limits.active_series=": false, "retention=#30d": false, "retention=null": true, "retention=30d": true,
	} {
		if _, err := settingsOf([]string{text}); (err == nil) != valid {
			t.Errorf("%q: error %v", text, err)
		}
	}
}

func TestTenantDeleteNeedsTheName(t *testing.T) {
	for typed, confirmed := range map[string]bool{"team-a\n": true, "y\n": false, "\n": false, "": false} {
		if err := confirmDelete(t.Context(), "team-a", strings.NewReader(typed), io.Discard); (err == nil) != confirmed {
			t.Errorf("%q: error %v", typed, err)
		}
	}
}

func TestEmptyListEntryIsAnError(t *testing.T) {
	for _, key := range []string{"retention_rules", "downsampling", "partition_tags"} {
		if err := config.CheckTenantSettings([]byte(`{"` + key + `": [null]}`)); err == nil {
			t.Errorf("%s accepts a null entry", key)
		}
	}
}

func TestEmptyExpiryIsAnError(t *testing.T) {
	out, code := runAdapter("token", "create", "x", "--operator", "--right=read", "--expires-in=", "--url=http://127.0.0.1:0")
	if code == 0 || !strings.Contains(out, "--expires-in has an empty value") {
		t.Errorf("exit code %d, output %s", code, out)
	}
}
