package format

import (
	"encoding/base64"
	"encoding/binary"
	"encoding/json"
	"fmt"
	"math"
	"math/big"
	"math/bits"
	"regexp"
	"strconv"
	"strings"
	"unicode/utf8"

	"github.com/apache/arrow-go/v18/arrow"
	"github.com/apache/arrow-go/v18/arrow/array"
	"github.com/apache/arrow-go/v18/arrow/extensions"
	"github.com/apache/arrow-go/v18/arrow/ipc"

	"herringbone/storage/series"
)

// This file prints single values of a SQL result as text.
//
// Life story: newPrinter looks at the type of a column once, extensions of DuckDB
// (HUGEINT, UUID, BIT …) included, and returns a Printer that appends the text of any of
// its values without a look at the type again. Its Spelling says what JSON has to add;
// newJSONPrinter does that, and prints lists, structs, maps and unions. TypeName is what
// DuckDB calls the type.
//
// What each type looks like is in the table of package format. A Printer is used from one
// goroutine and reads the array that it was made for.

// printer appends the text of value i of the array it was made for.
type printer func(dst []byte, i int) []byte

// spelling is what JSON makes of a printed text.
type spelling uint8

const (
	bare    spelling = iota // A literal or a number of at most 53 bits.
	wide                    // A number of more bits: a string if the options ask for it.
	float                   // A number, or a string if it is NaN or infinite.
	plain                   // A string in which nothing needs escaping.
	escaped                 // A string.
	nested                  // JSON already; unlike the others it prints NULL itself.
)

// stringsOf returns the values of a column of text, nil for any other.
func stringsOf(arr arrow.Array) func(int) string {
	switch a := arr.(type) {
	case *array.String:
		return a.Value
	case *array.LargeString:
		return a.Value
	case *array.StringView:
		return a.Value
	}
	return nil
}

// bytesOf returns the values of a column of bytes, nil for any other.
func bytesOf(arr arrow.Array) func(int) []byte {
	switch a := arr.(type) {
	case *array.Binary:
		return a.Value
	case *array.LargeBinary:
		return a.Value
	case *array.BinaryView:
		return a.Value
	case *array.FixedSizeBinary:
		return a.Value
	}
	return nil
}

// isNull knows the NULLs that an array's own bitmap does not tell.
func isNull(arr arrow.Array, i int) bool {
	switch a := arr.(type) {
	case array.ExtensionArray:
		return isNull(a.Storage(), i)
	case *array.Null:
		return true
	case *array.Dictionary:
		return a.IsNull(i) || a.Dictionary().IsNull(a.GetValueIndex(i))
	case array.Union:
		child, at := member(a, i)
		return child < 0 || isNull(a.Field(child), at)
	}
	return arr.IsNull(i)
}

// hasNulls says whether isNull must be asked.
func hasNulls(arr arrow.Array) bool {
	switch a := stored(arr).(type) {
	case *array.Null, *array.Dictionary, array.Union:
		return true
	default:
		return a.NullN() > 0
	}
}

// member returns which member of a union has value i, and where; -1 when the
// stream names one that the type does not have.
func member(a array.Union, i int) (child, at int) {
	ids, code := a.UnionType().ChildIDs(), int(a.TypeCode(i))
	if code < 0 || code >= len(ids) || ids[code] < 0 {
		return -1, 0
	}
	if d, ok := a.(*array.DenseUnion); ok {
		return ids[code], int(d.ValueOffset(i))
	}
	return ids[code], i
}

func numberPrinter(arr arrow.Array) (printer, spelling) {
	switch a := arr.(type) {
	case *array.Boolean:
		return func(dst []byte, i int) []byte { return strconv.AppendBool(dst, a.Value(i)) }, bare
	case *array.Int8:
		return signed(a.Values()), bare
	case *array.Int16:
		return signed(a.Values()), bare
	case *array.Int32:
		return signed(a.Values()), bare
	case *array.Int64:
		return signed(a.Values()), wide
	case *array.Uint8:
		return unsigned(a.Values()), bare
	case *array.Uint16:
		return unsigned(a.Values()), bare
	case *array.Uint32:
		return unsigned(a.Values()), bare
	case *array.Uint64:
		return unsigned(a.Values()), wide
	case *array.Float16:
		return func(dst []byte, i int) []byte { return appendFloat(dst, float64(a.Value(i).Float32()), 32) }, float
	case *array.Float32:
		return func(dst []byte, i int) []byte { return appendFloat(dst, float64(a.Value(i)), 32) }, float
	case *array.Float64:
		values := a.Values()
		return func(dst []byte, i int) []byte { return appendFloat(dst, values[i], 64) }, float
	}
	return decimalPrinter(arr)
}

func signed[T int8 | int16 | int32 | int64](values []T) printer {
	return func(dst []byte, i int) []byte { return strconv.AppendInt(dst, int64(values[i]), 10) }
}

