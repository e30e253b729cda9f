package backup

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"log/slog"
	"net/http"
	"net/url"
	"strconv"
	"strings"

	"herringbone/internal/work"
	"herringbone/storage/bucket"
	"herringbone/storage/series"
)

// Path is the route under which a node serves its catalog and files to an on-demand backup.
const Path = "/api/v1/admin/backup/"

// Handler serves the requests below Path.
type Handler struct {
	Catalog ExportCatalog
	Files   Opener
	// Flush writes the unflushed samples of all nodes to files.
	Flush func(context.Context) error
	Log   *slog.Logger
}

// ServeHTTP implements http.Handler.
func (h *Handler) ServeHTTP(w http.ResponseWriter, r *http.Request) {
	if name, ok := strings.CutPrefix(r.URL.Path, Path+"files/"); ok {
		h.serveFile(w, r, name)
	} else if r.URL.Path == Path+"catalog" {
		h.serveCatalog(w, r)
	} else {
		http.NotFound(w, r)
	}
}

func (h *Handler) serveCatalog(w http.ResponseWriter, r *http.Request) {
	_, err := Timeline(r.Context(), h.Catalog)
	if err == nil {
		err = errors.Join(h.Flush(r.Context()), h.Catalog.Current(r.Context()))
	}
	if err != nil {
		http.Error(w, "cannot flush before the backup: "+err.Error(), http.StatusServiceUnavailable)
		return
	}
	w.Header().Set("Content-Type", "application/jsonl")
	started := false
	_, err = h.Catalog.Export(r.Context(), func() (io.Writer, error) {
		if started {
			return nil, errors.New("the connection to the catalog database was interrupted")
		}
		started = true
		return w, nil
	})
	if err != nil {
		h.Log.Warn("failed to send the catalog for a backup", "err", err)
		panic(http.ErrAbortHandler) // Otherwise the response would look complete.
	}
}

func (h *Handler) serveFile(w http.ResponseWriter, r *http.Request, name string) {
	if !series.IsObjectName(name) {
		http.Error(w, "not the name of a data file", http.StatusNotFound)
		return
	}
	o, err := h.Files.Open(r.Context(), name)
	if errors.Is(err, bucket.ErrNotFound) {
		http.Error(w, err.Error(), http.StatusNotFound)
		return
	}
	if err != nil {
		http.Error(w, err.Error(), http.StatusServiceUnavailable)
		return
	}
	defer o.Close() // Only read.
	w.Header().Set("Content-Type", "application/vnd.apache.parquet")
	w.Header().Set("Content-Length", strconv.FormatInt(o.Size(), 10))
	pace := work.NewPace(r.Context(), nil, nil, 1, dutyUnderLoad)
	if _, err := io.Copy(w, io.NewSectionReader(pace.Reader(o), 0, o.Size())); err != nil {
		panic(http.ErrAbortHandler)
	}
}

// Remote returns the running node at base as the source of a backup. authorize adds credentials to a request.
func Remote(base *url.URL, client *http.Client) Source {
	r := &remote{base: base, client: client}
	return Source{Files: r, Export: r.export}
}

type remote struct {
	base   *url.URL
	client *http.Client
}

func (r *remote) get(ctx context.Context, path string) (*http.Response, error) {
	escaped := (&url.URL{Path: path}).EscapedPath() // Object names contain percent signs.
	req, err := http.NewRequestWithContext(ctx, http.MethodGet, r.base.JoinPath(Path, escaped).String(), nil)
	if err != nil {
		return nil, err
	}
	req.Header.Set("Accept-Encoding", "identity") // A proxy that compresses would drop Content-Length.
	res, err := r.client.Do(req)
	if err != nil || res.StatusCode == http.StatusOK {
		return res, err
	}
	defer res.Body.Close() // Only read.
	text, _ := io.ReadAll(io.LimitReader(res.Body, 4096))
	var envelope struct{ Error string }
	if json.Unmarshal(text, &envelope) == nil && envelope.Error != "" {
		text = []byte(envelope.Error)
	}
	err = fmt.Errorf("%s returned %s: %s", r.base.Redacted(), res.Status, strings.TrimSpace(string(text)))
	if res.StatusCode == http.StatusNotFound {
		err = series.Errorf(bucket.ErrNotFound, "%w", err)
	}
	return nil, err
}

func (r *remote) export(ctx context.Context, begin func() (io.Writer, error)) (version int64, err error) {
	res, err := r.get(ctx, "catalog")
	if err != nil {
		return 0, err
	}
	defer res.Body.Close() // Only read.
	w, err := begin()
	if err != nil {
		return 0, err
	}
	_, err = io.Copy(w, res.Body)
	return 0, err
}

// Open implements Opener.
func (r *remote) Open(ctx context.Context, name string) (bucket.Object, error) {
	res, err := r.get(ctx, "files/"+name)
	if err != nil {
		return nil, err
	}
	if res.ContentLength < 0 {
		return nil, errors.Join(fmt.Errorf("%s sent %s without a Content-Length header", r.base.Redacted(), name), res.Body.Close())
	}
	return &download{ReadCloser: res.Body, size: res.ContentLength}, nil
}

// download is an object that can only be read once, sequentially.
type download struct {
	io.ReadCloser
	size, offset int64
}

func (d *download) Size() int64 { return d.size }

// ReadAt implements io.ReaderAt. A response that ends early is a broken connection, not a short file.
func (d *download) ReadAt(p []byte, offset int64) (int, error) {
	if offset != d.offset {
		return 0, fmt.Errorf("cannot read offset %d of a download that is at offset %d", offset, d.offset)
	}
	n, err := io.ReadFull(d, p)
	if d.offset += int64(n); err != nil && d.offset < d.size {
		return n, fmt.Errorf("the download was interrupted: %w", err)
	}
	if err != nil {
		err = io.EOF
	}
	return n, err
}
