//! Transfers over links of 1 to 100 Mbit/s, with a round trip of up to 200 ms.

use std::time::Duration;

use bytes::Bytes;

use super::LINK_USE;
use super::link::Link;
use super::world::World;
use crate::SimulatedCore;
use crate::properties::PropertyResult;
use kvraft_kv::protocol::{AdminRequest, Request, Response};
use kvraft_kv::{Command, Operation, SessionId, SessionStamp};
use kvraft_replica::Event;
use kvraft_types::RequestId;

const SECOND: Duration = Duration::from_secs(1);

const LARGE_BYTES: usize = 1_000_000;

impl<C: SimulatedCore> World<C> {
    /// Lets a follower catch up from the log or a snapshot, and then writes one large value
    /// through the leader and one through the follower.
    pub fn test_slow_link(&mut self) -> PropertyResult {
        let megabits = [1, 1, 2, 3, 5, 10, 30, 100][self.random.below(8) as usize];
        let delay = Duration::from_millis([5, 25, 50, 100][self.random.below(4) as usize]);
        let value_bytes = [20_000, 200_000, 1_400_000][self.random.below(3) as usize];
        let (rate, value) = (megabits * 125_000, Bytes::from(vec![7; value_bytes]));
        let count = (3 * rate as usize).max(3_000_000).div_ceil(value_bytes);

        let leader = self.expect_healthy("their start")?;
        let follower = (leader + 1) % self.hosts.len();
        self.set_up(follower, false);
        for number in 0..count {
            self.put(leader, number.to_string().into(), value.clone())?;
            self.run(SECOND, |world| world.acknowledged > number as u64)?;
        }
        self.run(3 * SECOND, |_| false)?;
        if self.random.chance(0.5) {
            self.note_at(leader, "takes a snapshot");
            let (ticket, order) = (RequestId(self.steps), AdminRequest::TakeSnapshot);
            self.turn(leader, Event::Order { ticket, order, timeout: SECOND })?;
        }

        self.note(format!("the links have {megabits} Mbit/s, and a round trip of {:?}", 2 * delay));
        self.links.iter_mut().flatten().for_each(|link| *link = Link::new(Some(rate), delay));
        self.set_up(follower, true);
        self.hosts[follower].next_survey = self.now;
        self.expect_transfer((leader, follower), count * value_bytes, (rate, delay))?;
        self.run(SECOND, |_| false)?;
        self.links[leader][follower].sent_bytes = 0;
        self.put(leader, "large".into(), vec![7; LARGE_BYTES].into())?;
        self.expect_transfer((leader, follower), LARGE_BYTES, (rate, delay))?;
        // The large value may have caused a handover, which follows its commit.
        self.run(3 * SECOND, |_| false)?;
        let leader = self.expect_healthy("a large write")?;
        self.write_through((leader, (leader + 1) % self.hosts.len()), (rate, delay))
    }

    /// Writes a large value through `follower` as a client does that retries often. A small write
    /// follows at once.
    fn write_through(
        &mut self,
        (leader, follower): (usize, usize),
        (rate, delay): (u64, Duration),
    ) -> PropertyResult {
        let put = |session, value| {
            let operation = Operation::Put { key: "forwarded".into(), value };
            Request::Write { command: Command { session, operation }.encode() }
        };
        let replica = self.hosts[follower].replica.as_ref().expect("the follower runs");
        let opened_at = replica.machine().applied_index();
        let stamp = SessionStamp { id: SessionId(1), sequence: 1, acknowledged: 0, opened_at };
        let large = put(Some(stamp), vec![7; LARGE_BYTES].into());
        let attempt = self.random.duration(SECOND / 4..3 * SECOND);
        let both_ways = Duration::from_secs_f64(2.0 * LARGE_BYTES as f64 / (0.8 * rate as f64));
        let mut deadline = self.now + both_ways + 12 * delay + SECOND;
        let is_written =
            |world: &Self, ticket| matches!(world.response(ticket), Some(Response::Written(_)));

        self.note_at(follower, "gets a large write and a small one");
        self.links[follower][leader].sent_bytes = 0;
        let mut ticket = self.ask(follower, large.clone(), attempt)?;
        let small = self.ask(follower, put(None, "small".into()), SECOND)?;
        self.run(Duration::from_millis(200) + 6 * delay, |world| is_written(world, small))?;
        // On a fast link, the large write may be in the log before the small one is answered.
        if !is_written(self, small) && both_ways > 4 * SECOND {
            return LINK_USE.violated("a small write waits for a large one to reach the leader");
        }
        let breaks = self.random.chance(0.25);
        if breaks {
            self.note_at(follower, "loses its connection to the leader");
            self.links[follower][leader].close();
            deadline = deadline + 3 * SECOND;
        }
        while !is_written(self, ticket) {
            if self.now >= deadline {
                return LINK_USE.violated("a large write through a follower is not answered");
            }
            if self.response(ticket).is_some() {
                ticket = self.ask(follower, large.clone(), attempt)?;
            }
            self.run(SECOND, |world| world.response(ticket).is_some())?;
        }
        let (sent, copies) = (self.links[follower][leader].sent_bytes, 1 + usize::from(breaks));
        match sent * 10 > copies * LARGE_BYTES * 12 {
            true => {
                LINK_USE.violated(format!("{sent} bytes were forwarded for {LARGE_BYTES} bytes"))
            }
            false => Ok(()),
        }
    }

    /// Runs until `follower` has applied the leader's log, of which it lacks `bytes`.
    fn expect_transfer(
        &mut self,
        (leader, follower): (usize, usize),
        bytes: usize,
        (rate, delay): (u64, Duration),
    ) -> PropertyResult {
        let position = |world: &Self| world.hosts[leader].replica.as_ref()?.position();
        let (before, began) = (position(self).expect("the leader runs"), self.now);
        let has_arrived = |world: &Self| {
            let replica = world.hosts[follower].replica.as_ref();
            replica.is_some_and(|it| it.machine().applied_index() >= before.last_index)
        };
        // A heartbeat must find the follower first, and the window needs some round trips to open.
        let start_up = Duration::from_millis(200) + 12 * delay;
        let limit = Duration::from_secs_f64(bytes as f64 / (0.8 * rate as f64)) + start_up;
        self.note_at(follower, &format!("lacks {bytes} bytes"));
        self.run(limit, has_arrived)?;
        let (sent, took) = (self.links[leader][follower].sent_bytes, self.now.since(began));
        self.note_at(leader, &format!("has sent {sent} bytes in {took:?}"));
        if position(self).is_none_or(|it| (it.role, it.term) != (before.role, before.term)) {
            LINK_USE.violated("the transfer has deposed the leader")
        } else if !has_arrived(self) {
            LINK_USE.violated(format!("{bytes} bytes have not arrived after {took:?}"))
        } else if sent * 10 > bytes * 12 {
            LINK_USE.violated(format!("{sent} bytes were sent for {bytes} bytes of data"))
        } else {
            Ok(())
        }
    }
}
