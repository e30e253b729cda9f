// Command packages makes what users install, of programs that are built: a .tar.gz, a .deb, an .rpm,
// a container image, and an SBOM. make dist runs it once for each architecture.
package main

import (
	"cmp"
	"errors"
	"flag"
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"time"

	"github.com/goreleaser/nfpm/v2"
	_ "github.com/goreleaser/nfpm/v2/deb"
	_ "github.com/goreleaser/nfpm/v2/rpm"
)

// build is what packages are made of, and where they go.
type build struct {
	version string    // As version.sh prints it.
	arch    string    // As Go calls it.
	date    time.Time // Of all files: the same commit gives the same packages.
	tree    string    // What make install PREFIX=/usr has made.
	out     string
	cc      string // The compiler of the programs, which knows where their libraries are.
}

// name is the name of a file among the packages. Where an underscore would do, Prometheus has dots.
func (b build) name(end string) string {
	return filepath.Join(b.out, fmt.Sprintf("herringbone-%s.linux-%s%s", b.version, b.arch, end))
}

func main() {
	var b build
	flag.StringVar(&b.version, "version", "", "version of the packages")
	flag.StringVar(&b.arch, "arch", "", "architecture of the programs: amd64 or arm64")
	flag.StringVar(&b.tree, "tree", "", "directory that make install PREFIX=/usr DESTDIR= has filled")
	flag.StringVar(&b.out, "out", "", "directory for the packages")
	flag.StringVar(&b.cc, "cc", "gcc", "C compiler of the programs")
	only := flag.String("only", "archive,deb,rpm,image,sbom", "what to make")
	seconds := flag.Int64("date", time.Now().Unix(), "time of all files, in seconds since 1970")
	flag.Parse()
	b.date = time.Unix(*seconds, 0).UTC()
	if err := b.make(strings.Split(*only, ",")); err != nil {
		fmt.Fprintln(os.Stderr, "packages:", err)
		os.Exit(1)
	}
}

func (b build) make(kinds []string) error {
	if b.version == "" || b.arch == "" || b.tree == "" || b.out == "" {
		return errors.New("--version, --arch, --tree and --out are required")
	}
	makers := map[string]func() error{
		"archive": b.archive,
		"deb":     func() error { return b.system("deb") },
		"rpm":     func() error { return b.system("rpm") },
		"image":   b.image,
		"sbom":    b.sbom,
	}
	if err := b.licences(); err != nil {
		return fmt.Errorf("gather licences: %w", err)
	}
	for _, kind := range kinds {
		maker, known := makers[kind]
		if !known {
			return fmt.Errorf("cannot make %q", kind)
		}
		if err := maker(); err != nil {
			return fmt.Errorf("make %s: %w", kind, err)
		}
	}
	return nil
}

// system builds the packages of the server and the benchmark tool for a package manager.
func (b build) system(format string) error {
	return errors.Join(b.pack("nfpm.yaml", format), b.pack("nfpm-bench.yaml", format))
}

// pack builds the package that a file describes.
func (b build) pack(description, format string) error {
	maintainer := cmp.Or(os.Getenv("MAINTAINER"), "The Herringbone authors <nobody@herringbone.invalid>")
	values := map[string]string{"TREE": b.tree, "ARCH": b.arch, "VERSION": b.version, "MAINTAINER": maintainer}
	c, err := nfpm.ParseFileWithEnvMapping(description, func(name string) string { return values[name] })
	if err != nil {
		return err
	}
	info, err := c.Get(format)
	if err != nil {
		return err
	}
	info.MTime = b.date
	needs, err := b.needs()
	if err != nil {
		return err
	}
	if needs.glibc != "" {
		info.Depends = append(info.Depends, map[string]string{"deb": "libc6 (>= " + needs.glibc + ")", "rpm": "glibc >= " + needs.glibc}[format])
	}
	info = nfpm.WithDefaults(info)
	if err := nfpm.PrepareForPackager(info, format); err != nil {
		return err
	}
	p, err := nfpm.Get(format)
	if err != nil {
		return err
	}
	return write(filepath.Join(b.out, p.ConventionalFileName(info)), func(f *os.File) error { return p.Package(info, f) })
}

// write makes a file, or none if fill fails.
func write(name string, fill func(*os.File) error) error {
	f, err := os.Create(name)
	if err != nil {
		return err
	}
	if err := errors.Join(fill(f), f.Close()); err != nil {
		return errors.Join(err, os.Remove(name))
	}
	fmt.Println(name)
	return nil
}
