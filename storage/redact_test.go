package storage

import (
	"errors"
	"math"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"
)

// While one tenant's files cannot be written, the errors that other clients get do not name that tenant.
func TestFlushErrorsNameNoTenant(t *testing.T) {
	r, ctx := newRig(t, nil), t.Context()
	blocker := filepath.Join(r.dir, "objects", "secret-customer")
	if err := os.WriteFile(blocker, nil, 0o600); err != nil {
		t.Fatal(err)
	}
	if _, err := r.store.Append(ctx, "secret-customer", floats("m", time.Now().UnixMilli())); err != nil {
		t.Fatal(err)
	}
	r.append(floats("m", time.Now().UnixMilli()))
	_, deleteErr := r.store.Delete(ctx, tenant, math.MinInt64, math.MaxInt64, all().Matchers)
	in := r.store
	flushErr := in.FlushDue(ctx)
	for what, err := range map[string]error{"delete": deleteErr, "flush": flushErr, "write": in.notFlushed()} {
		if err == nil || strings.Contains(err.Error(), "secret") || !strings.Contains(err.Error(), "see the server log") {
			t.Errorf("%s: %v", what, err)
		}
	}
	if hidden := (redactedError{}); !errors.As(flushErr, &hidden) || !strings.Contains(hidden.cause.Error(), "secret-customer") {
		t.Errorf("the cause is lost: %v", hidden.cause)
	}
}
