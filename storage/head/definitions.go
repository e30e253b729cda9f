package head

import (
	"errors"
	"fmt"
	"unsafe"

	promlabels "github.com/prometheus/prometheus/model/labels"
	"github.com/prometheus/prometheus/tsdb/encoding"
	"github.com/prometheus/prometheus/tsdb/record"

	"herringbone/storage/series"
)

// This file applies series records. Every WAL segment defines all its series twice, and most of them are already in the registry.
// Prometheus' decoder would allocate the labels each time, which adds up to more garbage than the series take memory.

// maxKeptExpansion is the largest buffer for decompressed definitions that an Origin keeps.
const maxKeptExpansion = 4 << 20

func (o *Origin) define(t series.Tenant, rec []byte) (err error) {
	if rec[0] == typeCompressed {
		if rec, err = expand(o.expanded, rec); err != nil {
			return err
		}
		if cap(rec) <= maxKeptExpansion {
			o.expanded = rec
		}
	}
	m, refs := o.gen.EnsureTenant(t), o.refs[t]
	if refs == nil {
		refs = new(refTable)
		o.refs[t] = refs
	}
	for {
		if err := o.decodeSeries(rec, m.Known(), refs); err != nil {
			return fmt.Errorf("decode series: %w", err)
		}
		err := m.Define(o.defined)
		if err == nil {
			break
		}
		if !errors.Is(err, ErrLeft) { // Else a series left in the meantime, for being silent: very rare.
			return fmt.Errorf("define series: %w", err)
		}
	}
	for i, ref := range o.definedRefs {
		refs.Set(ref, m.Series(o.defined[i]))
	}
	return nil
}

// decodeSeries sets o.defined and o.definedRefs to the series of a record that refs does not have yet, and registers them.
//
// After its type, the record has for each series a reference, the number of labels, and their names and values with lengths.
func (o *Origin) decodeSeries(rec []byte, known *Index, refs *refTable) error {
	o.defined, o.definedRefs = o.defined[:0], o.definedRefs[:0]
	dec := encoding.Decbuf{B: rec}
	if record.Type(dec.Byte()) != record.Series {
		return errors.New("invalid record type")
	}
	builder := &o.scratch.labels
	var borrowed promlabels.Labels // Valid until the builder is used again.
	for dec.Len() > 0 {
		ref := dec.Be64()
		builder.Reset()
		for n := dec.Uvarint(); n > 0 && dec.Err() == nil; n-- {
			name, value := dec.UvarintBytes(), dec.UvarintBytes()
			builder.Add(borrowString(name), borrowString(value))
		}
		if err := dec.Err(); err != nil {
			return err
		}
		if refs.Get(ref) != nil {
			continue
		}
		builder.Overwrite(&borrowed)
		o.defined = append(o.defined, known.Ensure(borrowed, o.scratch, o.now))
		o.definedRefs = append(o.definedRefs, ref)
	}
	return nil
}

// borrowString returns b as a string without copying it.
func borrowString(b []byte) string { return unsafe.String(unsafe.SliceData(b), len(b)) }
