package objectstore

import (
	"context"
	"crypto/md5"
	"crypto/x509"
	"encoding/base64"
	"encoding/hex"
	"errors"
	"fmt"
	"io"
	"net"
	"net/http"
	"net/netip"
	"net/url"
	"os"
	"path/filepath"
	"strings"
	"sync/atomic"
	"time"

	"github.com/minio/minio-go/v7"
	"github.com/minio/minio-go/v7/pkg/credentials"
	"github.com/minio/minio-go/v7/pkg/s3utils"

	"herringbone/storage/bucket"
)

// This file speaks to S3 and to the many servers that speak like it.

// S3 is a Client for Amazon S3 and compatible servers. It supports multipart uploads.
type S3 struct {
	core   *minio.Core
	bucket string
	prefix string // Of keys: empty, or it ends with a slash.
	// forcesVirtualHost is S3Options.ForcesVirtualHost.
	forcesVirtualHost bool
	// looks is set when the server was found not to know If-None-Match.
	looks atomic.Bool
	// unsure is set when the server was found to make copies without telling their checksums.
	unsure atomic.Bool
}

var (
	_ Client    = (*S3)(nil)
	_ multipart = (*S3)(nil)
)

// NewS3 returns a client for at most some requests at once. It makes none yet.
func NewS3(o S3Options, requests int) (*S3, error) {
	if err := o.Validate(); err != nil {
		return nil, fmt.Errorf("S3: %w", err)
	}
	t, err := transport(requests, o.CAFile, o.SkipVerify)
	if err != nil {
		return nil, fmt.Errorf("S3: %w", err)
	}
	return newS3(o, t)
}

func newS3(o S3Options, t http.RoundTripper) (*S3, error) {
	host, secure, err := o.server()
	if err != nil {
		return nil, fmt.Errorf("S3: %w", err)
	}
	core, err := minio.NewCore(host, &minio.Options{
		Creds: o.credentials(&http.Client{Transport: t, Timeout: renewalTimeout}), Secure: secure, Transport: s3Transport{t}, Region: o.Region,
		BucketLookup: o.lookup(host),
		MaxRetries:   1, // Store knows when to try again.
	})
	if err != nil {
		return nil, fmt.Errorf("S3: %w", err)
	}
	o.aim(core.Client, host)
	c := &S3{core: core, bucket: o.Bucket, forcesVirtualHost: o.ForcesVirtualHost()}
	if p := strings.Trim(o.Prefix, "/"); p != "" {
		c.prefix = p + "/"
	}
	return c, nil
}

func (c *S3) key(name string) string { return c.prefix + name }

// s3WriterKey is the metadata of an object that tells its upload.
const s3WriterKey = "Herringbone-Writer"

func putOptions(writer string) minio.PutObjectOptions {
	o := minio.PutObjectOptions{ContentType: "application/octet-stream", DisableContentSha256: true}
	if writer != "" {
		o.UserMetadata = map[string]string{s3WriterKey: writer}
	}
	return o
}

// Put implements Client. The server compares what arrives with the
// checksum, which is part of the request's signature.
func (c *S3) Put(ctx context.Context, name string, b Body) error {
	digest, err := contentMD5(b)
	if err != nil {
		return err
	}
	return c.ifNew(ctx, name, putOptions(b.Writer), func(o minio.PutObjectOptions) error {
		_, err := c.core.PutObject(ctx, c.bucket, c.key(name), b.Reader(), b.Size, digest, hex.EncodeToString(b.SHA256[:]), o)
		return err
	})
}

// contentMD5 returns the Content-MD5 header, without which a bucket with Object Lock rejects uploads. Amazon also accepts
// x-amz-checksum headers, but many compatible servers do not.
func contentMD5(b Body) (string, error) {
	h := md5.New()
	if _, err := io.Copy(h, b.Reader()); err != nil {
		return "", fmt.Errorf("read the content to upload: %w", err)
	}
	return base64.StdEncoding.EncodeToString(h.Sum(nil)), nil
}

