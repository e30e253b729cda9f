package main

import (
	"io"
	"strings"
	"testing"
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
