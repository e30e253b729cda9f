package objectstore

import (
	"context"
	"crypto/md5"
	"encoding/base64"
	"encoding/hex"
	"errors"
	"fmt"
	"io"
	"net/http"
	"os"
	"slices"
	"strings"
	"time"

	"github.com/Azure/azure-sdk-for-go/sdk/azcore"
	"github.com/Azure/azure-sdk-for-go/sdk/azcore/policy"
	"github.com/Azure/azure-sdk-for-go/sdk/azcore/streaming"
	"github.com/Azure/azure-sdk-for-go/sdk/azidentity"
	"github.com/Azure/azure-sdk-for-go/sdk/storage/azblob/blob"
	"github.com/Azure/azure-sdk-for-go/sdk/storage/azblob/blockblob"
	"github.com/Azure/azure-sdk-for-go/sdk/storage/azblob/container"

	"herringbone/internal/work"
	"herringbone/storage/bucket"
)

// This file speaks to Azure Blob Storage.

// Azure is a Client for Azure Blob Storage. It supports multipart uploads.
type Azure struct {
	container *container.Client
	account   string // The URL of all its containers.
	prefix    string // Of names: empty, or it ends with a slash.
}

var (
	_ Client    = (*Azure)(nil)
	_ multipart = (*Azure)(nil)
)

// NewAzure returns a client for at most some requests at once. It makes none yet.
func NewAzure(o AzureOptions, requests int) (*Azure, error) {
	if err := o.Validate(); err != nil {
		return nil, fmt.Errorf("Azure: %w", err)
	}
	t, err := transport(requests, o.CAFile, o.SkipVerify)
	if err != nil {
		return nil, fmt.Errorf("Azure: %w", err)
	}
	inner, err := o.open(&http.Client{Transport: t})
	if err != nil {
		return nil, fmt.Errorf("Azure: %w", err)
	}
	c := &Azure{container: inner, account: strings.TrimSuffix(inner.URL(), o.Container)}
	if p := strings.Trim(o.Prefix, "/"); p != "" {
		c.prefix = p + "/"
	}
	return c, nil
}

func (c *Azure) blob(name string) *blockblob.Client {
	return c.container.NewBlockBlobClient(c.prefix + name)
}

// Where a blob's metadata has the Writer, and the SHA-256 in hexadecimal.
const (
	azureWriterKey = "herringbone_writer"
	azureSumKey    = "herringbone_sha256"
)

func azureMetadata(writer string, sha256 [32]byte) map[string]*string {
	sum := hex.EncodeToString(sha256[:])
	return map[string]*string{azureWriterKey: &writer, azureSumKey: &sum}
}

// metadataOf is what a blob has under a key, whose letters the server may change.
func metadataOf(all map[string]*string, key string) string {
	for k, text := range all {
		if strings.EqualFold(k, key) {
			return value(text)
		}
	}
	return ""
}

// ifNew lets a request succeed only where there is no such blob.
func ifNew() *blob.AccessConditions {
	any := azcore.ETagAny
	return &blob.AccessConditions{ModifiedAccessConditions: &blob.ModifiedAccessConditions{IfNoneMatch: &any}}
}

// content is what is sent of b, and its checksum, which the server compares with what
// arrives. It takes no SHA-256.
func content(b Body) (io.ReadSeekCloser, blob.TransferValidationType, error) {
	sum := md5.New()
	if _, err := io.Copy(sum, b.Reader()); err != nil {
		return nil, nil, fmt.Errorf("read upload data: %w", err)
	}
	return streaming.NopCloser(b.Reader()), blob.TransferValidationTypeMD5(sum.Sum(nil)), nil
}

// Put implements Client.
func (c *Azure) Put(ctx context.Context, name string, b Body) error {
	body, sum, err := content(b)
	if err != nil {
		return err
	}
	_, err = c.blob(name).Upload(ctx, body, &blockblob.UploadOptions{
		Metadata: azureMetadata(b.Writer, b.SHA256), TransactionalValidation: sum, AccessConditions: ifNew(),
	})
	return classifyAzure(err)
}

// Copy implements Client. The server copies what was uploaded with this checksum, and keeps it whole by one of its own.
func (c *Azure) Copy(ctx context.Context, from Client, name string, sha256 [32]byte) error {
	source, ok := from.(*Azure)
	if !ok || source.account != c.account {
		return errors.ErrUnsupported
	}
	there, err := source.blob(name).GetProperties(ctx, nil)
	if err != nil {
		return classifyAzure(err)
	}
	if metadataOf(there.Metadata, azureSumKey) != hex.EncodeToString(sha256[:]) {
		return errors.ErrUnsupported
	}
	begun, err := c.blob(name).StartCopyFromURL(ctx, source.blob(name).URL(), &blob.StartCopyFromURLOptions{AccessConditions: ifNew()})
	for status := begun.CopyStatus; err == nil && value(status) != blob.CopyStatusTypeSuccess; {
		if value(status) != blob.CopyStatusTypePending {
			return fmt.Errorf("%w: copy status is %q", errOtherCopy, value(status))
		}
		if err := work.Sleep(ctx, time.Second); err != nil {
			return err
		}
		var now blob.GetPropertiesResponse
		now, err = c.blob(name).GetProperties(ctx, nil)
		status = now.CopyStatus
	}
	return classifyAzure(err)
}

