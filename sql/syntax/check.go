package syntax

import (
	"encoding/json"
	"maps"
	"slices"
	"strings"
	"sync"
)

// This file lists every function of DuckDB: what may stand where, and why
// others may not run.

// maxDepth is the greatest depth of a parse tree, in nodes. It is above what
// DuckDB takes (max_expression_depth) and keeps our own stack small.
const maxDepth = 2000

// maxSelects is the greatest number of SELECTs in one statement: DuckDB's plan of
// each takes about 100 KiB, whatever the limit of memory is.
const maxSelects = 500

// maxAlternatives is the greatest number of terms of one OR (or AND): DuckDB's
// optimizer takes time by its square and cannot be interrupted. IN has no limit.
const maxAlternatives = 2000

// fields judges every field of n that a shape (or rest) has, in their order, and
// refuses the others.
func (c *checker) fields(n Node, what string, s shape, rest []field, p place) error {
	if p.depth++; p.depth > maxDepth {
		return ErrorAt(n.Position(), "the statement is nested too deeply")
	}
	if len(s.types) > 0 && !slices.Contains(s.types, n.Str("type")) {
		return ErrorAt(n.Position(), "unknown type %q of %s", n.Str("type"), what)
	}
	seen := 0
	for _, fields := range [][]field{rest, s.fields} {
		for _, f := range fields {
			v, ok := n[f.name]
			if !ok {
				continue
			}
			seen++
			if err := c.field(n, f, v, p); err != nil {
				return err
			}
		}
	}
	if seen == len(n) {
		return nil
	}
	return c.unknownField(n, what, s, rest)
}

func (c *checker) unknownField(n Node, what string, s shape, rest []field) error {
	for _, name := range slices.Sorted(maps.Keys(n)) {
		if !slices.ContainsFunc(slices.Concat(rest, s.fields), func(f field) bool { return f.name == name }) {
			return ErrorAt(n.Position(), "%s with %q is not supported", what, name)
		}
	}
	return nil
}

// field judges one field's value v.
func (c *checker) field(n Node, f field, v any, p place) error {
	one, isNode := v.(map[string]any)
	list, isList := v.([]any)
	switch f.kind {
	case leaf:
		return nil
	case expr, query, wrapped, table, typed, ordered, sample:
		if !isNode {
			return ErrorAt(n.Position(), "field %q has an unsupported form", f.name)
		}
	case constants:
		if isNode {
			return c.fields(one, "a constant", constantShape, nil, p)
		}
		fallthrough
	default:
		if !isList {
			return ErrorAt(n.Position(), "field %q has an unsupported form", f.name)
		}
		return c.list(n, f, list, p)
	}
	switch f.kind {
	case query:
		return c.query(one, p)
	case wrapped:
		return c.fields(one, "a subquery", wrappedShape, nil, p)
	case table:
		return c.table(one, p)
	case typed:
		return c.typed(one, n.Position())
	case ordered:
		return c.fields(one, "ORDER BY", modifierShapes["ORDER_MODIFIER"], modifierFields, p)
	case sample:
		return c.fields(one, "a sample", sampleShape, nil, p)
	default:
		return c.expression(one, p)
	}
}

// list judges each element of a field that is a list.
func (c *checker) list(n Node, f field, list []any, p place) error {
	if f.kind == modifiers {
		if err := checkModifierOrder(n); err != nil {
			return err
		}
	}
	for _, v := range list {
		if f.kind == exprRows {
			if err := c.field(n, field{f.name, exprs}, v, p); err != nil {
				return err
			}
			continue
		}
		one, ok := v.(map[string]any)
		if !ok {
			return ErrorAt(n.Position(), "field %q has an unsupported form", f.name)
		}
		if err := c.element(one, f.kind, p); err != nil {
			return err
		}
	}
	return nil
}

func (c *checker) element(one Node, k kind, p place) error {
	switch k {
	case orders:
		if orderByAll(one.Node("expression")) {
			return c.fields(one, "ORDER BY ALL", shape{fields: []field{{"type", leaf}, {"null_order", leaf}, {"expression", leaf}}}, nil, p)
		}
		return c.fields(one, "ORDER BY", orderShape, nil, p)
	case modifiers:
		s, ok := modifierShapes[one.Str("type")]
		if !ok {
			return ErrorAt(-1, "unknown modifier %q", one.Str("type"))
		}
		return c.fields(one, "a modifier", s, modifierFields, p)
	case cases:
		return c.fields(one, "CASE", caseShape, nil, p)
	case replacement:
		return c.fields(one, "REPLACE", replaceShape, nil, p)
	case pivots:
		return c.fields(one, "PIVOT", pivotShape, nil, p)
	case constants:
		return c.fields(one, "a constant", constantShape, nil, p)
	default:
		return c.expression(one, p)
	}
}

