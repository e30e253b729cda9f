package config

import (
	"fmt"

	promconfig "github.com/prometheus/prometheus/config"
	"go.yaml.in/yaml/v3"

	"herringbone/remote/forward"
)

// Receivers is forward.remote_write. It differs from Prometheus' list in one default: native histograms are sent.
type Receivers []*promconfig.RemoteWriteConfig

const histogramsKey = "send_native_histograms"

// UnmarshalYAML reads the list twice, because Prometheus' type cannot tell false from absent. Unlike the form that takes
// a yaml.Node, this form still rejects unknown keys.
func (r *Receivers) UnmarshalYAML(unmarshal func(any) error) error {
	if err := unmarshal((*[]*promconfig.RemoteWriteConfig)(r)); err != nil {
		return err
	}
	var asWritten []map[string]any
	if err := unmarshal(&asWritten); err != nil {
		return err
	}
	for i, receiver := range *r {
		if receiver != nil && asWritten[i][histogramsKey] == nil {
			receiver.SendNativeHistograms = true
		}
	}
	return nil
}

// MarshalYAML implements yaml.Marshaler. Prometheus' type omits false, which would be read back as true.
func (r Receivers) MarshalYAML() (any, error) {
	var list yaml.Node
	if err := list.Encode([]*promconfig.RemoteWriteConfig(r)); err != nil {
		return nil, err
	}
	for i, entry := range list.Content {
		if r[i] != nil && !r[i].SendNativeHistograms {
			entry.Content = append(entry.Content, &yaml.Node{Kind: yaml.ScalarNode, Value: histogramsKey}, &yaml.Node{Kind: yaml.ScalarNode, Value: "false"})
		}
	}
	return &list, nil
}

// OtherTenants returns what all_tenants says about the tenants other than the default one.
func (f ForwardConfig) OtherTenants() forward.OtherTenants {
	switch {
	case f.AllTenants == nil:
		return forward.HoldOthers
	case *f.AllTenants:
		return forward.SendOthers
	}
	return forward.SkipOthers
}

func (f ForwardConfig) validate() error {
	if f.MaxQueue != 0 && f.MaxQueue < 1<<20 {
		return fmt.Errorf("forward.max_queue is %v, but must be 0 or at least 1MiB", f.MaxQueue)
	}
	if err := forward.CheckReceivers(f.RemoteWrite); err != nil {
		return fmt.Errorf("forward.%w", err)
	}
	return nil
}
