package objectstore

import (
	"context"
	"encoding/base64"
	"encoding/binary"
	"encoding/hex"
	"encoding/json"
	"errors"
	"fmt"
	"hash/crc32"
	"io"
	"net/http"
	"net/url"
	"strings"
	"sync"
	"time"

	"golang.org/x/oauth2"
	"golang.org/x/oauth2/google"

	"herringbone/storage/bucket"
)

// This file speaks to Google Cloud Storage, in its JSON interface.

// GCS is a Client for Google Cloud Storage. An object is sent in one request whatever its size:
// the parts of a resumable upload have no checksums.
type GCS struct {
	http   *http.Client
	server string
	bucket string // Escaped.
	prefix string // Of names: empty, or it ends with a slash.
	tokens func() (oauth2.TokenSource, error)
}

var _ Client = (*GCS)(nil)

// NewGCS returns a client for at most some requests at once. It makes none yet.
func NewGCS(o GCSOptions, requests int) (*GCS, error) {
	if err := o.Validate(); err != nil {
		return nil, fmt.Errorf("Google Cloud Storage: %w", err)
	}
	t, err := transport(requests, o.CAFile, o.SkipVerify)
	if err != nil {
		return nil, fmt.Errorf("Google Cloud Storage: %w", err)
	}
	server, err := o.server()
	if err != nil {
		return nil, fmt.Errorf("Google Cloud Storage: %w", err)
	}
	c := &GCS{http: &http.Client{Transport: t}, server: server, bucket: url.PathEscape(o.Bucket), tokens: o.tokens(t)}
	if p := strings.Trim(o.Prefix, "/"); p != "" {
		c.prefix = p + "/"
	}
	return c, nil
}

// object is what the server says of one.
type object struct {
	Name     string            `json:"name"`
	Size     int64             `json:"size,string"`
	Updated  time.Time         `json:"updated"`
	Metadata map[string]string `json:"metadata"`
}

func (c *GCS) info(o object) bucket.Info {
	return bucket.Info{Name: strings.TrimPrefix(o.Name, c.prefix), Size: o.Size, Modified: o.Updated}
}

// objects is the URL of the bucket's objects, and of one if name is not empty.
func (c *GCS) objects(name string, query url.Values) string {
	u := c.server + "/storage/v1/b/" + c.bucket + "/o"
	if name != "" {
		u += "/" + url.PathEscape(c.prefix+name)
	}
	return u + "?" + query.Encode()
}

// Put implements Client.
func (c *GCS) Put(ctx context.Context, name string, b Body) error {
	u, err := newUpload(c.prefix+name, b)
	if err != nil {
		return err
	}
	r, err := u.request(ctx, c.server+"/upload/storage/v1/b/"+c.bucket+"/o?uploadType=multipart&ifGenerationMatch=0")
	if err != nil {
		return err
	}
	return c.ask(r, nil)
}

// Copy implements Client. The server copies what was uploaded with this checksum, and keeps it whole by one of its own.
func (c *GCS) Copy(ctx context.Context, from Client, name string, sha256 [32]byte) error {
	source, ok := from.(*GCS)
	if !ok || source.server != c.server {
		return errors.ErrUnsupported
	}
	there, err := source.describe(ctx, name)
	if err != nil {
		return err
	}
	if there.Metadata[gcsSumKey] != hex.EncodeToString(sha256[:]) {
		return errors.ErrUnsupported
	}
	to := strings.TrimPrefix(c.objects(name, url.Values{"ifGenerationMatch": {"0"}}), c.server+"/storage/v1")
	address := strings.TrimSuffix(source.objects(name, nil), "?") + "/rewriteTo" + to
	for token := ""; ; { // A large object takes several requests.
		r, err := http.NewRequestWithContext(ctx, http.MethodPost, address+token, nil)
		if err != nil {
			return err
		}
		var answer struct {
			Done  bool   `json:"done"`
			Token string `json:"rewriteToken"`
		}
		if err := c.ask(r, &answer); err != nil || answer.Done {
			return err
		}
		token = "&rewriteToken=" + url.QueryEscape(answer.Token)
	}
}

// Get implements Client.
func (c *GCS) Get(ctx context.Context, name string, p []byte, off int64) (size int64, err error) {
	r, err := http.NewRequestWithContext(ctx, http.MethodGet, c.objects(name, url.Values{"alt": {"media"}}), nil)
	if err != nil {
		return 0, err
	}
	r.Header.Set("Range", fmt.Sprintf("bytes=%d-%d", off, off+int64(len(p))-1))
	answer, err := c.do(r)
	if err != nil {
		return 0, err
	}
	defer answer.Body.Close() // Only read.
	return readRange(ctx, answer.Header.Get("Content-Range"), answer.Body, p, off)
}

