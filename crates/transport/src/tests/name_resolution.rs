use std::slice;
use std::sync::Arc;
use std::time::Duration;

use catga_host::{Host, timeout};
use catga_virtual_host::disk::SimDisk;
use catga_virtual_host::network::{NameService, SimNetwork};
use catga_virtual_host::{Trace, VirtualHost};

use super::node::{SECOND, address, ms, options, test_peer};
use crate::{LinkState, NodeId, PeerTransport, Peers, TransportOptions};

/// A node on a host with a name.
pub(crate) struct NamedNode {
    pub(crate) host: Arc<VirtualHost>,
    pub(crate) transport: PeerTransport,
}

impl NamedNode {
    async fn start(network: &SimNetwork, id: NodeId) -> Self {
        Self::on(named_host(network, id), options(id)).await
    }

    pub(crate) async fn on(host: Arc<VirtualHost>, options: TransportOptions) -> Self {
        let transport = PeerTransport::new(Arc::clone(&host) as Arc<dyn Host>, options);
        let listener = host.listen(([0, 0, 0, 0], 1).into()).await.expect("the port is free");
        let listening = transport.clone();
        let listen = async move { listening.listen(listener).await };
        drop(host.spawn("listen", Box::pin(listen)));
        Self { host, transport }
    }

    /// Restarts the node at another address.
    async fn restart_elsewhere(self, network: &SimNetwork, id: NodeId) -> Self {
        let Self { host, transport } = self;
        host.power_cut().await;
        drop(transport);
        network.move_machine(&format!("node{id}"));
        Self::on(host, options(id)).await
    }

    /// Waits until this node is connected to node `to`, and returns how long it took.
    pub(crate) async fn until_up(&self, to: NodeId) -> Duration {
        let began = self.host.now();
        self.transport.connect_to(slice::from_ref(&address(to)));
        let mut link = self.transport.link(&address(to));
        let up = link.wait_for(|state| *state == LinkState::Up(test_peer(to)));
        let up = timeout(&*self.host, SECOND * 60, up).await.map(drop);
        assert!(up.is_ok(), "{:?}", self.state(to));
        self.host.now() - began
    }

    fn state(&self, of: NodeId) -> LinkState {
        self.transport.link(&address(of)).borrow().clone()
    }
}

/// Creates the host `node{id}`.
pub(crate) fn named_host(network: &SimNetwork, id: NodeId) -> Arc<VirtualHost> {
    VirtualHost::in_network(id, SimDisk::new(id), network, &format!("node{id}"))
}

async fn two_nodes(service: NameService) -> (SimNetwork, NamedNode, NamedNode) {
    let network = SimNetwork::new(1, Trace::new());
    network.set_name_service(service);
    let one = NamedNode::start(&network, 1).await;
    let two = NamedNode::start(&network, 2).await;
    (network, one, two)
}

#[tokio::test(start_paused = true)]
async fn a_slow_lookup_delays_the_first_connection_only_by_its_duration() {
    let (network, one, _two) = two_nodes(NameService::Slow(SECOND * 5)).await;
    let took = one.until_up(2).await;
    assert!(took >= SECOND * 5 && took < ms(5_100), "{took:?}");
    assert_eq!(network.counts().lookups, 1);
}

#[tokio::test(start_paused = true)]
async fn a_lookup_continues_when_its_link_is_closed_and_used_again() {
    let (network, one, _two) = two_nodes(NameService::Slow(SECOND * 5)).await;
    for _ in 0..4 {
        one.transport.connect_to(&[address(2)]);
        one.host.sleep(SECOND).await;
        one.transport.disconnect_from(&[address(2)]);
    }
    let took = one.until_up(2).await;
    assert!(took < ms(1_100), "{took:?}");
    assert_eq!(network.counts().lookups, 1);
}

#[tokio::test(start_paused = true)]
async fn a_node_reconnects_while_name_servers_do_not_respond() {
    for service in [NameService::Slow(SECOND * 5), NameService::Failing(Duration::ZERO)] {
        let (network, one, _two) = two_nodes(NameService::Healthy).await;
        one.until_up(2).await;
        network.set_name_service(service);
        for _ in 0..3 {
            one.host.sleep(SECOND * 10).await;
            let mut link = one.transport.link(&address(2));
            link.mark_unchanged();
            network.reset("node1", "node2");
            one.host.sleep(SECOND).await;
            assert_eq!(one.state(2), LinkState::Up(test_peer(2)), "{service:?}");
            assert!(
                !link.has_changed().expect("an open transport"),
                "no caller notices: {service:?}"
            );
        }
        assert_eq!(one.transport.stats()[0].reconnects, 3);
    }
}

#[tokio::test(start_paused = true)]
async fn a_name_is_not_resolved_for_each_attempt() {
    let (network, one, two) = two_nodes(NameService::Healthy).await;
    one.until_up(2).await;
    two.host.crash().await;
    let before = network.counts();
    one.host.sleep(SECOND * 60).await;
    let after = network.counts();
    let attempts = after.refused - before.refused;
    let lookups = after.lookups - before.lookups;
    assert!(attempts > 50, "{attempts}");
    assert!((10..=13).contains(&lookups), "{lookups}");
}

#[tokio::test(start_paused = true)]
async fn a_node_with_a_new_address_is_found_by_its_name() {
    let (network, one, two) = two_nodes(NameService::Healthy).await;
    one.until_up(2).await;
    one.host.sleep(SECOND * 10).await;
    let _two = two.restart_elsewhere(&network, 2).await;
    let took = one.until_up(2).await;
    assert!(took < SECOND, "{took:?}");
}

#[tokio::test(start_paused = true)]
async fn an_address_that_drops_packets_does_not_delay_the_next_one() {
    let (_network, one, _two) = two_nodes(NameService::DeadAddressFirst).await;
    let took = one.until_up(2).await;
    assert!(took < ms(300), "{took:?}");
}

#[tokio::test(start_paused = true)]
async fn a_link_leaves_a_node_that_has_the_old_address_of_its_peer() {
    let (network, one, two) = two_nodes(NameService::Healthy).await;
    let three = NamedNode::start(&network, 3).await;
    one.until_up(2).await;
    network.set_name_service(NameService::Stale);
    let _two = two.restart_elsewhere(&network, 2).await;
    // Node 3 gets the old address of node 2.
    let _three = three.restart_elsewhere(&network, 3).await;
    one.host.sleep(SECOND * 10).await;
    assert_eq!(one.state(2), LinkState::Up(test_peer(3)), "the name servers say so");
    network.set_name_service(NameService::Healthy);
    let took = one.until_up(2).await;
    assert!(took < SECOND * 6, "{took:?}");
}
