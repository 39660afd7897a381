//! Commands are slowed to the pace of a table that works and cannot keep up, and by no other table.

use std::cell::Cell;

use catga::Limits;
use catga::errors::Outcome;
use catga::host::Host;
use catga_testkit::VirtualHost;
use catga_tests::TestCluster;
use futures_util::future::join_all;

use super::dead_letters::findings;
use super::outage::Seller;
use super::slow_database::{Mood, SlowDatabase};
use super::*;

const LIMIT: u64 = 100;

const CLIENTS: u64 = 8;

/// The most effects that the rows may lack: each client can have one command past the gate.
const BOUND: u64 = LIMIT + CLIENTS;

/// The pause of a client after each command. The clients then write 800 events a second.
const PAUSE: Duration = Duration::from_millis(10);

const SECOND: Duration = Duration::from_secs(1);

/// 200 events a second.
const SLOW: Mood = Mood::Works(Duration::from_millis(5));

/// 1,000 events a second.
const FAST: Mood = Mood::Works(Duration::from_millis(1));

struct Reports {
    _sales: Table<Sales>,
}

#[service]
impl Reports {
    async fn all(&self, _query: GetSales) -> Answer<Vec<Sale>> {
        Ok(Vec::new())
    }
}

type TableOf = fn(&mut catga::Wiring) -> Table<Sales>;

const EAGER: TableOf = |n| n.table();
const DEFERRED: TableOf = |n| n.deferred_table();

/// The commands of `Seller` do not read the table, so only its lag can slow them.
fn shop(database: &SlowDatabase, table: TableOf, table_lag: u64) -> Builder {
    let mut limits = Limits::default();
    limits.table_lag = table_lag;
    let builder = Catga::builder().limits(limits).tables(database.clone()).service(|_| Seller);
    builder.service(move |n| Reports { _sales: table(n) })
}

async fn start(host: &Arc<VirtualHost>, database: &SlowDatabase, table: TableOf) -> Node {
    shop(database, table, LIMIT).host(host.clone()).start().await.expect("starts")
}

/// What the clients have seen.
#[derive(Clone, Copy, Debug, Default)]
struct Seen {
    sold: u64,
    rejected: u64,
    /// The most effects that the database has lacked.
    lag: u64,
}

struct Clients<'a> {
    host: &'a VirtualHost,
    node: &'a Node,
    database: &'a SlowDatabase,
    count: u64,
}

impl<'a> Clients<'a> {
    fn of(host: &'a VirtualHost, node: &'a Node, database: &'a SlowDatabase) -> Self {
        Self { host, node, database, count: CLIENTS }
    }

    async fn write(&self, time: Duration) -> Seen {
        let (until, seen) = (self.host.now() + time, Cell::<Seen>::default());
        let client = async |number: u64| {
            while self.host.now() < until {
                let sell = Sell { sku: number.to_string(), cents: Vec::new() };
                let (answer, mut now) = (self.node.send(sell).await, seen.get());
                now.lag = now.lag.max(self.lag());
                let pause = match answer {
                    Ok(()) => {
                        now.sold += 1;
                        PAUSE
                    }
                    Err(Failure::Fault(fault)) => {
                        assert_eq!(fault.code(), FaultCode::Overloaded, "{fault}");
                        assert_eq!(fault.outcome(), Outcome::NotExecuted);
                        assert!(fault.message().contains("table `sales`"), "{fault}");
                        now.rejected += 1;
                        fault.retry_after().expect("it says when to retry")
                    }
                    Err(other) => panic!("{other:?}"),
                };
                seen.set(now);
                self.host.sleep(pause).await;
            }
        };
        join_all((0..self.count).map(client)).await;
        seen.get()
    }

    fn lag(&self) -> u64 {
        self.node.position().offset.0.saturating_sub(self.database.stored().0)
    }
}

