package config

import (
	"os"
	"path/filepath"
	"slices"
)

// This file has what the Helm chart needs. A pod keeps the configuration with which it was created, because a later one
// can need files, ports or keys that the pod lacks. Only a few keys follow the release.
//
// The chart uses variables instead of keys, because sidecars of the previous release read the same files and
// reject unknown keys.

const (
	// envLatestConfig lists files, separated by colons. The first one that exists is the latest configuration of the
	// release.
	envLatestConfig = "STARLING_LATEST_CONFIG"
	// envLogLevel has the value of an annotation of the pod.
	envLogLevel = "STARLING_LOG_LEVEL"
)

// isChartPod reports whether the sidecar runs in a pod from the chart or from `starling inject`. The pod definition
// decides that, because an upgrade can freeze the configuration. That of the previous release sets the variable too.
func isChartPod() bool { return os.Getenv(envLatestConfig) != "" }

// followLatest replaces security.deny, forward, and the methods and networks of the gateway in root with those of the
// latest configuration. If that has no gateway, it removes the gateway. If root is nil, because the pod lacks the
// annotation with its configuration, the result is the latest one.
func (c *Config) followLatest(root *node) (*node, Problems) {
	for _, file := range filepath.SplitList(os.Getenv(envLatestConfig)) {
		latest, err := c.readOptional(file)
		if err != nil {
			return root, problemsOf(file, "", err)
		}
		if latest == nil {
			continue
		}
		if root == nil {
			return latest, nil
		}
		copyKey(root, latest, "forward")
		copyKey(child(root, "security"), child(latest, "security"), "deny")
		for _, key := range []string{"methods", "default_method", "trusted_networks"} {
			copyKey(child(root, "gateway"), child(latest, "gateway"), key)
		}
		if child(latest, "gateway") == nil {
			copyKey(root, latest, "gateway")
		}
		break
	}
	return root, nil
}

// copyKey gives a key of the map to the value that it has in the map from, or removes it if from has none.
func copyKey(to, from *node, key string) {
	if to == nil || to.Kind != mapping {
		return
	}
	var entries []*node
	for entry := range slices.Chunk(to.Content, 2) {
		if entry[0].Value != key {
			entries = append(entries, entry...)
		}
	}
	if value := child(from, key); value != nil {
		entries = append(entries, &node{Kind: scalar, Tag: "!!str", Value: key}, value)
	}
	to.Content = entries
}

// skipLogLevel moves a mistake in the log level of a pod to c.Skipped, so that an annotation cannot stop the pod.
func (c *Config) skipLogLevel(problems Problems) Problems {
	i := slices.IndexFunc(problems, func(p Problem) bool { return p.Key == "log.level" })
	if i < 0 || os.Getenv(envLogLevel) == "" {
		return problems
	}
	skipped := problems[i]
	skipped.What += "; the value is from " + envLogLevel
	c.Skipped = append(c.Skipped, skipped)
	return slices.Delete(problems, i, i+1)
}
