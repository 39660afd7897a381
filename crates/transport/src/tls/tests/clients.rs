//! TLS clients that are not valid nodes.

use std::sync::Arc;

use catga_host::{Connection, Host, timeout};
use rustls::ClientConfig;
use rustls::crypto::ring;
use rustls::pki_types::pem::PemObject;
use rustls::pki_types::{CertificateDer, PrivateKeyDer};
use rustls::version::TLS13;
use tokio::io::{AsyncReadExt, AsyncWriteExt, DuplexStream};
use tokio_rustls::TlsConnector;

use super::super::keys::ALPN;
use super::super::verifier::IssuerVerifier;
use super::authority::{Authority, CLUSTER, Issued, context, credentials};
use crate::context::TransportContext;
use crate::encryption::unused_server_name;
use crate::handshake::HandshakeError;
use crate::tests::{Node, SECOND, TestNetwork, options};
use crate::{connector, inbound_connection};

/// A client that verifies the server and sends the certificate `issued`, if any.
fn client(ca: &Authority, issued: Option<&Issued>, alpn: &[&[u8]]) -> TlsConnector {
    #[allow(deprecated, reason = "ring lacks post-quantum algorithms, but needs only a C compiler")]
    let provider = Arc::new(ring::default_provider());
    let algorithms = provider.signature_verification_algorithms;
    let mut roots = rustls::RootCertStore::empty();
    let ca = CertificateDer::from_pem_slice(ca.pem().as_bytes()).expect("a CA");
    roots.add(ca).expect("a CA");
    let verifier = Arc::new(IssuerVerifier { roots: Arc::new(roots), algorithms });
    let client = ClientConfig::builder_with_provider(provider);
    let client = client.with_protocol_versions(&[&TLS13]).expect("a supported version");
    let client = client.dangerous().with_custom_certificate_verifier(verifier);
    let mut client = match issued {
        Some(Issued { certificate, key }) => {
            let chain = CertificateDer::from_pem_slice(certificate.as_bytes()).expect("PEM");
            let key = PrivateKeyDer::from_pem_slice(key.as_bytes()).expect("PEM");
            client.with_client_auth_cert(vec![chain], key).expect("a certificate and its key")
        }
        None => client.with_no_client_auth(),
    };
    client.alpn_protocols = alpn.iter().map(|name| name.to_vec()).collect();
    client.enable_sni = false;
    TlsConnector::from(Arc::new(client))
}

/// Connects a client. Returns what it reads, and why the node rejects it.
async fn connect(client: TlsConnector, node: &TransportContext) -> (String, String) {
    let (here, there) = tokio::io::duplex(64 << 10);
    let connect = async {
        let mut stream = match client.connect(unused_server_name(), here).await {
            Ok(stream) => stream,
            Err(error) => return error.to_string(),
        };
        let mut received = Vec::new();
        match stream.read_to_end(&mut received).await {
            Ok(_) => String::from_utf8_lossy(&received).into_owned(),
            Err(error) => error.to_string(),
        }
    };
    let accept = inbound_connection::establish(node, Connection::new(there), false);
    let accept = timeout(&*node.host, SECOND, accept);
    let (received, accepted) = tokio::join!(connect, accept);
    match accepted {
        Ok(Err(HandshakeError::Rejected(why))) => (received, why),
        other => panic!("{other:?}, {received}"),
    }
}

#[tokio::test(start_paused = true)]
async fn a_client_without_a_certificate_is_rejected() {
    let ca = Authority::new();
    let node = context(2, &[&ca], &ca).await;
    let (received, why) = connect(client(&ca, None, &[ALPN]), &node).await;
    assert!(received.contains("CertificateRequired"), "{received}");
    assert_eq!(why, "the peer has no certificate");
}

