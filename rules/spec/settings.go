package spec

import (
	"cmp"
	"net/url"
	"time"

	"github.com/prometheus/prometheus/config"
	"github.com/prometheus/prometheus/model/labels"
	"github.com/prometheus/prometheus/promql/parser"
)

// PausedAfter is the shortest pause that can count as an outage or a stall, whatever the settings.
const PausedAfter = 3 * time.Second

// Settings are what a reload can change.
type Settings struct {
	Files          []*Group
	Parser         parser.Parser // Validates rules that arrive through the API.
	Interval       time.Duration // For groups that have none.
	QueryOffset    time.Duration // For groups that have none.
	LookbackDelta  time.Duration
	QueryTimeout   time.Duration // Of the query engine. With 0, no evaluation counts as stuck.
	MaxCatchUp     time.Duration
	NoRepairs      bool          // Recording rules are not evaluated again after late samples.
	MaxWait        time.Duration // For senders, and for the rules that a rule reads.
	SenderLabels   []string
	ResendDelay    time.Duration
	ExternalLabels labels.Labels
	ExternalURL    *url.URL
	TenantLabel    string
	Alerting       config.AlertingConfig
	NamedAlerting  map[string]config.AlertingConfig // Selected by limits.Limits.Alertmanager.

	// TypeAndUnitLabels makes the metadata block of a recording rule set the labels __type__ and __unit__.
	TypeAndUnitLabels bool
}

// AlertingOf returns a named set of Alertmanagers, or the default one for an empty name.
func (s *Settings) AlertingOf(name string) config.AlertingConfig {
	if name == "" {
		return s.Alerting
	}
	return s.NamedAlerting[name]
}

// Tolerance is how late an evaluation can be and still count as current.
func (s *Settings) Tolerance() time.Duration { return min(s.ResendDelay, time.Minute) }

// AllowedLag is how old a sample can be on arrival without being late. Without a query offset, every sample would be.
func (s *Settings) AllowedLag() time.Duration { return cmp.Or(s.QueryOffset, s.Tolerance()) }

// MinOutage is the longest time without an available node that is not an outage, because clients make up for it in time.
func (s *Settings) MinOutage() time.Duration { return max(s.RetryWindow(), PausedAfter) }

// MinStall is the longest time for which no node can run a group without that being a stall. See timeline in package runner.
func (s *Settings) MinStall() time.Duration { return max(s.Tolerance(), PausedAfter) }

// RetryWindow is the time within which a client that has a backlog is expected to write again.
func (s *Settings) RetryWindow() time.Duration { return min(s.QueryOffset, time.Minute) / 2 }

// ValidFor is how long an Alertmanager keeps an alert that is not sent again. The value is the same as in Prometheus.
func (s *Settings) ValidFor(sc Schedule) time.Duration { return 4 * max(sc.Interval, s.ResendDelay) }
