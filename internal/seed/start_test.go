package seed

import (
	"fmt"
	"strings"
	"testing"
	"testing/synctest"
	"time"
)

type lastLog struct {
	testing.TB
	line string
}

func (l *lastLog) Logf(format string, args ...any) { l.line = fmt.Sprintf(format, args...) }

func TestLoggedStartReplays(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		t.Setenv("START", "")
		log := &lastLog{TB: t}
		first := Start(log)
		if !first.Equal(time.Now()) || SinceStart() != 0 {
			t.Errorf("without START, the start is %v, %v ago", first, SinceStart())
		}
		time.Sleep(50 * time.Hour)
		if again := Start(t); !again.Equal(first) {
			t.Errorf("the start moved from %v to %v during the test", first, again)
		}
		name, value, _ := strings.Cut(log.line, "=")
		t.Setenv(name, value)
		firstCalls.Clear() // A replay is a new process.
		if again := Start(t); !again.Equal(first) || SinceStart() != 50*time.Hour {
			t.Errorf("with %s, the start is %v, %v ago", log.line, again, SinceStart())
		}
		t.Setenv("START", "yesterday")
		if _, err := parseStart(time.Now()); err == nil {
			t.Error("START=yesterday was accepted")
		}
	})
}
