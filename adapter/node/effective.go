package node

import (
	"cmp"
	"errors"
	"fmt"
	"path/filepath"

	"go.yaml.in/yaml/v3"

	"herringbone/adapter/config"
	"herringbone/adapter/datadir"
	"herringbone/internal/human"
)

// automaticValues returns, by key, the values of the settings that are chosen automatically if they are 0.
func (n *node) automaticValues(c config.Config) (map[string]string, error) {
	limit, limitErr := Memory()
	process, processErr := processLimit(c)
	store, storeErr := n.storageOptions(c)
	query, queryErr := queryMemorySize(c)
	results, resultsErr := resultsMemory(c.Query)
	queue, queueErr := defaultWALLimit(n.options.DataDir)
	workers := sqlWorkers(c, process, "", false)
	values := map[string]string{
		"storage.memory":                   human.Bytes(store.MemoryBytes),
		"storage.memory_per_generation":    fmt.Sprintf("%s plus %s per series", human.Bytes(store.GenerationBytes), human.Bytes(store.GenerationBytesPerSeries)),
		"storage.max_log":                  human.Bytes(store.MaxLogBytes),
		"storage.max_format_version":       fmt.Sprint(c.Storage.Format()),
		"storage.index_cache":              human.Bytes(store.IndexCacheBytes),
		"storage.page_cache":               human.Bytes(store.PageCacheBytes),
		"storage.max_open_files":           fmt.Sprint(n.descriptors.Reads + n.descriptors.Background),
		"web.max_connections":              fmt.Sprint(n.descriptors.Connections),
		"remote_write.max_bytes_in_flight": human.Bytes(c.RemoteWrite.Options(limit).MaxInFlightBytes),
		"forward.max_queue":                human.Bytes(queue),
		"query.memory":                     human.Bytes(query),
		"query.results_memory":             human.Bytes(results),
		"query.max_concurrency":            fmt.Sprint(c.Query.Slots(query)),
		"rules.max_concurrency":            fmt.Sprint(c.Rules.Slots(query)),
		"sql.max_concurrency":              fmt.Sprint(workers.Children),
		"sql.threads":                      fmt.Sprint(workers.ThreadsFor(workers.MemoryBytes)),
		"runtime.memory_limit":             human.Bytes(process),
	}
	if n.compactor != nil {
		values["compaction.concurrency"] = fmt.Sprint(n.compactor.Concurrency())
		values["compaction.memory"] = human.Bytes(n.compactor.MemoryBytes())
	}
	if size, err := datadir.TenthOfDisk(cmp.Or(c.Cache.Dir, filepath.Join(n.options.DataDir, "cache"))); err == nil { // Only object storage has one.
		values["cache.size"] = human.Bytes(size)
	}
	return values, errors.Join(limitErr, processErr, storeErr, queryErr, resultsErr, queueErr)
}

// effectiveConfig returns c as YAML. Automatic values are comments, so that the text is still an equivalent configuration file.
func (n *node) effectiveConfig(c config.Config) ([]byte, error) {
	var root yaml.Node
	values, err := n.automaticValues(c)
	if err := errors.Join(err, root.Encode(c)); err != nil {
		return nil, err
	}
	for i := 0; i+1 < len(root.Content); i += 2 {
		block, settings := root.Content[i].Value, root.Content[i+1].Content
		for j := 0; j+1 < len(settings); j += 2 {
			if text, v := values[block+"."+settings[j].Value], settings[j+1]; text != "" && (v.Value == "0" || v.Value == "0B") {
				v.LineComment = "automatic: " + text
			}
		}
	}
	return yaml.Marshal(&root)
}
