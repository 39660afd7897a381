//! Subscribers with `each = "node"` resume after any restart, on simulated machines.

use std::io;
use std::path::Path;
use std::sync::Arc;
use std::time::Duration;

use catga::backend::{Backend, Parts};
use catga::prelude::*;
use catga::status::{NodeName, SubscriberState};
use catga::{DataDir, Limits};
use catga_fuzz::by_tier;
use catga_host::{Files as _, Host, Open};
use catga_testkit::VirtualHost;
use catga_testkit::disk::{Call, Fault};
use catga_tests::TestCluster;
use catga_tests::shop::{CancelOrder, CreateOrder, OrderCancelled, OrderCreated, order, shop};
use parking_lot::Mutex;

const MAIL: Duration = Duration::from_millis(50);

/// Sent mails, which survive restarts of the node.
#[derive(Clone, Debug, Default)]
struct MailLog(Arc<Mutex<Mails>>);

#[derive(Debug, Default)]
struct Mails {
    now: Vec<String>,
    start: Vec<String>,
    cancelled: usize,
    /// All deliveries fail.
    is_down: bool,
}

impl MailLog {
    fn update<T>(&self, update: impl FnOnce(&mut Mails) -> T) -> T {
        update(&mut self.0.lock())
    }

    fn counts(&self) -> (usize, usize) {
        self.update(|mails| (mails.now.len(), mails.start.len()))
    }

    /// Returns the numbers of different mails of both subscribers.
    fn different(&self) -> (usize, usize) {
        let different = |mails: &[String]| {
            let mut mails = mails.to_vec();
            mails.sort_unstable();
            mails.dedup();
            mails.len()
        };
        self.update(|mails| (different(&mails.now), different(&mails.start)))
    }
}

struct Mailer(MailLog);

#[service]
impl Mailer {
    #[subscriber(name = "since-now", each = "node", from = "now")]
    async fn now(&self, event: &OrderCreated) -> Result<(), &'static str> {
        tokio::time::sleep(MAIL).await;
        self.0.update(|mails| match mails.is_down {
            true => Err("the mail server is down"),
            false => {
                mails.now.push(event.customer.clone());
                Ok(())
            }
        })
    }

    #[subscriber(name = "from-start", each = "node", from = "start")]
    async fn start(&self, event: &OrderCreated) -> Result<(), &'static str> {
        tokio::time::sleep(MAIL).await;
        self.0.update(|mails| mails.start.push(event.customer.clone()));
        Ok(())
    }

    #[subscriber(name = "cancellations", each = "node", from = "now")]
    async fn cancelled(&self, _event: &OrderCancelled) -> Result<(), &'static str> {
        self.0.update(|mails| mails.cancelled += 1);
        Ok(())
    }
}

/// A backend that does not store cursors.
#[derive(Debug)]
struct WithoutCursors(DataDir);

impl Backend for WithoutCursors {
    async fn open(self, host: Arc<dyn Host>, node: NodeName) -> Result<Parts, catga::Fault> {
        let mut parts = self.0.open(host, node).await?;
        parts.cursors = None;
        Ok(parts)
    }
}

async fn start(host: &Arc<VirtualHost>, mails: &MailLog) -> Node {
    start_in("/data", host, mails).await
}

async fn start_in(dir: &str, host: &Arc<VirtualHost>, mails: &MailLog) -> Node {
    start_on(DataDir::new(dir), host, mails).await
}

async fn start_on(backend: impl Backend, host: &Arc<VirtualHost>, mails: &MailLog) -> Node {
    let mut limits = Limits::default();
    limits.delivery_attempts = 2;
    let mailer = Mailer(mails.clone());
    let builder = shop().host(host.clone()).limits(limits).service(|_| mailer);
    builder.backend(backend).start().await.expect("it starts")
}

async fn orders(node: &Node, range: std::ops::Range<usize>) {
    for number in range {
        order(node, &format!("c{number}")).await;
    }
}

fn is_paused(node: &Node) -> bool {
    let states = node.subscribers();
    states.iter().any(|subscriber| matches!(subscriber.state, SubscriberState::Paused { .. }))
}

