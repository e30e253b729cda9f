package e2e

import (
	"encoding/json"
	"fmt"
	"net/http"
	"time"
)

// limitSize gives the default tenant a size limit that its files exceed, applies it, and removes it again. Everything up to the
// cutoff that the node reports must be gone for good, and nothing else, not even older samples that are written later.
func (h *history) limitSize() {
	setLimit := func(size string) {
		h.mustDo(http.MethodPatch, "/api/v1/admin/tenants/default", "application/json", `{"settings": {"retention_size": `+size+`}}`)
		h.expire()
	}
	setLimit(`"1TiB"`)
	defer setLimit("null")
	live, before := h.sizeStatus()
	if live == 0 {
		return
	}
	limit := live * int64(70+h.rng.IntN(40)) / 100
	setLimit(fmt.Sprintf(`"%dB"`, limit))
	setLimit(`"1TiB"`) // Until then, an early retention run can advance the cutoff.
	_, after := h.sizeStatus()
	if after.ExpiredAt.After(before.ExpiredAt) { // Otherwise enough had expired before.
		h.note("limit %d bytes to %d: %d samples expire up to %d", live, limit, h.model.remove(0, after.Cutoff.UnixMilli(), everything), after.Cutoff.UnixMilli())
	}
}

type sizeCutoff struct {
	Tenant, Rule string
	Cutoff       time.Time
	ExpiredAt    time.Time `json:"expired_at"`
}

// sizeStatus returns the default tenant's live bytes, and the cutoff of its latest size tombstone.
func (h *history) sizeStatus() (live int64, cutoff sizeCutoff) {
	var status struct {
		Data struct {
			Retention []sizeCutoff
			Limits    []struct {
				Used    int64 `json:"used_bytes"`
				Garbage int64 `json:"garbage_bytes"`
			} `json:"size_limits"`
		}
	}
	text := h.mustDo(http.MethodGet, "/api/v1/status/compactor", "", "")
	if err := json.Unmarshal([]byte(text), &status); err != nil || len(status.Data.Limits) != 1 {
		h.t.Fatalf("no size limit in %s: %v", text, err)
	}
	for _, r := range status.Data.Retention {
		if r.Tenant == "default" && r.Rule == "size" {
			cutoff = r
		}
	}
	return status.Data.Limits[0].Used - status.Data.Limits[0].Garbage, cutoff
}
