package remote

import (
	"context"
	"encoding/json"
	"fmt"
	"net/http"
	"net/http/httptest"
	"net/url"
	"strings"
	"testing"
	"time"

	"github.com/prometheus/client_golang/prometheus/testutil"
	"golang.org/x/text/encoding/unicode"

	"herringbone/storage/series"
)

// TestInfluxClients covers what InfluxDB accepts from real clients.
func TestInfluxClients(t *testing.T) {
	utf16, err := unicode.UTF16(unicode.LittleEndian, unicode.UseBOM).NewEncoder().String("größe v=1\r\n")
	if err != nil {
		t.Fatal(err)
	}
	wide := strings.Repeat("温", 500) // Half as long again in UTF-8.
	bigEndian, err := unicode.UTF16(unicode.BigEndian, unicode.UseBOM).NewEncoder().String(wide + " v=1")
	if err != nil {
		t.Fatal(err)
	}
	at := func(ms int64) string { return fmt.Sprintf(`{__name__="m_v"} %d 1`, ms-now.UnixMilli()) }
	current := at(now.UnixMilli())
	for name, c := range map[string]struct {
		target, body string
		status       int
		want         []string
	}{
		"v3 guesses the unit": {influxV3Path, fmt.Sprintf("m v=1 %d\nm v=1 %d\nm v=1 %d", now.Unix(), now.UnixMilli()+1, now.UnixNano()+2e6), 204,
			[]string{current, at(now.UnixMilli() + 1), at(now.UnixMilli() + 2)}},
		"guess before 1970":         {influxV3Path, "m v=1 -315619200000000000", 204, []string{at(-315619200000)}},
		"1985":                      {"/write?precision=s", "m v=1 473385600", 204, []string{at(473385600000)}},
		"1985, nanoseconds":         {"/write", "m v=1 473385600000000000", 204, []string{at(473385600000)}},
		"January 1970":              {"/write?precision=s", "m v=1 2000000", 204, []string{at(2000000000)}},
		"rounds down":               {"/write?precision=us", "m v=1 -1500", 204, []string{at(-2)}},
		"wrong unit":                {"/write?precision=ms", fmt.Sprintf("m v=1 %d", now.Unix()), 400, nil},
		"all or nothing":            {influxV3Path + "?accept_partial=false", "m v=1\nbroken", 400, nil},
		"all":                       {influxV3Path + "?accept_partial=false", `m v=1,s="x"`, 204, []string{current}},
		"partial":                   {influxV3Path + "?accept_partial=true", "broken\nm v=1", 400, []string{current}},
		"bad accept_partial":        {influxV3Path + "?accept_partial=maybe", "m v=1", 400, nil},
		"byte order mark":           {"/write", "\ufeffm v=1\r\n", 204, []string{current}},
		"UTF-16":                    {"/write", utf16, 204, []string{`{__name__="größe_v"} 0 1`}},
		"UTF-16 that grows":         {"/write", bigEndian, 204, []string{`{__name__="` + wide + `_v"} 0 1`}},
		"tabs":                      {"/write", "\tm,a=x\ty v=1,s=\"\t\"", 204, []string{`{__name__="m_v", a="x\ty"} 0 1`}},
		"from Prometheus":           {"/write", "up,__name__=up,job=a value=1,other=2", 204, []string{`{__name__="up", job="a"} 0 1`, `{__name__="up_other", job="a"} 0 2`}},
		"extra_label":               {"/write?db=d&extra_label=a=new&extra_label=b=2", "m,a=old v=1", 204, []string{`{__name__="m_v", a="new", b="2", db="d"} 0 1`}},
		"tag named db":              {"/write?db=d", "m,db=tag v=1", 204, []string{`{__name__="m_v", db="tag", influx_db="d"} 0 1`}},
		"tag equal to the database": {"/write?db=d", "m,db=d v=1", 204, []string{`{__name__="m_v", db="d"} 0 1`}},
		"repeated value":            {"/write", "m v=1\nm v=1", 204, []string{current, current}},
		"conflict, all or nothing":  {"/write?accept_partial=false", "m v=2 1\nm v=1 2\nother v=1", 400, nil},
		"only strings":              {"/write", "m s=\"x\"\nn s=\"y\"", 400, nil},
		"a line of strings":         {"/write", "m s=\"x\"\nm v=1", 204, []string{current}},
		"retention policy":          {"/write?db=d&rp=raw", "m v=1", 204, []string{`{__name__="m_v", db="d", rp="raw"} 0 1`}},
		"default policy":            {"/write?rp=autogen", "m v=1", 204, []string{current}},
		"policy removed":            {"/write?rp=raw&extra_label=rp=", "m v=1", 204, []string{current}},
		"tag named rp":              {"/write?rp=raw", "m,rp=tag v=1", 204, []string{`{__name__="m_v", exported_rp="tag", rp="raw"} 0 1`}},
		"open quote":                {"/write", "bad s=\"oops\nm v=1\nm v=1", 400, []string{current, current}},
		"open quote, then a string": {"/write", "bad v=1,s=\"oops\nm v=1\nm v=1,s=\"x\"", 400, []string{current, current}},
		"newline in a string":       {"/write", "# a s=\"\nm s=\"a\\\"\nb v=1\n\\\\\",v=1\n", 204, []string{current}},
		"quote in a tag":            {"/write", "m,a=\"x v=1\nm v=1", 204, []string{`{__name__="m_v", a="\"x"} 0 1`, current}},
		"too many fields":           {"/write", "wide " + strings.Repeat("f=1,", maxLineFields) + "f=1\nm v=1", 400, []string{current}},
	} {
		t.Run(name, func(t *testing.T) {
			store := &sampleLog{}
			w := sendTo(testHandler(t, testOptions(store)), c.target, "", "", []byte(c.body))
			if w.Code != c.status || w.Header().Get("X-Influxdb-Version") == "" {
				t.Errorf("status %d, headers %v: %s", w.Code, w.Header(), w.Body)
			}
			wantLines(t, store.lines, c.want...)
		})
	}
}