fn throttled(node: &Node) -> u64 {
    let (text, name) = (node.metrics_text(), r#"catga_table_throttled_total{name="sales"} "#);
    let count = text.lines().find_map(|line| line.strip_prefix(name));
    count.expect("the metric exists").parse().expect("a count")
}

fn outage() -> Mood {
    Mood::Fails(TableError::Unavailable("it is down".to_owned()))
}

#[test]
fn commands_are_slowed_to_the_pace_of_a_table() {
    for table in [EAGER, DEFERRED] {
        catga_testkit::run(1, async |host| {
            let database = SlowDatabase::new(&host, SLOW);
            let node = start(&host, &database, table).await;
            let seen = Clients::of(&host, &node, &database).write(3 * SECOND).await;
            assert!(seen.lag <= BOUND && seen.sold >= 550 && seen.rejected == 0, "{seen:?}");
            assert!(throttled(&node) > 0);
        });
    }
}

#[test]
fn by_default_a_slow_table_is_only_seconds_behind_and_is_a_finding() {
    for table in [EAGER, DEFERRED] {
        catga_testkit::run(1, async |host| {
            // 50 events a second, so the default count of effects would take five minutes.
            let database = SlowDatabase::new(&host, Mood::Works(SECOND / 50));
            let builder = shop(&database, table, Limits::default().table_lag);
            let node = builder.host(host.clone()).start().await.expect("starts");
            sell(&node, "tea", &[]).await;
            host.sleep(SECOND).await;
            let clients = Clients::of(&host, &node, &database);
            clients.write(5 * SECOND).await;
            assert_eq!(findings(&node), [""; 0]);
            let onset = clients.write(90 * SECOND).await;
            assert!(onset.lag <= 2000, "{onset:?}");
            let seen = clients.write(10 * SECOND).await;
            // Each client may wait twice in vain during a transaction.
            assert!(
                seen.lag <= 3 * 50 + 2 * CLIENTS && seen.sold >= 400 && seen.rejected == 0,
                "{seen:?}"
            );
            assert_eq!(findings(&node), ["table-slow"]);
            host.sleep(10 * SECOND).await;
            assert_eq!(findings(&node), [""; 0]);
        });
    }
}

#[test]
fn a_small_transaction_that_takes_long_does_not_lower_the_limit() {
    catga_testkit::run(1, async |host| {
        let database = SlowDatabase::new(&host, Mood::Works(SECOND / 2));
        let builder = shop(&database, EAGER, Limits::default().table_lag);
        let node = builder.host(host.clone()).start().await.expect("starts");
        sell(&node, "tea", &[]).await;
        host.sleep(SECOND).await;
        database.set(Mood::Works(Duration::from_micros(50)));
        let clients = Clients { count: 300, ..Clients::of(&host, &node, &database) };
        assert_eq!(clients.write(2 * PAUSE).await.sold, 600);
        assert_eq!(throttled(&node), 0);
    });
}

#[test]
fn lost_connections_do_not_add_to_the_lag() {
    catga_testkit::run(1, async |host| {
        let database = SlowDatabase::new(&host, SLOW);
        let node = start(&host, &database, EAGER).await;
        for _ in 0..5 {
            let seen = Clients::of(&host, &node, &database).write(SECOND).await;
            assert!(seen.lag <= BOUND, "{seen:?}");
            database.set(Mood::Disconnects(Duration::from_millis(5)));
        }
    });
}

/// Answers each sale with another, as fast as it can.
struct Reseller;

#[service]
impl Reseller {
    #[subscriber(name = "resell", each = "cluster", from = "start")]
    async fn resell(&self, event: &Sold, tx: &mut Tx) -> Result<(), Fault> {
        if event.cents < 6 * LIMIT as i64 {
            tx.append(Sold { sku: event.sku.clone(), cents: event.cents + 1 });
        }
        Ok(())
    }
}

#[test]
fn a_subscriber_that_outruns_a_table_gets_no_caller_rejected() {
    catga_testkit::run(1, async |host| {
        let database = SlowDatabase::new(&host, SLOW);
        let builder = shop(&database, DEFERRED, LIMIT).service(|_| Reseller);
        let node = builder.host(host.clone()).start().await.expect("starts");
        let clients = Clients { count: 1, ..Clients::of(&host, &node, &database) };
        let seen = clients.write(2 * SECOND).await;
        assert!((LIMIT..=BOUND).contains(&seen.lag) && seen.rejected == 0, "{seen:?}");
    });
}

#[test]
fn without_the_limit_a_table_falls_behind() {
    catga_testkit::run(1, async |host| {
        let database = SlowDatabase::new(&host, SLOW);
        let node = shop(&database, DEFERRED, 0).host(host.clone()).start().await.expect("starts");
        let seen = Clients::of(&host, &node, &database).write(SECOND).await;
        assert!(seen.lag > 5 * LIMIT, "{seen:?}");
        assert_eq!(throttled(&node), 0);
    });
}

#[test]
fn a_table_that_only_gathers_slows_no_command() {
    catga_testkit::run(1, async |host| {
        let database = SlowDatabase::new(&host, Mood::Works(Duration::ZERO));
        let node = start(&host, &database, DEFERRED).await;
        let seen = Clients::of(&host, &node, &database).write(SECOND).await;
        assert!(seen.lag >= LIMIT / 2, "{seen:?}");
        assert_eq!(throttled(&node), 0);
    });
}

#[test]
fn commands_are_rejected_if_their_waits_are_not_enough() {
    catga_testkit::run(1, async |host| {
        let database = SlowDatabase::new(&host, Mood::Works(SECOND / 10));
        let node = start(&host, &database, EAGER).await;
        sell(&node, "tea", &[]).await;
        host.sleep(SECOND).await;
        let clients = Clients { count: 40, ..Clients::of(&host, &node, &database) };
        let seen = clients.write(60 * SECOND).await;
        assert!(seen.lag <= 2 * LIMIT + clients.count, "{seen:?}");
        assert!(seen.sold >= 550 && seen.rejected > 0, "{seen:?}");
    });
}

#[test]
fn the_leader_slows_all_callers_for_a_table_that_another_node_folds() {
    for (table, is_balanced) in [(EAGER, false), (DEFERRED, false), (DEFERRED, true)] {
        catga_testkit::run(1, async |host| {
            let database = SlowDatabase::new(&host, SLOW);
            let connections =
                [database.shared(Mood::Loses), database.clone(), database.shared(Mood::Loses)];
            let builder = |number: usize| {
                let builder = shop(&connections[number], table, LIMIT);
                if is_balanced { builder.balanced() } else { builder }
            };
            let nodes = TestCluster::in_memory(&host).start_all(builder).await;
            let seen = Clients::of(&host, &nodes[2], &database).write(3 * SECOND).await;
            assert!(seen.lag <= BOUND && seen.sold >= 500 && seen.rejected == 0, "{seen:?}");
        });
    }
}

#[test]
fn the_own_table_of_a_follower_slows_no_command_even_when_it_leads() {
    catga_testkit::run(1, async |host| {
        let databases = [FAST, SLOW, FAST].map(|mood| SlowDatabase::new(&host, mood));
        let cluster = TestCluster::in_memory(&host);
        let nodes = cluster.start_all(|number| shop(&databases[number], EAGER, LIMIT)).await;
        let clients = Clients::of(&host, &nodes[1], &databases[1]);
        let seen = clients.write(SECOND).await;
        assert!(seen.lag > 4 * LIMIT, "{seen:?}");
        cluster.log().elect(Some(1));
        cluster.wait_until("it leads", || nodes[1].cluster().status().is_leader).await;
        sell(&nodes[1], "tea", &[]).await;
        assert!(clients.lag() > 3 * LIMIT);
        assert_eq!(throttled(&nodes[1]), 0);
    });
}

#[test]
fn a_table_that_is_down_or_catches_up_slows_no_command() {
    catga_testkit::run(1, async |host| {
        let database = SlowDatabase::new(&host, outage());
        let node = start(&host, &database, DEFERRED).await;
        let clients = Clients::of(&host, &node, &database);
        assert!(clients.write(SECOND).await.lag > 5 * LIMIT);
        database.set(Mood::Works(Duration::from_micros(500)));
        clients.write(4 * SECOND).await;
        assert!(clients.lag() <= LIMIT);
        assert_eq!(throttled(&node), 0);
    });
}

#[test]
fn a_failure_releases_the_commands_that_wait() {
    for failure in [outage(), Mood::Fails(TableError::Damaged("a page is torn".to_owned()))] {
        catga_testkit::run(1, async |host| {
            let database = SlowDatabase::new(&host, Mood::Hangs);
            let node = start(&host, &database, EAGER).await;
            let clients = Clients::of(&host, &node, &database);
            let fail = async {
                host.sleep(SECOND / 4).await;
                database.set(failure);
            };
            let (seen, ()) = tokio::join!(clients.write(SECOND), fail);
            assert!(seen.sold > 650 && seen.rejected == 0, "{seen:?}");
            assert_eq!(throttled(&node), CLIENTS);
        });
    }
}

#[test]
fn a_database_that_hangs_counts_as_down_and_the_lag_returns_to_the_limit_afterwards() {
    catga_testkit::run(1, async |host| {
        let database = SlowDatabase::new(&host, Mood::Hangs);
        let node = start(&host, &database, EAGER).await;
        let clients = Clients::of(&host, &node, &database);
        let seen = clients.write(SECOND * 5 / 4).await;
        assert!(seen.lag > 2 * BOUND && seen.rejected == 0, "{seen:?}");
        assert_eq!(throttled(&node), CLIENTS);
        database.set(SLOW);
        clients.write(40 * SECOND).await;
        let seen = clients.write(SECOND).await;
        assert!(seen.lag <= BOUND, "{seen:?}");
    });
}

#[test]
fn an_overload_that_began_like_an_outage_ends_as_soon_as_any_other() {
    catga_testkit::run(1, async |host| {
        let database = SlowDatabase::new(&host, Mood::Hangs);
        let node = start(&host, &database, EAGER).await;
        let clients = Clients::of(&host, &node, &database);
        assert!(clients.write(5 * SECOND / 2).await.lag > 12 * LIMIT);
        database.set(SLOW);
        // A tenth of the table's pace would gain only 700 effects.
        clients.write(35 * SECOND).await;
        assert!(clients.lag() <= BOUND, "{}", clients.lag());
    });
}

#[test]
fn a_table_that_is_built_slows_no_command() {
    catga_testkit::run(1, async |host| {
        let database = SlowDatabase::new(&host, outage());
        let start = async || {
            let builder = shop(&database, DEFERRED, LIMIT).host(host.clone());
            builder.data_dir("/data").start().await.expect("starts")
        };
        let node = start().await;
        Clients::of(&host, &node, &database).write(SECOND / 4).await;
        node.shutdown().await;
        drop(node);
        let node = start().await;
        database.set(SLOW);
        let seen = Clients::of(&host, &node, &database).write(3 * SECOND).await;
        assert!(database.stored().0 > LIMIT && seen.lag > 10 * LIMIT, "{seen:?}");
        assert_eq!(throttled(&node), 0);
    });
}
