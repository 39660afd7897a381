//! Three nodes with cluster subscribers and a journal in memory.

use std::sync::Arc;
use std::time::Duration;

use catga::Limits;
use catga::admin::Letter;
use catga::prelude::*;
use catga::read_models::ReadLevel;
use catga::status::SubscriberStatus;
use catga_host::Host;
use catga_testkit::VirtualHost;
use catga_tests::shop::{DeliveryProbe, GetParcelHistory, OrderItem, parcels};
use catga_tests::{NAMES, TestCluster};

pub(crate) struct ParcelShop {
    pub(crate) cluster: TestCluster,
    pub(crate) probe: Arc<DeliveryProbe>,
    pub(crate) nodes: [Node; 3],
}

impl ParcelShop {
    pub(crate) async fn start(host: &Arc<VirtualHost>, subscribers: &[&str]) -> Self {
        let mut limits = Limits::default();
        limits.delivery_attempts = 3;
        Self::start_with(host, limits, subscribers).await
    }

    pub(crate) async fn start_with(
        host: &Arc<VirtualHost>,
        limits: Limits,
        subscribers: &[&str],
    ) -> Self {
        let (cluster, probe) = (TestCluster::in_memory(host), DeliveryProbe::new(host));
        let builder = |it| parcels(&probe, NAMES[it], subscribers).limits(limits.clone());
        let nodes = cluster.start_all(builder).await;
        Self { cluster, probe, nodes }
    }

    pub(crate) async fn order(&self, node: usize, parcel: &str, number: u64) {
        let order = OrderItem { parcel: parcel.to_owned(), number };
        self.nodes[node].send(order).await.expect("ordered");
    }

    pub(crate) fn assert_recovered(&self, node: usize) {
        let findings = self.nodes[node].health().findings;
        assert!(findings.is_empty(), "{findings:?}");
    }

    pub(crate) async fn shipped(&self) -> Vec<u64> {
        let asked = self.nodes[2].ask(GetParcelHistory).level(ReadLevel::Linearizable);
        asked.await.expect("a ledger").shipped
    }

    /// Waits until `count` items were shipped, and some time for duplicates.
    pub(crate) async fn shipped_in_the_end(&self, host: &VirtualHost, count: usize) -> Vec<u64> {
        let end = host.now() + Duration::from_secs(600);
        while self.shipped().await.len() < count {
            assert!(host.now() < end, "timed out: {:?}", self.nodes[0].subscribers());
            host.sleep(Duration::from_millis(50)).await;
        }
        host.sleep(Duration::from_secs(5)).await;
        self.shipped().await
    }

    pub(crate) async fn letters(&self, subscriber: &str) -> Vec<Letter> {
        self.nodes[2]
            .letters()
            .with_source(subscriber)
            .all()
            .await
            .expect("it can be told on every node")
    }

    /// Waits for these numbers of dead letters and parked events.
    pub(crate) async fn wait_until_held(&self, subscriber: &str, letters: usize, parked: usize) {
        let what = format!("{letters} dead letters with {parked} behind them");
        let status = || self.owner(subscriber);
        let held = || status().is_some_and(|it| (it.dead_letters, it.parked) == (letters, parked));
        self.cluster.wait_until(&what, held).await;
    }

    /// Returns the status of the subscriber at its owner.
    pub(crate) fn owner(&self, subscriber: &str) -> Option<SubscriberStatus> {
        let of_all = self.nodes.iter().flat_map(|node| node.subscribers());
        of_all.into_iter().find(|it| it.name == subscriber && it.is_owner)
    }

    pub(crate) async fn retry(&self, letter: &Letter) {
        let asked = self.nodes[2].letters().retry(&letter.id);
        asked.await.expect("it can be asked for on every node");
    }
}
