//! One event that hangs, fails or cannot be recorded stops no other stream.

use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Arc, Barrier};
use std::time::Duration;

use catga::prelude::*;
use catga::status::SubscriberState;
use catga::{FaultCode, Limits};
use catga_host::Host;
use catga_testkit::{SkippingHost, VirtualHost, Wait};
use catga_tests::TestCluster;
use catga_tests::shop::{DeliveryProbe, OrderItem, Ordered, parcels};

use crate::subscribers::cluster_subscribers::fixture::ParcelShop;

#[test]
fn delivery_that_hangs_times_out_and_becomes_a_dead_letter() {
    catga_testkit::run(31, async |host| {
        let mut limits = Limits::default();
        (limits.delivery_attempts, limits.attempt_timeout) = (2, Duration::from_secs(5));
        let shop = ParcelShop::start_with(&host, limits, &["ship"]).await;
        shop.probe.block("node1", 1);
        shop.order(0, "a", 1).await;
        shop.order(0, "b", 2).await;
        shop.wait_until_held("ship", 1, 0).await;
        assert_eq!(shop.probe.numbers("ship"), [1, 2, 1]);
        let letter = shop.letters("ship").await.remove(0);
        assert!(letter.error.contains("attempt_timeout"), "{letter:?}");
    });
}

/// Hangs at the number zero, and takes as many seconds as another number says. Counts those.
struct Printer(Arc<VirtualHost>, Arc<AtomicU64>);

#[service]
impl Printer {
    #[subscriber(name = "printer", each = "cluster", from = "start")]
    async fn print(&self, event: &Ordered) -> Result<(), Fault> {
        if event.number == 0 {
            std::future::pending::<()>().await;
        }
        self.0.sleep(Duration::from_secs(event.number)).await;
        self.1.fetch_add(1, Ordering::Relaxed);
        Ok(())
    }
}

#[test]
fn only_the_first_attempt_that_hangs_delays_other_streams() {
    catga_testkit::run(41, async |host| {
        let (printed, mut limits) = (Arc::<AtomicU64>::default(), Limits::default());
        (limits.delivery_attempts, limits.attempt_timeout) = (3, Duration::from_secs(100));
        let printer = Printer(host.clone(), printed.clone());
        let builder = parcels(&DeliveryProbe::new(&host), "node1", &[]).service(|_| printer);
        let node = builder.limits(limits).start().await.expect("it starts");
        // The last two are slower than the owner waits, and of one stream.
        for (parcel, number) in "abcdefghh".chars().zip([0, 0, 0, 0, 0, 0, 1, 20, 20]) {
            node.send(OrderItem { parcel: parcel.into(), number }).await.expect("ordered");
        }
        host.sleep(Duration::from_secs(199)).await;
        assert_eq!(printed.load(Ordering::Relaxed), 3);
        host.sleep(Duration::from_secs(600)).await;
        let letters = node.letters().with_source("printer").all().await.expect("listed");
        assert_eq!((letters.len(), printed.load(Ordering::Relaxed)), (6, 3));
    });
}

#[tokio::test(flavor = "multi_thread", worker_threads = 3)]
async fn node_stops_although_a_subscriber_blocks_its_thread() {
    let (host, gate) = (SkippingHost::current(), Arc::new(Barrier::new(2)));
    let blocker = Blocker(gate.clone());
    let builder = Catga::builder().host(Arc::new(host.clone())).service(|_| blocker);
    let node = builder.start().await.expect("it starts");
    let published = node.publish(Ordered { parcel: "a".to_owned(), number: 1 }).await;
    published.expect("published");
    gate.wait();
    let shutdown = tokio::spawn(async move { node.shutdown().await });
    let is_stopped = || {
        host.skip(Duration::from_secs(5));
        shutdown.is_finished()
    };
    let _release = Release(gate);
    Wait::secs(20).until("the node has stopped", is_stopped).await;
    assert!(!shutdown.await.expect("no panic"));
}

/// Opens the gate when it is dropped.
struct Release(Arc<Barrier>);

impl Drop for Release {
    fn drop(&mut self) {
        self.0.wait();
    }
}

struct Blocker(Arc<Barrier>);

#[service]
impl Blocker {
    /// Blocks from the first opening of the gate to the second.
    #[subscriber(name = "blocker", each = "cluster", from = "start")]
    async fn block(&self, _event: &Ordered) -> Result<(), Fault> {
        tokio::task::block_in_place(|| [self.0.wait(), self.0.wait()]);
        Ok(())
    }
}

