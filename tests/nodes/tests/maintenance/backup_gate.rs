//! A node serves only if its journal continues its backups, on each backend.

use std::path::Path;
use std::sync::Arc;
use std::time::Duration;

use catga::Builder;
use catga::admin::{Backup, Backups};
use catga::errors::StartError;
use catga::prelude::*;
use catga::status::NodeName;
use catga::tools::{Which, restore_to_on};
use catga_host::{Host, timeout};
use catga_journal::{DirectoryObjects, Objects};
use catga_tape::simulated::Dump;
use catga_testkit::disk::{Call, Fault};
use catga_testkit::{VirtualHost, run};
use catga_tests::shop::{count, order, shop};
use catga_tests::{TestCluster, leader, name};
use futures_util::future::join_all;

const EVERY: Duration = Duration::from_secs(2);

/// Several times as long as a start.
const PATIENCE: Duration = Duration::from_secs(8);

/// The machine that is in no cluster.
const SPARE: usize = 3;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Kind {
    Single,
    Raft,
    Server,
}

/// The nodes of one service, and a bucket that outlives them.
struct Site {
    kind: Kind,
    test: Arc<VirtualHost>,
    cluster: TestCluster,
    backups: Backups,
}

/// The files of each node, and the data of their server.
struct Snapshot {
    disks: Vec<Vec<(String, Vec<u8>)>>,
    server: Option<Dump>,
}

fn on_each_backend(scenario: impl AsyncFn(Site) + Copy + 'static) {
    for kind in [Kind::Single, Kind::Raft, Kind::Server] {
        eprintln!("{kind:?}");
        run(1, async move |test| scenario(Site::new(kind, &test)).await);
    }
}

impl Site {
    fn new(kind: Kind, test: &Arc<VirtualHost>) -> Self {
        let cluster = match kind {
            Kind::Server => TestCluster::on_server(test, 1, 4),
            _ => TestCluster::on_raft(test, 1, 4),
        };
        let objects = Arc::new(DirectoryObjects::new(test.files(), "/bucket"));
        let backups = Backups::new("test://bucket").in_objects(objects);
        Self { kind, test: test.clone(), cluster, backups }
    }

    fn size(&self) -> usize {
        if self.kind == Kind::Single { 1 } else { 3 }
    }

    fn shop(&self) -> Builder {
        shop().backup_every(EVERY, self.backups.clone())
    }

    async fn try_start_one(&self, number: usize, builder: Builder) -> Result<Node, StartError> {
        match self.kind {
            Kind::Single => self.cluster.start_alone(number, builder).await,
            _ => self.cluster.try_start(number, builder).await,
        }
    }

    async fn try_start(&self, builder: impl Fn() -> Builder) -> Vec<Result<Node, StartError>> {
        join_all((0..self.size()).map(|number| self.try_start_one(number, builder()))).await
    }

    async fn start_with(&self, builder: impl Fn() -> Builder) -> Vec<Node> {
        let started = self.try_start(builder).await;
        started.into_iter().map(|node| node.expect("it starts")).collect()
    }

    async fn start(&self) -> Vec<Node> {
        self.start_with(|| self.shop()).await
    }

    /// Starts the nodes, of which none may serve. Returns their errors.
    async fn refusals(&self, builder: impl Fn() -> Builder) -> String {
        let started = self.try_start(builder).await;
        self.cut_power().await;
        started.into_iter().map(|node| node.expect_err("it is refused").to_string()).collect()
    }

    async fn cut_power(&self) {
        for number in 0..self.size() {
            self.cluster.power_cycle(number).await;
        }
    }

    async fn stop(&self, nodes: &[Node]) {
        self.cluster.stop(nodes).await;
        self.cut_power().await;
    }

    /// Places an order, and waits for its scheduled backup.
    async fn order(&self, node: &Node) {
        order(node, "alice").await;
        let placed = node.position();
        let has_order = |backup: Backup| {
            backup.position.incarnation == placed.incarnation && backup.position >= placed
        };
        let before = self.newest();
        let is_backed_up = || self.newest() != before && self.newest().is_some_and(has_order);
        self.cluster.wait_until("a backup has the order", is_backed_up).await;
    }

    fn newest(&self) -> Option<Backup> {
        self.backups.newest(&self.test.files()).expect("readable")
    }

    fn take_bucket_down(&self) {
        self.test.disk().fail(Fault::of(Call::List).every().os_error(13));
    }

