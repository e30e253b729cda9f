package retention

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"maps"
	"slices"
	"time"

	"herringbone/storage/catalog"
	"herringbone/storage/series"
)

// appliedProperty is the catalog property that holds the accepted settings, as the JSON of allSettings. Nodes of version 0.5.0
// read and rewrite it, and drop the fields that they do not know.
const appliedProperty = catalog.RetentionAppliedProperty

// allSettings has the settings of every scope.
type allSettings struct {
	Format       int                                 `json:"format"` // 1.
	Default      periods                             `json:"default"`
	Tenants      map[series.Tenant]periods           `json:"tenants,omitempty"` // Those that differ from Default.
	Sizes        map[series.Tenant]int64             `json:"sizes,omitempty"`
	Downsampling map[series.Tenant]downsamplingRules `json:"downsampling,omitempty"`

	// StateIsCurrent means that the retentionState in the catalog belongs to this record. Version 0.5.0 does not maintain that
	// state. Its first retention run drops this field, even with unchanged settings, because it compares the records as text.
	StateIsCurrent bool `json:"state_is_current,omitempty"`
	// Configuration is the retentionKey of the node that wrote this record. Followers compare it with their own.
	Configuration string `json:"configuration,omitempty"`
	// Protected has the days whose remaining raw samples are replaced only after a confirmation.
	Protected protectedDays `json:"protected,omitzero"`

	// Refused has the changes that version 0.5.0 refused. It is only read.
	Refused map[series.Tenant]struct {
		Share float64 `json:"share"`
	} `json:"refusals,omitempty"`
}

type downsamplingRules struct {
	Rules ruleList `json:"accepted"`
	Since int64    `json:"since"` // When they were accepted, in milliseconds. Only version 0.5.0 uses it.
}

func newAllSettings(byDefault periods) *allSettings {
	return &allSettings{
		Format: 1, Default: byDefault,
		Tenants: map[series.Tenant]periods{}, Sizes: map[series.Tenant]int64{}, Downsampling: map[series.Tenant]downsamplingRules{},
	}
}

func configuredSettings(o *tunable) *allSettings {
	a := newAllSettings(periodsOf(o.policy, ""))
	tenants := slices.Collect(maps.Keys(o.TenantKeep))
	for _, r := range o.Retention {
		tenants = append(tenants, r.Tenant)
	}
	for _, t := range tenants {
		if own := periodsOf(o.policy, t); own.String() != a.Default.String() {
			a.Tenants[t] = own
		}
	}
	for scope, limit := range o.SizeLimits {
		if limit > 0 {
			a.Sizes[scope] = limit
		}
	}
	for _, r := range o.Rules {
		a.Downsampling[r.Tenant] = downsamplingRules{Rules: append(a.Downsampling[r.Tenant].Rules, r)}
	}
	for _, own := range a.Downsampling {
		own.Rules.markOvertaking()
	}
	return a
}

func (a *allSettings) of(scope series.Tenant) settings {
	if scope == WholeStore {
		return settings{Size: a.Sizes[scope]}
	}
	own, found := a.Tenants[scope]
	if !found {
		own = a.Default
	}
	return settings{Periods: own, Size: a.Sizes[scope], Rules: a.Downsampling[scope].Rules}
}

// limits reports whether a tenant is under its own size limit or the store's.
func (a *allSettings) limits(t series.Tenant) bool { return a.Sizes[t] > 0 || a.Sizes[WholeStore] > 0 }

// add records the settings of a scope that has none yet. previous is the record that a is going to replace.
func (a *allSettings) add(scope series.Tenant, s settings, previous *allSettings, now time.Time) {
	if scope != WholeStore && s.Periods.String() != a.Default.String() {
		a.Tenants[scope] = s.Periods
	}
	if s.Size > 0 {
		a.Sizes[scope] = s.Size
	}
	if len(s.Rules) == 0 {
		return
	}
	rules := previous.Downsampling[scope]
	if rules.Rules.String() != s.Rules.String() {
		rules = downsamplingRules{Rules: s.Rules, Since: now.UnixMilli()}
	}
	a.Downsampling[scope] = rules
}

