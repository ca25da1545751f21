package kubernetes_test

import (
	"bufio"
	"context"
	"errors"
	"flag"
	"os"
	"os/exec"
	"strconv"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	clientv3 "go.etcd.io/etcd/client/v3"
	"go.etcd.io/etcd/client/v3/kubernetes"
	"go.uber.org/zap"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/runtime"
	"k8s.io/apimachinery/pkg/runtime/schema"
	"k8s.io/apimachinery/pkg/runtime/serializer"
	"k8s.io/apimachinery/pkg/util/wait"
	"k8s.io/apiserver/pkg/apis/example"
	examplev1 "k8s.io/apiserver/pkg/apis/example/v1"
	"k8s.io/apiserver/pkg/storage"
	"k8s.io/apiserver/pkg/storage/etcd3"
	suite "k8s.io/apiserver/pkg/storage/testing"
	"k8s.io/apiserver/pkg/storage/value"
	"k8s.io/utils/clock"
)

var etcdProgram = flag.String("etcd", "", "run the suite on this etcd instead of kvraft")

// The runners expect this prefix in front of each stored value.
const valuePrefix = "test!"

var pods = schema.GroupResource{Resource: "pods"}

// fixture is Kubernetes' store on a new cluster, with the hooks that the runners need.
type fixture struct {
	storage.Interface
	client      *kubernetes.Client
	calls       *suite.KVRecorder
	lists       *suite.KubernetesRecorder
	codec       runtime.Codec
	prefix      *suite.PrefixTransformer
	transformer *replaceableTransformer
}