// Stat implements Client.
func (c *GCS) Stat(ctx context.Context, name string) (info bucket.Info, writer string, err error) {
	o, err := c.describe(ctx, name)
	if err != nil {
		return bucket.Info{}, "", err
	}
	return c.info(o), o.Metadata[gcsWriterKey], nil
}

func (c *GCS) describe(ctx context.Context, name string) (o object, err error) {
	r, err := http.NewRequestWithContext(ctx, http.MethodGet, c.objects(name, nil), nil)
	if err != nil {
		return o, err
	}
	return o, c.ask(r, &o)
}

// Delete implements Client.
func (c *GCS) Delete(ctx context.Context, name string) error {
	r, err := http.NewRequestWithContext(ctx, http.MethodDelete, c.objects(name, nil), nil)
	if err != nil {
		return err
	}
	if err = c.ask(r, nil); errors.Is(err, bucket.ErrNotFound) {
		return nil
	}
	return err
}

// List implements Client.
func (c *GCS) List(ctx context.Context, prefix, page string) (objects []bucket.Info, next string, err error) {
	query := url.Values{"prefix": {c.prefix + prefix}, "fields": {"items(name,size,updated),nextPageToken"}}
	if page != "" {
		query.Set("pageToken", page)
	}
	r, err := http.NewRequestWithContext(ctx, http.MethodGet, c.objects("", query), nil)
	if err != nil {
		return nil, "", err
	}
	var list struct {
		Items []object `json:"items"`
		Next  string   `json:"nextPageToken"`
	}
	if err := c.ask(r, &list); err != nil {
		return nil, "", err
	}
	for _, o := range list.Items {
		objects = append(objects, c.info(o))
	}
	return objects, list.Next, nil
}

// ask makes a request and reads the answer's JSON into answer, unless that is nil.
func (c *GCS) ask(r *http.Request, answer any) error {
	a, err := c.do(r)
	if err != nil {
		return err
	}
	defer a.Body.Close() // Only read.
	if answer != nil {
		err = json.NewDecoder(a.Body).Decode(answer)
	}
	if err != nil {
		return fmt.Errorf("read response: %w", err)
	}
	_, err = io.Copy(io.Discard, a.Body) // So that the connection is used again.
	return err
}

// do makes a request. It returns an answer only if that is a success.
func (c *GCS) do(r *http.Request) (*http.Response, error) {
	source, err := c.tokens()
	if err != nil {
		return nil, fmt.Errorf("%w: %w", ErrDenied, err)
	}
	token, err := source.Token()
	if err != nil {
		return nil, classifyToken(err)
	}
	token.SetAuthHeader(r)
	a, err := c.http.Do(r)
	if err != nil {
		return nil, err
	}
	if a.StatusCode/100 == 2 {
		return a, nil
	}
	defer a.Body.Close() // Only read.
	return nil, classifyGCS(a)
}

// GCSOptions say where a bucket is and how to get in.
type GCSOptions struct {
	Bucket string
	// Prefix is what the names of all objects begin with, without a slash at its end.
	Prefix string
	// Endpoint is the server's URL; empty: Google's.
	Endpoint string
	// Credentials is the JSON of a service account's key. If it is empty, credentials are
	// looked for in the file that GOOGLE_APPLICATION_CREDENTIALS names, in the one that
	// gcloud keeps, and in the service account of the machine, in this order.
	Credentials string
	// CAFile holds certificates to trust instead of the system's.
	CAFile string
	// SkipVerify trusts every server.
	SkipVerify bool
}

// Validate names what cannot work. Errors never hold a secret.
func (o GCSOptions) Validate() error {
	if o.Bucket == "" {
		return errors.New("bucket name is required")
	}
	_, err := o.server()
	return err
}

// server is the URL that paths are added to.
func (o GCSOptions) server() (string, error) {
	if o.Endpoint == "" {
		return "https://storage.googleapis.com", nil
	}
	_, err := endpoint(o.Endpoint, false)
	return strings.TrimSuffix(o.Endpoint, "/"), err
}

const scope = "https://www.googleapis.com/auth/devstorage.read_write"

