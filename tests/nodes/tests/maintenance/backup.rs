//! Backups of a cluster under load, and restores into new clusters.

mod failures;
mod scheduled;
mod survivors;

use std::cell::{Cell, RefCell};
use std::path::Path;
use std::sync::Arc;

use catga::admin::{BackupError, Backups};
use catga::errors::StartError;
use catga::prelude::*;
use catga::status::NodeState;
use catga::tools::{RestoreError, Restored, Which, restore_on, restore_to_on};
use catga::{Failure, FaultCode, Limits};
use catga_fuzz::by_tier;
use catga_host::{Host, Open};

use catga_testkit::disk::{Call, Fault};
use catga_testkit::{VirtualHost, Wait};
use catga_tests::shop::{
    CountOrders, CreateOrder, DeliveryProbe, GetOrder, GetParcelHistory, Order, OrderItem, count,
    order, parcels, shop,
};
use catga_tests::{TestCluster, ms, name, wait_until};
use futures_util::future::join_all;

const BACKUPS: &str = "/backups";
const RESTORED: &str = "/restored";

async fn restore(cluster: &TestCluster, number: usize) -> Result<Restored, RestoreError> {
    let host: Arc<dyn Host> = cluster.host(number).clone();
    restore_on(&host, BACKUPS, Which::Latest, RESTORED, name(0)).await
}

/// Starts a restored node as a single process.
async fn start_restored(host: &Arc<VirtualHost>) -> Node {
    try_start_restored(host).await.expect("it starts")
}

async fn try_start_restored(host: &Arc<VirtualHost>) -> Result<Node, StartError> {
    shop().name(name(0)).host(host.clone()).data_dir(RESTORED).start().await
}

/// Creates orders through `node` under new keys until `running` is false. Adds acknowledged ones to
/// `placed`.
async fn create_orders(
    node: &Node,
    client: usize,
    placed: &RefCell<Vec<(String, Order)>>,
    running: &Cell<bool>,
) {
    for number in 0.. {
        if !running.get() {
            return;
        }
        let key = format!("{client}-{number}");
        let sent = node.send(CreateOrder::for_customer("alice")).key(&*key).await;
        placed.borrow_mut().push((key, sent.expect("it is placed")));
    }
}

#[test]
fn backup_under_load_contains_all_orders_acknowledged_before_it() {
    for seed in 1..=by_tier(1, 4) {
        catga_testkit::run(seed, async |test| {
            let mut cluster = TestCluster::on_raft(&test, seed, 4);
            let nodes = cluster.start_all(|_| shop()).await;
            let leads = |node: &Node| node.cluster().status().is_leader;
            let follower = nodes.iter().position(|node| !leads(node)).expect("two follow");
            let (placed, running) = (RefCell::default(), Cell::new(true));
            let clients = nodes.iter().enumerate();
            let load =
                join_all(clients.map(|(it, node)| create_orders(node, it, &placed, &running)));
            let back_up = async {
                tokio::time::sleep(ms(300)).await;
                let before = placed.borrow().len();
                let backup = nodes[follower].backup(BACKUPS).await.expect("a backup");
                tokio::time::sleep(ms(100)).await;
                running.set(false);
                (before, backup)
            };
            let (_, (before, backup)) = futures_util::join!(load, back_up);
            let placed = placed.into_inner();
            assert!(before > 50 && placed.len() > before, "{before} of {}", placed.len());
            assert_eq!((&*backup.cluster, backup.node.as_str()), ("test", &*name(follower)));
            let old = nodes[0].position();

            // Lose all data except the backups.
            let restored = restore(&cluster, follower).await.expect("restored");
            assert_eq!(restored.backup, backup);
            let host = cluster.host(follower).clone();
            for number in (0..3).filter(|number| *number != follower) {
                cluster.wipe(number).await;
            }
            drop(nodes);
            host.crash().await;
            let node = start_restored(&host).await;
            let held = count(&node, "alice").await;
            assert!((before..=placed.len()).contains(&held), "{before}, {held}");

            // Retries return the first answer and have no further effect.
            for (key, order) in &placed[..before] {
                let again = node.send(CreateOrder::for_customer("alice")).key(&**key).await;
                assert_eq!(again.as_ref(), Ok(order), "{key}");
                let shown = node.ask(GetOrder { id: order.id }).await;
                assert_eq!(shown.as_ref(), Ok(order), "{key}");
            }
            assert_eq!(count(&node, "alice").await, held);
            let ask = node.ask(CountOrders { customer: "alice".into() }).after(old);
            let refused = match ask.await.expect_err("of a former life") {
                Failure::Fault(fault) => fault,
                Failure::Domain(never) => match never {},
            };
            assert_eq!(refused.code(), FaultCode::PositionUnknown, "{refused}");
            order(&node, "alice").await;
            assert!(node.shutdown().await);
            assert_eq!(count(&start_restored(&host).await, "alice").await, held + 1);
        });
    }
}

