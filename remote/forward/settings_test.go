package forward

import (
	"strings"
	"testing"

	promconfig "github.com/prometheus/prometheus/config"
	"go.yaml.in/yaml/v3"
)

func TestUnsupportedSettingsAreRejected(t *testing.T) {
	cases := map[string]string{
		"convert_nhcb_to_classic: true":                                     "convert_nhcb_to_classic",
		"queue_config: {shard_by_labels: [job]}":                            "shard_by_labels",
		"mode: stateless":                                                   "mode",
		"mode: stateless, protobuf_message: io.prometheus.write.v2.Request": "protobuf_message",
	}
	for name := range reservedHeaders {
		cases["headers: {"+name+": x}"] = name
		cases["http_headers: {"+name+": {values: [x]}}"] = name
	}
	for settings, want := range cases {
		var list []*promconfig.RemoteWriteConfig
		err := yaml.Unmarshal([]byte("[{url: 'http://127.0.0.1:1', "+settings+"}]"), &list)
		if err == nil {
			err = CheckReceivers(list)
		}
		if err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("%s: %v", settings, err)
		}
	}
}
