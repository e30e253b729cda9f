package objectstore

import (
	"context"
	"crypto/rand"
	"errors"
	"fmt"
	"strings"
	"time"

	"herringbone/internal/work"
	"herringbone/storage/bucket"
)

const (
	// probePrefix starts with a dot, which bucket.CheckName rejects. So no bucket.Bucket lists a probe, and even one that is left
	// behind counts neither as an orphan nor as the content of a bucket that has to be empty.
	probePrefix = ".herringbone-probe-"
	// abandonedAfter is the age at which a probe no longer belongs to a running check.
	abandonedAfter = time.Hour
)

// Probe writes, reads, lists and deletes a small object, and returns the first step that fails. It also deletes the probes of
// checks that were killed. It touches no other object, and can run on several machines at once.
func (s *Store) Probe(ctx context.Context) error {
	name := probePrefix + rand.Text()
	if err := s.Put(ctx, name, strings.NewReader(name), int64(len(name))); err != nil {
		return fmt.Errorf("write a test object: %w", err)
	}
	err := s.readProbe(ctx, name)
	var abandoned []string
	if err == nil {
		abandoned, err = s.listProbes(ctx, name)
	}
	for _, probe := range append(abandoned, name) {
		if deleteErr := s.Delete(context.WithoutCancel(ctx), probe); deleteErr != nil {
			return errors.Join(err, fmt.Errorf("delete the test object %s: %w", probe, deleteErr))
		}
	}
	if err != nil {
		return err
	}
	// A node finds the end of the catalog log by requesting an object that does not exist.
	if _, err := s.Stat(ctx, name+"-missing"); err != nil && !errors.Is(err, bucket.ErrNotFound) {
		return fmt.Errorf("look up a missing object, which needs the permission to list the whole bucket: %w", err)
	}
	return nil
}

// readProbe reads a probe, whose content is its name, as a node reads a file: first its size, and then a range.
func (s *Store) readProbe(ctx context.Context, name string) error {
	const offset = 1
	content := make([]byte, len(name)-offset)
	info, err := s.Stat(ctx, name)
	if err == nil {
		_, err = s.Get(ctx, name, content, offset)
	}
	if err != nil {
		return fmt.Errorf("read the test object: %w", err)
	}
	if info.Size != int64(len(name)) || string(content) != name[offset:] {
		return errors.New("read the test object: its content differs from what was written")
	}
	return nil
}

// listProbes waits until a probe is listed, because the listings of some stores lag. It returns the abandoned ones.
func (s *Store) listProbes(ctx context.Context, name string) (abandoned []string, err error) {
	for deadline := time.Now().Add(s.options.Patience); time.Now().Before(deadline); {
		written := map[string]time.Time{}
		err := s.List(ctx, probePrefix, func(i bucket.Info) error {
			written[i.Name] = i.Modified
			return nil
		})
		if err != nil {
			return nil, fmt.Errorf("list the test object: %w", err)
		}
		if now, listed := written[name]; listed { // The store's clock, which may differ from this machine's.
			for other, at := range written {
				if strings.HasPrefix(other, probePrefix) && now.Sub(at) > abandonedAfter {
					abandoned = append(abandoned, other)
				}
			}
			return abandoned, nil
		}
		if err := work.Sleep(ctx, recheckEvery); err != nil {
			return nil, err
		}
	}
	return nil, errors.New("list the test object: it is missing from the listing")
}
