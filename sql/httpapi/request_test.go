package httpapi

import (
	"errors"
	"net/http"
	"net/http/httptest"
	"strings"
	"testing"

	"herringbone/storage/series"
)

// TestSpreadsheetParameter: CSV for spreadsheets is asked for by a form or by JSON, and
// only as CSV.
func TestSpreadsheetParameter(t *testing.T) {
	const form, object = "application/x-www-form-urlencoded", "application/json"
	for _, c := range []struct {
		kind, body string
		want       bool
		err        string
	}{
		{form, "query=SELECT+1&format=csv", false, ""},
		{form, "query=SELECT+1&format=csv&spreadsheet=true", true, ""},
		{form, "query=SELECT+1&format=parquet&spreadsheet=false", false, ""},
		{form, "query=SELECT+1&format=parquet&spreadsheet=true", false, "the csv format"},
		{form, "query=SELECT+1&format=csv&spreadsheet=excel", false, `parameter "spreadsheet" must be true or false`},
		{object, `{"query": "SELECT 1", "format": "csv", "spreadsheet": true}`, true, ""},
		{object, `{"query": "SELECT 1", "spreadsheet": true}`, false, "not json"},
		{object, `{"query": "SELECT 1", "spreadsheet": "yes"}`, false, `field "spreadsheet" must be a bool, got string`},
		{object, `["SELECT 1"]`, false, "expected an object, got array"},
	} {
		r := httptest.NewRequest("POST", "/api/v1/sql", strings.NewReader(c.body))
		r.Header.Set("Content-Type", c.kind)
		_, o, err := readRequest(httptest.NewRecorder(), r)
		if o.Spreadsheet != c.want || (err != nil) != (c.err != "") {
			t.Errorf("%s: %+v, %v", c.body, o, err)
		}
		if err != nil && (!errors.Is(err, series.ErrInvalid) || !strings.Contains(err.Error(), c.err)) {
			t.Errorf("%s: %v", c.body, err)
		}
	}
}

func TestIgnoredSelection(t *testing.T) {
	for _, tt := range []struct{ parameters, kind, body, want string }{
		{"", "", "", ""},
		{"&extra_label=a=b", "application/x-www-form-urlencoded", "format=csv", ""},
		{"", "application/x-www-form-urlencoded", "end=5", `the parameter "end"`},
		{"&match[]=up", "application/json", `{"query":"x"}`, `the parameter "match[]"`},
		{"&match[]=a;b", "application/json", `{"query":"x"}`, "a URL whose parameters cannot be parsed"},
		{"", "application/json; utf-8", `{"query":"x"}`, ""},
		{"", "application/json", `{"query":"x"}},"extra_label":"a=b"}`, "a body that is not a form"},
		{"", "application/json", `{"query":"y"}`, "a second statement"},
		{"", "application/json", `{"query":"x"}` + "\n", ""},
		{"", "multipart/form-data; boundary=x", "--x\r\nContent-Disposition: form-data; name=\"end\"\r\n\r\n5\r\n--x--", `the parameter "end"`},
		{"", "application/x-www-form-urlencoded", `{"extra_label":"a=b"}`, "text that is not a form parameter"},
		{"&start=&end=", "", "", ""},
		{"", "text/plain", "extra_label=a=b", "a body that is not a form"},
	} {
		r := httptest.NewRequest(http.MethodPost, "/api/v1/sql?query=x"+tt.parameters, strings.NewReader(tt.body))
		r.Header.Set("Content-Type", tt.kind)
		got, _, err := readRequest(httptest.NewRecorder(), r)
		if err != nil || got.IgnoredSelection != tt.want {
			t.Errorf("%+v: got %+v, %v", tt, got, err)
		}
	}
}
