package config

import (
	"fmt"
	"net/http"
	"slices"
	"time"

	promconfig "github.com/prometheus/prometheus/config"
	"go.yaml.in/yaml/v3"

	"herringbone/adapter/access"
	"herringbone/remote"
)

func defaultOTLPConfig() OTLPConfig {
	d := promconfig.DefaultOTLPConfig
	return OTLPConfig{
		TranslationStrategy: string(d.TranslationStrategy), LabelNameUnderscoreSanitization: d.LabelNameUnderscoreSanitization,
		LabelNamePreserveMultipleUnderscores: d.LabelNamePreserveMultipleUnderscores,
	}
}

// prometheus is the section as Prometheus has it, which also checks it.
func (o OTLPConfig) prometheus() (c promconfig.OTLPConfig, err error) {
	text, err := yaml.Marshal(o)
	if err == nil {
		err = yaml.Unmarshal(text, &c)
	}
	if err != nil {
		return c, fmt.Errorf("otlp: %w", err)
	}
	return c, nil
}

// WriteOptions are those of all protocols that samples come by, in a process that may use limit bytes of
// memory; 0 is no limit.
func (c Config) WriteOptions(limit int64) (remote.Options, error) {
	o := c.RemoteWrite.Options(limit)
	o.MaySkipRelabel = func(r *http.Request) error { return access.CheckPermission(r.Context(), access.Admin) }
	o.TypeAndUnitLabels = slices.Contains(c.Query.Features, "type-and-unit-labels")
	o.Influx = remote.InfluxOptions{Separator: c.Influx.Separator, SkipSingleField: c.Influx.SkipSingleField, DatabaseLabel: c.Influx.DatabaseLabel, Databases: c.Influx.Databases}
	const minSeriesBytes = 200 // Without any labels.
	o.Influx.MaxSeries = int(c.StorageOptions("", limit).MemoryBytes / minSeriesBytes)
	otlp, err := c.OTLP.prometheus()
	o.OTLP = remote.OTLPOptions{
		Config: otlp, LookbackDelta: time.Duration(c.Query.LookbackDelta), MaxDeltaBytes: limit / 16,
		ConvertDelta: slices.Contains(c.Query.Features, "otlp-deltatocumulative"),
		NativeDelta:  slices.Contains(c.Query.Features, "otlp-native-delta-ingestion"),
	}
	if err == nil && o.OTLP.ConvertDelta && o.OTLP.NativeDelta {
		err = fmt.Errorf("features otlp-deltatocumulative and otlp-native-delta-ingestion cannot be enabled together")
	}
	return o, err
}
