package work

import (
	"context"
	"fmt"
	"net/http"
	"runtime"
	"strings"
	"testing"
)

func faultyWorker(i int) { _ = []int{0}[i] }

func recovered(run func()) (value any) {
	defer func() { value = recover() }()
	run()
	return nil
}

func TestPanicKeepsItsStack(t *testing.T) {
	for name, run := range map[string]func(){
		"Run":    func() { Run(2, func() {}, faultyWorker) },
		"nested": func() { EachPart(2, func(int) { EachPart(2, faultyWorker) }) },
		"EachWaiting": func() {
			EachWaiting(t.Context(), Cores(), 2, 2, func(_ context.Context, i int) error {
				faultyWorker(i)
				return nil
			})
		},
	} {
		value := recovered(run)
		text := fmt.Sprint(value)
		if !strings.Contains(text, "index out of range") || strings.Count(text, "work.faultyWorker") != 1 {
			t.Errorf("%s: the panic must name its cause and the faulty function:\n%s", name, text)
		}
		if _, ok := value.(runtime.Error); !ok {
			t.Errorf("%s: %T is not a runtime.Error", name, value)
		}
	}
}

func TestAbortedResponseIsNotWrapped(t *testing.T) {
	got := recovered(func() { EachPart(2, func(int) { panic(http.ErrAbortHandler) }) })
	if got != any(http.ErrAbortHandler) {
		t.Errorf("recovered %v", got)
	}
}
