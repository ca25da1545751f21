// The tests of test_store.py, with subtests, testify and etcd's own client.
package store

import (
	"os"
	"os/exec"
	"testing"

	"github.com/stretchr/testify/require"
	clientv3 "go.etcd.io/etcd/client/v3"
)

func connect(t *testing.T) *clientv3.Client {
	address := os.Getenv("STORE_ADDRESS")
	if address == "" {
		t.Skip("STORE_ADDRESS is not set")
	}
	client, err := clientv3.NewFromURL(address)
	require.NoError(t, err)
	t.Cleanup(func() { client.Close() })
	return client
}

func TestStore(t *testing.T) {
	t.Run("makes no call", func(t *testing.T) { require.FileExists(t, "store_test.go") })
	t.Run("is skipped", func(t *testing.T) { t.Skip() })
	for _, key := range []string{"stops", "stops at 'a/b' $(too)"} {
		t.Run(key, func(t *testing.T) {
			t.Parallel()
			client := connect(t)
			defer func() {
				_, err := client.Delete(t.Context(), key)
				require.NoError(t, err)
			}()
			_, err := client.Put(t.Context(), key, "")
			require.NoError(t, err)
		})
	}
	t.Run("writes once", func(t *testing.T) {
		client := connect(t)
		if _, err := client.Put(t.Context(), "b", ""); err != nil {
			t.Log("retrying after", err)
			client.Put(t.Context(), "b", "")
		}
		found, err := client.Get(t.Context(), "b")
		require.NoError(t, err)
		require.EqualValues(t, 1, found.Kvs[0].Version)
	})
}

func TestNeedsATool(t *testing.T) {
	if _, err := exec.LookPath("store-tool"); err != nil {
		t.Skip(err)
	}
	_, err := connect(t).Put(t.Context(), "c", "")
	require.NoError(t, err)
}