// orderByAll: ORDER BY ALL is a star that needs no column of its own.
func orderByAll(e Node) bool {
	return e.Str("class") == "STAR" && e.Flag("columns") && len(e) <= 4 && e["expr"] == nil && e["relation_name"] == nil &&
		e["replace_list"] == nil && e["exclude_list"] == nil
}

func (c *checker) expression(n Node, p place) error {
	class := n.Str("class")
	s, ok := expressions[class]
	if !ok {
		return ErrorAt(n.Position(), "unknown expression class %q", class)
	}
	switch class {
	case "FUNCTION", "WINDOW":
		if err := c.function(n, false); err != nil {
			return err
		}
		if class == "WINDOW" && p.sel != nil {
			p.sel.windowed = true
		}
	case "COLUMN_REF":
		names := n.Strs("column_names")
		for i, name := range names {
			c.names[Fold(name)] = true
			if i == len(names)-1 {
				c.relations[Fold(name)] = true // SELECT t FROM t is all of t.
			}
		}
	case "STAR":
		c.star(n, p)
	case "POSITIONAL_REFERENCE", "DEFAULT":
		c.allColumns(p)
	case "PARAMETER":
		if _, ok := c.params.Value(n.Str("identifier")); !ok {
			return ErrorAt(n.Position(), "parameter $%s has no value", n.Str("identifier"))
		}
	case "SUBQUERY":
		c.subqueries++
	case "CONJUNCTION":
		if list, _ := n["children"].([]any); len(list) > maxAlternatives {
			return ErrorAt(n.Position(), "%d conditions are joined by AND or OR, exceeding the limit of %d; use IN instead", len(list), maxAlternatives)
		}
	}
	return c.fields(n, class, s, expressionFields, p)
}

func (c *checker) star(n Node, p place) {
	c.stars++
	c.allColumns(p)
	if name := n.Str("relation_name"); name != "" {
		c.relations[Fold(name)] = true
	}
}

func (c *checker) allColumns(p place) {
	if p.sel != nil {
		p.sel.star = true
	}
}

// function judges a function or window function by its name and arguments.
func (c *checker) function(n Node, inFrom bool) error {
	name, schema, catalog := Fold(n.Str("function_name")), Fold(n.Str("schema")), Fold(n.Str("catalog"))
	if schema != "" && schema != "main" && schema != "pg_catalog" || catalog != "" && catalog != "system" {
		return ErrorAt(n.Position(), "function %s is not available; schema-qualified and method-style calls are not supported, so write f(x) instead of x.f()",
			strings.TrimLeft(n.Str("catalog")+"."+n.Str("schema")+"."+name, "."))
	}
	r := all()
	allowed := r.Scalar[name] || r.Aggregate[name]
	if inFrom {
		allowed = r.Table[name]
	}
	if !allowed {
		return unavailable(n.Position(), name, inFrom)
	}
	switch {
	case n.Str("class") == "WINDOW":
		c.windows++
	case r.Aggregate[name] && !inFrom:
		c.aggregates++
	}
	if r.Spreading[name] {
		c.spreads++
	}
	if err := c.omittedArguments(n, name); err != nil {
		return err
	}
	if err := c.lastOrFirst(n, name); err != nil {
		return err
	}
	return c.capped(name, n, inFrom)
}

func unavailable(position int, name string, inFrom bool) error {
	r := all()
	switch about := r.Reason(name); {
	case about != "" && inFrom:
		return ErrorAt(position, "function %s is not available: it %s; queries can read only the tables listed by SHOW TABLES", name, about)
	case about != "":
		return ErrorAt(position, "function %s is not available: it %s", name, about)
	case inFrom && (r.Scalar[name] || r.Aggregate[name]):
		return ErrorAt(position, "function %s is not available in FROM", name)
	case r.Table[name]:
		return ErrorAt(position, "function %s is available only in FROM", name)
	case alternativeTo(name) != "":
		return ErrorAt(position, "unknown function %s: %s", name, alternativeTo(name))
	default:
		return ErrorAt(position, "unknown function %s", name)
	}
}

