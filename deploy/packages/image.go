package main

import (
	"archive/tar"
	"bytes"
	"encoding/json"
	"encoding/pem"
	"errors"
	"io"
	"os"
	"path/filepath"
	"strings"
	"time"

	v1 "github.com/google/go-containerregistry/pkg/v1"
	"github.com/google/go-containerregistry/pkg/v1/empty"
	"github.com/google/go-containerregistry/pkg/v1/layout"
	"github.com/google/go-containerregistry/pkg/v1/mutate"
	"github.com/google/go-containerregistry/pkg/v1/tarball"
	"github.com/google/go-containerregistry/pkg/v1/types"
	"golang.org/x/crypto/x509roots/fallback/bundle"
)

// user is the one in the container, by number, which Kubernetes wants in order to know that it is not
// root. deploy/docker and deploy/helm have the same.
const user = 9201

// image makes a container image that holds the programs, the libraries that they need, a user and
// Mozilla's certificates, and nothing else.
func (b build) image() error {
	var content bytes.Buffer
	if err := b.layer(&content); err != nil {
		return err
	}
	layer, err := tarball.LayerFromOpener(func() (io.ReadCloser, error) {
		return io.NopCloser(bytes.NewReader(content.Bytes())), nil
	}, tarball.WithMediaType(types.OCILayer), tarball.WithCompressedCaching)
	if err != nil {
		return err
	}
	img, err := mutate.Append(mutate.MediaType(empty.Image, types.OCIManifestSchema1), mutate.Addendum{Layer: layer, History: v1.History{
		Created: v1.Time{Time: b.date}, CreatedBy: "make dist",
	}})
	if err != nil {
		return err
	}
	if img, err = mutate.ConfigFile(img, b.configuration(img)); err != nil {
		return err
	}
	return b.save(mutate.ConfigMediaType(img, types.OCIConfigJSON))
}

// configuration says how a container is started. The flags of the program come from the environment,
// so that arguments and -e can say otherwise.
func (b build) configuration(img v1.Image) *v1.ConfigFile {
	c, err := img.ConfigFile()
	if err != nil {
		panic("BUG: an image that was just made has no configuration: " + err.Error())
	}
	c = c.DeepCopy()
	c.Architecture, c.OS, c.Created = b.arch, "linux", v1.Time{Time: b.date}
	c.Config = v1.Config{
		User:       "9201:9201",
		Entrypoint: []string{"herringbone"},
		Env: []string{
			"PATH=/usr/bin",
			"HERRINGBONE_DATA_DIR=/data",
			// A published port reaches no loopback address inside. The node then requires TLS and authentication, unless the user lifts that.
			"HERRINGBONE_WEB_LISTEN_ADDRESS=0.0.0.0:9201",
		},
		WorkingDir:   "/data",
		Volumes:      map[string]struct{}{"/data": {}},
		ExposedPorts: map[string]struct{}{"9201/tcp": {}},
		StopSignal:   "SIGTERM",
		Healthcheck:  &v1.HealthConfig{Test: []string{"CMD", "herringbone", "check-health"}, Interval: 10 * time.Second, StartPeriod: time.Minute},
		Labels: map[string]string{
			"org.opencontainers.image.title":    "herringbone",
			"org.opencontainers.image.version":  b.version,
			"org.opencontainers.image.licenses": "Apache-2.0",
		},
	}
	return c
}

// layer writes the file system of a container.
func (b build) layer(out io.Writer) error {
	w := tar.NewWriter(out)
	var certificates bytes.Buffer
	for c := range bundle.Roots() {
		if err := pem.Encode(&certificates, &pem.Block{Type: "CERTIFICATE", Bytes: c.Certificate}); err != nil {
			return err
		}
	}
	directory := func(name string, mode int64, owner int) error {
		return w.WriteHeader(&tar.Header{Typeflag: tar.TypeDir, Name: name, Mode: mode, Uid: owner, Gid: owner, ModTime: b.date})
	}
	file := func(name, text string) error {
		if err := w.WriteHeader(b.header(name, 0o644, int64(len(text)))); err != nil {
			return err
		}
		_, err := io.WriteString(w, text)
		return err
	}
	return errors.Join(
		directory("data/", 0o700, user), directory("tmp/", 0o1777, 0),
		file("etc/passwd", "root:x:0:0:root:/:/\nherringbone:x:9201:9201:herringbone:/data:/\n"),
		file("etc/group", "root:x:0:\nherringbone:x:9201:\n"),
		file("etc/ssl/certs/ca-certificates.crt", certificates.String()),
		b.addLibraries(w),
		b.add(w, "usr/bin", "usr/bin"),
		b.add(w, "usr/share/doc/herringbone", "usr/share/doc/herringbone"),
		w.Close())
}

// save writes the image as one file that has an OCI layout and, beside it, the list that older
// versions of Docker read.
func (b build) save(img v1.Image) error {
	dir, err := os.MkdirTemp(b.out, ".image-")
	if err != nil {
		return err
	}
	defer func() { _ = os.RemoveAll(dir) }() // Best effort: the image is complete without it.
	// Tags have no signs like ~.
	tag := "herringbone:" + strings.NewReplacer("~", "-", "+", "-").Replace(b.version)
	path, err := layout.Write(dir, empty.Index)
	if err != nil {
		return err
	}
	err = path.AppendImage(img, layout.WithPlatform(v1.Platform{OS: "linux", Architecture: b.arch}), layout.WithAnnotations(map[string]string{
		"io.containerd.image.name": "docker.io/library/" + tag, "org.opencontainers.image.ref.name": tag,
	}))
	if err != nil {
		return err
	}
	if err := list(dir, img, tag); err != nil {
		return err
	}
	return write(b.name(".image.tar"), func(f *os.File) error {
		w := tar.NewWriter(f)
		return errors.Join(build{tree: dir, date: b.date}.add(w, ".", ""), w.Close())
	})
}

// list writes manifest.json, as docker save does.
func list(dir string, img v1.Image, tag string) error {
	config, err := img.ConfigName()
	if err != nil {
		return err
	}
	layers, err := img.Layers()
	if err != nil {
		return err
	}
	blob := func(h v1.Hash) string { return "blobs/" + h.Algorithm + "/" + h.Hex }
	item := tarball.Descriptor{Config: blob(config), RepoTags: []string{tag}}
	for _, l := range layers {
		h, err := l.Digest()
		if err != nil {
			return err
		}
		item.Layers = append(item.Layers, blob(h))
	}
	text, err := json.Marshal(tarball.Manifest{item})
	if err != nil {
		return err
	}
	return os.WriteFile(filepath.Join(dir, "manifest.json"), text, 0o644)
}
