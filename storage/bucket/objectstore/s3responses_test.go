package objectstore

import (
	"fmt"
	"io"
	"net/http"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/minio/minio-go/v7"
)

type responder func() (status int, body string)

func (f responder) RoundTrip(r *http.Request) (*http.Response, error) {
	status, body := f()
	header := http.Header{"Last-Modified": {time.Now().UTC().Format(http.TimeFormat)}}
	return &http.Response{StatusCode: status, Header: header, Body: io.NopCloser(strings.NewReader(body))}, r.Context().Err()
}

func s3Over(t *testing.T, f responder) *S3 {
	core, err := minio.NewCore("127.0.0.1", &minio.Options{Transport: s3Transport{f}, Region: "us-east-1", MaxRetries: 1})
	if err != nil {
		t.Fatal(err)
	}
	return &S3{core: core, bucket: "metrics"}
}

func TestEmptyPagesAreProgress(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		pages := 0
		s := newStore(t, s3Over(t, func() (int, string) {
			time.Sleep(time.Second)
			pages++
			return http.StatusOK, fmt.Sprintf("<ListBucketResult><IsTruncated>%t</IsTruncated><NextContinuationToken>%d</NextContinuationToken></ListBucketResult>", pages < 100, pages)
		}))
		if err := s.List(t.Context(), "", nil); err != nil || pages != 100 {
			t.Errorf("%d pages, %v", pages, err)
		}
	})
}

func TestPartWithoutContentRange(t *testing.T) {
	c := s3Over(t, func() (int, string) { return http.StatusPartialContent, "ab" })
	if size, err := c.Get(t.Context(), "x", make([]byte, 2), 0); err == nil {
		t.Errorf("the object is taken to have %d bytes", size)
	}
}
