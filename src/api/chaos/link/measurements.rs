//! Tests that measure what arrives over a link, and compare it with the parameters of its faults.

use std::time::Duration;

use super::*;

const MESSAGES: usize = 40_000;

/// Interval at which no message has to wait for the one before it.
const SPARSE: Duration = Duration::from_secs(10);

const MILLI: Duration = Duration::from_millis(1);

const DISTRIBUTIONS: [Distribution; 3] =
    [Distribution::Uniform, Distribution::Normal, Distribution::LongTail];

#[derive(Clone, Copy)]
struct Arrival {
    number: usize,
    at: Instant,
}

/// Link with a receiver.
struct Bench {
    link: Link<usize>,
    now: Instant,
    sent: Vec<Instant>,
    arrivals: Vec<Arrival>,
}

impl Bench {
    fn new(faults: &[Policy]) -> Bench {
        let link = Link::new(Random::from_seed(7));
        let mut bench = Bench { link, now: Instant::default(), sent: vec![], arrivals: vec![] };
        bench.set(faults);
        bench
    }

    /// Sends all messages at a fixed interval, and waits for them.
    fn run(faults: &[Policy], interval: Duration) -> Bench {
        let mut bench = Bench::new(faults);
        for _ in 0..MESSAGES {
            bench.send(Class::Bulk, 100);
            bench.wait(interval);
        }
        bench.wait(MAX_DELAY);
        bench
    }

    fn set(&mut self, faults: &[Policy]) {
        set_faults(&mut self.link, faults, self.now).unwrap();
    }

    fn send(&mut self, class: Class, size: usize) {
        let at = self.now;
        let left = self.link.admit(self.sent.len(), class, size, at);
        self.arrivals.extend(left.map(|number| Arrival { number, at }));
        self.sent.push(at);
    }

    fn wait(&mut self, time: Duration) {
        let end = self.now + time;
        while let Some(due) = self.link.next_deadline().filter(|due| *due <= end) {
            let at = due.max(self.now);
            self.arrivals.extend(self.link.due(at).map(|number| Arrival { number, at }));
        }
        self.now = end;
    }

    /// Returns the delay of each arrival in milliseconds.
    fn delays(&self) -> Vec<f64> {
        let delay = |it: &Arrival| it.at.since(self.sent[it.number]).as_secs_f64() * 1e3;
        self.arrivals.iter().map(delay).collect()
    }

    /// Returns how often each message has arrived.
    fn copies(&self) -> Vec<f64> {
        let mut copies = vec![0.0; self.sent.len()];
        self.arrivals.iter().for_each(|arrival| copies[arrival.number] += 1.0);
        copies
    }

    /// Returns the share of lost messages, and the average number that were lost in a row.
    fn losses(&self) -> (f64, f64) {
        let copies = self.copies();
        let lost = share(&copies, |count| count == 0.0);
        let bursts = copies.windows(2).filter(|pair| pair[0] > 0.0 && pair[1] == 0.0).count();
        (lost, lost * copies.len() as f64 / bursts as f64)
    }

    /// Returns the share of the messages that a later one has overtaken.
    fn overtaken(&self) -> f64 {
        let mut newest = 0;
        let late = self.arrivals.iter().filter(|arrival| {
            newest = newest.max(arrival.number);
            arrival.number < newest
        });
        late.count() as f64 / self.sent.len() as f64
    }
}

fn share(values: &[f64], counts: impl Fn(f64) -> bool) -> f64 {
    values.iter().filter(|value| counts(**value)).count() as f64 / values.len() as f64
}

fn mean(values: &[f64]) -> f64 {
    values.iter().sum::<f64>() / values.len() as f64
}

/// Returns the covariance of each value with the one `lag` places later.
fn covariance(values: &[f64], lag: usize) -> f64 {
    let mean = mean(values);
    let products = values.iter().zip(&values[lag..]).map(|(a, b)| (a - mean) * (b - mean));
    products.sum::<f64>() / values.len() as f64
}

#[track_caller]
fn assert_near(found: f64, wanted: f64, percent: f64) {
    assert!((found - wanted).abs() <= wanted * percent / 100.0, "{found}, not {wanted}");
}

#[track_caller]
fn assert_uncorrelated(values: &[f64]) {
    let correlation = covariance(values, 1) / covariance(values, 0);
    assert!(correlation.abs() < 0.02, "{correlation}");
}

