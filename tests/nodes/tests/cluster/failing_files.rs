//! A file that cannot be read is never taken for a missing one, and a failure that lasts is a finding.

use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::sync::atomic::{AtomicU32, Ordering};
use std::time::Duration;

use catga::admin::Backups;
use catga::prelude::*;
use catga::read_models::ReadLevel;
use catga::tools::{Which, restore_on};
use catga::{Builder, DataDir, Personal, RootKeys};
use catga_host::Host;
use catga_testkit::disk::{Call, Fault as DiskFault};
use catga_tests::{TestCluster, leader, ms, name};

const EACCES: i32 = 13;

#[derive(Event, Serialize, Deserialize)]
#[event(name = "list.added", stream = List, key = id)]
struct Added {
    id: u32,
}

#[derive(Clone, Default, PartialEq, Serialize, Deserialize)]
struct List {}

#[aggregate(name = "list", ended = "5s", snapshots)]
impl List {
    fn added(&mut self, _event: &Added) {}
}

#[derive(Default, Serialize, Deserialize)]
struct Count(u64);

#[projection(name = "count")]
impl Count {
    fn added(&mut self, _event: &Added) {
        self.0 += 1;
    }
}

/// Adds 400 events to a list.
#[derive(Command, Serialize, Deserialize)]
#[command(name = "list.fill")]
struct Fill(u32);

#[derive(Command, Serialize, Deserialize)]
#[command(name = "list.end")]
struct End(u32);

#[derive(Command, Serialize, Deserialize)]
#[command(name = "person.register", reply = Personal<u32>)]
struct Register(u32);

/// The delivery after nine commands takes a while.
const SLOW_DELIVERY: u32 = 9 * 400;

struct Lists {
    _count: View<Count>,
    delivered: Arc<AtomicU32>,
}

#[service]
impl Lists {
    async fn fill(&self, cmd: Fill, tx: &mut Tx) -> Answer<()> {
        for _ in 0..400 {
            tx.append(Added { id: cmd.0 });
        }
        Ok(())
    }

    async fn end(&self, cmd: End, tx: &mut Tx) -> Answer<()> {
        tx.load::<List>(&cmd.0).await?.expect("it is filled").end(Added { id: cmd.0 });
        Ok(())
    }

    async fn register(&self, cmd: Register, tx: &mut Tx) -> Answer<Personal<u32>> {
        Ok(tx.numbered_person(&cmd.0).await?.encrypt(&cmd.0)?)
    }

    #[subscriber(name = "mail", each = "node", from = "start")]
    async fn mail(&self, _event: &Added) -> Result<(), Fault> {
        if self.delivered.fetch_add(1, Ordering::Relaxed) == SLOW_DELIVERY {
            tokio::time::sleep(Duration::from_secs(5)).await;
        }
        Ok(())
    }
}

struct Machine {
    cluster: TestCluster,
    delivered: Arc<AtomicU32>,
}

impl Machine {
    fn builder(&self) -> Builder<DataDir> {
        let data = DataDir::new("/data").history_segment_bytes(8192).checkpoint_bytes(4096);
        let delivered = self.delivered.clone();
        let builder = Catga::builder().service(|n| Lists { _count: n.projection(), delivered });
        let builder =
            builder.personal_data(RootKeys::parse(&"0123456789abcdef".repeat(4)).expect("a key"));
        self.cluster
            .assign(0, builder)
            .data_dir(data.checkpoint_interval(Duration::ZERO).archive("/cold"))
    }

    async fn start(&self) -> Node {
        self.builder().start().await.expect("it starts")
    }

    async fn filled(&self, commands: u32) -> Node {
        let node = self.start().await;
        for _ in 0..commands {
            node.send(Fill(0)).await.expect("it is filled");
        }
        self.pass(5).await;
        node
    }

    async fn pass(&self, seconds: u64) {
        self.cluster.host(0).advance(Duration::from_secs(seconds)).await;
    }

    fn files(&self, end: &str) -> Vec<PathBuf> {
        let mut paths = self.cluster.host(0).disk().paths();
        paths.retain(|path| path.to_string_lossy().ends_with(end));
        paths
    }

    fn remove(&self, path: impl AsRef<Path>) {
        self.cluster.host(0).files().remove(path.as_ref()).expect("it is there");
    }

    fn fail(&self, fault: DiskFault, end: &'static str) {
        let fault = fault.os_error(EACCES).on(move |path| path.to_string_lossy().ends_with(end));
        self.cluster.host(0).disk().fail(fault);
    }

    fn heal(&self) {
        self.cluster.host(0).disk().heal();
    }
}

fn on_machine(test: impl AsyncFnOnce(Machine)) {
    catga_testkit::run(1, async |host| {
        let cluster = TestCluster::on_raft(&host, 1, 1);
        cluster.host(0).set_build_id(1);
        Box::pin(test(Machine { cluster, delivered: Arc::default() })).await;
    });
}

