//! The runs that are under way.
//!
//! A new run begins as soon as a job is free. In a suite, a run that is held or overdue gives up
//! its job, because it mostly waits. The runs that examine a failure need a quiet machine, so each
//! takes all jobs.

use std::collections::VecDeque;
use std::sync::Arc;

use futures::StreamExt;
use futures::future::LocalBoxFuture;
use futures::stream::FuturesUnordered;
use tokio::sync::{OwnedSemaphorePermit, Semaphore};

use crate::search::options::SearchOptions;
use crate::search::plan::Plan;
use crate::search::record::RunRecord;
use crate::search::runner::{MAX_WAITING, RunRequest, Runner};

pub struct Jobs<'a, R: Runner> {
    runner: &'a R,
    count: u32,
    free: Arc<Semaphore>,
    /// True if a run may give up its job.
    can_overlap: bool,
    running: FuturesUnordered<LocalBoxFuture<'a, Ended<R>>>,
    /// Runs that have ended during the examination of another.
    ended: VecDeque<Ended<R>>,
}

pub struct Ended<R: Runner> {
    /// Position of its case.
    pub index: usize,
    pub plan: Option<Plan>,
    pub request: RunRequest,
    pub run: Result<RunRecord, R::Error>,
    /// True if more runs than jobs were under way.
    pub was_accompanied: bool,
}

impl<'a, R: Runner> Jobs<'a, R> {
    pub fn new(runner: &'a R, options: &SearchOptions) -> Self {
        Jobs {
            runner,
            count: options.jobs,
            free: Arc::new(Semaphore::new(options.jobs as usize)),
            can_overlap: options.runs_single_tests && !options.is_exclusive,
            running: FuturesUnordered::new(),
            ended: VecDeque::new(),
        }
    }

    /// Waits for a free job if one is wanted, or else for the end of a run if there is any.
    pub async fn next(
        &mut self,
        wants_job: bool,
    ) -> Result<OwnedSemaphorePermit, Option<Ended<R>>> {
        if let Some(ended) = self.ended.pop_front() {
            return Err(Some(ended));
        }
        let has_room = self.running.len() < (self.count + MAX_WAITING) as usize;
        tokio::select! {
            biased;
            Some(ended) = self.running.next() => Err(Some(ended)),
            Ok(job) = self.free.clone().acquire_owned(), if wants_job && has_room => Ok(job),
            else => Err(None),
        }
    }

    pub fn start(
        &mut self,
        job: OwnedSemaphorePermit,
        index: usize,
        plan: Option<Plan>,
        request: RunRequest,
    ) {
        let mut job = Some(job);
        request.job.set(job.take_if(|_| self.can_overlap));
        let runner = self.runner;
        let was_accompanied = self.running.len() >= self.count as usize;
        self.running.push(Box::pin(async move {
            let run = runner.run(&request).await;
            drop((job, request.job.take()));
            Ended { index, plan, request, run, was_accompanied }
        }));
    }

    /// Makes a run beside which other runs only wait.
    pub async fn run_quietly(&mut self, request: &RunRequest) -> Result<RunRecord, R::Error> {
        let _all = self.meanwhile(self.free.clone().acquire_many_owned(self.count)).await;
        let was_accompanied = !self.running.is_empty();
        let run = self.meanwhile(self.runner.run(request)).await?;
        self.repeat_if_disturbed(request, run, was_accompanied).await
    }

    /// Repeats a run that has failed by itself, because a waiting run may have its port or file.
    pub async fn repeat_if_disturbed(
        &mut self,
        request: &RunRequest,
        run: RunRecord,
        was_accompanied: bool,
    ) -> Result<RunRecord, R::Error> {
        let has_failed_by_itself = |run: &RunRecord| !run.has_passed() && !run.has_fired();
        if !was_accompanied || run.is_cut || !has_failed_by_itself(&run) {
            return Ok(run);
        }
        self.wait_for_all().await;
        let alone = self.runner.run(request).await?;
        self.can_overlap &= has_failed_by_itself(&alone);
        Ok(alone)
    }

    pub async fn wait_for_all(&mut self) {
        while let Some(ended) = self.running.next().await {
            self.ended.push_back(ended);
        }
    }

    /// Lets the runs go on during `work`.
    async fn meanwhile<T>(&mut self, work: impl Future<Output = T>) -> T {
        let mut work = std::pin::pin!(work);
        loop {
            tokio::select! {
                output = &mut work => return output,
                Some(ended) = self.running.next() => self.ended.push_back(ended),
            }
        }
    }
}
