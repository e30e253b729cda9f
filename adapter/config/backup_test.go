package config

import (
	"fmt"
	"strings"
	"testing"
)

func TestMistypedBackupURL(t *testing.T) {
	for to, valid := range map[string]bool{
		"s3:/b/p": false, "s3:b": false, "S3//b": false, "gs;//b": false, `azure:\\c`: false, " s3:/b": false, "file:/b": false, "s4://b": false,
		"s3://bucket/p": true, "./s3:/b": true, "s3/b": true, "/mnt/a:/b": true, "backup-12:00": true,
	} {
		c := Default()
		c.Backup.To = to
		if err := c.validateBackup(); (err == nil) != valid {
			t.Errorf("%q: %v", to, err)
		}
	}
}

func TestBackupThatWouldBeLostIsRejected(t *testing.T) {
	for text, want := range map[string]string{
		"backup: {every: 5m}":                  "set backup.to",
		"backup: {keep: 1y}":                   "set backup.to",
		"backup: {to: ~/backups}":              "use an absolute path",
		"backup: {to: ./~/backups, keep: 1y}":  "",
		"backup: {every: 1m, keep: 30d}":       "",
		"backup: {bucket: {region: eu-west1}}": "",
	} {
		if err := validateText(text); (err == nil) != (want == "") || !strings.Contains(fmt.Sprint(err), want) {
			t.Errorf("%s: got %v, want %q", text, err, want)
		}
	}
}
