// Hook of etcd's client, which makes it connect to the cluster of the run instead of the server
// that the test has started.
package hook

import (
	"os"
	"strings"
)

func kvraftEndpoints(own []string) []string {
	if endpoints := os.Getenv("KVRAFT_GO_REDIRECT"); endpoints != "" {
		return strings.Split(endpoints, ",")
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
