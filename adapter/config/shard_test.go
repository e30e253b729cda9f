package config

import "testing"

func TestShardSettings(t *testing.T) {
	k := ClusterConfig{Replicas: 3, Ordinal: new(5)}
	if err := k.validateShard(); err != nil || *k.AssignedShard() != 1 {
		t.Errorf("ordinal 5 selects shard %d: %v", *k.AssignedShard(), err)
	}
	for i, k := range []ClusterConfig{{Shard: new(-1)}, {Shard: new(1000)}, {Ordinal: new(-1)}, {Ordinal: new(3000)}, {Shard: new(0), Ordinal: new(0)}} {
		if k.Replicas = 3; k.validateShard() == nil {
			t.Errorf("invalid settings %d were accepted", i)
		}
	}
}

// The Helm chart does not know the address family of a pod.
func TestAdvertisedAddressInBrackets(t *testing.T) {
	for given, want := range map[string]string{"[127.0.0.1]:9295": "127.0.0.1:9295", "[::1]:9295": "[::1]:9295"} {
		if got := (ClusterConfig{Advertise: given}).Address(); got != want {
			t.Errorf("%s is advertised as %s", given, got)
		}
	}
}