// checker walks a tree once, checks every node, and notes what the rest of the package
// needs to know.
type checker struct {
	words  words
	params Params
	st     *Statement
	clock  Clock

	selects, subqueries, windows int
	ctes, setops, aggregates     int
	spreads, stars, shows        int
	showsTables                  int
	readsInformation             bool

	samples int

	names     map[string]bool // Every part of every column's name, folded.
	relations map[string]bool // Names that may stand for a whole table, folded.
	uses      []*use          // Of tables, as opposed to subqueries and functions.
	edits     []edit

	selections map[uintptr]*selection // By the identity of their node.
}

// cte is a name made by WITH, and those made before it.
type cte struct {
	name  string
	query *derived // nil inside its own recursive definition.
	outer *cte
}

func (c *cte) find(name string) *cte {
	for c != nil && c.name != name {
		c = c.outer
	}
	return c
}

// place is where the walk is.
type place struct {
	ctes    *cte
	sel     *selection // nil outside of any SELECT.
	defines *derived   // What the next query is the definition of, if anything.
	frozen  bool
	padded  bool
	opaque  bool
	depth   int
}

// Limits on constant arguments of functions that make much out of little.
const (
	maxWidth     = 1000       // Characters that one call may pad to or repeat.
	maxRepeated  = 100        // Bytes of the string that repeat repeats.
	maxListRange = 1_000_000  // Elements of a list made by range or generate_series.
	maxRowRange  = 10_000_000 // Rows made by them in FROM.
	maxDigits    = 3          // Digits of a width or precision in a format.
)

// capped checks the arguments of the functions that have limits. Arguments that
// are no constants are either refused (where they would set a size) or left to
// the limits of memory and time.
func (c *checker) capped(name string, n Node, inFrom bool) error {
	check := c.argumentLimit(name, n, inFrom)
	switch {
	case check == nil:
		return nil
	case hasNamedArgument(n): // The limits find arguments by their position.
		return ErrorAt(n.Position(), "%s does not support named arguments; pass them by position", name)
	}
	return check()
}

// argumentLimit returns the check of a call's arguments, or nil if the function has no limits.
func (c *checker) argumentLimit(name string, n Node, inFrom bool) func() error {
	args := n.Nodes("children")
	size := func(i int, limit int64) func() error {
		return func() error { return c.size(name, n, args, i, limit) }
	}
	switch name {
	case "repeat":
		return func() error { return c.repeated(n, args) }
	case "lpad", "rpad", "approx_top_k":
		return size(1, maxWidth)
	case "array_resize", "list_resize":
		return size(1, maxListRange)
	case "to_base", "equi_width_bins", "reservoir_quantile":
		return size(2, maxWidth)
	case "bar":
		return size(3, maxWidth)
	case "arg_max", "arg_min", "argmax", "argmin", "max_by", "min_by", "arg_max_null", "arg_min_null", "arg_max_nulls_last", "arg_min_nulls_last":
		return size(2, maxListRange)
	case "max", "min":
		return size(1, maxListRange)
	case "range", "generate_series":
		return func() error { return c.rangeSize(name, n, args, inFrom) }
	case "printf", "format":
		return func() error { return c.layout(name, n, args) }
	case "list_aggr", "list_aggregate", "array_aggr", "array_aggregate", "aggregate":
		return func() error { return c.aggregateByName(name, n, args) }
	}
	return nil
}

func (c *checker) repeated(n Node, args []Node) error {
	if len(args) < 1 || len(stringOf(args[0], c.params)) > maxRepeated || !isString(args[0], c.params) && !c.params.unbound(args[0]) {
		return ErrorAt(n.Position(), "repeat requires a constant string of at most %d bytes", maxRepeated)
	}
	return c.size("repeat", n, args, 1, maxWidth)
}

// size refuses argument i unless it is absent or a constant of at most limit.
func (c *checker) size(name string, n Node, args []Node, i int, limit int64) error {
	if i >= len(args) {
		return nil
	}
	arg := args[i]
	if id := arg.Node("cast_type").Str("id"); id == "INTEGER" || id == "BIGINT" {
		arg = arg.Node("child")
	}
	if v, ok := Int(arg, c.params); !ok && !c.params.unbound(arg) || v > limit {
		return ErrorAt(n.Position(), "argument %d of %s must be a constant number no greater than %d", i+1, name, limit)
	}
	return nil
}

