//! Some nodes of a cluster, or all, cannot write their table.

use std::sync::atomic::AtomicBool;

use catga::host::Host;
use catga_tests::{NAMES, TestCluster, leader};

use super::outage::Unreliable;
use super::*;

/// Three nodes, each with a switch that makes its table fail.
struct Shops {
    cluster: TestCluster,
    nodes: [Node; 3],
    is_down: [Arc<AtomicBool>; 3],
}

impl Shops {
    async fn start(cluster: TestCluster, builder: fn(usize) -> Builder) -> Self {
        Self::failing_with(TableError::Unavailable, cluster, builder).await
    }

    async fn failing_with(
        error: fn(String) -> TableError,
        cluster: TestCluster,
        builder: fn(usize) -> Builder,
    ) -> Self {
        let is_down: [Arc<AtomicBool>; 3] = Default::default();
        let tables =
            |number: usize| Unreliable::sqlite(is_down[number].clone()).failing_with(error);
        let nodes = cluster.start_all(|number| builder(number).tables(tables(number))).await;
        Self { cluster, nodes, is_down }
    }

    /// Breaks the tables of the nodes `numbers`, and records a sale that they cannot store.
    async fn break_tables(&self, numbers: &[usize]) {
        for number in numbers {
            self.is_down[*number].store(true, Ordering::Relaxed);
        }
        let sale = self.nodes[0].send(Sell { sku: "tea".into(), cents: vec![1] });
        // The answer may wait for a broken table.
        let _ = sale.deadline(Duration::from_millis(500)).await;
    }

    async fn wait_until_ready(&self, expected: [bool; 3]) {
        let ready = || self.nodes.each_ref().map(|node| node.health().ready);
        self.cluster.wait_until("only nodes that serve are ready", || ready() == expected).await;
    }
}

async fn check_that_the_only_healthy_node_leads(cluster: TestCluster) {
    let shops = Shops::start(cluster, |_| builder()).await;
    let [first, _, healthy] = &shops.nodes;
    first.cluster().lead(NAMES[0]).await.expect("it leads");
    let term = first.cluster().status().term;
    shops.break_tables(&[0, 1]).await;
    shops.wait_until_ready([false, false, true]).await;
    shops.cluster.wait_until("it leads", || healthy.cluster().status().is_leader).await;
    sell(healthy, "tea", &[1]).await;
    let finding = first.health().findings.remove(0);
    assert!(finding.code == "node-behind" && finding.message.contains("`sales`"), "{finding:?}");
    for asked in [first, healthy] {
        asked.cluster().lead(NAMES[0]).await.expect_err("it cannot serve");
    }

    shops.is_down[0].store(false, Ordering::Relaxed);
    shops.wait_until_ready([true, false, true]).await;
    assert_eq!(first.ask(GetSales {}).await, Ok(vec![sale("tea", 2, 2)]));
    assert_eq!(healthy.cluster().status().term, term + 1);
}

#[test]
fn the_node_that_can_write_its_table_leads_on_raft() {
    catga_testkit::run(1, async |host| {
        check_that_the_only_healthy_node_leads(TestCluster::on_raft(&host, 1, 3)).await;
    });
}

#[test]
fn the_node_that_can_write_its_table_leads_on_a_server() {
    catga_testkit::run(1, async |host| {
        check_that_the_only_healthy_node_leads(TestCluster::on_server(&host, 1, 3)).await;
    });
}

#[test]
fn a_node_whose_table_is_corrupt_is_not_ready_and_does_not_lead() {
    catga_testkit::run(1, async |host| {
        let cluster = TestCluster::on_server(&host, 1, 3);
        let shops = Shops::failing_with(TableError::Damaged, cluster, |_| builder()).await;
        let cluster = shops.nodes[0].cluster();
        cluster.lead(NAMES[0]).await.expect("it leads");
        shops.break_tables(&[0]).await;
        shops.wait_until_ready([false, true, true]).await;
        shops.cluster.wait_until("another node leads", || !cluster.status().is_leader).await;
    });
}

