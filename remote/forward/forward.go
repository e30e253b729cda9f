// Package forward sends stored samples on to remote-write receivers. The queue format is in ../FORMAT.md.
package forward

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io/fs"
	"log/slog"
	"net/url"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync"

	remoteapi "github.com/prometheus/client_golang/exp/api/remote"
	"github.com/prometheus/client_golang/prometheus"
	"github.com/prometheus/common/model"
	promconfig "github.com/prometheus/prometheus/config"

	"herringbone/internal/instrument"
	"herringbone/storage/series"
)

// Options configures a Forwarder.
type Options struct {
	// Receivers has the format of Prometheus' remote_write block.
	Receivers []*promconfig.RemoteWriteConfig
	// Dir holds one queue directory per receiver. It is created if needed.
	Dir string
	// MaxBytes limits each receiver's queue on disk. Above it, the oldest samples are dropped.
	MaxBytes int64
	// TenantHeader is the header that carries the tenant, or "" to send none.
	TenantHeader string
	// SingleTenant forwards the default tenant without a tenant header, unless the receiver configures one. If
	// multi-tenancy is enabled later, other tenants are still kept apart.
	SingleTenant bool
	// OtherTenants says whether tenants other than the default one are forwarded.
	OtherTenants OtherTenants
	// ExcludeImports keeps batches with the import origin from being forwarded.
	ExcludeImports bool
	Registerer     prometheus.Registerer
	Logger         *slog.Logger
}

// Forwarder sends stored samples on to remote-write receivers through queues on disk, at least once and in order per
// tenant. It is safe for concurrent use.
type Forwarder struct {
	queues         []*queue
	excludeImports bool
}

// Open opens the queues. The receivers must have passed CheckReceivers.
func Open(o Options) (*Forwarder, error) {
	f := &Forwarder{excludeImports: o.ExcludeImports}
	if err := warnOfOrphanedQueues(o); err != nil || len(o.Receivers) == 0 {
		return f, err
	}
	m := newForwardMetrics(o.Registerer)
	for _, r := range o.Receivers {
		warnOfSettings(r, o)
		q, err := openQueue(r, o, m)
		if err != nil {
			return nil, fmt.Errorf("open the forwarding queue of receiver %s: %w", nameOf(r), err)
		}
		f.queues = append(f.queues, q)
	}
	return f, nil
}

// nameOf is the name of a receiver in metrics, in the server log and on disk.
func nameOf(r *promconfig.RemoteWriteConfig) string { return cmp.Or(r.Name, r.URL.Host) }

// CheckReceivers returns an error, which wraps series.ErrInvalid, for the first invalid receiver.
func CheckReceivers(list []*promconfig.RemoteWriteConfig) error {
	var names []string
	for i, r := range list {
		err := errors.New("the entry is empty")
		if r != nil {
			err = r.Validate(model.UTF8Validation)
		}
		switch {
		case err != nil:
		case r.ProtobufMessage != remoteapi.WriteV1MessageType:
			err = fmt.Errorf("protobuf_message must be %s", remoteapi.WriteV1MessageType)
		case len(r.QueueConfig.ShardByLabels) > 0:
			err = errors.New("queue_config.shard_by_labels is not supported, because each tenant's requests are sent in order")
		case r.ConvertNHCBToClassic:
			err = errors.New("convert_nhcb_to_classic is not supported: remove it, and set send_native_histograms to false if the receiver cannot store custom buckets")
		case slices.Contains(names, nameOf(r)):
			err = fmt.Errorf("another receiver is also named %s; give each receiver a unique name", nameOf(r))
		}
		if err != nil {
			return series.Errorf(series.ErrInvalid, "remote_write[%d]: %w", i, err)
		}
		names = append(names, nameOf(r))
	}
	return nil
}