fn every(call: Call) -> DiskFault {
    DiskFault::of(call).every()
}

#[track_caller]
fn assert_degraded(node: &Node, part: &str) {
    let degraded = node.health().degraded;
    assert!(degraded.iter().any(|why| why.contains(part)), "{degraded:?}");
}

#[test]
fn snapshot_of_forgotten_events_is_named_until_it_is_removed() {
    on_machine(async |machine| {
        let node = machine.filled(3).await;
        let disk = machine.cluster.host(0).disk();
        let is_snapshot = |path: &Path| {
            path.starts_with("/data/views") && path.extension().is_some_and(|it| it == "snapshot")
        };
        let snapshots = || disk.paths().iter().filter(|path| is_snapshot(path)).count();
        disk.fail(every(Call::Remove).on(is_snapshot));
        node.send(End(0)).await.expect("it ends");
        machine.pass(400).await;
        assert_eq!(snapshots(), 1);
        assert_degraded(&node, "cannot remove the snapshot");
        machine.heal();
        machine.pass(200).await;
        assert_eq!((snapshots(), node.health().degraded), (0, vec![]));
    });
}

#[test]
fn emptied_archive_is_named_until_that_is_confirmed() {
    on_machine(async |machine| {
        let node = machine.filled(6).await;
        node.send(End(0)).await.expect("it ends");
        machine.pass(200).await;
        assert_eq!(node.health().degraded, [""; 0]);
        for path in machine.files(".archived") {
            machine.remove(path);
        }
        machine.pass(700).await;
        assert_degraded(&node, "/cold has lost all its segments");
        node.shutdown().await;
        let node = machine.filled(0).await;
        let note = machine.files(".archive-used").remove(0);
        assert_degraded(&node, &note.to_string_lossy());
        machine.remove(note);
        machine.pass(60).await;
        assert_eq!(node.health().degraded, [""; 0]);
    });
}

#[test]
fn node_that_often_restarts_compacts() {
    on_machine(async |machine| {
        let mut node = machine.filled(6).await;
        node.send(End(0)).await.expect("it ends");
        for _ in 0..5 {
            machine.pass(30).await;
            node.shutdown().await;
            node = machine.start().await;
        }
        assert!(!machine.files(".archived").is_empty());
    });
}

#[test]
fn node_that_often_restarts_verifies_its_later_segments() {
    on_machine(async |machine| {
        machine.filled(12).await.shutdown().await;
        machine.cluster.host(0).disk().flip_bit(&machine.files(".history")[4], 200).expect("there");
        for _ in 0..40 {
            let node = machine.start().await;
            machine.pass(25).await;
            if node.health().degraded.concat().contains("the history is corrupt") {
                return;
            }
            node.shutdown().await;
        }
        panic!("no start has found it");
    });
}

#[test]
fn removed_newest_segment_is_named() {
    on_machine(async |machine| {
        machine.start().await.shutdown().await;
        let node = machine.start().await;
        machine.remove(&machine.files(".history")[0]);
        machine.pass(60).await;
        assert_degraded(&node, "the history is corrupt");
    });
}

#[test]
fn segment_that_cannot_be_opened_is_named_until_it_can() {
    on_machine(async |machine| {
        let node = machine.filled(6).await;
        machine.fail(every(Call::Open), "01.history");
        machine.pass(60).await;
        assert_degraded(&node, "01.history");
        machine.heal();
        machine.pass(20).await;
        assert_eq!(node.health().degraded, [""; 0]);
    });
}

#[test]
fn idle_projection_repeats_a_failed_checkpoint() {
    on_machine(async |machine| {
        machine.cluster.host(0).disk().set_sync_time(ms(10)..=ms(10));
        machine.fail(every(Call::Rename), "count.new");
        let _node = machine.filled(25).await;
        assert!(machine.files(".view").is_empty());
        machine.heal();
        machine.pass(30).await;
        assert_eq!(machine.files(".view").len(), 1);
    });
}

#[test]
fn abandoned_directory_of_backups_is_not_named_for_ever() {
    on_machine(async |machine| {
        let node = machine.start().await;
        machine.fail(every(Call::Remove), ".backup");
        for _ in 0..4 {
            node.backup(Backups::new("/backups").keep(1)).await.expect("it is made");
        }
        assert_degraded(&node, "/backups");
        machine.pass(49 * 3600).await;
        assert_eq!(node.health().degraded, [""; 0]);
    });
}

