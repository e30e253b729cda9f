package httpapi

import (
	"cmp"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"mime"
	"net/http"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/prometheus/common/model"

	"herringbone/internal/form"
	"herringbone/sql"
	"herringbone/sql/format"
	"herringbone/storage/series"
)

// maxBody bounds a request. Statements have a lower limit of their own, parameters have
// none.
const maxBody = 1 << 20

// request is one question as it came.
type request struct {
	sql.Request
	format format.Format
	// toReadPath is set for a request to ReadPath.
	toReadPath bool
}

// fields are a request's parts before they are understood.
type fields struct {
	Query         string          `json:"query"`
	Params        json.RawMessage `json:"params"`
	Format        string          `json:"format"`
	Timeout       string          `json:"timeout"`
	TimeZone      string          `json:"time_zone"`
	Progressive   *bool           `json:"progressive"`
	Indexed       *bool           `json:"indexed"`
	Int64AsString bool            `json:"int64_as_string"`
	Spreadsheet   bool            `json:"spreadsheet"`
}

// readRequest reads what w's client asks. Errors wrap series.ErrInvalid, or are a
// *http.MaxBytesError.
func readRequest(w http.ResponseWriter, r *http.Request) (*request, format.Options, error) {
	var o format.Options
	f, err := readFields(w, r)
	if err != nil {
		return nil, o, err
	}
	out := &request{toReadPath: r.URL.Path == ReadPath}
	if out.format, err = format.Negotiate(f.Format, r.Header.Get("Accept")); err != nil {
		return nil, o, err
	}
	if f.Query == "" {
		return nil, o, series.Errorf(series.ErrInvalid, `parameter "query" is required`)
	}
	out.SQL, out.Writes = f.Query, r.Method == http.MethodPost && !out.toReadPath
	out.IgnoredSelection = ignoredSelection(r, f.Query)
	if out.Params, err = sql.ParseParams(f.Params); err != nil {
		return nil, o, err
	}
	if f.Timeout != "" {
		if out.Timeout, err = parseTimeout(f.Timeout); err != nil {
			return nil, o, err
		}
	}
	zone, err := sql.ParseZone(cmp.Or(f.TimeZone, r.URL.Query().Get("time_zone"), "UTC"))
	if err != nil {
		return nil, o, invalid(`parameter "time_zone"`, err)
	}
	if zone != "UTC" {
		out.Settings.Zone = zone
	}
	out.Whole = f.Progressive != nil && !*f.Progressive
	out.Scan = f.Indexed != nil && !*f.Indexed
	if f.Spreadsheet && out.format != format.CSV {
		return nil, o, series.Errorf(series.ErrInvalid, `parameter "spreadsheet" requires the csv format, not %s`, out.format)
	}
	o.Int64AsString, o.Spreadsheet = f.Int64AsString, f.Spreadsheet
	return out, o, nil
}

// ignoredSelection returns Request.IgnoredSelection for a request whose statement has been read.
func ignoredSelection(r *http.Request, statement string) string {
	if ignored := form.Ignored(r, "params"); ignored != "" {
		return ignored
	}
	if slices.ContainsFunc(r.Form["query"], func(other string) bool { return other != statement }) {
		return "a second statement"
	}
	for _, name := range []string{"match[]", "match", "start", "end"} { // They select in other APIs.
		if strings.Join(r.Form[name], "") != "" {
			return fmt.Sprintf("the parameter %q", name)
		}
	}
	return ""
}

func readFields(w http.ResponseWriter, r *http.Request) (f fields, err error) {
	r.Body = http.MaxBytesReader(w, r.Body, maxBody)
	kind, _, _ := mime.ParseMediaType(r.Header.Get("Content-Type"))
	switch {
	case r.Method == http.MethodPost && kind == "application/json":
		d := json.NewDecoder(r.Body)
		d.DisallowUnknownFields()
		if err := d.Decode(&f); err != nil {
			return f, invalid("read JSON body", err)
		}
		if d.More() {
			return f, series.Errorf(series.ErrInvalid, "request body contains more than one JSON value")
		}
		r.Body = io.NopCloser(io.MultiReader(d.Buffered(), r.Body)) // For ignoredSelection.
		return f, nil
	default:
		if err := form.Parse(r); err != nil {
			return f, invalid("read form", err)
		}
	}
	f.Query, f.Format, f.Timeout = r.Form.Get("query"), r.Form.Get("format"), r.Form.Get("timeout")
	f.TimeZone = r.Form.Get("time_zone")
	if p := r.Form.Get("params"); p != "" {
		f.Params = json.RawMessage(p)
	}
	for name, to := range map[string]**bool{"progressive": &f.Progressive, "indexed": &f.Indexed} {
		p := r.Form.Get(name)
		if p == "" {
			continue
		}
		b, err := strconv.ParseBool(p)
		if err != nil {
			return f, notBoolean(name, p)
		}
		*to = &b
	}
	for name, to := range map[string]*bool{"int64_as_string": &f.Int64AsString, "spreadsheet": &f.Spreadsheet} {
		if p := r.Form.Get(name); p != "" {
			if *to, err = strconv.ParseBool(p); err != nil {
				return f, notBoolean(name, p)
			}
		}
	}
	return f, nil
}

// invalid makes err the client's fault, but keeps that a body was too large.
func invalid(doing string, err error) error {
	if _, ok := errors.AsType[*http.MaxBytesError](err); ok {
		return fmt.Errorf("%s: %w", doing, err)
	}
	if wrong, ok := errors.AsType[*json.UnmarshalTypeError](err); ok { // Its own message names Go types.
		if wrong.Field == "" {
			return series.Errorf(series.ErrInvalid, "%s: expected an object, got %s", doing, wrong.Value)
		}
		return series.Errorf(series.ErrInvalid, "%s: field %q must be a %s, got %s", doing, wrong.Field, wrong.Type.Kind(), wrong.Value)
	}
	return series.Errorf(series.ErrInvalid, "%s: %w", doing, err)
}

func notBoolean(name, value string) error {
	return series.Errorf(series.ErrInvalid, "parameter %q must be true or false, got %.40q", name, value)
}

// parseTimeout takes Go's and Prometheus' durations and plain seconds.
func parseTimeout(s string) (time.Duration, error) {
	d, err := time.ParseDuration(s)
	if err != nil {
		if p, promErr := model.ParseDuration(s); promErr == nil {
			d, err = time.Duration(p), nil
		} else if f, numErr := strconv.ParseFloat(s, 64); numErr == nil && f < 1e9 {
			d, err = time.Duration(f*float64(time.Second)), nil
		}
	}
	if err != nil || d <= 0 {
		return 0, series.Errorf(series.ErrInvalid, "timeout %.40q is not a positive duration", s)
	}
	return d, nil
}
