//! Tables that several nodes share in a PostgreSQL database.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use catga::backend::{Backend, Parts};
use catga::prelude::*;
use catga::status::NodeName;
use catga::{Builder, Fault, Limits, Postgres};
use catga_host::Host;
use catga_journal::{Replica, ReplicaOptions};
use catga_tests::shared_log::SharedLog;
use catga_tests::{NAMES, wait_until};

/// Records one sale for each of these amounts.
#[derive(Command, Serialize, Deserialize)]
#[command(name = "till.sell")]
struct Sell {
    sku: String,
    cents: Vec<i64>,
}

#[derive(Event, Serialize, Deserialize)]
#[event(name = "till.sold", stream = Till, key = sku, tag = sku)]
struct Sold {
    sku: String,
    cents: i64,
}

#[derive(Clone, Default)]
struct Till;

#[aggregate(name = "till")]
impl Till {
    fn sold(&mut self, _event: &Sold) {}
}

#[derive(Default, Serialize, Deserialize)]
struct SalesInMemory(BTreeMap<String, (i64, i64)>);

#[projection(name = "sales-in-memory", version = 1)]
impl SalesInMemory {
    fn sold(&mut self, event: &Sold) {
        let (pieces, cents) = self.0.entry(event.sku.clone()).or_default();
        *pieces += 1;
        *cents += event.cents;
    }
}

struct Sales;

#[table(
    name = "sales",
    version = 1,
    schema = "create table sales (sku text primary key, pieces integer not null, cents bigint not null)"
)]
impl Sales {
    fn sold(event: &Sold) -> Rows {
        rows!(
            "insert into sales values ($1, 1, $2) on conflict (sku) do update \
             set pieces = sales.pieces + 1, cents = sales.cents + excluded.cents",
            event.sku,
            event.cents
        )
    }
}

type Sale = (String, i64, i64);

#[derive(Query, Serialize, Deserialize)]
#[query(name = "sales.all", reply = Vec<Sale>)]
struct GetSales {}

#[derive(Query, Serialize, Deserialize)]
#[query(name = "sales.all-in-memory", reply = Vec<Sale>)]
struct GetSalesInMemory {}

struct Shop {
    sales: Table<Sales>,
    in_memory: View<SalesInMemory>,
}

#[service]
impl Shop {
    async fn sell(&self, cmd: Sell, tx: &mut Tx) -> Answer<()> {
        for cents in cmd.cents {
            tx.append(Sold { sku: cmd.sku.clone(), cents });
        }
        Ok(())
    }

    async fn all(&self, _query: GetSales) -> Answer<Vec<Sale>> {
        Ok(self.sales.rows("select sku, pieces, cents from sales order by sku", ()).await?)
    }

    async fn all_in_memory(&self, _query: GetSalesInMemory) -> Answer<Vec<Sale>> {
        let list = |sales: &SalesInMemory| {
            sales.0.iter().map(|(sku, &(pieces, cents))| (sku.clone(), pieces, cents)).collect()
        };
        Ok(self.in_memory.read(list)?)
    }
}

/// A member of a cluster whose leader the test chooses.
#[derive(Debug)]
struct Member {
    log: SharedLog,
    node: usize,
}

impl Backend for Member {
    async fn open(self, host: Arc<dyn Host>, node: NodeName) -> Result<Parts, Fault> {
        let options = ReplicaOptions::new(node).with_incarnation(7);
        let replica =
            Replica::open(host, options, async |applier| Ok(self.log.open(self.node, applier)));
        Ok(Parts::new(replica.await?))
    }
}

fn builder(url: &str) -> Builder {
    let shop = |n: &mut catga::Wiring| Shop { sales: n.table(), in_memory: n.projection() };
    // A server starts within that time.
    let mut limits = Limits::default();
    (limits.visible_wait, limits.deadline) = (Duration::from_secs(30), Duration::from_secs(60));
    limits.parked = 2;
    Catga::builder().service(shop).tables(Postgres::new(url)).limits(limits)
}

/// Starts a node as the leader, since it records its start.
async fn start(url: &str, log: &SharedLog, node: usize) -> Node {
    log.elect(Some(node));
    let member = Member { log: log.clone(), node };
    builder(url).name(NAMES[node]).backend(member).start().await.expect("starts")
}