func unsigned[T uint8 | uint16 | uint32 | uint64](values []T) printer {
	return func(dst []byte, i int) []byte { return strconv.AppendUint(dst, uint64(values[i]), 10) }
}

// appendFloat writes the shortest text that reads back as v, and NaN and the
// infinities as Prometheus' API does.
func appendFloat(dst []byte, v float64, bits int) []byte {
	switch {
	case bits == 64 && isExactInteger(v):
		return strconv.AppendInt(dst, int64(v), 10)
	case math.IsNaN(v):
		return append(dst, "NaN"...)
	case math.IsInf(v, 1):
		return append(dst, "+Inf"...)
	case math.IsInf(v, -1):
		return append(dst, "-Inf"...)
	}
	form := byte('f')
	if abs := math.Abs(v); abs != 0 && (abs < 1e-6 || abs >= 1e21) {
		form = 'e'
	}
	return strconv.AppendFloat(dst, v, form, -1, bits)
}

// isExactInteger reports whether the shortest text of v is that of an integer, which is cheaper to format. -0 is not one.
func isExactInteger(v float64) bool {
	return math.Abs(v) < 1<<53 && math.Float64bits(float64(int64(v))) == math.Float64bits(v)
}

// timePrinter prints dates, times, timestamps and intervals; nil for others.
func timePrinter(arr arrow.Array) printer {
	switch a := arr.(type) {
	case *array.Date32:
		return func(dst []byte, i int) []byte {
			return appendDay(dst, int64(a.Value(i)), math.MaxInt32)
		}
	case *array.Date64:
		return func(dst []byte, i int) []byte {
			return appendDay(dst, series.FloorDiv(int64(a.Value(i)), 86_400_000), math.MaxInt64)
		}
	case *array.Time32:
		perSecond := unitsPerSecond(a.DataType().(*arrow.Time32Type).Unit)
		return func(dst []byte, i int) []byte { return appendClock(dst, int64(a.Value(i)), perSecond) }
	case *array.Time64:
		perSecond := unitsPerSecond(a.DataType().(*arrow.Time64Type).Unit)
		return func(dst []byte, i int) []byte { return appendClock(dst, int64(a.Value(i)), perSecond) }
	case *array.Timestamp:
		t := a.DataType().(*arrow.TimestampType)
		return timestampPrinter(a.Values(), unitsPerSecond(t.Unit), t.TimeZone != "")
	case *array.MonthInterval:
		return func(dst []byte, i int) []byte {
			return appendInterval(dst, arrow.MonthDayNanoInterval{Months: int32(a.Value(i))})
		}
	case *array.DayTimeInterval:
		return func(dst []byte, i int) []byte {
			v := a.Value(i)
			return appendInterval(dst, arrow.MonthDayNanoInterval{Days: v.Days, Nanoseconds: int64(v.Milliseconds) * 1e6})
		}
	case *array.MonthDayNanoInterval:
		return func(dst []byte, i int) []byte { return appendInterval(dst, a.Value(i)) }
	}
	return nil
}

func unitsPerSecond(u arrow.TimeUnit) int64 {
	switch u {
	case arrow.Second:
		return 1
	case arrow.Millisecond:
		return 1e3
	case arrow.Microsecond:
		return 1e6
	}
	return 1e9
}

// timestampPrinter is appendTimestamp, but reuses the date of the previous value.
func timestampPrinter(values []arrow.Timestamp, perSecond int64, zoned bool) printer {
	perDay := 86_400 * perSecond
	var date []byte
	var midnight, nextMidnight int64
	return func(dst []byte, i int) []byte {
		v := int64(values[i])
		if v < midnight || v >= nextMidnight {
			if nearInfinity := v >= math.MaxInt64-perDay || v <= perDay-math.MaxInt64; nearInfinity {
				return appendTimestamp(dst, v, perSecond, zoned)
			}
			day := series.FloorDiv(v, perDay)
			date, midnight, nextMidnight = append(appendDate(date[:0], day), 'T'), day*perDay, (day+1)*perDay
		}
		dst = appendClock(append(dst, date...), v-midnight, perSecond)
		if zoned {
			dst = append(dst, 'Z')
		}
		return dst
	}
}

// appendTimestamp appends RFC 3339, in UTC with a Z if zoned and without zone
// otherwise. DuckDB's infinities are the ends of the range.
func appendTimestamp(dst []byte, v, perSecond int64, zoned bool) []byte {
	switch v {
	case math.MaxInt64:
		return append(dst, "infinity"...)
	case -math.MaxInt64:
		return append(dst, "-infinity"...)
	}
	perDay := 86_400 * perSecond
	day := series.FloorDiv(v, perDay)
	dst = appendDate(dst, day)
	dst = append(dst, 'T')
	dst = appendClock(dst, v-day*perDay, perSecond)
	if zoned {
		dst = append(dst, 'Z')
	}
	return dst
}