// Get implements Client.
func (c *Azure) Get(ctx context.Context, name string, p []byte, off int64) (size int64, err error) {
	r, err := c.blob(name).DownloadStream(ctx, &blob.DownloadStreamOptions{Range: blob.HTTPRange{Offset: off, Count: int64(len(p))}})
	if err != nil {
		return 0, classifyAzure(err)
	}
	defer r.Body.Close() // Only read.
	return readRange(ctx, value(r.ContentRange), r.Body, p, off)
}

// Stat implements Client.
func (c *Azure) Stat(ctx context.Context, name string) (info bucket.Info, writer string, err error) {
	r, err := c.blob(name).GetProperties(ctx, nil)
	if err != nil {
		return bucket.Info{}, "", classifyAzure(err)
	}
	return bucket.Info{Name: name, Size: value(r.ContentLength), Modified: value(r.LastModified)}, metadataOf(r.Metadata, azureWriterKey), nil
}

// Delete implements Client.
func (c *Azure) Delete(ctx context.Context, name string) error {
	snapshots := blob.DeleteSnapshotsOptionTypeInclude // A blob that has some cannot be deleted without them.
	_, err := c.blob(name).Delete(ctx, &blob.DeleteOptions{DeleteSnapshots: &snapshots})
	if err = classifyAzure(err); errors.Is(err, bucket.ErrNotFound) {
		return nil
	}
	return err
}

// List implements Client.
func (c *Azure) List(ctx context.Context, prefix, page string) (objects []bucket.Info, next string, err error) {
	prefix = c.prefix + prefix
	o := &container.ListBlobsFlatOptions{Prefix: &prefix}
	if page != "" {
		o.Marker = &page
	}
	r, err := c.container.NewListBlobsFlatPager(o).NextPage(ctx)
	if err != nil {
		return nil, "", classifyAzure(err)
	}
	for _, b := range r.Segment.BlobItems {
		name := strings.TrimPrefix(value(b.Name), c.prefix)
		objects = append(objects, bucket.Info{Name: name, Size: value(b.Properties.ContentLength), Modified: value(b.Properties.LastModified)})
	}
	return objects, value(r.NextMarker), nil
}

// Begin implements multipart. Azure knows of blocks, not of uploads: the
// names of an upload's blocks begin with its writer, which the blob gets in the end.
func (c *Azure) Begin(_ context.Context, _, writer string) (string, error) { return writer, nil }

// PutPart implements multipart.
func (c *Azure) PutPart(ctx context.Context, name, upload string, n int, b Body) (string, error) {
	body, sum, err := content(b)
	if err != nil {
		return "", err
	}
	// All names of a blob's blocks must be of one length.
	id := base64.StdEncoding.EncodeToString(fmt.Appendf(nil, "%s%06d", upload, n))
	_, err = c.blob(name).StageBlock(ctx, id, body, &blockblob.StageBlockOptions{TransactionalValidation: sum})
	return id, classifyAzure(err)
}

// Complete implements multipart.
func (c *Azure) Complete(ctx context.Context, name, upload string, tags []string, whole Body) error {
	whole, err := body(whole.Content, 0, whole.Size, upload)
	if err != nil {
		return err
	}
	_, err = c.blob(name).CommitBlockList(ctx, tags, &blockblob.CommitBlockListOptions{
		Metadata: azureMetadata(upload, whole.SHA256), AccessConditions: ifNew(),
	})
	return classifyAzure(err)
}

// Cancel implements multipart. Azure drops blocks that are in no blob after a
// week; there is no request for it.
func (c *Azure) Cancel(context.Context, string, string) error { return nil }

// value is what p points to, or nothing: the library has pointers for what a server may
// leave out.
func value[T any](p *T) (v T) {
	if p != nil {
		v = *p
	}
	return v
}

// notYet are answers of who gives out access tokens, beside those from 500 on, that the same
// request may not get again: a machine's identity takes a while to be there after its start.
var notYet = []int{http.StatusNotFound, http.StatusRequestTimeout, http.StatusGone, http.StatusTooManyRequests}