#[test]
fn failed_read_of_a_cursor_repeats_no_delivery() {
    for read in 1..=5 {
        on_machine(async |machine| {
            machine.filled(1).await.shutdown().await;
            machine.fail(DiskFault::of(Call::Read).nth(read), ".cursor");
            let started = machine.builder().start().await;
            machine.heal();
            let node = if let Ok(node) = started { node } else { machine.start().await };
            node.send(Fill(0)).await.expect("it is filled");
            machine.pass(5).await;
            assert_eq!(machine.delivered.load(Ordering::Relaxed), 800, "read {read}");
        });
    }
}

#[test]
fn unreadable_notes_of_cursors_fail_the_start() {
    for (call, end) in
        [(Call::Open, ".known"), (Call::Open, ".former"), (Call::List, "subscribers")]
    {
        on_machine(async |machine| {
            machine.filled(1).await.shutdown().await;
            machine.remove("/data/subscribers/mail.cursor");
            machine.fail(every(call), end);
            let error = machine.builder().start().await.map(drop).expect_err(end);
            assert!(error.to_string().contains(end), "{error}");
        });
    }
}

#[test]
fn unreadable_manifest_hides_no_missing_erasure() {
    on_machine(async |machine| {
        let node = machine.start().await;
        node.send(Register(7)).await.expect("registered");
        node.backup("/backups").await.expect("it is made");
        node.people().erase(&7_u32, "on request").await.expect("erased");
        node.backup("/backups").await.expect("it is made");
        machine.remove("/backups/erased-people");
        machine.fail(every(Call::Open), "2.backup");
        let host = machine.cluster.host(0).clone() as _;
        let restored = restore_on(&host, "/backups", Which::Number(1), "/restored", "node1").await;
        assert!(restored.is_err());
    });
}

#[test]
fn unlisted_backups_are_not_verified() {
    on_machine(async |machine| {
        machine.start().await.backup("/backups").await.expect("it is made");
        machine.fail(DiskFault::of(Call::List).nth(2), "/backups");
        let reports = Backups::new("/backups").verify(&machine.cluster.host(0).files());
        assert!(reports.expect("it opens").iter().any(|report| report.found.is_err()));
    });
}

#[test]
fn unlisted_directory_of_a_node_on_a_server_is_not_empty() {
    catga_testkit::run(1, async |host| {
        let cluster = TestCluster::on_server(&host, 1, 1);
        let machine = Machine { cluster, delivered: Arc::default() };
        let start = || machine.builder().servers(machine.cluster.connect(0, &name(0))).start();
        for part in ["views", "bookmarks"] {
            machine.fail(every(Call::List), part);
            let error = start().await.map(drop).expect_err(part);
            assert!(error.to_string().contains(part), "{error}");
            machine.heal();
            start().await.expect("it starts").shutdown().await;
        }
    });
}

#[test]
fn unreadable_bookmark_fails_the_start() {
    catga_testkit::run(1, async |host| {
        let cluster = TestCluster::on_server(&host, 1, 1);
        let machine = Machine { cluster, delivered: Arc::default() };
        let start = || machine.builder().servers(machine.cluster.connect(0, &name(0))).start();
        let node = start().await.expect("it starts");
        node.send(Fill(0)).await.expect("it is filled");
        node.shutdown().await;
        machine.fail(every(Call::Open), ".bookmark");
        let error = start().await.map(drop).expect_err("it is unreadable");
        assert!(error.to_string().contains(".bookmark"), "{error}");
        machine.heal();
        start().await.expect("it starts");
    });
}

#[test]
fn a_joining_node_whose_log_fails_ends_its_start() {
    catga_testkit::run(1, async |test| {
        let cluster = TestCluster::on_raft(&test, 1, 2);
        cluster.start_alone(0, Catga::builder()).await.expect("it starts").shutdown().await;
        let _first = cluster.start(0, Catga::builder()).await;
        // The first sync creates the log.
        let is_log = |path: &Path| path.extension().is_some_and(|suffix| suffix == "log");
        cluster.host(1).disk().fail(DiskFault::of(Call::Sync).nth(2).on(is_log));
        let start = cluster.try_start(1, Catga::builder());
        let ended = catga_host::timeout(&*test, Duration::from_secs(20), start).await;
        let error = ended.expect("it does not wait").expect_err("it cannot join").to_string();
        assert!(error.contains("the log has stopped"), "{error}");
    });
}