// appendClock appends a time of day, with as many groups of three fractional
// digits as the value needs.
func appendClock(dst []byte, v, perSecond int64) []byte {
	seconds := v / perSecond
	dst = appendTwo(dst, seconds/3600)
	dst = append(dst, ':')
	dst = appendTwo(dst, seconds/60%60)
	dst = append(dst, ':')
	dst = appendTwo(dst, seconds%60)
	fraction, digits := v%perSecond, int64(0)
	if fraction == 0 {
		return dst
	}
	for p := perSecond; p > 1; p /= 1000 {
		digits += 3
	}
	for fraction%1000 == 0 {
		fraction /= 1000
		digits -= 3
	}
	dst = append(dst, '.')
	for digits -= 3; digits >= 0; digits -= 3 {
		group := fraction
		for range digits / 3 {
			group /= 1000
		}
		dst = append(dst, byte('0'+group/100%10))
		dst = appendTwo(dst, group%100)
	}
	return dst
}

func appendDay(dst []byte, day, infinity int64) []byte {
	switch day {
	case infinity:
		return append(dst, "infinity"...)
	case -infinity:
		return append(dst, "-infinity"...)
	}
	return appendDate(dst, day)
}

// appendDate appends year, month and day of a day counted from 1970. Years
// beyond four digits have a sign, as ISO 8601 wants; the year before 0001 is
// 0000.
func appendDate(dst []byte, day int64) []byte {
	year, month, dom := civil(day)
	switch {
	case year > 9999:
		dst = append(dst, '+')
	case year < 0:
		dst, year = append(dst, '-'), -year
	}
	for p := int64(1000); p > 1 && year < p; p /= 10 {
		dst = append(dst, '0')
	}
	dst = strconv.AppendInt(dst, year, 10)
	dst = append(dst, '-')
	dst = appendTwo(dst, month)
	dst = append(dst, '-')
	return appendTwo(dst, dom)
}

// civil is the proleptic Gregorian date of a day counted from 1970, reckoned in
// eras of 400 years that begin in March.
func civil(day int64) (year, month, dom int64) {
	day += 719_468
	era := series.FloorDiv(day, 146_097)
	ofEra := day - era*146_097
	yearOfEra := (ofEra - ofEra/1460 + ofEra/36_524 - ofEra/146_096) / 365
	ofYear := ofEra - (365*yearOfEra + yearOfEra/4 - yearOfEra/100)
	fromMarch := (5*ofYear + 2) / 153
	dom = ofYear - (153*fromMarch+2)/5 + 1
	month, year = fromMarch+3, era*400+yearOfEra
	if month > 12 {
		month, year = month-12, year+1
	}
	return year, month, dom
}

// appendTimeTZ: DuckDB keeps microseconds in the upper 40 bits and, below,
// what is missing in the zone's offset to 15:59:59.
func appendTimeTZ(dst []byte, v uint64) []byte {
	dst = appendClock(dst, int64(v>>24), 1e6)
	offset := 57_599 - int64(v&0xffffff)
	sign := byte('+')
	if offset < 0 {
		sign, offset = '-', -offset
	}
	dst = append(dst, sign)
	dst = appendTwo(dst, offset/3600)
	dst = append(dst, ':')
	dst = appendTwo(dst, offset/60%60)
	if offset%60 != 0 {
		dst = append(dst, ':')
		dst = appendTwo(dst, offset%60)
	}
	return dst
}

// appendInterval writes what DuckDB reads: 1 year 2 months 3 days 04:05:06.789.
func appendInterval(dst []byte, v arrow.MonthDayNanoInterval) []byte {
	start := len(dst)
	dst = appendCount(dst, start, int64(v.Months/12), "year")
	dst = appendCount(dst, start, int64(v.Months%12), "month")
	dst = appendCount(dst, start, int64(v.Days), "day")
	if v.Nanoseconds == 0 && len(dst) > start {
		return dst
	}
	if len(dst) > start {
		dst = append(dst, ' ')
	}
	nanos := v.Nanoseconds
	if nanos < 0 {
		dst, nanos = append(dst, '-'), -nanos
	}
	return appendClock(dst, nanos, 1e9)
}

func appendCount(dst []byte, start int, n int64, unit string) []byte {
	if n == 0 {
		return dst
	}
	if len(dst) > start {
		dst = append(dst, ' ')
	}
	dst = strconv.AppendInt(dst, n, 10)
	dst = append(dst, ' ')
	dst = append(dst, unit...)
	if n != 1 && n != -1 {
		dst = append(dst, 's')
	}
	return dst
}