func TestInfluxReportsPointsWithinAMillisecond(t *testing.T) {
	var body strings.Builder
	for i := range 10 {
		tags := []string{"a=1,b=2", "b=2,a=1"}[i%2]
		fmt.Fprintf(&body, "request,%s duration=%d %d\n", tags, i+1, now.UnixMilli()*1e6+int64(i)*50_000)
	}
	store := &sampleLog{}
	w := sendTo(testHandler(t, testOptions(store)), "/write", "", "", []byte(body.String()+"m v=1"))
	if got := w.Body.String(); w.Code != 400 || !strings.Contains(got, "partial write: 2 samples") || !strings.Contains(got, "9 untranslated (for example two values") || strings.Contains(got, "--label") {
		t.Errorf("status %d: %s", w.Code, got)
	}
	wantLines(t, store.lines, `{__name__="request_duration", a="1", b="2"} 0 10`, `{__name__="m_v"} 0 1`)
}

func TestInfluxOverwritesExactDuplicates(t *testing.T) {
	line := func(value int, nanoseconds int64) string {
		return fmt.Sprintf("m v=%d %d\n", value, now.UnixMilli()*1e6+nanoseconds)
	}
	future := fmt.Sprintf("m v=9 %d\n", now.AddDate(1, 0, 0).UnixNano()+3)
	for name, c := range map[string]struct {
		body   string
		status int
		values []int // Those that reach the store, where the last one wins.
	}{
		"no timestamps":                 {"m v=1\nm v=2", 204, []int{1, 2}},
		"a whole millisecond":           {line(1, 0) + line(2, 0), 204, []int{1, 2}},
		"a truncated timestamp":         {line(1, 7) + line(2, 7), 204, []int{1, 2}},
		"overwritten, then repeated":    {line(1, 7) + line(2, 7) + line(2, 8), 204, []int{1, 2, 2}},
		"a collision between the two":   {line(1, 7) + line(5, 8) + line(2, 7), 400, []int{1, 2}},
		"no timestamp after a fraction": {line(1, 7) + "m v=2", 400, []int{2}},
		"after a rejected sample":       {future + line(1, 7) + line(2, 7) + line(2, 8), 400, []int{1, 2, 2}},
	} {
		t.Run(name, func(t *testing.T) {
			store := &sampleLog{}
			if w := sendTo(testHandler(t, testOptions(store)), "/write", "", "", []byte(c.body)); w.Code != c.status {
				t.Errorf("status %d: %s", w.Code, w.Body)
			}
			var want []string
			for _, v := range c.values {
				want = append(want, fmt.Sprint(`{__name__="m_v"} 0 `, v))
			}
			wantLines(t, store.lines, want...)
		})
	}
}

func TestInfluxErrorsAreFinalUnlessARetryCanSucceed(t *testing.T) {
	o := testOptions(&sampleLog{})
	o.MaxBodyBytes = 100
	h := testHandler(t, o)
	middleware := func(status int) http.Handler {
		return http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) { http.Error(w, "the cause", status) })
	}
	for name, c := range map[string]struct {
		handler             http.Handler
		query, coding, body string
		status              int
		isFinal             bool
	}{
		"a partial write":     {h, "", "", "m v=1\nbroken", 400, true},
		"only strings":        {h, "", "", `m s="x"`, 400, true},
		"a bad parameter":     {h, "?precision=weeks", "", "m v=1", 400, true},
		"a bad extra label":   {h, "?extra_label=a", "", "m v=1", 400, true},
		"bad gzip":            {h, "", "gzip", "m v=1", 400, true},
		"an unknown encoding": {h, "", "br", "m v=1", 415, true},
		"too large":           {h, "", "", strings.Repeat("m v=1\n", 100), 413, true},
		"middleware":          {middleware(400), "", "", "", 400, true},
		"no token":            {middleware(401), "", "", "", 401, false},
		"no permission":       {middleware(403), "", "", "", 403, false},
		"a rate limit":        {middleware(429), "", "", "", 429, false},
		"not ready":           {middleware(503), "", "", "", 503, false},
	} {
		for _, path := range influxPaths {
			w := sendTo(WithInfluxErrors(c.handler), path+c.query, "", c.coding, []byte(c.body))
			var got struct{ Error string }
			err := json.Unmarshal(w.Body.Bytes(), &got)
			if n := strings.Count(got.Error, "unable to parse"); err != nil || w.Code != c.status || got.Error == "" || n > 1 || (n == 1) != c.isFinal {
				t.Errorf("%s, %s: status %d, %v: %s", name, path, w.Code, err, w.Body)
			}
		}
	}
}

