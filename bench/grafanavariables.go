package main

import (
	"cmp"
	"fmt"
	"maps"
	"regexp"
	"strings"
)

// grafanaVariable is a template variable of a dashboard.
type grafanaVariable struct {
	Name       string
	Query      any // A string, or an object with the string in "query".
	IncludeAll bool
	AllValue   string
	Current    struct{ Value any }
}

// labelVariable is a variable that is named after the label whose values it has.
func labelVariable(selector, label string) grafanaVariable {
	return grafanaVariable{Name: label, Query: fmt.Sprintf("label_values(%s, %s)", selector, label)}
}

var labelValuesQuery = regexp.MustCompile(`(?s)^\s*label_values\((?:(.*),)?\s*(\w+)\s*\)\s*$`)

// labelValues returns the arguments of the variable's query, if it calls label_values.
func (v grafanaVariable) labelValues() (selector, label string, ok bool) {
	query := v.Query
	if object, isObject := query.(map[string]any); isObject {
		query = object["query"]
	}
	text, _ := query.(string)
	match := labelValuesQuery.FindStringSubmatch(text)
	if match == nil {
		return "", "", false
	}
	return cmp.Or(match[1], "{"+match[2]+`!=""}`), match[2], true
}

// choose returns the value that the nth viewer selects. Viewers look at one namespace, and otherwise leave "All" selected.
func (v grafanaVariable) choose(options []string, n int) string {
	if v.IncludeAll && v.Name != "namespace" {
		quoted := make([]string, len(options))
		for i, option := range options {
			quoted[i] = strings.ReplaceAll(regexp.QuoteMeta(option), `\`, `\\`)
		}
		return cmp.Or(v.AllValue, "("+strings.Join(quoted, "|")+")")
	}
	if len(options) == 0 {
		return ""
	}
	// Adjacent values share pages and blocks, so visiting them in order would overstate the benefit of caches.
	const primeStride = 7919
	return options[n*primeStride%len(options)]
}

// chooseVariables returns the variables of the nth viewer. Those in fixed keep their value, those that list the values of a
// label get them from lookUp, and the others have the value that was saved with the dashboard.
func (d dashboard) chooseVariables(n int, fixed map[string]string, lookUp func(selector, label string) ([]string, error)) (map[string]string, error) {
	values := map[string]string{}
	maps.Copy(values, fixed)
	for _, v := range d.variables {
		if _, isFixed := fixed[v.Name]; isFixed {
			continue
		}
		selector, label, listsValues := v.labelValues()
		if !listsValues {
			if saved, ok := v.Current.Value.(string); ok {
				values[v.Name] = saved
			}
			continue
		}
		options, err := lookUp(expandVariables(selector, values), label)
		if err != nil {
			return nil, fmt.Errorf("variable %s: %w", v.Name, err)
		}
		values[v.Name] = v.choose(options, n)
	}
	return values, nil
}