#[test]
fn other_streams_go_on_while_an_event_is_retried() {
    for (subscriber, parked) in [("ship", 1), ("notify", 0)] {
        catga_testkit::run(32, async |host| {
            let shop = ParcelShop::start_with(&host, Limits::default(), &[subscriber]).await;
            shop.probe.fail_only([1]);
            for (parcel, number) in [("a", 1), ("a", 2), ("b", 3)] {
                shop.order(0, parcel, number).await;
            }
            let count = |number| {
                shop.probe.numbers(subscriber).into_iter().filter(|it| *it == number).count()
            };
            shop.cluster.wait_until("the other stream is delivered", || count(3) == 1).await;
            assert!(count(1) < 10 && count(2) == 0, "{:?}", shop.probe.numbers(subscriber));
            assert_eq!(shop.letters(subscriber).await, [], "it has attempts left");
            let degraded = shop.nodes[0].health().degraded;
            assert!(degraded.iter().any(|it| it.contains("1 cannot be handled")), "{degraded:?}");
            shop.wait_until_held(subscriber, 1, parked).await;
            assert_eq!((count(1), count(2)), (10, 1 - parked));
            assert_eq!(shop.letters(subscriber).await[0].attempts, 10);
        });
    }
}

#[test]
fn next_owner_makes_the_remaining_attempts_and_keeps_the_order_of_the_stream() {
    catga_testkit::run(33, async |host| {
        let shop = ParcelShop::start_with(&host, Limits::default(), &["ship"]).await;
        shop.probe.fail_only([1]);
        for (parcel, number) in [("a", 1), ("a", 2), ("b", 3)] {
            shop.order(0, parcel, number).await;
        }
        let is_seen = || shop.probe.numbers("ship").contains(&3);
        shop.cluster.wait_until("the other stream is delivered", is_seen).await;
        host.sleep(Duration::from_millis(50)).await;
        shop.cluster.log().elect(Some(1));
        shop.probe.fail_only([]);
        assert_eq!(shop.shipped_in_the_end(&host, 3).await, [3, 1, 2]);
        shop.assert_recovered(1);
    });
}

#[test]
fn subscriber_with_room_for_one_dead_letter_keeps_the_order_of_all_streams() {
    catga_testkit::run(34, async |host| {
        let mut limits = Limits::default();
        limits.dead_letters = 1;
        let shop = ParcelShop::start_with(&host, limits, &["ship"]).await;
        shop.probe.fail_only([1]);
        shop.order(0, "a", 1).await;
        shop.order(0, "b", 2).await;
        shop.cluster.wait_until("it is retried", || shop.probe.numbers("ship").len() == 8).await;
        shop.probe.fail_only([]);
        assert_eq!(shop.shipped_in_the_end(&host, 2).await, [1, 2]);
    });
}

struct Fanout;

#[service]
impl Fanout {
    /// Sends as many orders of 900 kB as the item's number says.
    #[subscriber(name = "fan-out", each = "cluster", from = "start")]
    async fn fan_out(&self, event: &Ordered, tx: &mut Tx) -> Result<(), Fault> {
        for number in 0..event.number {
            let order = OrderItem { parcel: "x".repeat(900_000), number };
            tx.send(order).after(Duration::from_hours(24));
        }
        Ok(())
    }
}

#[test]
fn effect_that_exceeds_the_log_is_a_dead_letter_after_one_attempt() {
    catga_testkit::run(35, async |host| {
        let builder = parcels(&DeliveryProbe::new(&host), "node1", &[]).service(|_| Fanout);
        let node = builder.start().await.expect("it starts");
        node.send(OrderItem { parcel: "a".to_owned(), number: 20 }).await.expect("ordered");
        Wait::secs(5).until("it gives up", || node.subscribers()[0].dead_letters == 1).await;
        let letter = node.letters().with_source("fan-out").all().await.expect("listed").remove(0);
        assert!(letter.attempts == 1 && letter.error.contains("limit"), "{letter:?}");
    });
}

struct Labels;

#[service]
impl Labels {
    /// Fails with the fault whose code is the name of the parcel.
    #[subscriber(name = "labels", each = "cluster", from = "start", on_failure = "pass")]
    async fn print(&self, event: &Ordered) -> Result<(), Fault> {
        let code = event.parcel.split(' ').next().and_then(FaultCode::parse);
        Err(Fault::new(code.expect("a code"), "x".repeat(100_000)))
    }
}

#[test]
fn permanent_faults_are_neither_retried_nor_an_outage() {
    catga_testkit::run(39, async |host| {
        let builder = parcels(&DeliveryProbe::new(&host), "node1", &[]).service(|_| Labels);
        let node = builder.start().await.expect("it starts");
        for number in 0..6 {
            let parcel = format!("person-erased {number}");
            node.send(OrderItem { parcel, number }).await.expect("ordered");
        }
        Wait::secs(1).until("it gives up", || node.subscribers()[0].dead_letters == 6).await;
        node.send(OrderItem { parcel: "denied".to_owned(), number: 6 }).await.expect("ordered");
        Wait::secs(600).until("it gives up", || node.subscribers()[0].dead_letters == 7).await;
        let letters = node.letters().with_source("labels").all().await.expect("listed");
        let attempts: Vec<_> = letters.iter().map(|letter| letter.attempts).collect();
        assert_eq!(attempts, [1, 1, 1, 1, 1, 1, 10]);
    });
}