    fn snapshot(&self) -> Snapshot {
        let files_of = |number| {
            let disk = self.cluster.host(number).disk();
            let mut files = Vec::new();
            for path in disk.paths().iter().filter(|path| !path.starts_with("/data/reserve")) {
                if let (Ok(name), Ok(bytes)) = (path.strip_prefix("/data"), disk.contents(path)) {
                    files.push((name.to_string_lossy().into_owned(), bytes));
                }
            }
            files
        };
        let server = (self.kind == Kind::Server).then(|| self.cluster.server().dump());
        Snapshot { disks: (0..self.size()).map(files_of).collect(), server }
    }

    async fn put_back(&mut self, snapshot: &Snapshot) {
        for (number, files) in snapshot.disks.iter().enumerate() {
            self.cluster.wipe(number).await;
            let data = DirectoryObjects::new(self.cluster.host(number).files(), "/data");
            for (name, bytes) in files {
                data.put(name, bytes.clone().into()).await.expect("written");
            }
        }
        if let Some(dump) = &snapshot.server {
            self.cluster.server().restore(dump.clone());
        }
    }

    /// Leaves the nodes stopped, on data with one order, beside backups with three.
    async fn go_back(&mut self) -> Snapshot {
        let nodes = self.start().await;
        self.order(&nodes[0]).await;
        self.stop(&nodes).await;
        let snapshot = self.snapshot();
        let nodes = self.start().await;
        self.order(&nodes[0]).await;
        self.order(&nodes[0]).await;
        self.stop(&nodes).await;
        self.put_back(&snapshot).await;
        snapshot
    }

    /// Restores the newest backup on the spare machine, as a single node.
    async fn restore_elsewhere(&self) -> Node {
        let host: Arc<dyn Host> = self.cluster.host(SPARE).clone();
        let whole = self.backups.whole(&host.files(), Which::Latest).expect("a backup");
        let node = NodeName::new(name(SPARE));
        catga_raft::restore(&host, &whole, Path::new("/data"), &node).await.expect("restored");
        self.cluster.start_alone(SPARE, self.shop()).await.expect("a restored node starts")
    }

    /// Waits until `node` stops by itself, and returns why.
    async fn failure(&self, node: &Node) -> String {
        let failed = timeout(&*self.test, Duration::from_secs(61), node.failed()).await;
        assert!(!node.health().ready);
        failed.expect("it stops").to_string()
    }
}

fn is_held(node: &Node) -> bool {
    node.health().findings.iter().any(|finding| finding.code == "restored-jobs-held")
}

#[test]
fn restarts_failovers_joins_and_rollouts_meet_no_refusal() {
    on_each_backend(async |mut site| {
        let mut nodes = site.start().await;
        site.order(&nodes[0]).await;
        // Each member misses backups while it is down.
        for number in 0..site.size() {
            nodes[number].shutdown().await;
            site.cluster.power_cycle(number).await;
            if site.size() > 1 {
                site.order(&nodes[(number + 1) % 3]).await;
            }
            nodes[number] = site.try_start_one(number, site.shop()).await.expect("it restarts");
        }
        if site.size() > 1 {
            let lost = leader(&nodes);
            let other = (lost + 1) % 3;
            site.cluster.wipe(lost).await;
            site.order(&nodes[other]).await;
            if site.kind == Kind::Raft {
                nodes[other].cluster().remove(name(lost)).await.expect("it is removed");
            }
            nodes[lost] = site.try_start_one(lost, site.shop()).await.expect("it joins");
        }
        site.order(&nodes[0]).await;

        site.cut_power().await;
        site.take_bucket_down();
        let nodes = site.start().await;
        order(&nodes[0], "alice").await;
        site.test.disk().heal();
        site.order(&nodes[0]).await;
        for node in &nodes {
            assert!(node.health().ready && !is_held(node), "{:?}", node.health());
        }
    });
}

#[test]
fn older_data_serves_only_at_an_operators_word_and_is_held_then() {
    on_each_backend(async |mut site| {
        let snapshot = site.go_back().await;
        let newest = site.newest().expect("a backup");
        let why = site.refusals(|| site.shop()).await;
        let restore = format!("`restore test://bucket --which {} ", newest.number);
        assert!(why.contains(&restore) && why.contains("BACKUP_FOUND_ANYWAY=true"), "{why}");
        assert_eq!(site.newest(), Some(newest));

        let nodes = site.start_with(|| site.shop().found_anyway()).await;
        assert_eq!(count(&nodes[0], "alice").await, 1);
        assert!(nodes.iter().all(is_held));
        nodes[0].resume_restored().await.expect("resumed");
        site.order(&nodes[0]).await;

        // The option is forgotten. It holds nothing again, and hides no further loss.
        site.stop(&nodes).await;
        let nodes = site.start_with(|| site.shop().found_anyway()).await;
        assert!(!nodes.iter().any(is_held));
        site.stop(&nodes).await;
        site.put_back(&snapshot).await;
        let why = site.refusals(|| site.shop().found_anyway()).await;
        assert!(why.contains("BACKUP_FOUND_ANYWAY is ignored"), "{why}");
        site.refusals(|| site.shop()).await;
        site.start_with(|| site.shop().found_anyway()).await;
    });
}