#[test]
fn an_outage_of_all_nodes_changes_neither_leader_nor_readiness() {
    catga_testkit::run(1, async |host| {
        let shops = Shops::start(TestCluster::on_server(&host, 1, 3), |_| builder()).await;
        let leader = &shops.nodes[leader(&shops.nodes)];
        let term = leader.cluster().status().term;
        shops.break_tables(&[0, 1, 2]).await;
        // After the outage, each node continues at the end of its own backoff.
        for is_down in [true, false] {
            shops.is_down.iter().for_each(|switch| switch.store(is_down, Ordering::Relaxed));
            for _ in 0..10 {
                host.sleep(Duration::from_secs(1)).await;
                assert!(shops.nodes.iter().all(|node| node.health().ready));
            }
            let findings = leader.health().findings;
            assert_eq!(findings.iter().any(|finding| finding.code == "work-failing"), is_down);
        }
        assert_eq!(leader.cluster().status().term, term);
    });
}

#[test]
fn a_balanced_node_gets_no_commands_while_it_cannot_write_its_table() {
    catga_testkit::run(1, async |host| {
        let program = |number| match number {
            0 => Catga::builder().balanced().remote::<Sell>(),
            _ => builder().balanced(),
        };
        let shops = Shops::start(TestCluster::in_memory(&host), program).await;
        for broken in [1, 2] {
            shops.break_tables(&[broken]).await;
            shops.wait_until_ready([0, 1, 2].map(|number| number != broken)).await;
            host.sleep(Duration::from_secs(1)).await;
            for sku in ["rice", "salt"] {
                sell(&shops.nodes[0], sku, &[1]).await;
            }
            shops.is_down[broken].store(false, Ordering::Relaxed);
            shops.wait_until_ready([true; 3]).await;
        }
    });
}

/// A release of a service that reads one version of an event.
macro_rules! release {
    ($name:ident, $($version:tt)*) => {
        mod $name {
            use catga::prelude::*;

            #[derive(Event, Serialize, Deserialize)]
            #[event(name = "door.opened", stream = Door, key = door, $($version)*)]
            pub(super) struct Opened {
                pub(super) door: u32,
            }

            #[derive(Clone, Default)]
            pub(super) struct Door;

            #[aggregate(name = "door")]
            impl Door {
                fn opened(&mut self, _event: &Opened) {}
            }

            pub(super) struct Bell;

            #[service]
            impl Bell {
                #[subscriber(name = "bell", each = "node", from = "start")]
                async fn ring(&self, _event: &Opened) -> Result<(), Fault> {
                    Ok(())
                }
            }
        }
    };
}

release!(old, version = 1);
release!(new, version = 2, past = super::OpenedV1);

#[derive(catga::Past, Deserialize)]
#[past(name = "door.opened", version = 1)]
struct OpenedV1 {
    door: u32,
}

impl From<OpenedV1> for new::Opened {
    fn from(past: OpenedV1) -> Self {
        Self { door: past.door }
    }
}

#[test]
fn the_last_node_of_an_old_release_does_not_lead_without_its_table() {
    catga_testkit::run(1, async |host| {
        let program = |number| match number {
            0 => builder().service(|_| old::Bell),
            _ => builder().service(|_| new::Bell),
        };
        let shops = Shops::start(TestCluster::on_server(&host, 1, 3), program).await;
        let cluster = shops.nodes[0].cluster();
        host.sleep(Duration::from_secs(2)).await;
        cluster.lead(NAMES[1]).await.expect_err("the old release must lead");
        let term = cluster.status().term;
        shops.break_tables(&[0]).await;
        shops.cluster.wait_until("another node leads", || !cluster.status().is_leader).await;
        host.sleep(Duration::from_secs(5)).await;
        sell(&shops.nodes[1], "tea", &[1]).await;
        assert_eq!(cluster.status().term, term + 1);
    });
}
