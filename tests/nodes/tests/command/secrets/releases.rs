//! The hashes of secret fields, and the keys that another release has recorded.

use catga::MessagePack;
use catga_engine::Lookup;
use catga_runtime::Trails;
use catga_vocabulary::{encoded, payload_hash};

use super::*;

/// Sends a private card, and returns true if the journal has recorded the hash that anyone can compute.
async fn records_plain_hash(node: &Node) -> bool {
    let command = private::register("4111");
    let hash = payload_hash(&encoded::<MessagePack, _>(&command).expect("encoded"));
    let id = node.send(command).reported().await.report.expect("it has run").message_id;
    match Trails(node).journal().lookup(id, None, hash) {
        Lookup::Known { .. } => true,
        Lookup::PayloadMismatch => false,
        lookup => panic!("the command is not recorded: {lookup:?}"),
    }
}

#[test]
fn private_fields_get_a_keyed_hash_on_every_node() {
    run(1, async |host| {
        let cluster = TestCluster::on_raft(&host, 1, 3);
        let nodes = cluster.start_all(|_| private::users()).await;
        let answer = nodes[0].send(private::register("4111")).key("k").await.expect("registered");
        for node in &nodes {
            assert!(!records_plain_hash(node).await);
            assert_eq!(node.send(private::register("4111")).key("k").await, Ok(answer));
            let other_card = node.send(private::register("5500")).key("k").await;
            assert_eq!(fault(other_card).code(), FaultCode::PayloadMismatch);
        }
    });
}

#[test]
fn a_key_keeps_its_answer_when_a_release_changes_the_type_of_the_field() {
    run(1, async |host| {
        let node = start(&host, private::users()).await;
        let of_private =
            node.send(private::register("sesame")).key("private").await.expect("registered");
        node.shutdown().await;
        let node = start(&host, plain::users()).await;
        assert_eq!(node.send(plain::register("sesame")).key("private").await, Ok(of_private));
        let of_plain = node.send(plain::register("sesame")).key("plain").await.expect("registered");
        node.shutdown().await;
        let node = start(&host, password::users()).await;
        assert_eq!(node.send(password::register("sesame")).key("private").await, Ok(of_private));
        assert_eq!(node.send(password::register("sesame")).key("plain").await, Ok(of_plain));
    });
}
