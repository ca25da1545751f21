//! Tests of senders with misbehaving peers, over real sockets.

use std::collections::BTreeMap;
use std::rc::Rc;
use std::time::Duration;

use bytes::Bytes;
use tokio::task::JoinHandle;

use super::metrics::NodeMetrics;
use super::send_queue::{QueuedMessage, SendQueueLimits};
use super::sender::PeerSender;
use crate::peer as peer_messages;
use kvraft_chaos::link::Policy;
use kvraft_config::{Address, PeerUrls};
use kvraft_consensus::raft::{Message, Raft, RecoveryAnswer};
use kvraft_core_api::{Configuration, Entry, Payload};
use kvraft_host::observe::Registry;
use kvraft_net::tls::{CertificateInfo, PeerName};
use kvraft_replica::PeerMessage;
use kvraft_rpc::{Listener, Stream, listen};
use kvraft_schema::peer_capnp;
use kvraft_types::{ClusterId, Instant, LogIndex, NodeId, Random, Term};

type PeerLink = super::sender::PeerLink<Raft>;
type Peers = super::peers::Peers<Raft>;

const TIMEOUT: Duration = Duration::from_secs(20);
const CLUSTER: ClusterId = ClusterId(7);
const US: NodeId = NodeId(1);
const THEM: NodeId = NodeId(2);

fn local<F: Future>(test: F) -> F::Output {
    let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build().unwrap();
    tokio::task::LocalSet::new()
        .block_on(&runtime, async { tokio::time::timeout(TIMEOUT, test).await.expect("timeout") })
}

fn entries(bytes: usize) -> PeerMessage<Message> {
    let payload = Payload::Command(Bytes::from(vec![0; bytes]));
    PeerMessage::Consensus(Message::AppendEntries {
        term: Term(1),
        prev_log_index: LogIndex(0),
        prev_log_term: Term(0),
        entries: vec![Entry { term: Term(1), index: LogIndex(1), payload }],
        leader_commit: LogIndex(0),
        round: 0,
    })
}

fn vote(term: u64) -> PeerMessage<Message> {
    PeerMessage::Consensus(Message::RequestVoteReply { term: Term(term), granted: true })
}

struct Fixture {
    _directory: tempfile::TempDir,
    listener: Listener,
    address: Address,
}

fn fixture() -> Fixture {
    let directory = tempfile::TempDir::with_prefix("a b").unwrap();
    let address = Address::Unix(directory.path().join("peer.sock"));
    Fixture { listener: listen(&address).unwrap(), address, _directory: directory }
}

/// Answers `deliver` calls and keeps the messages.
#[derive(Default)]
struct Peer {
    batches: std::cell::Cell<u64>,
    messages: std::cell::RefCell<Vec<PeerMessage<Message>>>,
    reads_deltas: bool,
}

impl peer_capnp::peer::Server for Peer {
    async fn deliver(
        self: Rc<Self>,
        params: peer_capnp::peer::DeliverParams,
        mut results: peer_capnp::peer::DeliverResults,
    ) -> Result<(), capnp::Error> {
        results.get().set_reads_deltas(self.reads_deltas);
        let batch = peer_messages::read_batch::<Raft>(params.get()?.get_batch()?).unwrap();
        assert_eq!((batch.cluster, batch.from, batch.to), (CLUSTER, US, THEM));
        self.batches.set(self.batches.get() + 1);
        self.messages.borrow_mut().extend(batch.messages);
        Ok(())
    }
}

fn answer(stream: Stream, peer: &Rc<Peer>) -> JoinHandle<Result<(), capnp::Error>> {
    let client: peer_capnp::peer::Client = capnp_rpc::new_client_from_rc(peer.clone());
    let limits = super::sender::PEER_LIMITS;
    tokio::task::spawn_local(kvraft_rpc::serve(stream.into(), client.client, limits, None))
}

async fn until(mut condition: impl FnMut() -> bool) {
    while !condition() {
        tokio::time::sleep(Duration::from_millis(2)).await;
    }
}

