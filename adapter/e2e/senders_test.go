package e2e

import (
	"encoding/binary"
	"errors"
	"fmt"
	"io"
	"net/http"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/prometheus/prometheus/model/labels"

	"herringbone/internal/tier"
)

// These tests run real clients. testdata/senders/README.md describes their programs.

// senderPatience is long, because clients wait before they retry, and a JVM starts slowly on a busy machine.
const senderPatience = 3 * time.Minute

// realSender is a client library or an agent.
type realSender struct {
	name string
	// command returns the program that sends to a URL.
	command func(t *testing.T, url string) []string
	isOTLP  bool
	// noScopes is set for an OTLP client that has no instrumentation scopes.
	noScopes bool
	// drops are the temporary failures after which it does not send the batch again.
	drops []string
	// avoids are the mistakes that cannot be made with it.
	avoids []string
	// losesQueue is set for a client that loses the batches that wait while it retries one, with any server. influxdb-client-java 8.0
	// sends them from a thread that it has interrupted.
	losesQueue bool
}

// senderPrograms builds the programs in Go. It returns the senders, and a function that puts a Collector behind one of them.
func senderPrograms(t *testing.T) (all []realSender, collected func(s realSender, exporter string) realSender) {
	python, jars, bin := os.Getenv("HERRINGBONE_PYTHON"), os.Getenv("HERRINGBONE_SENDERS_JARS"), t.TempDir()
	dir, err := filepath.Abs("testdata/senders")
	if err != nil || python == "" || jars == "" {
		t.Fatalf("run make long-senders, which installs the clients: %v", err)
	}
	run(t, "go", "-C", "clients", "build", "-tags", "osusergo", "-ldflags=-s", "-o", bin, "./...")
	with := func(args ...string) func(*testing.T, string) []string {
		return func(_ *testing.T, url string) []string { return append(slices.Clone(args), url) }
	}
	java := func(file string, args ...string) func(*testing.T, string) []string {
		return with(append([]string{"java", "-XX:TieredStopAtLevel=1", "-XX:+UseSerialGC", "-cp", jars + "/*", filepath.Join(dir, file)}, args...)...)
	}
	goSDK := func(protocol string) func(*testing.T, string) []string {
		return func(_ *testing.T, url string) []string {
			return []string{bin + "/clients", "counters-" + protocol, url, strings.TrimPrefix(url, "http://")}
		}
	}
	raises, serializes := []string{"rate limit", "expired token"}, []string{"parse error"}
	all = []realSender{
		{name: "Micrometer", command: java("Micrometer.java"), isOTLP: true, noScopes: true},
		{name: "Go SDK", command: goSDK("http"), isOTLP: true},
		{name: "Python SDK", command: with(python, dir+"/otlp.py"), isOTLP: true},
		{name: "Go SDK over gRPC", command: goSDK("grpc"), isOTLP: true},
		{name: "Telegraf influxdb", command: with(bin+"/telegraf", "influxdb"), drops: []string{"rate limit"}, avoids: serializes},
		{name: "Telegraf influxdb_v2", command: with(bin+"/telegraf", "influxdb_v2"), avoids: serializes},
		{name: "Telegraf influxdb_v3", command: with(bin+"/telegraf", "influxdb_v3"), avoids: append(serializes, "wrong precision")},
		{name: "influxdb-java", command: java("Influx.java", "JSON")},
		{name: "influxdb-java with MessagePack", command: java("Influx.java", "MSGPACK")},
		{name: "influxdb-client-java", command: java("Influx.java", "v2"), losesQueue: true},
		{name: "Python influxdb", command: with(python, dir+"/influx.py", "influxdb"), drops: raises},
		{name: "Python influxdb-client", command: with(python, dir+"/influx.py", "influxdb-client")},
		{name: "Python influxdb3", command: with(python, dir+"/influx.py", "influxdb3"), drops: raises},
	}
	return all, func(s realSender, exporter string) realSender {
		direct, collectors := s.command, map[string]string{}
		s.name += " through the Collector's " + exporter
		s.command = func(t *testing.T, url string) []string {
			if collectors[url] == "" { // Replicas share it.
				collectors[url] = startCollector(t, bin+"/collector", exporter, url)
			}
			return direct(t, collectors[url])
		}
		return s
	}
}