fn loss(loss: f64, loss_burst: f64) -> Policy {
    Policy { loss, loss_burst, ..Policy::default() }
}

fn delay(delay: u32, jitter: u32, distribution: Distribution) -> Policy {
    Policy { delay: MILLI * delay, jitter: MILLI * jitter, distribution, ..Policy::default() }
}

fn reorder(reorder: f64, hold: u32) -> Policy {
    Policy { reorder, reorder_hold: MILLI * hold, ..Policy::default() }
}

fn rate(bytes_per_second: u64) -> Policy {
    Policy { rate: Some(bytes_per_second), ..Policy::default() }
}

#[test]
fn losses_without_bursts_are_independent() {
    for share in [0.05, 0.5, 0.9] {
        let bench = Bench::run(&[loss(share, 1.0)], MILLI);
        assert_near(bench.losses().0, share, 5.0);
        assert_uncorrelated(&bench.copies());
    }
}

#[test]
fn bursts_have_their_length_and_lose_their_share() {
    for (share, burst) in [(0.1, 2.0), (0.3, 10.0), (0.5, 1.5), (0.66, 2.0), (0.9, 9.0)] {
        let (lost, length) = Bench::run(&[loss(share, burst)], MILLI).losses();
        assert_near(lost, share, 8.0);
        assert_near(length, burst, 8.0);
    }
}

#[test]
fn bursts_that_are_too_short_for_their_share_become_longer() {
    let (lost, length) = Bench::run(&[loss(0.9, 2.0)], MILLI).losses();
    assert_near(lost, 0.9, 1.0);
    assert_near(length, 9.0, 5.0);
}

#[test]
fn a_fault_that_is_shorter_than_a_burst_loses_its_share_on_average() {
    let mut bench = Bench::new(&[]);
    for round in 0..4000 {
        bench.set(&[loss(0.3, f64::from(1000 + round))]);
        bench.send(Class::Bulk, 100);
    }
    assert_near(bench.losses().0, 0.3, 8.0);
}

#[test]
fn overlapping_losses_keep_their_own_bursts() {
    let bench = Bench::run(&[loss(0.3, 1.0), loss(0.05, 100.0)], MILLI);
    let (lost, length) = bench.losses();
    assert_near(lost, 1.0 - 0.7 * 0.95, 8.0);
    assert_near(length, 1.68, 8.0);
    assert_near(bench.link.policy().loss_burst, 1.68, 1.0);
}

#[test]
fn delays_have_the_mean_and_the_spread_of_their_distribution() {
    let [uniform, normal, tail] =
        DISTRIBUTIONS.map(|shape| Bench::run(&[delay(100, 20, shape)], SPARSE).delays());
    assert_near(mean(&uniform), 100.0, 0.5);
    assert_near(covariance(&uniform, 0), 400.0 / 3.0, 3.0);
    assert_eq!(share(&uniform, |it| (80.0..=120.0).contains(&it)), 1.0);
    assert_near(mean(&normal), 100.0, 0.5);
    assert_near(covariance(&normal, 0), 400.0, 3.0);
    assert_eq!(share(&tail, |it| it >= 100.0), 1.0);
    for (jitters, beyond) in [(1.0, 0.5), (3.0, 0.25), (7.0, 0.125), (63.0, 1.0 / 64.0)] {
        assert_near(share(&tail, |it| it > 100.0 + 20.0 * jitters), beyond, 10.0);
    }
    [uniform, normal, tail].iter().for_each(|delays| assert_uncorrelated(delays));
}

#[test]
fn the_widest_possible_bell_curve_raises_the_mean_by_less_than_a_tenth() {
    let delays = Bench::run(&[delay(100, 100, Distribution::Normal)], SPARSE).delays();
    assert_near(mean(&delays), 108.3, 1.5);
}

/// As on a stream socket. The docs of the fault give these numbers.
#[test]
fn on_a_busy_link_a_message_also_waits_for_the_slower_ones_before_it() {
    let bench = Bench::run(&[delay(100, 50, Distribution::Uniform)], MILLI);
    assert_eq!(bench.overtaken(), 0.0);
    assert_eq!(share(&bench.delays(), |it| (50.0..=150.0).contains(&it)), 1.0);
    assert_near(mean(&bench.delays()), 138.0, 2.0);
}

