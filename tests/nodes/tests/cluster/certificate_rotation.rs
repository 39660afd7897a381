//! Rotation of CAs and certificates in a running cluster.

use std::cell::Cell;
use std::time::Duration;

use catga::prelude::*;
use catga::read_models::ReadLevel;
use catga::status::ClusterStatus;
use catga_fuzz::by_tier;
use catga_testkit::VirtualHost;
use catga_tests::TestCluster;
use catga_tests::certificates::{CertificateAuthority, tls};
use catga_tests::shop::{CountOrders, CreateOrder, shop};

/// Starts three nodes with certificates of `ca`.
async fn start(test: &VirtualHost, ca: &CertificateAuthority) -> (TestCluster, [Node; 3]) {
    let cluster = TestCluster::on_raft(test, 1, 3);
    for number in 0..3 {
        ca.install(cluster.host(number), number, &[ca]).await;
    }
    let nodes = cluster.start_all_with(|_| shop(), |config| config.tls(tls())).await;
    (cluster, nodes)
}

fn statuses(nodes: &[Node]) -> Vec<ClusterStatus> {
    nodes.iter().map(|node| node.cluster().status()).collect()
}

#[test]
fn rotation_of_cas_and_certificates_fails_no_command() {
    catga_testkit::run(1, async |test| {
        let (old, new) = (CertificateAuthority::default(), CertificateAuthority::default());
        let (cluster, nodes) = start(&test, &old).await;
        let before = statuses(&nodes);
        let placed = Cell::new(0);
        let ordering = nodes.iter().map(async |node| {
            loop {
                let order = node.send(CreateOrder::for_customer("alice")).await;
                order.unwrap_or_else(|failure| panic!("after {}: {failure:?}", placed.get()));
                placed.set(placed.get() + 1);
                tokio::time::sleep(Duration::from_millis(by_tier(70, 7))).await;
            }
        });
        let rotating = async {
            for (ca, trusted) in [(&old, &[&old, &new][..]), (&new, &[&old, &new]), (&new, &[&new])]
            {
                // One node after the other, as operators do. Two at once still differ from the first for a while.
                for number in 0..3 {
                    ca.install(cluster.host(number), number, trusted).await;
                    if number != 1 || by_tier(false, true) {
                        tokio::time::sleep(Duration::from_millis(2500)).await;
                    }
                }
            }
        };
        tokio::select! {
            () = rotating => {}
            never = futures_util::future::join_all(ordering) => drop(never),
        }
        for node in &nodes {
            // The outcome of the last, dropped command of each node is unknown.
            let count = CountOrders { customer: "alice".to_owned() };
            let count = node.ask(count).level(ReadLevel::Linearizable).await.expect("it answers");
            assert!((placed.get()..=placed.get() + 3).contains(&count), "{count} of {placed:?}");
        }
        assert!(placed.get() > by_tier(500, 3000), "{placed:?} were placed");
        let after = statuses(&nodes);
        for (before, after) in before.iter().zip(&after) {
            assert_eq!((&after.leader, after.term), (&before.leader, before.term));
            let certificate = after.certificate.as_ref().expect("there is TLS");
            assert_eq!(certificate.refused, None);
        }
    });
}

#[test]
fn invalid_certificate_is_rejected_and_reported() {
    catga_testkit::run(1, async |test| {
        let (ours, theirs) = (CertificateAuthority::default(), CertificateAuthority::default());
        let (cluster, nodes) = start(&test, &ours).await;
        let node = &nodes[0];
        assert_eq!(node.cluster().reload_certificate().await, Ok(false), "nothing is new");
        // Its peers would reject this certificate.
        theirs.install(cluster.host(0), 0, &[&ours]).await;
        let refused = node.cluster().reload_certificate().await.expect_err("it does not fit");
        assert!(refused.message().contains("none of the CAs"), "{refused:?}");
        let status = node.cluster().status().certificate.expect("there is TLS");
        assert!(status.refused.is_some_and(|why| why.contains("none of the CAs")));
        assert!(node.health().degraded[0].contains("none of the CAs"), "{:?}", node.health());
        assert!(node.metrics_text().contains("catga_certificate_refused 1"));
        node.send(CreateOrder::for_customer("bob")).await.expect("the old one goes on");
        ours.install(cluster.host(0), 0, &[&ours]).await;
        assert_eq!(node.cluster().reload_certificate().await, Ok(true));
        assert!(node.health().degraded.is_empty(), "{:?}", node.health());
        let metrics = node.metrics_text();
        assert!(metrics.contains("catga_certificate_refused 0"), "{metrics}");
        assert!(metrics.contains("catga_certificate_expires_in_seconds "), "{metrics}");
    });
}
