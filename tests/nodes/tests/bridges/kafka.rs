use std::sync::Arc;

use catga::bridges::{Destination, Kafka, Topic};
use catga::host::TokioHost;
use catga_broker::conformance::{Subject, suite};
use catga_servers::Tansu;
use futures_util::StreamExt;
use rskafka::client::ClientBuilder;
use tokio::net::{TcpListener, TcpStream};
use tokio_rustls::TlsAcceptor;
use tokio_rustls::rustls::pki_types::pem::PemObject;
use tokio_rustls::rustls::pki_types::{CertificateDer, PrivateKeyDer};
use tokio_rustls::rustls::server::WebPkiClientVerifier;
use tokio_rustls::rustls::{RootCertStore, ServerConfig};

use crate::certificates::Certificates;
use crate::ledger::message;
use crate::relay::{Relay, TOO_LARGE, expect_outage};

async fn create(broker: &Tansu, topic: &str, partitions: i32) {
    let client = ClientBuilder::new(vec![broker.address()]).build().await.expect("connected");
    let controller = client.controller_client().expect("a controller");
    controller.create_topic(topic, partitions, 1, 30_000).await.expect("a topic");
}

/// Terminates mutual TLS for `broker`, which has none itself. Returns the port.
async fn start_proxy(files: &Certificates, broker: String) -> u16 {
    let [ca, certificate, key] = files.of_server();
    let mut roots = RootCertStore::empty();
    roots.add(CertificateDer::from_pem_file(ca).expect("a CA")).expect("valid");
    let verifier = WebPkiClientVerifier::builder(roots.into()).build().expect("a verifier");
    let chain = vec![CertificateDer::from_pem_file(certificate).expect("a certificate")];
    let config = ServerConfig::builder().with_client_cert_verifier(verifier);
    let config = config.with_single_cert(chain, PrivateKeyDer::from_pem_file(key).expect("a key"));
    let acceptor = TlsAcceptor::from(Arc::new(config.expect("valid")));
    let listener = TcpListener::bind("127.0.0.1:0").await.expect("a port");
    let port = listener.local_addr().expect("an address").port();
    tokio::spawn(async move {
        while let Ok((client, _)) = listener.accept().await {
            let (accepted, broker) = (acceptor.accept(client), broker.clone());
            tokio::spawn(async move {
                tokio::io::copy_bidirectional(
                    &mut accepted.await?,
                    &mut TcpStream::connect(broker).await?,
                )
                .await
            });
        }
    });
    port
}

#[tokio::test(flavor = "multi_thread")]
async fn topics_conform_with_tls_and_a_password() {
    let (mut broker, files) = (Tansu::start().expect("a broker"), Certificates::new());
    create(&broker, "checked", 3).await;
    create(&broker, "keyed", 7).await;
    broker.add_user("shop", "secret").expect("a user");
    let port = start_proxy(&files, broker.address()).await;
    broker.advertise(port);
    broker.restart().expect("it starts again");
    let untrusting = Kafka::new(format!("127.0.0.1:{port}")).message_bytes_max(65_536);
    let untrusting = untrusting.tls_identity(files.path("client.pem"), files.path("client.key"));
    let anonymous = untrusting.clone().tls_ca(files.path("ca.pem"));
    let (topic, host) =
        (anonymous.clone().scram_sha256("shop", "secret").topic("checked"), TokioHost::current());
    suite(&Subject::new(&host, topic.clone(), topic).with_too_large(TOO_LARGE)).await;

    // The hash of this key is 479,470,107 in the tests of Kafka, which is 4 modulo 7.
    let kafka = anonymous.clone().scram_sha512("shop", "secret");
    let (topic, mut keyed) = (kafka.topic("keyed"), message("1", &1));
    keyed.key = Some("abc".to_owned());
    let mut publisher = topic.connect().await.expect("connected");
    for _ in 0..2 {
        assert_eq!(publisher.publish(std::slice::from_ref(&keyed)).await, [Ok(())]);
    }
    let topic = topic.skip_to(4, 1);
    let mut entries = topic.read("keyed:4", 0).await.expect("a partition");
    let entry = tokio::time::timeout(std::time::Duration::from_secs(60), entries.next()).await;
    let entry = entry.expect("in time").expect("an entry").expect("read");
    assert_eq!((entry.offset, entry.message.key.as_deref()), (1, Some("abc")));

    expect_outage(kafka.topic("none"), "no such topic").await;
    expect_outage(anonymous.scram_sha256("shop", "no secret").topic("checked"), "Sasl").await;
    let others = Certificates::new();
    expect_outage(untrusting.tls_ca(others.path("ca.pem")).topic("checked"), "certificate").await;
}

#[tokio::test(flavor = "multi_thread")]
async fn each_message_counts_once_although_the_broker_is_killed() {
    let mut broker = Tansu::start().expect("a broker");
    create(&broker, "relay", 3).await;
    let topic = Kafka::new(broker.address()).message_bytes_max(65_536).topic("relay");
    let relay = Relay::start(topic.clone(), vec![(topic.into(), true)]).await;
    broker.kill().expect("killed");
    relay.during_outage().await;
    broker.restart().expect("it starts again");
    relay.finish().await;
}
