package envelope

import (
	"net/http"
	"net/http/httptest"
	"testing"
)

func TestWrite(t *testing.T) {
	warned := Success(1)
	warned.Warnings = []string{"truncated"}
	for _, c := range []struct {
		name string
		body any
		want string
	}{
		{"success", Success([]int{1}), `{"status":"success","data":[1]}`},
		{"empty list", Success([]int{}), `{"status":"success","data":[]}`},
		{"no data", Success(nil), `{"status":"success"}`},
		{"warnings", warned, `{"status":"success","data":1,"warnings":["truncated"]}`},
		{"failure", Failure("bad_data", "no query"), `{"status":"error","errorType":"bad_data","error":"no query"}`},
		{"sorted success", Success([]int{1}).Sorted(), `{"data":[1],"status":"success"}`},
		{"sorted without data", Success(nil).Sorted(), `{"data":null,"status":"success"}`},
		{"sorted warnings", warned.Sorted(), `{"data":1,"status":"success","warnings":["truncated"]}`},
		{"sorted failure", Failure("bad_data", "no query").Sorted(), `{"error":"no query","errorType":"bad_data","status":"error"}`},
	} {
		t.Run(c.name, func(t *testing.T) {
			w := httptest.NewRecorder()
			Write(w, http.StatusAccepted, c.body)
			if got := w.Body.String(); got != c.want+"\n" {
				t.Errorf("body is %q, want %q and a newline", got, c.want)
			}
			if contentType := w.Header().Get("Content-Type"); w.Code != http.StatusAccepted || contentType != "application/json" {
				t.Errorf("status is %d and content type is %q", w.Code, contentType)
			}
		})
	}
}
