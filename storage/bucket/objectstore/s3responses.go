package objectstore

import (
	"bytes"
	"context"
	"encoding/xml"
	"errors"
	"fmt"
	"io"
	"net/http"
)

// s3Transport handles the forms of responses that minio-go misreads, or of which it hides the status.
type s3Transport struct{ next http.RoundTripper }

// RoundTrip implements http.RoundTripper.
func (t s3Transport) RoundTrip(req *http.Request) (*http.Response, error) {
	resp, err := t.next.RoundTrip(req)
	if err != nil {
		return nil, err
	}
	ok := resp.StatusCode == http.StatusOK
	switch {
	case ok && req.Method == http.MethodDelete: // The library accepts only 204.
		resp.StatusCode = statusOfBody(resp, http.StatusNoContent)
	case ok && req.URL.Query().Has("list-type"): // The library would read an error as an empty listing.
		resp.StatusCode = statusOfBody(resp, http.StatusOK)
		// One call of List can take any number of empty pages, for example those of a run of delete markers.
		if resp.StatusCode == http.StatusOK {
			reportProgress(req.Context())
		}
	case resp.StatusCode == http.StatusPartialContent && resp.Header.Get("Content-Range") == "":
		// Get would take the part for the whole object.
		return nil, errors.Join(errors.New("a partial response has no Content-Range header"), resp.Body.Close())
	}
	return resp, nil
}

// statusOfBody returns 500 if the body of a response is an S3 error, and otherwise success. The body can still be read afterwards.
func statusOfBody(resp *http.Response, success int) int {
	var read bytes.Buffer
	decoder := xml.NewDecoder(io.TeeReader(resp.Body, &read))
	resp.Body = struct {
		io.Reader
		io.Closer
	}{io.MultiReader(&read, resp.Body), resp.Body}
	for {
		token, err := decoder.Token()
		if err != nil {
			return success // A deletion needs no body, and the library reports a malformed listing.
		}
		if root, ok := token.(xml.StartElement); ok {
			if root.Name.Local == "Error" {
				return http.StatusInternalServerError
			}
			return success
		}
	}
}

// readWhole is readRange for a server that has ignored the range, as HTTP allows. size is negative if the response does not declare it.
func readWhole(ctx context.Context, size int64, body io.Reader, p []byte, off int64) (int64, error) {
	body = progressReader{ctx, body}
	_, err := io.CopyN(io.Discard, body, off)
	if err == nil {
		_, err = io.ReadFull(body, p)
	}
	if err == nil && size < 0 {
		var rest int64
		rest, err = io.Copy(io.Discard, body)
		size = off + int64(len(p)) + rest
	}
	if err != nil {
		return 0, fmt.Errorf("truncated response: %w", err)
	}
	return size, nil
}