#[test]
fn a_peer_that_never_reads_costs_no_more_than_the_bound() {
    local(async {
        let fixture = fixture();
        let link = link();
        let sender = PeerSender {
            link: link.clone(),
            cluster: CLUSTER,
            from: US,
            to: THEM,
            urls: fixture.address.clone().into(),
            reach: kvraft_host::discovery::peer_connector::Reach::Owner,
            tls: None,
            keys: None,
        };
        tokio::task::spawn_local(sender.run());
        let deaf = fixture.listener.accept().await.unwrap();
        for _ in 0..2000 {
            link.push(QueuedMessage::<Raft>::from(entries(100_000)));
            tokio::task::yield_now().await;
            assert!(link.queued_bytes() <= 1 << 20);
        }
        // One batch is in flight, the queue is full, and the rest of the 200 MB was dropped.
        assert!(
            link.sent_bytes.get() < 3 << 20,
            "{} bytes are on their way",
            link.sent_bytes.get()
        );
        assert!(link.dropped() > 1900, "{}", link.dropped());
        assert!(!link.connected.get());
        drop(deaf);
        // The peer returns: the link works again and delivers the newest message.
        let peer = Rc::new(Peer::default());
        answer(fixture.listener.accept().await.unwrap(), &peer);
        link.push(QueuedMessage::<Raft>::from(vote(9)));
        until(|| peer.messages.borrow().contains(&vote(9))).await;
        until(|| link.connected.get()).await;
    });
}

#[test]
fn queued_messages_are_delivered_in_order() {
    local(async {
        let fixture = fixture();
        let link = link();
        (1..=500).for_each(|term| link.push(QueuedMessage::<Raft>::from(vote(term))));
        let sender = PeerSender {
            link: link.clone(),
            cluster: CLUSTER,
            from: US,
            to: THEM,
            urls: fixture.address.clone().into(),
            reach: kvraft_host::discovery::peer_connector::Reach::Owner,
            tls: None,
            keys: None,
        };
        tokio::task::spawn_local(sender.run());
        let peer = Rc::new(Peer::default());
        answer(fixture.listener.accept().await.unwrap(), &peer);
        until(|| peer.messages.borrow().len() == 500).await;
        assert!(peer.messages.borrow().iter().eq((1..=500).map(vote).collect::<Vec<_>>().iter()));
    });
}

/// Returns the bytes that the last of several copies of `message` takes on the wire.
async fn size_of_repeat(message: PeerMessage<Message>, reads_deltas: bool) -> usize {
    let fixture = fixture();
    let link = link();
    let sender = PeerSender {
        link: link.clone(),
        cluster: CLUSTER,
        from: US,
        to: THEM,
        urls: fixture.address.clone().into(),
        reach: kvraft_host::discovery::peer_connector::Reach::Owner,
        tls: None,
        keys: None,
    };
    tokio::task::spawn_local(sender.run());
    let peer = Rc::new(Peer { reads_deltas, ..Peer::default() });
    let (near, far) = tokio::net::UnixStream::pair().unwrap();
    answer(Stream::Unix(far), &peer);
    let received = Rc::new(std::cell::Cell::new(0));
    let counter = received.clone();
    let (mut calls, mut returns) = tokio::io::split(fixture.listener.accept().await.unwrap());
    let (mut from_peer, mut to_peer) = near.into_split();
    tokio::task::spawn_local(async move { tokio::io::copy(&mut from_peer, &mut returns).await });
    tokio::task::spawn_local(async move {
        let mut buffer = [0; 1024];
        while let Ok(size @ 1..) = tokio::io::AsyncReadExt::read(&mut calls, &mut buffer).await {
            counter.update(|count| count + size);
            tokio::io::AsyncWriteExt::write_all(&mut to_peer, &buffer[..size]).await.unwrap();
        }
    });
    until(|| link.connected.get()).await;
    for copies in 1..=3 {
        received.set(0);
        link.push(message.clone().into());
        until(|| peer.messages.borrow().len() == copies).await;
    }
    assert_eq!(peer.messages.borrow().last(), Some(&message));
    received.get()
}