func TestInfluxErrorInMessagePack(t *testing.T) {
	r, w := httptest.NewRequest(http.MethodPost, "/write", nil), httptest.NewRecorder()
	r.Header.Set("Accept", "application/x-msgpack")
	sendInfluxError(w, r, refuse(http.StatusTooManyRequests, "slow"))
	if got := w.Body.String(); got != "\x81\xa5error\xdb\x00\x00\x00\x04slow" || w.Header().Get("Content-Type") != "application/x-msgpack" {
		t.Errorf("%q, %v", got, w.Header())
	}
}

func TestInfluxShortFields(t *testing.T) {
	var body strings.Builder
	for i := range 2000 {
		fmt.Fprintf(&body, "m a=1,b=1,c=1,d=1,e=1,f=1 %d\n", now.Add(-time.Duration(i)*time.Second).Unix())
	}
	store := &sampleLog{}
	if w := sendTo(testHandler(t, testOptions(store)), "/write?precision=s", "", "", []byte(body.String())); w.Code != 204 || len(store.lines) != 12_000 {
		t.Errorf("status %d, %d samples: %s", w.Code, len(store.lines), w.Body)
	}
}

func TestInfluxStopsWhenClientLeaves(t *testing.T) {
	ctx, cancel := context.WithCancel(t.Context())
	defer cancel()
	o, w := testOptions(&sampleLog{}), httptest.NewRecorder()
	var h *handler
	o.Now = func() time.Time {
		if testutil.ToFloat64(h.metrics.decodedBytes) > 0 { // Parsing is about to start.
			cancel()
		}
		return now
	}
	h = testHandler(t, o)
	h.ServeHTTP(w, httptest.NewRequestWithContext(ctx, http.MethodPost, "/write", strings.NewReader(strings.Repeat("broken\n", 5000))))
	if w.Code != 503 {
		t.Errorf("status %d: %s", w.Code, w.Body)
	}
}

func TestShowDatabases(t *testing.T) {
	o, tenant := testOptions(&sampleLog{}), series.Tenant("a")
	o.Tenant = func(*http.Request) (series.Tenant, error) { return tenant, nil }
	o.Influx.Databases = []string{"configured"}
	unconfirmed := false
	o.Unconfirmed = func(context.Context) bool { return unconfirmed }
	h := testHandler(t, o)
	query := func(q string) string {
		return sendTo(h, InfluxQueryPath, "application/x-www-form-urlencoded", "", []byte(url.Values{"q": {q}}.Encode())).Body.String()
	}
	query(`CREATE DATABASE plant;`)
	query(`create database "two words" WITH DURATION 1d`)
	sendTo(h, "/write?db=written", "", "", []byte("m v=1"))
	h = reconfigured(t, h, o.Settings)
	if got := query("show  databases"); !strings.Contains(got, `"values":[["configured"],["plant"],["two words"],["written"]]`) {
		t.Error(got)
	}
	tenant = "b"
	if got := query("SHOW DATABASES"); !strings.Contains(got, `"values":[["configured"]]`) {
		t.Errorf("another tenant sees %s", got)
	}
	tenant, unconfirmed = "a", true
	if got := query("SHOW DATABASES"); !strings.Contains(got, `"values":[["configured"]]`) {
		t.Errorf("a tenant that may have been re-created sees %s", got)
	}
	unconfirmed = false
	h.forgetTenant(tenant)
	if got := query("SHOW DATABASES"); !strings.Contains(got, `"values":[["configured"]]`) {
		t.Errorf("a re-created tenant sees %s", got)
	}
	if got := query("SELECT * FROM m"); !strings.Contains(got, `"error":"InfluxQL is not supported`) {
		t.Error(got)
	}
}

func TestInfluxRequestThatCanNeverFit(t *testing.T) {
	for body, want := range map[string]int{"m a=1,b=1,c=1": 413, "m a=1,b=1 1675166400\nm a=1,b=1 1675166401": 204} {
		store := &recorder{}
		o := testOptions(store)
		o.Influx.MaxSeries = 2
		w := sendTo(testHandler(t, o), "/write?precision=s", "text/plain", "", []byte(body))
		if w.Code != want || (len(store.batches) > 0) != (want == 204) {
			t.Errorf("%q: status %d, %d batches stored: %s", body, w.Code, len(store.batches), w.Body)
		}
	}
}