// tokens returns the source of access tokens, which is looked for when the first is
// needed: finding out whether this is one of Google's machines takes a request.
func (o GCSOptions) tokens(t *http.Transport) func() (oauth2.TokenSource, error) {
	client := &http.Client{Transport: t, Timeout: 10 * time.Second}
	ctx := context.WithValue(context.Background(), oauth2.HTTPClient, client)
	var mu sync.Mutex
	var found oauth2.TokenSource // Kept when there is one: a file may come later, a server of tokens may start later.
	return func() (oauth2.TokenSource, error) {
		mu.Lock()
		defer mu.Unlock()
		if found != nil {
			return found, nil
		}
		var c *google.Credentials
		var err error
		if o.Credentials == "" {
			c, err = google.FindDefaultCredentials(ctx, scope)
		} else {
			c, err = google.CredentialsFromJSONWithType(ctx, []byte(o.Credentials), google.ServiceAccount, scope)
			if err != nil {
				err = errors.New("credentials are not a valid service account JSON key") // Which must not be quoted.
			}
		}
		if err != nil {
			return nil, err
		}
		found = oauth2.ReuseTokenSource(nil, c.TokenSource)
		return found, nil
	}
}

// classifyGCS turns an answer that is no success into one of the errors of objectstore.
func classifyGCS(a *http.Response) error {
	text, _ := io.ReadAll(io.LimitReader(a.Body, 4096)) // It only says more of the status.
	err := fmt.Errorf("%s: %s", a.Status, strings.Join(strings.Fields(string(text)), " "))
	switch a.StatusCode {
	case http.StatusNotFound:
		// Requests that name no object have it too.
		if strings.HasSuffix(a.Request.URL.Path, "/o") || strings.Contains(string(text), "bucket does not exist") {
			return fmt.Errorf("%w: %w", ErrDenied, err)
		}
		return bucket.ErrNotFound
	case http.StatusPreconditionFailed:
		return bucket.ErrExists
	case http.StatusUnauthorized, http.StatusForbidden:
		return fmt.Errorf("%w: %w", ErrDenied, err)
	case http.StatusTooManyRequests:
		return fmt.Errorf("%w: %w", ErrThrottled, err)
	}
	return err
}

// classifyToken does so for the server that gives out access tokens.
func classifyToken(err error) error {
	if r, ok := errors.AsType[*oauth2.RetrieveError](err); ok && r.Response.StatusCode/100 == 4 && r.Response.StatusCode != http.StatusTooManyRequests {
		return fmt.Errorf("%w: %w", ErrDenied, err)
	}
	return fmt.Errorf("get access token: %w", err)
}

// Where an object's metadata has the Writer, and the SHA-256 in hexadecimal.
const (
	gcsWriterKey = "herringbone-writer"
	gcsSumKey    = "herringbone-sha256"
)

// upload is the body of a request that makes an object: what it is called, with the
// checksum that the server compares with what arrives, and its bytes.
type upload struct {
	head, tail string
	content    Body
}

var castagnoli = crc32.MakeTable(crc32.Castagnoli)

func newUpload(name string, b Body) (*upload, error) {
	sum := crc32.New(castagnoli) // The server takes no SHA-256.
	if _, err := io.Copy(sum, b.Reader()); err != nil {
		return nil, fmt.Errorf("read upload data: %w", err)
	}
	about, err := json.Marshal(map[string]any{
		"name": name, "contentType": "application/octet-stream", "metadata": map[string]string{gcsWriterKey: b.Writer, gcsSumKey: hex.EncodeToString(b.SHA256[:])},
		"crc32c": base64.StdEncoding.EncodeToString(binary.BigEndian.AppendUint32(nil, sum.Sum32())),
	})
	if err != nil {
		return nil, err
	}
	// The writer is random, so the content cannot hold the boundary.
	return &upload{
		head: "--" + b.Writer + "\r\nContent-Type: application/json; charset=UTF-8\r\n\r\n" + string(about) +
			"\r\n--" + b.Writer + "\r\nContent-Type: application/octet-stream\r\n\r\n",
		tail:    "\r\n--" + b.Writer + "--\r\n",
		content: b,
	}, nil
}

func (u *upload) body() (io.ReadCloser, error) {
	return io.NopCloser(io.MultiReader(strings.NewReader(u.head), u.content.Reader(), strings.NewReader(u.tail))), nil
}

func (u *upload) request(ctx context.Context, url string) (*http.Request, error) {
	r, err := http.NewRequestWithContext(ctx, http.MethodPost, url, nil)
	if err != nil {
		return nil, err
	}
	r.Body, _ = u.body()
	r.GetBody = u.body
	r.ContentLength = int64(len(u.head)+len(u.tail)) + u.content.Size
	r.Header.Set("Content-Type", "multipart/related; boundary="+u.content.Writer)
	return r, nil
}