#[test]
fn older_data_stops_once_the_bucket_answers() {
    on_each_backend(async |mut site| {
        site.go_back().await;
        let newest = site.newest();
        site.take_bucket_down();
        let nodes = site.start().await;
        // The journal outgrows the backup, so only its effects tell the two apart.
        for _ in 0..30 {
            order(&nodes[0], "bob").await;
        }
        site.test.disk().heal();
        let why = site.failure(&nodes[0]).await;
        assert!(why.contains("has commands that this journal lacks"), "{why}");
        site.stop(&nodes).await;
        assert_eq!(site.newest(), newest);
    });
}

#[test]
fn a_resumed_restore_keeps_its_lost_original_from_returning() {
    on_each_backend(async |site| {
        let old = site.start().await;
        site.order(&old[0]).await;
        site.stop(&old).await;
        let restored = site.restore_elsewhere().await;
        restored.resume_restored().await.expect("resumed");
        site.order(&restored).await;
        let why = site.refusals(|| site.shop()).await;
        assert!(why.contains("has replaced this one"), "{why}");

        // The operator has resumed the wrong journal.
        let old = site.start_with(|| site.shop().found_anyway()).await;
        assert!(site.failure(&restored).await.contains("has replaced this one"));
        old[0].resume_restored().await.expect("resumed");
        site.order(&old[0]).await;
    });
}

#[test]
fn a_resumed_copy_stops_an_idle_original_only_if_an_operator_insists() {
    on_each_backend(async |site| {
        let production = site.start().await;
        site.order(&production[0]).await;
        site.test.advance(3 * EVERY).await;
        let copy = site.restore_elsewhere().await;
        site.test.advance(3 * EVERY).await;

        copy.resume_restored().await.expect("resumed");
        let why = site.failure(&copy).await;
        assert!(why.contains("has replaced this one") && why.contains("unset BACKUP_DIR"), "{why}");
        site.order(&production[0]).await;
        assert!(production.iter().all(|node| node.health().ready && !is_held(node)));

        site.cluster.power_cycle(SPARE).await;
        let insisting = site.cluster.start_alone(SPARE, site.shop().found_anyway());
        let _copy = insisting.await.expect("it starts");
        for node in &production {
            let why = site.failure(node).await;
            assert!(why.contains("has replaced this one"), "{why}");
        }
    });
}

#[test]
fn a_survivor_without_a_quorum_does_not_stop_the_restored_journal() {
    run(1, async |test| {
        let site = Site::new(Kind::Raft, &test);
        let old = site.start().await;
        site.order(&old[0]).await;
        test.advance(3 * EVERY).await;
        site.cluster.kill(1).await;
        site.cluster.kill(2).await;
        let restored = site.restore_elsewhere().await;
        restored.resume_restored().await.expect("resumed");
        assert!(site.failure(&old[0]).await.contains("has replaced this one"));
        site.order(&restored).await;
    });
}

#[test]
fn a_resumed_copy_does_not_stop_an_original_that_has_gone_on() {
    run(1, async |test| {
        let site = Site::new(Kind::Single, &test);
        let production = site.start().await.remove(0);
        site.order(&production).await;
        let copy = site.restore_elsewhere().await;
        site.order(&production).await;

        let why = copy.resume_restored().await.expect_err("it is refused").to_string();
        assert!(why.contains("since that restore") && why.contains("unset BACKUP_DIR"), "{why}");
        assert!(why.contains("`backup --stopped") && !why.contains("--replace"), "{why}");
        site.order(&production).await;
        order(&copy, "bob").await;
        assert!(is_held(&copy));

        // It was no copy, and the original had only come back.
        production.shutdown().await;
        copy.shutdown().await;
        site.cut_power().await;
        site.cluster.power_cycle(SPARE).await;
        let restored = site.cluster.start_alone(SPARE, site.shop().found_anyway()).await;
        let restored = restored.expect("it starts");
        restored.resume_restored().await.expect("resumed");
        site.order(&restored).await;
        assert_eq!(count(&restored, "bob").await, 1);
        assert!(site.refusals(|| site.shop()).await.contains("has replaced this one"));
    });
}

