package series

import (
	"encoding/base32"
	"fmt"
	"maps"
	"math"
	"net/url"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/cespare/xxhash/v2"
	"github.com/prometheus/prometheus/model/labels"
)

// DayMillis is the length of a partition's day.
const DayMillis = 24 * 60 * 60 * 1000

// Day is the number of the UTC day that t is in, counted from the Unix epoch.
func Day(t int64) int64 {
	if t < 0 {
		return (t+1)/DayMillis - 1
	}
	return t / DayMillis
}

// Tag is one partition tag: a label, by plain value (Buckets 0) or by the hash
// of its value modulo Buckets.
type Tag struct {
	Label   string
	Buckets int
}

// Template is the list of a tenant's partition tags.
type Template []Tag

// DefaultTemplate is bucket(__name__, 8).
func DefaultTemplate() Template { return Template{{Label: labels.MetricName, Buckets: 8}} }

// Key returns the partition key of a series: for each tag "label~N=bucket" or
// "label=value", joined by commas, labels and values escaped as in a URL path.
// It names the template that made it, so files of an earlier template are still
// pruned rightly.
func (t Template) Key(ls labels.Labels) string {
	var b strings.Builder
	for i, tag := range t {
		if i > 0 {
			b.WriteByte(',')
		}
		b.WriteString(escape(tag.Label))
		v := ls.Get(tag.Label)
		if tag.Buckets > 0 {
			fmt.Fprintf(&b, "~%d=%d", tag.Buckets, Bucket(v, tag.Buckets))
			continue
		}
		b.WriteByte('=')
		b.WriteString(escape(v))
	}
	return b.String()
}

// TemplateOf returns the template that made a partition key.
func TemplateOf(key string) (t Template) {
	for part := range strings.SplitSeq(key, ",") {
		if left, _, ok := strings.Cut(part, "="); ok {
			name, buckets := splitTag(left)
			t = append(t, Tag{name, buckets})
		}
	}
	return t
}

// Bucket is the tag bucket of one label value.
func Bucket(value string, n int) int { return int(xxhash.Sum64String(value) % uint64(n)) }

var escaper = strings.NewReplacer(",", "%2C", "=", "%3D", ".", "%2E", "~", "%7E")

func escape(s string) string {
	return escaper.Replace(url.PathEscape(s))
}

// KeyMayMatch reports whether a partition with this key may hold series that
// match. Only equality matchers and finite sets of a regular expression prune;
// a key that cannot be read prunes nothing.
func KeyMayMatch(key string, matchers []*labels.Matcher) bool {
	if key == "" {
		return true
	}
	for part := range strings.SplitSeq(key, ",") {
		left, right, ok := strings.Cut(part, "=")
		if !ok {
			return true
		}
		name, buckets := splitTag(left)
		for _, m := range matchers {
			if m.Name == name && !tagMayMatch(m, right, buckets) {
				return false
			}
		}
	}
	return true
}

// KeyMayHold reports whether a partition with this key may hold a series.
func KeyMayHold(key string, ls labels.Labels) bool {
	var matchers []*labels.Matcher
	for _, tag := range TemplateOf(key) {
		matchers = append(matchers, labels.MustNewMatcher(labels.MatchEqual, tag.Label, ls.Get(tag.Label)))
	}
	return KeyMayMatch(key, matchers)
}

func splitTag(left string) (name string, buckets int) {
	left, count, bucketed := strings.Cut(left, "~")
	if bucketed {
		n, err := strconv.Atoi(count)
		if err != nil || n < 1 {
			return "", 0
		}
		buckets = n
	}
	name, err := url.PathUnescape(left)
	if err != nil {
		return "", 0
	}
	return name, buckets
}

func tagMayMatch(m *labels.Matcher, right string, buckets int) bool {
	if buckets == 0 {
		v, err := url.PathUnescape(right)
		return err != nil || m.Matches(v)
	}
	b, err := strconv.Atoi(right)
	if err != nil {
		return true
	}
	switch m.Type {
	case labels.MatchEqual:
		return Bucket(m.Value, buckets) == b
	case labels.MatchRegexp:
		set := m.SetMatches()
		if len(set) == 0 {
			return true
		}
		for _, v := range set {
			if Bucket(v, buckets) == b {
				return true
			}
		}
		return false
	default:
		return true
	}
}

// Unit is the days that files of a partition have in common: a day or a larger
// part of the calendar.
type Unit struct {
	Day  int64 // Day of the first.
	Days int
}

// UnitSize is a length of units. Units of all sizes nest: each lies in one of the
// next size.
type UnitSize int

