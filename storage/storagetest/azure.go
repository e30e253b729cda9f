package storagetest

import (
	"embed"
	"encoding/base64"
	"fmt"
	"io/fs"
	"net/url"
	"os"
	"os/exec"
	"path/filepath"
	"sync"
	"testing"

	"github.com/Azure/azure-sdk-for-go/sdk/storage/azblob/container"

	"herringbone/internal/integrationtest"
	"herringbone/storage/bucket/objectstore"
)

// This file runs Azurite for tests, Microsoft's own server of Azure's interface.

// azureVersion is the version of Azurite, which the Makefile and azurite/package.json name as well.
const azureVersion = "3.35.0"

// account and container of every server, which exist from the start.
const (
	account   = "herringbonetest"
	Container = "metrics"
)

// Key is the account's.
var Key = base64.StdEncoding.EncodeToString([]byte("not-a-secret-of-anybody"))

// manifest says what npm installs.
//
//go:embed azurite
var manifest embed.FS

// install installs Azurite in a directory that does not exist yet.
func install(dir string) error {
	files, err := fs.Sub(manifest, "azurite")
	if err != nil {
		return err
	}
	if err := os.CopyFS(dir, files); err != nil {
		return err
	}
	cmd := exec.Command("npm", "install", "--no-audit", "--no-fund", "--omit=dev", "--ignore-scripts", "--no-package-lock")
	cmd.Dir = dir
	if text, err := cmd.CombinedOutput(); err != nil {
		return fmt.Errorf("the tests of Azure need Node.js and npm: %w\n%s", err, text)
	}
	return nil
}

var findAzure = sync.OnceValues(func() (string, error) {
	return find("HERRINGBONE_AZURITE", "azurite-"+azureVersion, install)
})

// StartAzure starts a server that ends with the test, and returns options that lead to its
// container.
func StartAzure(t testing.TB) objectstore.AzureOptions {
	t.Helper()
	integrationtest.Needs(t, "Azurite")
	dir, err := findAzure()
	if err != nil {
		t.Fatal(err)
	}
	address := FreeAddress(t)
	to := url.URL{Host: address}
	o := objectstore.AzureOptions{Container: Container, Endpoint: "http://" + address + "/" + account, Account: account, Key: Key}
	start(t, o.Endpoint, "env", "AZURITE_ACCOUNTS="+account+":"+Key, "node", filepath.Join(dir, "node_modules/azurite/dist/src/blob/main.js"),
		"--blobHost", to.Hostname(), "--blobPort", to.Port(), "--inMemoryPersistence", "--skipApiVersionCheck", "--disableTelemetry", "--silent")
	key, err := container.NewSharedKeyCredential(account, Key)
	if err != nil {
		t.Fatal(err)
	}
	c, err := container.NewClientWithSharedKeyCredential(o.Endpoint+"/"+Container, key, nil)
	if err != nil {
		t.Fatal(err)
	}
	if _, err := c.Create(t.Context(), nil); err != nil {
		t.Fatal(err)
	}
	return o
}
