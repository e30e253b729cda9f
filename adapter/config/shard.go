package config

import (
	"errors"
	"fmt"

	"herringbone/storage/manifest"
)

// AssignedShard returns the shard that cluster.shard or cluster.ordinal selects, or nil.
func (k ClusterConfig) AssignedShard() *int {
	if k.Ordinal != nil {
		return new(*k.Ordinal / k.Replicas)
	}
	return k.Shard
}

func (k ClusterConfig) validateShard() error {
	switch {
	case k.Shard != nil && k.Ordinal != nil:
		return errors.New("set either cluster.shard or cluster.ordinal, not both")
	case k.Shard != nil && (*k.Shard < 0 || *k.Shard >= manifest.MostShards):
		return fmt.Errorf("cluster.shard is %d, but must be between 0 and %d", *k.Shard, manifest.MostShards-1)
	case k.Ordinal != nil && (*k.Ordinal < 0 || k.Replicas > 1 && *k.AssignedShard() >= manifest.MostShards): // --cluster.join sets Replicas later.
		return fmt.Errorf("cluster.ordinal is %d, but must be between 0 and %d", *k.Ordinal, manifest.MostShards*k.Replicas-1)
	}
	return nil
}
