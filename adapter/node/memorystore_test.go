package node

import (
	"context"
	"errors"
	"io"
	"maps"
	"slices"
	"strings"
	"sync"
	"time"

	"herringbone/storage/bucket"
	"herringbone/storage/bucket/objectstore"
)

// memoryStore is an object store that counts its requests. It needs no network, which would stop a simulated clock.
type memoryStore struct {
	mu           sync.Mutex
	objects      map[string]memoryObject
	requests     int
	fileRequests int // Those for Parquet files.
}

type memoryObject struct {
	bucket.Info
	data   []byte
	writer string
}

// begin locks the store and counts a request. The caller unlocks it.
func (s *memoryStore) begin(name string) {
	s.mu.Lock()
	s.requests++
	if strings.HasSuffix(name, ".parquet") {
		s.fileRequests++
	}
}

func (s *memoryStore) Put(_ context.Context, name string, b objectstore.Body) error {
	data := make([]byte, b.Size)
	if _, err := io.ReadFull(b.Reader(), data); err != nil {
		return err
	}
	s.begin(name)
	defer s.mu.Unlock()
	if _, exists := s.objects[name]; exists {
		return bucket.ErrExists
	}
	s.objects[name] = memoryObject{bucket.Info{Name: name, Size: b.Size, Modified: time.Now()}, data, b.Writer}
	return nil
}

func (s *memoryStore) Copy(context.Context, objectstore.Client, string, [32]byte) error {
	return errors.ErrUnsupported
}

func (s *memoryStore) find(name string) (memoryObject, error) {
	s.begin(name)
	defer s.mu.Unlock()
	o, exists := s.objects[name]
	if !exists {
		return o, bucket.ErrNotFound
	}
	return o, nil
}

func (s *memoryStore) Get(_ context.Context, name string, p []byte, off int64) (int64, error) {
	o, err := s.find(name)
	if err == nil {
		copy(p, o.data[off:])
	}
	return o.Size, err
}

func (s *memoryStore) Stat(_ context.Context, name string) (bucket.Info, string, error) {
	o, err := s.find(name)
	return o.Info, o.writer, err
}

func (s *memoryStore) Delete(_ context.Context, name string) error {
	s.begin(name)
	defer s.mu.Unlock()
	delete(s.objects, name)
	return nil
}

// List returns short pages, so that longer listings show as more requests.
func (s *memoryStore) List(_ context.Context, prefix, page string) (objects []bucket.Info, next string, err error) {
	const pageSize = 50
	s.begin(prefix)
	defer s.mu.Unlock()
	for _, name := range slices.Sorted(maps.Keys(s.objects)) {
		if name <= page || !strings.HasPrefix(name, prefix) {
			continue
		}
		if len(objects) == pageSize {
			return objects, objects[pageSize-1].Name, nil
		}
		objects = append(objects, s.objects[name].Info)
	}
	return objects, "", nil
}

// size returns the number and the bytes of the objects with a prefix.
func (s *memoryStore) size(prefix string) (objects, bytes int) {
	s.mu.Lock()
	defer s.mu.Unlock()
	for name, o := range s.objects {
		if strings.HasPrefix(name, prefix) {
			objects++
			bytes += len(o.data)
		}
	}
	return objects, bytes
}

// takeRequests returns the numbers of requests since its last call.
func (s *memoryStore) takeRequests() (all, files int) {
	s.mu.Lock()
	defer s.mu.Unlock()
	all, files = s.requests, s.fileRequests
	s.requests, s.fileRequests = 0, 0
	return all, files
}
