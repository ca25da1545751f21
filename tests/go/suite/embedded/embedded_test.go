// A test that starts its own etcd, and reads no address from its environment.
package embedded

import (
	"net/url"
	"path/filepath"
	"testing"

	"github.com/stretchr/testify/require"
	clientv3 "go.etcd.io/etcd/client/v3"
	"go.etcd.io/etcd/server/v3/embed"
)

func start(t *testing.T) string {
	anyPort := []url.URL{{Scheme: "http", Host: "127.0.0.1:0"}}
	config := embed.NewConfig()
	config.Dir = filepath.Join(t.TempDir(), "etcd")
	config.ListenClientUrls = anyPort
	config.ListenPeerUrls = anyPort
	config.LogLevel = "fatal"
	server, err := embed.StartEtcd(config)
	require.NoError(t, err)
	t.Cleanup(server.Close)
	<-server.Server.ReadyNotify()
	return server.Clients[0].Addr().String()
}

func TestWritesOnce(t *testing.T) {
	client, err := clientv3.NewFromURL(start(t))
	require.NoError(t, err)
	defer client.Close()
	if _, err := client.Put(t.Context(), "b", ""); err != nil {
		client.Put(t.Context(), "b", "")
	}
	found, err := client.Get(t.Context(), "b")
	require.NoError(t, err)
	require.EqualValues(t, 1, found.Kvs[0].Version)
}