func (c *checker) rangeSize(name string, n Node, args []Node, inFrom bool) error {
	limit := int64(maxListRange)
	if inFrom {
		limit = maxRowRange
	}
	bounds := make([]float64, 0, 3)
	for _, a := range args {
		v, ok := Int(a, c.params)
		if !ok {
			return nil
		}
		bounds = append(bounds, float64(v))
	}
	start, stop, step := 0.0, 0.0, 1.0
	switch len(bounds) {
	case 1:
		stop = bounds[0]
	case 2:
		start, stop = bounds[0], bounds[1]
	case 3:
		start, stop, step = bounds[0], bounds[1], bounds[2]
	}
	if step != 0 && (stop-start)/step > float64(limit) {
		return ErrorAt(n.Position(), "%s generates more than %d values", name, limit)
	}
	return nil
}

// layout refuses formats that ask for a wide output: printf's %1000000d and
// %*d, format's {:1000000} and {:{}}.
func (c *checker) layout(name string, n Node, args []Node) error {
	if len(args) == 0 || !isString(args[0], c.params) && !c.params.unbound(args[0]) {
		return ErrorAt(n.Position(), "the format of %s must be a constant string", name)
	}
	digits, depth, inside := 0, 0, false // Inside: of a directive, where digits are widths.
	for _, r := range stringOf(args[0], c.params) {
		digit := r >= '0' && r <= '9'
		switch {
		case name == "printf" && r == '%':
			inside = !inside
		case name == "printf" && inside:
			inside = digit || strings.ContainsRune("-+ #.,'$*", r)
		case name == "format" && r == '{':
			depth++
		case name == "format" && r == '}':
			depth = max(depth-1, 0)
		}
		if digits++; !digit || !inside && depth == 0 {
			digits = 0
		}
		if digits > maxDigits || inside && r == '*' || depth > 1 {
			return ErrorAt(n.Position(), "widths in the format string of %s must be constants of at most %d digits", name, maxDigits)
		}
	}
	return nil
}

// aggregateByName: the name of the aggregate is an argument.
func (c *checker) aggregateByName(name string, n Node, args []Node) error {
	if len(args) < 2 || !isString(args[1], c.params) || !all().Aggregate[Fold(stringOf(args[1], c.params))] {
		return ErrorAt(n.Position(), "argument 2 of %s must be a constant string that names an aggregate function", name)
	}
	return nil
}

// lastOrFirst notes the edit for last(v, t) and first(v, t), which DuckDB calls
// arg_max and arg_min.
func (c *checker) lastOrFirst(n Node, name string) error {
	if name != "last" && name != "first" || n.Str("class") != "FUNCTION" || len(n.Nodes("children")) != 2 {
		return nil
	}
	i := c.words.At(n.Position())
	for c.words.Name(i) != name && c.words.Is(i+1, '.') {
		i += 2
	}
	if c.words.Name(i) != name || !c.words.Is(i+1, '(') {
		return ErrorAt(n.Position(), "cannot resolve this call to %s(value, time); use %s(value, time) instead", name, inDuckDB[name])
	}
	t := c.words.Tokens[i]
	c.edits = append(c.edits, edit{at: t.Start, remove: t.End - t.Start, insert: inDuckDB[name]})
	return nil
}

var inDuckDB = map[string]string{"last": "arg_max", "first": "arg_min"}

// types are the types that values may be cast to. Left out: ENUM and others that
// look up the catalog, GEOMETRY, VARIANT (its casts recurse as deep as the value).
var types = map[string]bool{
	"NULL": true, "BOOLEAN": true, "TINYINT": true, "SMALLINT": true, "INTEGER": true, "BIGINT": true, "HUGEINT": true,
	"UTINYINT": true, "USMALLINT": true, "UINTEGER": true, "UBIGINT": true, "UHUGEINT": true, "FLOAT": true, "DOUBLE": true,
	"DECIMAL": true, "VARCHAR": true, "BLOB": true, "BIT": true, "UUID": true, "BIGNUM": true, "INTERVAL": true, "DATE": true,
	"TIME": true, "TIME_NS": true, "TIME WITH TIME ZONE": true, "TIMESTAMP": true, "TIMESTAMP_S": true, "TIMESTAMP_MS": true,
	"TIMESTAMP_NS": true, "TIMESTAMP WITH TIME ZONE": true, "LIST": true, "STRUCT": true, "MAP": true, "UNION": true, "ARRAY": true,
	"STRING_LITERAL": true, "INTEGER_LITERAL": true,
}

// maxArray is the greatest number of elements of a fixed-size array, nested
// arrays multiplied: each row has space for all of them, filled or not.
const maxArray = 1000

func (c *checker) typed(t Node, at int) error { return c.typeOf(t, at, maxArray) }

