package e2e

import (
	"fmt"
	"os/exec"
	"strings"
	"testing"

	"herringbone/internal/tier"
)

func TestPromQLCalendarSteps(t *testing.T) {
	tier.In(t, tier.CI)
	t.Parallel()
	n := newClientNode(t, "", "")
	n.startReady()
	for _, dialect := range []string{"duckdb", "postgresql"} {
		c := connectPgx(t, n.dsn("", "")+"&timezone=Europe/Berlin&dialect="+dialect)
		const hours = "SELECT value FROM promql('step() / 3600', '2026-10-25', '2026-10-27', %s) ORDER BY time"
		for step, want := range map[string]string{
			"INTERVAL 1 DAY": "24;25;24", "'1 day'": "24;25;24", "INTERVAL '1d'": "24;25;24", "INTERVAL 1 YEAR": "8760",
			"'1d'": "24;24;24", "'1' || 'd'": "24;24;24", "INTERVAL 24 HOUR": "24;24;24",
		} {
			wantRows(t, c, want, fmt.Sprintf(hours, step))
		}
		wantRows(t, c, "24;24;24", fmt.Sprintf(hours, "$1"), "1d")
		wantRows(t, c, "24;25;24", fmt.Sprintf(hours, "$1"), "1 day")

		const months = "'2026-03-01', '2026-05-15', INTERVAL 1 MONTH"
		wantRows(t, c, "672;743;720", "SELECT value FROM promql('count_over_time(vector(1)[step():1h])', "+months+") ORDER BY time")
		for expr, want := range map[string]string{
			"start()": "2026-02-28T23:00:00Z", "start() + range()": "2026-05-14T22:00:00Z", "last_over_time(vector(time())[1h:1h] @ end())": "2026-05-14T22:00:00Z",
		} {
			wantRows(t, c, want+"|3", "SELECT to_timestamp(value), count(*) FROM promql($1, "+months+") GROUP BY 1", expr)
		}
	}
	for _, c := range []struct{ name, zone, start, step string }{
		{"short months", "UTC", "2024-01-31", "1 month"},
		{"skipped midnight", "America/Santiago", "2025-01-01", "1 day"},
		{"repeated hour", "Europe/Berlin", "2025-10-01 02:30:00", "1 day"},
		{"change of 30 minutes", "Australia/Lord_Howe", "2025-01-01", "1 month 2 days 3 hours"},
		{"leap years", "America/New_York", "1968-02-29", "1 year"},
	} {
		args := fmt.Sprintf("TIMESTAMPTZ '%s', TIMESTAMPTZ '2026-01-01', INTERVAL '%s'", c.start, c.step)
		got := n.mustSQL("SELECT time FROM promql('1', "+args+") ORDER BY 1", "time_zone", c.zone)
		want := n.mustSQL("FROM generate_series("+args+")", "time_zone", c.zone)
		if fmt.Sprint(got.Rows) != fmt.Sprint(want.Rows) {
			t.Errorf("%s: got %v, want %v", c.name, got.Rows, want.Rows)
		}
	}
	for _, c := range []struct{ statement, zone, message string }{
		{"SELECT 1", "Berlin", "time_zone"},
		{"DELETE FROM samples WHERE time < '2026-01-01'", "Europe/Berlin", "DELETE does not support time_zone"},
		{"FROM promql('1', '2026-01-01', '2026-06-01', '1 month -1 day')", "UTC", "invalid step"},
	} {
		_, err := n.sql(c.statement, "time_zone", c.zone)
		if err == nil || !strings.Contains(err.Error(), "status 400") || !strings.Contains(err.Error(), c.message) {
			t.Errorf("%s: got %v, want status 400 with %q", c.statement, err, c.message)
		}
	}
	out, err := exec.Command(adapterBinary, "sql", "--url="+n.url(""), "--time-zone=Asia/Tokyo", "--format=csv", "SELECT TIMESTAMPTZ '2026-01-02'").CombinedOutput()
	if err != nil || !strings.Contains(string(out), "2026-01-01T15:00:00") {
		t.Errorf("the shell printed %s, %v", out, err)
	}
}
