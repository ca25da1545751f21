//! A client that only reads and watches, and the checks of what a node's threads show it.
//!
//! The model of a history knows only what clients were told. The simulator also knows what each
//! replica has applied, and so notices an old copy, a misplaced confirmation or a lost wake-up at
//! once. The reads come in bursts on one node, so that they meet in its batchers. In a run with
//! users, each read and each watch is that of a tenant.

use std::rc::Rc;
use std::time::Duration;

use bytes::Bytes;
use prost::Message;

use crate::SimulatedCore;
use crate::coverage::CoverageEvent;
use crate::etcd_api::client::{EtcdClient, KeyWatch, Purpose, Read, Reading};
use crate::etcd_api::server::Server;
use crate::etcd_api::stream::ClientStream;
use crate::greed::admit_modest;
use crate::properties::access_control::{RULE as RIGHTS, ReadRight};
use crate::properties::store_model::WATCHES;
use crate::properties::{PropertyResult, Rule};
use crate::simulation::Simulation;
use crate::users::{TENANTS, any_key};
use kvraft_etcd_client::Reason;
use kvraft_grpc::direct::Status;
use kvraft_kv::{Query, StateMachine};
use kvraft_requests::WATCH;
use kvraft_schema::pb::etcdserverpb as pb;
use kvraft_schema::pb::etcdserverpb::watch_request::RequestUnion;
use kvraft_types::{LogIndex, Revision};

static FRESH_READS: Rule = Rule {
    name: "fresh reads",
    section: "src/server/grpc/replica_copy.rs",
    says: "a read sees all that its node had applied before, and a linearizable one all that any \
           node had",
};

const RANGE: &str = "/etcdserverpb.KV/Range";
const MAX_BURST: u64 = 12;

/// Longest time between two reads of a burst. Several fit into the round trip of a confirmation.
const BURST_INTERVAL: Duration = Duration::from_millis(3);

const MAX_WATCHES: usize = 4;

impl<C: SimulatedCore> Simulation<C> {
    pub(crate) fn reader_acts(&mut self, client: &mut EtcdClient) -> PropertyResult {
        let Some(mut reading) = client.reading.take() else { return Ok(()) };
        self.check_key_watches(&mut reading)?;
        let wants_more = !self.clients.closing && client.begun < client.plan.operations;
        if wants_more && reading.next_read <= self.now {
            let pause = match reading.burst.take() {
                Some((server, left)) if left > 0 => {
                    self.begin_read(client, server.clone())?;
                    reading.burst = Some((server, left - 1));
                    Duration::ZERO..BURST_INTERVAL
                }
                _ => {
                    let length = 1 + client.random.below(MAX_BURST);
                    reading.burst = self.connect(client).map(|server| (server, length));
                    self.open_key_watch(client, &mut reading)?;
                    client.plan.pause.clone()
                }
            };
            reading.next_read = self.now + client.random.duration(pause);
        }
        if wants_more {
            client.wake_by(reading.next_read);
        }
        client.reading = Some(reading);
        Ok(())
    }

    /// Draws a read, and notes the oldest state that may answer it.
    fn draw_read(&self, client: &mut EtcdClient, server: &Server, is_stale: bool) -> Read {
        let user = TENANTS[client.random.below(2) as usize];
        let nodes = self.nodes.iter().filter(|node| match is_stale {
            true => server.runs_on(node) && node.id == self.nodes[server.node].id,
            false => !self.properties.liars.contains(&node.id),
        });
        let states = nodes.filter_map(|node| node.replica.as_ref()?.state());
        let newest = states.max_by_key(|state| state.applied_index());
        Read {
            user: self.schedule.users.then_some(user),
            key: any_key(&mut client.random),
            index: newest.map_or(LogIndex(0), StateMachine::applied_index),
            revision: newest.map_or(Revision(0), StateMachine::revision),
        }
    }

    fn begin_read(&mut self, client: &mut EtcdClient, server: Rc<Server>) -> PropertyResult {
        let serializable = client.random.chance(client.plan.stale);
        let read = self.draw_read(client, &server, serializable);
        let request =
            pb::RangeRequest { key: read.key.clone(), serializable, ..Default::default() };
        let admitted = admit_modest(&server, read.user, RANGE, client.plan.timeout)?;
        let message = request.encode_to_vec().into();
        client.begin(self.now, server, admitted, message, Purpose::Checked(read));
        Ok(())
    }

    pub(crate) fn check_read(
        &mut self,
        server: &Server,
        read: &Read,
        result: Result<Bytes, Status>,
    ) -> PropertyResult {
        let shown = match result {
            Ok(response) => {
                revision_in(pb::RangeResponse::decode(response).unwrap_or_default().header)
            }
            Err(status) if is_denial(status.message()) => return self.check_denial(server, read),
            Err(_) => return Ok(()),
        };
        self.coverage.count(CoverageEvent::RangeRead);
        self.check_freshness(server, read, shown)?;
        self.check_grant(server, read, |right| right.revisions.contains(&shown))
    }