#[test]
fn shutdown_neither_loses_nor_repeats_deliveries() {
    catga_testkit::run(1, async |host| {
        let mails = MailLog::default();
        let node = start(&host, &mails).await;
        orders(&node, 0..10).await;
        host.advance(MAIL * 3 + MAIL / 2).await;
        node.shutdown().await;
        let (now, from_start) = mails.counts();
        assert!((3..10).contains(&now) && (3..10).contains(&from_start), "{mails:?}");
        for _ in 0..2 {
            let node = start(&host, &mails).await;
            host.advance(MAIL * 12).await;
            node.shutdown().await;
            assert_eq!((mails.counts(), mails.different()), ((10, 10), (10, 10)));
        }
    });
}

#[test]
fn subscribers_restart_from_their_start_position_without_cursors() {
    catga_testkit::run(10, async |host| {
        let mails = MailLog::default();
        let start = async || start_on(WithoutCursors(DataDir::new("/data")), &host, &mails).await;
        let node = start().await;
        orders(&node, 0..4).await;
        host.advance(MAIL * 2 + MAIL / 2).await;
        node.shutdown().await;
        let (now, from_start) = mails.counts();
        let node = start().await;
        host.advance(MAIL * 6).await;
        node.shutdown().await;
        assert!(now < 4, "the other events are lost to it");
        assert_eq!(mails.counts(), (now, from_start + 4));
    });
}

#[test]
fn start_position_now_survives_a_crash() {
    for power_cut in [false, true] {
        catga_testkit::run(2, async |host| {
            let mails = MailLog::default();
            let node = start(&host, &mails).await;
            orders(&node, 0..3).await;
            match power_cut {
                true => host.power_cut().await,
                false => host.crash().await,
            }
            assert_eq!(mails.counts(), (0, 0));
            drop(node);
            let _node = start(&host, &mails).await;
            host.advance(MAIL * 4).await;
            assert_eq!((mails.counts(), mails.different()), ((3, 3), (3, 3)));
        });
    }
}

#[test]
fn only_recent_deliveries_are_repeated_after_a_crash() {
    for seed in (0..20).step_by(by_tier(5, 1)) {
        catga_testkit::run(seed, async |host| {
            let mails = MailLog::default();
            let (mut placed, mut again) = (0, 0);
            for life in 1..=6 {
                let node = start(&host, &mails).await;
                orders(&node, placed..placed + 40).await;
                placed += 40;
                host.advance(Duration::from_millis(1500 + 37 * seed)).await;
                let power_cut = life % 2 == 0;
                match power_cut {
                    true => host.power_cut().await,
                    false => host.crash().await,
                }
                // A process crash repeats the current delivery, a power cut those of a second and a
                // sync.
                again += if power_cut { 22 } else { 1 };
            }
            let _node = start(&host, &mails).await;
            host.advance(MAIL * 250).await;
            assert_eq!(mails.different(), (placed, placed), "seed {seed}");
            let (now, from_start) = mails.counts();
            assert!(now.max(from_start) <= placed + again, "seed {seed}: {:?}", mails.counts());
        });
    }
}

#[test]
fn cursor_moves_past_events_of_other_types() {
    catga_testkit::run(3, async |host| {
        let mails = MailLog::default();
        let node = start(&host, &mails).await;
        let placed = node.send(CreateOrder::for_customer("ann")).await.expect("placed");
        orders(&node, 0..3).await;
        host.crash().await;
        let node = start(&host, &mails).await;
        node.send(CancelOrder { id: placed.id }).await.expect("cancelled");
        node.shutdown().await;
        let node = start(&host, &mails).await;
        host.advance(MAIL * 5).await;
        assert_eq!((mails.counts(), mails.update(|mails| mails.cancelled)), ((4, 4), 1));
        let behind = |node: &Node| {
            let cursors = node.subscribers();
            cursors.iter().any(|subscriber| subscriber.cursor < node.position().offset)
        };
        assert!(!behind(&node), "{:?}", node.subscribers());
    });
}

#[test]
fn paused_subscriber_retries_its_event_after_a_restart() {
    catga_testkit::run(4, async |host| {
        let mails = MailLog::default();
        let node = start(&host, &mails).await;
        orders(&node, 0..2).await;
        host.advance(MAIL * 3).await;
        mails.update(|mails| mails.is_down = true);
        orders(&node, 2..4).await;
        host.advance(Duration::from_secs(1)).await;
        assert!(is_paused(&node));
        node.shutdown().await;
        let node = start(&host, &mails).await;
        host.advance(Duration::from_secs(1)).await;
        assert!(is_paused(&node), "it is still down");
        mails.update(|mails| mails.is_down = false);
        assert!(node.resume_subscriber("since-now"));
        host.advance(MAIL * 3).await;
        assert_eq!((mails.counts(), mails.different()), ((4, 4), (4, 4)));
    });
}