#[test]
fn long_error_of_a_subscriber_is_shortened_in_its_state() {
    catga_testkit::run(40, async |host| {
        let builder = parcels(&DeliveryProbe::new(&host), "node1", &[]).service(|_| Labels);
        let node = builder.start().await.expect("it starts");
        node.send(OrderItem { parcel: "internal".to_owned(), number: 1 }).await.expect("ordered");
        host.sleep(Duration::from_secs(1)).await;
        let state = node.subscribers().remove(0).state;
        assert!(
            matches!(state, SubscriberState::Retrying { error, .. } if error.chars().count() == 4000)
        );
    });
}

struct Cache;

#[service]
impl Cache {
    #[subscriber(name = "cache", each = "node", from = "start")]
    async fn fill(&self, _event: &Ordered) -> Result<(), Fault> {
        std::future::pending().await
    }
}

#[test]
fn node_subscriber_that_hangs_is_reported_and_then_pauses() {
    catga_testkit::run(36, async |host| {
        let mut limits = Limits::default();
        limits.delivery_attempts = 1;
        let builder = parcels(&DeliveryProbe::new(&host), "node1", &[]).service(|_| Cache);
        let node = builder.limits(limits).start().await.expect("it starts");
        node.send(OrderItem { parcel: "a".to_owned(), number: 1 }).await.expect("ordered");
        let is_paused = || matches!(node.subscribers()[0].state, SubscriberState::Paused { .. });
        let is_reported = || node.health().degraded.iter().any(|it| it.contains("`cache`"));
        Wait::secs(600).until("it is reported", is_reported).await;
        assert!(!is_paused());
        Wait::secs(600).until("it pauses", is_paused).await;
        assert!(node.health().degraded.iter().any(|it| it.ends_with("/a`")), "it names the stream");
        assert!(node.skip_event("cache"));
        let is_past = || node.subscribers()[0].cursor == node.position().offset;
        Wait::secs(5).until("it goes on", is_past).await;
        assert!(!node.skip_event("cache") && node.health().degraded.is_empty());
    });
}

struct Report(Arc<VirtualHost>);

#[service]
impl Report {
    /// Takes as many minutes as the item's number says.
    #[subscriber(name = "report", each = "cluster", from = "start", attempt_timeout = "20m")]
    async fn render(&self, event: &Ordered) -> Result<(), Fault> {
        self.0.sleep(Duration::from_mins(event.number)).await;
        Ok(())
    }
}

#[test]
fn subscriber_raises_its_time_limit() {
    catga_testkit::run(37, async |host| {
        let mut limits = Limits::default();
        limits.delivery_attempts = 1;
        let builder = parcels(&DeliveryProbe::new(&host), "node1", &[]).limits(limits);
        let report = Report(host.clone());
        let node = builder.service(|_| report).start().await.expect("it starts");
        for number in [19, 21] {
            node.send(OrderItem { parcel: number.to_string(), number }).await.expect("ordered");
        }
        host.sleep(Duration::from_hours(1)).await;
        let letters = node.letters().with_source("report").all().await.expect("listed");
        let streams = letters.iter().flat_map(|it| &it.stream);
        assert_eq!(Vec::from_iter(streams.map(|it| it.as_str())), ["parcel/21"]);
    });
}

#[test]
fn event_at_which_the_process_keeps_ending_becomes_a_dead_letter() {
    catga_testkit::run(38, async |host| {
        let (cluster, probe) = (TestCluster::on_raft(&host, 38, 1), DeliveryProbe::new(&host));
        probe.block("node1", 1);
        for starts in 0..10 {
            let started = cluster.start_alone(0, parcels(&probe, "node1", &["ship"])).await;
            let node = started.expect("it starts");
            if starts == 0 {
                node.send(OrderItem { parcel: "a".to_owned(), number: 1 }).await.expect("ordered");
            }
            let gave_up = || node.subscribers()[0].dead_letters == 1;
            let is_decided = || gave_up() || probe.numbers("ship").len() > starts;
            cluster.wait_until("it is attempted or given up", is_decided).await;
            if gave_up() {
                let letter =
                    node.letters().with_source("ship").all().await.expect("listed").remove(0);
                return assert!(letter.error.contains("the process has ended"), "{letter:?}");
            }
            cluster.kill(0).await;
        }
        panic!("each start attempts the event");
    });
}