#[test]
fn only_messages_without_data_become_deltas_and_only_for_a_peer_that_reads_them() {
    local(async {
        assert!(size_of_repeat(vote(7), true).await < 20);
        assert!(size_of_repeat(vote(7), false).await > 200);
        assert!(size_of_repeat(entries(1), true).await > 200);
    });
}

#[test]
fn a_connection_begins_with_an_empty_batch() {
    local(async {
        let fixture = fixture();
        let link = link();
        let urls = fixture.address.clone().into();
        let sender = PeerSender {
            link: link.clone(),
            cluster: CLUSTER,
            from: US,
            to: THEM,
            urls,
            reach: kvraft_host::discovery::peer_connector::Reach::Owner,
            tls: None,
            keys: None,
        };
        tokio::task::spawn_local(sender.run());
        let peer = Rc::new(Peer::default());
        answer(fixture.listener.accept().await.unwrap(), &peer);
        until(|| peer.batches.get() == 1 && link.connected.get()).await;
        assert_eq!(*peer.messages.borrow(), [], "the first batch is empty");
    });
}

/// The first URL leads to a server that is not a peer. The second one contains a host name.
#[test]
fn a_peer_is_reached_at_the_first_url_that_works() {
    local(async {
        let any_port = || listen(&"tcp:127.0.0.1:0".parse().unwrap()).unwrap();
        let (wrong, right) = (any_port(), any_port());
        let Address::Tcp(at) = right.address() else { panic!("it listens on TCP") };
        let first = wrong.address().to_string().replace("tcp:", "http://");
        let urls = format!("urls:{first} http://localhost:{}", at.port());
        let mut peers = peers(BTreeMap::new());
        peers.reconcile(&Configuration {
            voters: [US, THEM].into(),
            addresses: [(THEM, urls)].into(),
            ..Configuration::default()
        });
        // A sender opens two connections.
        drop([wrong.accept().await.unwrap(), wrong.accept().await.unwrap()]);
        let peer = Rc::new(Peer::default());
        let served = answer(right.accept().await.unwrap(), &peer);
        answer(right.accept().await.unwrap(), &peer);
        let is_connected = || peers.links().all(|(_, link)| link.connected.get());
        until(is_connected).await;
        // The connection breaks. The next one goes to the URL that worked.
        served.abort();
        let stream = tokio::select! {
            stream = right.accept() => stream.unwrap(),
            _ = wrong.accept() => panic!("the URL that failed is tried first"),
        };
        answer(stream, &peer);
        until(is_connected).await;
    });
}

fn delivery() -> prometheus::HistogramVec {
    NodeMetrics::new(&Registry::new("kvtest").unwrap()).unwrap().delivery
}

fn link() -> Rc<PeerLink> {
    let limits = SendQueueLimits { messages: 1000, bytes: 1 << 20 };
    Rc::new(PeerLink::new(limits, delivery().with_label_values(&["2"]), Default::default()))
}

fn peers(join_addresses: BTreeMap<NodeId, Address>) -> Peers {
    let options = super::peers::LinkOptions {
        own_address: Address::Tcp((std::net::Ipv4Addr::UNSPECIFIED, 1).into()),
        join_addresses,
        delivery: delivery(),
        delay: Duration::ZERO,
        limits: kvraft_types::limits::Limits::DEFAULT,
        tls: None,
        keys: None,
        hosts: None,
        notifier: Default::default(),
    };
    Peers::new(CLUSTER, US, Random::from_seed(1), options)
}

#[test]
fn nothing_passes_a_link_that_is_cut() {
    local(async {
        let fixture = fixture();
        let mut peers = peers(BTreeMap::new());
        peers.reconcile(&Configuration {
            voters: [US, THEM].into(),
            addresses: [(THEM, fixture.address.to_string())].into(),
            ..Configuration::default()
        });
        let peer = Rc::new(Peer::default());
        answer(fixture.listener.accept().await.unwrap(), &peer);
        let now = Instant::from_millis(1000);
        peers.set_faults(now, [(THEM, vec![Policy::cut()])].into());
        peers.send(now, THEM, vote(1));
        peers.set_faults(now, BTreeMap::new());
        peers.send(now, THEM, vote(2));
        until(|| !peer.messages.borrow().is_empty()).await;
        assert_eq!(*peer.messages.borrow(), [vote(2)]);

        let delay = Policy { delay: Duration::from_millis(50), ..Policy::default() };
        peers.set_faults(now, [(THEM, vec![delay])].into());
        peers.send(now, THEM, vote(3));
        let due = peers.next_deadline().expect("a message is delayed");
        assert_eq!(due, now + Duration::from_millis(50));
        peers.release(due);
        until(|| peer.messages.borrow().len() == 2).await;
    });
}

