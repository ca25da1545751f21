use super::*;

const SAMPLE: Duration = Duration::from_millis(500);

#[derive(Clone, Copy, Default)]
enum Answer {
    #[default]
    Success,
    Busy,
    Silence,
}

#[derive(Default)]
struct Member {
    activity: Cell<Activity>,
    reads: Cell<Answer>,
    writes: Cell<Answer>,
    probed_writes: Cell<u32>,
}

impl Service for Member {
    const SAMPLE_INTERVAL: Duration = SAMPLE;

    async fn activity(&self) -> Activity {
        self.activity.get()
    }

    async fn probe(&self, access: Access, _: Duration) -> Result<(), ProbeError> {
        self.probed_writes.update(|count| count + u32::from(access == Access::Write));
        let answer = if access == Access::Read { &self.reads } else { &self.writes };
        loop {
            match answer.get() {
                Answer::Success => return Ok(()),
                Answer::Busy => return Err(ProbeError::Busy("too many requests".to_owned())),
                Answer::Silence => sleep(Duration::from_millis(10)).await,
            }
        }
    }
}

impl Member {
    fn change(&self, change: impl FnOnce(&mut Activity)) {
        let mut activity = self.activity.get();
        change(&mut activity);
        self.activity.set(activity);
    }

    fn fail_a_write(&self) {
        self.change(|activity| {
            activity.writes_begun += 1;
            activity.writes_ended += 1;
        });
    }
}

/// Runs a test beside the monitor of a member.
async fn watch(test: impl AsyncFnOnce(&Member, &ServiceMonitor)) {
    let member = Member::default();
    let monitor = ServiceMonitor::new(Duration::from_millis(150));
    tokio::select! {
        biased;
        () = monitor.run(&member) => {}
        () = test(&member, &monitor) => {}
    }
}

/// Returns the kind of the failure after ten more seconds, and whether it is an overload.
async fn verdict(monitor: &ServiceMonitor) -> Option<(Access, bool)> {
    sleep(Duration::from_secs(10)).await;
    monitor.failure().map(|failure| (failure.access, failure.is_overload))
}

#[tokio::test(start_paused = true)]
async fn an_idle_member_notices_that_reads_fail_and_writes_nothing() {
    watch(async |member, monitor| {
        assert_eq!(verdict(monitor).await, None);
        member.reads.set(Answer::Silence);
        assert_eq!(verdict(monitor).await, Some((Access::Read, false)));
        member.reads.set(Answer::Busy);
        assert_eq!(verdict(monitor).await, Some((Access::Read, true)));
        member.reads.set(Answer::Success);
        assert_eq!(verdict(monitor).await, None);
        assert_eq!(member.probed_writes.get(), 0);
    })
    .await;
}

#[tokio::test(start_paused = true)]
async fn a_write_that_fails_only_for_its_client_costs_one_probe() {
    watch(async |member, monitor| {
        member.fail_a_write();
        assert_eq!(verdict(monitor).await, None);
        assert_eq!(member.probed_writes.get(), 1);
    })
    .await;
}

#[tokio::test(start_paused = true)]
async fn a_write_that_waits_reveals_a_failure_that_outlasts_its_client() {
    watch(async |member, monitor| {
        member.writes.set(Answer::Silence);
        member.change(|activity| activity.writes_begun += 1);
        assert_eq!(verdict(monitor).await, Some((Access::Write, false)));
        member.change(|activity| activity.writes_ended += 1);
        assert_eq!(verdict(monitor).await, Some((Access::Write, false)));
        member.writes.set(Answer::Success);
        assert_eq!(verdict(monitor).await, None);
    })
    .await;
}

#[tokio::test(start_paused = true)]
async fn a_silence_while_others_are_served_is_an_overload() {
    watch(async |member, monitor| {
        member.reads.set(Answer::Silence);
        for _ in 0..20 {
            member.change(|activity| activity.reads_served += 1);
            sleep(SAMPLE).await;
        }
        assert!(monitor.failure().is_some_and(|failure| !failure.is_isolation()));
    })
    .await;
}

#[tokio::test(start_paused = true)]
async fn writes_that_a_partition_or_an_alarm_explains_cause_no_probe() {
    watch(async |member, monitor| {
        member.reads.set(Answer::Silence);
        member.fail_a_write();
        sleep(4 * SAMPLE).await;
        member.reads.set(Answer::Success);
        assert_eq!(verdict(monitor).await, None);
        member.change(|activity| activity.refuses_writes = true);
        member.fail_a_write();
        assert_eq!(verdict(monitor).await, None);
        assert_eq!(member.probed_writes.get(), 0);
    })
    .await;
}
