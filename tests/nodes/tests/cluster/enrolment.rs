//! Tests join tokens with a cluster on simulated machines.

use std::cell::Cell;
use std::time::Duration;

use catga::enrolment::{
    CreateJoinToken, Enrolment, EnrolmentError, GetJoinToken, IssueCertificate, IssuedCertificate,
    JoinRequest, JoinToken, NodeCertificate,
};
use catga::prelude::*;
use catga_testkit::VirtualHost;
use catga_tests::certificates::{CertificateAuthority, path, put, tls};
use catga_tests::shop::{count, order, shop};
use catga_tests::{TestCluster, leader, name};
use futures_util::future::{join, join_all};

const HOUR: Duration = Duration::from_secs(3600);

/// The cluster id in certificates.
const CLUSTER: &str = "test";

/// Starts the node on machine `number`. All but the first have the key of the CA.
async fn start(cluster: &TestCluster, number: usize) -> Node {
    let enrolment = move |n: &mut catga::Wiring| {
        let enrolment = Enrolment::new(n, CLUSTER).ca(path("ca.pem"));
        if number == 0 { enrolment } else { enrolment.ca_key(path("ca.key")) }
    };
    let config = cluster.config(number).tls(tls());
    cluster.start_with(number, shop().service(enrolment), config).await.expect("the node starts")
}

/// Starts a cluster on three of five machines.
async fn start_all(
    test: &VirtualHost,
    seed: u64,
    ca: &CertificateAuthority,
) -> (TestCluster, Vec<Node>) {
    let cluster = TestCluster::on_raft(test, seed, 5);
    for number in 0..3 {
        ca.install(cluster.host(number), number, &[ca]).await;
        put(cluster.host(number), "ca.key", &ca.key_pem()).await;
    }
    let nodes = join_all((0..3).map(|number| start(&cluster, number))).await;
    (cluster, nodes)
}

fn token_of(ca: &CertificateAuthority) -> JoinToken {
    JoinToken::make(ca.pem().as_bytes()).expect("a token")
}

/// Writes the issued files to the machine of a node.
async fn install(host: &VirtualHost, given: &NodeCertificate) {
    put(host, "ca.pem", &given.ca_pem).await;
    put(host, "node.pem", &given.certificate_pem).await;
    put(host, "node.key", &given.key_pem).await;
}

async fn create(node: &Node, token: &JoinToken, name: &str) {
    node.send(token.creation(name, HOUR)).await.expect("the token is registered");
}

fn request(token: &JoinToken, name: &str) -> JoinRequest {
    token.request(CLUSTER, name).expect("a request")
}

async fn issue(
    node: &Node,
    request: &IssueCertificate,
) -> Result<IssuedCertificate, EnrolmentError> {
    node.send(request.clone()).await.map_err(|failure| match failure {
        Failure::Domain(rejection) => rejection,
        Failure::Fault(fault) => panic!("{fault}"),
    })
}