// ifNew calls make, which makes an object, if there is none of that name. A server that does
// not know such conditions is asked before; there, one of two writers of a name at the same
// moment replaces the other's object.
func (c *S3) ifNew(ctx context.Context, name string, o minio.PutObjectOptions, make func(minio.PutObjectOptions) error) error {
	if !c.looks.Load() {
		conditional := o
		conditional.SetMatchETagExcept("*")
		if err := make(conditional); !notImplemented(err) {
			return c.classify(err)
		}
	}
	switch _, _, err := c.Stat(ctx, name); {
	case err == nil:
		return bucket.ErrFoundByLookup
	case !errors.Is(err, bucket.ErrNotFound):
		return err
	}
	err := make(o)
	if err == nil {
		c.looks.Store(true)
	}
	return c.classify(err)
}

// notImplemented reports whether a server lacks a feature. Some send the code with another status than 501, and some send no code.
func notImplemented(err error) bool {
	r := minio.ToErrorResponse(err)
	return r.Code == "NotImplemented" || r.StatusCode == http.StatusNotImplemented
}

// Copy implements Client. The server computes the checksum of the copy.
func (c *S3) Copy(ctx context.Context, from Client, name string, sha256 [32]byte) error {
	source, ok := from.(*S3)
	if !ok || *source.core.EndpointURL() != *c.core.EndpointURL() || c.unsure.Load() {
		return errors.ErrUnsupported
	}
	_, err := c.core.Client.CopyObject(ctx, minio.CopyDestOptions{Bucket: c.bucket, Object: c.key(name), ChecksumType: minio.ChecksumSHA256},
		minio.CopySrcOptions{Bucket: source.bucket, Object: source.key(name)})
	if minio.ToErrorResponse(err).StatusCode/100 == 4 || notImplemented(err) {
		return fmt.Errorf("%w: %w", errors.ErrUnsupported, err)
	}
	if err != nil {
		return c.classify(err)
	}
	i, err := c.core.StatObject(ctx, c.bucket, c.key(name), minio.StatObjectOptions{Checksum: true})
	if err != nil {
		return c.classify(err)
	}
	if i.ChecksumSHA256 == "" {
		c.unsure.Store(true)
	}
	if i.ChecksumSHA256 != base64.StdEncoding.EncodeToString(sha256[:]) {
		return errOtherCopy
	}
	return nil
}

// Get implements Client.
func (c *S3) Get(ctx context.Context, name string, p []byte, off int64) (size int64, err error) {
	var o minio.GetObjectOptions
	if err := o.SetRange(off, off+int64(len(p))-1); err != nil {
		return 0, err
	}
	body, info, header, err := c.core.GetObject(ctx, c.bucket, c.key(name), o)
	if err != nil {
		return 0, c.classify(err)
	}
	defer body.Close() // Only read.
	if header.Get("Content-Range") == "" {
		return readWhole(ctx, info.Size, body, p, off)
	}
	return readRange(ctx, header.Get("Content-Range"), body, p, off)
}

// Stat implements Client.
func (c *S3) Stat(ctx context.Context, name string) (bucket.Info, string, error) {
	i, err := c.core.StatObject(ctx, c.bucket, c.key(name), minio.StatObjectOptions{})
	if err != nil {
		return bucket.Info{}, "", c.classify(err)
	}
	return bucket.Info{Name: name, Size: i.Size, Modified: i.LastModified}, i.Metadata.Get("X-Amz-Meta-" + s3WriterKey), nil
}

// Delete implements Client.
func (c *S3) Delete(ctx context.Context, name string) error {
	err := c.classify(c.core.RemoveObject(ctx, c.bucket, c.key(name), minio.RemoveObjectOptions{}))
	if errors.Is(err, bucket.ErrNotFound) {
		return nil
	}
	return err
}

const pageSize = 1000 // What S3 returns at most.