async fn sell(node: &Node, random: &mut fastrand::Rng) {
    let sku = format!("article-{}", random.u8(..20));
    let cents = (0..random.usize(1..5)).map(|_| random.i64(-999..999)).collect();
    node.send(Sell { sku, cents }).await.expect("sold");
}

/// Asks `reader` for all that `writer` has recorded.
async fn check(reader: &Node, writer: &Node) {
    let rows = reader.ask(GetSales {}).after(writer.position()).await.expect("rows");
    assert!(!rows.is_empty());
    assert_eq!(reader.ask(GetSalesInMemory {}).after(writer.position()).await, Ok(rows));
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn each_node_reads_what_any_other_has_written_and_no_event_counts_twice() {
    let server = catga_servers::Postgres::start(&[]).expect("a server");
    let log = SharedLog::new(&NAMES);
    let mut nodes = Vec::new();
    for node in 0..3 {
        nodes.push(start(&server.url(), &log, node).await);
    }
    let mut random = fastrand::Rng::with_seed(7);
    for round in 0..9 {
        let leader = round % 3;
        log.elect(Some(leader));
        for _ in 0..20 {
            sell(&nodes[leader], &mut random).await;
            check(&nodes[leader], &nodes[leader]).await;
            check(&nodes[random.usize(..3)], &nodes[leader]).await;
        }
    }
    // The others go on without the node that has folded.
    let stopped = nodes.remove(2);
    log.elect(Some(0));
    stopped.shutdown().await;
    sell(&nodes[0], &mut random).await;
    for node in &nodes {
        check(node, &nodes[0]).await;
    }
    let behind = || nodes.iter().all(|node| node.projections().iter().all(|it| it.behind == 0));
    wait_until("nodes without callers have caught up", behind).await;
    assert!(nodes.iter().all(|node| node.health().degraded.is_empty()));
    let log = server.log_text().expect("a log");
    assert!(!log.contains("ERROR") && !log.contains("WARNING"), "{log}");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn rows_equal_those_in_memory_after_the_server_has_crashed_while_nodes_fold() {
    let mut server = catga_servers::Postgres::start(&[]).expect("a server");
    let log = SharedLog::new(&NAMES);
    let (other, one) = (start(&server.url(), &log, 1).await, start(&server.url(), &log, 0).await);
    let mut random = fastrand::Rng::with_seed(7);
    for _ in 0..3 {
        let clients: Vec<_> = (0..8)
            .map(|_| {
                let (node, mut random) = (one.clone(), random.fork());
                tokio::spawn(async move {
                    for _ in 0..50 {
                        sell(&node, &mut random).await;
                    }
                })
            })
            .collect();
        tokio::task::yield_now().await;
        let crash = tokio::task::spawn_blocking(move || {
            server.crash().expect("crashed");
            server.resume().expect("started");
            server
        });
        server = crash.await.expect("no panic");
        for client in clients {
            client.await.expect("no command is lost");
        }
        for node in [&one, &other] {
            wait_until_checked(node, &one).await;
        }
    }
}

/// As [`check`], once the node has connected again.
async fn wait_until_checked(reader: &Node, writer: &Node) {
    for _ in 0..1000 {
        if reader.ask(GetSales {}).after(writer.position()).await.is_ok() {
            return check(reader, writer).await;
        }
        tokio::time::sleep(Duration::from_millis(10)).await;
    }
    check(reader, writer).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_node_starts_once_its_database_does() {
    let mut server = catga_servers::Postgres::start(&[]).expect("a server");
    server.stop().expect("stopped");
    let start = tokio::spawn(builder(&server.url()).start());
    server.resume().expect("started");
    let node = start.await.expect("no panic").expect("it has waited");
    sell(&node, &mut fastrand::Rng::with_seed(7)).await;
    check(&node, &node).await;

    let invalid = builder("postgres://u:secret@db:x").start().await.expect_err("no port");
    let invalid = invalid.to_string();
    assert!(invalid.contains("`port` must be a number"), "{invalid}");
    assert!(!invalid.contains("secret"));
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn nodes_that_release_effects_in_batches_store_each_once() {
    let server = catga_servers::Postgres::start(&[]).expect("a server");
    let (url, log) = (server.url(), SharedLog::new(&NAMES));
    let (other, leader) = (start(&url, &log, 0).await, start(&url, &log, 1).await);
    let sell = |cents| leader.send(Sell { sku: "tea".into(), cents: vec![cents] });
    // The second sum overflows.
    for cents in [1, i64::MAX].into_iter().chain([1; 40]) {
        sell(cents).await.expect("sold");
    }
    let letter = leader.letters().with_source("sales").all().await.expect("listed").remove(0);
    leader.letters().discard(&letter.id).await.expect("requested");
    // Each node folds while its callers wait.
    let rows = async |node: &Node| node.ask(GetSales {}).after(leader.position()).await;
    let all = Ok(vec![("tea".to_owned(), 41, 41)]);
    assert_eq!(tokio::join!(rows(&leader), rows(&other)), (all.clone(), all));
}

/// Its fold notes a change, as the trigger does for another program.
struct Edited;

#[table(name = "edited", schema = "create table edited (sku text)")]
impl Edited {
    fn sold(_event: &Sold) -> Rows {
        rows!("update catga_watched set change = 'ann has emptied' where name = 'edited'")
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_change_by_another_program_is_a_finding() {
    let server = catga_servers::Postgres::start(&[]).expect("a server");
    let log = SharedLog::new(&NAMES);
    for (node, name) in NAMES.into_iter().enumerate().take(2) {
        log.elect(Some(node));
        let builder = Catga::builder().tables(Postgres::new(server.url())).service(|n| {
            let _ = n.table::<Edited>();
            Shop { sales: n.table(), in_memory: n.projection() }
        });
        let started = builder.name(name).backend(Member { log: log.clone(), node }).start().await;
        let started = started.expect("starts");
        let is_reported =
            || started.health().degraded.concat().contains("ann has emptied `edited`");
        wait_until("only the second node reports it", || is_reported() == (node == 1)).await;
        sell(&started, &mut fastrand::Rng::with_seed(7)).await;
    }
}

/// [`Sales`] with the same version, and a fold that counts each sale as ten pieces.
struct SalesInTens;

#[table(
    name = "sales",
    version = 1,
    schema = "create table sales (sku text primary key, pieces integer not null, cents bigint not null)"
)]
impl SalesInTens {
    fn sold(event: &Sold) -> Rows {
        rows!(
            "insert into sales values ($1, 10, $2) on conflict (sku) do update \
             set pieces = sales.pieces + 10, cents = sales.cents + excluded.cents",
            event.sku,
            event.cents
        )
    }
}

struct ShopInTens(Table<SalesInTens>);

#[service]
impl ShopInTens {
    async fn sell(&self, cmd: Sell, tx: &mut Tx) -> Answer<()> {
        for cents in cmd.cents {
            tx.append(Sold { sku: cmd.sku.clone(), cents });
        }
        Ok(())
    }

    async fn all(&self, _query: GetSales) -> Answer<Vec<Sale>> {
        Ok(self.0.rows("select sku, pieces, cents from sales order by sku", ()).await?)
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_changed_fold_rebuilds_the_table_beside_the_one_that_the_former_release_reads() {
    let server = catga_servers::Postgres::start(&[]).expect("a server");
    let log = SharedLog::new(&NAMES);
    let former = start(&server.url(), &log, 0).await;
    former.send(Sell { sku: "tea".to_owned(), cents: vec![3, 4] }).await.expect("sold");

    log.elect(Some(1));
    let changed = Catga::builder().service(|n| ShopInTens(n.table()));
    let changed = changed.tables(Postgres::new(server.url())).name(NAMES[1]);
    let changed = changed.backend(Member { log: log.clone(), node: 1 }).start().await;
    let changed = changed.expect("starts");
    changed.send(Sell { sku: "tea".to_owned(), cents: vec![5] }).await.expect("sold");

    for (node, pieces) in [(&changed, 30), (&former, 3)] {
        let rows = node.ask(GetSales {}).after(changed.position()).await;
        assert_eq!(rows, Ok(vec![("tea".to_owned(), pieces, 12)]));
    }
}