#[test]
fn segments_that_fail_during_the_installation_of_a_snapshot_are_repaired() {
    const EIO: i32 = 5;
    catga_testkit::run(1, async |test| {
        let cluster = TestCluster::on_raft(&test, 1, 2);
        let lists = || {
            let delivered = Arc::default();
            Catga::builder().service(|n| Lists { _count: n.projection(), delivered })
        };
        let data = |dir| DataDir::new(dir).history_segment_bytes(8192);
        let start = |it| cluster.start_with(it, lists(), cluster.config(it).data_dir(data("/new")));
        let node = cluster.assign(0, lists()).data_dir(data("/data")).start().await.unwrap();
        for _ in 0..3 {
            node.send(Fill(0)).await.expect("it is filled");
        }
        node.send(End(0)).await.expect("the last segment has an effect");
        node.backup("/backups").await.expect("a backup");
        node.shutdown().await;
        let host = cluster.host(0).clone() as _;
        restore_on(&host, "/backups", Which::Latest, "/new", name(0)).await.expect("restored");
        let _first = start(0).await.expect("it starts");

        let disk = cluster.host(1).disk();
        disk.set_sync_time(ms(30)..=ms(30));
        disk.fail(every(Call::Read).os_error(EIO).on(|it| it.starts_with("/new/journal/history")));
        let healed = async {
            while disk.counts().faults == 0 {
                test.sleep(ms(1)).await;
            }
            test.sleep(Duration::from_secs(2)).await;
            disk.heal();
        };
        let started = catga_host::timeout(&*test, Duration::from_secs(30), start(1));
        tokio::join!(started, healed).0.expect("its views catch up").expect("it starts");
    });
}

#[test]
fn new_members_found_no_cluster_while_one_with_a_journal_stores_its_membership() {
    catga_testkit::run(1, async |host| {
        let cluster = TestCluster::on_raft(&host, 1, 3);
        let alone = cluster.start_alone(2, Catga::builder()).await.expect("it starts");
        alone.publish(Added { id: 1 }).await.expect("recorded");
        alone.shutdown().await;
        cluster.host(2).disk().set_sync_time(ms(300)..=ms(300));
        for node in &cluster.start_all(|_| Catga::builder()).await {
            assert_eq!(node.events().of::<Added>().page(2).await.expect("read").events.len(), 1);
        }
    });
}

#[test]
fn a_subscriber_goes_on_once_the_history_can_be_read_again() {
    // With an error number, and without one.
    for fault in [every(Call::Read).os_error(EACCES), every(Call::Read)] {
        on_machine(async |machine| {
            machine.filled(9).await.shutdown().await;
            let files = [machine.files(".cursor"), machine.files(".known/mail.known")];
            files.concat().into_iter().for_each(|it| machine.remove(it));
            let node = machine.start().await;
            let is_history = |path: &Path| path.to_string_lossy().ends_with(".history");
            machine.cluster.host(0).disk().fail(fault.on(is_history));
            machine.pass(10).await;
            assert!(machine.delivered.load(Ordering::Relaxed) < 7200, "it reads the files");
            machine.heal();
            machine.pass(60).await;
            assert_eq!(machine.delivered.load(Ordering::Relaxed), 7200, "{:?}", node.health());
        });
    }
}

#[test]
fn an_idle_node_removes_old_checkpoints_once_it_can() {
    on_machine(async |machine| {
        machine.fail(every(Call::Remove), ".checkpoint");
        let node = machine.start().await;
        for _ in 0..4 {
            node.send(Fill(0)).await.expect("it is filled");
            machine.pass(10).await;
        }
        machine.pass(30).await;
        assert_degraded(&node, "cannot remove old files");
        machine.heal();
        machine.pass(30).await;
        assert_eq!((machine.files(".checkpoint").len(), node.health().degraded), (2, vec![]));
    });
}

#[derive(Command, Serialize, Deserialize)]
#[command(name = "list.add")]
struct Add {}

#[derive(Query, Serialize, Deserialize)]
#[query(name = "list.ping", reply = ())]
struct Ping {}

/// It has no view, whose wait would time out.
struct Plain;

#[service]
impl Plain {
    async fn add(&self, _cmd: Add, tx: &mut Tx) -> Answer<()> {
        tx.append(Added { id: 1 });
        Ok(())
    }

    async fn ping(&self, _query: Ping) -> Answer<()> {
        Ok(())
    }
}

#[test]
fn a_follower_whose_log_has_stopped_claims_no_position_that_it_lacks() {
    catga_testkit::run(1, async |test| {
        let cluster = TestCluster::on_raft(&test, 1, 3);
        let nodes = cluster.start_all(|_| Catga::builder().service(|_| Plain)).await;
        let number = (leader(&nodes) + 1) % 3;
        let follower = &nodes[number];
        follower.send(Add {}).await.expect("it is added");

        let is_log = |path: &Path| path.extension().is_some_and(|suffix| suffix == "log");
        cluster.host(number).disk().fail(DiskFault::of(Call::Sync).every().on(is_log));
        let report = follower.send(Add {}).reported().await.report.expect("a report");
        let position = report.position.expect("the leader has recorded it");
        assert!(follower.position() < position);

        let read = follower.ask(Ping {}).level(ReadLevel::Local).after(position).await;
        assert_eq!((report.visible, read.is_ok()), (false, false));
    });
}