// startCollector returns the URL of a Collector that exports to another one.
func startCollector(t *testing.T, binary, exporter, url string) string {
	address := freeAddress(t)
	config := fmt.Sprintf(`{receivers: {otlp: {protocols: {http: {endpoint: %q}}}}, exporters: {%s: {endpoint: %q, tls: {insecure: true}}},
		service: {pipelines: {metrics: {receivers: [otlp], exporters: [%[2]s]}}}}`, address, exporter, url)
	s := newServer(t, "collector", binary, address, "--config=yaml:"+config)
	s.start()
	await(t, "the Collector", senderPatience, func() error {
		if s.process.ended() {
			t.Fatal("the Collector has ended")
		}
		_, err := s.do(http.MethodPost, "/v1/metrics", "application/x-protobuf", nil)
		return err
	})
	return s.url("")
}

// start returns a function that gives the running program one batch.
func (s realSender) start(t *testing.T, url string) (send func(items ...string)) {
	command := s.command(t, url)
	cmd := exec.Command(command[0], command[1:]...)
	input, err := cmd.StdinPipe()
	if err != nil {
		t.Fatal(err)
	}
	p := startCommand(t, "sender", cmd)
	t.Cleanup(func() {
		if p.ended() {
			t.Errorf("the sender has ended early: %v", p.err)
		}
	})
	return func(items ...string) {
		if _, err := io.WriteString(input, strings.Join(items, ";")+"\n"); err != nil {
			t.Fatal(err)
		}
	}
}

// item returns the input that writes a series.
func (s realSender) item(name, label string) string {
	if s.isOTLP {
		return fmt.Sprintf("app %s %s 1", name, label)
	}
	return influxPoint(name, label, "1", time.Now())
}

func influxPoint(name, label, value string, at time.Time) string {
	return fmt.Sprintf("%s,n=%s value=%s %d", name, label, value, at.UnixNano())
}

// awaitResult waits until an expression returns something.
func (s *server) awaitResult(format string, args ...any) {
	s.t.Helper()
	expr := fmt.Sprintf(format, args...)
	await(s.t, expr, senderPatience, func() error { return s.hasResult(expr) })
}

func (s *server) hasResult(expr string) error {
	got, err := s.query("("+expr+")[1ms:1ms]", time.Now())
	if err == nil && len(got) == 0 {
		return errors.New("no result")
	}
	return err
}

// senderMishap is something that a client's write can meet.
type senderMishap struct {
	name  string
	batch []string // It is sent together with a good sample.
	expectation
	before, after func() // They may be nil.
	// failsRequest is set if the good sample is rejected too.
	failsRequest bool
}

const senderLimits = `
tenants: {mode: token}
storage: {retention: 30d}
remote_write: {max_body: 64KiB, max_decoded_body: 64KiB}
limits:
  label_value_length: 200
  selectors: [{match: '{__name__=~"capped.*"}', active_series: 1}]
`

// commonMishaps apply to both protocols. operator is a client of the node.
func commonMishaps(s realSender, operator *server, expired string) []senderMishap {
	partial, labelLimit := http.StatusBadRequest, "label_value_length"
	if s.isOTLP {
		partial, labelLimit = http.StatusOK, "2 limit" // Each export repeats the series over the other limit, which remains the example.
	}
	limitRate := func(limit string) func() {
		return func() {
			operator.mustDo(http.MethodPatch, "/api/v1/admin/tenants/default", "application/json", `{"settings": {"limits": {"samples_per_second": `+limit+`}}}`)
		}
	}
	exhaustRate := func(*http.Request) { // A burst has ten seconds' worth. The write fails if nothing is left.
		_, _ = operator.do(http.MethodPost, "/write", "", []byte(strings.Repeat("flood value=1\n", 1200)))
	}
	useExpired := func(r *http.Request) { r.Header.Set("Authorization", "Bearer "+expired) }
	return []senderMishap{
		{name: "rate limit", status: http.StatusTooManyRequests, change: exhaustRate, before: limitRate("100"), after: limitRate("null")},
		{name: "expired token", status: http.StatusServiceUnavailable, text: "expired", change: useExpired},
		{name: "series limit", batch: []string{s.item("capped", "a"), s.item("capped", "b")}, status: partial, text: "capped"},
		{name: "label limit", batch: []string{s.item("long", strings.Repeat("x", 201))}, status: partial, text: labelLimit},
	}
}

