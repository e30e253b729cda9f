package runner

import (
	"context"
	"time"

	"github.com/prometheus/common/model"
	"github.com/prometheus/prometheus/model/labels"
	promnotifier "github.com/prometheus/prometheus/notifier"
	promrules "github.com/prometheus/prometheus/rules"
	"github.com/prometheus/prometheus/util/strutil"

	"herringbone/rules/spec"
	"herringbone/storage/series"
)

// notify queues alerts, which it may modify. With multi-tenancy it sets the tenant label, so that a tenant cannot raise or
// resolve the alerts of another. The caller holds r.state.
func (r *Runner) notify(s *spec.Settings, rule *spec.RuleDefinition, alerts []*promrules.Alert) {
	if len(alerts) == 0 || r.host.Deleted(r.group) {
		return
	}
	name := r.env.Limits(r.group.Tenant).Alertmanager
	sender := r.env.SenderFor(name)
	if sender == nil {
		if name != "" || len(s.Alerting.AlertmanagerConfigs) > 0 {
			r.warn("alerts are not sent, because no Alertmanager was found", "alertmanager", name)
		}
		return
	}
	if r.env.MultiTenant() {
		for _, a := range alerts {
			a.Labels = withTenant(a.Labels, s.TenantLabel, r.group.Tenant)
		}
	}
	link := s.ExternalURL.String() + strutil.TableLinkForExpression(rule.Text)
	promrules.SendAlerts(linkingSender{sender, link}, "")(context.Background(), "", alerts...)
}

// linkingSender makes alerts share their generator URL, which contains the whole expression.
type linkingSender struct {
	next promrules.Sender
	link string
}

// Send implements promrules.Sender.
func (s linkingSender) Send(alerts ...*promnotifier.Alert) {
	for _, a := range alerts {
		a.GeneratorURL = s.link
	}
	s.next.Send(alerts...)
}

// withTenant sets the tenant label. An existing value moves to a label with the prefix exported_, so that alerts stay distinct.
func withTenant(ls labels.Labels, name string, t series.Tenant) labels.Labels {
	b := labels.NewBuilder(ls).Set(name, string(t))
	for ; ls.Has(name); name = model.ExportedLabelPrefix + name {
		b.Set(model.ExportedLabelPrefix+name, ls.Get(name))
	}
	return b.Labels()
}

// MaxRenewal is the age at which saved state says nothing about the present, as after the restore of an old backup.
const MaxRenewal = 24 * time.Hour

// RenewAlerts sends the firing alerts again that no evaluation has sent in time. It also works after Cancel.
func (r *Runner) RenewAlerts() {
	if r.env.SenderFor(r.env.Limits(r.group.Tenant).Alertmanager) == nil { // Discovery may still be running.
		return
	}
	s, now := r.host.Settings(), time.Now().Round(0)
	r.state.Lock()
	defer r.state.Unlock()
	for _, st := range r.rules {
		outdated := now.Sub(st.Last) >= MaxRenewal+r.schedule.Interval
		// A constant rule is a dead man's switch: its alert says that rules are being evaluated.
		untrue := st.IsConstant() && !r.host.Evaluating()
		if st.saved.Broken || outdated || untrue || now.Before(st.renewAt) {
			continue
		}
		due, updated := renewedAlerts(st.saved.Alerts, now, s.ValidFor(r.schedule))
		st.saved.Alerts, st.renewAt = updated, now.Add(s.ResendDelay)
		r.notify(s, st.RuleDefinition, due)
	}
}
