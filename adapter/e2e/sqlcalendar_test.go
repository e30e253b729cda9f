package e2e

import (
	"fmt"
	"net/http"
	"os/exec"
	"strings"
	"testing"
	"time"

	"herringbone/internal/tier"
)

func TestPromQLCalendarSteps(t *testing.T) {
	tier.In(t, tier.Normal)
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
		wantRows(t, c, "24;25;24", fmt.Sprintf(hours, "$1::interval"), "1d")

		const months = "'2026-03-01', '2026-05-15', INTERVAL 1 MONTH"
		wantRows(t, c, "672;743;720", "SELECT value FROM promql('count_over_time(vector(1)[step():1h])', "+months+") ORDER BY time")
		for expr, want := range map[string]string{
			"start()": "2026-02-28T23:00:00Z", "start() + range()": "2026-05-14T22:00:00Z", "last_over_time(vector(time())[1h:1h] @ end())": "2026-05-14T22:00:00Z",
		} {
			wantRows(t, c, want+"|3", "SELECT to_timestamp(value), count(*) FROM promql($1, "+months+") GROUP BY 1", expr)
		}
	}
	checkCalendarEdges(t, n)
	cast := n.mustSQL("SELECT value FROM promql('step() / 3600', '2026-10-26', '2026-10-26', $s::interval)", "time_zone", "Europe/Berlin", "params", `{"s": "1d"}`)
	if fmt.Sprint(cast.Rows) != "[[25]]" {
		t.Errorf("a parameter that is cast to an interval: got %v hours, want 25", cast.Rows)
	}
	wantRows(t, connectPgx(t, n.dsn("", "")+"&timezone=GMT-02:00"), "2025-12-31T22:00:00Z", "SELECT TIMESTAMPTZ '2026-01-01'")
	for _, c := range []struct{ statement, zone, message string }{
		{"SELECT 1", "Berlin", "time_zone"},
		{"SELECT 1", "UTC+2", "time_zone"},
		{"SELECT 1", "GMT+02:00", "time_zone"},
		{"SET TIME ZONE 'Europe/Berlin'", "UTC", "--time-zone"},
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

// A DELETE must remove the rows that a SELECT with the same text has shown.
func TestDeleteInATimeZone(t *testing.T) {
	tier.In(t, tier.Normal)
	t.Parallel()
	n := newClientNode(t, "", "")
	n.startReady()
	const zone = "America/New_York" // Daylight saving time began on 2026-03-08.
	for i, c := range []struct{ condition, hours string }{
		{"time >= '2026-03-07 10:00:00' AND time < '2026-03-07 12:00:00'", "[[15 16]]"},
		{"time BETWEEN TIMESTAMP '2026-03-08 10:00:00' AND TIMESTAMP '2026-03-08 11:00:00'", "[[38 39]]"},
		{"time >= DATE '2026-03-08' AND time < TIMESTAMPTZ '2026-03-08' + INTERVAL 1 DAY", "[[29 51]]"},
		{"time = '2026-03-07 10:00:00Z'", "[[10 10]]"},
	} {
		var lines strings.Builder
		for hour := range 72 {
			fmt.Fprintf(&lines, "m%d value=%d %d\n", i, hour, time.Date(2026, 3, 7, hour, 0, 0, 0, time.UTC).Unix())
		}
		n.mustDo(http.MethodPost, "/write?precision=s", "text/plain", lines.String())
		rows := func(format string) string {
			return fmt.Sprint(n.mustSQL(fmt.Sprintf(format, i, c.condition), "time_zone", zone).Rows)
		}
		if got := rows("SELECT min(value), max(value) FROM m%d WHERE %s"); got != c.hours {
			t.Fatalf("%s selects the hours %s, want %s", c.condition, got, c.hours)
		}
		others := rows("SELECT value FROM m%d WHERE NOT (%s) ORDER BY time")
		rows("DELETE FROM m%d WHERE %s")
		if left := rows("SELECT value FROM m%[1]d ORDER BY time"); left != others {
			t.Errorf("deleting %s has left the hours %s, want %s", c.condition, left, others)
		}
	}
	n.awaitLogged("time_zone=" + zone)
}

func checkCalendarEdges(t *testing.T, n *clientNode) {
	for _, c := range []struct{ name, zone, start, end, step, hours string }{
		{"short months", "UTC", "2024-01-31", "2024-04-30", "1 month", "744 696 744 720"},
		{"only February", "UTC", "2026-02-01", "2026-03-01", "1 month", "744 672"},
		{"days in UTC", "UTC", "2026-03-28", "2026-03-30", "1 day", "24 24 24"},
		{"days and hours in UTC", "UTC", "2026-03-28", "2026-03-31", "1 day 12 hours", "36 36 36"},
		{"skipped midnight", "America/Santiago", "2025-09-06", "2025-09-09", "1 day", "24 24 23 24"},
		{"after a skipped midnight", "America/Santiago", "2025-09-08", "2025-09-09", "1 day", "23 24"},
		{"skipped day", "Pacific/Apia", "2011-12-29", "2012-01-01", "1 day", "24 24 24"},
		{"after a skipped day", "Pacific/Apia", "2011-12-31", "2012-01-01", "1 day", "24 24"},
		{"repeated hour", "Europe/Berlin", "2025-10-26 02:30:00+02", "2025-10-27 02:30:00", "1 day", "24 25"},
		{"change of 30 minutes", "Australia/Lord_Howe", "2025-04-01", "2025-05-03 03:00:00", "1 month 2 days 3 hours", "795 771.5"},
		{"leap years", "America/New_York", "1968-02-29", "1972-02-29", "1 year", "8784 8760 8760 8760 8784"},
		{"negative days", "UTC", "2026-01-01", "2026-03-02", "1 month -1 day", "720 720 720"},
		{"negative hours", "UTC", "2026-02-01", "2026-03-03 23:00:00", "1 month -1 hour", "743 743"},
	} {
		got, err := n.sqlRows(fmt.Sprintf("SELECT list(value ORDER BY time), min(time) = '%[1]s' AND max(time) = '%[2]s' "+
			"FROM promql('step() / 3600', '%[1]s', '%[2]s', INTERVAL '%[3]s')", c.start, c.end, c.step), "time_zone", c.zone)
		if want := "[[[" + c.hours + "] true]]"; err != nil || fmt.Sprint(got.Rows) != want {
			t.Errorf("%s: got %v, %v, want %s", c.name, got.Rows, err, want)
		}
	}
}
