package series

import (
	"encoding/binary"
	"hash/maphash"
	"strings"
	"unicode/utf8"
	"unsafe"

	"github.com/prometheus/prometheus/model/labels"
)

// Limits bound one series' labels. Zero fields mean no limit.
type Limits struct {
	Labels      int // Labels a series.
	NameLength  int // Bytes of a label name.
	ValueLength int // Bytes of a label value.
}

// DefaultLimits are wide enough for every exporter we know of.
func DefaultLimits() Limits {
	return Limits{Labels: 256, NameLength: 1024, ValueLength: 16 << 10}
}

// A key is a label set in the encoding of prompb.TimeSeries' labels field: for
// each label 0x0a, its length, then 0x0a, length, name, 0x12, length, value.
const (
	tagLabel = 0x0a
	tagName  = 0x0a
	tagValue = 0x12
)

// AppendKeyLabel adds one label to a key. Labels may come in any order.
func AppendKeyLabel[S string | []byte](key []byte, name, value S) []byte {
	size := labelSize(len(name), len(value))
	key = append(key, tagLabel)
	key = binary.AppendUvarint(key, uint64(size))
	key = append(key, tagName)
	key = binary.AppendUvarint(key, uint64(len(name)))
	key = append(key, name...)
	key = append(key, tagValue)
	key = binary.AppendUvarint(key, uint64(len(value)))
	return append(key, value...)
}

// AppendKey adds all labels of ls, in their order, to key.
func AppendKey(key []byte, ls labels.Labels) []byte {
	ls.Range(func(l labels.Label) { key = AppendKeyLabel(key, l.Name, l.Value) })
	return key
}

// Identity is two hashes of a key, of 64 bits each. Two keys with one identity are
// taken for one: of a billion keys, two share one by chance with a probability of
// 10^-21. The seeds are drawn at each start, so nobody can prepare two keys with one
// identity; and whoever could would only mix up series of his own tenant.
//
// The identity of a series is that of the key which AppendKey makes of its labels.
type Identity struct{ First, Second uint64 }

var identitySeeds = [2]maphash.Seed{maphash.MakeSeed(), maphash.MakeSeed()}

// IdentityOf returns the identity of a key.
func IdentityOf(key []byte) Identity { return Identity{FirstOf(key), SecondOf(key)} }

// FirstOf is the first half of a key's identity. It is enough to tell whether a
// guess that is nearly always right is right.
func FirstOf(key []byte) uint64 { return maphash.Bytes(identitySeeds[0], key) }

// SecondOf is the other half.
func SecondOf(key []byte) uint64 { return maphash.Bytes(identitySeeds[1], key) }

func uvarintLen(v uint64) int {
	n := 1
	for v >= 0x80 {
		v >>= 7
		n++
	}
	return n
}

// ParseKey returns the checked, sorted labels of a key; b is scratch memory.
// Labels with an empty value are left out, as everywhere in Prometheus. The
// result shares no memory with key. Errors wrap ErrInvalid.
func ParseKey(key []byte, b *labels.ScratchBuilder, lim Limits) (labels.Labels, error) {
	ls, _, err := ParseOwnKey(key, b, lim)
	return ls, err
}

// ParseOwnKey is ParseKey, and says whether AppendKey would make the same key of the
// labels, as it does of what nearly all senders write.
func ParseOwnKey(key []byte, b *labels.ScratchBuilder, lim Limits) (ls labels.Labels, own bool, err error) {
	b.Reset()
	n, sorted, last, named := 0, true, "", false
	own = true
	for len(key) > 0 {
		name, value, rest, err := nextLabel(key)
		if err != nil {
			return labels.EmptyLabels(), false, err
		}
		own = own && isOwn(key[:len(key)-len(rest)], name, value)
		key = rest
		if len(name) == 0 {
			return labels.EmptyLabels(), false, Errorf(ErrInvalid, "label name is empty")
		}
		if len(value) == 0 {
			own = false
			continue
		}
		if err := checkLabel(name, value, lim); err != nil {
			return labels.EmptyLabels(), false, err
		}
		n++
		named = named || string(name) == labels.MetricName
		sorted, last = sorted && last < unsafeString(name), unsafeString(name)
		if lim.Labels == 0 || n <= lim.Labels { // The others are only counted.
			b.Add(unsafeString(name), unsafeString(value)) // Labels copies them.
		}
	}
	if lim.Labels > 0 && n > lim.Labels {
		return labels.EmptyLabels(), false, Errorf(ErrInvalid, "series has %d labels, exceeding the limit of %d", n, lim.Labels)
	}
	if !sorted {
		b.Sort()
	}
	ls = b.Labels()
	if !named {
		return labels.EmptyLabels(), false, Errorf(ErrInvalid, "series has no %s label", labels.MetricName)
	}
	if sorted { // And so without duplicates.
		return ls, own, nil
	}
	if name, dup := ls.HasDuplicateLabelNames(); dup {
		return labels.EmptyLabels(), false, Errorf(ErrInvalid, "duplicate label name %q", name)
	}
	return ls, false, nil
}

// isOwn reports whether a label stands in a key as AppendKeyLabel writes it: its name
// first and no length longer than it need be.
func isOwn(label, name, value []byte) bool {
	inner := labelSize(len(name), len(value))
	return len(label) == 1+uvarintLen(uint64(inner))+inner && label[len(label)-inner] == tagName
}

// labelSize is the length of a label's two fields in a key.
func labelSize(name, value int) int {
	return 2 + uvarintLen(uint64(name)) + name + uvarintLen(uint64(value)) + value
}

