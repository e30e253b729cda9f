package pgcatalog

import (
	"cmp"
	"strconv"
	"strings"
)

// ParamUse is what the text of a statement says about the type of a parameter.
type ParamUse struct {
	Cast    string // The type of its first cast, such as timestamptz or int[], in lower case and without a precision.
	Operand bool   // It is an operand of an arithmetic operator.
	Factor  bool   // That operator is *, / or %.
}

// ParamUses returns the uses of a statement's parameters by number.
func ParamUses(text string) map[int]ParamUse {
	uses := map[int]ParamUse{}
	list, _ := parse(text) // The engine reports syntax errors.
	list.paramUses(uses, false)
	return uses
}

func (l items) paramUses(uses map[int]ParamUse, inCast bool) {
	for i, it := range l {
		it.inner.paramUses(uses, l.at(i-1).is("cast"))
		number, next := l[i:min(i+2, len(l))].param(), i+2
		if it.is("(") && !l.at(i-1).endsOperand() {
			number, next = it.inner.param(), i+1
		}
		if number == 0 {
			continue
		}
		u := uses[number]
		switch before, after := l.at(i-1), l.at(next); {
		case after.is(":") && l.at(next+1).is(":"):
			u.Cast = cmp.Or(u.Cast, l.typeAt(next+2))
		case inCast && i == 0 && after.is("as"):
			u.Cast = cmp.Or(u.Cast, l.typeAt(next+1))
		case before.is("*", "/", "%") && !l.at(i-2).is("~"), after.is("*", "/", "%"):
			u.Operand, u.Factor = true, true
		case before.is("+", "-"), after.is("+", "-") && !l.at(next+1).is(">"):
			u.Operand = true
		}
		uses[number] = u
	}
}

// param returns the number of the parameter that l consists of, or 0.
func (l items) param() int {
	if len(l) != 2 || !l[0].is("$") {
		return 0
	}
	number, _ := strconv.Atoi(l[1].text)
	return number
}

func (l items) typeAt(i int) string {
	name := l.at(i).name
	for i++; l.at(i).is("(", "precision", "varying", "with", "without", "time", "zone"); i++ {
		if l[i].is("with") {
			name += "tz"
		}
	}
	if l.at(i).is("[") {
		name += "[]"
	}
	return name
}

// setConfig runs the calls of set_config in a SELECT that has only a select list, and replaces them with their results.
func (r *rewriter) setConfig(l items) {
	if !l.at(0).is("select") || l.index("from", "where", "having", "limit") < len(l) {
		return
	}
	for i := 1; i+1 < len(l) && r.err == nil; i++ {
		args := l[i+1].inner.split(",")
		if !l[i].is("set_config") || !l[i-1].is("select", ",") || len(args) != 3 {
			continue
		}
		value := ""
		if r.session.Set != nil {
			name, text := r.constant(args[0]), r.constant(args[1])
			local, err := strconv.ParseBool(r.constant(args[2]))
			if err != nil {
				r.refuse("the third argument of set_config must be true or false")
			}
			if r.err == nil {
				value, r.err = r.session.Set(name, text, local)
			}
		}
		l[i+1].inner = items{raw("'" + strings.ReplaceAll(value, "'", "''") + "'")}
	}
}

func (r *rewriter) constant(l items) string {
	text, ok := l.literal()
	if n := l.param(); n > 0 && n <= len(r.session.Params) {
		text, ok = r.session.Params[n-1].(string)
	} else if len(l) == 1 && l[0].is("true", "false") {
		text, ok = l[0].name, true
	}
	if !ok {
		r.refuse("the arguments of set_config must be constants or text parameters")
	}
	return text
}
