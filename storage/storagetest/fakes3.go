package storagetest

import (
	"encoding/base64"
	"encoding/xml"
	"fmt"
	"io"
	"maps"
	"net/http"
	"net/http/httptest"
	"net/url"
	"slices"
	"strconv"
	"strings"
	"sync"
	"testing"
	"time"

	"herringbone/storage/bucket/objectstore"
)

// FakeS3 is an S3 server in memory. Where S3 or HTTP allows several forms of a response, it uses each in turn, including
// temporary failures. It does not check signatures or checksums. Set its fields before the requests that they apply to.
type FakeS3 struct {
	URL string
	// NotImplemented is the status with which it rejects If-None-Match. If it is 0, conditional writes work.
	NotImplemented int
	// Denies selects requests that get AccessDenied. It may be nil.
	Denies func(*http.Request) bool

	mu      sync.Mutex // Held during each request.
	objects map[string]fakeObject
	uploads []*fakeUpload  // By ID, and nil once they have ended.
	turns   map[string]int // How often each kind of response was sent.
	unused  map[string]bool
}

type fakeObject struct {
	content  []byte
	writer   string
	modified time.Time
}

type fakeUpload struct {
	writer string
	parts  map[string][]byte // By ETag, without quotes.
}

const writerHeader = "X-Amz-Meta-Herringbone-Writer"

// StartFakeS3 starts a server that ends with the test.
func StartFakeS3(t testing.TB) *FakeS3 {
	s := &FakeS3{objects: map[string]fakeObject{}, turns: map[string]int{}, unused: map[string]bool{}}
	server := httptest.NewServer(http.HandlerFunc(s.serve))
	t.Cleanup(server.Close)
	s.URL = server.URL
	return s
}

// Options lead to its bucket.
func (s *FakeS3) Options() objectstore.S3Options { return (&S3{URL: s.URL}).Options() }

// Add stores an object without a request.
func (s *FakeS3) Add(key string, modified time.Time) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.objects[key] = fakeObject{content: []byte(key), modified: modified}
}

// Keys returns the keys of all objects, in order.
func (s *FakeS3) Keys() []string {
	s.mu.Lock()
	defer s.mu.Unlock()
	return slices.Sorted(maps.Keys(s.objects))
}

// UnusedForms returns the forms that it has not sent yet, of the kinds of responses that it has sent.
func (s *FakeS3) UnusedForms() []string {
	s.mu.Lock()
	defer s.mu.Unlock()
	return slices.Sorted(maps.Keys(s.unused))
}

// next returns the form whose turn it is.
func (s *FakeS3) next(kind string, forms ...string) string {
	turn := s.turns[kind]
	s.turns[kind]++
	if turn == 0 {
		for _, form := range forms {
			s.unused[kind+": "+form] = true
		}
	}
	form := forms[turn%len(forms)]
	delete(s.unused, kind+": "+form)
	return form
}