#[test]
fn restored_node_grows_into_a_cluster() {
    catga_testkit::run(1, async |test| {
        let cluster = TestCluster::on_raft(&test, 1, 5);
        let old = cluster.start_all(|_| shop()).await;
        for _ in 0..20 {
            order(&old[1], "alice").await;
        }
        old[0].backup(BACKUPS).await.expect("a backup");
        restore(&cluster, 0).await.expect("restored");
        for number in 0..3 {
            cluster.power_cycle(number).await;
        }
        let at = |number| cluster.config(number);
        let first =
            cluster.start_with(0, shop(), at(0).data_dir(RESTORED)).await.expect("it starts");
        order(&first, "alice").await;
        assert_eq!(first.cluster().status().members.len(), 1);

        // Members of the original cluster cannot join, even with the same names.
        let rejected = async {
            match cluster.try_start(1, shop()).await {
                Ok(node) => node.failed().await.to_string(),
                Err(error) => error.to_string(),
            }
        };
        let why = tokio::time::timeout(ms(20_000), rejected).await.expect("it stops at once");
        let of_old = why.contains("belongs to another cluster") && why.contains("restore");
        assert!(of_old, "{why}");
        assert_eq!(first.cluster().status().members.len(), 1);

        let mut nodes = vec![first];
        for number in 1..3 {
            let joined = cluster.start_with(number, shop(), at(number).data_dir(RESTORED)).await;
            nodes.push(joined.expect("it joins"));
        }
        let voters = |node: &Node| {
            let members = node.cluster().status().members;
            members.iter().filter(|member| member.has_vote).count()
        };
        cluster.wait_until("all vote", || nodes.iter().all(|node| voters(node) == 3)).await;
        order(&nodes[2], "alice").await;
        for node in &nodes {
            assert_eq!(count(node, "alice").await, 22);
        }
        let hashes: Vec<_> = nodes.iter().map(Node::rolling_hash).collect();
        assert!(hashes.iter().all(|hash| *hash == hashes[0]), "{hashes:?}");
        cluster.power_cut(0).await;
        order(&nodes[1], "alice").await;
        let fourth = cluster.start(3, shop()).await;
        assert_eq!(fourth.cluster().status().state, NodeState::Learner);
        assert_eq!(count(&fourth, "alice").await, 23);

        // The restored cluster can be backed up as well.
        let again = fourth.backup(Backups::new(BACKUPS).keep(3)).await.expect("by a learner");
        let life = |node: &Node| node.position().incarnation;
        assert_eq!(again.position.incarnation, life(&nodes[1]));
        assert_ne!(life(&nodes[1]), life(&old[1]));
        restore(&cluster, 3).await.expect("restored");
        cluster.kill(3).await;
        assert_eq!(count(&start_restored(cluster.host(3)).await, "alice").await, 23);
    });
}

/// Loses a cluster with one order, and restores its backup on each of the three machines.
async fn restore_everywhere(cluster: &TestCluster) {
    let old = cluster.start_all(|_| shop()).await;
    order(&old[0], "alice").await;
    for node in &old {
        node.backup(BACKUPS).await.expect("a backup");
    }
    for number in 0..3 {
        cluster.kill(number).await;
        let host: Arc<dyn Host> = cluster.host(number).clone();
        restore_on(&host, BACKUPS, Which::Latest, RESTORED, name(number)).await.expect("restored");
    }
}

