package duck

import (
	"fmt"
	"regexp"
)

// mathMacros keep what these functions did in DuckDB 1.5. Version 2.0 returns -Inf or NaN for ln(0) and acos(2), so that
// avg(TRY(ln(value))) would no longer skip the zeros, and its round_even returns the type of its argument. The setting
// ieee_floating_point_ops would bring the errors back, but it also turns 1 / 0 from +Inf into NULL.
var mathMacros = []macro{
	{name: "ln", operator: true, definition: "(x) AS " + logarithm("ln")},
	{name: "log2", operator: true, definition: "(x) AS " + logarithm("log2")},
	{name: "log10", operator: true, definition: "(x) AS " + logarithm("log10")},
	{name: "log", operator: true, definition: "(x) AS " + logarithm("log") + ", (b, x) AS CASE" + checkLogarithm("b") + checkLogarithm("x") +
		outOfRange("b::DOUBLE = 1", "cannot take logarithm to base 1") + "ELSE system.main.log(b, x) END"},
	partial("sqrt", "x::DOUBLE < 0", "cannot take square root of a negative number"),
	partial("acos", beyondOne, "ACOS is undefined outside [-1,1]"),
	partial("asin", beyondOne, "ASIN is undefined outside [-1,1]"),
	partial("atanh", beyondOne, "ATANH is undefined outside [-1,1]"),
	partial("sin", infinite, "cannot take sine of infinity"),
	partial("cos", infinite, "cannot take cosine of infinity"),
	partial("tan", infinite, "cannot take tangent of infinity"),
	partial("cot", magnitude+" IN (0, 'inf'::DOUBLE)", "cannot take cotangent of zero or of infinity"),
	partial("gamma", "x::DOUBLE = 0", "cannot take gamma of zero"),
	partial("lgamma", "x::DOUBLE = 0", "cannot take log gamma of zero"),
	// The built-in ones call ln, which is hidden or not depending on what the instance has run before.
	{name: "geomean", operator: true, definition: geometricMean},
	{name: "geometric_mean", operator: true, definition: geometricMean},
	{name: "round_even", definition: roundEven},
	{name: "roundbankers", definition: roundEven},
}

// Conditions on the argument x. None holds for NaN, which DuckDB sorts above infinity.
const (
	magnitude = "system.main.abs(x::DOUBLE)"
	beyondOne = magnitude + " BETWEEN '1.0000000000000002'::DOUBLE AND 'inf'::DOUBLE" // From the first DOUBLE above 1.
	infinite  = "system.main.isinf(x::DOUBLE)"
)

// partial hides a built-in function of x with one that fails where the condition undefined holds.
func partial(name, undefined, message string) macro {
	definition := "(x) AS CASE" + outOfRange(undefined, message) + "ELSE system.main." + name + "(x) END"
	return macro{name: name, definition: definition, operator: true, wholeWord: true}
}

var geometricMean = "(x) AS exp(avg(" + logarithm("ln") + "))"

// roundEven halves a value that ends in 5, so that rounding and doubling it gives the even neighbour.
const roundEven = "(x, n) AS CASE WHEN (abs(x) * power(10, n + 1)) % 10 = 5 THEN round(x / 2, n) * 2 ELSE round(x, n) END"

func logarithm(function string) string {
	return "CASE" + checkLogarithm("x") + "ELSE system.main." + function + "(x) END"
}

func checkLogarithm(x string) string {
	return outOfRange(x+"::DOUBLE <= 0", "cannot take logarithm of zero or of a negative number")
}

// outOfRange returns a branch of CASE that fails with a message. It casts the message, because TRY does not accept error().
func outOfRange(condition, message string) string {
	return fmt.Sprintf(" WHEN %s THEN '__out_of_range %s'::DOUBLE ", condition, message)
}

// outOfRangeError matches the error of that cast.
var outOfRangeError = regexp.MustCompile(`^Could not convert string '__out_of_range ([^']*)'`)