#[test]
fn a_held_journal_that_may_be_a_copy_adds_no_backups_until_it_is_resumed() {
    on_each_backend(async |mut site| {
        site.go_back().await;
        let newest = site.newest();
        let nodes = site.start_with(|| site.shop().found_anyway()).await;
        order(&nodes[0], "bob").await;
        site.test.advance(3 * EVERY).await;
        site.stop(&nodes).await;
        assert_eq!(site.newest(), newest);

        let nodes = site.start().await;
        nodes[0].resume_restored().await.expect("resumed");
        site.order(&nodes[0]).await;
    });
}

#[test]
fn a_new_journal_outlasts_the_later_backups_of_a_neighbour() {
    run(1, async |test| {
        let site = Site::new(Kind::Single, &test);
        let objects = Arc::new(DirectoryObjects::new(test.files(), "/own"));
        let own = Backups::new("test://bucket").in_objects(objects);
        site.stop(&site.start_with(|| shop().backup_every(EVERY, own.clone())).await).await;
        test.advance(EVERY).await;
        let other = site.cluster.start_alone(SPARE, site.shop()).await.expect("it starts");
        site.order(&other).await;
        order(&site.start().await[0], "alice").await;
    });
}

#[test]
fn a_journal_that_has_begun_without_seeing_the_backups_is_refused_beside_them() {
    on_each_backend(async |site| {
        let lost = site.cluster.start_alone(SPARE, site.shop()).await.expect("it starts");
        site.order(&lost).await;
        lost.shutdown().await;
        let objects = Arc::new(DirectoryObjects::new(site.test.files(), "/empty"));
        let empty = Backups::new("test://bucket").in_objects(objects);
        let nodes = site.start_with(|| shop().backup_every(EVERY, empty.clone())).await;
        site.stop(&nodes).await;
        let why = site.refusals(|| site.shop()).await;
        assert!(why.contains("set another directory or prefix in BACKUP_DIR"), "{why}");
    });
}

#[test]
fn an_established_journal_serves_beside_the_backups_of_another_and_hides_none() {
    run(1, async |test| {
        let site = Site::new(Kind::Single, &test);
        let other = site.cluster.start_alone(SPARE, site.shop()).await.expect("it starts");
        site.order(&other).await;
        site.stop(&site.start_with(shop).await).await;
        let newest = site.newest();

        let nodes = site.start().await;
        test.advance(3 * EVERY).await;
        let warnings = nodes[0].health().degraded.concat();
        assert!(warnings.contains("is of an unrelated journal"), "{warnings}");
        site.stop(&nodes).await;
        assert_eq!(site.newest(), newest);
    });
}

#[test]
fn empty_servers_wait_beside_backups_until_their_data_is_back() {
    run(1, async |test| {
        let mut site = Site::new(Kind::Server, &test);
        let empty = site.snapshot();
        let nodes = site.start().await;
        site.order(&nodes[0]).await;
        site.stop(&nodes).await;
        let whole = site.cluster.server().dump();
        site.put_back(&empty).await;

        let mut start = site.cluster.try_start(0, site.shop());
        assert!(timeout(&*test, PATIENCE, &mut start).await.is_err(), "the start has ended");
        site.cluster.server().restore(whole);
        assert_eq!(count(&start.await.expect("it starts"), "alice").await, 1);
    });
}

#[test]
fn a_first_start_waits_for_its_directory_and_a_restart_does_not() {
    on_each_backend(async |site| {
        let builder = |dir: &'static str| move || shop().backup_every(EVERY, dir);
        let mut start = Box::pin(site.start_with(builder("/mount/shop")));
        assert!(timeout(&*site.test, PATIENCE, &mut start).await.is_err(), "the start has ended");
        for number in 0..site.size() {
            let files = site.cluster.host(number).files();
            files.create_dir(Path::new("/mount/shop")).await.expect("created");
        }
        site.stop(&start.await).await;
        let nodes = site.start_with(builder("/another/shop")).await;
        order(&nodes[0], "alice").await;
        site.test.advance(3 * EVERY).await;
        let warnings = nodes[0].health().degraded.concat();
        assert!(warnings.contains("mount its volume"), "{warnings}");
        site.cluster.stop(&nodes).await;
        for number in 0..site.size() {
            assert!(site.cluster.host(number).files().list(Path::new("/another")).is_err());
        }
    });
}