#[test]
fn only_a_reachable_peer_that_ignores_questions_is_reported_as_too_old_and_only_once() {
    let last = (Term(1), LogIndex(1));
    let state = RecoveryAnswer {
        term: Term(1),
        last,
        is_leader: false,
        is_only_peer: false,
        is_recovering: false,
    };
    let supported = Message::RecoveryAnswer { nonce: 0, answer: state };
    let old = Message::RequestVoteReply { term: Term(1), granted: false };
    for (message, is_cut, expected) in [(&old, false, 1), (&old, true, 0), (&supported, false, 0)] {
        local(async {
            let fixture = fixture();
            let mut peers = peers(BTreeMap::new());
            peers.reconcile(&Configuration {
                voters: [US, THEM].into(),
                addresses: [(THEM, fixture.address.to_string())].into(),
                ..Configuration::default()
            });
            let peer = Rc::new(Peer::default());
            answer(fixture.listener.accept().await.unwrap(), &peer);
            until(|| peers.links().all(|(_, link)| link.connected.get())).await;
            if is_cut {
                peers.set_faults(Instant::default(), [(THEM, vec![Policy::cut()])].into());
            }
            let mut warnings = 0;
            for second in 1..=30 {
                let now = Instant::from_millis(1000 * second);
                warnings += u32::from(peers.check_release(now, THEM, message));
                assert!(!peers.check_release(now, THEM, message), "no question is due");
                until(|| is_cut || peer.messages.borrow().len() == second as usize).await;
            }
            assert_eq!(warnings, expected, "{message:?}, cut: {is_cut}");
        });
    }
}

#[test]
fn a_removed_member_receives_no_messages() {
    local(async {
        let fixture = fixture();
        let mut peers = peers(BTreeMap::new());
        let both = Configuration {
            voters: [US, THEM].into(),
            addresses: [(THEM, fixture.address.to_string())].into(),
            ..Configuration::default()
        };
        peers.reconcile(&both);
        let mut stream = fixture.listener.accept().await.unwrap();
        peers.reconcile(&Configuration { voters: [US].into(), ..both });
        // The connection ends a few seconds after the membership.
        peers.send(Instant::default(), THEM, vote(1));
        assert_eq!(peers.unroutable(), 0);
        peers.release(Instant::from_millis(60_000));
        let mut bytes = Vec::new();
        tokio::io::AsyncReadExt::read_to_end(&mut stream, &mut bytes).await.unwrap();
        peers.send(Instant::default(), THEM, vote(1));
        assert_eq!(peers.unroutable(), 1);
    });
}

#[test]
fn a_join_address_is_used_until_the_configuration_has_one() {
    local(async {
        let (before, after) = (fixture(), fixture());
        let join_addresses = BTreeMap::from([(THEM, before.address.clone())]);
        let mut peers = peers(join_addresses);
        // A node that joins has an empty log.
        peers.reconcile(&Configuration::default());
        assert_eq!(peers.links().count(), 0, "no link exists before the first message");
        let peer = Rc::new(Peer::default());
        peers.send(Instant::default(), THEM, vote(1));
        answer(before.listener.accept().await.unwrap(), &peer);
        until(|| *peer.messages.borrow() == [vote(1)]).await;
        peers.reconcile(&Configuration {
            voters: [THEM].into(),
            addresses: [(THEM, after.address.to_string())].into(),
            ..Configuration::default()
        });
        peers.send(Instant::default(), THEM, vote(2));
        answer(after.listener.accept().await.unwrap(), &peer);
        until(|| peer.messages.borrow().len() == 2).await;
        peers.send(Instant::default(), NodeId(9), vote(3));
        assert_eq!(peers.unroutable(), 1);
    });
}

