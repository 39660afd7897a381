//! Nodes that keep their checkpoint on the server of their log, and need no durable disk.

use std::cell::Cell;
use std::sync::Arc;
use std::time::Duration;

use catga::errors::StartError;
use catga::prelude::*;
use catga::tools::{Which, restore_to_on};
use catga::{Builder, DataDir, Limits, Servers};
use catga_host::Host;
use catga_tape::simulated::{Dump, Server};
use catga_testkit::{VirtualHost, Wait, run};
use catga_tests::shop::{count, order, shop};
use catga_tests::{TestCluster, ms, name};
use futures_util::future::join;

/// About 20 orders.
const WINDOW_BYTES: usize = 6 << 10;

/// The time between two looks of the leader at the server.
const ROUND: Duration = Duration::from_millis(500);

const DATA: &str = "/data";

fn without_setting(cluster: &TestCluster, number: usize) -> Servers {
    cluster.connect(number, &name(number)).retained_bytes(WINDOW_BYTES)
}

fn with_setting(cluster: &TestCluster, number: usize) -> Servers {
    without_setting(cluster, number).checkpoint_in_database()
}

fn quick(builder: Builder) -> Builder {
    let mut limits = Limits::default();
    limits.forget_interval = ROUND;
    limits.start_wait = Duration::from_secs(10);
    builder.limits(limits)
}

async fn try_start(
    cluster: &TestCluster,
    number: usize,
    builder: Builder,
    servers: Servers,
) -> Result<Node, StartError> {
    let data = DataDir::new(DATA).checkpoint_bytes(1024).checkpoint_interval(ms(100));
    Box::pin(cluster.assign(number, quick(builder)).servers(servers).data_dir(data).start()).await
}

async fn start(cluster: &TestCluster, number: usize) -> Node {
    try_start(cluster, number, shop(), with_setting(cluster, number)).await.expect("it starts")
}

/// Places an order each 50 ms.
async fn place(test: &VirtualHost, node: &Node, orders: usize) {
    for _ in 0..orders {
        order(node, "alice").await;
        test.advance(ms(50)).await;
    }
}

/// Places orders until the log begins after the place `beyond`, and returns their number.
async fn place_until_cut(test: &VirtualHost, server: &Server, node: &Node, beyond: u64) -> usize {
    let mut orders = 0;
    while server.ends().first <= beyond {
        assert!(orders < 1000, "the log is not cut: {:?}", server.ends());
        place(test, node, 1).await;
        orders += 1;
    }
    orders
}

fn manifests(server: &Server) -> Vec<String> {
    let mut names = server.checkpoint_objects();
    names.retain(|name| name.ends_with(".backup"));
    names
}

/// Starts a node with an empty disk on a new server that has `dump`.
async fn start_on_dump(
    test: &Arc<VirtualHost>,
    dump: Dump,
    builder: Builder,
) -> (TestCluster, Node) {
    let copy = TestCluster::on_server(test, 7, 1);
    copy.server().restore(dump);
    let node = try_start(&copy, 0, builder, with_setting(&copy, 0)).await.expect("it starts");
    (copy, node)
}

async fn orders_in(test: &Arc<VirtualHost>, dump: Dump) -> usize {
    let (_copy, node) = start_on_dump(test, dump, shop()).await;
    let orders = count(&node, "alice").await;
    node.shutdown().await;
    orders
}

#[test]
fn a_single_node_cuts_its_log_keeps_one_checkpoint_and_loses_nothing_with_its_disk() {
    run(1, async |test| {
        let mut cluster = TestCluster::on_server(&test, 1, 1);
        let server = cluster.server().clone();
        let mut orders = 0;
        for _ in 0..3 {
            let node = start(&cluster, 0).await;
            assert_eq!(count(&node, "alice").await, orders);
            orders += place_until_cut(&test, &server, &node, server.ends().last).await;
            test.advance(2 * ROUND).await;
            assert_eq!(node.health().degraded, [""; 0]);
            assert_eq!(manifests(&server).len(), 1);
            let objects = server.checkpoint_objects();
            let engines = objects.iter().filter(|name| name.ends_with(".engine"));
            assert_eq!(engines.count(), 1, "the pieces of former checkpoints stay: {objects:?}");
            cluster.wipe(0).await;
        }
    });
}

#[test]
fn an_idle_node_writes_no_further_checkpoint() {
    run(1, async |test| {
        let cluster = TestCluster::on_server(&test, 1, 1);
        let node = start(&cluster, 0).await;
        place_until_cut(&test, cluster.server(), &node, 1).await;
        test.advance(4 * ROUND).await;
        let before = manifests(cluster.server());
        test.advance(40 * ROUND).await;
        assert_eq!(manifests(cluster.server()), before);
    });
}