// classifyAzure turns the answers of a server into the errors of objectstore.
func classifyAzure(err error) error {
	if err == nil {
		return nil
	}
	var refused *azidentity.AuthenticationFailedError
	var r *azcore.ResponseError
	switch {
	case errors.As(err, &refused):
		if a := refused.RawResponse; a == nil || a.StatusCode >= 500 || slices.Contains(notYet, a.StatusCode) {
			return fmt.Errorf("get access token: %w", err)
		}
		return fmt.Errorf("%w: %w", ErrDenied, err)
	case !errors.As(err, &r):
		return err
	}
	switch {
	case r.ErrorCode == "ContainerNotFound", r.StatusCode == http.StatusUnauthorized, r.StatusCode == http.StatusForbidden:
		return fmt.Errorf("%w: %w", ErrDenied, err)
	case r.StatusCode == http.StatusNotFound:
		return bucket.ErrNotFound
	case r.StatusCode == http.StatusPreconditionFailed, r.ErrorCode == "BlobAlreadyExists":
		return bucket.ErrExists
	case r.StatusCode == http.StatusTooManyRequests, r.ErrorCode == "ServerBusy":
		return fmt.Errorf("%w: %w", ErrThrottled, err)
	case r.ErrorCode == "InvalidBlockList":
		return fmt.Errorf("%w: the blocks of this upload were already committed or discarded", bucket.ErrExists)
	}
	return err
}

// AzureOptions say where a container is and how to get in.
type AzureOptions struct {
	Container string
	// Prefix is what the names of all blobs begin with, without a slash at its end.
	Prefix string
	// Endpoint is the URL of the account's blobs; empty: Azure's for the account.
	Endpoint string
	// Account is the storage account; empty: AZURE_STORAGE_ACCOUNT in the environment.
	Account string
	// Key is one of the account's keys; empty: AZURE_STORAGE_KEY. If that is empty too,
	// Microsoft Entra ID is asked, as who the environment (AZURE_CLIENT_ID …), the file of a
	// workload's identity, or the machine's managed identity says, in this order.
	Key string
	// CAFile holds certificates to trust instead of the system's.
	CAFile string
	// SkipVerify trusts every server.
	SkipVerify bool
}

// Validate names what cannot work. Errors never hold a secret.
func (o AzureOptions) Validate() error {
	switch {
	case o.Container == "":
		return errors.New("container name is required")
	case o.Key != "" && o.Account == "":
		return errors.New("storage account name is required when an account key is set")
	case o.Endpoint == "":
		return nil
	}
	_, err := endpoint(o.Endpoint, true)
	return err
}

// withEnvironment fills in what the environment says.
func (o AzureOptions) withEnvironment() AzureOptions {
	if o.Account == "" {
		o.Account = os.Getenv("AZURE_STORAGE_ACCOUNT")
	}
	if o.Key == "" {
		o.Key = os.Getenv("AZURE_STORAGE_KEY")
	}
	return o
}

// url is that of the container.
func (o AzureOptions) url() (string, error) {
	endpoint := o.Endpoint
	if endpoint == "" {
		if o.Account == "" {
			return "", errors.New("storage account name is required")
		}
		endpoint = "https://" + o.Account + ".blob.core.windows.net"
	}
	return strings.TrimSuffix(endpoint, "/") + "/" + o.Container, nil
}

// open returns the library's client for the container.
func (o AzureOptions) open(client *http.Client) (*container.Client, error) {
	o = o.withEnvironment()
	url, err := o.url()
	if err != nil {
		return nil, err
	}
	c := policy.ClientOptions{
		Transport: client,
		Retry:     policy.RetryOptions{MaxRetries: -1}, // Store knows when to try again.
		Telemetry: policy.TelemetryOptions{Disabled: true},
	}
	if o.Key == "" {
		identity, err := identity(c)
		if err != nil {
			return nil, err
		}
		return container.NewClient(url, identity, &container.ClientOptions{ClientOptions: c})
	}
	key, err := container.NewSharedKeyCredential(o.Account, o.Key)
	if err != nil {
		return nil, errors.New("storage account key is not valid base64")
	}
	return container.NewClientWithSharedKeyCredential(url, key, &container.ClientOptions{ClientOptions: c})
}

// identity is who the node is for Microsoft Entra ID. It makes no request.
func identity(c policy.ClientOptions) (azcore.TokenCredential, error) {
	var chain []azcore.TokenCredential
	// The first two fail where the environment names none.
	if e, err := azidentity.NewEnvironmentCredential(&azidentity.EnvironmentCredentialOptions{ClientOptions: c}); err == nil {
		chain = append(chain, e)
	}
	if w, err := azidentity.NewWorkloadIdentityCredential(&azidentity.WorkloadIdentityCredentialOptions{ClientOptions: c}); err == nil {
		chain = append(chain, w)
	}
	o := &azidentity.ManagedIdentityCredentialOptions{ClientOptions: c}
	if id := os.Getenv("AZURE_CLIENT_ID"); id != "" {
		o.ID = azidentity.ClientID(id)
	}
	m, err := azidentity.NewManagedIdentityCredential(o)
	if err != nil {
		return nil, fmt.Errorf("managed identity: %w", err)
	}
	return azidentity.NewChainedTokenCredential(append(chain, m), nil)
}