// appendTwo appends at least two digits.
func appendTwo(dst []byte, v int64) []byte {
	if v > 99 {
		return strconv.AppendInt(dst, v, 10)
	}
	return append(dst, byte('0'+v/10), byte('0'+v%10))
}

// newPrinter returns what prints the values of arr as CSV and the pretty table
// show them, and how JSON spells that. Values that are NULL must not be asked
// for, except of a nested printer.
func newPrinter(f arrow.Field, arr arrow.Array, wideAsText bool) (printer, spelling, error) {
	t, ext := unwrap(f)
	arr = stored(arr)
	if arr.DataType().ID() != t.ID() {
		return nil, 0, series.Errorf(series.ErrCorrupt, "corrupt result batch: column %q contains %s, but the schema declares %s", f.Name, arr.DataType(), t)
	}
	switch ext {
	case extNone, extOther, extJSON:
	default:
		p, s := extensionPrinter(ext, arr)
		return p, s, nil
	}
	if p, s := numberPrinter(arr); p != nil {
		return p, s, nil
	}
	if p := timePrinter(arr); p != nil {
		return p, plain, nil
	}
	if at := stringsOf(arr); at != nil {
		return func(dst []byte, i int) []byte { return append(dst, at(i)...) }, escaped, nil
	}
	if at := bytesOf(arr); at != nil {
		return func(dst []byte, i int) []byte { return base64.StdEncoding.AppendEncode(dst, at(i)) }, plain, nil
	}
	switch arr := arr.(type) {
	case *array.Null:
		return func(dst []byte, _ int) []byte { return append(dst, "null"...) }, nested, nil
	case *array.Dictionary:
		p, s, err := newPrinter(arrow.Field{Name: f.Name, Type: arr.Dictionary().DataType()}, arr.Dictionary(), wideAsText)
		if err != nil {
			return nil, 0, err
		}
		return func(dst []byte, i int) []byte { return p(dst, arr.GetValueIndex(i)) }, s, nil
	}
	p, err := nestedPrinter(f, arr, wideAsText)
	return p, nested, err
}

// newJSONPrinter returns what prints the values of arr as JSON, NULL as null.
func newJSONPrinter(f arrow.Field, arr arrow.Array, wideAsText bool) (printer, error) {
	p, err := jsonValue(f, arr, wideAsText)
	if err != nil || !hasNulls(arr) {
		return p, err
	}
	return func(dst []byte, i int) []byte {
		if isNull(arr, i) {
			return append(dst, "null"...)
		}
		return p(dst, i)
	}, nil
}

// nestedPrinter prints lists as JSON arrays, structs and maps as JSON objects
// (a struct without names as an array), unions as an object of the one member.
func nestedPrinter(f arrow.Field, arr arrow.Array, wideAsText bool) (printer, error) {
	switch a := arr.(type) {
	case *array.Map:
		return mapPrinter(f, a, wideAsText)
	case array.ListLike:
		return listPrinter(f, a, wideAsText)
	case *array.Struct:
		return structPrinter(a, wideAsText)
	case array.Union:
		return unionPrinter(a, wideAsText)
	}
	return nil, series.Errorf(series.ErrInvalid, "column %q: results of type %s are not supported", f.Name, arr.DataType())
}

func listPrinter(f arrow.Field, a array.ListLike, wideAsText bool) (printer, error) {
	t, _ := unwrap(f)
	elem, err := newJSONPrinter(t.(arrow.ListLikeType).ElemField(), a.ListValues(), wideAsText)
	if err != nil {
		return nil, err
	}
	return func(dst []byte, i int) []byte {
		if a.IsNull(i) {
			return append(dst, "null"...)
		}
		dst = append(dst, '[')
		from, to := a.ValueOffsets(i)
		for k := from; k < to; k++ {
			if k > from {
				dst = append(dst, ',')
			}
			dst = elem(dst, int(k))
		}
		return append(dst, ']')
	}, nil
}

// mapPrinter writes keys that are not text as text.
func mapPrinter(f arrow.Field, a *array.Map, wideAsText bool) (printer, error) {
	t, _ := unwrap(f)
	key, err := newJSONPrinter(t.(*arrow.MapType).KeyField(), a.Keys(), wideAsText)
	if err != nil {
		return nil, err
	}
	value, err := newJSONPrinter(t.(*arrow.MapType).ItemField(), a.Items(), wideAsText)
	if err != nil {
		return nil, err
	}
	return func(dst []byte, i int) []byte {
		if a.IsNull(i) {
			return append(dst, "null"...)
		}
		dst = append(dst, '{')
		from, to := a.ValueOffsets(i)
		for k := from; k < to; k++ {
			if k > from {
				dst = append(dst, ',')
			}
			start := len(dst)
			dst = key(dst, int(k))
			if dst[start] != '"' {
				dst = quoteJSON(dst, start)
			}
			dst = append(dst, ':')
			dst = value(dst, int(k))
		}
		return append(dst, '}')
	}, nil
}

