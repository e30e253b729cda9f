package config

import "testing"

func TestEitherDeltaFeatureKeepsRawSamples(t *testing.T) {
	for feature, want := range map[string]bool{"otlp-native-delta-ingestion": true, "use-start-timestamps": true, "otlp-deltatocumulative": false} {
		c := Default()
		c.Query.Features = []string{feature}
		if o, err := c.CompactorOptions(1 << 30); err != nil || o.UseStartTimestamps != want {
			t.Errorf("%s: got %v, error %v", feature, o.UseStartTimestamps, err)
		}
	}
}
