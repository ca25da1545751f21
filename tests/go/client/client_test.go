// Package client_test uses etcd's own client on the cluster in ETCDCTL_ENDPOINTS.
package client_test

import (
	"context"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"strconv"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"go.etcd.io/etcd/api/v3/v3rpc/rpctypes"
	clientv3 "go.etcd.io/etcd/client/v3"
	"go.etcd.io/etcd/client/v3/concurrency"
)

// must returns the value of a call that cannot fail on a healthy cluster.
func must[T any](value T, err error) T {
	if err != nil {
		panic(err)
	}
	return value
}

func expect[T comparable](t *testing.T, found, expected T) {
	t.Helper()
	if found != expected {
		t.Fatalf("expected %v, but found %v", expected, found)
	}
}

func connect(t *testing.T) *clientv3.Client {
	client := must(clientv3.New(clientv3.Config{
		Endpoints:        strings.Split(os.Getenv("ETCDCTL_ENDPOINTS"), ","),
		DialTimeout:      time.Minute,
		RejectOldCluster: true,
	}))
	t.Cleanup(func() { expect(t, client.Close(), nil) })
	return client
}

func newSession(t *testing.T) *concurrency.Session {
	return must(concurrency.NewSession(connect(t)))
}

func TestTransactionsAndHistory(t *testing.T) {
	ctx, client := t.Context(), connect(t)
	// Another member could serve the watch before it has applied the compaction.
	client.SetEndpoints(client.Endpoints()[0])
	first := must(client.Put(ctx, "history", "a")).Header.Revision
	swap := func() bool {
		isUnchanged := clientv3.Compare(clientv3.ModRevision("history"), "=", first)
		txn := client.Txn(ctx).If(isUnchanged).Then(clientv3.OpPut("history", "b"))
		return must(txn.Commit()).Succeeded
	}
	expect(t, swap(), true)
	expect(t, swap(), false)
	old := must(client.Get(ctx, "history", clientv3.WithRev(first)))
	expect(t, string(old.Kvs[0].Value), "a")
	must(client.Compact(ctx, first+1))
	_, err := client.Get(ctx, "history", clientv3.WithRev(first))
	expect(t, err, rpctypes.ErrCompacted)
	refusal := <-client.Watch(ctx, "history", clientv3.WithRev(first))
	expect(t, refusal.Err(), rpctypes.ErrCompacted)
}

func TestRangeStream(t *testing.T) {
	ctx, client := t.Context(), connect(t)
	for number := range 25 {
		must(client.Put(ctx, fmt.Sprintf("stream/%02d", number), "v"))
	}
	stream := must(client.GetStream(ctx, "stream/", clientv3.WithPrefix()))
	list := must(clientv3.GetStreamToGetResponse(stream))
	expect(t, list.Count, 25)
	expect(t, string(list.Kvs[24].Key), "stream/24")
}

func TestWatchSeesALeaseEnd(t *testing.T) {
	ctx, client := t.Context(), connect(t)
	lease := must(client.Grant(ctx, 600)).ID
	put := must(client.Put(ctx, "leased", "v", clientv3.WithLease(lease))).Header.Revision
	events := client.Watch(ctx, "leased", clientv3.WithRev(put+1), clientv3.WithPrevKV())
	expect(t, (<-must(client.KeepAlive(ctx, lease))).TTL, 600)
	must(client.Revoke(ctx, lease))
	event := (<-events).Events[0]
	expect(t, event.Type, clientv3.EventTypeDelete)
	expect(t, string(event.PrevKv.Value), "v")
}

// inParallel calls `work` five times in each of four sessions.
func inParallel(t *testing.T, work func(*concurrency.Session)) {
	var workers sync.WaitGroup
	for range 4 {
		session := newSession(t)
		workers.Go(func() {
			for range 5 {
				work(session)
			}
		})
	}
	workers.Wait()
}

func valueOf(t *testing.T, client *clientv3.Client, key string) string {
	return string(must(client.Get(t.Context(), key)).Kvs[0].Value)
}

func increment(number string) string {
	return strconv.Itoa(must(strconv.Atoi(number)) + 1)
}

func TestMutexProtectsACounter(t *testing.T) {
	ctx, client := t.Context(), connect(t)
	must(client.Put(ctx, "locked", "0"))
	inParallel(t, func(session *concurrency.Session) {
		lock := concurrency.NewLocker(session, "mutex")
		lock.Lock()
		defer lock.Unlock()
		must(client.Put(ctx, "locked", increment(valueOf(t, client, "locked"))))
	})
	expect(t, valueOf(t, client, "locked"), "20")
}

func TestMutexEndsWithItsSession(t *testing.T) {
	ctx, holder := t.Context(), newSession(t)
	expect(t, concurrency.NewMutex(holder, "held").Lock(ctx), nil)
	other := concurrency.NewMutex(newSession(t), "held")
	expect(t, errors.Is(other.TryLock(ctx), concurrency.ErrLocked), true)
	expect(t, holder.Close(), nil)
	expect(t, other.Lock(ctx), nil)
}

func TestTransactionalMemoryProtectsACounter(t *testing.T) {
	client := connect(t)
	must(client.Put(t.Context(), "stm", "0"))
	inParallel(t, func(session *concurrency.Session) {
		must(concurrency.NewSTM(session.Client(), func(memory concurrency.STM) error {
			memory.Put("stm", increment(memory.Get("stm")))
			return nil
		}))
	})
	expect(t, valueOf(t, client, "stm"), "20")
}

func TestElection(t *testing.T) {
	ctx, cancel := context.WithCancel(t.Context())
	defer cancel()
	first := concurrency.NewElection(newSession(t), "election")
	second := concurrency.NewElection(newSession(t), "election")
	expect(t, first.Campaign(ctx, "first"), nil)
	leaders := concurrency.NewElection(newSession(t), "election").Observe(ctx)
	expect(t, string((<-leaders).Kvs[0].Value), "first")
	won := make(chan error)
	go func() { won <- second.Campaign(ctx, "second") }()
	expect(t, first.Resign(ctx), nil)
	expect(t, <-won, nil)
	expect(t, string((<-leaders).Kvs[0].Value), "second")
}

// The client repeats no put that it has sent. So a node must send GOAWAY before it stops.
func TestRollingRestartFailsNoPut(t *testing.T) {
	client := connect(t)
	var isRestarted atomic.Bool
	var writers sync.WaitGroup
	defer writers.Wait()
	defer isRestarted.Store(true)
	for number := range 32 {
		writers.Go(func() {
			for !isRestarted.Load() {
				if _, err := client.Put(t.Context(), fmt.Sprint("writer/", number), "v"); err != nil {
					t.Error(err)
					return
				}
			}
		})
	}
	kvctl := func(arguments ...string) {
		if output, err := exec.Command("kvctl", arguments...).CombinedOutput(); err != nil {
			t.Fatalf("%v: %v: %s", arguments, err, output)
		}
	}
	// Each node restarts once as the leader, and once as a follower.
	for node := range 3 {
		kvctl("leader", "transfer", strconv.Itoa(node+1))
		kvctl("node", "restart", strconv.Itoa((node+1)%3+1))
		kvctl("cluster", "wait")
		kvctl("node", "restart", strconv.Itoa(node+1))
		kvctl("cluster", "wait")
	}
}