func (c *checker) typeOf(t Node, at, budget int) error {
	for name := range t {
		if name != "id" && name != "type_info" {
			return ErrorAt(at, "unknown type field %q", name)
		}
	}
	id, details := t.Str("id"), t.Node("type_info")
	if id == "UNBOUND" {
		return unbound(details, at)
	}
	if !types[id] || details.Str("alias") != "" {
		return ErrorAt(at, "type %s is not available", id+details.Str("alias"))
	}
	if id == "ARRAY" {
		size, _ := details["size"].(json.Number)
		n, err := size.Int64()
		if err != nil || n < 1 || n > int64(budget) {
			return ErrorAt(at, "fixed-size arrays are limited to %d elements; use a list type ([]) instead", maxArray)
		}
		budget /= int(n)
	}
	for name, v := range details {
		switch name {
		case "type", "width", "scale", "size", "alias":
		case "child_type":
			m, _ := v.(map[string]any)
			if err := c.typeOf(m, at, budget); err != nil {
				return err
			}
		case "child_types":
			for _, child := range details.Nodes(name) {
				if err := c.typeOf(child.Node("second"), at, budget); err != nil {
					return err
				}
			}
		default:
			return ErrorAt(at, "unknown field %q of type %s", name, id)
		}
	}
	return nil
}

// unbound judges a type that DuckDB would look up by name.
func unbound(details Node, at int) error {
	name := Fold(details.Str("name"))
	if name == "json" && len(details) == 2 { // Its other field is "type".
		return nil
	}
	return ErrorAt(at, "type %s is not available", details.Str("name"))
}

// The functions of DuckDB 2.0.1, each one reviewed: allowed, or denied for a
// reason. A name in neither list is refused. TestFunctionListsAreComplete lists
// what the linked DuckDB has and fails on a name that nobody has judged yet.

type group struct{ about, names string }

// ownMacros are the functions that package duck adds to DuckDB's on every port.
const ownMacros = "date_bin"

