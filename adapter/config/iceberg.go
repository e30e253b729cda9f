package config

import (
	"cmp"
	"net/url"
	"os"
	"strings"
	"time"

	"herringbone/compactor"
)

func defaultIcebergConfig() IcebergConfig {
	return IcebergConfig{Hold: Duration(compactor.DefaultOptions().Collect.IcebergHold)}
}

func (c IcebergConfig) checks() []check {
	return []check{{c.Hold >= Duration(time.Minute), "iceberg.hold", "at least 1m", c.Hold}}
}

// Location returns the URL by which Iceberg clients know the object store, without a trailing slash.
func (b BucketConfig) Location() (string, error) {
	u, err := url.Parse(b.URL)
	if err != nil {
		return "", errBucketURL
	}
	root := u.Scheme + "://" + u.Host
	if u.Scheme == "azure" {
		host := cmp.Or(b.AccessKey, os.Getenv("AZURE_STORAGE_ACCOUNT")) + ".dfs.core.windows.net"
		if e, err := url.Parse(b.Endpoint); err == nil && strings.Contains(e.Host, ".blob.") {
			host = strings.Replace(e.Hostname(), ".blob.", ".dfs.", 1)
		}
		root = "abfss://" + u.Host + "@" + host
	}
	return strings.TrimSuffix(root+"/"+strings.Trim(u.Path, "/"), "/"), nil
}
