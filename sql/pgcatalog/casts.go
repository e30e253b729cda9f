package pgcatalog

import (
	"slices"
	"strconv"
)

// This file corrects casts in the PostgreSQL dialect. It wraps their operands in macros of package duck.

var (
	textTypes    = []string{"text", "varchar", "character", "char", "bpchar", "nchar"}
	integerTypes = []string{"int", "integer", "smallint", "bigint", "int2", "int4", "int8"}
)

// correctCasts adds the calls of the macros for the casts in l to suffixes.
func (r *rewriter) correctCasts(l items, parent string, suffixes map[int]items) {
	for i := 0; i < len(l) && r.err == nil; i++ {
		if !l.isType(i, parent) {
			continue
		}
		isText := slices.Contains(textTypes, l[i].name)
		mustNotFail := parent == "try_cast" && l[i-1].is("as") // The macros for numbers and times fail for invalid input.
		hasModifier, isArray := l.at(i+1).is("("), l.at(i+2).is("[")
		scalarWithModifier := hasModifier && !isArray
		canRound := r.strict() && !mustNotFail && scalarWithModifier
		if !isText && !canRound {
			continue
		}
		start, end := 0, i-1
		if l[end].is(":") {
			end--
			start = l.castOperandStart(end)
		}
		var macro, arguments string
		if isText {
			macro, arguments = r.textCast(l[start:end], l[i:])
		} else {
			macro, arguments = roundingCast(l[i], l[i+1].inner)
		}
		if macro != "" {
			// In a chain of casts, the operand of a later one contains the earlier ones.
			suffixes[start] = slices.Insert(suffixes[start], 0, raw(macro+"("))
			suffixes[end] = append(suffixes[end], raw(arguments+")"))
		}
	}
}

// textCast returns the macro that formats an operand as PostgreSQL does, and its further arguments. to starts with the type.
func (r *rewriter) textCast(operand, to items) (macro, arguments string) {
	next, length := 1, ""
	if to.at(next).is("varying") {
		next++
	} else if to[0].name != "text" && to[0].name != "varchar" {
		r.refuseText("blank-padded character types are not supported: use text or varchar(n)")
		return "", ""
	}
	if to.at(next).is("(") {
		length, next = ", "+to[next].inner.String(), next+1
	}
	_, same := r.textValue(operand)
	number := operand.param()
	if number > 0 && number <= len(r.session.Params) {
		_, float := r.session.Params[number-1].(float64)
		same = !float
	}
	needsNoFormatting := same || to.at(next).is("[")
	if length == "" && needsNoFormatting {
		return "", ""
	}
	r.checkRealText()
	operand = r.withFloatParams(operand)
	text, probe := operand.String(), typeProbe(operand).String()
	r.spend(len(text))
	mayBeNumeric := probe != text || operand.mentions("numeric") || operand.mentions("decimal")
	if mayBeNumeric {
		return "__pg_cast_text", ", typeof(" + probe + ") <> 'DOUBLE'" + length
	}
	return "__pg_cast_text", ", false" + length
}

// checkRealText sends a notice if a value that is converted to text can be a real. Only DuckDB knows its type, but no table of
// samples has such a column, so the statement has to name the type.
func (r *rewriter) checkRealText() {
	if r.namesReal {
		r.notify("the text of a real may differ from PostgreSQL's, for example 1000000 for 1e+06: cast it to float8")
	}
}

// namesReal reports whether l has the type real, float4 or float(1) to float(24) at any depth. parent is the word before its brackets.
func (l items) namesReal(parent string) bool {
	for i, it := range l {
		bits, _ := strconv.Atoi(l.at(i + 1).inner.at(0).text)
		isReal := it.name == "real" || it.name == "float4" || it.is("float") && bits > 0 && bits <= 24
		isType := l.isType(i, parent) || l.at(i+1).isString() || l.at(i+1).is("(")
		if isReal && isType || it.inner.namesReal(l.at(i-1).name) {
			return true
		}
	}
	return false
}

// withFloatParams removes the casts of Session.NumericParams. Such a parameter is converted to text like the float that holds
// its value, whereas the conversion of any other numeric without a scale is rejected.
func (r *rewriter) withFloatParams(l items) (out items) {
	for i := 0; i < len(l); i++ {
		it := l[i]
		it.inner = r.withFloatParams(it.inner)
		out = append(out, it)
		number := l[max(i-1, 0) : i+1].param()
		if slices.Contains(r.session.NumericParams, number) && l.at(i+3).isNumeric() {
			i += 3
		}
	}
	return out
}

// roundingCast returns the macro for a cast to numeric(precision, scale) or timestamp(precision), and its further arguments.
func roundingCast(to item, modifiers items) (macro, arguments string) {
	precision, _ := strconv.Atoi(modifiers.at(0).text)
	scale, _ := strconv.Atoi(modifiers.at(2).text)
	fitsExactDecimal := scale <= 16 && precision-scale <= 20
	switch {
	case to.isNumeric() && fitsExactDecimal:
		return "__pg_exact_decimal", ""
	case to.is("timestamp") && slices.Contains([]int{1, 2, 4, 5}, precision): // DuckDB has only 0, 3, 6 and 9 digits.
		return "__pg_round_time", ", " + strconv.Itoa(precision)
	}
	return "", ""
}
