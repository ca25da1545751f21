//! Writing of the records, in transactions of which several are in flight.
//!
//! Each is one write of the client's session, so the loss of a leader neither loses nor repeats it.
//! No key occurs twice, so their order does not matter. After a failure, the loader sends no more,
//! but waits for those in flight. It therefore knows the outcome of each record.

use std::cell::{Cell, RefCell};
use std::collections::HashMap;
use std::iter::Peekable;
use std::pin::pin;
use std::rc::Rc;
use std::time::Duration;

use futures::future::{ready, try_join_all};
use futures::{StreamExt, stream};
use tokio::sync::OnceCell;
use tokio::time::{Instant, sleep_until};

use super::ImportSummary;
use super::collector::{CheckedInput, skip_or_stop};
use super::options::OnError;
use super::record::{Place, Record, count};
use crate::common::interrupt::Interrupt;
use crate::failure::{Exit, Failure};
use crate::output::Progress;
use kvraft_client::ClientError;
use kvraft_handle::StoreClient;
use kvraft_kv::{Operation, PutRequest, Refusal, RequestOp, Transaction};
use kvraft_types::LeaseId;

pub const MAX_IN_FLIGHT: u16 = 512;

/// Size from which a transaction takes no further record.
const BATCH_BYTES: usize = 256 << 10;

/// Size up to which every cluster accepts a record.
const SMALL_RECORD_BYTES: usize = 1 << 10;

/// Upper bound of the bytes that a transaction adds to a put.
const TRANSACTION_BYTES: usize = 16;

/// Number of transactions in a second, at least, among which `--rate` divides the records.
const BATCHES_PER_SECOND: u32 = 20;

#[derive(Clone, Copy, Debug, clap::Args)]
pub struct Pace {
    /// Maximum number of records per second
    #[arg(long, value_name = "N", value_parser = clap::value_parser!(u32).range(1..))]
    rate: Option<u32>,
    /// Maximum number of records in a transaction; with 1, each key gets a revision of its own
    #[arg(long, default_value_t = 128, value_name = "N",
          value_parser = clap::value_parser!(u32).range(1..=128))]
    batch: u32,
    /// Maximum number of transactions in flight
    #[arg(long, default_value_t = 16, value_name = "N",
          value_parser = clap::value_parser!(u16).range(1..=MAX_IN_FLIGHT.into()))]
    in_flight: u16,
}

pub struct Loader<'a> {
    client: &'a StoreClient,
    pace: Pace,
    on_error: OnError,
    /// New leases by the IDs of the old ones. Each is granted with its first record.
    leases: RefCell<HashMap<LeaseId, Rc<OnceCell<LeaseId>>>>,
}

/// Records that are adjacent in the input.
#[derive(Clone, Copy)]
struct Span {
    first: Place,
    last: Place,
    records: u64,
    bytes: u64,
}

#[derive(Clone, Copy, PartialEq, Eq)]
enum Effect {
    Loaded,
    Unknown,
    None,
}

/// Effect of each record that was sent, in the order of the input.
#[derive(Default)]
pub struct Written(Vec<(Span, Effect)>);

