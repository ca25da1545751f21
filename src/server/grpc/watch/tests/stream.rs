//! Answers of a client's stream, tested line by line against `schema/etcd/README.md`.

use std::rc::Rc;

use bytes::Bytes;

use super::super::hub::{Hub, HubOptions};
use super::super::stream::WatchStream;
use super::{TestStore, name};
use crate::stub_backend;
use kvraft_kv::revision_bump::bump_revision;
use kvraft_kv::{Operation, OperationResult, PutRequest, RequestOp};
use kvraft_schema::pb::etcdserverpb as pb;
use kvraft_schema::pb::etcdserverpb::watch_create_request::FilterType;
use kvraft_schema::pb::etcdserverpb::watch_request::RequestUnion;
use kvraft_types::Revision;

/// Client with one stream.
struct TestClient {
    store: Rc<TestStore>,
    hub: Rc<Hub>,
    stream: WatchStream,
}

impl TestClient {
    fn new() -> TestClient {
        TestClient::with(HubOptions::default())
    }

    fn with(options: HubOptions) -> TestClient {
        let store = TestStore::new();
        let hub = Rc::new(Hub::new(store.clone(), options));
        let backend = stub_backend::node(Some(&hub));
        let stream = WatchStream::new(Rc::clone(&backend), stub_backend::anonymous(&backend));
        TestClient { store, hub, stream }
    }

    fn send(&mut self, request: RequestUnion) {
        self.stream.handle_request(pb::WatchRequest { request_union: Some(request) }).unwrap();
    }

    fn create(&mut self, request: pb::WatchCreateRequest) {
        self.send(RequestUnion::CreateRequest(request));
    }

    fn cancel(&mut self, watch_id: i64) {
        self.send(RequestUnion::CancelRequest(pb::WatchCancelRequest { watch_id }));
    }

    fn ask_for_progress(&mut self) {
        self.send(RequestUnion::ProgressRequest(pb::WatchProgressRequest {}));
    }

    fn next(&mut self) -> Option<pb::WatchResponse> {
        self.stream.next().map(|message| message.decoded())
    }

    /// Returns all messages until there are no more.
    fn receive_all(&mut self) -> Vec<pb::WatchResponse> {
        while self.hub.step() {}
        let mut received = Vec::new();
        while self.stream.has_more() {
            received.extend(self.next());
        }
        received
    }

    /// Returns the only message.
    fn receive_one(&mut self) -> pb::WatchResponse {
        let mut received = self.receive_all();
        assert_eq!(received.len(), 1, "{received:?}");
        received.remove(0)
    }

    fn revision(&self) -> i64 {
        self.store.revision().0 as i64
    }

    fn compact(&self, revision: i64) {
        let effect = self.store.apply(Operation::Compact { revision: Revision(revision as u64) });
        assert_eq!(effect, OperationResult::Compacted);
    }
}

pub fn key(number: usize) -> pb::WatchCreateRequest {
    pb::WatchCreateRequest { key: name(number), ..Default::default() }
}

fn all() -> pb::WatchCreateRequest {
    pb::WatchCreateRequest { range_end: Bytes::from_static(&[0]), ..Default::default() }
}

fn revision(message: &pb::WatchResponse) -> i64 {
    message.header.unwrap().revision
}

/// Returns key and revision of each event.
fn events(message: &pb::WatchResponse) -> Vec<(Bytes, i64)> {
    let kvs = message.events.iter().map(|event| event.kv.clone().unwrap());
    kvs.map(|kv| (kv.key, kv.mod_revision)).collect()
}

#[test]
fn ids_are_assigned_from_zero_or_chosen_by_the_client() {
    let mut client = TestClient::new();
    client.create(key(0));
    let created = client.receive_one();
    assert_eq!((created.watch_id, created.created, created.canceled), (0, true, false));
    let header = created.header.unwrap();
    assert_eq!((header.cluster_id, header.member_id, header.raft_term), (1, 2, 5));
    assert_eq!(header.revision, client.revision());
    for (asked, given) in [(1, 1), (-3, -3), (0, 2), (4, 4), (0, 3), (0, 5)] {
        client.create(pb::WatchCreateRequest { watch_id: asked, ..key(0) });
        assert_eq!(client.receive_one().watch_id, given, "asked for {asked}");
    }
    client.cancel(3);
    client.cancel(-3);
    client.receive_all();
    client.create(key(0));
    assert_eq!(client.receive_one().watch_id, 6, "3 was used before");
    client.create(pb::WatchCreateRequest { watch_id: -3, ..key(0) });
    assert_eq!(client.receive_one().watch_id, -3);
}

