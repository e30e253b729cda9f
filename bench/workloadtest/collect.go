// Package workloadtest reads what the load programs send, by the generated code of
// Prometheus.
package workloadtest

import (
	"fmt"

	"github.com/golang/snappy"
	"github.com/prometheus/prometheus/model/labels"
	"github.com/prometheus/prometheus/prompb"
	writev2 "github.com/prometheus/prometheus/prompb/io/prometheus/write/v2"
)

// Stamp is one sample of a load, as it should arrive.
type Stamp struct {
	T int64
	V float64
}

// Collect decodes a compressed request of remote-write 1.0 or 2.0, appends its
// samples by label set, in the order they come, and returns their number.
func Collect(into map[string][]Stamp, protocol string, packed []byte) (int, error) {
	raw, err := snappy.Decode(nil, packed)
	if err != nil {
		return 0, err
	}
	if protocol == "2.0" {
		return collectTwo(into, raw)
	}
	var req prompb.WriteRequest
	if err := req.Unmarshal(raw); err != nil {
		return 0, err
	}
	n := 0
	b := labels.NewScratchBuilder(16)
	for _, ts := range req.Timeseries {
		key := ts.ToLabels(&b, nil).String()
		for _, s := range ts.Samples {
			into[key] = append(into[key], Stamp{s.Timestamp, s.Value})
			n++
		}
	}
	return n, nil
}

func collectTwo(into map[string][]Stamp, raw []byte) (int, error) {
	var req writev2.Request
	if err := req.Unmarshal(raw); err != nil {
		return 0, err
	}
	if req.Symbols[0] != "" {
		return 0, fmt.Errorf("symbol 0 is %q", req.Symbols[0])
	}
	n := 0
	b := labels.NewScratchBuilder(16)
	for _, ts := range req.Timeseries {
		ls, err := ts.ToLabels(&b, req.Symbols)
		if err != nil {
			return 0, err
		}
		if ts.Metadata.Type == writev2.Metadata_METRIC_TYPE_UNSPECIFIED || req.Symbols[ts.Metadata.HelpRef] == "" {
			return 0, fmt.Errorf("%v has metadata %v", ls, ts.Metadata)
		}
		for _, s := range ts.Samples {
			into[ls.String()] = append(into[ls.String()], Stamp{s.Timestamp, s.Value})
			n++
		}
	}
	return n, nil
}
