package main

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"net/http"
	"os"
	ossignal "os/signal"
	"strings"
	"testing"

	"herringbone/bench/workload"
	"herringbone/internal/packagetest"
)

// peerEnv makes this test binary play a store: it serves two metrics with three samples each on the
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
	mux := http.NewServeMux()
	mux.HandleFunc("/api/v1/label/", func(w http.ResponseWriter, _ *http.Request) {
		fmt.Fprint(w, `{"status":"success","data":["a","b"]}`)
	})
	mux.HandleFunc("/api/v1/query", func(w http.ResponseWriter, _ *http.Request) { fmt.Fprint(w, matrix(`[1,"3"]`)) })
	mux.HandleFunc("/", func(http.ResponseWriter, *http.Request) {})
	ctx, stop := ossignal.NotifyContext(context.Background(), os.Interrupt)
	defer stop()
	server := http.Server{Addr: address, Handler: mux}
	go server.ListenAndServe()
	<-ctx.Done()
	server.Close()
}

func testServers(t *testing.T, role string) serverOptions {
	t.Helper()
	t.Setenv(peerEnv, role)
	t.Setenv("PATH", t.TempDir())
	self, err := os.Executable()
	if err != nil {
		t.Fatal(err)
	}
	return serverOptions{Prometheus: self, VictoriaMetrics: victoriaServer, Adapter: self}
}

func TestStoredSamplesAreChecked(t *testing.T) {
	o := testServers(t, "good")
	o.Prometheus, o.Baseline = "", o.Adapter
	var out bytes.Buffer
	err := o.withServers(t.Context(), t.TempDir(), false, &out, func(servers []*workload.Server) error {
		l := testLoad()
		if err := checkSampleCount(t.Context(), servers, l.Start, l.End(), 6, &out); err != nil {
			t.Error(err)
		}
		return checkStored(t.Context(), servers, l, &out)
	})
	if err == nil || !strings.Contains(err.Error(), "herringbone: found 6 samples, expected 4600") {
		t.Errorf("error %v", err)
	}
	for _, want := range []string{"victoria-metrics: skipped", "baseline: stand-in 1.2.3;", "herringbone: stored all 6 samples"} {
		if !strings.Contains(out.String(), want) {
			t.Errorf("report lacks %q:\n%s", want, &out)
		}
	}
}

func TestServersAreStopped(t *testing.T) {
	o := testServers(t, "good")
	var pids []int
	err := o.withServers(t.Context(), t.TempDir(), false, io.Discard, func(servers []*workload.Server) error {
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

func TestServerThatDoesNotStart(t *testing.T) {
	o, root := testServers(t, "broken"), t.TempDir()
	err := o.withServers(t.Context(), root, false, io.Discard, func([]*workload.Server) error { return nil })
	if err == nil || !strings.Contains(err.Error(), "start herringbone") || !strings.Contains(err.Error(), "cannot open the database") {
		t.Errorf("error %v", err)
	}
	if err != nil && !strings.Contains(err.Error(), "exited: exit status 3") {
		t.Errorf("a process that ended was waited for: %v", err)
	}
	if left, err := os.ReadDir(root); err != nil || len(left) > 0 {
		t.Errorf("%v is left behind, %v", left, err)
	}
}

func TestMissingBinary(t *testing.T) {
	const missing = "no-such-binary-anywhere"
	found := testServers(t, "good").Adapter
	for _, o := range []serverOptions{{Adapter: missing}, {Adapter: found, Baseline: missing}} {
		if _, err := o.peers(io.Discard); !errors.Is(err, workload.ErrAbsent) {
			t.Errorf("%+v: error %v", o, err)
		}
	}
}
