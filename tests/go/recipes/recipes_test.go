// Recipes of docs/testing-your-application.md for Go, with etcd's own client:
//
//	kvctl cluster run -- go test recipes_test.go
package recipes

import (
	"context"
	"os/exec"
	"strings"
	"testing"
	"time"

	clientv3 "go.etcd.io/etcd/client/v3"
)

func kvctl(t *testing.T, line string) string {
	t.Helper()
	output, err := exec.Command("kvctl", strings.Fields(line)...).Output()
	if err != nil {
		t.Fatalf("kvctl %s: %v", line, err)
	}
	return strings.TrimSpace(string(output))
}

// connect returns a client whose calls get the faults of this name.
func connect(t *testing.T, name string) *clientv3.Client {
	t.Helper()
	endpoints := strings.Fields(kvctl(t, "env -o name --client "+name))
	etcd, err := clientv3.New(clientv3.Config{Endpoints: endpoints})
	must(t, err)
	t.Cleanup(func() { etcd.Close() })
	return etcd
}

func within(t *testing.T, limit time.Duration) context.Context {
	ctx, cancel := context.WithTimeout(context.Background(), limit)
	t.Cleanup(cancel)
	return ctx
}

func must(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

func TestLeaderChanges(t *testing.T) {
	ctx := within(t, time.Minute)
	events := connect(t, "watcher").Watch(ctx, "mode", clientv3.WithCreatedNotify())
	<-events
	kvctl(t, "leader transfer")
	kvctl(t, "put mode on")
	if response := <-events; len(response.Events) != 1 {
		t.Fatalf("the watch missed the write: %v", response.Err())
	}
}

func TestCutOff(t *testing.T) {
	etcd := connect(t, "reader")
	fault := kvctl(t, "chaos client cut reader -o name")
	if _, err := etcd.Get(within(t, time.Second), "colour"); err == nil {
		t.Fatal("a client that is cut off got an answer")
	}
	kvctl(t, "put colour blue")
	kvctl(t, "chaos heal "+fault)
	response, err := etcd.Get(within(t, time.Minute), "colour")
	must(t, err)
	if response.Count != 1 {
		t.Fatal("the client missed the write of another one")
	}
}

func TestLostResponse(t *testing.T) {
	etcd := connect(t, "writer")
	kvctl(t, "chaos client lose-response writer --key jobs/7 --reset")
	// This library does not retry a write that may have arrived.
	if _, err := etcd.Put(within(t, time.Minute), "jobs/7", "done"); err == nil {
		t.Fatal("the write got its response")
	}
	if value := kvctl(t, "get jobs/7"); value != "done" {
		t.Fatalf("the write did not commit: %q", value)
	}
}

func TestLeaseExpires(t *testing.T) {
	ctx := within(t, time.Minute)
	etcd := connect(t, "holder")
	lease, err := etcd.Grant(ctx, 2)
	must(t, err)
	_, err = etcd.Put(ctx, "owner", "me", clientv3.WithLease(lease.ID))
	must(t, err)
	renewals, err := etcd.KeepAlive(ctx, lease.ID)
	must(t, err)
	kvctl(t, "chaos wait "+kvctl(t, "chaos client expire-leases holder -o name"))
	// The library reports a lost lease only by closing this channel.
	for range renewals {
	}
	response, err := etcd.Get(ctx, "owner")
	must(t, err)
	if response.Count != 0 {
		t.Fatal("the key outlived its lease")
	}
}

func TestCompactedWatch(t *testing.T) {
	ctx := within(t, time.Minute)
	etcd := connect(t, "cache")
	events := etcd.Watch(ctx, "config/", clientv3.WithPrefix(), clientv3.WithCreatedNotify())
	<-events
	kvctl(t, "chaos client compact-watch cache")
	kvctl(t, "put config/a 1")
	kvctl(t, "put config/b 2")
	if response := <-events; response.CompactRevision == 0 {
		t.Fatalf("the watch did not report the compaction: %v", response)
	}
}