#[test]
fn missing_cursors_are_created_at_their_start_position() {
    catga_testkit::run(5, async |host| {
        let mails = MailLog::default();
        let node = start(&host, &mails).await;
        orders(&node, 0..4).await;
        node.shutdown().await;
        let is_cursor = |path: &Path| path.to_string_lossy().starts_with("/data/subscribers");
        // As left by a release without cursors.
        let cursors: Vec<_> =
            host.disk().paths().into_iter().filter(|path| is_cursor(path)).collect();
        assert_eq!(cursors.len(), 6);
        cursors.iter().for_each(|path| host.disk().remove(path).expect("gone"));
        let mails = MailLog::default();
        for _ in 0..2 {
            let node = start(&host, &mails).await;
            host.advance(MAIL * 5).await;
            node.shutdown().await;
            assert_eq!(mails.counts(), (0, 4));
        }
    });
}

#[test]
fn cursor_of_another_journal_is_ignored() {
    catga_testkit::run(9, async |host| {
        let mails = MailLog::default();
        for dir in ["/other", "/data"] {
            let node = start_in(dir, &host, &mails).await;
            orders(&node, 0..3).await;
            host.advance(MAIL * 4).await;
            node.shutdown().await;
        }
        let disk = host.disk();
        for cursor in ["from-start.cursor", "since-now.cursor"] {
            let other = disk.contents(Path::new("/other/subscribers").join(cursor)).expect("there");
            let file = disk.open(&Path::new("/data/subscribers").join(cursor), Open::Write);
            file.expect("there").write_at(&other, 0).expect("written");
        }
        let mails = MailLog::default();
        for _ in 0..2 {
            let node = start(&host, &mails).await;
            host.advance(MAIL * 4).await;
            node.shutdown().await;
            assert_eq!(mails.counts(), (0, 3), "each begins, once");
        }
    });
}

#[test]
fn lost_cursor_pauses_the_subscriber() {
    catga_testkit::run(6, async |host| {
        let mails = MailLog::default();
        start(&host, &mails).await.shutdown().await;
        host.disk().remove(Path::new("/data/subscribers/since-now.cursor")).expect("there");
        let node = start(&host, &mails).await;
        host.advance(MAIL).await;
        assert!(node.health().degraded.concat().contains("since-now.cursor is missing"));
    });
}

#[test]
fn damaged_cursor_pauses_the_subscriber() {
    catga_testkit::run(6, async |host| {
        let mails = MailLog::default();
        let node = start(&host, &mails).await;
        orders(&node, 0..2).await;
        host.advance(MAIL * 3).await;
        node.shutdown().await;
        for byte in [4096 + 24, 8192 + 24] {
            host.disk().flip_bit("/data/subscribers/from-start.cursor", byte).expect("there");
        }
        for _ in 0..2 {
            let node = start(&host, &mails).await;
            orders(&node, 0..1).await;
            host.advance(MAIL * 2).await;
            let health = node.health();
            assert!(health.ready && health.degraded[0].contains("from-start.cursor"), "{health:?}");
            node.shutdown().await;
        }
        assert_eq!(mails.counts(), (4, 2), "the others go on");
        let node = start(&host, &mails).await;
        host.advance(MAIL).await;
        assert!(node.resume_subscriber("from-start"));
        host.advance(MAIL * 5).await;
        assert_eq!(mails.counts(), (4, 6), "all of it again, as was said");
        node.shutdown().await;
        let node = start(&host, &mails).await;
        host.advance(MAIL * 5).await;
        assert!(node.health().degraded.is_empty() && mails.counts() == (4, 6), "{mails:?}");
    });
}

#[test]
fn subscriber_continues_if_its_cursor_cannot_be_written() {
    catga_testkit::run(7, async |host| {
        let mails = MailLog::default();
        let cursors = |path: &Path| path.to_string_lossy().contains("subscribers/from-start");
        let full = Fault::of(Call::Resize).every().on(cursors).error(io::ErrorKind::StorageFull);
        host.disk().fail(full);
        let node = start(&host, &mails).await;
        orders(&node, 0..3).await;
        host.advance(MAIL * 4).await;
        assert_eq!(mails.counts(), (3, 3));
        let health = node.health();
        assert!(health.ready && health.degraded.len() == 1, "{health:?}");
        assert!(health.degraded[0].contains("from-start"), "{health:?}");
        host.disk().heal();
        host.advance(Duration::from_secs(2)).await;
        assert_eq!(node.health().degraded, [""; 0]);
        host.power_cut().await;
        let _node = start(&host, &mails).await;
        host.advance(MAIL * 4).await;
        assert_eq!(mails.counts(), (3, 3));
    });
}

