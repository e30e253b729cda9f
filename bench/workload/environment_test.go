package workload

import (
	"os"
	"path/filepath"
	"testing"
)

func TestServersDoNotInheritMemorySettings(t *testing.T) {
	t.Setenv("GOGC", "400")
	t.Setenv("GOMEMLIMIT", "1GiB")
	t.Setenv("OTHER", "inherited")
	s := &Server{Dir: t.TempDir(), Peer: Peer{Binary: "sh", Args: []string{"-c", `printf %s "$GOGC,$GOMEMLIMIT,$OTHER"`}}}
	if err := s.launch(); err != nil {
		t.Fatal(err)
	}
	<-s.ended
	if got, err := os.ReadFile(filepath.Join(s.Dir, "log")); err != nil || string(got) != ",,inherited" {
		t.Errorf("the server saw %q, want only OTHER: %v", got, err)
	}
}
