use catga_host::{Host, timeout};
use catga_virtual_host::network::{NameService, SimNetwork};
use catga_virtual_host::{Trace, VirtualHost};
use catga_vocabulary::NodeName;

use super::super::{Credentials, Tls};
use super::authority::{Authority, CLUSTER, tls, write_files};
use crate::tests::{NamedNode, Node, SECOND, TestNetwork, address, ms, named_host, options};
use crate::{LinkState, Peers, Topic};

async fn node(net: &TestNetwork, id: u64, ca: &Authority) -> Node {
    node_with(net, id, ca, tls()).await
}

async fn node_with(net: &TestNetwork, id: u64, ca: &Authority, tls: Tls) -> Node {
    let own = VirtualHost::new(id);
    let name = format!("n{id}");
    write_files(&*own.files(), &[ca], &ca.issue(&name)).await;
    let loaded = Credentials::load(own.clone(), tls, CLUSTER, &NodeName::new(name));
    Node::on(net, own, options(id).with_tls(loaded.expect("consistent files")))
}

/// Replaces the files of both nodes and waits until they use them.
async fn rotate(nodes: [&Node; 2], cas: &[&Authority], ca: &Authority) {
    for (node, name) in nodes.into_iter().zip(["n1", "n2"]) {
        write_files(&*node.host.inner.files(), cas, &ca.issue(name)).await;
    }
    // The files are reloaded within 1 s, and the connections renewed within 2 s more.
    nodes[0].host.sleep(ms(3500)).await;
    for node in nodes {
        let certificate = node.transport.credentials().expect("TLS credentials").certificate();
        assert_eq!(certificate.reload_failure, None);
    }
}

#[tokio::test(start_paused = true)]
async fn cas_and_certificates_can_be_replaced_without_losing_requests() {
    let net = TestNetwork::default();
    let old = Authority::new();
    let new = Authority::new();
    let one = node(&net, 1, &old).await;
    let two = node(&net, 2, &old).await;
    one.wait_until_up(&two).await;
    two.wait_until_up(&one).await;
    let requests = async {
        let mut completed = 0;
        loop {
            let calls = (0..8).map(|_| one.call(&two, Topic::Application, vec![1; 20 << 10]));
            for response in futures_util::future::join_all(calls).await {
                response.unwrap_or_else(|error| panic!("after {completed}: {error}"));
            }
            completed += 8;
            one.host.sleep(ms(10)).await;
        }
    };
    let rotations = async {
        let nodes = [&one, &two];
        rotate(nodes, &[&old, &new], &old).await;
        rotate(nodes, &[&old, &new], &new).await;
        rotate(nodes, &[&new], &new).await;
    };
    tokio::select! {
        () = rotations => {}
        () = requests => {}
    }
    // Each rotation has renewed the connections.
    for node in [&one, &two] {
        let reconnects = node.transport.stats()[0].reconnects;
        assert!(reconnects >= 3, "{reconnects}");
    }
    // A certificate of the old CA is rejected.
    let old_node = node(&net, 3, &old).await;
    old_node.transport.connect_to(std::slice::from_ref(&one.address));
    let is_rejected = |state: &LinkState| matches!(state, LinkState::Rejected(_));
    let state = old_node.wait_until(&one.address, is_rejected).await;
    assert!(matches!(&state, LinkState::Rejected(why) if why.contains("CA")), "{state:?}");
}

#[tokio::test(start_paused = true)]
async fn an_old_connection_is_renewed_when_no_request_is_in_flight() {
    let net = TestNetwork::default();
    let ca = Authority::new();
    let one = node(&net, 1, &ca).await;
    let two = node(&net, 2, &ca).await;
    one.wait_until_up(&two).await;
    let mut state = one.transport.link(&two.address);
    state.mark_unchanged();
    let held = one.call_within(&two.address, Topic::Application, "hold", SECOND * 60);
    let held = tokio::spawn(held);
    one.host.sleep(SECOND * 30).await;
    assert_eq!(one.transport.stats()[0].reconnects, 0, "a request is in flight");
    two.handler.gate.add_permits(1);
    assert_eq!(held.await.expect("no panic"), Ok("hold".into()));
    one.host.sleep(SECOND * 2).await;
    assert_eq!(one.transport.stats()[0].reconnects, 1);
    assert!(!state.has_changed().expect("an open transport"), "no state change");
    let again = one.call(&two, Topic::Application, "x");
    assert_eq!(timeout(&*one.host, ms(100), again).await, Ok(Ok("x".into())));
}

#[tokio::test(start_paused = true)]
async fn connections_are_renewed_while_name_servers_do_not_respond() {
    let network = SimNetwork::new(1, Trace::new());
    let ca = Authority::new();
    let named = async |id| {
        let own = named_host(&network, id);
        let name = format!("n{id}");
        write_files(&*own.files(), &[&ca], &ca.issue(&name)).await;
        let loaded = Credentials::load(own.clone(), tls(), CLUSTER, &NodeName::new(name));
        NamedNode::on(own, options(id).with_tls(loaded.expect("consistent files"))).await
    };
    let one = named(1).await;
    let _two = named(2).await;
    one.until_up(2).await;
    network.set_name_service(NameService::Failing(SECOND * 30));
    let mut state = one.transport.link(&address(2));
    state.mark_unchanged();
    one.host.sleep(SECOND * 90).await;
    assert!(one.transport.stats()[0].reconnects >= 3);
    assert!(!state.has_changed().expect("an open transport"), "no state change");
}

#[tokio::test(start_paused = true)]
async fn the_acceptor_closes_a_connection_that_the_dialler_does_not_renew() {
    let net = TestNetwork::default();
    let ca = Authority::new();
    let never_renewed = tls().link_age_max(SECOND * 10_000);
    let one = node(&net, 1, &ca).await;
    let two = node_with(&net, 2, &ca, never_renewed).await;
    two.wait_until_up(&one).await;
    two.host.sleep(SECOND * 39).await;
    assert_eq!(two.transport.stats()[0].reconnects, 0);
    two.host.sleep(SECOND * 2).await;
    assert_eq!(two.transport.stats()[0].reconnects, 1);
}