// List implements Client. A page is asked for by the name before it.
func (c *S3) List(ctx context.Context, prefix, after string) (objects []bucket.Info, next string, err error) {
	o := minio.ListObjectsOptions{Prefix: c.key(prefix), Recursive: true, MaxKeys: pageSize}
	if after != "" {
		o.StartAfter = c.key(after)
	}
	objects = make([]bucket.Info, 0, pageSize)
	for i := range c.core.Client.ListObjectsIter(ctx, c.bucket, o) {
		if i.Err != nil {
			return nil, "", c.classify(i.Err)
		}
		name := strings.TrimPrefix(i.Key, c.prefix)
		objects = append(objects, bucket.Info{Name: name, Size: i.Size, Modified: i.LastModified})
		if len(objects) == pageSize {
			next = name
			break
		}
	}
	return objects, next, ctx.Err() // The iterator ends without an error when the context does.
}

// Begin implements multipart.
func (c *S3) Begin(ctx context.Context, name, writer string) (string, error) {
	upload, err := c.core.NewMultipartUpload(ctx, c.bucket, c.key(name), putOptions(writer))
	return upload, c.classify(err)
}

// PutPart implements multipart.
func (c *S3) PutPart(ctx context.Context, name, upload string, n int, b Body) (string, error) {
	digest, err := contentMD5(b)
	if err != nil {
		return "", err
	}
	p, err := c.core.PutObjectPart(ctx, c.bucket, c.key(name), upload, n, b.Reader(), b.Size,
		minio.PutObjectPartOptions{Md5Base64: digest, Sha256Hex: hex.EncodeToString(b.SHA256[:]), DisableContentSha256: true})
	return p.ETag, c.classify(err)
}

// Complete implements multipart.
func (c *S3) Complete(ctx context.Context, name, upload string, tags []string, _ Body) error {
	parts := make([]minio.CompletePart, len(tags))
	for i, tag := range tags {
		parts[i] = minio.CompletePart{PartNumber: i + 1, ETag: tag}
	}
	return c.ifNew(ctx, name, minio.PutObjectOptions{}, func(o minio.PutObjectOptions) error {
		_, err := c.core.CompleteMultipartUpload(ctx, c.bucket, c.key(name), upload, parts, o)
		switch r := minio.ToErrorResponse(err); {
		case r.Code == "NoSuchUpload":
			return fmt.Errorf("%w: this upload may already have been completed or aborted", bucket.ErrExists)
		case r.StatusCode == http.StatusConflict, r.Code == "ConditionalRequestConflict":
			return fmt.Errorf("%w: the parts must be uploaded again: %w", ErrUnavailable, err)
		}
		return err
	})
}

// Cancel implements multipart.
func (c *S3) Cancel(ctx context.Context, name, upload string) error {
	return c.classify(c.core.AbortMultipartUpload(ctx, c.bucket, c.key(name), upload))
}

// classify is classifyS3, and also names path_style if that setting may be the cause.
func (c *S3) classify(err error) error {
	if c.forcesVirtualHost && c.suggestsPathStyle(err) {
		return fmt.Errorf("%w (path_style is false, so the bucket is in the host name: if the store needs it in the path, remove path_style)", classifyS3(err))
	}
	return classifyS3(err)
}

// suggestsPathStyle reports whether err is how a virtual-hosted request fails if the store supports only path style. Such a
// store has no DNS record or certificate for the bucket's host name, or takes the start of the key for the bucket.
func (c *S3) suggestsPathStyle(err error) bool {
	if lookup, ok := errors.AsType[*net.DNSError](err); ok {
		return strings.HasPrefix(lookup.Name, c.bucket+".") // Not a proxy or a credential provider.
	}
	if mismatch, ok := errors.AsType[x509.HostnameError](err); ok {
		return strings.HasPrefix(mismatch.Host, c.bucket+".")
	}
	code := minio.ToErrorResponse(err).Code
	return code == "NoSuchBucket" || code == "InvalidBucketName"
}

