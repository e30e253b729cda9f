package transfer

import (
	"context"
	"errors"
	"io"
	"net/http"
	"net/url"
	"strings"
	"time"

	"herringbone/internal/work"
	"herringbone/remote"
)

// This file sends text files to the import endpoints, which parse them.

// pausedRetryInterval is how often UploadFile checks whether a node accepts imports again.
const pausedRetryInterval = 5 * time.Second

// Upload sends a text of any size, which is read once, to an import endpoint, and returns how many samples
// were written. With an error there can be some, too.
func (n *Node) Upload(ctx context.Context, path string, query url.Values, body io.Reader) (Counts, error) {
	return n.upload(ctx, path, query, http.Header{}, body)
}

// UploadFile is Upload for a text that can be read again. While the node has no space for imports, it waits without a time
// limit, and calls waiting with each new reason. Other errors are not retried.
//
// fromStart must return an independent reader each time, because the HTTP client may still be using the previous one.
func (n *Node) UploadFile(ctx context.Context, path string, query url.Values, fromStart func() io.Reader, waiting func(reason string)) (Counts, error) {
	for reason := ""; ; {
		// A node rejects a paused import without reading it, and closes the connection. If the body were already being
		// sent, the client could see that as a network error instead of the response.
		written, err := n.upload(ctx, path, query, http.Header{"Expect": {"100-continue"}}, fromStart())
		var refused *responseError
		if !errors.As(err, &refused) || !refused.importsPaused() {
			return written, err
		}
		if refused.text != reason {
			reason = refused.text
			waiting(reason)
		}
		if err := work.Sleep(ctx, pausedRetryInterval); err != nil {
			return written, err
		}
	}
}

func (n *Node) upload(ctx context.Context, path string, query url.Values, header http.Header, body io.Reader) (Counts, error) {
	req, err := http.NewRequestWithContext(ctx, http.MethodPost, n.address(path, query), io.NopCloser(body))
	if err != nil {
		return Counts{}, err
	}
	req.Header = header
	answer, err := n.do(req)
	if err != nil {
		return Counts{}, err
	}
	defer answer.Body.Close() // Only read.
	if answer.StatusCode == http.StatusAccepted {
		return Counts{}, n.errDeduplicated()
	}
	for _, text := range answer.Header.Values(remote.WarningHeader) {
		if n.Warn != nil {
			n.Warn(text)
		}
	}
	written := countsOf(answer.Header)
	if answer.StatusCode < http.StatusMultipleChoices {
		return written, nil
	}
	text, _ := io.ReadAll(io.LimitReader(answer.Body, 4096))
	return written, &responseError{node: n.String(), status: answer.StatusCode, header: answer.Header, text: strings.TrimSpace(string(text))}
}
