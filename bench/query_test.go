package main

import (
	"strings"
	"testing"
)

func TestDifference(t *testing.T) {
	vector := func(results string) string {
		return `{"status":"success","data":{"resultType":"vector","result":[` + results + `]}}`
	}
	list := func(items string) string { return `{"status":"success","data":[` + items + `]}` }
	a := `{"metric":{"x":"1","y":"2"},"value":[10,"1"]}`
	b := `{"metric":{"x":"2"},"value":[10,"NaN"]}`
	tests := map[string]struct {
		left, right string
		same        bool
	}{
		"equal":                         {vector(a), vector(a), true},
		"order of series and labels":    {vector(a + "," + b), vector(b + "," + `{"value":[10,"1"],"metric":{"y":"2","x":"1"}}`), true},
		"last digits of a sum":          {vector(a), vector(strings.Replace(a, `"1"]`, `"1.0000000001"]`, 1)), true},
		"more than last digits":         {vector(a), vector(strings.Replace(a, `"1"]`, `"1.00000001"]`, 1)), false},
		"number against NaN":            {vector(a), vector(strings.Replace(a, `"1"]`, `"NaN"]`, 1)), false},
		"number against infinity":       {vector(a), vector(strings.Replace(a, `"1"]`, `"+Inf"]`, 1)), false},
		"time":                          {vector(a), vector(strings.Replace(a, `[10,`, `[11,`, 1)), false},
		"label":                         {vector(a), vector(strings.Replace(a, `"y"`, `"z"`, 1)), false},
		"series missing":                {vector(a + "," + b), vector(a), false},
		"series too many":               {vector(a), vector(a + "," + b), false},
		"nothing and nothing":           {vector(""), vector(""), true},
		"lists in any order":            {list(`"a","b"`), list(`"b","a"`), true},
		"lists that differ":             {list(`"a","b"`), list(`"a"`), false},
		"label sets in any order":       {list(`{"a":"1"},{"b":"2"}`), list(`{"b":"2"},{"a":"1"}`), true},
		"one label set of two":          {list(`{"a":"1"},{"b":"2"}`), list(`{"b":"2"}`), false},
		"matrix with a point missing":   {matrix(`[1,"1"],[2,"2"]`), matrix(`[1,"1"]`), false},
		"matrix with a point changed":   {matrix(`[1,"1"],[2,"2"]`), matrix(`[1,"1"],[2,"3"]`), false},
		"matrix of the same points":     {matrix(`[1,"1"],[2.5,"2"]`), matrix(`[1,"1"],[2.50,"2.0"]`), true},
		"label value that needs quotes": {list(`{"a":"1\",b=\"2"}`), list(`{"a":"1","b":"2"}`), false},
	}
	for name, tt := range tests {
		t.Run(name, func(t *testing.T) {
			left, err := parseAnswer([]byte(tt.left))
			if err != nil {
				t.Fatal(err)
			}
			right, err := parseAnswer([]byte(tt.right))
			if err != nil {
				t.Fatal(err)
			}
			if d := difference(left, right); (d == "") != tt.same {
				t.Errorf("difference is %q", d)
			}
			if d := difference(right, left); (d == "") != tt.same {
				t.Errorf("the other way round it is %q", d)
			}
		})
	}
}

func matrix(points string) string {
	return `{"status":"success","data":{"resultType":"matrix","result":[{"metric":{"x":"1"},"values":[` + points + `]}]}}`
}

func TestAnswersThatAreNone(t *testing.T) {
	for _, text := range []string{
		``, `{}`, `<html>`, `{"status":"error","error":"too many samples"}`, `{"status":"success","data":[1]}`,
		`{"status":"success","data":{"resultType":"string","result":[]}}`,
		`{"status":"success","data":{"resultType":"vector","result":[{"metric":{},"value":[1,"x"]}]}}`,
		`{"status":"success","data":{"resultType":"vector","result":[{"metric":{},"value":[1,"1"]},{"metric":{},"value":[1,"1"]}]}}`,
	} {
		if a, err := parseAnswer([]byte(text)); err == nil {
			t.Errorf("%s was read as %v", text, a)
		}
	}
}
