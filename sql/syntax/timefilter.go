package syntax

import (
	"encoding/json"
	"math"
	"slices"
	"strings"

	"herringbone/storage/series"
)

// This file turns conditions on the column time into time ranges. It computes in microseconds, like DuckDB.

// timeCondition reads a comparison, BETWEEN or IN whose other operands are known before the statement runs.
func (a *analysis) timeCondition(s *selection, n Node) needs {
	op, children := n.Str("type"), n.Nodes("children")
	switch {
	case op == "COMPARE_BETWEEN":
		return a.between(a.timeOperand(s, n.Node("input")), n.Node("lower"), n.Node("upper"), false)
	case op == "COMPARE_IN" && len(children) > 1 && len(children)-1 <= maxRanges:
		t := a.timeOperand(s, children[0])
		if t == nil {
			return nil
		}
		var alternatives []needs
		for _, e := range children[1:] {
			alternatives = append(alternatives, a.between(t, e, e, false))
		}
		return anyOf(alternatives)
	case isInSubquery(n):
		return a.inOneRow(a.timeOperand(s, n.Node("child")), n)
	case flipped[op] == "":
		return nil
	}
	t, e := a.timeOperand(s, n.Node("left")), n.Node("right")
	if t == nil {
		t, e, op = a.timeOperand(s, n.Node("right")), n.Node("left"), flipped[op]
	}
	switch op {
	case "COMPARE_GREATERTHAN", "COMPARE_GREATERTHANOREQUALTO":
		return a.between(t, e, nil, op == "COMPARE_GREATERTHAN")
	case "COMPARE_LESSTHAN", "COMPARE_LESSTHANOREQUALTO":
		return a.between(t, nil, e, op == "COMPARE_LESSTHAN")
	}
	return a.between(t, e, e, false)
}

// inOneRow returns the times at which t is IN a subquery that returns one constant. t can be nil.
func (a *analysis) inOneRow(t *timeOperand, subquery Node) needs {
	s, item := a.onlyValue(subquery)
	if t == nil || s == nil || isLiteral(item) {
		return nil
	}
	t.in = s
	return a.between(t, item, item, false)
}

// between returns the times at which t is between two expressions. Each of the three can be nil.
func (a *analysis) between(t *timeOperand, lower, upper Node, exclusive bool) needs {
	if t == nil {
		return nil
	}
	minT, maxT := int64(math.MinInt64), int64(math.MaxInt64)
	if from, ok := a.limit(t, lower, true); ok {
		if exclusive && from < math.MaxInt64 {
			from++
		}
		minT = -series.FloorDiv(-t.earliest(from), 1000)
	}
	if to, ok := a.limit(t, upper, false); ok {
		if exclusive {
			to--
		}
		maxT = series.FloorDiv(t.latest(to), 1000)
	}
	return needs{t.column: {ranges: Clip(unconstrained().ranges, minT, maxT), rejectsNull: true}}
}

// timeOperand is the column time or a bucket of it, inside any number of casts, date_trunc and AT TIME ZONE. A part of it can be
// computed by a subquery.
type timeOperand struct {
	in     *selection // Where its bounds are written.
	column *column    // Of the SELECT that it is written in.
	bucket *bucket    // Only of time itself, because a bucket of a date is rounded again, to a date.
	units  []string   // Of the truncations, the outermost first.
	types  []string   // The types that it may have, other than TIMESTAMPTZ.
	// slack is the most by which time zones can move its value. It is 0 if it is computed in UTC.
	slack int64
}

// zoneSlack is the largest difference between two offsets from UTC, which range from -12 to +14 hours.
const zoneSlack = 26 * 3600 * second

// longest is the greatest length, in UTC, of each unit that truncate supports.
var longest = map[string]int64{
	"second": second, "minute": 60 * second, "hour": 3600 * second, "day": day, "week": 7 * day, "month": 31 * day, "quarter": 92 * day, "year": 366 * day,
}

