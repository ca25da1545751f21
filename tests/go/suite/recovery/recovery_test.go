// Programs that work in the background, and tests that look at them after a fixed time. Only those
// whose names begin with TestBug have a bug.
package recovery

import (
	"context"
	"errors"
	"os"
	"sync/atomic"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	clientv3 "go.etcd.io/etcd/client/v3"
	"golang.org/x/sync/errgroup"
)

func connect(t *testing.T) *clientv3.Client {
	client, err := clientv3.NewFromURL(os.Getenv("STORE_ADDRESS"))
	require.NoError(t, err)
	return client
}

func campaign(t *testing.T, attempts int) {
	client := connect(t)
	defer client.Close()
	var leads atomic.Bool
	go func() {
		for range attempts {
			if _, err := client.Put(t.Context(), "leader", ""); err == nil {
				leads.Store(true)
				return
			}
			time.Sleep(3 * time.Second)
		}
	}()
	time.Sleep(time.Second)
	require.True(t, leads.Load())
}

func TestRetriesAfterThreeSeconds(t *testing.T) { campaign(t, 2) }

func TestBugDropsTheError(t *testing.T) { campaign(t, 1) }

func TestGetsAnErrorInOtherWords(t *testing.T) {
	client := connect(t)
	save := func() error {
		if _, err := client.Put(t.Context(), "order", ""); err != nil {
			return errors.New("cannot save the order")
		}
		return nil
	}
	if err := save(); err != nil {
		t.Fatal("no order")
	}
}

func TestFailsBeforeItWaitsForItsGroup(t *testing.T) {
	client := connect(t)
	var group errgroup.Group
	var isSaved atomic.Bool
	group.Go(func() error {
		_, err := client.Put(t.Context(), "draft", "")
		isSaved.Store(err == nil)
		return err
	})
	time.Sleep(time.Second)
	require.True(t, isSaved.Load())
	require.NoError(t, group.Wait())
}

func keepRegistered(ctx context.Context, client *clientv3.Client) {
	for ctx.Err() == nil {
		lease, err := client.Grant(ctx, 15)
		if err != nil {
			continue
		}
		if _, err := client.Put(ctx, "member", "", clientv3.WithLease(lease.ID)); err != nil {
			continue
		}
		if renewals, err := client.KeepAlive(ctx, lease.ID); err == nil {
			for range renewals {
			}
		}
	}
}

// The panic must not close the client before the test is held.
func TestPanicsAtAMissingRegistration(t *testing.T) {
	client := connect(t)
	defer client.Close()
	go keepRegistered(t.Context(), client)
	time.Sleep(2 * time.Second)
	found, err := client.Get(t.Context(), "member")
	require.NoError(t, err)
	require.NotZero(t, found.Kvs[0].Lease)
}