#[test]
fn a_token_admits_one_node_until_it_expires() {
    catga_testkit::run(1, async |test| {
        let ca = CertificateAuthority::default();
        let (cluster, mut nodes) = start_all(&test, 1, &ca).await;
        let token = token_of(&ca);
        create(&nodes[0], &token, "node4").await;
        let asked = request(&token, "node4");

        // A node that cannot sign does not use the token.
        let cannot = issue(&nodes[0], asked.command()).await.expect_err("the node has no CA key");
        assert!(cannot.to_string().contains("CLUSTER_TLS_CA_KEY is not set"), "{cannot}");

        let issued = issue(&nodes[1], asked.command()).await.expect("a certificate");
        let given = asked.accept_issued(&issued).expect("a valid answer");
        install(cluster.host(3), &given).await;

        nodes.push(start(&cluster, 3).await);
        nodes[0].cluster().promote(name(3)).await.expect("the node is promoted");
        order(&nodes[3], "alice").await;
        assert_eq!(count(&nodes[0], "alice").await, 1);

        // Every node rejects another key, also after a change of the leader, and accepts the same key again.
        let another = request(&token, "node4");
        for node in &nodes[1..3] {
            let rejected = issue(node, another.command()).await;
            assert_eq!(rejected, Err(EnrolmentError::Used));
        }
        let leader = leader(&nodes);
        cluster.power_cut(leader).await;
        let other_node = if leader == 2 { 1 } else { 2 };
        let again = issue(&nodes[other_node], asked.command()).await.expect("the same certificate");
        asked.accept_issued(&again).expect("a valid answer");
        let rejected = issue(&nodes[other_node], another.command()).await;
        assert_eq!(rejected, Err(EnrolmentError::Used));

        // Expiry is decided by the clock of the node that handles the request.
        cluster.host(other_node).step_wall(HOUR);
        let late = issue(&nodes[other_node], asked.command()).await;
        assert!(matches!(late, Err(EnrolmentError::Expired(_))), "{late:?}");
        // A week after its expiry, the token is removed when another one is created.
        cluster.host(other_node).step_wall(HOUR * 24 * 7);
        create(&nodes[other_node], &token_of(&ca), "node5").await;
        let late = issue(&nodes[other_node], asked.command()).await;
        assert_eq!(late, Err(EnrolmentError::Unknown));
    });
}

#[test]
fn rejected_requests_have_specific_errors_and_are_not_recorded() {
    catga_testkit::run(1, async |test| {
        let ca = CertificateAuthority::default();
        let (_cluster, nodes) = start_all(&test, 1, &ca).await;
        let (node, token) = (&nodes[1], token_of(&ca));
        create(node, &token, "node4").await;
        let asked = request(&token, "node4");
        let good = asked.command().clone();
        let before = node.position();
        let rejected = async |request: IssueCertificate| {
            issue(node, &request).await.expect_err("the request is rejected")
        };

        let unregistered = request(&token_of(&ca), "node4").command().clone();
        assert_eq!(rejected(unregistered).await, EnrolmentError::Unknown);
        let other = request(&token, "node5").command().clone();
        assert_eq!(rejected(other.clone()).await, EnrolmentError::OtherName("node4".to_owned()));
        let elsewhere = token.request("another", "node4").expect("a request").command().clone();
        assert_eq!(rejected(elsewhere).await, EnrolmentError::NotSigned);
        for tampered in [
            IssueCertificate { name: "node5".to_owned(), ..good.clone() },
            IssueCertificate { node_key: other.node_key, ..good.clone() },
            IssueCertificate { signature: other.signature, ..good.clone() },
            IssueCertificate { token: other.node_key, ..good.clone() },
        ] {
            assert_eq!(rejected(tampered).await, EnrolmentError::NotSigned);
        }
        assert_eq!(node.position(), before);

        // A member needs a token that renews certificates.
        let member = node.send(token_of(&ca).creation("node1", HOUR)).await;
        let is_member = EnrolmentError::Member("node1".to_owned());
        assert_eq!(member, Err(Failure::Domain(is_member)));
        let renewal = token_of(&ca);
        let creation = CreateJoinToken { renews: true, ..renewal.creation("node1", HOUR) };
        node.send(creation.clone()).await.expect("the token is registered");
        let renewed = request(&renewal, "node1");
        let issued = issue(node, renewed.command()).await.expect("a certificate");
        renewed.accept_issued(&issued).expect("a valid answer");

        // Creating a token again is idempotent, but cannot change it.
        node.send(creation.clone()).await.expect("it is known");
        let other = CreateJoinToken { renews: false, name: "node9".to_owned(), ..creation };
        let exists = node.send(other).await;
        assert_eq!(exists, Err(Failure::Domain(EnrolmentError::Exists)));
    });
}