// timeOperand returns nil if n is something else.
func (a *analysis) timeOperand(s *selection, n Node) *timeOperand {
	t := &timeOperand{in: s}
	usesZone := false
	for n.Str("class") != "COLUMN_REF" {
		if n == nil || t.bucket != nil {
			return nil
		}
		if t.bucket = a.bucket(s, n); t.bucket != nil {
			usesZone, n = usesZone || t.bucket.origin != nil, n.Nodes("children")[1]
		} else {
			usesZone, n = true, a.unwrap(t, n)
		}
	}
	if usesZone && a.clock.Zone != "" {
		t.slack += zoneSlack
	}
	t.column = a.columnIn(s, n)
	if t.column.isTime() {
		return t
	}
	inner := t.column.rounded
	if aliased := a.aliasedTime(s, n); aliased != nil {
		inner, t.column = aliased, aliased.column
	}
	if inner == nil || t.bucket != nil || !a.spend(len(inner.units)) {
		return nil
	}
	t.bucket, t.units, t.slack = inner.bucket, append(t.units, inner.units...), t.slack+inner.slack
	if len(inner.types) > len(t.types) { // The longer list includes the other.
		t.types = inner.types
	}
	return t
}

// unwrap adds a cast, date_trunc or AT TIME ZONE to t, and returns its operand. It returns nil if n is something else.
func (a *analysis) unwrap(t *timeOperand, n Node) (operand Node) {
	unit, truncated := a.params.truncation(n)
	cast, args := n.Node("cast_type").Str("id"), n.Nodes("children")
	switch {
	case truncated != nil:
		t.units, operand = append(t.units, unit), truncated
	case cast == "TIMESTAMP" || cast == timestampTZ:
		operand = n.Node("child")
	case isCall(n, 2, "timezone") && isString(args[0], a.params):
		if a.clock.Zone != "" || Fold(stringOf(args[0], a.params)) != "utc" {
			t.slack += zoneSlack
		}
		cast, operand = "TIMESTAMP", args[1]
	}
	if cast == "DATE" {
		t.types = []string{"TIMESTAMP", "DATE"}
	} else if cast == "TIMESTAMP" && t.types == nil {
		t.types = []string{"TIMESTAMP"}
	}
	return operand
}

// isCall reports whether n calls one of the functions, with a number of positional arguments.
func isCall(n Node, arguments int, names ...string) bool {
	if n.Str("class") != "FUNCTION" || !slices.Contains(names, Fold(n.Str("function_name"))) {
		return false
	}
	return len(n.Nodes("children")) == arguments && !hasNamedArgument(n)
}

// hasNamedArgument reports whether a call has an argument like name := value. Its position then says nothing about its role.
func hasNamedArgument(call Node) bool {
	return slices.ContainsFunc(call.Nodes("children"), func(arg Node) bool { return arg.Str("alias") != "" })
}

// truncation reads x::DATE and date_trunc(unit, x) with a unit of longest. x is nil if n is something else.
func (p Params) truncation(n Node) (unit string, x Node) {
	if n.Node("cast_type").Str("id") == "DATE" {
		return "day", n.Node("child")
	}
	if !isCall(n, 2, "date_trunc", "datetrunc") {
		return "", nil
	}
	args := n.Nodes("children")
	if args[0].Node("cast_type").Str("id") == "VARCHAR" {
		args[0] = args[0].Node("child")
	}
	unit = strings.TrimSuffix(Fold(stringOf(args[0], p)), "s")
	if longest[unit] == 0 {
		return "", nil
	}
	return unit, args[1]
}

// earliest returns a time before which t is less than from.
func (t *timeOperand) earliest(from int64) int64 {
	if t.slack > 0 {
		return t.bucket.earliest(from - t.slack)
	}
	for _, unit := range t.units {
		from = nextUnit(unit, from-1)
	}
	return t.bucket.earliest(from)
}

// latest returns a time after which t is greater than to.
func (t *timeOperand) latest(to int64) int64 {
	for _, unit := range t.units {
		if t.slack > 0 {
			to += longest[unit]
		} else {
			to = nextUnit(unit, to) - 1
		}
	}
	return t.bucket.latest(to + t.slack)
}

// nextUnit returns the first start of a unit after a time, in UTC.
func nextUnit(unit string, after int64) int64 {
	start, _ := truncate(unit, after)
	next, _ := truncate(unit, start+longest[unit])
	return next
}

// timeLimit is the least or greatest value that an expression can have when the statement runs.
type timeLimit struct {
	value    *boundValue
	slack    int64         // To be added to value.
	aligned  []*boundValue // The limit holds only if these are multiples of a tick. See clock.go.
	keywords []string      // The limit holds only if these are not names of columns.
}

type limitKey struct {
	expressionKey
	lower bool
}

// maxAdjustable is about 70,000 years. Adjusting a time beyond it, such as infinity, could overflow.
const maxAdjustable = math.MaxInt64 / 4

