//! A leader that is stopped while one of its jobs or commands runs.

use std::sync::Arc;
use std::sync::atomic::{AtomicU32, Ordering};
use std::time::Duration;

use catga::prelude::*;
use catga_tests::shop::{CreateOrder, count, shop};
use catga_tests::{TestCluster, leader, ms};

const EXPORT_TIME: Duration = Duration::from_secs(4);

#[derive(Command, Serialize, Deserialize)]
#[command(name = "export.order")]
struct OrderExport {}

#[derive(Command, Serialize, Deserialize)]
#[command(name = "export.run")]
struct RunExport {}

#[derive(Command, Serialize, Deserialize)]
#[command(name = "export.count")]
struct CountSlowly {}

struct Exports {
    begun: Arc<AtomicU32>,
}

#[service]
impl Exports {
    async fn order(&self, _cmd: OrderExport, tx: &mut Tx) -> Answer<()> {
        tx.send(RunExport {});
        Ok(())
    }

    async fn count(&self, _cmd: CountSlowly, _tx: &mut Tx) -> Answer<()> {
        tokio::time::sleep(Duration::from_secs(3)).await;
        Ok(())
    }

    async fn run(&self, _cmd: RunExport) -> Answer<()> {
        self.begun.fetch_add(1, Ordering::Relaxed);
        tokio::time::sleep(EXPORT_TIME).await;
        Ok(())
    }
}

#[test]
fn the_other_nodes_take_orders_while_the_leader_waits_for_its_job() {
    for is_on_server in [false, true] {
        catga_testkit::run(1, async |test| {
            let cluster = if is_on_server {
                TestCluster::on_server(&test, 1, 3)
            } else {
                TestCluster::on_raft(&test, 1, 3)
            };
            let begun = Arc::<AtomicU32>::default();
            let program = |_| {
                let begun = begun.clone();
                shop().service(move |_| Exports { begun })
            };
            let nodes: [Node; 3] = cluster.start_all(program).await;
            let stopping = &nodes[leader(&nodes)];
            let follower = &nodes[(leader(&nodes) + 1) % 3];
            follower.send(OrderExport {}).await.expect("ordered");
            cluster.wait_until("the job runs", || begun.load(Ordering::Relaxed) == 1).await;

            let order_meanwhile = async {
                for _ in 0..12 {
                    let order = follower.send(CreateOrder::for_customer("ann"));
                    order.deadline(Duration::from_secs(1)).await.expect("it does not wait");
                    tokio::time::sleep(ms(500)).await;
                }
            };
            let (is_drained, ()) = tokio::join!(stopping.shutdown(), order_meanwhile);
            assert!(is_drained);
            assert_eq!(count(follower, "ann").await, 12);
            assert_eq!(begun.load(Ordering::Relaxed), 1);
        });
    }
}

#[test]
fn an_order_waits_for_the_next_leader_while_a_slow_command_ends() {
    catga_testkit::run(1, async |test| {
        let cluster = TestCluster::on_raft(&test, 1, 3);
        let program = |_| shop().service(|_| Exports { begun: Arc::default() });
        let nodes: [Node; 3] = cluster.start_all(program).await;
        let stopping = &nodes[leader(&nodes)];
        let follower = &nodes[(leader(&nodes) + 1) % 3];
        let slow = async { stopping.send(CountSlowly {}).await.expect("it ends") };
        let stop = async {
            tokio::time::sleep(ms(100)).await;
            assert!(stopping.shutdown().await);
        };
        let order = async {
            tokio::time::sleep(ms(500)).await;
            follower.send(CreateOrder::for_customer("ann")).await.expect("ordered");
        };
        tokio::join!(slow, stop, order);
    });
}
