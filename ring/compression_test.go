package ring

import (
	"bytes"
	"errors"
	"fmt"
	"net/http"
	"net/http/httptest"
	"sync/atomic"
	"testing"

	"github.com/klauspost/compress/s2"

	"herringbone/internal/seed"
	"herringbone/ring/peer"
	"herringbone/storage/series"
)

// containerScrape returns a batch with the labels of cAdvisor, and random values.
func containerScrape(t *testing.T, pods int) *series.Batch {
	rnd, b := seed.Rand(t), &series.Batch{}
	for pod := range pods {
		id := fmt.Sprintf("%016x%016x%016x%016x", rnd.Uint64(), rnd.Uint64(), rnd.Uint64(), rnd.Uint64())
		for metric := range 20 {
			b.Samples = append(b.Samples, series.Sample{T: 1e12 + int64(pod), V: rnd.Float64()})
			b.Entries = append(b.Entries, series.Entry{Samples: 1, Key: key(
				[2]string{"__name__", fmt.Sprint("container_metric_", metric)},
				[2]string{"id", "/kubepods.slice/kubepods-burstable.slice/cri-containerd-" + id + ".scope"},
				[2]string{"image", "registry.example/team/service:1.2.3"}, [2]string{"job", "kubelet"},
				[2]string{"name", id}, [2]string{"pod", "service-" + id[:15]},
			)})
		}
	}
	return b
}

// The receiver is upgraded and rolled back without the sender's knowledge.
func TestForwardedBatchIsCompressed(t *testing.T) {
	t.Parallel()
	var previousRelease atomic.Bool
	var requests, received atomic.Int64
	r := routerOfTwoShards(t, func(req *http.Request) {
		requests.Add(1)
		received.Add(req.ContentLength)
		if previousRelease.Load() {
			req.Header.Del("Content-Encoding")
		}
	})
	b := containerScrape(t, 100)
	for _, old := range []bool{true, false, true} {
		previousRelease.Store(old)
		if w, err := r.forward(t.Context(), 1, r.places.Epoch, "t", b); err != nil || w.Samples != len(b.Samples) {
			t.Fatalf("previous release: %t: stored %d samples: %v", old, w.Samples, err)
		}
		sent, perSample := requests.Swap(0), received.Swap(0)/int64(len(b.Samples))
		if old && sent != 2 || !old && (sent != 1 || perSample > 80) {
			t.Errorf("previous release: %t: %d requests with %d bytes per sample", old, sent, perSample)
		}
		if state := r.ring.peerOf(r.ring.nodesOf(1)[0]).State(); state != peer.Healthy {
			t.Errorf("previous release: %t: the receiver has the state %v", old, state)
		}
	}
}

func TestReadMessage(t *testing.T) {
	t.Parallel()
	const limit = 4 * compressedBlockBytes
	compressed := func(size int) []byte {
		var out bytes.Buffer
		if err := compress(&out, make([]byte, size)); err != nil {
			t.Fatal(err)
		}
		return out.Bytes()
	}
	var largeBlock bytes.Buffer
	w := s2.NewWriter(&largeBlock, s2.WriterConcurrency(1), s2.WriterBlockSize(limit))
	if err := errors.Join(w.EncodeBuffer(make([]byte, limit)), w.Close()); err != nil {
		t.Fatal(err)
	}
	valid := compressed(limit)
	for _, c := range []struct {
		name, encoding string
		body           []byte
		accepted       bool
	}{
		{"plain, from the previous release", "", make([]byte, limit), true},
		{"plain and too large", "", make([]byte, limit+1), false},
		{"expands beyond the limit", batchEncoding, compressed(100 * limit), false},
		{"a block is too large", batchEncoding, largeBlock.Bytes(), false},
		{"truncated", batchEncoding, valid[:len(valid)-1], false},
		{"not compressed", batchEncoding, make([]byte, 100), false},
		{"unknown encoding", "br", valid, false},
		{"compressed", batchEncoding, valid, true},
	} {
		req := httptest.NewRequest(http.MethodPost, "/", bytes.NewReader(c.body))
		req.Header.Set("Content-Encoding", c.encoding)
		var got bytes.Buffer
		err := readMessage(&got, httptest.NewRecorder(), req, limit)
		if c.accepted && (err != nil || got.Len() != limit) || !c.accepted && (!errors.Is(err, series.ErrInvalid) || got.Len() > limit) {
			t.Errorf("%s: read %d bytes: %v", c.name, got.Len(), err)
		}
	}
}