func structPrinter(a *array.Struct, wideAsText bool) (printer, error) {
	fields := a.DataType().(*arrow.StructType).Fields()
	members, names := make([]printer, len(fields)), make([][]byte, len(fields))
	opening, closing := byte('{'), byte('}')
	for i, f := range fields {
		var err error
		if members[i], err = newJSONPrinter(f, a.Field(i), wideAsText); err != nil {
			return nil, err
		}
		names[i] = append(appendJSONString(nil, f.Name), ':')
		if f.Name == "" {
			opening, closing = '[', ']'
		}
	}
	return func(dst []byte, i int) []byte {
		if a.IsNull(i) {
			return append(dst, "null"...)
		}
		dst = append(dst, opening)
		for m, member := range members {
			if m > 0 {
				dst = append(dst, ',')
			}
			if opening == '{' {
				dst = append(dst, names[m]...)
			}
			dst = member(dst, i)
		}
		return append(dst, closing)
	}, nil
}

func unionPrinter(a array.Union, wideAsText bool) (printer, error) {
	fields := a.UnionType().Fields()
	members, names := make([]printer, len(fields)), make([][]byte, len(fields))
	for i, f := range fields {
		var err error
		if members[i], err = newJSONPrinter(f, a.Field(i), wideAsText); err != nil {
			return nil, err
		}
		names[i] = append(appendJSONString(nil, f.Name), ':')
	}
	return func(dst []byte, i int) []byte {
		if isNull(a, i) {
			return append(dst, "null"...)
		}
		m, at := member(a, i)
		dst = append(dst, '{')
		dst = append(dst, names[m]...)
		dst = members[m](dst, at)
		return append(dst, '}')
	}, nil
}

func jsonValue(f arrow.Field, arr arrow.Array, wideAsText bool) (printer, error) {
	if a, ok := arr.(*array.Dictionary); ok {
		p, err := jsonValue(arrow.Field{Name: f.Name, Type: a.Dictionary().DataType()}, a.Dictionary(), wideAsText)
		return func(dst []byte, i int) []byte { return p(dst, a.GetValueIndex(i)) }, err
	}
	p, s, err := newPrinter(f, arr, wideAsText)
	if err != nil {
		return nil, err
	}
	switch {
	case s == escaped:
		at := stringsOf(stored(arr))
		return func(dst []byte, i int) []byte { return appendJSONString(dst, at(i)) }, nil
	case s == float:
		return jsonFloat(p, stored(arr)), nil
	case s == plain, s == wide && wideAsText:
		return func(dst []byte, i int) []byte {
			dst = append(dst, '"')
			dst = p(dst, i)
			return append(dst, '"')
		}, nil
	}
	return p, nil
}

// jsonFloat quotes what JSON has no number for.
func jsonFloat(p printer, arr arrow.Array) printer {
	if a, ok := arr.(*array.Float64); ok {
		values := a.Values()
		return func(dst []byte, i int) []byte {
			if v := values[i]; math.IsNaN(v) || math.IsInf(v, 0) {
				return append(appendFloat(append(dst, '"'), v, 64), '"')
			}
			return appendFloat(dst, values[i], 64)
		}
	}
	return func(dst []byte, i int) []byte {
		start := len(dst)
		dst = p(dst, i)
		if last := dst[len(dst)-1]; last == 'N' || last == 'f' {
			return quoteJSON(dst, start)
		}
		return dst
	}
}

// decimalPrinter prints exact digits; nil if arr is no decimal.
func decimalPrinter(arr arrow.Array) (printer, spelling) {
	switch a := arr.(type) {
	case *array.Decimal32:
		scale := int(a.DataType().(arrow.DecimalType).GetScale())
		return func(dst []byte, i int) []byte { return appendScaled(dst, int64(a.Value(i)), scale) }, wide
	case *array.Decimal64:
		scale := int(a.DataType().(arrow.DecimalType).GetScale())
		return func(dst []byte, i int) []byte { return appendScaled(dst, int64(a.Value(i)), scale) }, wide
	case *array.Decimal128:
		scale := int(a.DataType().(arrow.DecimalType).GetScale())
		return func(dst []byte, i int) []byte {
			v := a.Value(i)
			return appendInt128(dst, uint64(v.HighBits()), v.LowBits(), true, scale)
		}, wide
	case *array.Decimal256:
		scale := a.DataType().(arrow.DecimalType).GetScale()
		return func(dst []byte, i int) []byte { return append(dst, a.Value(i).ToString(scale)...) }, wide
	}
	return nil, bare
}

func appendScaled(dst []byte, v int64, scale int) []byte {
	return appendInt128(dst, uint64(v>>63), uint64(v), true, scale)
}

const tenTo19 = 10_000_000_000_000_000_000 // The highest power of ten in 64 bits.

