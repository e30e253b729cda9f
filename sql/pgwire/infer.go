package pgwire

import (
	"bytes"
	"cmp"
	"math"
	"regexp"
	"slices"
	"strconv"
	"strings"

	"github.com/jackc/pgx/v5/pgproto3"
	"github.com/jackc/pgx/v5/pgtype"

	"herringbone/sql"
	"herringbone/sql/syntax"
)

// castAliases are the keys of scalarOIDs for other names of types.
var castAliases = map[string]string{
	"bool": "BOOLEAN", "int2": "SMALLINT", "int": "INTEGER", "int4": "INTEGER", "int8": "BIGINT", "oid": "BIGINT", "numeric": "DECIMAL",
	"real": "FLOAT", "float4": "FLOAT", "float": "DOUBLE", "float8": "DOUBLE", "bytea": "BLOB",
}

// castOID returns the type of a parameter that has a cast, or 0 if the engine has to infer it.
func castOID(cast string) uint32 {
	name, array := strings.CutSuffix(cast, "[]")
	oid := scalarOIDs[cmp.Or(castAliases[name], strings.ToUpper(name))]
	switch {
	case array && name == "oid":
		oid = pgtype.OIDArrayOID
	case array && oid == pgtype.NumericOID:
		oid = pgtype.Float8ArrayOID
	case array:
		oid = arrayOIDs[oid]
	}
	if paramTypes[oid] == "" {
		return 0
	}
	return oid
}

var numberText = regexp.MustCompile(`^[-+]?(\d+\.?\d*|\.\d+)([eE][-+]?\d+)?$`)

// paramValue decodes the value of the parameter at index i.
func (c *conn) paramValue(s *statement, i int, format int16, raw []byte) (any, error) {
	use, undeclared := s.uses[i+1]
	number := format == pgproto3.TextFormat && numberText.Match(raw)
	if number && use.Operand && use.Cast == "" { // The engine cannot choose an operator for a string.
		if n, err := strconv.ParseInt(string(raw), 10, 64); err == nil {
			if n == int64(int32(n)) {
				return int32(n), nil
			}
			return n, nil
		}
		if f, err := strconv.ParseFloat(string(raw), 64); err == nil {
			return f, nil
		}
	}
	// The engine converts strings by itself, but not binary values, array literals or dates with an offset. It would round a
	// fraction to the type of a neighbouring literal.
	needsType := format == pgproto3.BinaryFormat || bytes.HasPrefix(raw, []byte("{")) || dateWithOffset.Match(raw)
	if s.params[i] == 0 && raw != nil && (needsType || number && bytes.ContainsAny(raw, ".eE")) {
		// Some statements run with a string although they cannot be described.
		if _, err := c.inferParams(s, i); err != nil && (needsType || !isStatementError(err)) {
			return nil, err
		}
	}
	value, err := decodeParam(c.types, s.params[i], format, raw)
	if err != nil && undeclared && !needsType && !c.settings.engine().PostgreSQL { // The engine accepts more, such as 1.0 for an integer.
		oid := uint32(pgtype.TextOID)
		if f, _ := strconv.ParseFloat(string(raw), 64); use.Cast == "" && f != math.Trunc(f) {
			oid = pgtype.Float8OID // The engine would round a string.
		}
		value, err = decodeParam(c.types, oid, format, raw)
	}
	if err != nil {
		return nil, errorf(invalidText, "parameter $%d: %.200v", i+1, err)
	}
	// A factor is described as float8 because its type is unknown. Next to an integer, PostgreSQL makes it an integer.
	if f, ok := value.(float64); ok && use.Factor && use.Cast == "" && c.settings.engine().PostgreSQL && math.Abs(f) < 1<<53 && f == math.Trunc(f) {
		return int64(f), nil
	}
	return value, nil
}

func isStatementError(err error) bool { return strings.HasPrefix(classify(err).code, "42") }

// allParams is an index for inferParams.
const allParams = -1

// inferParams sets the types that the client did not declare. If needed is an index, the types of the parameters before
// it stay as they are, because their values have been decoded. It returns the description if that is still valid.
func (c *conn) inferParams(s *statement, needed int) (*sql.Description, error) {
	if s.command != nil {
		if s.command.query == "" {
			return nil, nil
		}
		s = s.query()
	}
	// In the DuckDB dialect, a parameter is text unless the engine infers its type, and programs pass strings for it.
	postgres := c.settings.engine().PostgreSQL
	probe := &statement{source: s.source, declared: s.declared, params: slices.Clone(s.params), keepNumeric: !postgres && numericWord.MatchString(s.text)}
	for i, oid := range probe.params {
		if cast := s.uses[i+1].Cast; postgres || strings.HasPrefix(cast, "oid") { // Drivers look up types by OID.
			probe.params[i] = cmp.Or(oid, castOID(cast))
		}
	}
	d, err := c.describeStatement(probe)
	// If the engine cannot choose an operator for one parameter, it infers no types at all.
	unresolved := func(number int) bool {
		use := s.uses[number]
		return use.Factor && use.Cast == "" && (err != nil || d.ParamType(number) == "VARCHAR")
	}
	var text strings.Builder
	done := 0
	for _, p := range syntax.Placeholders(s.text) {
		if unresolved(p.Number) {
			text.WriteString(s.text[done:p.End] + "::DOUBLE")
			done, probe.params[p.Number-1] = p.End, pgtype.Float8OID
		}
	}
	if done > 0 && (err == nil || isStatementError(err)) {
		probe.source = source{text: text.String() + s.text[done:], offset: -1}
		d, err = c.describeStatement(probe)
	}
	if err != nil {
		return nil, err
	}
	for i := max(needed, 0); i < len(s.params); i++ {
		s.params[i] = cmp.Or(probe.params[i], typeOID(d.ParamType(i+1)))
	}
	if probe.keepNumeric || s.castParams() != probe.castParams() { // Casts can change the names and types of columns.
		return nil, nil
	}
	return d, nil
}

// infer determines a statement's columns and the types of its parameters.
func (c *conn) infer(s *statement) error {
	if s.columns != nil && s.command == nil {
		return nil
	}
	d, err := c.inferParams(s, allParams)
	if err == nil && s.command != nil {
		s.columns, err = c.commandColumns(s.command)
		return err
	}
	if err == nil && d == nil {
		d, err = c.describeStatement(s)
	}
	if err != nil {
		return err
	}
	decimal, err := c.decimalColumns(s)
	if err != nil {
		return err
	}
	described := statement{}
	if described.columns, err = numericColumns(d.Schema, decimal); err != nil {
		return err
	}
	s.hideDeclaredCasts(described.columns)
	if err := c.reserve(described.size()); err != nil {
		return err
	}
	s.columns = described.columns
	return nil
}
