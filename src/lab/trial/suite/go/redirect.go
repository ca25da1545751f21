// Hook of etcd's client, which makes it connect to the cluster of the run instead of the server
// that the test has started.
package hook

import (
	"strings"
	_ "unsafe"
)

// A hook can import only what its package does, and clients before 3.5 do not import os.
//
//go:linkname kvraftEnvironment syscall.runtime_envs
func kvraftEnvironment() []string

func kvraftEndpoints(own []string) []string {
	const prefix = "KVRAFT_GO_REDIRECT="
	for _, variable := range kvraftEnvironment() {
		if strings.HasPrefix(variable, prefix) {
			return strings.Split(variable[len(prefix):], ",")
		}
	}
	return own
}

func kvraftRedirect(own *Config) *Config {
	if own == nil || kvraftEndpoints(nil) == nil {
		return own
	}
	config := *own
	config.Endpoints = kvraftEndpoints(nil)
	config.TLS = nil
	return &config
}
