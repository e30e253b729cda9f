package pgwire

import (
	"encoding/binary"
	"errors"
	"fmt"
	"math"
	"regexp"
	"strconv"
	"strings"
	"time"
	"unicode/utf8"

	"github.com/jackc/pgx/v5/pgproto3"
	"github.com/jackc/pgx/v5/pgtype"

	"herringbone/sql/syntax"
)

const (
	maxParams  = math.MaxUint16
	unknownOID = pgtype.UnknownOID
)

// paramTypes are the engine's types for the types of parameters. Any other parameter is passed as a string.
var paramTypes = map[uint32]string{
	pgtype.BoolOID: "BOOLEAN", pgtype.Int2OID: "INTEGER", pgtype.Int4OID: "INTEGER", pgtype.Int8OID: "BIGINT", pgtype.OIDOID: "BIGINT",
	pgtype.Float4OID: "DOUBLE", pgtype.Float8OID: "DOUBLE", pgtype.NumericOID: "DOUBLE", pgtype.ByteaOID: "BLOB",
	pgtype.TimestamptzOID: "TIMESTAMPTZ", pgtype.TimestampOID: "TIMESTAMP", pgtype.DateOID: "DATE", pgtype.TimeOID: "TIME",
	pgtype.IntervalOID: "INTERVAL", pgtype.UUIDOID: "UUID",
	pgtype.TextArrayOID: "VARCHAR[]", pgtype.VarcharArrayOID: "VARCHAR[]", pgtype.NameArrayOID: "VARCHAR[]", pgtype.BoolArrayOID: "BOOLEAN[]",
	pgtype.Int2ArrayOID: "BIGINT[]", pgtype.Int4ArrayOID: "BIGINT[]", pgtype.Int8ArrayOID: "BIGINT[]", pgtype.OIDArrayOID: "BIGINT[]",
	pgtype.Float4ArrayOID: "DOUBLE[]", pgtype.Float8ArrayOID: "DOUBLE[]", pgtype.TimestamptzArrayOID: "TIMESTAMPTZ[]",
}

// paramType returns the engine's type for a parameter, or "" if its type is not known yet.
func paramType(oid uint32) string {
	if name, ok := paramTypes[oid]; ok || oid == 0 {
		return name
	}
	return "VARCHAR"
}

// castParams returns the statement's text with a cast for each parameter whose type the engine cannot infer from its value.
func (s *statement) castParams() string {
	var b strings.Builder
	done := 0
	for _, p := range syntax.Placeholders(s.text) {
		if p.Number > len(s.params) {
			continue
		}
		cast := s.paramCast(p.Number)
		if cast != "" {
			b.WriteString(s.text[done:p.Start] + cast)
			done = p.End
		}
	}
	return b.String() + s.text[done:]
}

// paramCast returns the expression that gives a parameter its type, or "" if it needs none. It must not depend on the value,
// because the names of the result's columns would change with it.
func (s *statement) paramCast(number int) string {
	oid := s.params[number-1]
	name := paramType(oid)
	switch name {
	case "", "INTEGER", "BIGINT", "VARCHAR": // The engine recognizes limits and label values only without a cast.
		return ""
	case "BOOLEAN", "DOUBLE", "BLOB", "TIMESTAMPTZ":
		// NULL has no type, and a timestamp can be a string. That is harmless if the type comes from the statement.
		if !s.isDeclared(number) {
			return ""
		}
	}
	if oid == pgtype.NumericOID {
		return fmt.Sprintf("$%d::numeric ", number)
	}
	return fmt.Sprintf("($%d::%s)", number, name)
}

var castOfParam = regexp.MustCompile(`CAST\(\$(\d+) AS "?(?:BOOLEAN|DOUBLE|BLOB|TIMESTAMP WITH TIME ZONE)"?\)`)

// hideDeclaredCasts removes the casts that paramCast adds only for a declared type from the names of columns. In the DuckDB
// dialect, a name would otherwise depend on whether the driver declares types.
func (s *statement) hideDeclaredCasts(columns []column) {
	for i := range columns {
		columns[i].name = castOfParam.ReplaceAllStringFunc(columns[i].name, func(cast string) string {
			digits := castOfParam.FindStringSubmatch(cast)[1]
			number, err := strconv.Atoi(digits)
			if err != nil || number == 0 || !s.isDeclared(number) || s.paramCast(number) == "" {
				return cast
			}
			return "$" + digits
		})
	}
}

// isDeclared reports whether the client chose a parameter's type.
func (s *statement) isDeclared(number int) bool {
	return number <= len(s.declared) && s.declared[number-1] == s.params[number-1]
}

// implicitCasts returns the names of the parameters that paramCast casts to an inferred type.
func (s *statement) implicitCasts() (names []string) {
	for number := 1; number <= len(s.params); number++ {
		if s.paramCast(number) != "" && !s.isDeclared(number) {
			names = append(names, strconv.Itoa(number))
		}
	}
	return names
}

// numericParams returns the numbers of the parameters that paramCast casts to numeric.
func (s *statement) numericParams() (numbers []int) {
	for i, oid := range s.declared {
		if oid == pgtype.NumericOID {
			numbers = append(numbers, i+1)
		}
	}
	return numbers
}

// dateWithOffset matches a date as JDBC's setDate sends it, such as 2020-01-01 +02. The engine cannot parse that.
var dateWithOffset = regexp.MustCompile(`^(\d{4}-\d\d-\d\d) ([+-]\d\d(?::\d\d){0,2})$`)

