// Package workloadtest reads what the load programs send, by the generated code of
// Prometheus.
package workloadtest

import (
	"github.com/golang/snappy"
	"github.com/prometheus/prometheus/model/labels"
	"github.com/prometheus/prometheus/prompb"
)

// Stamp is one sample of a load, as it should arrive.
type Stamp struct {
	T int64
	V float64
}

// Collect decodes a compressed request of remote-write 1.0, appends its
// samples by label set, in the order they come, and returns their number.
func Collect(into map[string][]Stamp, packed []byte) (int, error) {
	raw, err := snappy.Decode(nil, packed)
	if err != nil {
		return 0, err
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