#[test]
fn member_with_a_second_restored_journal_never_serves_and_joins_once_it_is_empty() {
    catga_testkit::run(1, async |test| {
        let cluster = TestCluster::on_raft(&test, 1, 3);
        restore_everywhere(&cluster).await;
        let start = |number: usize, dir: &'static str| {
            cluster.start_with(number, shop(), cluster.config(number).data_dir(dir))
        };
        let first = start(0, RESTORED).await.expect("it is the only one");
        order(&first, "alice").await;
        let why = start(1, RESTORED).await.expect_err("the first serves").to_string();
        assert!(why.contains("a `restore` on several nodes"), "{why}");

        // A supervisor starts it again while the first is down.
        cluster.kill(0).await;
        cluster.kill(1).await;
        let why = start(1, RESTORED).await.expect_err("it remembers").to_string();
        assert!(why.contains("a `restore` on several nodes"), "{why}");

        cluster.kill(1).await;
        let _first = start(0, RESTORED).await.expect("it starts again");
        let joined = start(1, "/empty").await.expect("it joins");
        assert_eq!(count(&joined, "alice").await, 2);
    });
}

#[test]
fn at_most_one_of_the_restored_members_that_start_together_serves() {
    catga_testkit::run(1, async |test| {
        let cluster = TestCluster::on_raft(&test, 1, 3);
        restore_everywhere(&cluster).await;
        let start = |number: usize| {
            cluster.start_with(number, shop(), cluster.config(number).data_dir(RESTORED))
        };
        let started = join_all((0..3).map(start)).await;
        let serving = started.iter().filter(|node| node.is_ok()).count();
        assert!(serving <= 1, "{serving} journals serve");

        // The operator keeps a refused one, as its message says.
        let kept = started.iter().position(Result::is_err).expect("a refusal");
        let mark = "/restored/second-journal";
        let why = started[kept].as_ref().expect_err("it is refused").to_string();
        assert!(why.contains(&format!("delete the file {mark}")), "{why}");
        for number in 0..3 {
            cluster.kill(number).await;
        }
        cluster.host(kept).files().remove(Path::new(mark)).expect("it exists");
        assert_eq!(count(&start(kept).await.expect("it starts"), "alice").await, 1);
    });
}

#[test]
fn only_node_on_a_server_replaces_its_disk_from_a_backup_without_a_schedule() {
    catga_testkit::run(1, async |test| {
        let cluster = TestCluster::on_server(&test, 1, 1);
        let old = cluster.start(0, shop()).await;
        order(&old, "alice").await;
        old.backup("/former").await.expect("a backup");
        let servers = cluster.connect(0, "operator").replace_journal(old.position().incarnation);
        old.shutdown().await;
        let host: Arc<dyn Host> = cluster.host(0).clone();
        let restore = restore_to_on(&host, servers, "/former", Which::Latest, RESTORED, name(0));
        restore.await.expect("restored");
        let start = |servers: catga::Servers, dir: &'static str| {
            Box::pin(cluster.assign(0, shop()).servers(servers).data_dir(dir).start())
        };
        let restored = start(cluster.connect(0, &name(0)), RESTORED).await.expect("it starts");
        restored.backup(BACKUPS).await.expect("a backup");
        order(&restored, "alice").await;
        restored.shutdown().await;

        // The effect of BACKUP_DIR, without a variable that the other tests would see.
        let mut servers = cluster.connect(0, &name(0));
        catga::backend::Backend::forbid_founding_beside(&mut servers, &Backups::new(BACKUPS));
        let node = start(servers, "/empty").await.expect("it needs no peer");
        assert_eq!(count(&node, "alice").await, 2);
    });
}

#[test]
fn backup_repairs_damaged_history_from_a_peer() {
    catga_testkit::run(1, async |test| {
        let cluster = TestCluster::on_raft(&test, 1, 3);
        let nodes = cluster.start_all(|_| shop()).await;
        for _ in 0..20 {
            order(&nodes[1], "alice").await;
        }
        nodes[0].backup("/first").await.expect("a backup");
        let disk = cluster.host(0).disk();
        let is_history = |path: &&std::path::PathBuf| path.starts_with("/data/journal/history");
        let paths = disk.paths();
        disk.flip_bit(paths.iter().find(is_history).expect("a segment"), 300).expect("there");
        nodes[0].backup(BACKUPS).await.expect("a backup");
        assert_eq!(nodes[0].rolling_hash(), nodes[1].rolling_hash());
        restore(&cluster, 0).await.expect("restored");
        drop(nodes);
        cluster.kill(0).await;
        assert_eq!(count(&start_restored(cluster.host(0)).await, "alice").await, 20);
    });
}

