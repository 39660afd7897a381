//! Sagas on several nodes.

use std::sync::Arc;

use catga_host::Host;
use catga_tests::office::*;
use catga_tests::shop::shop;
use catga_tests::{TestCluster, leader};

const FUNCTION: Function = function!(|saga, _, _| {
    saga.send(note("a")).compensate(note("undo")).await?;
    saga.sleep(4 * SECOND).await;
    saga.send(note("b")).await
});

async fn start(cluster: &TestCluster, partner: &Arc<Partner>) -> [Node; 3] {
    let builder = |_| {
        let office = Office { partner: partner.clone(), function: FUNCTION };
        shop().service(|_| office)
    };
    cluster.start_all(builder).await
}

#[test]
fn a_follower_begins_and_cancels_sagas_and_the_next_leader_goes_on() {
    run(1, async |host| {
        let (cluster, partner) = (TestCluster::on_raft(&host, 1, 3), Partner::new(&host));
        let nodes = start(&cluster, &partner).await;
        let leader = leader(&nodes);
        let follower = &nodes[(leader + 1) % 3];
        partner.set_transaction(|tx| {
            tx.send(note("sent")).after(3 * SECOND);
            ok("")
        });
        follower.send(Transact {}).await.expect("a new cluster takes sends");
        let faults = async {
            host.sleep(SECOND).await;
            follower.saga::<Flow>("cancelled").cancel("called").await.expect("open");
            cluster.power_cut(leader).await;
        };
        let calls = ["k", "k", "cancelled"].map(|key| follower.send(Flow { number: 0 }).key(key));
        let (answers, ()) = join(join_all(calls), faults).await;
        assert_eq!(answers[..2], [ok("5"), ok("5")]);
        assert_eq!(code(&answers[2]), Some(FaultCode::SagaCancelled));
        assert_eq!(notes(follower).await, ["a", "a", "undo", "sent", "b"]);
    });
}

#[test]
fn a_leader_whose_clock_is_years_ahead_fires_no_dates() {
    run(1, async |host| {
        let (cluster, partner) = (TestCluster::on_raft(&host, 1, 3), Partner::new(&host));
        let nodes = start(&cluster, &partner).await;
        let leader = leader(&nodes);
        let now_ms = host.wall_ms();
        partner.set_transaction(move |tx| {
            tx.send(note("soon")).at(Timestamp::from_millis(now_ms + 5000));
            tx.send(note("tomorrow")).at(Timestamp::from_millis(now_ms + 86_400_000));
            ok("")
        });
        nodes[leader].send(Transact {}).await.expect("sent");
        cluster.host(leader).step_wall(80_000 * HOUR);
        host.sleep(7 * SECOND).await;
        let warnings = nodes[leader].health().degraded.concat();
        assert!(warnings.contains("the wall clock of this node differs"), "{warnings}");
        cluster.host(leader).step_wall_back(80_000 * HOUR);
        host.sleep(2 * SECOND).await;
        assert_eq!(notes(&nodes[leader]).await, ["soon"]);
        assert_eq!(nodes[leader].health().degraded, [""; 0]);
    });
}

#[test]
fn the_last_node_on_a_server_fires_dates() {
    run(1, async |host| {
        let cluster = TestCluster::on_server(&host, 1, 2);
        let partner = Partner::new(&host);
        let builder = || {
            let office = Office { partner: partner.clone(), function: FUNCTION };
            shop().service(|_| office)
        };
        let _first = cluster.start(0, builder()).await;
        let last = cluster.start(1, builder()).await;
        cluster.kill(0).await;
        // Until then, the confirmation of the other node holds.
        host.sleep(11 * MINUTE).await;
        let soon = Timestamp::from_millis(host.wall_ms() + 5000);
        partner.set_transaction(move |tx| {
            tx.send(note("soon")).at(soon);
            ok("")
        });
        last.send(Transact {}).await.expect("sent");
        host.sleep(7 * SECOND).await;
        assert_eq!(notes(&last).await, ["soon"]);
    });
}
