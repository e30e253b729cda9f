package transfer

import (
	"context"
	"errors"
	"io"
	"net/http"
	"net/url"
	"strings"
	"sync"
	"sync/atomic"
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
		refused, ok := errors.AsType[*responseError](err)
		if !ok || !refused.importsPaused() {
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
	if n.OnPause != nil {
		watched := &watchedBody{Reader: body}
		body = watched
		defer n.reportPauses(ctx, n.address(path, query), watched)()
	}
	req, err := http.NewRequestWithContext(ctx, http.MethodPost, n.address(path, query), io.NopCloser(body))
	if err != nil {
		return Counts{}, err
	}
	req.Header = header
	if n.KeepOverlap {
		header.Set(remote.OverlapHeader, "keep")
	}
	answer, err := n.do(req)
	if err != nil {
		return Counts{}, err
	}
	defer answer.Body.Close() // Only read.
	if answer.StatusCode == http.StatusAccepted {
		return Counts{}, n.errDeduplicated()
	}
	n.passWarnings(answer.Header)
	written := countsOf(answer.Header)
	if answer.StatusCode < http.StatusMultipleChoices {
		return written, nil
	}
	return written, n.uploadError(answer)
}

func (n *Node) uploadError(response *http.Response) *responseError {
	text, _ := io.ReadAll(io.LimitReader(response.Body, 4096))
	return &responseError{node: n.String(), status: response.StatusCode, header: response.Header, text: strings.TrimSpace(string(text))}
}

// watchedBody notes when it is read.
type watchedBody struct {
	io.Reader
	wasRead atomic.Bool
}

func (b *watchedBody) Read(p []byte) (int, error) {
	b.wasRead.Store(true)
	return b.Reader.Read(p)
}

// reportPauses calls n.OnPause with each new reason for which a running upload waits, until stop is called.
//
// The node waits inside the request, so it cannot respond with the reason, and some proxies mistake an informational response for
// the final one. But it rejects a new import with that reason, so an empty one is sent while the body is not being read.
func (n *Node) reportPauses(ctx context.Context, address string, body *watchedBody) (stop func()) {
	ctx, cancel := context.WithCancel(ctx)
	var watcher sync.WaitGroup
	watcher.Go(func() {
		for reported := ""; work.Sleep(ctx, pausedRetryInterval) == nil; {
			if body.wasRead.Swap(false) {
				continue
			}
			if reason := n.pauseReason(ctx, address); reason != "" && reason != reported {
				reported = reason
				n.OnPause(reason)
			}
		}
	})
	return func() {
		cancel()
		watcher.Wait()
	}
}

// pauseReason returns why the node rejects an empty import for lack of space, or "". The upload itself reports other errors.
func (n *Node) pauseReason(ctx context.Context, address string) string {
	req, err := http.NewRequestWithContext(ctx, http.MethodPost, address, http.NoBody)
	if err != nil {
		return ""
	}
	response, err := n.do(req)
	if err != nil {
		return ""
	}
	defer response.Body.Close() // Only read.
	if refused := n.uploadError(response); refused.importsPaused() {
		return refused.text
	}
	return ""
}