// The sizes, the smallest first. All are UTC.
const (
	UnitDay     UnitSize = iota
	UnitWeek             // Days 1-7, 8-14, 15-21 or 22 to the end of a calendar month.
	UnitMonth            // A calendar month.
	UnitYear             // A calendar year.
	UnitDecade           // Ten calendar years, from one that ends in 0.
	UnitCentury          // A hundred, from one that ends in 00; all that was before 1900 is one more unit.
)

// firstCentury begins where units of a century do. Earlier times are mostly mistakes,
// which could lie in any of millions of centuries.
const firstCentury = 1900

// UnitOf is the unit of a size that a day is in.
func UnitOf(size UnitSize, d int64) Unit {
	if size == UnitDay {
		return Unit{Day: d, Days: 1}
	}
	y, m, dom := time.Unix(d*(DayMillis/1000), 0).UTC().Date()
	switch size {
	case UnitWeek:
		first := min((dom-1)/7, 3) * 7 // Days before the week in its month.
		u := Unit{Day: d - int64(dom-1-first), Days: 7}
		if first == 21 {
			u.Days = int(dayOf(y, m+1)-dayOf(y, m)) - first
		}
		return u
	case UnitMonth:
		return unitBetween(d-int64(dom-1), dayOf(y, m+1))
	case UnitYear:
		return unitBetween(dayOf(y, time.January), dayOf(y+1, time.January))
	}
	if y < firstCentury && size == UnitCentury {
		return unitBetween(Day(math.MinInt64), dayOf(firstCentury, time.January))
	}
	n := 10
	if size == UnitCentury {
		n = 100
	}
	y -= ((y % n) + n) % n
	return unitBetween(dayOf(y, time.January), dayOf(y+n, time.January))
}

func unitBetween(first, end int64) Unit {
	first = max(first, Day(math.MinInt64)) // No sample is before.
	return Unit{Day: first, Days: int(end - first)}
}

func dayOf(y int, m time.Month) int64 {
	t := time.Date(y, m, 1, 0, 0, 0, 0, time.UTC).Unix() // Days begin at whole seconds.
	return FloorDiv(t, DayMillis/1000)
}

// FloorDiv divides towards minus infinity; b is positive.
func FloorDiv(a, b int64) int64 {
	if a < 0 {
		return (a+1)/b - 1
	}
	return a / b
}

// First is the first millisecond of the unit, or the least time there is if the unit
// begins before it.
func (u Unit) First() int64 {
	if u.Day < math.MinInt64/DayMillis {
		return math.MinInt64
	}
	return u.Day * DayMillis
}

// End is the first millisecond after the unit.
func (u Unit) End() int64 { return (u.Day + int64(u.Days)) * DayMillis }

// Contains reports whether all days of o are days of u.
func (u Unit) Contains(o Unit) bool {
	return u.Day <= o.Day && o.Day+int64(o.Days) <= u.Day+int64(u.Days)
}

// Overlaps reports whether two units have a day in common.
func (u Unit) Overlaps(o Unit) bool {
	return u.Day < o.Day+int64(o.Days) && o.Day < u.Day+int64(u.Days)
}

// String is the first and last day: "2026-05-01..2026-05-31".
func (u Unit) String() string {
	first := time.Unix(u.Day*(DayMillis/1000), 0).UTC()
	if u.Days == 1 {
		return first.Format(time.DateOnly)
	}
	return fmt.Sprintf("%s..%s", first.Format(time.DateOnly), first.AddDate(0, 0, u.Days-1).Format(time.DateOnly))
}

// Cover puts days into units and returns these, the oldest first; rows has the number
// of rows of each day. A day with enough rows is a unit of its own. Others share a
// larger unit if its parts hold fewer than enough rows on average.
//
// A unit of several days never holds yesterday, today or tomorrow, so that what is
// written every day stays in days. may says whether a unit of several days is allowed;
// nil allows all.
func Cover(rows map[int64]int64, today, enough int64, may func(Unit) bool) []Unit {
	days := slices.Sorted(maps.Keys(rows))
	parts := make([]part, len(days))
	for i, d := range days {
		parts[i] = part{Unit{Day: d, Days: 1}, rows[d]}
	}
	near := Unit{Day: today - 1, Days: 3}
	for size := UnitWeek; size <= UnitCentury && len(parts) > 1; size++ {
		parts = combine(parts, size, enough, func(u Unit) bool { return !u.Overlaps(near) && (may == nil || may(u)) })
	}
	units := make([]Unit, len(parts))
	for i, p := range parts {
		units[i] = p.Unit
	}
	return units
}

// part is a unit and its rows.
type part struct {
	Unit
	rows int64
}

// combine makes one part of those that are in one unit of a size, where it may.
func combine(parts []part, size UnitSize, enough int64, may func(Unit) bool) []part {
	out := parts[:0]
	for len(parts) > 0 {
		u := part{Unit: UnitOf(size, parts[0].Day)}
		n := 0
		for n < len(parts) && u.Contains(parts[n].Unit) {
			u.rows += parts[n].rows
			n++
		}
		if n > 1 && u.rows < enough*int64(n) && may(u.Unit) {
			out = append(out, u)
		} else {
			out = append(out, parts[:n]...)
		}
		parts = parts[n:]
	}
	return out
}