#[test]
fn an_empty_mount_point_is_no_first_start_and_gets_no_backups() {
    run(1, async |test| {
        let site = Site::new(Kind::Single, &test);
        let mount = Path::new("/mount");
        let builder = || shop().backup_every(EVERY, "/mount");
        let disk = site.cluster.host(0).disk().clone();
        site.cluster.host(0).files().create_dir(mount).await.expect("created");
        disk.set_unmounted(Some(mount));
        let mut start = Box::pin(site.start_with(builder));
        assert!(timeout(&*test, PATIENCE, &mut start).await.is_err(), "the start has ended");
        disk.set_unmounted(None);
        site.stop(&start.await).await;

        let mount = Path::new("/other");
        site.cluster.host(0).files().create_dir(mount).await.expect("created");
        site.cluster.host(0).disk().set_unmounted(Some(mount));
        let nodes = site.start_with(|| shop().backup_every(EVERY, "/other")).await;
        order(&nodes[0], "alice").await;
        test.advance(3 * EVERY).await;
        let warnings = nodes[0].health().degraded.concat();
        assert!(warnings.contains("run `mount /other`"), "{warnings}");
        assert!(site.cluster.host(0).files().list(mount).expect("listed").is_empty());
    });
}

#[test]
fn tokens_of_leases_rise_after_an_unnoticed_return() {
    for kind in [Kind::Single, Kind::Raft] {
        run(1, async move |test| {
            let mut site = Site::new(kind, &test);
            let token = async |node: &Node| {
                let lease = node.lease("printer").acquire().await.expect("granted");
                let token = lease.token();
                lease.release().await;
                token
            };
            let nodes = site.start_with(shop).await;
            token(&nodes[0]).await;
            let snapshot = site.snapshot();
            let mut last = 0;
            for _ in 0..20 {
                last = token(&nodes[0]).await;
            }
            site.cut_power().await;
            site.put_back(&snapshot).await;

            // A single node is back within the time for which tokens may lag behind the clock.
            let nodes = site.start_with(shop).await;
            if kind == Kind::Raft {
                site.cluster.host(1).step_wall(Duration::from_hours(1));
                let refused = nodes[1].lease("scanner").try_acquire().await.expect_err("refused");
                assert!(refused.message().contains("wall clock"), "{refused}");
            }
            let lease = nodes[0].lease("scanner").acquire().await.expect("granted");
            assert!(lease.token() > last, "{} after {last}", lease.token());
        });
    }
}

#[test]
fn a_shutdown_makes_a_last_backup() {
    on_each_backend(async |site| {
        let daily = || shop().backup_every(Duration::from_hours(24), site.backups.clone());
        let mut nodes = site.start_with(daily).await;
        site.cluster.wait_until("the first backup", || site.newest().is_some()).await;
        order(&nodes[0], "alice").await;
        let placed = nodes[0].position();
        // The leader stops last, without a quorum.
        let last = leader(&nodes);
        nodes.swap(last, site.size() - 1);
        for node in &nodes {
            assert!(node.shutdown().await);
        }
        assert!(site.newest().is_some_and(|backup| backup.position >= placed));
    });
}

#[test]
fn a_restore_ends_no_journal_that_runs_or_is_ahead_unless_it_is_named() {
    run(1, async |test| {
        let cluster = TestCluster::on_server(&test, 1, 2);
        let host: Arc<dyn Host> = cluster.host(0).clone();
        let restore = async |named: u64| {
            let servers = cluster.connect(0, "operator").replace_journal(named);
            let restored = restore_to_on(&host, servers, "/backups", Which::Latest, "/new", "new");
            Box::pin(restored).await.map(drop).map_err(|fault| fault.to_string())
        };
        let node = cluster.start(0, shop()).await;
        let journal = node.backup("/backups").await.expect("a backup").position.incarnation;
        let why = restore(journal + 1).await.expect_err("it runs");
        assert!(why.contains("its node `node1` is running."), "{why}");

        order(&node, "alice").await;
        node.shutdown().await;
        let why = restore(journal + 1).await.expect_err("it is ahead");
        assert!(why.contains(": it may have commands that backup 1 lacks"), "{why}");
        assert!(why.contains(&format!("`--replace {journal:x}`")), "{why}");
        let node = cluster.start(1, shop()).await;
        assert_eq!(count(&node, "alice").await, 1);

        restore(journal).await.expect("it is named");
        assert!(node.failed().await.message().contains("a restore has ended"));
    });
}