// appendInt128 appends the integer hi·2⁶⁴+lo, in two's complement if isSigned,
// with a point before the last scale digits.
func appendInt128(dst []byte, hi, lo uint64, isSigned bool, scale int) []byte {
	if isSigned && int64(hi) < 0 {
		dst = append(dst, '-')
		var borrow uint64
		lo, borrow = bits.Sub64(0, lo, 0)
		hi, _ = bits.Sub64(0, hi, borrow)
	}
	start := len(dst)
	hi, lo, low := divTenTo19(hi, lo)
	_, top, middle := divTenTo19(hi, lo)
	switch {
	case top > 0:
		dst = appendPadded(strconv.AppendUint(dst, top, 10), middle)
		dst = appendPadded(dst, low)
	case middle > 0:
		dst = appendPadded(strconv.AppendUint(dst, middle, 10), low)
	default:
		dst = strconv.AppendUint(dst, low, 10)
	}
	if scale > 0 {
		dst = appendPoint(dst, start, scale)
	}
	return dst
}

func divTenTo19(hi, lo uint64) (qhi, qlo, rem uint64) {
	qhi = hi / tenTo19
	qlo, rem = bits.Div64(hi%tenTo19, lo, tenTo19)
	return qhi, qlo, rem
}

// appendPadded appends v with 19 digits.
func appendPadded(dst []byte, v uint64) []byte {
	for p := uint64(tenTo19 / 10); p > 1 && v < p; p /= 10 {
		dst = append(dst, '0')
	}
	return strconv.AppendUint(dst, v, 10)
}

// appendPoint puts a point before the last scale digits of dst[start:], with a
// digit before it.
func appendPoint(dst []byte, start, scale int) []byte {
	for len(dst)-start <= scale {
		dst = append(dst, 0)
		copy(dst[start+1:], dst[start:])
		dst[start] = '0'
	}
	at := len(dst) - scale
	dst = append(dst, 0)
	copy(dst[at+1:], dst[at:])
	dst[at] = '.'
	return dst
}

// extensionPrinter prints what Arrow has no type for.
func extensionPrinter(ext extension, arr arrow.Array) (printer, spelling) {
	if a, ok := arr.(*array.Int8); ok && ext == extBool {
		return func(dst []byte, i int) []byte { return strconv.AppendBool(dst, a.Value(i) != 0) }, bare
	}
	at := bytesOf(arr)
	switch ext {
	case extHugeint, extUhugeint:
		return func(dst []byte, i int) []byte {
			v := at(i)
			return appendInt128(dst, binary.LittleEndian.Uint64(v[8:]), binary.LittleEndian.Uint64(v), ext == extHugeint, 0)
		}, wide
	case extUUID:
		return func(dst []byte, i int) []byte { return appendUUID(dst, at(i)) }, plain
	case extTimeTZ:
		return func(dst []byte, i int) []byte { return appendTimeTZ(dst, binary.LittleEndian.Uint64(at(i))) }, plain
	case extBit:
		return func(dst []byte, i int) []byte { return appendBits(dst, at(i)) }, plain
	}
	return func(dst []byte, i int) []byte { return appendBignum(dst, at(i)) }, wide
}

func appendUUID(dst, v []byte) []byte {
	for i, b := range v {
		if i == 4 || i == 6 || i == 8 || i == 10 {
			dst = append(dst, '-')
		}
		dst = append(dst, hexDigits[b>>4], hexDigits[b&15])
	}
	return dst
}

// appendBits: the first byte says how many bits of the second are padding.
func appendBits(dst, v []byte) []byte {
	if len(v) == 0 {
		return dst
	}
	for i := int(v[0]); i < (len(v)-1)*8; i++ {
		dst = append(dst, '0'+v[1+i/8]>>(7-i%8)&1)
	}
	return dst
}

// appendBignum: three bytes of header, the magnitude with its highest byte
// first; all bits are inverted if the number is negative.
func appendBignum(dst, v []byte) []byte {
	if len(v) < 3 {
		return append(dst, '0')
	}
	magnitude := append([]byte(nil), v[3:]...)
	if v[0]&0x80 == 0 {
		dst = append(dst, '-')
		for i := range magnitude {
			magnitude[i] = ^magnitude[i]
		}
	}
	return new(big.Int).SetBytes(magnitude).Append(dst, 10)
}

// quoteJSON turns dst[start:] into a JSON string.
func quoteJSON(dst []byte, start int) []byte {
	quoted := appendJSONString(nil, string(dst[start:]))
	return append(dst[:start], quoted...)
}

const hexDigits = "0123456789abcdef"