impl<'a> Loader<'a> {
    pub fn new(client: &'a StoreClient, pace: Pace, on_error: OnError) -> Loader<'a> {
        Loader { client, pace, on_error, leases: RefCell::default() }
    }

    pub async fn load(
        &self,
        input: &mut CheckedInput,
        summary: &mut ImportSummary,
        written: &mut Written,
    ) -> Result<(), Failure> {
        self.check_size(&input.largest).await?;
        let progress = Progress::count("importing", input.length());
        let mut interrupt = Interrupt::new()?;
        let failure = RefCell::new(None);
        let fail = |new| {
            failure.borrow_mut().get_or_insert(new);
        };
        let mut records = input.records()?.map_while(|record| record.map_err(fail).ok()).peekable();
        let began = Instant::now();
        let sent = Cell::new(0);
        let batches = stream::iter(std::iter::from_fn(|| self.next_batch(&mut records)))
            .then(async |batch| {
                if let Some(rate) = self.pace.rate {
                    let before = sent.replace(sent.get() + batch.len() as u32);
                    sleep_until(began + Duration::from_secs(1) * before / rate).await;
                }
                batch
            })
            .take_while(|_| ready(failure.borrow().is_none()));
        let results = batches.map(|batch| self.write(batch)).buffered(self.pace.in_flight.into());
        let mut results = pin!(results.flat_map(stream::iter));
        loop {
            let next = tokio::select! {
                next = results.next() => next,
                () = interrupt.wait() => {
                    fail(Failure::new(Exit::Interrupted, "interrupted"));
                    continue;
                }
            };
            let Some((span, result)) = next else { break };
            let effect = match result {
                Ok(()) => Effect::Loaded,
                Err(ClientError::Invalid(why)) => {
                    summary.skipped += u64::from(self.on_error == OnError::Skip);
                    skip_or_stop(self.on_error, span.first, &why).unwrap_or_else(fail);
                    Effect::None
                }
                Err(error) => {
                    let is_known = error.is_without_effect();
                    fail(Failure::from(error).with_context(span.first));
                    if is_known { Effect::None } else { Effect::Unknown }
                }
            };
            written.add(span, effect, summary);
            progress.position(summary.loaded);
        }
        let leases = self.leases.borrow();
        summary.leases = leases.values().filter(|lease| lease.initialized()).count() as u64;
        if summary.loaded == 0 && summary.skipped > 0 {
            fail(Failure::failed("the cluster has refused every record"));
        }
        failure.take().map_or(Ok(()), Err)
    }

    /// Fails if the cluster would refuse `record`. Only the cluster knows its limit, and it checks
    /// the size of a branch that never runs too.
    async fn check_size(&self, record: &Record) -> Result<(), Failure> {
        if record.size() <= SMALL_RECORD_BYTES || self.on_error == OnError::Skip {
            return Ok(());
        }
        let value = record.value.slice(..record.value.len().saturating_sub(TRANSACTION_BYTES));
        let put = PutRequest { key: record.key.clone(), value, ..PutRequest::default() };
        let probe = Transaction { failure: vec![RequestOp::Put(put)], ..Transaction::default() };
        match self.client.write(Operation::Transaction(probe)).await {
            Err(ClientError::Invalid(why)) => skip_or_stop(self.on_error, record.place, &why),
            _ => Ok(()),
        }
    }

    fn next_batch(
        &self,
        records: &mut Peekable<impl Iterator<Item = Record>>,
    ) -> Option<Vec<Record>> {
        let paced = self.pace.rate.map_or(u32::MAX, |rate| rate / BATCHES_PER_SECOND);
        let mut batch = vec![records.next()?];
        let mut bytes = batch[0].size();
        while batch.len() < self.pace.batch.min(paced) as usize
            && let Some(record) = records.next_if(|record| bytes + record.size() <= BATCH_BYTES)
        {
            bytes += record.size();
            batch.push(record);
        }
        Some(batch)
    }

    /// Writes a batch, in halves if the cluster has lower limits or refuses one of its records.
    async fn write(&self, batch: Vec<Record>) -> Vec<(Span, Result<(), ClientError>)> {
        let mut results = Vec::new();
        let mut parts = vec![&batch[..]];
        while let Some(part) = parts.pop() {
            let result = self.commit(part).await;
            let error = result.as_ref().err();
            let is_invalid = matches!(error, Some(ClientError::Invalid(_)));
            let has_expired = error.and_then(ClientError::refusal) == Some(Refusal::LeaseNotFound);
            if part.len() > 1 && (is_invalid || has_expired) {
                let (left, right) = part.split_at(part.len() / 2);
                parts.extend([right, left]);
                continue;
            }
            if error.is_some() && !has_expired && !(is_invalid && self.on_error == OnError::Skip) {
                parts.clear();
            }
            let span = Span {
                first: part[0].place,
                last: part[part.len() - 1].place,
                records: part.len() as u64,
                bytes: part.iter().map(Record::size).sum::<usize>() as u64,
            };
            // If the lease has expired, the key would be gone even if it had been put in time.
            results.push((span, if has_expired { Ok(()) } else { result }));
        }
        results
    }

    async fn commit(&self, records: &[Record]) -> Result<(), ClientError> {
        // A transaction would not have room for the largest value.
        if let [Record { key, value, lease: None, .. }] = records {
            return self.client.put(key.clone(), value.clone()).await;
        }
        let put = async |record: &Record| {
            let Record { key, value, lease, .. } = record.clone();
            let lease = match lease {
                Some((old, seconds)) => self.new_lease(old, seconds).await?,
                None => LeaseId(0),
            };
            Ok::<_, ClientError>(RequestOp::Put(PutRequest { key, value, lease, ..<_>::default() }))
        };
        let success = try_join_all(records.iter().map(put)).await?;
        let transaction = Transaction { success, ..Transaction::default() };
        self.client.write(Operation::Transaction(transaction)).await.map(drop)
    }

    async fn new_lease(&self, old: LeaseId, seconds: u64) -> Result<LeaseId, ClientError> {
        let lease = self.leases.borrow_mut().entry(old).or_default().clone();
        let grant = async || {
            // Positive, as etcd's clients expect.
            let id = LeaseId(rand::random_range(1..=i64::MAX as u64));
            self.client.grant_lease(id, seconds.max(1)).await.map(|()| id)
        };
        lease.get_or_try_init(grant).await.copied()
    }
}

impl Written {
    fn add(&mut self, span: Span, effect: Effect, summary: &mut ImportSummary) {
        match effect {
            Effect::Loaded => {
                summary.loaded += span.records;
                summary.bytes += span.bytes;
            }
            Effect::Unknown => summary.unknown += span.records,
            Effect::None => {}
        }
        match self.0.last_mut() {
            Some((previous, same)) if *same == effect => {
                previous.last = span.last;
                previous.records += span.records;
            }
            _ => self.0.push((span, effect)),
        }
    }

    /// Returns a line for each span that has, or may have, been written.
    pub fn describe(&self) -> Vec<String> {
        let describe = |(span, effect): &(Span, Effect)| {
            let verb = match effect {
                Effect::Loaded => "loaded",
                Effect::Unknown => "perhaps loaded",
                Effect::None => return None,
            };
            let records = count(span.records, "record");
            Some(format!("{verb}: {records}, from {} to {}", span.first, span.last))
        };
        self.0.iter().filter_map(describe).collect()
    }
}