// scopes returns the scopes that have settings of their own, possibly more than once.
func (a *allSettings) scopes() []series.Tenant {
	all := slices.Collect(maps.Keys(a.Tenants))
	all = slices.AppendSeq(all, maps.Keys(a.Sizes))
	return slices.AppendSeq(all, maps.Keys(a.Downsampling))
}

// acceptedRecord is a value of appliedProperty. It is never modified.
type acceptedRecord struct {
	*allSettings
	text string // Empty if the catalog has none.
}

var errUnreadableRecord = errors.New("is corrupt or was written by a later release")

func parseAccepted(text string) (*acceptedRecord, error) {
	var a allSettings
	if json.Unmarshal([]byte(text), &a) != nil || a.Format != 1 {
		return nil, fmt.Errorf("the catalog property %s %w", appliedProperty, errUnreadableRecord)
	}
	return &acceptedRecord{&a, text}, nil
}

// readAccepted returns the accepted settings, and remembers them for the status. Until there is a record, they are the periods of
// Options.Previous, or else the configured ones.
func (m *Manager) readAccepted(ctx context.Context) (*acceptedRecord, error) {
	text, err := m.opts.Catalog.BucketProperty(ctx, appliedProperty)
	if err != nil {
		return nil, err
	}
	if text == "" {
		first := newTunable(*cmp.Or(m.opts.Previous, &m.tuned().Options)).configured
		first.Sizes, first.Downsampling = nil, nil
		return &acceptedRecord{allSettings: first}, nil
	}
	if last := m.accepted.Load(); last != nil && last.text == text {
		return last, nil
	}
	record, err := parseAccepted(text)
	if err == nil {
		m.accepted.Store(record)
	}
	return record, err
}

// AcceptFirstSettings records the configured settings as accepted, unless the catalog has a record already. The caller has
// checked that the store has no samples, and accepts no write until this returns.
//
// The first retention run cannot do this. By then, self-monitoring or a client has written samples, so a new store looks like an
// old one whose settings were edited.
func (m *Manager) AcceptFirstSettings(ctx context.Context) error {
	configured, none := m.tuned().configured, newAllSettings(nil)
	first := newAllSettings(configured.Default)
	first.Protected = protectedDays{}
	for _, scope := range configured.scopes() {
		first.add(scope, configured.of(scope), none, m.now())
	}
	text, err := json.Marshal(first)
	if err != nil {
		return err
	}
	_, err = m.opts.Catalog.UpdateBucketProperty(ctx, appliedProperty, func(stored string) string { return cmp.Or(stored, string(text)) })
	return err
}

// saveAccepted replaces the record that a retention run has read. It fails if another node has changed it since.
func (m *Manager) saveAccepted(ctx context.Context, old *acceptedRecord, next *allSettings) error {
	text, err := json.Marshal(next)
	if err != nil || string(text) == old.text {
		return err
	}
	stored, err := m.opts.Catalog.UpdateBucketProperty(ctx, appliedProperty, func(stored string) string {
		if stored != old.text {
			return stored
		}
		return string(text)
	})
	if err != nil {
		return err
	}
	if stored != string(text) {
		return series.Errorf(series.ErrOverload, "another node has recorded other retention settings; try again")
	}
	m.accepted.Store(&acceptedRecord{next, stored})
	if m.opts.AfterAccepting != nil {
		m.opts.AfterAccepting(ctx)
	}
	return nil
}

// acceptedOf returns the accepted settings of a tenant, and whether the catalog has a record of them.
func acceptedOf(ctx context.Context, c PropertyReader, t series.Tenant) (settings, bool, error) {
	text, err := c.BucketProperty(ctx, appliedProperty)
	if err != nil || text == "" {
		return settings{}, false, err
	}
	record, err := parseAccepted(text)
	if err != nil {
		return settings{}, false, err
	}
	return record.of(t), true, nil
}