    fn check_freshness(&self, server: &Server, read: &Read, shown: Revision) -> PropertyResult {
        // Damage to a majority may have destroyed what a node had applied.
        if shown >= read.revision || self.destroyed.is_some() {
            return Ok(());
        }
        FRESH_READS.violated(format!(
            "node {} answers at revision {shown}, but {} was applied before the request",
            server.node + 1,
            read.revision
        ))
    }

    /// Returns the periods since a request, each with the user's right in it.
    fn rights_since(&self, read: &Read) -> impl Iterator<Item = ReadRight> {
        self.properties.access_control.read_rights(read.user, &read.key, read.index)
    }

    fn check_grant(
        &self,
        server: &Server,
        read: &Read,
        fits: impl Fn(&ReadRight) -> bool,
    ) -> PropertyResult {
        if self.rights_since(read).any(|right| right.is_granted && fits(&right)) {
            return Ok(());
        }
        RIGHTS.violated(format!("node {} serves {read}, without the right", server.node + 1))
    }

    fn check_denial(&mut self, server: &Server, read: &Read) -> PropertyResult {
        self.coverage.count(CoverageEvent::ReadDenied);
        if self.rights_since(read).any(|right| !right.is_granted) {
            return Ok(());
        }
        RIGHTS.violated(format!("node {} denies {read}, in spite of the right", server.node + 1))
    }

    fn open_key_watch(&self, client: &mut EtcdClient, reading: &mut Reading) -> PropertyResult {
        let Some((server, _)) = &reading.burst else { return Ok(()) };
        if reading.watches.len() == MAX_WATCHES {
            reading.watches.remove(0);
        }
        let read = self.draw_read(client, server, true);
        let admitted = admit_modest(server, read.user, WATCH, client.plan.timeout)?;
        let stream = ClientStream::open(server.clone(), admitted, Duration::ZERO);
        let create = pb::WatchCreateRequest { key: read.key.clone(), ..Default::default() };
        let request_union = Some(RequestUnion::CreateRequest(create));
        stream.send(pb::WatchRequest { request_union }.encode_to_vec());
        reading.watches.push(KeyWatch { stream, read, reached: None });
        Ok(())
    }

    /// Checks the messages of each watch, and forgets the watches that have ended.
    pub(crate) fn check_key_watches(&mut self, reading: &mut Reading) -> PropertyResult {
        for mut watch in std::mem::take(&mut reading.watches) {
            let KeyWatch { stream, read, reached } = &mut watch;
            let server = &stream.server;
            let mut has_ended = stream.is_closed() || !server.runs_on(&self.nodes[server.node]);
            for message in stream.take_messages() {
                let message = pb::WatchResponse::decode(message).unwrap_or_default();
                has_ended |= message.canceled;
                if is_denial(&message.cancel_reason) {
                    self.check_denial(server, read)?;
                } else if message.created && !message.canceled {
                    *reached = Some(revision_in(message.header));
                    self.check_freshness(server, read, revision_in(message.header))?;
                    self.check_grant(server, read, |_| true)?;
                }
                for item in message.events.into_iter().filter_map(|event| event.kv) {
                    let written = Revision(item.mod_revision.cast_unsigned());
                    *reached = Some(written);
                    self.check_grant(server, read, |right| *right.revisions.end() >= written)?;
                }
            }
            if !has_ended {
                self.check_nothing_is_left(&watch)?;
                reading.watches.push(watch);
            }
        }
        Ok(())
    }

    /// Checks that threads at rest owe a watch nothing: no event, and no end for lack of a right.
    fn check_nothing_is_left(
        &self,
        KeyWatch { stream, read, reached }: &KeyWatch,
    ) -> PropertyResult {
        let server = &stream.server;
        let node = &self.nodes[server.node];
        let state = node.replica.as_ref().and_then(|replica| replica.state());
        let (Some(state), Some(reached)) = (state, *reached) else { return Ok(()) };
        if !server.executor.is_idle(self.now) || server.budget.has_waiters() {
            return Ok(());
        }
        let latest = Read { index: state.applied_index(), ..read.clone() };
        if self.rights_since(&latest).next().is_some_and(|right| !right.is_granted) {
            let how = format!("node {} keeps the watch of {read}, whose right has ended", node.id);
            return RIGHTS.violated(how);
        }
        let item = state.query(&Query::Get { key: read.key.clone() }).items.pop();
        let written = item.map_or(Revision(0), |item| item.mod_revision);
        if reached < written && written <= state.watchable_revision() {
            let how =
                format!("node {} holds revision {written} back from the watch of {read}", node.id);
            return WATCHES.violated(how);
        }
        Ok(())
    }
}

fn revision_in(header: Option<pb::ResponseHeader>) -> Revision {
    Revision(header.unwrap_or_default().revision.cast_unsigned())
}

fn is_denial(error: &str) -> bool {
    matches!(Reason::of_text(error), Some(Reason::Auth(_)))
}
