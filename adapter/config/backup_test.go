package config

import "testing"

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

func TestBackupToATildePathWarns(t *testing.T) {
	for to, warnings := range map[string]int{"~/backups": 1, "./~/backups": 0} {
		c := Default()
		if c.Backup.To = to; len(c.Warnings()) != warnings {
			t.Errorf("%q: %q", to, c.Warnings())
		}
	}
}