#[test]
fn only_a_new_subscriber_from_now_needs_disk_space_to_start() {
    catga_testkit::run(7, async |host| {
        let (mails, disk) = (MailLog::default(), host.disk());
        let builder = || shop().host(host.clone()).data_dir("/data");
        builder().start().await.expect("it starts").shutdown().await;
        let cursors = |path: &Path| path.starts_with("/data/subscribers");
        disk.fail(Fault::of(Call::Resize).every().on(cursors).error(io::ErrorKind::StorageFull));
        let refused = builder().service(|_| Mailer(MailLog::default())).start().await;
        let why = refused.map(drop).expect_err("it could miss events").to_string();
        assert!(why.contains("cannot write where the new subscriber"), "{why}");
        disk.heal();
        start(&host, &mails).await.shutdown().await;
        disk.set_capacity(disk.used_bytes());
        start(&host, &mails).await.shutdown().await;
    });
}

struct Renamed;

#[service]
impl Renamed {
    #[subscriber(name = "renamed", past_name = "since-now", each = "node", from = "now")]
    async fn created(&self, _event: &OrderCreated) -> Result<(), &'static str> {
        Ok(())
    }
}

#[test]
fn a_past_name_that_begins_anew_needs_its_file_to_start() {
    catga_testkit::run(7, async |host| {
        let builder = || shop().host(host.clone()).data_dir("/data").service(|_| Renamed);
        builder().start().await.expect("it starts").shutdown().await;
        // As after a restore, the cursor of the past name is of another journal.
        start_in("/other", &host, &MailLog::default()).await.shutdown().await;
        let disk = host.disk();
        let other = disk.contents("/other/subscribers/since-now.cursor").expect("there");
        let file = disk.open(Path::new("/data/subscribers/since-now.cursor"), Open::Create);
        file.expect("created").write_at(&other, 0).expect("written");

        let cursors = |path: &Path| path.starts_with("/data/subscribers");
        disk.fail(Fault::of(Call::Resize).every().on(cursors).error(io::ErrorKind::StorageFull));
        let why = builder().start().await.map(drop).expect_err("it could miss events").to_string();
        assert!(why.contains("cannot write where the new subscriber"), "{why}");
        disk.heal();
        builder().start().await.expect("it starts").shutdown().await;
    });
}

#[test]
fn subscribers_of_cluster_nodes_resume_separately() {
    catga_testkit::run(8, async |test| {
        let cluster = TestCluster::on_raft(&test, 8, 3);
        let mail_logs = [MailLog::default(), MailLog::default(), MailLog::default()];
        let builder = |number: usize| {
            let mailer = Mailer(mail_logs[number].clone());
            shop().service(|_| mailer)
        };
        let mut nodes = cluster.start_all(builder).await;
        orders(&nodes[0], 0..10).await;
        test.advance(MAIL * 4).await;
        nodes[1].shutdown().await;
        cluster.kill(2).await;
        nodes[1] = cluster.start(1, builder(1)).await;
        orders(&nodes[0], 10..12).await;
        nodes[2] = cluster.start(2, builder(2)).await;
        test.advance(MAIL * 16).await;
        for (number, mails) in mail_logs.iter().enumerate() {
            assert_eq!(mails.different(), (12, 12), "node {number}");
            let (now, from_start) = mails.counts();
            assert!(now.max(from_start) <= 12 + usize::from(number == 2), "{number}: {mails:?}");
        }
    });
}

#[test]
fn a_cursor_whose_name_was_not_synced_survives_a_later_power_loss() {
    catga_testkit::run(1, async |host| {
        let mails = MailLog::default();
        host.disk().fail(Fault::of(Call::SyncDir).every().on(|it| it.ends_with("subscribers")));
        let mailer = Mailer(mails.clone());
        let builder = shop().host(host.clone()).service(|_| mailer).data_dir("/data");
        builder.start().await.expect_err("the first cursor is not durable");
        host.crash().await;
        host.disk().heal();

        orders(&start(&host, &mails).await, 0..2).await;
        host.sleep(Duration::from_secs(5)).await;
        host.power_cut().await;
        assert!(!is_paused(&start(&host, &mails).await));
    });
}