func (s *FakeS3) serve(w http.ResponseWriter, r *http.Request) {
	body, err := io.ReadAll(r.Body)
	if err != nil {
		return
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	key, query := strings.TrimPrefix(r.URL.Path, "/"+S3Bucket+"/"), r.URL.Query()
	switch {
	case s.Denies != nil && s.Denies(r):
		failS3(w, http.StatusForbidden, "AccessDenied")
	case r.Header.Get("If-None-Match") != "" && s.NotImplemented != 0:
		failS3(w, s.NotImplemented, "NotImplemented")
	case query.Has("list-type"):
		s.list(w, query)
	case query.Has("uploads"):
		fmt.Fprintf(w, "<InitiateMultipartUploadResult><UploadId>%d</UploadId></InitiateMultipartUploadResult>", len(s.uploads))
		s.uploads = append(s.uploads, &fakeUpload{writer: r.Header.Get(writerHeader), parts: map[string][]byte{}})
	case query.Has("uploadId"):
		s.continueUpload(w, r, key, body)
	case r.Method == http.MethodPut:
		s.put(w, r, key, body)
	case r.Method == http.MethodDelete:
		s.delete(w, key)
	default:
		s.get(w, r, key)
	}
}

func failS3(w http.ResponseWriter, status int, code string) {
	w.WriteHeader(status)
	fmt.Fprintf(w, "%s<Error><Code>%s</Code><Message>%[2]s</Message></Error>", xml.Header, code)
}

func (s *FakeS3) missing(w http.ResponseWriter, method string) {
	if code := s.next("missing key for "+method, "NoSuchKey", "NotFound", "no body"); code != "no body" {
		failS3(w, http.StatusNotFound, code)
		return
	}
	w.WriteHeader(http.StatusNotFound)
}

// setETag sends an ETag that is not an MD5 sum, as with encryption. It returns it without quotes.
func (s *FakeS3) setETag(w http.ResponseWriter) string {
	tag := fmt.Sprintf("Opaque-%d", s.turns["ETag"])
	w.Header().Set("ETag", fmt.Sprintf(s.next("ETag", `"%s"`, `%s`), tag))
	return tag
}

func (s *FakeS3) isTaken(r *http.Request, key string) bool {
	_, exists := s.objects[key]
	return exists && r.Header.Get("If-None-Match") == "*"
}

func (s *FakeS3) put(w http.ResponseWriter, r *http.Request, key string, body []byte) {
	if !s.isTaken(r, key) {
		s.objects[key] = fakeObject{body, r.Header.Get(writerHeader), time.Now()}
		s.setETag(w)
		return
	}
	switch code := s.next("existing key", "ConditionalRequestConflict", "PreconditionFailed", "no body", "OperationAborted", "PreconditionFailed"); code {
	case "no body":
		w.WriteHeader(http.StatusPreconditionFailed)
	case "PreconditionFailed":
		failS3(w, http.StatusPreconditionFailed, code)
	default:
		failS3(w, http.StatusConflict, code)
	}
}

func (s *FakeS3) continueUpload(w http.ResponseWriter, r *http.Request, key string, body []byte) {
	id, err := strconv.Atoi(r.URL.Query().Get("uploadId"))
	if err != nil || id >= len(s.uploads) || s.uploads[id] == nil {
		failS3(w, http.StatusNotFound, "NoSuchUpload")
		return
	}
	switch r.Method {
	case http.MethodPut:
		s.uploads[id].parts[s.setETag(w)] = body
	case http.MethodDelete:
		s.uploads[id] = nil
		w.WriteHeader(http.StatusNoContent)
	default:
		s.complete(w, r, key, id, body)
	}
}

// complete sends its status first, and then white space until it has a result, as Amazon does.
func (s *FakeS3) complete(w http.ResponseWriter, r *http.Request, key string, id int, body []byte) {
	var request struct{ Part []struct{ ETag string } }
	if xml.Unmarshal(body, &request) != nil {
		failS3(w, http.StatusBadRequest, "MalformedXML")
		return
	}
	fmt.Fprint(w, xml.Header, "  \n  ")
	form := s.next("completion", "InternalError", "SlowDown", "success", "InternalError after success")
	code := form
	if s.isTaken(r, key) {
		code = "PreconditionFailed"
	} else if strings.HasSuffix(form, "success") {
		o := fakeObject{writer: s.uploads[id].writer, modified: time.Now()}
		for _, part := range request.Part {
			o.content = append(o.content, s.uploads[id].parts[strings.Trim(part.ETag, `"`)]...)
		}
		s.objects[key], s.uploads[id] = o, nil
		code = strings.TrimSuffix(form, " after success")
	}
	if code == "success" {
		fmt.Fprintf(w, "<CompleteMultipartUploadResult><Bucket>%s</Bucket></CompleteMultipartUploadResult>", S3Bucket)
		return
	}
	fmt.Fprintf(w, "<Error><Code>%s</Code></Error>", code)
}

func (s *FakeS3) delete(w http.ResponseWriter, key string) {
	if _, exists := s.objects[key]; !exists && s.next("deletion of a missing key", "404", "404", "404", "success") == "404" {
		s.missing(w, http.MethodDelete)
		return
	}
	delete(s.objects, key)
	if s.next("deletion", "200", "204") == "204" {
		w.WriteHeader(http.StatusNoContent)
	}
}

func (s *FakeS3) get(w http.ResponseWriter, r *http.Request, key string) {
	o, exists := s.objects[key]
	if !exists {
		s.missing(w, r.Method)
		return
	}
	s.setETag(w)
	w.Header().Set("Last-Modified", o.modified.UTC().Format(http.TimeFormat))
	w.Header().Set(writerHeader, o.writer)
	var first, last int
	if _, err := fmt.Sscanf(r.Header.Get("Range"), "bytes=%d-%d", &first, &last); err != nil {
		w.Header().Set("Content-Length", strconv.Itoa(len(o.content)))
		_, _ = w.Write(o.content) // HEAD discards it.
		return
	}
	content, contentRange := o.content, fmt.Sprintf("bytes %d-%d/%d", first, last, len(o.content))
	switch s.next("range", "whole object", "whole object in chunks", "206", "200 with Content-Range") {
	case "whole object":
		w.Header().Set("Content-Length", strconv.Itoa(len(content)))
	case "whole object in chunks":
		w.Header().Set("Transfer-Encoding", "chunked")
	case "206":
		w.Header().Set("Content-Range", contentRange)
		w.WriteHeader(http.StatusPartialContent)
		content = content[first : last+1]
	default:
		w.Header().Set("Content-Range", contentRange)
		content = content[first : last+1]
	}
	_, _ = w.Write(content) // The client may stop at the end of its range.
}

func (s *FakeS3) list(w http.ResponseWriter, query url.Values) {
	after := query.Get("start-after")
	if token, err := base64.StdEncoding.DecodeString(query.Get("continuation-token")); err == nil && len(token) > 0 {
		after = string(token[1:])
	} else if s.next("listing", "success", "InternalError with 200", "success", "success") != "success" {
		failS3(w, http.StatusOK, "InternalError")
		return
	}
	keys := slices.DeleteFunc(slices.Sorted(maps.Keys(s.objects)), func(key string) bool {
		return key <= after || !strings.HasPrefix(key, query.Get("prefix"))
	})
	limit, _ := strconv.Atoi(s.next("page size", "0", "1", "0", "0", "3", "700")) // They are all numbers.
	page := keys[:min(limit, len(keys))]
	encodes := s.next("keys in a listing", "URL-encoded", "plain") == "URL-encoded"
	fmt.Fprint(w, xml.Header, "<ListBucketResult>")
	if encodes {
		fmt.Fprint(w, "<EncodingType>url</EncodingType>")
	}
	for _, key := range page {
		o := s.objects[key]
		after = key
		if encodes {
			key = url.QueryEscape(key)
		}
		fmt.Fprint(w, "<Contents><Key>")
		_ = xml.EscapeText(w, []byte(key)) // The client reports a broken connection.
		modified := o.modified.UTC().Format(s.next("time in a listing", "2006-01-02T15:04:05.000Z", time.RFC3339))
		fmt.Fprintf(w, "</Key><Size>%d</Size><LastModified>%s</LastModified></Contents>", len(o.content), modified)
	}
	if len(page) < len(keys) || limit == 0 { // So the last page can be empty too.
		token := base64.StdEncoding.EncodeToString([]byte(">" + after))
		fmt.Fprintf(w, "<IsTruncated>true</IsTruncated><NextContinuationToken>%s</NextContinuationToken>", token)
	}
	fmt.Fprint(w, "</ListBucketResult>")
}