#[test]
fn a_dump_between_any_two_steps_of_a_checkpoint_has_all_orders() {
    run(1, async |test| {
        let cluster = TestCluster::on_server(&test, 1, 1);
        let server = cluster.server();
        let node = start(&cluster, 0).await;
        let acknowledged = Cell::new(place_until_cut(&test, server, &node, 1).await);
        let first_checkpoint = manifests(server).remove(0);
        let is_replaced = || !manifests(server).contains(&first_checkpoint);
        let is_done = Cell::new(false);
        let ordering = async {
            while !is_replaced() {
                assert!(acknowledged.get() < 1000, "no checkpoint follows the first");
                place(&test, &node, 1).await;
                acknowledged.set(acknowledged.get() + 1);
            }
            test.advance(ROUND).await;
            is_done.set(true);
        };
        let dumping = async {
            let mut dumps = Vec::new();
            let mut seen = None;
            while !is_done.get() {
                let state = Some((server.checkpoint_objects(), server.ends().first));
                if seen != state {
                    dumps.push((server.dump(), acknowledged.get()));
                    seen = state;
                }
                test.advance(ms(1)).await;
            }
            dumps
        };
        let ((), dumps) = join(Box::pin(ordering), Box::pin(dumping)).await;
        node.shutdown().await;

        assert!(dumps.len() >= 6, "{} dumps", dumps.len());
        for (dump, acknowledged) in dumps {
            let orders = orders_in(&test, dump).await;
            assert!(
                (acknowledged..=acknowledged + 1).contains(&orders),
                "{orders}, {acknowledged}"
            );
        }
    });
}

#[test]
fn a_checkpoint_that_cannot_be_read_back_is_removed_and_allows_no_cut() {
    run(1, async |test| {
        let cluster = TestCluster::on_server(&test, 1, 1);
        let server = cluster.server();
        server.corrupt_new_pieces(true);
        let node = start(&cluster, 0).await;
        place(&test, &node, 60).await;
        let is_reported = || {
            let findings = node.health().findings;
            findings.iter().any(|finding| finding.message.contains("checkpoint in the database"))
        };
        Wait::secs(120).every_ms(500).until("the health reports it", is_reported).await;
        assert_eq!(server.ends().first, 1);
        let is_removed = || server.checkpoint_objects().iter().all(|name| !name.contains('.'));
        cluster.wait_until("no manifest and no piece stays", is_removed).await;

        server.corrupt_new_pieces(false);
        Wait::secs(300).every_ms(500).until("the log is cut", || server.ends().first > 1).await;
        assert_eq!(orders_in(&test, server.dump()).await, 60);
    });
}

#[test]
fn a_failover_that_loses_the_newest_checkpoint_loses_no_order() {
    run(1, async |test| {
        let cluster = TestCluster::on_server(&test, 1, 1);
        let server = cluster.server();
        let node = start(&cluster, 0).await;
        let mut orders = place_until_cut(&test, server, &node, 1).await;
        test.advance(ROUND).await;
        let before = manifests(server);
        let mut standby = server.dump();
        while manifests(server) == before {
            assert!(orders < 1000, "no checkpoint follows the first");
            standby = server.dump();
            place(&test, &node, 1).await;
            orders += 1;
        }
        test.advance(ROUND).await;
        let last = server.ends().last;

        server.restore(standby);
        cluster.wait_until("the records are written again", || server.ends().last >= last).await;
        for _ in 0..4 {
            place(&test, &node, 10).await;
            orders += 10;
            assert_eq!(orders_in(&test, server.dump()).await, orders);
        }
    });
}

#[test]
fn a_member_without_the_setting_prevents_the_cut_even_with_cut_log() {
    run(1, async |test| {
        let cluster = TestCluster::on_server(&test, 1, 2);
        let server = cluster.server();
        let node = start(&cluster, 0).await;
        let servers = without_setting(&cluster, 1).cut_log();
        let other = try_start(&cluster, 1, shop(), servers).await.expect("it starts");
        place(&test, &node, 80).await;
        test.advance(6 * ROUND).await;
        assert_eq!(manifests(server).len(), 1);
        assert_eq!(server.ends().first, 1);

        other.shutdown().await;
        cluster.wait_until("the log is cut", || server.ends().first > 1).await;
    });
}

#[test]
fn a_node_that_was_away_beyond_the_cut_starts_with_its_old_directory() {
    run(1, async |test| {
        let cluster = TestCluster::on_server(&test, 1, 2);
        let server = cluster.server();
        let node = start(&cluster, 0).await;
        let away = start(&cluster, 1).await;
        place(&test, &node, 20).await;
        away.shutdown().await;
        let orders = 20 + place_until_cut(&test, server, &node, server.ends().last).await;
        node.shutdown().await;

        let away = start(&cluster, 1).await;
        assert_eq!(count(&away, "alice").await, orders);
    });
}

#[test]
fn the_log_keeps_what_a_member_behind_a_partition_needs() {
    run(1, async |test| {
        let cluster = TestCluster::on_server(&test, 1, 2);
        let node = start(&cluster, 0).await;
        let cut_off = start(&cluster, 1).await;
        place(&test, &node, 20).await;
        cluster.isolate(1);
        let read = cluster.server().ends().last;
        place(&test, &node, 100).await;
        assert!(cluster.server().ends().first <= read);

        cluster.heal();
        test.advance(Duration::from_secs(10)).await;
        assert_eq!(count(&cut_off, "alice").await, 120);
        place_until_cut(&test, cluster.server(), &node, read).await;
    });
}

