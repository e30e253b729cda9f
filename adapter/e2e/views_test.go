package e2e

import (
	"fmt"
	"net"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/apache/arrow-go/v18/arrow/flight/flightsql"
	"github.com/prometheus/prometheus/model/labels"
	"google.golang.org/grpc/credentials/insecure"

	"herringbone/internal/tier"
	"herringbone/storage/storagetest"
)

// awaitViews waits until the node has so many views.
func (n *runningNode) awaitViews(count int) {
	n.t.Helper()
	await(n.t, "the views", time.Minute, func() error {
		if got := n.mustSQL("FROM system.views").Rows; len(got) != count {
			return fmt.Errorf("got %v", got)
		}
		return nil
	})
}

func TestViewsGuide(t *testing.T) {
	tier.In(t, tier.Normal)
	t.Parallel()
	n := newNode(t, "")
	h := &handbook{runningNode: n, cwd: filepath.Dir(n.dir)}
	h.prepareDirectory(t)
	n.startReady()
	writeRecipeData(n)
	team := sent{labels: labels.FromStrings("__name__", "kube_namespace_labels", "namespace", "shop", "label_team", "sales")}
	for hour := range time.Duration(recipeNow + 1) {
		team.points = append(team.points, floatPoint(recipeOrigin.Add(hour*time.Hour).UnixMilli(), 1))
	}
	// In the last hour of February in Berlin, the namespace also has another team, whose series ends before the hour does.
	former := sent{labels: labels.FromStrings("__name__", "kube_namespace_labels", "namespace", "shop", "label_team", "former")}
	former.points = []point{floatPoint(recipeOrigin.Add(-30*time.Minute).UnixMilli(), 1)}
	n.mustSend(protocolTwo, []sent{team, former})
	r := recipeChecker{n, docBlocks(t)}
	for _, b := range r.blocks {
		if b.kind == "sh views" {
			h.runShell(t, b)
		}
	}
	n.awaitViews(3)
	// Both teams use three cores. The samples start in the last hours of February.
	near := func(text string, want string) {
		t.Helper()
		statement := fmt.Sprintf("SELECT month, #2, round(#3, 1) FROM (%s) WHERE month > '2026-02-01' ORDER BY 1, 2", r.find(text))
		if got := fmt.Sprint(n.mustSQL(statement, "time_zone", "Europe/Berlin").Rows); got != want {
			t.Errorf("%s:\n got %s\nwant %s", statement, got, want)
		}
	}
	near("FROM cpu_cost", fmt.Sprintf("[[2026-03-01 sales %.1[1]f] [2026-03-01 <nil> %.1[1]f] [2026-04-01 sales %.1[2]f] [2026-04-01 <nil> %.1[2]f]]",
		marchHours*3*0.04, aprilHours*3*0.04))
	const lastHour = "SELECT label_team, round(value, 2) FROM cpu_cost WHERE namespace = 'shop' AND time = '2026-02-28 22:00:00+00' ORDER BY 1"
	if got := fmt.Sprint(n.mustSQL(lastHour).Rows); got != "[[former 0.06] [sales 0.06]]" {
		t.Errorf("an hour with two teams: got %s", got)
	}
	near("available_percent", "[[2026-03-01 api 99.9] [2026-04-01 api 100]]")
	near("slow_hours", "[[2026-04-01 api 26]]")

	runCommand(t, true, "tenant", "set", "default", "views.requests.step=15m", "views.cpu_cost=null", "--url="+n.url(""))
	n.awaitViews(2)
	if got := fmt.Sprint(n.mustSQL("SELECT name, step FROM system.views").Rows); got != "[[latency_p99 1h] [requests 15m]]" {
		t.Errorf("got the views %s", got)
	}
}

func TestViewsThroughEveryProtocol(t *testing.T) {
	tier.In(t, tier.Normal)
	t.Parallel()
	n := newClientNode(t, "", fmt.Sprintf("backup: {to: %q, every: 1s}\n", t.TempDir()))
	n.startReady()
	n.writeCPU()
	n.importText("Peak 5 1767322800000\n") // The view hides it.
	runCommand(t, true, "tenant", "set", "default", "--url="+n.url(""),
		`views.peak={expr: "max by (host) (max_over_time(cpu[step()]))", step: 1h, labels: [host], since: 2026-01-01}`)
	n.awaitViews(1)
	pg := connectPgx(t, storagetest.SharedPostgres(t).Database())
	_, port, _ := net.SplitHostPort(n.postgres)
	mustExecPg(t, pg, `CREATE EXTENSION postgres_fdw;
		CREATE SERVER herringbone FOREIGN DATA WRAPPER postgres_fdw OPTIONS (host '127.0.0.1', port '`+port+`', dbname 'default');
		CREATE USER MAPPING FOR CURRENT_USER SERVER herringbone OPTIONS (user 'reader');
		IMPORT FOREIGN SCHEMA public LIMIT TO (peak) FROM SERVER herringbone INTO public`)

	const read = "SELECT * FROM peak WHERE time >= '2026-01-03 03:00:00+00' ORDER BY host"
	const want = "2026-01-03T03:00:00Z|7|a;2026-01-03T03:00:00Z|107|b"
	const columns = "SELECT column_name FROM information_schema.columns WHERE table_name = 'peak' ORDER BY ordinal_position"
	wantRows(t, pg, want, read)
	wantRows(t, pg, "time;value;host", columns)

	check := func() {
		t.Helper()
		for text, want := range map[string]string{read: want, columns: "time;value;host", "SHOW TABLES": "cpu;exemplars;peak;samples"} {
			got := strings.NewReplacer("] [", ";", " ", "|", "[", "", "]", "").Replace(fmt.Sprint(n.mustSQL(text).Rows))
			if got != want {
				t.Errorf("%s over HTTP: got %s, want %s", text, got, want)
			}
		}
		c := connectPgx(t, n.dsn("default", ""))
		wantRows(t, c, want, read)
		wantRows(t, c, "time;value;host", columns)
		wantRows(t, c, "peak", "SELECT tablename FROM pg_tables WHERE lower(tablename) = 'peak'")
		wantRows(t, c, "107", "SELECT value FROM public.peak WHERE time >= $1 AND host = $2", firstSample.AddDate(0, 0, 1), "b")
		if _, err := c.Exec(t.Context(), "/* model */ CREATE VIEW v AS SELECT 1"); err == nil || !strings.Contains(err.Error(), "tenant setting views") {
			t.Errorf("CREATE VIEW: got %v", err)
		}
		flight := connectFlight(t, n, insecure.NewCredentials())
		flight.want(want)(flight.Execute(t.Context(), read))
		flight.want("(null)|main|peak|TABLE")(flight.GetTables(t.Context(), &flightsql.GetTablesOpts{TableNameFilterPattern: new("_eak")}))
	}
	check()

	r := &recovery{history: &history{runningNode: n.runningNode}}
	n.awaitBackup()
	n.process.kill()
	r.removeData("")
	r.command("restore")
	n.startReady()
	check()

	n.process.kill()
	r.removeData("catalog.db")
	n.startReady()
	check()
}