// classifyS3 turns the answers of a server into the errors of objectstore. The status is 200 if the server fails after it has
// started to respond, so the code counts too.
func classifyS3(err error) error {
	if err == nil {
		return nil
	}
	r := minio.ToErrorResponse(err)
	switch {
	case r.Code == "NoSuchKey", r.Code == "NoSuchVersion", r.Code == "NotFound":
		return bucket.ErrNotFound
	case r.Code == "PreconditionFailed", r.StatusCode == http.StatusPreconditionFailed:
		return bucket.ErrExists
	case r.Code == "RequestTimeTooSkewed", r.Code == "RequestTimeout", r.Code == "XAmzContentSHA256Mismatch", r.Code == "BadDigest":
		return err // The clock may be set, the bytes may arrive whole next time.
	case r.StatusCode == http.StatusUnauthorized, r.StatusCode == http.StatusForbidden, r.Code == "AccessDenied", r.Code == "NoSuchBucket":
		return fmt.Errorf("%w: %w", ErrDenied, err)
	case r.StatusCode == http.StatusTooManyRequests, strings.HasPrefix(r.Code, "SlowDown"),
		// A HEAD's answer has no code, but a store numbers its answers and a proxy before it does not.
		r.StatusCode == http.StatusServiceUnavailable && r.RequestID != "":
		return fmt.Errorf("%w: %w", ErrThrottled, err)
	}
	return err
}

// S3Options say where a bucket is and how to get in.
type S3Options struct {
	Bucket string
	// Prefix is what the keys of all objects begin with, without a slash at its end.
	Prefix string
	// Endpoint is the server's URL; empty: Amazon's.
	Endpoint   string
	Region     string // Empty: the server is asked.
	Addressing Addressing
	// AccessKey and SecretKey are the credentials. If they are empty they are looked for
	// in the environment (AWS_ACCESS_KEY_ID …), in the files that AWS' tools read, and
	// in the role of the instance, in this order.
	AccessKey, SecretKey, SessionToken string
	// CAFile holds certificates to trust instead of the system's.
	CAFile string
	// SkipVerify trusts every server.
	SkipVerify bool
}

// Addressing says where requests have the name of the bucket.
type Addressing int

const (
	// AutoAddressing is VirtualHosted for the providers that are known to support it, and otherwise PathStyle.
	AutoAddressing Addressing = iota
	// PathStyle puts it in the path.
	PathStyle
	// VirtualHosted puts it in the host name, unless the endpoint is an IP address or a name without a dot.
	VirtualHosted
)

// Validate names what cannot work. Errors never hold a secret.
func (o S3Options) Validate() error {
	switch {
	case o.Bucket == "":
		return errors.New("bucket name is required")
	case (o.AccessKey == "") != (o.SecretKey == ""):
		return errors.New("access key and secret key must be set together")
	}
	if err := s3utils.CheckValidBucketName(o.Bucket); err != nil {
		return fmt.Errorf("invalid bucket name %q: %w", o.Bucket, err)
	}
	_, _, err := o.server()
	return err
}

const amazon = "s3.amazonaws.com"

// server is the address, and whether it speaks TLS.
func (o S3Options) server() (host string, secure bool, err error) {
	if o.Endpoint == "" {
		return amazon, true, nil
	}
	u, err := endpoint(o.Endpoint, false)
	if err != nil {
		return "", false, err
	}
	return u.Host, u.Scheme == "https", nil
}

// aim makes a client ask host. The library replaces each of Amazon's by the dual-stack one of
// the region, which private endpoints do not serve. It leaves the host of transfer
// acceleration as it is, but refuses that for buckets with a dot in their names.
func (o S3Options) aim(c *minio.Client, host string) {
	if host == amazon {
		return
	}
	c.SetS3EnableDualstack(strings.Contains(host, ".dualstack."))
	if !strings.Contains(o.Bucket, ".") {
		c.SetS3TransferAccelerate(host)
	}
}

func (o S3Options) credentials(client *http.Client) *credentials.Credentials {
	if o.AccessKey != "" {
		return credentials.NewStaticV4(o.AccessKey, o.SecretKey, o.SessionToken)
	}
	return credentials.New(&chain{providers: []credentials.Provider{
		&credentials.EnvAWS{}, &credentials.FileAWSCredentials{Filename: sharedCredentialsFile()}, &credentials.IAM{Client: client},
	}})
}

