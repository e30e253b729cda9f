package main

import (
	"bytes"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"net/http"
	"os"
	ossignal "os/signal"
	"path/filepath"
	"strings"
	"testing"

	"herringbone/bench/workload"
	"herringbone/bench/workloadtest"
	"herringbone/internal/packagetest"
	"herringbone/internal/tier"
)

// peerEnv makes this test binary play a store: it serves both APIs on the
// address in its arguments until it is interrupted.
const peerEnv = "HERRINGBONE_BENCH_PEER"

func TestMain(m *testing.M) {
	if role := os.Getenv(peerEnv); role != "" {
		playPeer(role)
		return
	}
	packagetest.Main(m)
}

func playPeer(role string) {
	if len(os.Args) == 2 {
		fmt.Println("stand-in 1.2.3\nbuilt by hand")
		return
	}
	var address string
	for _, arg := range os.Args {
		_, value, _ := strings.Cut(arg, "=")
		if strings.HasPrefix(value, "127.0.0.1:") {
			address = value
		}
	}
	if role == "broken" && strings.Contains(strings.Join(os.Args, " "), "enable-admin-api --self") {
		fmt.Println("cannot open the database")
		os.Exit(3)
	}
	o := &oracle{value: "1"}
	if name, ok := strings.CutPrefix(role, "wrong "); ok && strings.Contains(strings.Join(os.Args[1:], " "), "/"+name+"/data") {
		o.value = "2"
	}
	rc := &receiver{protocol: workload.Protocol1, got: map[string][]workloadtest.Stamp{}}
	mux := http.NewServeMux()
	mux.Handle("/api/v1/write", rc)
	mux.Handle("/api/v1/", o)
	mux.HandleFunc("/api/v1/query", func(w http.ResponseWriter, r *http.Request) {
		if !strings.Contains(r.FormValue("query"), "count_over_time") || role == "lossy" {
			o.ServeHTTP(w, r)
			return
		}
		io.WriteString(w, matrix(fmt.Sprintf(`[1,"%d"]`, testLoad().Samples())))
	})
	mux.HandleFunc("/", func(http.ResponseWriter, *http.Request) {})
	// What Prometheus does for the snapshot that is then measured.
	for _, arg := range os.Args {
		if dir, ok := strings.CutPrefix(arg, "--storage.tsdb.path="); ok {
			if err := os.MkdirAll(filepath.Join(dir, "snapshots"), 0o755); err != nil {
				fmt.Println(err)
			}
		}
	}
	ctx, stop := ossignal.NotifyContext(context.Background(), os.Interrupt)
	defer stop()
	server := http.Server{Addr: address, Handler: mux}
	go server.ListenAndServe()
	<-ctx.Done()
	server.Close()
}

func testCompare(t *testing.T, role string) compareOptions {
	t.Helper()
	t.Setenv(peerEnv, role)
	t.Setenv("PATH", t.TempDir())
	self, err := os.Executable()
	if err != nil {
		t.Fatal(err)
	}
	o := defaultCompareOptions()
	o.Write.Load, o.Write.Settle, o.Write.Shape.Connections = testLoad(), 0, 2
	o.Query.Rounds = 1
	o.Prometheus, o.VictoriaMetrics, o.Adapter = self, victoriaServer, self
	o.Root, o.JSON = t.TempDir(), filepath.Join(t.TempDir(), "results.json")
	return o
}

func TestCompare(t *testing.T) {
	o := testCompare(t, "good")
	var out bytes.Buffer
	if err := compare(context.Background(), o, &out); err != nil {
		t.Fatalf("%v\n%s", err, out.String())
	}
	for _, want := range []string{"victoria-metrics: skipped", "prometheus: stand-in 1.2.3;", "herringbone: stand-in 1.2.3;", "instant_sum_by"} {
		if !strings.Contains(out.String(), want) {
			t.Errorf("report lacks %q:\n%s", want, out.String())
		}
	}
	var got comparison
	text, err := os.ReadFile(o.JSON)
	if err == nil {
		err = json.Unmarshal(text, &got)
	}
	if err != nil {
		t.Fatal(err)
	}
	if len(got.Writes) != 2 || got.Writes[1].Samples != o.Write.Load.Samples() || got.Writes[1].TotalCPU <= 0 || len(got.Queries) != 2*len(questions(testLoad())) {
		t.Errorf("results %+v", got)
	}
	if left, err := os.ReadDir(o.Root); err != nil || len(left) > 0 {
		t.Errorf("%v is left behind, %v", left, err)
	}
}