func check(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

// startCluster returns the endpoints of three nodes, which end with the test or its process.
func startCluster(t *testing.T) []string {
	options := []string{
		"--set", `storage.history="all"`, "--set", "clients.watch_progress_millis=1000",
	}
	if *etcdProgram != "" {
		options = []string{
			"--engine", "etcd", "--binary", *etcdProgram,
			"--etcd-flag=--watch-progress-notify-interval=1s",
		}
	}
	arguments := append([]string{"cluster", "run", "-n", "3"}, options...)
	arguments = append(arguments, "--", "sh", "-c", `echo "$ETCDCTL_ENDPOINTS" && cat`)
	command := exec.Command("kvctl", arguments...)
	command.Stderr = t.Output()
	command.Env = append(os.Environ(), "KVRAFT_HOME="+t.TempDir())
	input, err := command.StdinPipe()
	check(t, err)
	output, err := command.StdoutPipe()
	check(t, err)
	check(t, command.Start())
	t.Cleanup(func() {
		check(t, input.Close())
		check(t, command.Wait())
	})
	line, err := bufio.NewReader(output).ReadString('\n')
	check(t, err)
	return strings.Split(strings.TrimSpace(line), ",")
}

func podCodec(t *testing.T) runtime.Codec {
	scheme := runtime.NewScheme()
	metav1.AddToGroupVersion(scheme, metav1.SchemeGroupVersion)
	check(t, example.AddToScheme(scheme))
	check(t, examplev1.AddToScheme(scheme))
	return serializer.NewCodecFactory(scheme).LegacyCodec(examplev1.SchemeGroupVersion)
}

func newFixture(t *testing.T) *fixture {
	client, err := kubernetes.New(clientv3.Config{Endpoints: startCluster(t), Logger: zap.NewNop()})
	check(t, err)
	t.Cleanup(func() { check(t, client.Close()) })
	f := &fixture{
		client:      client,
		lists:       suite.NewKubernetesRecorder(client.Kubernetes),
		codec:       podCodec(t),
		prefix:      suite.NewPrefixTransformer([]byte(valuePrefix), false),
		transformer: &replaceableTransformer{},
	}
	f.transformer.set(f.prefix)
	f.calls = suite.NewKVRecorder(client.KV, f.lists)
	client.KV = f.calls
	client.Kubernetes = f.lists

	compactor := etcd3.NewCompactor(client.Client, 0, clock.RealClock{}, nil)
	t.Cleanup(compactor.Stop)
	// A lease that is shared for longer would outlive the runners' TTL of one second.
	leases := etcd3.NewDefaultLeaseManagerConfig()
	leases.ReuseDurationSeconds = 1
	versioner := storage.APIObjectVersioner{}
	store, err := etcd3.New(
		client, compactor, f.codec,
		func() runtime.Object { return &example.Pod{} },
		func() runtime.Object { return &example.PodList{} },
		"", "/pods/", pods, f.transformer, leases,
		etcd3.NewDefaultDecoder(f.codec, versioner), versioner,
	)
	check(t, err)
	t.Cleanup(store.Close)
	f.Interface = store
	return f
}

func (f *fixture) UpdateTransformer(modify suite.TransformerModifier) func() {
	before := f.transformer.get()
	f.transformer.set(modify(before))
	return func() { f.transformer.set(before) }
}

func (f *fixture) UpdatePrefixTransformer(modify suite.PrefixTransformerModifier) func() {
	return f.UpdateTransformer(func(value.Transformer) value.Transformer {
		return modify(suite.NewPrefixTransformer([]byte(valuePrefix), false))
	})
}

// setUnreadable makes every stored value look damaged, or ends that.
func (f *fixture) setUnreadable(isUnreadable bool) {
	if isUnreadable {
		f.transformer.set(unreadable{f.prefix})
	} else {
		f.transformer.set(f.prefix)
	}
}

func (f *fixture) increaseRevision(ctx context.Context, t *testing.T) int64 {
	response, err := f.client.KV.Put(ctx, "unrelated", "")
	check(t, err)
	return response.Header.Revision
}

// compact compacts as the API server does, and waits until the store has noticed.
func (f *fixture) compact(ctx context.Context, t *testing.T, resourceVersion string) {
	revision, err := strconv.ParseInt(resourceVersion, 10, 64)
	check(t, err)
	// A call with an outdated count of compactions only returns the current count.
	var count, compacted int64
	for compacted != revision {
		count, _, compacted, err = etcd3.Compact(ctx, f.client.Client, count, revision)
		check(t, err)
	}
	// The runners were written for one member, so a watch must find the compaction on each.
	for _, endpoint := range f.client.Endpoints() {
		member, err := clientv3.New(clientv3.Config{Endpoints: []string{endpoint}})
		check(t, err)
		_, err = member.Get(ctx, "unrelated")
		check(t, errors.Join(err, member.Close()))
	}
	hasNoticed := func(context.Context) (bool, error) { return f.CompactRevision() == revision, nil }
	check(t, wait.PollUntilContextTimeout(ctx, 10*time.Millisecond, time.Minute, true, hasNoticed))
}

// checkStored checks that the object is in the cluster, without the version that reads add.
func (f *fixture) checkStored(ctx context.Context, t *testing.T, key string) {
	response, err := f.client.KV.Get(ctx, key)
	check(t, err)
	if response.Count != 1 {
		t.Fatalf("the cluster has %d keys %q", response.Count, key)
	}
	object, err := runtime.Decode(f.codec, response.Kvs[0].Value[len(valuePrefix):])
	check(t, err)
	if version := object.(*example.Pod).ResourceVersion; version != "" {
		t.Errorf("%q is stored with the version %s", key, version)
	}
}

// checkReads checks that a list made the cluster return no more objects than it needed.
func (f *fixture) checkReads(t *testing.T, _, objects uint64) {
	if found := f.prefix.GetReadsAndReset(); found != objects {
		t.Errorf("the list decoded %d objects instead of %d", found, objects)
	}
}

// replaceableTransformer lets a runner replace the transformer of a store that is in use.
type replaceableTransformer struct {
	current atomic.Pointer[value.Transformer]
}

func (r *replaceableTransformer) get() value.Transformer { return *r.current.Load() }

func (r *replaceableTransformer) set(next value.Transformer) { r.current.Store(&next) }

func (r *replaceableTransformer) TransformFromStorage(
	ctx context.Context, data []byte, key value.Context,
) ([]byte, bool, error) {
	return r.get().TransformFromStorage(ctx, data, key)
}

func (r *replaceableTransformer) TransformToStorage(
	ctx context.Context, data []byte, key value.Context,
) ([]byte, error) {
	return r.get().TransformToStorage(ctx, data, key)
}

// unreadable writes values, but fails to read them.
type unreadable struct{ value.Transformer }

func (unreadable) TransformFromStorage(
	context.Context, []byte, value.Context,
) ([]byte, bool, error) {
	return nil, false, os.ErrInvalid
}

// corruptObjectError returns an error of the private type that marks a damaged object.
func corruptObjectError() error {
	marking := etcd3.WithCorruptObjErrorHandlingTransformer(unreadable{})
	_, _, err := marking.TransformFromStorage(context.Background(), nil, nil)
	return err
}
