package sql

import (
	"bytes"
	"encoding/json"
	"fmt"
	"strconv"

	"herringbone/sql/duck"
	"herringbone/storage/series"
)

// ParseParams reads an array or an object of parameters. Integers stay exact.
func ParseParams(raw json.RawMessage) (p duck.Params, err error) {
	if len(raw) == 0 || string(raw) == "null" {
		return p, nil
	}
	if CountJSONValues(raw) > maxParams {
		return p, series.Errorf(series.ErrInvalid, "a statement can have at most %d parameters", maxParams)
	}
	d := json.NewDecoder(bytes.NewReader(raw))
	d.UseNumber()
	var v any
	if err := d.Decode(&v); err != nil {
		return p, series.Errorf(series.ErrInvalid, "read params: %w", err)
	}
	switch v := v.(type) {
	case []any:
		for i, e := range v {
			value, err := parseParam(e)
			if err != nil {
				return p, fmt.Errorf("parameter $%d: %w", i+1, err)
			}
			p.Positional = append(p.Positional, value)
		}
	case map[string]any:
		p.Named = make(map[string]any, len(v))
		for name, e := range v {
			if p.Named[name], err = parseParam(e); err != nil {
				return p, fmt.Errorf("parameter $%.40s: %w", name, err)
			}
		}
	default:
		return p, series.Errorf(series.ErrInvalid, "params must be a JSON array or object")
	}
	return p, nil
}

func parseParam(v any) (any, error) {
	n, ok := v.(json.Number)
	if !ok {
		switch v.(type) {
		case nil, bool, string:
			return v, nil
		}
		return nil, series.Errorf(series.ErrInvalid, "value must be a string, number, boolean or null")
	}
	if i, err := strconv.ParseInt(n.String(), 10, 64); err == nil {
		return i, nil
	}
	if u, err := strconv.ParseUint(n.String(), 10, 64); err == nil {
		return u, nil
	}
	f, err := n.Float64()
	if err != nil {
		return nil, series.Errorf(series.ErrInvalid, "number %.40s is out of range", n)
	}
	return f, nil
}

// maxParams is more parameters than a statement within syntax.CheckSize can use.
const maxParams = 1 << 16

// CountJSONValues returns the number of scalars and empty containers in a JSON text. It allocates nothing, whereas
// decoding needs many times the size of a short value.
func CountJSONValues(text []byte) int {
	n, quoted := 1, false
	for i := 0; i < len(text); i++ {
		switch c := text[i]; {
		case c == '\\':
			i++
		case c == '"':
			quoted = !quoted
		case c == ',' && !quoted:
			n++
		}
	}
	return n
}