#[test]
fn a_token_is_rejected_if_its_node_became_a_member() {
    catga_testkit::run(1, async |test| {
        let ca = CertificateAuthority::default();
        let (cluster, nodes) = start_all(&test, 1, &ca).await;
        let tokens = [token_of(&ca), token_of(&ca)];
        for token in &tokens {
            create(&nodes[1], token, "node4").await;
        }
        let asked = request(&tokens[0], "node4");
        let issued = issue(&nodes[1], asked.command()).await.expect("a certificate");
        let given = asked.accept_issued(&issued).expect("a valid answer");
        install(cluster.host(3), &given).await;

        let _joined = start(&cluster, 3).await;
        let second = issue(&nodes[2], request(&tokens[1], "node4").command()).await;
        assert_eq!(second, Err(EnrolmentError::Member("node4".to_owned())));
    });
}

/// Sends the request to one node after the other until it is accepted or rejected. Returns true if accepted.
async fn send_until_decided(nodes: &[Node], first: usize, request: &JoinRequest) -> bool {
    for node in nodes.iter().cycle().skip(first) {
        match node.send(request.command().clone()).await {
            Ok(issued) => {
                request.accept_issued(&issued).expect("a valid answer");
                return true;
            }
            Err(Failure::Domain(EnrolmentError::Used)) => return false,
            Err(Failure::Domain(EnrolmentError::NoAuthority(_)) | Failure::Fault(_)) => {}
            Err(other) => panic!("{other:?}"),
        }
        tokio::time::sleep(Duration::from_millis(10)).await;
    }
    unreachable!("the nodes are tried endlessly")
}

#[test]
fn one_of_two_nodes_with_the_same_token_is_admitted_if_the_leader_fails() {
    for seed in 1..=8 {
        catga_testkit::run(seed, async |test| {
            let ca = CertificateAuthority::default();
            let (cluster, nodes) = start_all(&test, seed, &ca).await;
            let token = token_of(&ca);
            create(&nodes[1], &token, "node4").await;
            let (one, other) = (request(&token, "node4"), request(&token, "node4"));
            let leader = leader(&nodes);
            let rest: Vec<_> = (0..3).filter(|number| *number != leader).collect();
            let rest: Vec<_> = rest.into_iter().map(|number| nodes[number].clone()).collect();
            let power_cut = async {
                // An answer takes about 14 ms.
                tokio::time::sleep(Duration::from_millis(2 * (seed - 1))).await;
                cluster.power_cut(leader).await;
            };
            let asking =
                join(send_until_decided(&rest, 0, &one), send_until_decided(&rest, 1, &other));
            let ((one_accepted, other_accepted), ()) = join(asking, power_cut).await;
            assert_ne!(one_accepted, other_accepted, "seed {seed}");
            // The decision is final.
            let winner = if one_accepted { &one } else { &other };
            assert!(send_until_decided(&rest, 0, winner).await, "seed {seed}");
        });
    }
}

#[test]
fn after_a_lost_answer_the_same_key_succeeds_at_another_node() {
    let lost = Cell::new(0);
    for seed in 13..=20 {
        catga_testkit::run(seed, async |test| {
            let ca = CertificateAuthority::default();
            let (cluster, nodes) = start_all(&test, seed, &ca).await;
            let token = token_of(&ca);
            create(&nodes[1], &token, "node4").await;
            let (one, other) = (request(&token, "node4"), request(&token, "node4"));
            let asked = nodes[2].send(one.command().clone());
            // Recording takes about 14 ms, so the power cut comes before or after it.
            let is_answered = tokio::select! {
                biased;
                _ = asked => true,
                () = tokio::time::sleep(Duration::from_millis(seed - 1)) => false,
            };
            cluster.power_cut(2).await;
            let known = nodes[1].ask(GetJoinToken { token: token.public_key() }).await;
            let is_recorded = known.expect("it is known").used_for.is_some();
            lost.update(|lost| lost + usize::from(is_recorded && !is_answered));
            // The first node cannot sign, so the second must.
            assert!(send_until_decided(&nodes[..2], 0, &one).await, "seed {seed}");
            assert!(!send_until_decided(&nodes[..2], 1, &other).await, "seed {seed}");
        });
    }
    assert!(lost.get() > 0, "no answer was lost after its effect was recorded");
}
