package pipeline

import (
	"fmt"
	"slices"
	"strings"

	"github.com/prometheus/prometheus/model/labels"
	"github.com/prometheus/prometheus/model/relabel"

	"herringbone/remote/election"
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

// admitVoter chooses the election of a source. If there is none that it may take part in, it records why and returns false.
//
// The elected replica replaces all others, so only a writer that may write every series of a cluster joins the election that
// unrestricted writers use. Any other competes only with writers that have the same selectors. checkFilter applies to both.
func (w *pendingWrite) admitVoter(s *haSource) bool {
	if !w.Filter.Restricts() {
		return true
	}
	label := w.settings.HATracker.ClusterLabel
	// The rules matter even with SkipRelabel, because other replicas are relabelled.
	rule := slices.IndexFunc(w.settings.RelabelRules, func(r *relabel.Config) bool { return mayChange(r, label, s.Cluster) })
	mayBeRenamed := rule >= 0
	allowsAll := w.Filter.Covers(restrict.New([]*labels.Matcher{labels.MustNewMatcher(labels.MatchEqual, label, s.Cluster)}))
	switch {
	case allowsAll && mayBeRenamed:
		// A reload can cause this, so the client must keep its samples. In another election, it could be stored along with its partner.
		w.deferred = series.Errorf(series.ErrOverload, "an HA pair cannot use a token that selects its cluster while rule %d of receive_relabel_configs may change the label %s; change that rule", rule+1, label)
		r := w.settings.relabeler
		r.blocksPair.Do(func() {
			r.log.Warn("writes return 503 for this HA pair, and possibly for others", "tenant", w.Tenant, "cluster", s.Cluster, "err", w.deferred)
		})
		return false
	case allowsAll:
		return true
	case !mayBeRenamed && excludes(w.Filter, label, s.Cluster):
		s.reason = series.ReasonNotAllowed
		s.why = fmt.Sprintf("HA cluster %q: this request may only write series that match %.200s", s.Cluster, w.Filter)
		return false
	}
	s.Scope = election.ScopeOf(w.Filter)
	return true
}

// excludes reports whether each selector of a filter has a matcher that rejects a label value.
func excludes(f restrict.Filter, label, value string) bool {
	for _, selector := range f.Alternatives() {
		if !slices.ContainsFunc(selector, func(m *labels.Matcher) bool { return m.Name == label && !m.Matches(value) }) {
			return false
		}
	}
	return f.Restricts()
}

// mayChange reports whether a rule could set or remove a label that has some value.
func mayChange(rule *relabel.Config, label, value string) bool {
	if rule.Action == relabel.Replace && len(rule.SourceLabels) == 1 && string(rule.SourceLabels[0]) == label && !rule.Regex.MatchString(value) {
		return false
	}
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