// scalars may stand in any expression. Those in caps have limits on arguments.
var scalars = []group{
	{"operators", "!__postfix !~~ !~~* % & && * ** + - ->> / // <-> << <=> <@ >> @ @> ^ ^@ | || ~ ~~ ~~* ~~~ xor"},
	{"arithmetic", `abs acos acosh add asin asinh atan atan2 atanh bit_count cbrt ceil ceiling cos cosh cot degrees divide even exp
		factorial fdiv floor fmod gamma gcd greatest greatest_common_divisor isfinite isinf isnan lcm least least_common_multiple lgamma
		ln log log10 log2 mod multiply nextafter pi pow power radians round round_even roundbankers sign signbit sin sinh sqrt subtract
		tan tanh trunc`},
	{"chance", "gen_random_uuid random uuid uuidv4 uuidv7 uuid_extract_timestamp uuid_extract_version"},
	{"strings", `array_to_string array_to_string_comma_default ascii bar base64 bin bit_length bit_position char_length character_length
		chr concat concat_ws contains decode encode ends_with format format_bytes formatreadabledecimalsize formatreadablesize from_base64
		from_binary from_hex get_bit hash hex ilike_escape instr lcase left left_grapheme len length length_grapheme like_escape lower lpad
		ltrim md5 md5_number md5_number_lower md5_number_upper nfc_normalize not_ilike_escape not_like_escape octet_length ord overlay
		parse_dirname parse_dirpath parse_filename parse_formatted_bytes parse_path pg_size_pretty position prefix printf regexp_escape
		regexp_extract regexp_extract_all regexp_full_match regexp_matches regexp_replace regexp_split_to_array regexp_split_to_table
		repeat replace reverse right right_grapheme rpad rtrim set_bit sha1 sha256 split split_part starts_with str_split str_split_regex
		string_split string_split_regex string_to_array strip_accents strlen strpos substr substring substring_grapheme suffix to_base
		to_base64 to_binary to_hex translate trim ucase unbin unhex unicode upper url_decode url_encode`},
	{"time", `age ago century current_date current_localtime current_localtimestamp date_add date_diff date_part date_sub date_trunc
		datediff datepart datesub datetrunc day dayname dayofmonth dayofweek dayofyear days_in_month decade epoch epoch_ms epoch_ns
		epoch_us era get_current_time get_current_timestamp hour isodow isoyear julian last_day make_date make_time make_timestamp
		make_timestamp_ms make_timestamp_ns make_timestamptz microsecond millennium millisecond minute month monthname nanosecond
		normalized_interval now quarter second strftime strptime time_bucket timezone timezone_hour timezone_minute to_centuries to_days
		to_decades to_hours to_microseconds to_millennia to_milliseconds to_minutes to_months to_quarters to_seconds to_timestamp to_weeks
		to_years today transaction_timestamp try_strptime week weekday weekofyear year yearweek`},
	{"lists", `aggregate apply array_aggr array_aggregate array_append array_apply array_cat array_concat array_contains
		array_cosine_distance array_cosine_similarity array_cross_product array_distance array_distinct array_dot_product array_extract
		array_filter array_grade_up array_has array_has_all array_has_any array_indexof array_inner_product array_intersect array_length
		array_negative_dot_product array_negative_inner_product array_pop_back array_pop_front array_position array_prepend
		array_push_back array_push_front array_reduce array_resize array_reverse array_reverse_sort array_select array_slice array_sort
		array_transform array_unique array_value array_where array_zip filter flatten generate_series generate_subscripts grade_up
		list_aggr list_aggregate list_any_value list_append list_apply list_approx_count_distinct list_avg list_bit_and list_bit_or
		list_bit_xor list_bool_and list_bool_or list_cat list_concat list_contains list_cosine_distance list_cosine_similarity list_count
		list_distance list_distinct list_dot_product list_element list_entropy list_extract list_filter list_first list_grade_up list_has
		list_has_all list_has_any list_histogram list_indexof list_inner_product list_intersect list_kurtosis list_kurtosis_pop list_last
		list_mad list_max list_median list_min list_mode list_negative_dot_product list_negative_inner_product list_pack list_position
		list_prepend list_product list_reduce list_resize list_reverse list_reverse_sort list_select list_sem list_skewness list_slice
		list_sort list_stddev_pop list_stddev_samp list_string_agg list_sum list_transform list_unique list_value list_var_pop
		list_var_samp list_where list_zip range reduce unnest unpivot_list equi_width_bins is_histogram_other_bin`},
	{"maps, structs, unions", `cardinality element_at map map_concat map_contains map_contains_entry map_contains_value map_entries
		map_extract map_extract_value map_from_entries map_keys map_values row struct_concat struct_contains struct_extract
		struct_extract_at struct_has struct_indexof struct_insert struct_keys struct_pack struct_position struct_update struct_values
		union_extract union_tag union_value`},
	{"JSON, without the functions that recurse", `array_to_json json json_array json_array_length json_exists json_extract
		json_extract_path json_extract_path_text json_extract_string json_keys json_object json_quote json_type json_valid json_value
		row_to_json to_json`},
	{"words about the session that tell nothing", `current_catalog current_database current_role current_schema current_schemas
		current_user session_user user version pg_typeof typeof`},
	{"macros of the PostgreSQL dialect", `__pg_any __pg_array_to_string __pg_cast_text __pg_exact_decimal
		__pg_interpolable __pg_json __pg_null_row __pg_numeric __pg_output_text __pg_real_to_double __pg_round_time
		__pg_series_bound __pg_series_start __pg_to_hex __pg_width_bucket`},
	{"our own macros", ownMacros},
	{"flow", "error if nullif"},
}

// aggregates turn many rows into one. Macros over aggregates are among them.
var aggregates = []group{
	{"counts and sums", "avg count count_if count_star countif entropy favg fsum kahan_sum mean product sum sumkahan"},
	{"one of them", `any_value approx_top_k arbitrary arg_max arg_max_null arg_max_nulls_last arg_min arg_min_null arg_min_nulls_last argmax
		argmin first last max max_by min min_by mode`},
	{"statistics", `approx_count_distinct approx_quantile corr covar_pop covar_samp geomean geometric_mean histogram histogram_exact
		kurtosis kurtosis_pop mad median quantile quantile_cont quantile_disc regr_avgx regr_avgy regr_count regr_intercept regr_r2
		regr_slope regr_sxx regr_sxy regr_syy reservoir_quantile sem skewness stddev stddev_pop stddev_samp var_pop var_samp variance wavg
		weighted_avg`},
	{"bits", "bit_and bit_or bit_xor bool_and bool_or"},
	{"collections", "array_agg group_concat json_group_array json_group_object list listagg string_agg"},
	{"windows", `cume_dist dense_rank fill first_value lag last_value lead nth_value ntile percent_rank rank rank_dense row_number`},
}

// tableFunctions may stand in FROM.
var tableFunctions = []group{
	{"numbers and lists", "generate_series range unnest"},
	{"JSON, one level of it", "json_each"},
	{"names of time zones", "pg_timezone_names"},
}

