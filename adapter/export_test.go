package main

import (
	"strings"
	"testing"
)

func TestRelativeTimeAsSeparateArgument(t *testing.T) {
	var out strings.Builder
	if code := execute([]string{"export", "csv", "--start", "-1h", "--end", "-2h"}, &out, &out); code != 1 || !strings.Contains(out.String(), "--start is after --end") {
		t.Errorf("exit code %d: %s", code, &out)
	}
}