#[test]
fn overlapping_delays_add_up_whatever_their_shapes_and_their_order() {
    let faults = [delay(100, 50, Distribution::Uniform), delay(10, 1, Distribution::LongTail)];
    for faults in [faults.clone(), [faults[1].clone(), faults[0].clone()]] {
        // The tail adds five jitters on average.
        assert_near(mean(&Bench::run(&faults, SPARSE).delays()), 115.0, 1.0);
    }
    let bells = [delay(200, 30, Distribution::Normal), delay(200, 40, Distribution::Normal)];
    assert_near(covariance(&Bench::run(&bells, SPARSE).delays(), 0), 2500.0, 3.0);
}

#[test]
fn duplicates_have_their_share_among_the_messages_that_are_not_lost() {
    let duplicate = |duplicate| Policy { duplicate, ..Policy::default() };
    for (faults, twice) in [
        (vec![duplicate(0.2)], 0.2),
        (vec![duplicate(0.5), duplicate(0.5)], 0.75),
        (vec![duplicate(0.5), loss(0.5, 1.0)], 0.25),
    ] {
        let copies = Bench::run(&faults, MILLI).copies();
        assert_near(share(&copies, |count| count == 2.0), twice, 4.0);
        assert_uncorrelated(&copies);
    }
}

#[test]
fn the_share_that_is_held_back_is_overtaken() {
    for wanted in [0.1, 0.5] {
        let bench = Bench::run(&[reorder(wanted, 20)], MILLI);
        assert_near(bench.overtaken(), wanted, 4.0);
        assert_near(mean(&bench.delays()), 20.0 * wanted, 4.0);
    }
}

#[test]
fn overlapping_reorderings_keep_their_own_hold_times() {
    let delays = Bench::run(&[reorder(0.1, 1000), reorder(0.5, 2)], MILLI).delays();
    assert_near(share(&delays, |it| it >= 1000.0), 0.1, 5.0);
    assert_near(share(&delays, |it| it == 2.0), 0.45, 3.0);
}

#[test]
fn urgent_messages_and_a_backlog_share_the_lowest_rate() {
    let mut bench = Bench::new(&[rate(1_000_000), rate(10_000)]);
    (0..2000).for_each(|_| bench.send(Class::Bulk, 100));
    for _ in 0..500 {
        bench.send(Class::Control, 100);
        bench.wait(MILLI * 20);
    }
    assert_near(bench.arrivals.len() as f64 * 100.0, 100_000.0, 1.0);
    assert_eq!(bench.arrivals.iter().filter(|it| it.number >= 2000).count(), 500);
    bench.wait(MAX_DELAY);
    let bulk = bench.arrivals.iter().map(|it| it.number).filter(|number| *number < 2000);
    assert!(bulk.eq(0..2000));
    assert_near(bench.arrivals.last().unwrap().at.0.as_secs_f64(), 25.0, 1.0);
}

#[test]
fn a_flapping_fault_does_not_cut_another_one_short() {
    let flapping = [loss(0.01, 1.0), delay(1, 0, Distribution::Uniform), rate(1 << 30)];
    let stall = Policy { stall: true, ..Policy::default() };
    for other in flapping.into_iter().chain([stall]) {
        let run = |lasting: Policy| {
            let mut bench = Bench::new(&[]);
            for round in 0..2000 {
                let both = [lasting.clone(), other.clone()];
                bench.set(&both[..1 + round / 50 % 2]);
                bench.send(Class::Bulk, 100);
                bench.wait(MILLI);
            }
            bench
        };
        let delays = run(delay(500, 0, Distribution::Uniform)).delays();
        assert_eq!(share(&delays, |it| (500.0..=551.0).contains(&it)), 1.0, "{other}");
        let wanted = if other.stall { 100.0 } else { 200.0 };
        assert_near(run(rate(10_000)).arrivals.len() as f64, wanted, 20.0);
    }
}

#[test]
fn when_a_fault_ends_its_messages_wait_only_for_the_others() {
    let short = delay(100, 0, Distribution::Uniform);
    let mut bench = Bench::new(&[short.clone(), delay(60_000, 0, Distribution::Uniform)]);
    for _ in 0..2 {
        bench.wait(MILLI * 500);
        bench.send(Class::Bulk, 100);
    }
    bench.set(&[short, rate(1)]);
    bench.send(Class::Bulk, 100);
    bench.wait(MILLI * 200);
    bench.set(&[]);
    bench.wait(Duration::ZERO);
    assert_eq!(bench.delays(), [500.0, 100.0, 200.0]);
    assert!(bench.link.clear);
}