// denied are the functions that must not run, in whatever place.
var denied = []group{
	{"reads or lists files", `glob parquet_bloom_probe parquet_file_metadata parquet_full_metadata parquet_kv_metadata parquet_metadata
		parquet_scan parquet_schema read_blob read_csv read_csv_auto read_duckdb read_json read_json_auto read_json_objects
		read_json_objects_auto read_ndjson read_ndjson_auto read_ndjson_objects read_parquet read_text sniff_csv
		parquet_page_index read_single_csv_file read_single_json_file read_single_parquet_file`},
	{"runs SQL or references tables from a string, which cannot be validated", `histogram_values json_deserialize_sql json_execute_serialized_sql
		json_serialize_plan json_serialize_sql query query_table seq_scan sql_auto_complete summary duckdb_format_sql sql_tokenize`},
	{"reads memory by address", "arrow_scan arrow_scan_dumb"},
	{"changes logging, profiling or parser settings, or writes files", `check_peg_parser disable_logging
		disable_profile disable_profiling enable_logging enable_profile enable_profiling parse_duckdb_log_message
		truncate_duckdb_logs write_log add_grammar_extension remove_grammar_extension`},
	{"changes the database or its settings", `add_parquet_key checkpoint copy_database disable_checkpoint_on_shutdown disable_object_cache
		disable_optimizer disable_print_progress_bar disable_progress_bar disable_verification disable_verify_parallelism
		enable_checkpoint_on_shutdown enable_object_cache enable_optimizer enable_print_progress_bar enable_progress_bar enable_verification
		force_checkpoint import_database verify_parallelism create_external_resource deregister_external_resource destroy_external_resource
		register_external_resource register_external_resource_type`},
	{"exposes process details, settings, secrets or other queries", `collations current_connection_id current_query current_query_id
		current_setting current_transaction_id database_list database_size duckdb_approx_database_count duckdb_columns
		duckdb_connection_count duckdb_constraints duckdb_coordinate_systems duckdb_databases duckdb_dependencies duckdb_extensions
		duckdb_external_file_cache duckdb_functions duckdb_indexes duckdb_keywords duckdb_log_contexts duckdb_logs duckdb_logs_parsed
		duckdb_memory duckdb_optimizers duckdb_prepared_statements duckdb_profiling_settings duckdb_schemas duckdb_secret_types
		duckdb_secrets duckdb_sequences duckdb_settings duckdb_table_sample duckdb_tables duckdb_temporary_files duckdb_types
		duckdb_variables duckdb_views extension_versions functions get_block_size getvariable in_search_path metadata_info platform
		pragma_collations pragma_database_size pragma_metadata_info pragma_platform pragma_show pragma_storage_info pragma_table_info
		pragma_user_agent pragma_version show show_databases show_tables show_tables_expanded storage_info table_info txid_current
		user_agent which_secret duckdb_available_metrics duckdb_dialects duckdb_eviction_queues duckdb_extension_repositories
		duckdb_external_resource_types duckdb_external_resources duckdb_grammar_extensions duckdb_live_query_metrics
		duckdb_secret_type_parameters duckdb_triggers`},
	{"has side effects", "currval nextval pg_sleep setseed setval sleep_ms"},
	{"can use excessive time or memory and cannot be interrupted", `binom bitstring bitstring_agg damerau_levenshtein editdist3 hamming
		jaccard jaro_similarity jaro_winkler_similarity levenshtein mismatches repeat_row`},
	{"can overflow the stack on deeply nested input", `from_json from_json_strict json_contains json_group_structure
		json_merge_patch json_pretty json_structure json_transform json_transform_strict json_tree variant_bytes_to_variant
		variant_extract variant_normalize variant_to_parquet_variant variant_typeof json_deep_merge json_insert json_merge_patch_diff
		json_normalize json_remove json_replace json_set json_strip_nulls variant_array_length variant_comparator variant_contains
		variant_exists variant_extract_string variant_group_array variant_group_object variant_keys variant_type`},
	{"is internal to DuckDB", `alias can_cast_implicitly cast_to_type combine
		constant_or_null create_sort_key enum_code enum_first enum_last enum_range enum_range_boundary finalize get_type make_type
		remap_struct replace_type stats switch test_all_types test_vector_types timetz_byte_comparable vector_type icu_sort_key
		icu_calendar_names __between __cast bitstring_byte_comparable combine_aggr hive_partition_component index_key
		json_copy_strftime_if_date json_copy_strftime_if_timestamp sum_no_overflow to_aggregate_state`},
	{"generates or returns benchmark data", "dbgen dsdgen tpcds tpcds_answers tpcds_queries tpch tpch_answers tpch_queries"},
	{"is a comparison; write it as an operator", "!= < <= = > >="},
	{"is not part of Herringbone's SQL dialect", "assert_true decimal_average decimal_division invoke lttb path_join"},
	{"operates on geometry types, which are not supported", `st_asbinary st_astext st_aswkb st_aswkt st_crs st_geomfromwkb st_intersects_extent
		st_setcrs st_asgeojson st_geomfromgeojson vertex_extract`},
	{"emulates the PostgreSQL system catalog, which is not supported", `col_description format_pg_type format_type has_any_column_privilege
		has_column_privilege has_database_privilege has_foreign_data_wrapper_privilege has_function_privilege has_language_privilege
		has_schema_privilege has_sequence_privilege has_server_privilege has_table_privilege has_tablespace_privilege inet_client_addr
		inet_client_port inet_server_addr inet_server_port map_to_pg_oid map_type_id_to_pg_oid obj_description pg_collation_is_visible pg_conf_load_time
		pg_conversion_is_visible pg_function_is_visible pg_get_constraintdef pg_get_expr pg_get_viewdef pg_has_role
		pg_is_other_temp_schema pg_my_temp_schema pg_opclass_is_visible pg_operator_is_visible pg_opfamily_is_visible
		pg_postmaster_start_time pg_table_is_visible pg_ts_config_is_visible pg_ts_dict_is_visible pg_ts_parser_is_visible
		pg_ts_template_is_visible pg_type_is_visible shobj_description`},
}