// unsafeString is b as a string, without a copy: it changes when b does.
func unsafeString(b []byte) string { return unsafe.String(unsafe.SliceData(b), len(b)) }

// maxLabelBytes bounds a name or value whatever the Limits. labels.Labels panics on strings of more than 16 MiB.
const maxLabelBytes = 8 << 20

func checkLabel(name, value []byte, lim Limits) error {
	switch {
	case len(name) > maxLabelBytes || len(value) > maxLabelBytes:
		return Errorf(ErrInvalid, "label %.60q is %d bytes long, exceeding the limit of %d", name, max(len(name), len(value)), maxLabelBytes)
	case !utf8.Valid(name):
		return Errorf(ErrInvalid, "label name %.100q is not valid UTF-8", name)
	case !utf8.Valid(value):
		return Errorf(ErrInvalid, "value %.100q of label %.100q is not valid UTF-8", value, name)
	case lim.NameLength > 0 && len(name) > lim.NameLength:
		return Errorf(ErrInvalid, "label name %.60q… is %d bytes long, exceeding the limit of %d", name, len(name), lim.NameLength)
	case lim.ValueLength > 0 && len(value) > lim.ValueLength:
		return Errorf(ErrInvalid, "value of label %.60q is %d bytes long, exceeding the limit of %d", name, len(value), lim.ValueLength)
	}
	return nil
}

// nextLabel splits the first label off key. Fields may come in either order,
// and either may be absent, as protobuf allows; unknown fields are an error,
// because no sender writes them and guessing would change the series.
func nextLabel(key []byte) (name, value, rest []byte, err error) {
	if key[0] != tagLabel {
		return nil, nil, nil, Errorf(ErrInvalid, "malformed series: expected a label, found field tag %#x", key[0])
	}
	label, rest, ok := lengthPrefixed(key[1:])
	if !ok {
		return nil, nil, nil, Errorf(ErrInvalid, "malformed series: truncated label")
	}
	for len(label) > 0 {
		tag := label[0]
		var field []byte
		field, label, ok = lengthPrefixed(label[1:])
		switch {
		case !ok:
			return nil, nil, nil, Errorf(ErrInvalid, "malformed label: truncated field")
		case tag == tagName:
			name = field
		case tag == tagValue:
			value = field
		default:
			return nil, nil, nil, Errorf(ErrInvalid, "malformed label: unknown field tag %#x", tag)
		}
	}
	return name, value, rest, nil
}

func lengthPrefixed(b []byte) (field, rest []byte, ok bool) {
	n, size := binary.Uvarint(b)
	if size <= 0 || n > uint64(len(b)-size) {
		return nil, nil, false
	}
	return b[size : size+int(n)], b[size+int(n):], true
}

// CutLabel splits the first encoded label off a key that is not empty. A malformed key is returned whole, as a label without a name.
func CutLabel(key []byte) (name, label, rest []byte) {
	name, _, rest, err := nextLabel(key)
	if err != nil {
		return nil, key, nil
	}
	return name, key[:len(key)-len(rest)], rest
}

// FindLabel returns the value of the first label of that name in a key, and where the whole label stands
// there: key[from:to]. If there is none before the end, or before what cannot be read, to is 0.
func FindLabel(key []byte, name string) (value []byte, from, to int) {
	for rest := key; len(rest) > 0; {
		from = len(key) - len(rest)
		var found []byte
		var err error
		if found, value, rest, err = nextLabel(rest); err != nil {
			break
		}
		if string(found) == name {
			return value, from, len(key) - len(rest)
		}
	}
	return nil, 0, 0
}

// HashLabels is the sum of the hashes of a key's labels that have a value, in whatever order
// they come. What cannot be read of the key is left out.
func HashLabels(key []byte, hash func(name, value []byte) uint64) (sum uint64) {
	for len(key) > 0 {
		name, value, rest, err := nextLabel(key)
		if err != nil {
			return sum
		}
		if len(value) > 0 {
			sum += hash(name, value)
		}
		key = rest
	}
	return sum
}

// Tenant names one isolated set of metrics. Every call carries one. Only ParseTenant makes one from
// outside text. It may hold characters that mean something in a path or a query: whoever needs a file's
// name asks ObjectName.
type Tenant string

// DefaultTenant is used where nothing else is named.
const DefaultTenant Tenant = "default"

const (
	longestTenant = 150
	// tenantMarks are what a name may have beside letters and digits, as in Mimir and Cortex.
	tenantMarks = "!-_.*'()"
)

// ParseTenant checks a name as Mimir does: up to 150 letters, digits and !-_.*'(), and none of its names
// for directories and for itself. The error wraps ErrInvalid.
func ParseTenant(s string) (Tenant, error) {
	for i := range len(s) {
		if !isAlphanumeric(s[i]) && strings.IndexByte(tenantMarks, s[i]) < 0 {
			return "", Errorf(ErrInvalid, "tenant name %.160q contains %q; only letters, digits and %s are allowed", s, s[i:i+1], tenantMarks)
		}
	}
	switch {
	case s == "":
		return "", Errorf(ErrInvalid, "tenant name is empty")
	case len(s) > longestTenant:
		return "", Errorf(ErrInvalid, "tenant name %.160q is %d characters long, exceeding the limit of %d", s, len(s), longestTenant)
	case s == "." || s == ".." || s == "__mimir_cluster":
		return "", Errorf(ErrInvalid, "%q is not a valid tenant name", s)
	}
	return Tenant(s), nil
}

func isAlphanumeric(c byte) bool {
	return c >= 'a' && c <= 'z' || c >= 'A' && c <= 'Z' || c >= '0' && c <= '9'
}