#[test]
fn invalid_watches_are_refused_and_the_stream_stays_open() {
    let mut client = TestClient::with(HubOptions { watches: 2, ..HubOptions::default() });
    let taken = "mvcc: duplicate watch ID provided on the WatchStream";
    let empty = "mvcc: watcher range is empty";
    let full = "kvraft: this node has reached its watch limit";
    let before = |end| pb::WatchCreateRequest { range_end: Bytes::from_static(end), ..key(5) };
    client.create(pb::WatchCreateRequest { watch_id: 7, ..key(0) });
    client.create(pb::WatchCreateRequest { watch_id: 7, ..key(0) });
    client.create(before(b"004"));
    client.create(before(b"005"));
    client.create(key(1));
    client.create(key(2));
    let received = client.receive_all();
    let reasons: Vec<&str> = received.iter().map(|it| it.cancel_reason.as_str()).collect();
    assert_eq!(reasons, ["", taken, empty, empty, "", full]);
    for refused in received.iter().filter(|it| !it.cancel_reason.is_empty()) {
        assert!(refused.created && refused.canceled && refused.watch_id == -1);
        assert_eq!((revision(refused), refused.compact_revision), (client.revision(), 0));
    }
    assert_eq!(received[4].watch_id, 0, "a refused watch uses no id");
    client.stream.handle_request(pb::WatchRequest::default()).unwrap();
    assert!(client.receive_all().is_empty());
    client.store.put(0, 1);
    assert_eq!(client.receive_one().watch_id, 7);
}

#[test]
fn a_watch_begins_now_in_the_past_or_later() {
    let mut client = TestClient::new();
    (0..10).for_each(|number| client.store.put(number, 1));
    let now = client.revision();
    client.create(all());
    assert!(client.receive_one().created);
    client.create(pb::WatchCreateRequest { start_revision: now - 2, ..all() });
    let received = client.receive_all();
    assert!(received[0].created && received[0].events.is_empty());
    let expected = [(name(7), now - 2), (name(8), now - 1), (name(9), now)];
    assert_eq!(received.len(), 2);
    assert_eq!((received[1].watch_id, events(&received[1])), (1, expected.to_vec()));
    assert_eq!(revision(&received[1]), now);
    client.create(pb::WatchCreateRequest { start_revision: now + 3, ..all() });
    assert!(client.receive_one().created);
    (0..4).for_each(|number| client.store.put(number, 1));
    let received = client.receive_all();
    let delivered = |id| {
        let its = received.iter().filter(|message| message.watch_id == id);
        its.map(|message| events(message)[0].1 - now).collect::<Vec<_>>()
    };
    assert_eq!(
        (delivered(0), delivered(1), delivered(2)),
        (vec![1, 2, 3, 4], vec![1, 2, 3, 4], vec![3, 4])
    );
    assert!(
        received.iter().all(|message| message.events.len() == 1),
        "a message for each revision"
    );
}

#[test]
fn compacted_revisions_cannot_be_watched() {
    let mut client = TestClient::new();
    let from = |start_revision| pb::WatchCreateRequest { start_revision, ..all() };
    let over = |client: &mut TestClient, compacted: i64| {
        let received = client.receive_all();
        assert_eq!(received.len(), 2, "{received:?}");
        assert!(
            received[0].created
                && !received[0].canceled
                && revision(&received[0]) == client.revision()
        );
        let last = &received[1];
        assert!(last.canceled && !last.created && last.cancel_reason.is_empty());
        assert!(last.events.is_empty() && last.watch_id == received[0].watch_id);
        assert_eq!((last.compact_revision, revision(last)), (compacted, 0));
        assert_ne!(last.header.unwrap().member_id, 0);
    };
    (0..9).for_each(|number| client.store.put(number, 1));
    client.create(from(-1));
    let refusal = client.receive_one();
    assert!(refusal.created && refusal.canceled && refusal.cancel_reason.ends_with("compacted"));
    client.compact(5);
    for start in [4, 1] {
        client.create(from(start));
        over(&mut client, 5);
    }
    client.create(from(5));
    assert_eq!(events(&client.receive_all()[1])[0].1, 5);
    assert_eq!(client.hub.figures().watches, 1, "only active watches count");
}

#[test]
fn a_watch_does_not_skip_the_last_change_before_the_history() {
    let mut client = TestClient::new();
    client.store.machine.take();
    client.store.put(0, 1);
    (2..=3).for_each(|to| drop(client.store.apply(Operation::RaiseVersion { to })));
    client.store.put(1, 1);
    client.create(pb::WatchCreateRequest { start_revision: 2, ..all() });
    let last = client.receive_all().remove(1);
    assert_eq!((last.canceled, last.compact_revision), (true, 3));
    client.create(pb::WatchCreateRequest { start_revision: 3, ..all() });
    assert_eq!(events(&client.receive_all()[1]).len(), 1);
}