#[test]
fn retry_with_message_id_gets_its_first_answer_after_a_restore() {
    catga_testkit::run(1, async |test| {
        let cluster = TestCluster::on_raft(&test, 1, 3);
        let nodes = cluster.start_all(|_| shop()).await;
        let sent = nodes[1].send(CreateOrder::for_customer("alice")).reported().await;
        let id = sent.report.expect("it is durable").message_id;
        nodes[0].backup(BACKUPS).await.expect("a backup");
        restore(&cluster, 0).await.expect("restored");
        drop(nodes);
        cluster.kill(0).await;
        let node = start_restored(cluster.host(0)).await;
        let again = node.send(CreateOrder::for_customer("alice")).id(id).await;
        assert_eq!(again, sent.answer);
        assert_eq!(count(&node, "alice").await, 1);
    });
}

#[test]
fn restore_keeps_cursors_and_dead_letters() {
    catga_testkit::run(1, async |host| {
        let probe = DeliveryProbe::new(&host);
        let start = async |dir: &str| {
            let mut limits = Limits::default();
            limits.delivery_attempts = 2;
            let builder = parcels(&probe, "node1", &["ship"]).limits(limits);
            builder.data_dir(dir).start().await.expect("it starts")
        };
        let node = start("/data").await;
        let send = async |node: &Node, number: u64| {
            let order = OrderItem { parcel: format!("p-{number}"), number };
            node.send(order).await.expect("ordered");
        };
        probe.fail_only([2]);
        for number in 1..=3 {
            send(&node, number).await;
        }
        let settled =
            || node.subscribers()[0].dead_letters == 1 && probe.numbers("ship").len() >= 4;
        Wait::secs(600).until("one is dead", settled).await;
        tokio::time::sleep(ms(2000)).await;
        node.backup(BACKUPS).await.expect("a backup");
        send(&node, 4).await;
        assert!(node.shutdown().await);

        let delivered = probe.numbers("ship").len();
        let host: Arc<dyn Host> = host.clone();
        let restored = restore_on(&host, BACKUPS, Which::Number(1), RESTORED, "node1").await;
        restored.expect("restored");
        let node = start(RESTORED).await;
        node.resume_restored().await.expect("resumed");
        let letters = node.letters().with_source("ship").all().await.expect("told");
        assert_eq!(letters.len(), 1);
        tokio::time::sleep(ms(5000)).await;
        assert_eq!(probe.numbers("ship").len(), delivered, "none is delivered again");
        probe.fail_only([]);
        let letter = &letters[0];
        let asked = node.letters().retry(&letter.id);
        asked.await.expect("it is delivered again");
        send(&node, 5).await;
        let all =
            || probe.numbers("ship").ends_with(&[2, 5]) || probe.numbers("ship").ends_with(&[5, 2]);
        Wait::secs(600).until("both came", all).await;
        tokio::time::sleep(ms(2000)).await;
        let mut shipped = node.ask(GetParcelHistory).await.expect("a ledger").shipped;
        shipped.sort_unstable();
        assert_eq!(shipped, [1, 2, 3, 5], "what came after the backup is lost");
    });
}

#[test]
fn no_node_starts_in_a_directory_of_backups() {
    catga_testkit::run(1, async |test| {
        let cluster = TestCluster::on_server(&test, 1, 1);
        let start = |dir| shop().host(cluster.host(0).clone()).data_dir(dir).start();
        start("/alone").await.expect("it starts").backup(BACKUPS).await.expect("it is made");
        let paths = cluster.host(0).disk().paths();
        let in_backups = |paths: Vec<_>| {
            paths.into_iter().filter(|it: &std::path::PathBuf| it.starts_with(BACKUPS))
        };
        let on_servers = cluster.assign(0, shop()).servers(cluster.connect(0, "node1"));
        let on_servers = on_servers.data_dir(BACKUPS).start().await;
        for started in [start(BACKUPS).await, on_servers] {
            let said = started.expect_err("it is refused").to_string();
            assert!(said.contains("contains backups"), "{said}");
        }
        assert!(in_backups(paths).eq(in_backups(cluster.host(0).disk().paths())));
    });
}