#[test]
fn without_the_setting_a_node_loads_the_checkpoint_and_cuts_no_more() {
    run(1, async |test| {
        let mut cluster = TestCluster::on_server(&test, 1, 1);
        let server = cluster.server().clone();
        let node = start(&cluster, 0).await;
        let orders = place_until_cut(&test, &server, &node, 1).await;
        node.shutdown().await;
        cluster.wipe(0).await;
        let first = server.ends().first;

        // Like an older release, a node in memory cannot load the checkpoint.
        let in_memory = cluster.assign(0, quick(shop())).servers(without_setting(&cluster, 0));
        let why = Box::pin(in_memory.start()).await.expect_err("it has no state").to_string();
        assert!(why.contains("begins after a restore or a cut"), "{why}");

        let node = try_start(&cluster, 0, shop(), without_setting(&cluster, 0)).await;
        let node = node.expect("it starts");
        place(&test, &node, 80).await;
        assert_eq!(count(&node, "alice").await, orders + 80);
        assert_eq!(server.ends().first, first);
        assert_eq!(node.health().degraded, [""; 0]);
    });
}

#[test]
fn the_setting_needs_a_data_directory() {
    run(1, async |test| {
        let cluster = TestCluster::on_server(&test, 1, 1);
        let in_memory = cluster.assign(0, shop()).servers(with_setting(&cluster, 0));
        let why = Box::pin(in_memory.start()).await.expect_err("it is refused").to_string();
        assert!(why.contains("needs a data directory"), "{why}");
    });
}

#[test]
fn a_restored_journal_gets_a_checkpoint_at_once() {
    run(1, async |test| {
        let cluster = TestCluster::on_server(&test, 1, 1);
        let node = start(&cluster, 0).await;
        place(&test, &node, 3).await;
        node.backup("/backups").await.expect("a backup");
        node.shutdown().await;
        let host: Arc<dyn Host> = cluster.host(0).clone();
        let servers = cluster.connect(0, &name(0));
        let restored = restore_to_on(&host, servers, "/backups", Which::Latest, "/new", name(0));
        Box::pin(restored).await.expect("restored");

        let servers = cluster.connect(0, &name(0)).checkpoint_in_database();
        let builder = cluster.assign(0, quick(shop())).servers(servers).data_dir("/new");
        let _node = Box::pin(builder.start()).await.expect("it starts");
        test.advance(4 * ROUND).await;
        assert_eq!(orders_in(&test, cluster.server().dump()).await, 3);
    });
}

#[derive(Event, Serialize, Deserialize)]
#[event(name = "cart.paid", stream = Cart, key = cart)]
struct Paid {
    cart: u32,
}

#[derive(Event, Serialize, Deserialize)]
#[event(name = "cart.closed", stream = Cart, key = cart)]
struct Closed {
    cart: u32,
}

#[derive(Clone, Default)]
struct Cart;

#[aggregate(name = "cart", ended = "1s")]
impl Cart {
    fn paid(&mut self, _event: &Paid) {}
    fn closed(&mut self, _event: &Closed) {}
}

#[derive(Command, Serialize, Deserialize)]
#[command(name = "cart.pay")]
struct Pay(u32);

#[derive(Query, Serialize, Deserialize)]
#[query(name = "sales.count", reply = u32)]
struct CountSales {}

#[derive(Default, Serialize, Deserialize)]
struct Sales(u32);

#[projection(name = "sales")]
impl Sales {
    fn paid(&mut self, _event: &Paid) {
        self.0 += 1;
    }
}

struct Till(View<Sales>);

#[service]
impl Till {
    async fn pay(&self, cmd: Pay, tx: &mut Tx) -> Answer<()> {
        let Pay(cart) = cmd;
        tx.create(Paid { cart })?.end(Closed { cart });
        Ok(())
    }

    async fn count(&self, _query: CountSales) -> Answer<u32> {
        Ok(self.0.read(|sales| sales.0)?)
    }
}

fn till() -> Builder {
    Catga::builder().service(|wiring| Till(wiring.projection()))
}

#[test]
fn a_dump_has_the_view_of_events_as_soon_as_they_are_forgotten() {
    run(1, async |test| {
        let cluster = TestCluster::on_server(&test, 1, 1);
        let servers = cluster.connect(0, &name(0)).checkpoint_in_database();
        let node = try_start(&cluster, 0, till(), servers).await.expect("it starts");
        for cart in 1..=3 {
            node.send(Pay(cart)).await.expect("paid");
            let is_forgotten = async || {
                node.events().of::<Paid>().page(10).await.expect("a page").events.is_empty()
            };
            Wait::secs(60).every_ms(50).until_async("the payment is forgotten", is_forgotten).await;

            let (_copy, restored) = start_on_dump(&test, cluster.server().dump(), till()).await;
            assert_eq!(restored.ask(CountSales {}).await.expect("answered"), cart);
            let findings = restored.health().findings;
            assert!(
                findings.iter().all(|finding| finding.code != "view-incomplete"),
                "{findings:?}"
            );
            restored.shutdown().await;
        }
    });
}