// appendJSONString appends s as a JSON string. Bytes that are not UTF-8 become
// U+FFFD, as JSON cannot hold them.
func appendJSONString(dst []byte, s string) []byte {
	dst = append(dst, '"')
	from := 0
	for i := 0; i < len(s); {
		c := s[i]
		if c >= ' ' && c != '"' && c != '\\' && c < utf8.RuneSelf {
			i++
			continue
		}
		size := 1
		if c >= utf8.RuneSelf {
			var r rune
			if r, size = utf8.DecodeRuneInString(s[i:]); r != utf8.RuneError || size > 1 {
				i += size
				continue
			}
		}
		dst = append(dst, s[from:i]...)
		dst = appendJSONEscape(dst, c)
		i += size
		from = i
	}
	dst = append(dst, s[from:]...)
	return append(dst, '"')
}

func appendJSONEscape(dst []byte, c byte) []byte {
	switch c {
	case '"', '\\':
		return append(dst, '\\', c)
	case '\n':
		return append(dst, '\\', 'n')
	case '\r':
		return append(dst, '\\', 'r')
	case '\t':
		return append(dst, '\\', 't')
	}
	if c >= utf8.RuneSelf {
		return append(dst, `\ufffd`...)
	}
	return append(dst, '\\', 'u', '0', '0', hexDigits[c>>4], hexDigits[c&15])
}

// scalarNames are DuckDB's names of the Arrow types that have one name.
var scalarNames = map[arrow.Type]string{
	arrow.NULL: `"NULL"`, arrow.BOOL: "BOOLEAN",
	arrow.INT8: "TINYINT", arrow.INT16: "SMALLINT", arrow.INT32: "INTEGER", arrow.INT64: "BIGINT",
	arrow.UINT8: "UTINYINT", arrow.UINT16: "USMALLINT", arrow.UINT32: "UINTEGER", arrow.UINT64: "UBIGINT",
	arrow.FLOAT16: "FLOAT", arrow.FLOAT32: "FLOAT", arrow.FLOAT64: "DOUBLE",
	arrow.STRING: "VARCHAR", arrow.LARGE_STRING: "VARCHAR", arrow.STRING_VIEW: "VARCHAR",
	arrow.BINARY: "BLOB", arrow.LARGE_BINARY: "BLOB", arrow.BINARY_VIEW: "BLOB", arrow.FIXED_SIZE_BINARY: "BLOB",
	arrow.DATE32: "DATE", arrow.DATE64: "DATE", arrow.TIME32: "TIME",
	arrow.INTERVAL_MONTHS: "INTERVAL", arrow.INTERVAL_DAY_TIME: "INTERVAL", arrow.INTERVAL_MONTH_DAY_NANO: "INTERVAL",
}

// TypeName is DuckDB's name of a column's type, as DESCRIBE would say it but
// with the short names TIMESTAMPTZ and TIMETZ, and ENUM without its values. The
// error wraps series.ErrInvalid and names the column.
func TypeName(f arrow.Field) (string, error) {
	name, ok := typeName(f)
	if !ok {
		return "", series.Errorf(series.ErrInvalid, "column %q: results of type %s are not supported; cast it to VARCHAR", f.Name, name)
	}
	return name, nil
}

// typeName returns the name and true, or what is not supported and false.
func typeName(f arrow.Field) (string, bool) {
	t, ext := unwrap(f)
	switch ext {
	case extNone:
	case extOther:
		return typeName(arrow.Field{Type: t})
	default:
		return ext.Name(), ext.fits(t)
	}
	if name, ok := scalarNames[t.ID()]; ok {
		return name, true
	}
	switch t := t.(type) {
	case *arrow.Time64Type:
		if t.Unit == arrow.Nanosecond {
			return "TIME_NS", true
		}
		return "TIME", true
	case *arrow.TimestampType:
		return timestampName(t), true
	case arrow.DecimalType:
		return fmt.Sprintf("DECIMAL(%d,%d)", t.GetPrecision(), t.GetScale()), true
	case *arrow.DictionaryType:
		return dictionaryName(t)
	}
	return nestedName(t)
}

func timestampName(t *arrow.TimestampType) string {
	if t.TimeZone != "" {
		return "TIMESTAMPTZ"
	}
	switch t.Unit {
	case arrow.Second:
		return "TIMESTAMP_S"
	case arrow.Millisecond:
		return "TIMESTAMP_MS"
	case arrow.Nanosecond:
		return "TIMESTAMP_NS"
	}
	return "TIMESTAMP"
}

// dictionaryName: DuckDB hands out dictionaries of text for ENUM, and for
// nothing else.
func dictionaryName(t *arrow.DictionaryType) (string, bool) {
	name, ok := typeName(arrow.Field{Type: t.ValueType})
	if name == "VARCHAR" {
		return "ENUM", true
	}
	return name, ok
}

