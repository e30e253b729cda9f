package pipeline

import (
	"fmt"
	"slices"
	"strings"

	"github.com/prometheus/prometheus/model/labels"
	"github.com/prometheus/prometheus/model/relabel"

	"herringbone/storage/restrict"
	"herringbone/storage/series"
)

// setExtraLabels implements Write.ExtraLabels. The other stages see the result as the caller's batch.
func (w *pendingWrite) setExtraLabels() error {
	if len(w.ExtraLabels) == 0 {
		return nil
	}
	if err := w.Reserve(EntryBytes * int64(len(w.Batch.Entries))); err != nil {
		return err
	}
	extra := slices.DeleteFunc(slices.Clone(w.ExtraLabels), func(l labels.Label) bool { return l.Value == "" })
	slices.SortFunc(extra, func(a, b labels.Label) int { return strings.Compare(a.Name, b.Name) })
	size := 0
	for _, l := range extra {
		size += len(series.AppendKeyLabel(nil, l.Name, l.Value))
	}
	b := *w.Batch
	b.Entries = slices.Clone(b.Entries)
	for i := range b.Entries {
		e := &b.Entries[i]
		key, err := w.keys.Take(len(e.Key) + size)
		if err != nil {
			return err
		}
		for rest, todo := e.Key, extra; len(rest)+len(todo) > 0; {
			var name, label []byte
			if len(rest) > 0 {
				name, label, rest = series.CutLabel(rest)
			}
			// Sorted keys stay sorted, which saves memory in the store. A malformed label has no name, and must come last
			// so that it cannot absorb an extra one.
			for ; len(todo) > 0 && (len(name) == 0 || todo[0].Name < string(name)); todo = todo[1:] {
				key = series.AppendKeyLabel(key, todo[0].Name, todo[0].Value)
			}
			if !w.replaces(name) {
				key = append(key, label...)
			}
		}
		e.Key = key
	}
	w.Batch, w.batch = &b, &b
	return nil
}

func (w *pendingWrite) replaces(name []byte) bool {
	for _, l := range w.ExtraLabels {
		if l.Name == string(name) {
			return true
		}
	}
	return false
}

// checkFilter implements Write.Filter. It must follow every stage that changes labels.
func (w *pendingWrite) checkFilter() error {
	if !w.Filter.Restricts() {
		return nil
	}
	err := w.filter(func(e *series.Entry) fate {
		ls, err := series.ParseKey(e.Key, &w.builder, w.settings.LabelLimits)
		switch {
		case err != nil:
			return w.reject(e, series.ReasonLabels, e.Len(), err.Error)
		case !w.Filter.Allows(ls):
			return w.reject(e, series.ReasonNotAllowed, e.Len(), func() string {
				return fmt.Sprintf("%s: this request may only write series that match %.200s", Describe(e.Key), w.Filter)
			})
		}
		return kept
	}, nil)
	w.filtered.Metadata = nil // It also describes the series of other teams.
	return err
}

// mayVote reports whether a write may take part in the election of an HA cluster. Its token must allow every series of the cluster,
// because the elected replica replaces all others. Its URL need only allow some, so that pairs configured for 0.4.0 keep working.
func (w *pendingWrite) mayVote(label, cluster string) bool {
	if !w.Filter.Restricts() {
		return true
	}
	allowsSome := func(selector []*labels.Matcher) bool {
		return !slices.ContainsFunc(selector, func(m *labels.Matcher) bool { return m.Name == label && !m.Matches(cluster) })
	}
	whole := restrict.New([]*labels.Matcher{labels.MustNewMatcher(labels.MatchEqual, label, cluster)})
	renames := func(rule *relabel.Config) bool { return mayChange(rule, label) } // The filter may then apply to another value.
	return w.TokenFilter.Covers(whole) && (slices.ContainsFunc(w.Filter.Alternatives(), allowsSome) || slices.ContainsFunc(w.settings.RelabelRules, renames))
}

// mayChange reports whether a rule could set or remove a label.
func mayChange(rule *relabel.Config, label string) bool {
	var target string
	switch rule.Action {
	case relabel.LabelDrop, relabel.LabelKeep:
		return rule.Regex.MatchString(label) == (rule.Action == relabel.LabelDrop)
	case relabel.Keep, relabel.Drop, relabel.KeepEqual, relabel.DropEqual:
		return false
	case relabel.LabelMap:
		target = rule.Replacement
	default:
		target = rule.TargetLabel
	}
	prefix, _, template := strings.Cut(target, "$")
	return target == label || template && strings.HasPrefix(label, prefix)
}
