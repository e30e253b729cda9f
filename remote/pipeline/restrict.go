package pipeline

import (
	"crypto/sha256"
	"fmt"
	"slices"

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
	var extra []byte
	for _, l := range w.ExtraLabels {
		if l.Value != "" {
			extra = series.AppendKeyLabel(extra, l.Name, l.Value)
		}
	}
	b := *w.Batch
	b.Entries = slices.Clone(b.Entries)
	for i := range b.Entries {
		e := &b.Entries[i]
		key, err := w.keys.Take(len(e.Key) + len(extra))
		if err != nil {
			return err
		}
		key = append(key, extra...) // First, so that a truncated label of the client's cannot absorb them.
		for rest := e.Key; len(rest) > 0; {
			var name, label []byte
			name, label, rest = series.CutLabel(rest)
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

// electionSuffix is added to the names of HA clusters, so that a restricted client cannot win another team's election.
func (w *pendingWrite) electionSuffix() string {
	if !w.Filter.Restricts() {
		return ""
	}
	return fmt.Sprintf(" (selectors %.12x)", sha256.Sum256([]byte(w.Filter.String())))
}