#[tokio::test(start_paused = true)]
async fn a_client_with_another_alpn_protocol_is_rejected() {
    let ca = Authority::new();
    let node = context(2, &[&ca], &ca).await;
    let issued = ca.issue("n1");
    let (received, why) = connect(client(&ca, Some(&issued), &[b"h2"]), &node).await;
    assert!(received.contains("NoApplicationProtocol"), "{received}");
    assert!(why.contains("catga/1 inside"), "{why}");
    let (_, why) = connect(client(&ca, Some(&issued), &[]), &node).await;
    assert!(why.contains("catga/1 inside"), "{why}");
}

#[tokio::test(start_paused = true)]
async fn a_certificate_must_name_exactly_one_node() {
    let ca = Authority::new();
    let uri = crate::certificate_name(CLUSTER, "n1");
    let cut = &uri[..uri.len() - 1];
    let longer = format!("{uri}0");
    let other_case = uri.replace("catga:", "CATGA:");
    for uris in [&[][..], &[&*uri, "catga://shop/node/n3"], &[cut], &[&longer], &[&other_case]] {
        let node = context(2, &[&ca], &ca).await;
        let client = client(&ca, Some(&ca.issue_as(uris, None)), &[ALPN]);
        // Inside TLS, the client behaves like node 1.
        let (here, there) = tokio::io::duplex(64 << 10);
        let connect = async {
            let stream =
                client.connect(unused_server_name(), here).await.expect("a valid TLS certificate");
            let context =
                super::authority::context_on(catga_virtual_host::VirtualHost::new(1), options(1));
            connector::establish(&context, Connection::new(stream), "node2:1").await
        };
        let accept = inbound_connection::establish(&node, Connection::new(there), false);
        let (dialled, accepted) = tokio::join!(connect, accept);
        for result in [dialled.map(|_| ()), accepted.map(|_| ())] {
            let Err(HandshakeError::Rejected(why)) = result else { panic!("{uris:?}: {result:?}") };
            assert!(why.contains("the certificate of node n1: it names"), "{uris:?}: {why}");
        }
    }
}

async fn node(net: &TestNetwork, ca: &Authority) -> Node {
    let own = catga_virtual_host::VirtualHost::new(1);
    let credentials = credentials(&own, &[ca], &ca.issue("n1"), (CLUSTER, "n1")).await;
    Node::on(net, own, options(1).with_tls(credentials.expect("consistent files")))
}

/// Limits the bytes that a node reads from an invalid client.
const READ_MAX: usize = 256 << 10;

/// Writes `bytes` repeatedly until the stream is closed. Returns how many were written.
async fn flood(mut stream: DuplexStream, begin: &[u8], bytes: &[u8]) -> usize {
    stream.write_all(begin).await.expect("buffer space");
    let mut written = begin.len();
    while written <= READ_MAX && stream.write_all(bytes).await.is_ok() {
        written += bytes.len();
    }
    written
}

#[tokio::test(start_paused = true)]
async fn clients_that_stall_or_flood_are_disconnected() {
    let net = TestNetwork::default();
    let ca = Authority::new();
    let node = node(&net, &ca).await;
    // A TLS record with the start of a ClientHello of 16 MB.
    let hello = [&[0x16, 3, 1, 0x40, 0, 1, 0xff, 0xff, 0xff][..], &[0; 0x3ffc]].concat();
    let more = [&[0x16, 3, 1, 0x40, 0][..], &[0; 0x4000]].concat();
    for (begin, more) in [(&b"GET / HTTP/1.1\r\n\r\n"[..], &[0; 4096][..]), (&hello, &more)] {
        let (here, there) = tokio::io::duplex(4 << 10);
        let accept = node.transport.accept(Connection::new(there));
        let began = node.host.now();
        let (written, ()) = tokio::join!(flood(here, begin, more), accept);
        assert!(written < READ_MAX, "{written} bytes were read");
        assert!(node.host.now() - began <= SECOND * 3);
    }
    // A client that sends nothing, and one that stops within the ClientHello.
    for begin in [&b""[..], &hello[..100]] {
        let (mut here, there) = tokio::io::duplex(4 << 10);
        here.write_all(begin).await.expect("buffer space");
        let began = node.host.now();
        node.transport.accept(Connection::new(there)).await;
        assert_eq!(node.host.now() - began, SECOND * 3);
    }
}
