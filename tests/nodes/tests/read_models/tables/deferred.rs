//! Queries wait for a deferred table, and commands do not.

use std::sync::atomic::AtomicBool;

use catga::host::Host;
use catga_tests::TestCluster;

use super::outage::{Seller, Unreliable};
use super::*;

struct Reports(Table<Sales>);

#[service]
impl Reports {
    async fn all(&self, _query: GetSales) -> Answer<Vec<Sale>> {
        Ok(self.0.rows(ALL, ()).await?)
    }
}

fn shop() -> Builder {
    Catga::builder()
        .service(|n| Shop::<Sales> { sales: n.deferred_table(), in_memory: n.projection() })
}

fn is_behind(node: &Node) -> bool {
    node.projections().iter().any(|view| view.name == "sales" && view.behind > 0)
}

#[test]
fn events_are_gathered_until_a_query_comes_or_the_time_is_over() {
    catga_testkit::run(1, async |host| {
        let node = shop().host(host.clone()).start().await.expect("starts");
        sell(&node, "tea", &[1]).await;
        host.sleep(Duration::from_millis(100)).await;
        assert!(is_behind(&node));
        let asked_at = host.now();
        assert_eq!(node.ask(GetSales {}).await, Ok(vec![sale("tea", 1, 1)]));
        assert_eq!(host.now(), asked_at);
        sell(&node, "tea", &[1]).await;
        host.sleep(Duration::from_millis(600)).await;
        assert!(!is_behind(&node));
    });
}

#[test]
fn a_guard_covers_gathered_and_concurrent_events() {
    catga_testkit::run(1, async |host| {
        let node = shop().host(host).start().await.expect("starts");
        let first = async |sku: &str| node.send(SellFirst { sku: sku.into() }).await.expect("done");
        sell(&node, "milk", &[5]).await;
        tokio::join!(first("milk"), first("tea"), first("tea"));
        assert_eq!(node.ask(GetSales {}).await, Ok(vec![sale("milk", 1, 5), sale("tea", 1, 1)]));
    });
}

#[test]
fn an_outage_fails_queries_but_no_command_and_no_start() {
    catga_testkit::run(1, async |host| {
        let is_down = Arc::new(AtomicBool::new(true));
        let start = async || {
            let builder = shop().host(host.clone()).tables(Unreliable::sqlite(is_down.clone()));
            builder.data_dir("/data").start().await.expect("starts")
        };
        let node = start().await;
        sell(&node, "tea", &[1]).await;
        node.shutdown().await;
        drop(node);
        let node = start().await;
        sell(&node, "tea", &[1]).await;
        let Err(Failure::Fault(fault)) = node.ask(GetSales {}).await else { panic!("stale rows") };
        assert_eq!(fault.code(), FaultCode::PositionNotReached);
        is_down.store(false, Ordering::Relaxed);
        host.sleep(Duration::from_secs(30)).await;
        assert_eq!(node.ask(GetSales {}).await, Ok(vec![sale("tea", 2, 2)]));
    });
}

#[test]
fn a_balanced_follower_that_lags_shows_the_command_of_another_service() {
    catga_testkit::run(1, async |host| {
        let cluster = TestCluster::in_memory(&host);
        let seller = || Catga::builder().balanced().service(|_| Seller);
        let nodes = cluster.start_all(|_| seller().service(|n| Reports(n.deferred_table()))).await;
        sell(&nodes[1], "tea", &[]).await;
        cluster.log().set_lagging(1, true);
        let caller = async {
            sell(&nodes[1], "tea", &[]).await;
            let sales = nodes[1].ask(GetSales {}).level(catga::read_models::ReadLevel::Local).await;
            assert_eq!(sales, Ok(vec![sale("tea", 2, 2)]));
        };
        let heal = async {
            host.sleep(Duration::from_millis(100)).await;
            cluster.heal();
        };
        tokio::join!(caller, heal);
    });
}
