// Uses jetcd on the cluster in ETCDCTL_ENDPOINTS. It needs `java -enableassertions`.

import static java.nio.charset.StandardCharsets.UTF_8;
import static java.util.concurrent.TimeUnit.MINUTES;

import io.etcd.jetcd.ByteSequence;
import io.etcd.jetcd.Client;
import io.etcd.jetcd.KV;
import io.etcd.jetcd.op.Cmp;
import io.etcd.jetcd.op.CmpTarget;
import io.etcd.jetcd.op.Op;
import io.etcd.jetcd.options.GetOption;
import io.etcd.jetcd.options.PutOption;
import io.etcd.jetcd.options.WatchOption;
import io.etcd.jetcd.watch.WatchEvent;
import java.util.Arrays;
import java.util.concurrent.CompletableFuture;

public class Examples {
  static ByteSequence bytes(String text) {
    return ByteSequence.from(text, UTF_8);
  }

  static void keysAndTransactions(Client client) throws Exception {
    KV kv = client.getKVClient();
    long first = kv.put(bytes("keys/a"), bytes("1")).get().getHeader().getRevision();
    Cmp isUnchanged = new Cmp(bytes("keys/a"), Cmp.Op.EQUAL, CmpTarget.modRevision(first));
    Op change = Op.put(bytes("keys/a"), bytes("2"), PutOption.DEFAULT);
    assert kv.txn().If(isUnchanged).Then(change).commit().get().isSucceeded();
    assert !kv.txn().If(isUnchanged).Then(change).commit().get().isSucceeded();
    GetOption before = GetOption.builder().isPrefix(true).withRevision(first).build();
    assert kv.get(bytes("keys/"), before).get().getKvs().get(0).getValue().equals(bytes("1"));
    assert kv.delete(bytes("keys/a")).get().getDeleted() == 1;
  }

  static void watchSeesALeaseEnd(Client client) throws Exception {
    long lease = client.getLeaseClient().grant(600).get().getID();
    PutOption attached = PutOption.builder().withLeaseId(lease).build();
    var put = client.getKVClient().put(bytes("leased"), bytes("v"), attached).get();
    var event = new CompletableFuture<WatchEvent>();
    var after = WatchOption.builder().withRevision(put.getHeader().getRevision() + 1).build();
    var watches = client.getWatchClient();
    watches.watch(bytes("leased"), after, it -> event.complete(it.getEvents().get(0)));
    assert client.getLeaseClient().keepAliveOnce(lease).get().getTTL() == 600;
    client.getLeaseClient().revoke(lease).get();
    assert event.get(1, MINUTES).getEventType() == WatchEvent.EventType.DELETE;
  }

  static void locksAndElections(Client client) throws Exception {
    long first = client.getLeaseClient().grant(600).get().getID();
    long second = client.getLeaseClient().grant(600).get().getID();
    ByteSequence held = client.getLockClient().lock(bytes("lock"), first).get().getKey();
    var waiting = client.getLockClient().lock(bytes("lock"), second);
    client.getLockClient().unlock(held).get();
    assert !waiting.get(1, MINUTES).getKey().equals(held);

    client.getElectionClient().campaign(bytes("election"), first, bytes("me")).get();
    var leader = client.getElectionClient().leader(bytes("election")).get();
    assert leader.getKv().getValue().equals(bytes("me"));
  }

  public static void main(String[] arguments) throws Exception {
    String[] endpoints =
        Arrays.stream(System.getenv("ETCDCTL_ENDPOINTS").split(","))
            .map(address -> "http://" + address)
            .toArray(String[]::new);
    try (Client client = Client.builder().endpoints(endpoints).build()) {
      keysAndTransactions(client);
      watchSeesALeaseEnd(client);
      locksAndElections(client);
      assert client.getClusterClient().listMember().get().getMembers().size() == endpoints.length;
    }
    System.out.println("jetcd: ok");
  }
}
