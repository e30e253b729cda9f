package config

import (
	"os"
	"path/filepath"
	"regexp"
	"testing"

	"github.com/google/go-cmp/cmp"
)

// The files of deploy are examples that somebody will start with.
func TestDeployedConfigurations(t *testing.T) {
	files, err := filepath.Glob("../../deploy/*/adapter.yml")
	if err != nil || len(files) == 0 {
		t.Fatalf("%d files, %v", len(files), err)
	}
	for _, file := range files {
		c, err := Load(file)
		if err == nil {
			err = c.Validate()
		}
		if err != nil {
			t.Errorf("%s: %v", file, err)
		}
	}
}

// The packaged file sets nothing, so an edited copy still gets the defaults of later releases.
func TestPackagedConfiguration(t *testing.T) {
	text, err := os.ReadFile("../../deploy/herringbone.yml")
	if err != nil {
		t.Fatal(err)
	}
	var unedited Config
	if err := parseConfig(text, &unedited); err != nil || !cmp.Equal(unedited, Config{}) {
		t.Errorf("the file sets keys: %v\n%s", err, cmp.Diff(Config{}, unedited))
	}
	c := Default()
	examples := regexp.MustCompile(`(?m)^#(\w|  )`).ReplaceAll(text, []byte("$1"))
	if err := parseConfig(examples, &c); err != nil {
		t.Fatal(err)
	}
	if err := c.Validate(); err != nil || len(c.Warnings()) > 0 || c.Storage.Retention == 0 {
		t.Errorf("with the examples enabled: %v, the warnings %q and the retention period %v", err, c.Warnings(), c.Storage.Retention)
	}
}