// limit returns the least (lower) or greatest value of an expression that t is compared with, if that is known yet.
func (a *analysis) limit(t *timeOperand, e Node, lower bool) (microseconds int64, ok bool) {
	inlined := a.constant(t.in, e)
	if inlined == nil {
		return 0, false
	}
	key := limitKey{keyOf(e, inlined), lower}
	l, seen := a.limits[key]
	if !seen {
		l = a.newLimit(t, inlined, lower)
		a.limits[key] = l
	}
	if l == nil || !a.measure(t.bucket) || l.value.known == nil {
		return 0, false
	}
	misaligned := func(v *boundValue) bool { return v.known == nil || *v.known%a.clock.tick() != 0 }
	shadowed := func(word string) bool { return a.shadowed[word] }
	if slices.ContainsFunc(l.aligned, misaligned) || slices.ContainsFunc(l.keywords, shadowed) {
		return 0, false
	}
	value := *l.value.known
	adjusted := l.slack != 0 || t.slack != 0 || len(t.units) > 0 || t.bucket != nil
	return value + l.slack, !adjusted || -maxAdjustable < value && value < maxAdjustable
}

// newLimit computes a limit, or adds it to BoundsQuery. It returns nil if neither is possible.
//
// The statement may never evaluate e, for example in a branch of OR, so an error in it must not fail the other bounds.
func (p *pruner) newLimit(t *timeOperand, e Node, lower bool) *timeLimit {
	keywords, ok := closed(e)
	if !ok || !onlyClocks(e) {
		return nil
	}
	l := &timeLimit{keywords: keywords}
	now, extreme, outwards := p.clock.last(), "max", int64(1)
	if lower {
		now, extreme, outwards = p.clock.first(), "min", -1
	}
	dependsOnType := t.types != nil && isString(e, p.params)
	if value, ok := p.params.Evaluate(e, now); ok && p.clock.Zone == "" && !dependsOnType {
		l.value = &boundValue{known: &value}
		return l
	}
	if !moves(e) {
		l.value = p.compute(&boundValue{expr: tryNode(t.comparand(e, lower))})
		return l
	}
	m, ok := p.params.movement(e)
	if !ok {
		return nil
	}
	overTicks := func(n Node) *boundValue {
		return p.compute(&boundValue{expr: callNode(extreme, tryCastNode(tryNode(n), timestampTZ)), overTicks: true})
	}
	l.value = overTicks(t.comparand(m.atTick, lower))
	for _, n := range m.aligned {
		l.aligned = append(l.aligned, overTicks(n))
	}
	if m.continuous {
		l.slack = outwards * p.clock.tick()
	}
	return l
}

// compute adds a value to BoundsQuery. It stays unknown if that query would become larger than a statement may be.
func (p *pruner) compute(v *boundValue) *boundValue {
	if p.boundsBytes > maxTree {
		return v
	}
	tree, err := json.Marshal(v.expr)
	p.boundsBytes += len(tree)
	if err == nil && p.boundsBytes <= maxTree {
		p.st.values = append(p.st.values, v)
	}
	return v
}

// comparand returns an expression for the least (lower) or greatest time that e can stand for when it is compared with t.
//
// DuckDB converts text to the type of the other operands. A TIMESTAMP ignores its offset, and a DATE also its time of day.
// Types with other conversions, such as JSON and TIMESTAMP_NS, give no limit.
func (t *timeOperand) comparand(e Node, lower bool) Node {
	if t.types == nil {
		return unlessNanoseconds(e, constantNode("NULL", nil))
	}
	readings := []object{tryCastNode(e, timestampTZ)}
	for _, kind := range t.types {
		readings = append(readings, tryCastNode(tryCastNode(e, kind), timestampTZ))
	}
	extreme := "greatest"
	if lower {
		extreme = "least"
	}
	exact := ifTypeNode(e, []string{"DATE", "TIMESTAMP", "TIMESTAMP_S", "TIMESTAMP_MS", timestampTZ}, readings[0], constantNode("NULL", nil))
	return ifTypeNode(e, []string{"VARCHAR"}, callNode(extreme, readings...), exact)
}

// unlessNanoseconds returns e, or instead if e is a TIMESTAMPTZ_NS, which AT TIME ZONE makes of a TIMESTAMP_NS. DuckDB compares
// time with that type exactly, whereas BoundsQuery would round it to a microsecond, which can be the time of a sample.
func unlessNanoseconds(e, instead Node) Node {
	return ifTypeNode(e, []string{"TIMESTAMPTZ_NS"}, instead, e)
}
