// The ways in which a test can react to an error. Only those whose names begin with TestBug have a
// bug.
package reports

import (
	"fmt"
	"os"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"
	clientv3 "go.etcd.io/etcd/client/v3"
)

func connect(t *testing.T) *clientv3.Client {
	client, err := clientv3.NewFromURL(os.Getenv("STORE_ADDRESS"))
	require.NoError(t, err)
	t.Cleanup(func() { client.Close() })
	return client
}

func TestGoesOnAfterItsComplaint(t *testing.T) {
	client := connect(t)
	response, err := client.Put(t.Context(), "a", "")
	assert.NoError(t, err)
	client.Get(t.Context(), "a")
	assert.Positive(t, response.Header.Revision)
}

func TestListsInItsCleanup(t *testing.T) {
	client := connect(t)
	defer client.Get(t.Context(), "", clientv3.WithPrefix())
	_, err := client.Put(t.Context(), "b", "")
	require.NoError(t, err)
}

func TestPanicsWithTheError(t *testing.T) {
	if _, err := connect(t).Put(t.Context(), "c", ""); err != nil {
		panic(err)
	}
}

func TestBugDereferencesNil(t *testing.T) {
	response, _ := connect(t).Put(t.Context(), "d", "")
	assert.Positive(t, response.Header.Revision)
}

func TestBugWritesTwiceAndLogsMuch(t *testing.T) {
	client := connect(t)
	if _, err := client.Put(t.Context(), "e", ""); err != nil {
		client.Put(t.Context(), "e", "")
	}
	found, err := client.Get(t.Context(), "e")
	require.NoError(t, err)
	assert.EqualValues(t, 1, found.Kvs[0].Version)
	for line := range 6000 {
		fmt.Println("line", line)
	}
}

func TestBugNeverWatchesAgain(t *testing.T) {
	client := connect(t)
	seen := make(chan bool, 1)
	go func() {
		for response := range client.Watch(t.Context(), "f", clientv3.WithRev(1)) {
			for range response.Events {
				seen <- true
			}
		}
	}()
	_, err := client.Put(t.Context(), "f", "")
	require.NoError(t, err)
	select {
	case <-seen:
	case <-time.After(8 * time.Second):
		t.Fatal("the event has not arrived")
	}
}