func nestedName(t arrow.DataType) (string, bool) {
	switch t := t.(type) {
	case *arrow.MapType:
		key, ok1 := typeName(t.KeyField())
		value, ok2 := typeName(t.ItemField())
		return fmt.Sprintf("MAP(%s, %s)", key, value), ok1 && ok2
	case *arrow.FixedSizeListType:
		elem, ok := typeName(t.ElemField())
		return fmt.Sprintf("%s[%d]", elem, t.Len()), ok
	case *arrow.ListType, *arrow.LargeListType, *arrow.ListViewType, *arrow.LargeListViewType:
		elem, ok := typeName(t.(arrow.ListLikeType).ElemField())
		return elem + "[]", ok
	case *arrow.StructType:
		members, ok := memberNames(t.Fields())
		return "STRUCT(" + members + ")", ok
	case arrow.UnionType:
		members, ok := memberNames(t.Fields())
		return "UNION(" + members + ")", ok
	}
	return t.String(), false
}

var plainName = regexp.MustCompile(`^[a-z_][a-z0-9_]*$`)

func memberNames(fields []arrow.Field) (string, bool) {
	parts, all := make([]string, len(fields)), true
	for i, f := range fields {
		name, ok := typeName(f)
		all = all && ok
		switch {
		case f.Name == "":
			parts[i] = name
		case plainName.MatchString(f.Name):
			parts[i] = f.Name + " " + name
		default:
			parts[i] = `"` + strings.ReplaceAll(f.Name, `"`, `""`) + `" ` + name
		}
	}
	return strings.Join(parts, ", "), all
}

// extension is what a type means beyond how it is stored. DuckDB hands these
// out when arrow_lossless_conversion is on; without it, it stores HUGEINT and
// UHUGEINT as decimals, UUID and JSON as text, TIMETZ as time without its zone
// and BIT as bytes.
type extension uint8

// The extensions. extNone is a plain type, extOther one that is printed as it is stored.
const (
	extNone extension = iota
	extOther
	extBool
	extHugeint
	extUhugeint
	extBit
	extTimeTZ
	extBignum
	extUUID
	extJSON
)

// The names that Arrow's own extension types and DuckDB's opaque ones have.
var (
	canonical = map[string]extension{"arrow.bool8": extBool, "arrow.uuid": extUUID, "arrow.json": extJSON}
	opaque    = map[string]extension{
		"bool": extBool, "hugeint": extHugeint, "uhugeint": extUhugeint,
		"bit": extBit, "time_tz": extTimeTZ, "bignum": extBignum, "varint": extBignum,
	}
)

// Name is the type's name in DuckDB.
func (e extension) Name() string {
	return [...]string{"", "", "BOOLEAN", "HUGEINT", "UHUGEINT", "BIT", "TIMETZ", "BIGNUM", "UUID", "JSON"}[e]
}

// fits says whether t is how the extension is stored, so that no other bytes
// are taken for it.
func (e extension) fits(t arrow.DataType) bool {
	width := func(n int) bool {
		fixed, ok := t.(*arrow.FixedSizeBinaryType)
		return ok && fixed.ByteWidth == n
	}
	switch e {
	case extBool:
		return t.ID() == arrow.INT8
	case extHugeint, extUhugeint, extUUID:
		return width(16)
	case extTimeTZ:
		return width(8)
	case extBit, extBignum:
		return t.ID() == arrow.BINARY || t.ID() == arrow.LARGE_BINARY || t.ID() == arrow.BINARY_VIEW
	case extJSON:
		return t.ID() == arrow.STRING || t.ID() == arrow.LARGE_STRING || t.ID() == arrow.STRING_VIEW
	}
	return true
}

// unwrap returns how a field is stored and what that means. The meaning comes
// with the type, if the reader of the stream knew the extension, or else in the
// field's metadata.
func unwrap(f arrow.Field) (arrow.DataType, extension) {
	switch t := f.Type.(type) {
	case *extensions.OpaqueType:
		return t.StorageType(), opaqueNamed(t.TypeName)
	case arrow.ExtensionType:
		return t.StorageType(), known(canonical[t.ExtensionName()])
	}
	name, ok := f.Metadata.GetValue(ipc.ExtensionTypeKeyName)
	if !ok {
		return f.Type, extNone
	}
	if name != "arrow.opaque" {
		return f.Type, known(canonical[name])
	}
	text, _ := f.Metadata.GetValue(ipc.ExtensionMetadataKeyName)
	var said struct {
		TypeName string `json:"type_name"`
	}
	if json.Unmarshal([]byte(text), &said) != nil {
		return f.Type, extOther
	}
	return f.Type, opaqueNamed(said.TypeName)
}

func opaqueNamed(name string) extension { return known(opaque[name]) }

func known(e extension) extension {
	if e == extNone {
		return extOther
	}
	return e
}

// stored returns the array behind an extension type.
func stored(arr arrow.Array) arrow.Array {
	if e, ok := arr.(array.ExtensionArray); ok {
		return e.Storage()
	}
	return arr
}
