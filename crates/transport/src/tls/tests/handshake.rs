use std::time::Duration;

use bytes::BytesMut;
use catga_host::{Connection, timeout};
use catga_virtual_host::VirtualHost;

use super::authority::{Authority, CLUSTER, context, context_as, context_on, credentials};
use crate::context::TransportContext;
use crate::handshake::{HandshakeError, MAGIC};
use crate::tests::{SECOND, options};
use crate::{Secret, TransportOptions, connector, inbound_connection};

/// Connects two nodes. Returns for each the name of its peer, or the reason of the rejection.
async fn run_handshake(
    dialler: &TransportContext,
    acceptor: &TransportContext,
) -> [Result<String, String>; 2] {
    let (here, there) = tokio::io::duplex(64 << 10);
    let dial = connector::establish(dialler, Connection::new(here), "node2:1");
    let accept = inbound_connection::establish(acceptor, Connection::new(there), false);
    let (dialled, accepted) = tokio::join!(dial, accept);
    [dialled, accepted].map(|result| match result {
        Ok((identity, _)) => Ok(identity.peer.name.to_string()),
        Err(HandshakeError::Rejected(why)) => Err(why),
        Err(other) => panic!("{other:?}"),
    })
}

/// Connects the nodes in both directions. `errors` are parts of the errors on `invalid` and on `valid`.
async fn assert_rejected(invalid: &TransportContext, valid: &TransportContext, errors: [&str; 2]) {
    let [here, there] = run_handshake(invalid, valid).await;
    let [back, again] = run_handshake(valid, invalid).await;
    for (invalid, valid) in [(here, there), (again, back)] {
        let invalid = invalid.expect_err("rejected");
        let valid = valid.expect_err("rejected");
        assert!(invalid.contains(errors[0]), "`{}` is not in `{invalid}`", errors[0]);
        assert!(valid.contains(errors[1]), "`{}` is not in `{valid}`", errors[1]);
    }
}

#[tokio::test(start_paused = true)]
async fn nodes_with_the_same_ca_and_secret_connect() {
    let ca = Authority::new();
    let one = context(1, &[&ca], &ca).await;
    let two = context(2, &[&ca], &ca).await;
    assert_eq!(run_handshake(&one, &two).await, [Ok("n2".to_owned()), Ok("n1".to_owned())]);
    let with = |context: TransportContext, secret: &str| TransportContext {
        options: TransportOptions {
            secret: Some(Secret::new(secret).expect("a long secret")),
            ..context.options
        },
        ..context
    };
    let one = with(one, "the secret of the shop");
    let two = with(two, "the secret of the shop");
    assert_eq!(run_handshake(&one, &two).await, [Ok("n2".to_owned()), Ok("n1".to_owned())]);
    let two = with(two, "the secret of the shed");
    assert_rejected(&one, &two, ["secret", "secret"]).await;
}

#[tokio::test(start_paused = true)]
async fn a_node_with_another_ca_is_rejected() {
    let ours = Authority::new();
    for theirs in [Authority::new(), Authority::with_name("another CA")] {
        let one = context(1, &[&ours, &theirs], &theirs).await;
        let two = context(2, &[&ours], &ours).await;
        let unknown = "the CA of this node's certificate is unknown";
        assert_rejected(&one, &two, [unknown, "none of the CAs on this node has signed it"]).await;
    }
}

#[tokio::test(start_paused = true)]
async fn a_certificate_of_another_node_or_cluster_is_rejected() {
    let ca = Authority::new();
    let two = context(2, &[&ca], &ca).await;
    for (cluster, name) in [(CLUSTER, "n3"), ("shed", "n1"), ("shop/node/n1", "x")] {
        let uri = crate::certificate_name(cluster, name);
        let issued = ca.issue_as(&[&uri], None);
        let one = context_as(1, &[&ca], &issued, (cluster, name)).await;
        let why = format!("it names {uri} instead of catga://shop/node/n1");
        assert_rejected(&one, &two, [&why, &why]).await;
    }
    // URIs of other schemes are ignored.
    let own = crate::certificate_name(CLUSTER, "n1");
    let issued = ca.issue_as(&["spiffe://shop/n3", &own], None);
    let one = context_as(1, &[&ca], &issued, (CLUSTER, "n1")).await;
    assert_eq!(run_handshake(&one, &two).await, [Ok("n2".to_owned()), Ok("n1".to_owned())]);
}

#[tokio::test(start_paused = true)]
async fn an_expired_certificate_is_rejected() {
    let ca = Authority::new();
    let own = VirtualHost::new(1);
    let two = context(2, &[&ca], &ca).await;
    let not_after = Duration::from_secs(two.host.wall_ms() / 1000 + 60);
    let issued = ca.issue_as(&[&crate::certificate_name(CLUSTER, "n1")], Some(not_after));
    let loaded = credentials(&own, &[&ca], &issued, (CLUSTER, "n1")).await;
    let one = context_on(own, options(1).with_tls(loaded.expect("a valid certificate")));
    assert_eq!(run_handshake(&one, &two).await, [Ok("n2".to_owned()), Ok("n1".to_owned())]);
    one.host.sleep(Duration::from_secs(61)).await;
    let expired = "this node's certificate has expired";
    assert_rejected(&one, &two, [expired, "it expired 1 s ago"]).await;
}

#[tokio::test(start_paused = true)]
async fn a_node_with_tls_and_one_without_reject_each_other() {
    let ca = Authority::new();
    let with = context(1, &[&ca], &ca).await;
    let without = context_on(VirtualHost::new(2), options(2));
    let [dialled, accepted] = run_handshake(&with, &without).await;
    let dialled = dialled.expect_err("rejected");
    assert!(dialled.contains("the peer sent no valid TLS"), "{dialled}");
    assert_eq!(accepted, Err("the peer uses TLS, which is not configured on this node".to_owned()));
    // The peer's first bytes may arrive together with the response to the HTTP upgrade.
    let (here, _there) = tokio::io::duplex(64 << 10);
    let tls = with.options.tls.as_ref().expect("TLS credentials");
    let stream = Connection::new(here);
    let read = BytesMut::from(&MAGIC[..]);
    let dialled =
        timeout(&*with.host, SECOND, tls.dial(stream, &read)).await.expect("an immediate result");
    let rejected = |why: &str| HandshakeError::Rejected(why.to_owned());
    let why = "the peer does not use TLS, which is configured on this node";
    assert_eq!(dialled.map(|_| ()), Err(rejected(why)));
    let [dialled, accepted] = run_handshake(&without, &with).await;
    assert_eq!(dialled, Err("the peer uses TLS, which is not configured on this node".to_owned()));
    let accepted = accepted.expect_err("rejected");
    assert!(accepted.contains("the peer sent no valid TLS"), "{accepted}");
}