#[test]
fn a_watch_can_begin_at_a_bumped_revision() {
    let mut client = TestClient::new();
    bump_revision(&mut client.store.machine.borrow_mut(), 1000).unwrap();
    let start_revision = client.revision();
    client.store.put(0, 1);
    client.create(pb::WatchCreateRequest { start_revision, ..all() });
    assert_eq!(events(&client.receive_all()[1]).len(), 1);
}

#[test]
fn a_watch_that_catches_up_can_be_overtaken() {
    let mut client = TestClient::new();
    (0..5000).for_each(|number| client.store.put(number, 1));
    client.create(pb::WatchCreateRequest { start_revision: 2, ..all() });
    assert!(client.next().unwrap().created);
    let first = std::iter::repeat_with(|| client.next()).flatten().next().unwrap();
    assert_eq!(first.events.len(), 1000, "the limit on revisions per message");
    client.compact(client.revision() - 10);
    let last = client.receive_one();
    assert!(last.canceled);
    assert_eq!((last.compact_revision, revision(&last)), (client.revision() - 10, 0));
    assert!(client.receive_all().is_empty());
    assert_eq!(client.hub.figures().watches, 0);
}

#[test]
fn events_match_etcds_format() {
    let mut client = TestClient::new();
    client.create(pb::WatchCreateRequest { prev_kv: true, ..all() });
    client.receive_all();
    client.store.put(1, 3);
    let first = client.receive_one().events.remove(0);
    let kv = first.kv.clone().unwrap();
    assert_eq!((first.r#type, first.prev_kv), (0, None));
    assert_eq!((kv.create_revision, kv.mod_revision, kv.version), (2, 2, 1));
    assert_eq!((kv.value.len(), kv.lease), (3, 0));
    client.store.put(1, 4);
    assert_eq!(client.receive_one().events[0].prev_kv, Some(kv));
    client.store.delete_from(0);
    let gone = client.receive_one().events.remove(0);
    let bare = pb_key_value(name(1), 4);
    assert_eq!((gone.r#type, gone.kv), (1, Some(bare)));
    assert_eq!(gone.prev_kv.unwrap().version, 2);
    client.store.put(1, 1);
    assert_eq!(client.receive_one().events[0].prev_kv, None, "the key did not exist");
    client.store.put(1, 2);
    // The old version is compacted before the message is created.
    client.compact(client.revision());
    let event = client.receive_one().events.remove(0);
    assert_eq!((event.kv.unwrap().version, event.prev_kv), (2, None));
}

fn pb_key_value(key: Bytes, mod_revision: i64) -> kvraft_schema::pb::mvccpb::KeyValue {
    kvraft_schema::pb::mvccpb::KeyValue { key, mod_revision, ..Default::default() }
}

#[test]
fn a_transaction_is_one_message_in_the_order_of_its_operations() {
    let mut client = TestClient::new();
    (0..3).for_each(|number| client.store.put(number, 1));
    client.create(all());
    client.receive_all();
    let put = |number| RequestOp::Put(PutRequest { key: name(number), ..Default::default() });
    client.store.transaction(vec![put(9), put(4), put(7)]);
    let now = client.revision();
    let message = client.receive_one();
    assert_eq!(events(&message), [(name(9), now), (name(4), now), (name(7), now)]);
    client.store.delete_from(0);
    let keys: Vec<Bytes> = events(&client.receive_one()).into_iter().map(|it| it.0).collect();
    assert_eq!(keys, [0, 1, 2, 4, 7, 9].map(name));
}

#[test]
fn filters_omit_their_event_types() {
    let mut client = TestClient::new();
    let (no_put, no_delete) = (FilterType::Noput as i32, FilterType::Nodelete as i32);
    for filters in [vec![no_put], vec![no_delete], vec![no_put, no_delete], vec![77]] {
        client.create(pb::WatchCreateRequest { filters, ..all() });
    }
    client.receive_all();
    client.store.put(1, 1);
    client.store.delete_from(0);
    let delivered: Vec<(i64, i32)> =
        client.receive_all().iter().map(|it| (it.watch_id, it.events[0].r#type)).collect();
    let of = |id| delivered.iter().filter(|it| it.0 == id).map(|it| it.1).collect::<Vec<_>>();
    assert_eq!((of(0), of(1), of(2), of(3)), (vec![1], vec![0], vec![], vec![0, 1]));
}

#[test]
fn a_large_message_is_fragmented_if_the_client_allows_it() {
    let mut client = TestClient::new();
    let value = Bytes::from(vec![7; 700 << 10]);
    let put = |number| {
        let (key, value) = (name(number), value.clone());
        RequestOp::Put(PutRequest { key, value, ..Default::default() })
    };
    for fragment in [false, true] {
        client.create(pb::WatchCreateRequest { fragment, prev_kv: true, ..all() });
    }
    client.receive_all();
    client.store.transaction(vec![put(1), put(2)]);
    assert!(client.receive_all().iter().all(|it| !it.fragment && it.events.len() == 2));
    client.store.transaction(vec![put(1), put(2)]);
    let received = client.receive_all();
    let shape: Vec<(i64, bool, usize)> =
        received.iter().map(|it| (it.watch_id, it.fragment, it.events.len())).collect();
    assert_eq!(shape, [(0, false, 2), (1, true, 1), (1, false, 1)]);
}

#[test]
fn a_canceled_watch_receives_no_more_events() {
    let mut client = TestClient::new();
    (0..3000).for_each(|number| client.store.put(number, 1));
    client.create(all());
    client.create(pb::WatchCreateRequest { start_revision: 1, ..all() });
    client.create(key(1));
    client.cancel(77);
    assert_eq!(std::iter::repeat_with(|| client.next()).flatten().take(4).count(), 4);
    client.store.put(1, 1);
    while client.hub.step() {}
    // One watch has changes in the queue, the other is catching up.
    client.cancel(0);
    client.cancel(1);
    let received = client.receive_all();
    assert_eq!(received.len(), 3);
    for (id, canceled) in received[..2].iter().enumerate() {
        let header = canceled.header;
        let expected = pb::WatchResponse { header, canceled: true, ..Default::default() };
        assert_eq!(*canceled, pb::WatchResponse { watch_id: id as i64, ..expected });
        assert_eq!(revision(canceled), client.revision());
    }
    assert_eq!((received[2].watch_id, events(&received[2]).len()), (2, 1));
    client.cancel(0);
    assert!(client.receive_all().is_empty());
}

#[test]
fn progress_is_reported_when_all_watches_have_caught_up() {
    let mut client = TestClient::new();
    client.ask_for_progress();
    assert!(client.receive_all().is_empty(), "without a watch");
    (0..2500).for_each(|number| client.store.put(number, 1));
    client.create(all());
    client.create(pb::WatchCreateRequest { start_revision: 1, ..all() });
    client.ask_for_progress();
    let received = client.receive_all();
    let delivered: usize = received.iter().map(|message| message.events.len()).sum();
    assert_eq!(delivered, 2500);
    let last = received.last().unwrap();
    assert_eq!((last.watch_id, last.events.len(), revision(last)), (-1, 0, client.revision()));
    assert!(received.iter().rev().skip(1).all(|message| message.watch_id != -1));
    // Writes before the progress request are delivered before its answer.
    client.store.put(1, 1);
    client.hub.notice_changes();
    client.ask_for_progress();
    assert!(!client.stream.has_more(), "the hub has not run yet");
    let received = client.receive_all();
    let ids: Vec<i64> = received.iter().map(|message| message.watch_id).collect();
    assert_eq!((ids.len(), ids[2], revision(&received[2])), (3, -1, client.revision()));
    // With an answer, the client would continue from there and receive changes that it did not ask
    // for.
    client.create(pb::WatchCreateRequest { start_revision: client.revision() + 2, ..key(1) });
    client.ask_for_progress();
    assert!(client.receive_one().created);
    client.store.put(2, 1);
    client.store.put(2, 1);
    assert_eq!(client.receive_all().last().unwrap().watch_id, -1);
    client.ask_for_progress();
    (0..3).for_each(|id| client.cancel(id));
    assert_eq!(client.receive_all().len(), 3, "no progress is reported without watches");
}

#[test]
fn idle_watches_get_progress_notifications_on_request() {
    let mut client = TestClient::new();
    client.create(pb::WatchCreateRequest { progress_notify: true, ..key(1) });
    client.create(key(1));
    client.create(pb::WatchCreateRequest { progress_notify: true, ..key(2) });
    client.receive_all();
    client.store.put(2, 1);
    client.store.put(3, 1);
    assert_eq!(client.receive_one().watch_id, 2);
    let ids = |received: Vec<pb::WatchResponse>| -> Vec<i64> {
        assert!(received.iter().all(|message| message.events.is_empty() && revision(message) == 3));
        received.iter().map(|message| message.watch_id).collect()
    };
    client.stream.tick();
    assert_eq!(ids(client.receive_all()), [0], "the other watch has just received an event");
    client.stream.tick();
    assert_eq!(ids(client.receive_all()), [0, 2]);
    client.stream.tick();
    client.cancel(2);
    let received = client.receive_all();
    assert_eq!((received.len(), received[1].watch_id), (2, 0), "a canceled watch receives nothing");
}