// decodeParam returns a value for duck.Params.
func decodeParam(m *pgtype.Map, oid uint32, format int16, raw []byte) (any, error) {
	if raw == nil {
		return nil, nil
	}
	name := paramType(oid)
	if format == pgproto3.TextFormat {
		switch name {
		case "TIMESTAMPTZ":
			raw = dateWithOffset.ReplaceAll(raw, []byte("$1 00:00:00$2"))
		case "TIMESTAMP", "DATE":
			raw = dateWithOffset.ReplaceAll(raw, []byte("$1"))
		}
	}
	switch {
	case name == "BOOLEAN":
		return scan[bool](m, oid, format, raw)
	case name == "INTEGER":
		return scan[int32](m, oid, format, raw)
	case name == "BIGINT":
		return scan[int64](m, oid, format, raw)
	case oid == pgtype.NumericOID:
		if format == pgproto3.BinaryFormat && !plausibleNumeric(raw) {
			return nil, errors.New("the number is out of range for DOUBLE")
		}
		text, err := paramText(m, oid, format, raw)
		if err != nil {
			return nil, err
		}
		return scan[float64](m, pgtype.Float8OID, pgproto3.TextFormat, []byte(text))
	case name == "DOUBLE":
		return scan[float64](m, oid, format, raw)
	case name == "BLOB":
		return scan[[]byte](m, oid, format, raw)
	case strings.HasSuffix(name, "[]"):
		return decodeArray(m, oid, format, raw)
	case name == "TIMESTAMPTZ":
		if t, err := scan[time.Time](m, oid, format, raw); err == nil {
			return t, nil
		} // The engine accepts more forms, such as RFC 3339 and infinity.
	}
	return paramText(m, oid, format, raw)
}

// plausibleNumeric bounds the digits that a binary numeric expands to: a few bytes can stand for 100,000 of them.
func plausibleNumeric(raw []byte) bool {
	if len(raw) < 8 || len(raw) > 256 {
		return false
	}
	weight, scale := int16(binary.BigEndian.Uint16(raw[2:])), binary.BigEndian.Uint16(raw[6:])
	return weight > -100 && weight < 100 && scale < 400
}

func scan[T any](m *pgtype.Map, oid uint32, format int16, raw []byte) (v T, err error) {
	err = m.Scan(oid, format, raw, &v)
	return v, err
}

// paramText returns a value in PostgreSQL's text format.
func paramText(m *pgtype.Map, oid uint32, format int16, raw []byte) (string, error) {
	if format == pgproto3.BinaryFormat {
		var err error
		switch oid {
		case pgtype.TextOID, pgtype.VarcharOID, pgtype.BPCharOID, pgtype.NameOID, pgtype.JSONOID:
		default:
			if _, ok := paramTypes[oid]; !ok {
				return "", fmt.Errorf("the binary format is not supported for type %d", oid)
			}
			if raw, err = convert(m, oid, format, raw, []byte{}); err != nil {
				return "", err
			}
		}
	}
	if !utf8.Valid(raw) {
		return "", errors.New("the value is not valid UTF-8")
	}
	return string(raw), nil
}

// decodeArray returns an array as a string that DuckDB casts to a list.
func decodeArray(m *pgtype.Map, oid uint32, format int16, raw []byte) (any, error) {
	if format == pgproto3.BinaryFormat && len(raw) >= 16 { // pgtype allocates what the header announces.
		if binary.BigEndian.Uint32(raw) > 1 || binary.BigEndian.Uint32(raw[12:]) > uint32(len(raw)/4) {
			return nil, errors.New("expected a one-dimensional array")
		}
	}
	text, err := paramText(m, oid, format, raw)
	if err != nil {
		return nil, err
	}
	if !strings.HasPrefix(text, "{") || strings.HasPrefix(text, "{{") {
		return nil, errors.New("expected a one-dimensional array such as {a,b}")
	}
	elements, err := scan[[]*string](m, pgtype.TextArrayOID, pgproto3.TextFormat, []byte(text))
	if err != nil {
		return nil, err
	}
	list := make([]string, len(elements))
	for i, e := range elements {
		if list[i] = "NULL"; e != nil {
			list[i] = string(appendQuoted(nil, []byte(*e)))
		}
	}
	return "[" + strings.Join(list, ",") + "]", nil
}

// convert appends a value in the other format.
func convert(m *pgtype.Map, oid uint32, format int16, raw, dst []byte) ([]byte, error) {
	t, ok := m.TypeForOID(oid)
	if !ok {
		return nil, fmt.Errorf("type %d is not supported", oid)
	}
	value, err := t.Codec.DecodeValue(m, oid, format, raw)
	if err != nil {
		return nil, err
	}
	return m.Encode(oid, 1-format, value, dst)
}

// checkFormats checks the format codes for n parameters or columns.
func checkFormats(formats []int16, n int) error {
	if len(formats) > 1 && len(formats) != n {
		return errorf(protocolViolation, "got %d format codes, expected %d", len(formats), n)
	}
	for _, f := range formats {
		if f != pgproto3.TextFormat && f != pgproto3.BinaryFormat {
			return errorf(protocolViolation, "unknown format code %d", f)
		}
	}
	return nil
}

func formatOf(formats []int16, i int) int16 {
	if len(formats) == 0 {
		return pgproto3.TextFormat
	}
	return formats[min(i, len(formats)-1)]
}
