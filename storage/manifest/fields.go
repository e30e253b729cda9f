package manifest

import (
	"context"
	"crypto/rand"
	"fmt"
	"maps"
	"slices"
	"strings"
	"unicode/utf8"

	"github.com/prometheus/prometheus/model/labels"

	"herringbone/internal/rowsum"
	"herringbone/storage/series"
)

// A writer of Iceberg-compatible files registers their labels first, which gives each label a field ID and a column
// name. Registrations are only appended, until there are MaxFields. So a label is either a column in all files that
// have it, or in none.
//
// A rebuild or a database failover can lose registrations that a live file uses. Each file therefore records a checksum
// of the registrations at the time it was written. It is valid for Iceberg only while the tenant's list still starts
// with those registrations, and otherwise the compactor converts it again.

const (
	// MaxFields is the number of labels that a tenant can register.
	MaxFields = 1000
	// UnknownFieldSet is the File.FieldSet of an Iceberg-compatible file that matches no list of fields.
	UnknownFieldSet = 1

	firstFieldID = 101 // Lower IDs are for fixed columns.
	// maxColumnStem leaves room for a prefix and a suffix in a column name of 64 bytes.
	maxColumnStem = 52
	// fieldsPrefix starts the token of a commit that only registers labels.
	fieldsPrefix = "fields/"
)

// reservedColumns are the fixed columns of sample and aggregate files that could collide with a label's column,
// the SQL name of __start_time__, and a column that DuckDB adds.
var reservedColumns = []string{
	"time", "value", "count", "min", "max", "sum", "first", "last", "first_time", "last_time", "increase", "start_time", "file_index",
}

// Fields are the registered labels of one tenant. The value is immutable, and the zero value is an empty list.
type Fields struct {
	list    []series.Field
	sums    []uint32 // sums[i] is the checksum of list[:i+1].
	byLabel map[string]int
}

// List returns the fields in the order of their IDs. Do not modify the slice.
func (f Fields) List() []series.Field { return f.list }

// Set identifies the list. It is the File.FieldSet of a file that is written with it.
func (f Fields) Set() int64 { return f.setOf(len(f.list)) }

// setOf identifies the first n fields.
func (f Fields) setOf(n int) int64 {
	if n == 0 {
		return 1 << 32
	}
	return int64(n+1)<<32 | int64(f.sums[n-1])
}

// startsWith reports whether set identifies a prefix of the list.
func (f Fields) startsWith(set int64) bool {
	n := set>>32 - 1
	return n >= 0 && n <= int64(len(f.list)) && f.setOf(int(n)) == set
}

// with returns f followed by more.
func (f Fields) with(more []series.Field) Fields {
	next := Fields{list: slices.Concat(f.list, more), sums: slices.Clone(f.sums), byLabel: make(map[string]int, len(f.list)+len(more))}
	maps.Copy(next.byLabel, f.byLabel)
	for _, field := range more {
		n, c := len(next.sums), rowsum.New()
		c.Numbers(next.setOf(n), int64(field.ID))
		c.Text(field.Label, field.Column)
		next.sums, next.byLabel[field.Label] = append(next.sums, c.Sum()), n
	}
	return next
}

// accepts reports whether a label could be appended.
func (f Fields) accepts(label string) bool {
	_, known := f.byLabel[label]
	return !known && len(f.list) < MaxFields && label != "" && label != labels.MetricName && utf8.ValidString(label)
}

// Match reports whether a file with these label columns, and these labels in its __labels__ map, could have been
// written with f.
func (f Fields) Match(columns []series.Field, mapped []string) bool {
	for _, c := range columns {
		if i, ok := f.byLabel[c.Label]; !ok || f.list[i] != c {
			return false
		}
	}
	return !slices.ContainsFunc(mapped, func(label string) bool {
		_, known := f.byLabel[label]
		return known || f.accepts(label)
	})
}

// Committer commits edits. *Catalog implements it.
type Committer interface {
	Commit(context.Context, Edit) (*Snapshot, error)
}

// Register returns the fields for a file with the given labels, which are in the order of preference. f is the tenant's
// list as far as the caller knows it. Register commits only if f lacks a label and has room for it. That commit is an
// ErrConflict unless the files in needs are live, which keeps a job from restoring the label names of an erased tenant.
func (f Fields) Register(ctx context.Context, c Committer, tenant series.Tenant, names []string, needs ...string) (Fields, error) {
	r := &Registration{Tenant: tenant}
	for _, label := range names {
		if f.accepts(label) {
			r.Fields = append(r.Fields, series.Field{Label: label})
		}
	}
	if len(r.Fields) == 0 {
		return f, nil
	}
	s, err := c.Commit(ctx, Edit{Token: fieldsPrefix + rand.Text(), Register: r, Needs: needs})
	if err != nil {
		return f, fmt.Errorf("register label columns: %w", err)
	}
	next := s.Fields(tenant)
	if slices.ContainsFunc(names, next.accepts) {
		return f, series.Errorf(ErrConflict, "register label columns: the columns of tenant %s were removed by a concurrent commit", tenant)
	}
	return next, nil
}