func influxMishaps() []senderMishap {
	now := time.Now().Truncate(time.Millisecond)
	point := func(value string, offset time.Duration) string { return influxPoint("m", "a", value, now.Add(offset)) }
	var large []string // Less than twice the limit, because Telegraf's influxdb_v3 halves a batch only once, and then retries it whole.
	for i := range 450 {
		large = append(large, influxPoint("m", strings.Repeat("y", 150), "1", now.Add(-time.Duration(i)*time.Second)))
	}
	const bad = http.StatusBadRequest
	return []senderMishap{
		{name: "duplicate", batch: []string{point("1", 7), point("2", 7)}, status: http.StatusNoContent},
		{name: "collision", batch: []string{point("1", 7), point("2", 8)}, status: bad, text: "two values"},
		{name: "too old", batch: []string{point("1", -365*24*time.Hour)}, status: bad, text: "older_than_retention"},
		{name: "future", batch: []string{point("1", 24*time.Hour)}, status: bad, text: "too_far_in_future"},
		{name: "parse error", batch: []string{influxPoint("m", `a\`, "1", now)}, status: bad, text: "untranslated"},
		{name: "wrong precision", batch: []string{influxPoint("m", "a", "1", time.Unix(0, now.Unix()))}, status: bad, text: "precision"},
		{name: "too large", batch: large, status: http.StatusRequestEntityTooLarge, failsRequest: true},
		{name: "only strings", status: bad, text: "is a string", failsRequest: true, change: replaceWrite([]byte(`m value="x"`))},
		{name: "bad parameter", status: bad, text: "accept_partial", failsRequest: true, change: func(r *http.Request) { r.URL.RawQuery = "accept_partial=maybe" }},
		{name: "bad header", status: bad, text: "Authorization", failsRequest: true, change: func(r *http.Request) { r.Header.Add("Authorization", "Bearer b") }},
		{name: "bad gzip", status: bad, text: "gzip", failsRequest: true, change: func(r *http.Request) {
			setBody(r, []byte("this is not compressed"))
			r.Header.Set("Content-Encoding", "gzip")
		}},
	}
}

// otlpMishaps replace an export, because SDKs let nobody choose their timestamps or encoding.
func otlpMishaps(t *testing.T) []senderMishap {
	gauge := func(points ...point) func(*http.Request) {
		body, err := encodeGauges([]sent{{labels: labels.FromStrings("__name__", "m"), points: points}})
		if err != nil {
			t.Fatal(err)
		}
		return replaceWrite(body)
	}
	now := time.Now()
	return []senderMishap{
		{name: "too old", status: http.StatusOK, text: "older_than_retention", change: gauge(floatPoint(now.AddDate(-1, 0, 0).UnixMilli(), 1))},
		{name: "future", status: http.StatusOK, text: "too_far_in_future", change: gauge(floatPoint(now.AddDate(0, 0, 1).UnixMilli(), 1))},
		{name: "conflict", status: http.StatusOK, change: gauge(floatPoint(now.UnixMilli(), 1), floatPoint(now.UnixMilli(), 2))},
		{name: "parse error", status: http.StatusBadRequest, change: replaceWrite([]byte("\x0a\x7fcut off"))},
		{name: "too large", status: http.StatusRequestEntityTooLarge, change: replaceWrite(make([]byte, 65<<10))},
	}
}

// replaceWrite returns a change that gives a request another, uncompressed message.
func replaceWrite(message []byte) func(*http.Request) {
	return func(r *http.Request) {
		r.Header.Del("Content-Encoding")
		if isGRPC(r) {
			setBody(r, append(binary.BigEndian.AppendUint32([]byte{0}, uint32(len(message))), message...))
		} else {
			setBody(r, message)
		}
	}
}

// TestSendersSurviveRejections: whatever a write meets, the client's later samples all arrive. So do those that failed only for a while.
func TestSendersSurviveRejections(t *testing.T) {
	tier.In(t, tier.Senders)
	senders, collected := senderPrograms(t)
	goSDK := senders[1]
	for _, s := range append(senders, collected(goSDK, "otlp_http"), collected(goSDK, "otlp_grpc")) {
		t.Run(s.name, func(t *testing.T) {
			t.Parallel()
			n, grpc := newNode(t, senderLimits), freeAddress(t)
			n.args = append(n.args, "--web.grpc-listen-address="+grpc)
			n.startReady()
			first := strings.TrimSpace(runCommand(t, true, "token", "first", "--data.dir="+n.dir))
			operator := n.withToken(first).withHeader("X-Scope-OrgID", "default")
			token := func(lifetime string) string {
				request := `{"name": "sender", "tenants": ["default"], "rights": ["write"], "expires_in": "` + lifetime + `"}`
				return regexp.MustCompile(`herringbone_[^"]+`).FindString(operator.mustDo(http.MethodPost, "/api/v1/admin/tokens", "application/json", request))
			}
			expired, r := token("1ms"), newSenderProxy(t, n.address, grpc, token("1d"))
			mishaps := commonMishaps(s, operator, expired)
			if s.isOTLP {
				mishaps = append(otlpMishaps(t), mishaps...)
			} else {
				mishaps = append(influxMishaps(), mishaps...)
			}
			send := s.start(t, r.url)
			send(s.item("ready", "a"))
			operator.awaitResult(`{__name__=~"ready_.*"}`)
			for i, m := range mishaps {
				if !slices.Contains(s.avoids, m.name) {
					t.Log(m.name)
					s.survive(t, m, i, send, r, operator)
				}
			}
		})
	}
}

// survive makes a client meet a mishap, and checks what arrives. id is unique to the mishap.
func (s realSender) survive(t *testing.T, m senderMishap, id int, send func(...string), r *senderProxy, operator *server) {
	if m.before != nil {
		m.before()
	}
	r.expect(m.expectation)
	sent := 0
	await(t, "the response to "+m.name, senderPatience, func() error {
		e := r.progress()
		if e.met {
			return nil
		}
		if sent <= len(e.others) { // A timer of the client may have divided the batch.
			send(append(slices.Clone(m.batch), s.item("beside", fmt.Sprint(id)))...)
			sent++
		}
		return fmt.Errorf("other responses: %q", e.others[max(0, len(e.others)-2):])
	})
	if m.after != nil {
		m.after()
	}
	if s.isOTLP && sent == 0 { // A periodic export came first.
		send(s.item("beside", fmt.Sprint(id)))
	}
	if s.losesQueue {
		await(t, "the end of any retry", senderPatience, func() error {
			send(s.item("probe", fmt.Sprint(id)))
			return operator.hasResult(fmt.Sprintf(`probe_value{n="%d"}`, id))
		})
	}
	const later = 6
	for i := range later {
		send(s.item("later", fmt.Sprint(id, "_", i)))
	}
	operator.awaitResult(`count({__name__=~"later_.*", n=~"%d_.*"}) == %d`, id, later)
	beside := fmt.Sprintf(`{__name__=~"beside_.*", n="%d"}`, id)
	switch {
	case m.failsRequest && m.change != nil: // The proxy would have let a retry through.
		if got, err := operator.query(beside+"[1h]", time.Now()); err != nil || len(got) > 0 {
			t.Errorf("%s: the client sent a rejected batch again: %v, %v", m.name, got, err)
		}
	case !m.failsRequest && !slices.Contains(s.drops, m.name):
		operator.awaitResult("%s", beside)
	}
}

// TestSendersSumUp: replicas without a service.instance.id all count, and so do two scopes with one counter.
func TestSendersSumUp(t *testing.T) {
	tier.In(t, tier.Senders)
	senders, collected := senderPrograms(t)
	for _, sdk := range senders[:3] {
		for _, s := range []realSender{sdk, collected(sdk, "otlp_http")} {
			t.Run(s.name, func(t *testing.T) {
				t.Parallel()
				n := newNode(t, "")
				n.startReady()
				s.checkSums(t, n.server)
			})
		}
	}
}

func (s realSender) checkSums(t *testing.T, n *server) {
	// A slow first export gets a series of its own, which soon ends. It adds nothing to an increase, but queries see its last value.
	const current = `requests_total{otel_start!~".*-early"}`
	const exportsLater = `min(timestamp(` + current + `)) > %d / 1000`
	defer func() {
		if t.Failed() {
			last, err := n.query("timestamp(requests_total)[1ms:1ms]", time.Now())
			t.Logf("the last samples: %v, %v", last, err)
		}
	}()
	var replicas []func(...string)
	total := 0
	for _, amount := range []int{100, 20, 3} {
		send := s.start(t, n.url(""))
		replicas, total = append(replicas, send), total+amount
		send(fmt.Sprint("app requests a ", amount))
		n.awaitResult("sum(%s) == %d", current, total)
		// Replicas that start within two seconds of each other cannot be told apart.
		n.awaitResult(exportsLater, time.Now().UnixMilli()+2000)
	}
	settled := time.Now()
	for _, send := range replicas {
		send("app requests a 1000")
	}
	n.awaitResult(exportsLater, time.Now().UnixMilli()+2000)
	n.awaitResult("sum(%s) == %d and count(%[1]s) == 3", current, total+3000)
	n.awaitResult("sum(requests_total - requests_total @ %s) == 3000", seconds(settled))
	now := time.Now()
	since := now.Sub(settled).Milliseconds()
	if got, err := n.query(fmt.Sprintf("(resets(requests_total[%dms]) > 0)[1ms:1ms]", since), now); err != nil || len(got) > 0 {
		t.Errorf("replicas share a series: %v, %v", got, err)
	}
	if !s.noScopes {
		replicas[0]("payments errors a 100", "search errors a 5")
		n.awaitResult("sum(errors_total) == 105")
	}
	if text := n.mustDo(http.MethodGet, "/api/v1/status/rejected_samples", "", ""); strings.Contains(text, `"reason"`) {
		t.Errorf("samples were rejected: %s", text)
	}
}