func TestCompareStopsWhatItStarted(t *testing.T) {
	o := testCompare(t, "good")
	var pids []int
	err := o.withServers(t.Context(), o.Root, false, io.Discard, func(servers []*workload.Server) error {
		for _, s := range servers {
			pids = append(pids, s.PID())
		}
		return io.EOF
	})
	if !errors.Is(err, io.EOF) || len(pids) != 2 {
		t.Fatalf("processes %v, error %v", pids, err)
	}
	for _, pid := range pids {
		if _, err := os.Stat(fmt.Sprintf("/proc/%d", pid)); !errors.Is(err, fs.ErrNotExist) {
			t.Errorf("process %d still runs: %v", pid, err)
		}
	}
}

func TestCompareWithBaselineAndWithoutPrometheus(t *testing.T) {
	o := testCompare(t, "good")
	o.Prometheus, o.Baseline, o.Query.Only = "", o.Adapter, "wide"
	var out bytes.Buffer
	if err := compare(t.Context(), o, &out); err != nil || strings.Contains(out.String(), "prometheus") || !strings.Contains(out.String(), "herringbone against baseline") {
		t.Errorf("error %v, report:\n%s", err, &out)
	}
	o.Baseline = "no-such-baseline-anywhere"
	if err := compare(t.Context(), o, io.Discard); !errors.Is(err, workload.ErrAbsent) {
		t.Errorf("a missing baseline: %v", err)
	}
}

func TestCompareChecks(t *testing.T) {
	tier.In(t, tier.Normal)
	for _, tt := range []struct {
		role       string
		prometheus bool
		want       string
	}{
		{"wrong victoria-metrics", true, ""},
		{"wrong victoria-metrics", false, ""},
		{"wrong herringbone", true, "differs from prometheus"},
		{"wrong herringbone", false, "differs from baseline"},
		{"lossy", false, "herringbone: found 1 samples, expected 4600"},
	} {
		o := testCompare(t, tt.role)
		o.VictoriaMetrics, o.Query.Only = o.Adapter, "instant_one_series"
		if !tt.prometheus {
			o.Prometheus, o.Baseline = "", o.Adapter
		}
		var out bytes.Buffer
		err := compare(t.Context(), o, &out)
		if (err == nil) != (tt.want == "") || !strings.Contains(fmt.Sprint(err), tt.want) || !strings.Contains(out.String(), "herringbone against") {
			t.Errorf("%+v: error %v, report:\n%s", tt, err, &out)
		}
	}
}

func TestComparePeerThatDoesNotStart(t *testing.T) {
	o := testCompare(t, "broken")
	err := compare(context.Background(), o, &bytes.Buffer{})
	if err == nil || !strings.Contains(err.Error(), "start herringbone") || !strings.Contains(err.Error(), "cannot open the database") {
		t.Errorf("error %v", err)
	}
	if err != nil && !strings.Contains(err.Error(), "exited: exit status 3") {
		t.Errorf("a process that ended was waited for: %v", err)
	}
	if left, err := os.ReadDir(o.Root); err != nil || len(left) > 0 {
		t.Errorf("%v is left behind, %v", left, err)
	}
}

func TestCompareNeedsOurOwnBinary(t *testing.T) {
	o := testCompare(t, "good")
	o.Adapter = "no-such-adapter-anywhere"
	if err := compare(context.Background(), o, &bytes.Buffer{}); !errors.Is(err, workload.ErrAbsent) {
		t.Errorf("error %v", err)
	}
}
