package syntax

// This file builds parse trees for BoundsQuery. Their children have the types that decoding JSON gives, so that the methods of
// Node can read them.

const timestampTZ = "TIMESTAMP WITH TIME ZONE"

type object = map[string]any

func textNode(s string) object { return constantNode("VARCHAR", s) }

func constantNode(kind string, value any) object {
	return object{"class": "CONSTANT", "type": "VALUE_CONSTANT", "value": object{"type": object{"id": kind}, "is_null": value == nil, "value": value}}
}

func tryCastNode(n object, to string) object {
	return object{"class": "CAST", "type": "OPERATOR_CAST", "child": n, "cast_type": object{"id": to}, "try_cast": true}
}

func callNode(name string, args ...object) object {
	children := make([]any, len(args))
	for i, arg := range args {
		children[i] = arg
	}
	return object{"class": "FUNCTION", "type": "FUNCTION", "function_name": name, "order_bys": object{"type": "ORDER_MODIFIER"}, "children": children}
}

// tryNode is NULL where the evaluation of n fails.
func tryNode(n object) object {
	return object{"class": "OPERATOR", "type": "OPERATOR_TRY", "children": []any{n}}
}

// ifTypeNode is CASE WHEN typeof(n) IN (kinds) THEN then ELSE otherwise END.
func ifTypeNode(n object, kinds []string, then, otherwise object) object {
	var names []object
	for _, kind := range kinds {
		names = append(names, textNode(kind))
	}
	return ifInNode(callNode("typeof", n), names, then, otherwise)
}

// ifInNode is CASE WHEN n IN (values) THEN then ELSE otherwise END.
func ifInNode(n object, values []object, then, otherwise object) object {
	children := []any{n}
	for _, value := range values {
		children = append(children, value)
	}
	when := object{"class": "OPERATOR", "type": "COMPARE_IN", "children": children}
	return object{"class": "CASE", "type": "CASE_EXPR", "case_checks": []any{object{"when_expr": when, "then_expr": then}}, "else_expr": otherwise}
}