// Registration adds labels to a tenant's fields, as part of an Edit. Labels that are already registered, or for which
// there is no room, are skipped.
type Registration struct {
	Tenant series.Tenant
	// Fields with an ID of 0 are assigned an ID and a column name. Others keep theirs, or are skipped if the ID is
	// not above all earlier ones or the column name is taken.
	Fields []series.Field
}

// Assign returns the fields to append to those that the tenant has already registered.
func (r *Registration) Assign(registered []series.Field) []series.Field {
	return Fields{}.with(registered).assign(r.Fields)
}

// assign returns the fields to append to f.
func (f Fields) assign(wanted []series.Field) (added []series.Field) {
	taken, seen, last := map[string]bool{}, map[string]bool{}, int32(firstFieldID-1)
	for _, name := range reservedColumns {
		taken[name] = true
	}
	for _, field := range f.list {
		taken[field.Column], last = true, field.ID
	}
	for _, field := range wanted {
		if !f.accepts(field.Label) || seen[field.Label] || len(f.list)+len(added) == MaxFields || field.ID != 0 && (field.ID <= last || taken[field.Column]) {
			continue
		}
		if field.ID == 0 {
			field.ID = last + 1
			if columnStem(field.Label) == field.Label && !taken[field.Label] {
				field.Column = field.Label
			}
		}
		added, last, seen[field.Label], taken[field.Column] = append(added, field), field.ID, true, true
	}
	// Derived names come second, so that they do not displace a label that can keep its own name.
	for i := range added {
		if field := &added[i]; field.Column == "" {
			field.Column = freeColumn(field.Label, taken)
			taken[field.Column] = true
		}
	}
	return added
}

// columnStem derives a name that every SQL engine accepts from a label name.
func columnStem(label string) string {
	stem := strings.Map(func(r rune) rune {
		switch {
		case r >= 'a' && r <= 'z', r >= '0' && r <= '9':
			return r
		case r >= 'A' && r <= 'Z':
			return r - 'A' + 'a'
		default:
			return '_'
		}
	}, label)
	if stem[0] < 'a' { // Iceberg's metadata columns start with an underscore.
		stem = "label_" + stem
	}
	return stem[:min(len(stem), maxColumnStem)]
}

// freeColumn returns the first of stem, label_stem, label_stem_2 and so on that is not taken.
func freeColumn(label string, taken map[string]bool) string {
	stem := columnStem(label)
	name := stem
	for n := 1; taken[name]; n++ {
		if name = "label_" + stem; n > 1 {
			name += fmt.Sprint("_", n)
		}
	}
	return name
}

// Fields returns the registered labels of a tenant.
func (s *Snapshot) Fields(tenant series.Tenant) Fields { return s.fields[tenant] }

// FieldsState is what the registered fields of all tenants must add up to.
type FieldsState struct {
	Version, Rows int64
	Digest        uint32 // Sum of the checksums of the rows.
}

// FieldsState returns what the fields of s add up to.
func (s *Snapshot) FieldsState() FieldsState { return s.fieldsState }

// WithFields returns s with more fields, after which all of them add up to state.
func (s *Snapshot) WithFields(added map[series.Tenant][]series.Field, state FieldsState) *Snapshot {
	next := *s
	next.fields = make(map[series.Tenant]Fields, len(s.fields)+len(added))
	maps.Copy(next.fields, s.fields)
	for tenant, list := range added {
		next.fields[tenant] = next.fields[tenant].with(list)
	}
	next.fieldsState = state
	return &next
}

// IcebergReady reports whether f is an Iceberg-compatible file whose columns agree with its tenant's fields.
func (s *Snapshot) IcebergReady(f *File) bool { return s.fields[f.Tenant].startsWith(f.FieldSet) }

// Conversion counts a tenant's sample and aggregate files, and those among them that are not IcebergReady.
type Conversion struct {
	Files, PendingFiles int
	Bytes, PendingBytes int64
}

// Conversion returns how much of a tenant's data has been converted to the Iceberg-compatible format.
func (s *Snapshot) Conversion(tenant series.Tenant) (c Conversion) {
	for k, set := range s.sets {
		if k.tenant != tenant || k.kind == Exemplars {
			continue
		}
		for _, p := range set.parts {
			for _, f := range p.files {
				c.Files, c.Bytes = c.Files+1, c.Bytes+f.Size
				if !s.IcebergReady(f) {
					c.PendingFiles, c.PendingBytes = c.PendingFiles+1, c.PendingBytes+f.Size
				}
			}
		}
	}
	return c
}
