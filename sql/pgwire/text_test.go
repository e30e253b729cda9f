package pgwire

import "testing"

func TestEngineNames(t *testing.T) {
	for text, want := range map[string]string{
		`FROM "default"."public"."up"`:          `FROM               main."up"`,
		`FROM DEFAULT.public.up`:                `FROM           main.up`,
		`FROM "default".INFORMATION_SCHEMA.t`:   `FROM           INFORMATION_SCHEMA.t`,
		`SELECT "default".system.metrics.name`:  `SELECT           system.metrics.name`,
		`FROM other.public.up`:                  `FROM other.  main.up`,
		`FROM "Default".public.up`:              `FROM "Default".  main.up`,
		`SELECT "default".metric, 'public.up'.`: `SELECT "default".metric, 'public.up'.`,
	} {
		if got := engineNames(text, "default"); got != want {
			t.Errorf("%s:\n got %s\nwant %s", text, got, want)
		}
	}
}