// deniedPrefix are families of names; the collations are used by COLLATE.
var deniedPrefix = []group{
	{"is internal to COLLATE; use x COLLATE de instead", "icu_collate_"},
	{"is internal to COLLATE; use x COLLATE de instead", "collate_"},
	{"is internal to DuckDB", "__internal_"},
	{"is a comparison; write it as an operator", "is distinct from"},
	{"is a comparison; write it as an operator", "is not distinct from"},
}

// moving are the functions whose answer differs from call to call, or from
// query to query.
const moving = `age ago current_date current_localtime current_localtimestamp gen_random_uuid get_current_time get_current_timestamp now
	random today transaction_timestamp uuid uuidv4 uuidv7 error current_database current_schema current_schemas current_catalog`

// movingWords are the ones that are written without parentheses. The tree shows
// them as columns, and where a table has such a column, they are one.
const movingWords = "current_date current_time current_timestamp localtime localtimestamp current_catalog current_schema"

// spreading functions turn one row into several.
const spreading = "unnest generate_subscripts regexp_split_to_table"

// clocks are the functions and words that move with the clock alone.
const clocks = `ago current_date current_localtimestamp current_timestamp get_current_timestamp localtimestamp now today
	transaction_timestamp`

// registry is the lists, to look names up in.
type registry struct {
	Scalar, Aggregate, Table map[string]bool
	Denied                   map[string]string // Name to reason.
	Moving, MovingWord       map[string]bool
	Clock                    map[string]bool // Move with the clock alone.
	Spreading                map[string]bool
}

// all are the functions of DuckDB.
var all = sync.OnceValue(func() *registry {
	r := &registry{
		Scalar: set(scalars), Aggregate: set(aggregates), Table: set(tableFunctions), Denied: map[string]string{},
		Moving: set([]group{{names: moving}}), MovingWord: set([]group{{names: movingWords}}),
		Clock: set([]group{{names: clocks}}), Spreading: set([]group{{names: spreading}}),
	}
	for _, g := range denied {
		for _, name := range strings.Fields(g.names) {
			r.Denied[name] = g.about
		}
	}
	return r
})

func set(groups []group) map[string]bool {
	names := map[string]bool{}
	for _, g := range groups {
		for _, name := range strings.Fields(g.names) {
			names[name] = true
		}
	}
	return names
}

// IsFunction reports whether a statement may call the function with this name, in lower case.
func IsFunction(name string) bool {
	r := all()
	return r.Scalar[name] || r.Aggregate[name] || r.Table[name]
}

// Reason says why a function is denied; "" if it is not.
func (r *registry) Reason(name string) string {
	if about := r.Denied[name]; about != "" {
		return about
	}
	for _, g := range deniedPrefix {
		if strings.HasPrefix(name, g.names) {
			return g.about
		}
	}
	return ""
}