#[test]
fn an_unknown_node_is_answered_at_its_announced_address_until_it_is_removed() {
    local(async {
        let (fixture, mut peers) = (fixture(), peers(BTreeMap::new()));
        let is_removed = Rc::new(std::cell::Cell::new(false));
        let check = is_removed.clone();
        peers.is_removed = Box::new(move |_| check.get());
        peers.announce(THEM, fixture.address.clone().into(), None);
        let peer = Rc::new(Peer::default());
        peers.send(Instant::default(), THEM, vote(1));
        let served = answer(fixture.listener.accept().await.unwrap(), &peer);
        until(|| *peer.messages.borrow() == [vote(1)]).await;
        assert_eq!(peers.links().count(), 0, "reports mention only members");

        // The link's faults apply as they do to a member.
        peers.set_faults(Instant::default(), [(THEM, vec![Policy::cut()])].into());
        peers.send(Instant::default(), THEM, vote(2));
        peers.set_faults(Instant::default(), BTreeMap::new());
        peers.send(Instant::default(), THEM, vote(3));
        until(|| *peer.messages.borrow() == [vote(1), vote(3)]).await;

        is_removed.set(true);
        peers.send(Instant::default(), THEM, vote(4));
        assert_eq!(peers.unroutable(), 1);
        peers.release(Instant::from_millis(60_000));
        let _ = served.await.unwrap();
    });
}

#[test]
fn a_member_that_has_moved_is_reached_at_its_announced_address() {
    local(async {
        let (old, new) = (fixture().address, fixture());
        let mut peers = peers(BTreeMap::new());
        peers.reconcile(&Configuration {
            voters: [US, THEM].into(),
            addresses: [(THEM, old.to_string())].into(),
            ..Configuration::default()
        });
        peers.announce(THEM, new.address.clone().into(), None);
        peers.send(Instant::default(), THEM, vote(1));
        let peer = Rc::new(Peer::default());
        answer(new.listener.accept().await.unwrap(), &peer);
        until(|| *peer.messages.borrow() == [vote(1)]).await;
    });
}

#[test]
fn an_announcement_needs_a_certificate_for_its_address_and_proves_no_identity() {
    local(async {
        let fixture = fixture();
        let sockets = [(); 2].map(|()| std::net::TcpListener::bind("127.0.0.1:0").unwrap());
        let [own, other] = sockets.each_ref().map(|socket| socket.local_addr().unwrap());
        let urls = |address| PeerUrls::from(Address::Tcp(address));
        let certificate = |cluster, address: std::net::SocketAddr| CertificateInfo {
            name: "node".to_owned(),
            issuer: String::new(),
            serial: String::new(),
            not_after: 0,
            is_ca: false,
            peer_names: vec![PeerName::parse(cluster, &address.to_string()).unwrap()],
            hosts: Vec::new(),
            public_key: Vec::new(),
        };
        let (valid, foreign) = (certificate(CLUSTER, own), certificate(ClusterId(8), own));
        let mut peers = peers(BTreeMap::new());
        assert!(peers.authenticate(THEM, &foreign).is_err());
        peers.announce(THEM, urls(own), Some(&foreign));
        peers.announce(THEM, urls(other), Some(&valid));
        peers.announce(THEM, fixture.address.clone().into(), Some(&valid));
        peers.send(Instant::default(), THEM, vote(1));
        assert_eq!(peers.unroutable(), 1);
        peers.announce(THEM, urls(own), Some(&valid));
        peers.send(Instant::default(), THEM, vote(1));
        assert_eq!(peers.unroutable(), 1);

        peers.reconcile(&Configuration {
            voters: [US, THEM].into(),
            addresses: [(THEM, urls(other).to_string())].into(),
            ..Configuration::default()
        });
        assert!(peers.authenticate(THEM, &valid).is_err());
        assert_eq!(peers.authenticate(THEM, &certificate(CLUSTER, other)), Ok(()));
    });
}