// longestKey bounds the part of a name that is made of a partition key: a bucket
// allows 255 bytes between two slashes.
const longestKey = 200

// ObjectName is the name of a new object with rows of one partition: days whole
// days from day on, and the tag values of key. It reads tenant/kind/day/key/level-id,
// "default/samples/2026-11-22+7d/__name__~8=3/L3-<id>.parquet", so that a listing
// looks like the data model. What is in a file is known from the catalog, never
// from its name; the id, a ULID, is what makes the name unique. Kind is that of the
// catalog, which is above this package.
func ObjectName[Kind ~string](t Tenant, kind Kind, day int64, days int, key string, level int, id string) string {
	unit := time.Unix(day*(DayMillis/1000), 0).UTC().Format(time.DateOnly)
	if days != 1 {
		unit = fmt.Sprintf("%s+%dd", unit, days)
	}
	return fmt.Sprintf("%s/%s/%s/%s/L%d-%s.parquet", tenantFolder(t), kind, unit, PartitionFolder(key), level, id)
}

// PartitionFolder returns the last directory in the names of a partition's objects.
func PartitionFolder(key string) string {
	switch {
	case key == "":
		return "all"
	case len(key) > longestKey:
		return fmt.Sprintf("%s-%016x", key[:longestKey-17], xxhash.Sum64String(key))
	}
	return key
}

// longTenant is for names that would be too long with each odd character written as three.
var longTenant = base32.HexEncoding.WithPadding(base32.NoPadding)

// tenantFolder is what a tenant's objects begin with. Odd characters are escaped: object stores and file
// systems give a meaning to some, and what begins with an underscore is not a tenant's.
func tenantFolder(t Tenant) string {
	var b strings.Builder
	for i := range len(t) {
		if c := t[i]; isAlphanumeric(c) || i > 0 && (c == '_' || c == '-') {
			b.WriteByte(c)
		} else {
			fmt.Fprintf(&b, "%%%02X", c)
		}
	}
	if b.Len() > longestKey {
		return "~" + longTenant.EncodeToString([]byte(t))
	}
	return b.String()
}

// tenantIn is the reverse of tenantFolder; what that cannot have made is "".
func tenantIn(folder string) Tenant {
	name, err := url.PathUnescape(folder)
	if long, found := strings.CutPrefix(folder, "~"); found {
		var text []byte
		text, err = longTenant.DecodeString(long)
		name = string(text)
	}
	if _, wrong := ParseTenant(name); err != nil || wrong != nil {
		return ""
	}
	return Tenant(name)
}

var objectName = regexp.MustCompile(`^([^/]+)/([^/]+)/(-?\d+)-(\d\d)-(\d\d)(?:\+(\d+)d)?/([^/]+)/L(\d+)-([^/]+)\.parquet$`)

// IsObjectName reports whether ObjectName can have made a name. A bucket may hold other
// objects as well, which are somebody else's.
func IsObjectName(name string) bool { return objectName.MatchString(name) }

// ObjectParts are what ObjectName made a name of.
type ObjectParts struct {
	Tenant Tenant
	Kind   string
	Day    int64
	Days   int
	Key    string // Only the beginning if Short.
	Short  bool
	Level  int
	ID     string
}

var shortened = regexp.MustCompile(`-[0-9a-f]{16}$`)

// ParseObjectName is the reverse of ObjectName; ok is false if that cannot have made the name.
func ParseObjectName(name string) (p ObjectParts, ok bool) {
	m := objectName.FindStringSubmatch(name)
	if m == nil {
		return p, false
	}
	numbers := make([]int, len(m))
	for i, text := range m {
		numbers[i], _ = strconv.Atoi(text) // 0 of what is none: compared below.
	}
	first := time.Date(numbers[3], time.Month(numbers[4]), numbers[5], 0, 0, 0, 0, time.UTC)
	p = ObjectParts{Tenant: tenantIn(m[1]), Kind: m[2], Day: first.Unix() / (DayMillis / 1000), Days: max(numbers[6], 1), Key: m[7], Level: numbers[8], ID: m[9]}
	if p.Key == "all" {
		p.Key = ""
	}
	if p.Short = len(p.Key) == longestKey && shortened.MatchString(p.Key); p.Short {
		p.Key = strings.TrimSuffix(p.Key, shortened.FindString(p.Key))
		return p, p.Tenant != ""
	}
	return p, ObjectName(p.Tenant, p.Kind, p.Day, p.Days, p.Key, p.Level, p.ID) == name
}