// warnOfSettings logs the settings of a copied remote_write block that do not do what they do in Prometheus.
func warnOfSettings(r *promconfig.RemoteWriteConfig, o Options) {
	defaults := promconfig.DefaultRemoteWriteConfig
	var ignored []string
	for setting, changed := range map[string]bool{
		"queue_config.capacity":                r.QueueConfig.Capacity != defaults.QueueConfig.Capacity,
		"queue_config.min_shards":              r.QueueConfig.MinShards != defaults.QueueConfig.MinShards,
		"queue_config.max_shards":              r.QueueConfig.MaxShards != defaults.QueueConfig.MaxShards,
		"metadata_config.max_samples_per_send": r.MetadataConfig.MaxSamplesPerSend != defaults.MetadataConfig.MaxSamplesPerSend,
		"failed_request_logging":               r.FailedRequestLogging,
	} {
		if changed {
			ignored = append(ignored, setting)
		}
	}
	if len(ignored) > 0 {
		slices.Sort(ignored)
		o.Logger.Warn("these forwarding settings have no effect", "receiver", nameOf(r), "settings", strings.Join(ignored, ", "))
	}
	if _, tenant := splitTenantHeader(r.Headers, o.TenantHeader); tenant != "" && !o.SingleTenant && o.OtherTenants == SendOthers {
		o.Logger.Warn("the configured tenant header applies only to the default tenant; other tenants are forwarded under their own names, "+
			"so a tenant whose name equals the header's value is merged with the default tenant at the receiver",
			"receiver", nameOf(r), "header", o.TenantHeader, "value", tenant)
	}
}

const queueSuffix = ".queue"

func warnOfOrphanedQueues(o Options) error {
	entries, err := os.ReadDir(o.Dir)
	if errors.Is(err, fs.ErrNotExist) {
		return nil
	}
	for _, entry := range entries {
		dir := filepath.Join(o.Dir, entry.Name())
		if strings.HasSuffix(dir, queueSuffix) && !slices.ContainsFunc(o.Receivers, func(r *promconfig.RemoteWriteConfig) bool { return dir == dirOf(o, r) }) {
			o.Logger.Warn("found the forwarding queue of a receiver that is no longer configured; delete the directory if you do not need it", "dir", dir)
		}
	}
	return err
}

func dirOf(o Options, r *promconfig.RemoteWriteConfig) string {
	return filepath.Join(o.Dir, url.PathEscape(nameOf(r))+queueSuffix)
}

// Forward durably queues a stored batch for every receiver. What cannot be queued is counted and logged: the write
// itself has succeeded.
func (f *Forwarder) Forward(t series.Tenant, b *series.Batch) {
	if f.excludeImports && b.Origin == series.OriginImport {
		return
	}
	for _, q := range f.queues {
		if !q.accepts(t) {
			continue
		}
		q.encode(t, b, func(records [][]byte) {
			if err := q.add(t, records); err != nil {
				size := 0
				for _, r := range records {
					size += len(r)
				}
				q.lose(int64(size), "the queue cannot be written", err)
			}
		})
	}
}

// Run sends queued samples until ctx is done. The rest is sent after the next start.
func (f *Forwarder) Run(ctx context.Context) error {
	var wg sync.WaitGroup
	for _, q := range f.queues {
		wg.Go(func() { q.run(ctx) })
	}
	wg.Wait()
	return nil
}

// forwardMetrics all have the label receiver.
type forwardMetrics struct {
	factory                          instrument.Factory
	sent, rejected, expired, dropped *prometheus.CounterVec
	retrying                         *prometheus.GaugeVec
}

func newForwardMetrics(reg prometheus.Registerer) *forwardMetrics {
	f := instrument.New(reg, "herringbone_forward_")
	return &forwardMetrics{
		factory:  f,
		sent:     f.CounterVec("sent_samples_total", "Samples acknowledged by the receiver.", "receiver"),
		rejected: f.CounterVec("refused_samples_total", "Samples in requests that the receiver rejected permanently. The receiver may have stored some of them.", "receiver"),
		expired:  f.CounterVec("expired_samples_total", "Samples not sent because they were older than queue_config.sample_age_limit.", "receiver"),
		dropped:  f.CounterVec("dropped_bytes_total", "Bytes lost from the queue because it was full, corrupt or not writable.", "receiver"),
		retrying: f.GaugeVec("retrying_requests", "Requests to the receiver that have failed and are being retried. The later samples of their tenants wait.", "receiver"),
	}
}
