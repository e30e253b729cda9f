package e2e

import (
	"fmt"
	"os"
	"regexp"
	"slices"
	"strings"
	"testing"
	"time"

	"go.yaml.in/yaml/v3"

	"herringbone/internal/tier"
)

// senderExample is a list of remote_write entries that we tell users to copy.
type senderExample struct {
	source  string
	entries []map[string]any
}

// senderExamples returns those of the manual, the deploy directory and the web UI.
func senderExamples(t *testing.T) (all []senderExample) {
	t.Helper()
	texts := map[string]string{}
	for _, b := range docBlocks(t) {
		if regexp.MustCompile(`(?m)^(remote_write| *remoteWrite):\n *- `).MatchString(b.text) {
			texts[b.String()] = b.text
		}
	}
	for _, file := range []string{"deploy/compose/prometheus.yml", "deploy/cluster/prometheus.yml"} {
		texts[file] = repositoryFile(t, file)
	}
	const ui = "adapter/page/src/parts/senders.tsx"
	texts[ui] = regexp.MustCompile("remote_write:[^`]*").FindString(repositoryFile(t, ui))

	for source, text := range texts {
		type operatorSpec struct {
			RemoteWrite []map[string]any `yaml:"remoteWrite"`
		}
		var config struct {
			RemoteWrite []map[string]any `yaml:"remote_write"`
			Spec        operatorSpec
			Prometheus  struct {
				Spec operatorSpec `yaml:"prometheusSpec"`
			}
		}
		if err := yaml.Unmarshal([]byte(text), &config); err != nil {
			t.Fatalf("%s: %v", source, err)
		}
		e := senderExample{source, config.RemoteWrite}
		for _, entry := range slices.Concat(config.Spec.RemoteWrite, config.Prometheus.Spec.RemoteWrite) {
			e.entries = append(e.entries, fromOperator(t, entry))
		}
		if len(e.entries) == 0 {
			t.Fatalf("%s has no remote write entries", source)
		}
		all = append(all, e)
	}
	return all
}

func repositoryFile(t *testing.T, name string) string {
	t.Helper()
	text, err := os.ReadFile("../../" + name)
	if err != nil {
		t.Fatal(err)
	}
	return string(text)
}

// fromOperator translates the settings that decide what is sent, as the Prometheus Operator does.
func fromOperator(t *testing.T, entry map[string]any) map[string]any {
	t.Helper()
	translated := map[string]any{}
	for key, value := range entry {
		switch key {
		case "sendExemplars":
			translated["send_exemplars"] = value
		case "sendNativeHistograms":
			translated["send_native_histograms"] = value
		case "messageVersion":
			translated["protobuf_message"] = map[any]string{"V1.0": protocolOne.message, "V2.0": protocolTwo.message}[value]
		case "writeRelabelConfigs": // Prometheus rejects the fields whose names differ, such as sourceLabels.
			translated["write_relabel_configs"] = value
		case "url", "name", "authorization", "tlsConfig":
		default:
			t.Fatalf("the test cannot translate the Operator's setting %s", key)
		}
	}
	return translated
}

// redirect sends the example to a tenant of a node, without credentials and with short delays.
func (e senderExample) redirect(n *runningNode, tenant string) {
	for i, entry := range e.entries {
		for _, key := range []string{"authorization", "basic_auth", "tls_config"} {
			delete(entry, key)
		}
		entry["url"], entry["name"] = n.url("/api/v1/write"), fmt.Sprint(tenant, "-", i)
		entry["headers"] = map[string]string{"X-Scope-OrgID": tenant}
		entry["queue_config"] = map[string]string{"batch_send_deadline": "500ms"}
		entry["metadata_config"] = map[string]string{"send_interval": "2s"}
	}
}

// promised returns what the example must deliver. The manual says that custom buckets need remote write 2.0.
func (e senderExample) promised() []string {
	kinds := []string{"floats", "exponential buckets", "exemplars", "metadata"}
	if e.entries[0]["protobuf_message"] == protocolTwo.message {
		return slices.Insert(kinds, 2, "custom buckets")
	}
	return kinds
}

// deliveredKinds returns the kinds of the exporter's data that a server has.
func deliveredKinds(s *server) (kinds []string, err error) {
	now := time.Now()
	for _, k := range []struct{ kind, selector string }{
		{"floats", "demo_requests_total"}, {"exponential buckets", "demo_native_seconds"}, {"custom buckets", "demo_classic_seconds"},
	} {
		found, err := s.query(k.selector+"[5m]", now)
		if err != nil {
			return nil, err
		}
		if len(found) > 0 {
			kinds = append(kinds, k.kind)
		}
	}
	exemplars, err := s.exemplars(now.Add(-5*time.Minute), now)
	if err != nil {
		return nil, err
	}
	if len(exemplars) > 0 {
		kinds = append(kinds, "exemplars")
	}
	metadata, err := s.metadata()
	if slices.ContainsFunc(metadata["demo_native_seconds"], func(d description) bool { return d == description{"histogram", "Native.", ""} }) {
		kinds = append(kinds, "metadata")
	}
	return kinds, err
}

// TestSenderExamples runs every Prometheus example in one real Prometheus, and checks what each delivers to its own tenant.
func TestSenderExamples(t *testing.T) {
	tier.In(t, tier.Normal)
	t.Parallel()
	n := newNode(t, "tenants: {mode: header}\n")
	n.startReady()
	examples := senderExamples(t)
	var entries []map[string]any
	var sources []string
	for i, e := range examples {
		e.redirect(n, fmt.Sprint("example", i))
		entries, sources = append(entries, e.entries...), append(sources, e.source)
	}
	for _, page := range []string{"README.md", "quick-start.md", "remote-write.md", "production-checklist.md", "kube-prometheus-stack.md"} {
		if !strings.Contains(strings.Join(sources, " "), page) {
			t.Errorf("no example was found in %s", page)
		}
	}
	remoteWrite, err := yaml.Marshal(map[string]any{"remote_write": entries})
	if err != nil {
		t.Fatal(err)
	}
	p, _ := newPrometheus(t, "prometheus", fmt.Sprintf(`
global: {scrape_interval: 1s, scrape_native_histograms: true, convert_classic_histograms_to_nhcb: true}
scrape_configs: [{job_name: demo, static_configs: [{targets: [%q]}]}]
%s`, newExporter(t).address, remoteWrite), "--enable-feature=exemplar-storage")
	p.startReady()
	for i, e := range examples {
		tenant := n.withHeader("X-Scope-OrgID", fmt.Sprint("example", i))
		await(t, "the data of the example in "+e.source, 2*time.Minute, func() error {
			got, err := deliveredKinds(tenant)
			if err == nil && !slices.Equal(got, e.promised()) {
				err = fmt.Errorf("it delivers %q, want %q", got, e.promised())
			}
			return err
		})
	}
	t.Logf("checked %d examples", len(examples))
	p.process.stop()
	n.process.stop()
}
