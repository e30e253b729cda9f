package config

import (
	"errors"
	"fmt"
	"maps"
	"regexp"
	"slices"
	"strings"

	promconfig "github.com/prometheus/prometheus/config"
	"github.com/prometheus/prometheus/model/labels"
	"github.com/prometheus/prometheus/model/relabel"
)

// This file rejects relabelling rules that drop everything, because nothing else reports that loss. It looks at one rule at a time,
// and rejects it only if no label values could pass it.

// validateRelabelling requires rules that Prometheus' own validation has accepted.
func (c Config) validateRelabelling() error {
	errs := []error{
		checkRelabelling("receive_relabel_configs", c.ReceiveRelabelConfigs, true),
		checkRelabelling("alerting.alert_relabel_configs", c.Alerting.AlertRelabelConfigs, false),
		checkAlertmanagerRelabelling("alerting.alertmanagers", c.Alerting.Alertmanagers),
	}
	for _, name := range slices.Sorted(maps.Keys(c.Alerting.NamedAlertmanagers)) {
		errs = append(errs, checkAlertmanagerRelabelling("alerting.named_alertmanagers."+name, c.Alerting.NamedAlertmanagers[name]))
	}
	for i, r := range c.Forward.RemoteWrite {
		errs = append(errs, checkRelabelling(fmt.Sprintf("forward.remote_write[%d].write_relabel_configs", i), r.WriteRelabelConfigs, true))
	}
	return errors.Join(errs...)
}

func checkAlertmanagerRelabelling(key string, list []*promconfig.AlertmanagerConfig) (err error) {
	for i, a := range list {
		err = errors.Join(err,
			checkRelabelling(fmt.Sprintf("%s[%d].relabel_configs", key, i), a.RelabelConfigs, false),
			checkRelabelling(fmt.Sprintf("%s[%d].alert_relabel_configs", key, i), a.AlertRelabelConfigs, false))
	}
	return err
}

// checkRelabelling checks one list of rules. ofSeries says that its results need a metric name.
func checkRelabelling(key string, rules []*relabel.Config, ofSeries bool) error {
	for i, r := range rules {
		needsName := ofSeries && !slices.ContainsFunc(rules[i+1:], maySetName)
		if why := whyNothingPasses(r, needsName); why != "" {
			return fmt.Errorf("%s[%d] drops everything, because %s", key, i, why)
		}
	}
	return nil
}

func maySetName(r *relabel.Config) bool {
	return r.Action == relabel.LabelMap || r.TargetLabel == labels.MetricName || strings.Contains(r.TargetLabel, "$")
}

// whyNothingPasses returns "" if something may pass a rule. With needsName, a series without a metric name does not count.
func whyNothingPasses(r *relabel.Config, needsName bool) string {
	switch r.Action {
	case relabel.Drop, relabel.Keep:
		return whyNoValuesPass(r, needsName)
	case relabel.DropEqual:
		if len(r.SourceLabels) == 1 && string(r.SourceLabels[0]) == r.TargetLabel {
			return "it compares a label with itself"
		}
	case relabel.LabelDrop, relabel.LabelKeep:
		if needsName && r.Regex.MatchString(labels.MetricName) == (r.Action == relabel.LabelDrop) {
			return "it removes __name__, which every series needs"
		}
	}
	return ""
}

func whyNoValuesPass(r *relabel.Config, needsName bool) string {
	values := make([]string, len(r.SourceLabels))
	for i, name := range r.SourceLabels {
		values[i] = ".*"
		if needsName && name == labels.MetricName {
			values[i] = ".+"
		}
	}
	inputs := "^(?s:" + strings.Join(values, regexp.QuoteMeta(r.Separator)) + ")$"
	switch keeps := r.Action == relabel.Keep; {
	case mayHaveOutcome(inputs, r.Regex.Regexp.String(), keeps):
		return ""
	case len(values) == 0:
		return "it has no source_labels"
	case keeps:
		return fmt.Sprintf("the regex %q matches no values of its source_labels, which are joined with %q", r.Regex, r.Separator)
	}
	return fmt.Sprintf("the regex %q matches all values of its source_labels. An absent label counts as empty: to drop what has a label other than __name__, match it with .+", r.Regex)
}
