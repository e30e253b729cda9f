package e2e

import (
	"cmp"
	"fmt"
	"math"
	"net/http"
	"os"
	"regexp"
	"slices"
	"strconv"
	"time"
)

// limitSize gives the default tenant a size limit near the size of its files, applies it, and removes it again. The first cutoff
// must be where the model expects it from the list of files. Everything up to the last one must be gone for good, and nothing else,
// not even older samples that are written later.
func (h *history) limitSize() {
	setLimit := func(size string) {
		h.mustDo(http.MethodPatch, "/api/v1/admin/tenants/default", "application/json", `{"settings": {"retention_size": `+size+`}}`)
		h.expire()
	}
	h.expire()
	h.post("/-/compact") // The files then stay as they are until the limit applies.
	files := h.listFiles()
	if len(files) == 0 {
		return
	}
	live, logged := files.bytesAfter(math.MinInt64), len(h.loggedSizeCutoffs())
	limit := math.Floor(live * float64(70+h.rng.IntN(70)) / 100)
	setLimit(fmt.Sprintf(`"%.0fB"`, limit))
	setLimit("null") // Until then, another retention run can advance the cutoff.
	cutoffs := h.loggedSizeCutoffs()[logged:]

	// The limit keeps 80%, or 90% while compaction is due. The files may still have rows behind an earlier cutoff, which do not
	// count, and a cutoff within aggregates is rounded down to the hour. Each file's share is rounded too.
	oldest := slices.MinFunc(files, func(a, b listedFile) int { return cmp.Compare(a.minT, b.minT) })
	// If nothing has expired, the cutoff may have been rounded down to the oldest row that counts.
	first, rounding := max(int64(oldest.minT), h.sizeCutoff), float64(len(files))
	if len(cutoffs) > 0 {
		first = cutoffs[0]
		// If jobs were due, the limit has waited for them, and its cutoff follows from the files that they wrote.
		keptOfRewritten := h.listFiles().bytesAfter(cutoffs[len(cutoffs)-1] - 1)
		if kept := max(files.bytesAfter(first-1), keptOfRewritten); kept+rounding < 0.8*limit {
			h.t.Fatalf("a limit of %.0f bytes expired up to %d, which leaves only %.0f of %.0f bytes", limit, first, kept, live)
		}
	}
	if kept := files.bytesAfter(max(first+time.Hour.Milliseconds(), h.sizeCutoff)); kept-rounding > 0.9*limit {
		h.t.Fatalf("a limit of %.0f bytes has the cutoffs %v, which leave %.0f of %.0f bytes", limit, cutoffs, kept, live)
	}
	for _, cutoff := range cutoffs {
		h.sizeCutoff = max(h.sizeCutoff, cutoff)
		h.note("limit %.0f bytes to %.0f: %d samples expire up to %d", live, limit, h.model.remove(0, cutoff, everything), cutoff)
	}
}

type listedFile struct{ bytes, minT, maxT float64 }

type listedFiles []listedFile

// listFiles returns the live files of the default tenant.
func (h *history) listFiles() (files listedFiles) {
	answer, err := patient(func() (sqlAnswer, error) {
		return h.sqlRows("SELECT bytes, epoch_ms(min_time), epoch_ms(max_time) FROM system.files")
	})
	if err != nil {
		h.t.Fatal(err)
	}
	for _, row := range answer.Rows {
		var numbers [3]float64
		for i := range numbers {
			if numbers[i], err = strconv.ParseFloat(fmt.Sprint(row[i]), 64); err != nil {
				h.t.Fatal(err)
			}
		}
		files = append(files, listedFile{numbers[0], numbers[1], numbers[2]})
	}
	return files
}

// bytesAfter prorates the files by time.
func (files listedFiles) bytesAfter(cutoff int64) (bytes float64) {
	for _, f := range files {
		bytes += f.bytes * min(max((f.maxT-float64(cutoff))/(f.maxT-f.minT+1), 0), 1)
	}
	return bytes
}

var sizeCutoffLine = regexp.MustCompile(`msg="samples expired" tenant=default .* rule=size up_to=(\S+)`)

// loggedSizeCutoffs returns the default tenant's size cutoffs since the node started, in order.
func (h *history) loggedSizeCutoffs() (cutoffs []int64) {
	log, err := os.ReadFile(h.process.log)
	if err != nil {
		h.t.Fatal(err)
	}
	for _, match := range sizeCutoffLine.FindAllSubmatch(log, -1) {
		at, err := time.Parse(time.RFC3339, string(match[1]))
		if err != nil {
			h.t.Fatal(err)
		}
		cutoffs = append(cutoffs, at.UnixMilli())
	}
	return cutoffs
}
