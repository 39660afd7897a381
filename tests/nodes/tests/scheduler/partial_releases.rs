//! Work that a release adds, while that release has not reached the leader.

use std::time::Duration;

use catga::bridges::{Inbox, MemoryBroker};
use catga::prelude::*;
use catga_tests::shop::{DeliveryProbe, OrderItem, parcels};
use catga_tests::{NAMES, TestCluster, leader};

const MINUTE: Duration = Duration::from_secs(60);

fn findings(node: &Node) -> Vec<String> {
    let findings = node.health().findings.into_iter();
    findings
        .map(|it| format!("{} {}", it.code, Vec::from_iter(it.parameters.into_values()).join(" ")))
        .collect()
}

#[test]
fn work_that_only_followers_have_is_a_finding_unless_the_release_is_quick() {
    catga_testkit::run(1, async |host| {
        let (probe, broker) = (DeliveryProbe::new(&host), MemoryBroker::new());
        let newer = |number: usize| {
            parcels(&probe, NAMES[number], &["ship"])
                .schedule("yearly", "0 0 1 6 *", || OrderItem { parcel: "a".into(), number: 1 })
                .take(Inbox::new("orders", broker.queue("orders")).command::<OrderItem>())
        };
        let cluster = TestCluster::on_raft(&host, 1, 3);
        let mut nodes = cluster.start_all(|number| parcels(&probe, NAMES[number], &[])).await;
        let last = leader(&nodes);
        let followers = [(last + 1) % 3, (last + 2) % 3];
        for number in followers {
            cluster.restart(&mut nodes, number, newer(number), cluster.config(number)).await;
        }
        host.advance(MINUTE).await;
        assert_eq!(nodes.iter().flat_map(findings).next(), None);
        host.advance(MINUTE * 3 / 2).await;
        let all = ["subscriber ship", "inbox orders", "schedule yearly"];
        assert_eq!(findings(&nodes[followers[0]]), all.map(|it| format!("work-not-started {it}")));
        cluster.restart(&mut nodes, last, newer(last), cluster.config(last)).await;
        cluster.wait_until("all runs", || nodes.iter().all(|it| findings(it).is_empty())).await;
    });
}
