//! A follower learns whether the leader's handler has passed on the fault of a nested call.

use catga::NodeHandle;
use catga::prelude::*;
use catga_tests::{TestCluster, fault};

/// Sends itself this many times; the last one is denied.
#[derive(Command, Serialize, Deserialize)]
#[command(name = "relay.pass")]
struct Pass(u32);

struct Relay(NodeHandle);

#[service]
impl Relay {
    async fn pass(&self, cmd: Pass, _tx: &mut Tx) -> Answer<()> {
        let depth = cmd.0.checked_sub(1).ok_or_else(|| Fault::denied("no"))?;
        self.0.get()?.send(Pass(depth)).key(depth.to_string()).await
    }
}

#[test]
fn every_node_counts_the_calls_that_a_fault_has_ended() {
    catga_testkit::run(1, async |host| {
        let cluster = TestCluster::in_memory(&host);
        let nodes =
            cluster.start_all(|_| Catga::builder().service(|n| Relay(n.node_handle()))).await;
        for node in &nodes {
            for depth in 0..2 {
                let fault = fault(node.send(Pass(depth)).await);
                assert_eq!((fault.ended_calls(), fault), (depth + 1, Fault::denied("no")));
            }
        }
        cluster.stop(&nodes).await;
    });
}
