package compactor

import (
	"errors"
	"testing"
	"time"

	"herringbone/compactor/plan"
)

const wholeDay = 24 * time.Hour

func (m *retentionModel) try(s modelSetting, refused bool) {
	m.t.Helper()
	before, _ := m.stored()
	err := m.restart(modelSettings{"a": s}, 0.5)
	if after, _ := m.stored(); errors.Is(err, plan.ErrRefused) != refused || refused && len(after) < len(before) {
		m.t.Fatalf("%+v left %d of %d rows: %v", s, len(after), len(before), err)
	}
}

func TestRefusalDoesNotSpreadToCorrections(t *testing.T) {
	m := newRetentionModel(t)
	m.rig.Commit(m.write("a", "good", 10, 900))
	m.rig.Commit(m.write("a", "good", 50, 100))
	m.try(modelSetting{keep: 4 * wholeDay, unused: wholeDay}, true)
	m.try(modelSetting{keep: 40 * wholeDay, unused: wholeDay}, true)
	m.try(modelSetting{keep: 40 * wholeDay}, false)
}

func TestBackfillUnderARefusedLongerPeriodIsGuarded(t *testing.T) {
	short, long := [3]time.Duration{12 * wholeDay}, [3]time.Duration{60 * wholeDay}
	for name, c := range map[string]struct{ old, longer modelSetting }{
		"period":       {modelSetting{keep: short[0]}, modelSetting{keep: long[0]}},
		"rule":         {modelSetting{rules: short}, modelSetting{rules: long}},
		"new rule":     {modelSetting{keep: short[0]}, modelSetting{keep: short[0], rules: long}},
		"removed rule": {modelSetting{rules: short}, modelSetting{}},
	} {
		t.Run(name, func(t *testing.T) {
			m := newRetentionModel(t)
			recent, typo := m.write("a", "junk", 5, 100), c.longer
			m.rig.Commit(recent)
			m.try(c.old, false)
			typo.limit = 10
			m.try(typo, true)
			m.rig.Commit(m.write("a", "junk", 30, 5000))
			typo.limit = 2 * recent.Size
			m.try(typo, true)
			m.try(c.old, true)
			m.rig.Commit(m.write("a", "junk", 1, 10_000))
			c.old.unused = wholeDay
			m.try(c.old, true)
			m.try(c.longer, false)
		})
	}
}