// sharedCredentialsFile names the only file to read. Without a name, the library also reads ~/.aws/config, and fails if that is unreadable.
func sharedCredentialsFile() string {
	name := os.Getenv("AWS_SHARED_CREDENTIALS_FILE")
	if home, err := os.UserHomeDir(); name == "" && err == nil {
		return filepath.Join(home, ".aws", "credentials")
	}
	return name
}

func (o S3Options) lookup(host string) minio.BucketLookupType {
	switch {
	case o.Addressing == AutoAddressing:
		return minio.BucketLookupAuto
	case o.Addressing == VirtualHosted && canHaveSubdomains(host):
		return minio.BucketLookupDNS
	}
	return minio.BucketLookupPath
}

// canHaveSubdomains is false for an IP address, and for a name such as localhost or that of a container. host may have a port.
func canHaveSubdomains(host string) bool {
	name := (&url.URL{Host: host}).Hostname()
	_, notAddress := netip.ParseAddr(name)
	return notAddress != nil && strings.Contains(name, ".")
}

// ForcesVirtualHost reports whether requests are virtual-hosted although they would not be with AutoAddressing.
func (o S3Options) ForcesVirtualHost() bool {
	host, secure, err := o.server()
	server := url.URL{Scheme: "http", Host: host}
	if secure {
		server.Scheme = "https"
	}
	return err == nil && o.lookup(host) == minio.BucketLookupDNS && !s3utils.IsVirtualHostSupported(server, o.Bucket)
}

const (
	// renewalTimeout is for one request to whoever gives out credentials: all requests to
	// the bucket wait for it.
	renewalTimeout = 5 * time.Second
	// renewalPause is between tries to renew credentials that are still good.
	renewalPause = time.Minute
)

// chain asks providers in their order. Credentials are to be renewed some time before they
// expire, and are used until then if that fails: the services that give them out throttle, and
// are away at times.
//
// Concurrency: credentials.Credentials calls one method at a time.
type chain struct {
	providers []credentials.Provider

	from    credentials.Provider // Of the credentials; nil before the first.
	value   credentials.Value
	renewal time.Time // There is none before, unless the credentials expire.
}

// RetrieveWithCredContext implements credentials.Provider.
func (c *chain) RetrieveWithCredContext(cc *credentials.CredContext) (credentials.Value, error) {
	var failures []error
	for _, p := range c.providers {
		v, err := p.RetrieveWithCredContext(cc)
		if err == nil && v.AccessKeyID != "" && v.SecretAccessKey != "" {
			c.from, c.value, c.renewal = p, v, time.Time{}
			return v, nil
		}
		failures = append(failures, err)
	}
	switch {
	case c.from == nil && !roleNamed():
		return credentials.Value{SignerType: credentials.SignatureAnonymous}, nil // A bucket may be open to all.
	case c.from != nil && time.Now().Before(c.value.Expiration):
		c.renewal = time.Now().Add(renewalPause)
		return c.value, nil
	}
	return credentials.Value{}, fmt.Errorf("get credentials: %w", errors.Join(failures...))
}

// Retrieve implements credentials.Provider.
func (c *chain) Retrieve() (credentials.Value, error) { return c.RetrieveWithCredContext(nil) }

// IsExpired implements credentials.Provider: it reports whether to renew the credentials.
func (c *chain) IsExpired() bool {
	if c.from == nil {
		return true
	}
	now := time.Now()
	return c.from.IsExpired() && !(now.Before(c.renewal) && now.Before(c.value.Expiration))
}

// roleNamed reports whether the environment says who gives out credentials.
func roleNamed() bool {
	for _, name := range []string{"AWS_WEB_IDENTITY_TOKEN_FILE", "AWS_CONTAINER_CREDENTIALS_RELATIVE_URI", "AWS_CONTAINER_CREDENTIALS_FULL_URI"} {
		if os.Getenv(name) != "" {
			return true
		}
	}
	return false
}
