use std::time::Duration;

use async_nats::jetstream::consumer::pull;
use async_nats::jetstream::{self, stream};
use catga::bridges::{Destination, Inbox, JetStream, NatsOptions, Topic};
use catga::host::TokioHost;
use catga_broker::conformance::{Subject, suite};
use catga_servers::{Certificates, Nats};
use futures_util::StreamExt;

use crate::bridges::ledger::*;
use crate::bridges::relay::{Relay, TOO_LARGE, expect_outage};

/// Creates the stream `name` of the subjects `name.>`, with the consumer `worker`.
async fn create(context: &jetstream::Context, name: &str) {
    let config = stream::Config {
        name: name.to_owned(),
        subjects: vec![format!("{name}.>")],
        max_message_size: 65_536,
        ..stream::Config::default()
    };
    let stream = context.create_stream(config).await.expect("a stream");
    let (durable_name, ack_wait) = (Some("worker".to_owned()), Duration::from_secs(2));
    let config = pull::Config { durable_name, ack_wait, ..pull::Config::default() };
    stream.create_consumer(config).await.expect("a consumer");
}

#[tokio::test(flavor = "multi_thread")]
async fn streams_and_consumers_conform_with_tls_and_a_password() {
    let files = Certificates::generate();
    let [ca, certificate, key] = files.of_server();
    let settings = format!(
        "authorization {{ user: shop, password: secret }}\n\
         tls {{ ca_file: {ca:?}, cert_file: {certificate:?}, key_file: {key:?}, verify: true }}"
    );
    let server = Nats::start(&settings).expect("a server");
    let (certificate, key) = (files.path("client.pem"), files.path("client.key"));
    // The workspace builds rustls with two providers, so the test's own client needs a default one.
    #[allow(deprecated, reason = "ring lacks post-quantum algorithms, but needs only a C compiler")]
    let _ = async_nats::rustls::crypto::ring::default_provider().install_default();
    let admin = async_nats::ConnectOptions::with_user_and_password("shop".into(), "secret".into());
    let admin = admin
        .add_root_certificates(ca.clone().into())
        .add_client_certificate(certificate.clone(), key.clone());
    let context = jetstream::new(admin.connect(server.url()).await.expect("connected"));
    let options = NatsOptions::new(server.url()).tls_ca(ca).tls_identity(certificate, key);
    let (nats, host) =
        (JetStream::new(options.clone().user("shop", "secret")), TokioHost::current());
    for name in ["a", "b", "c"] {
        create(&context, name).await;
    }
    // Larger than the stream allows, and than the server does.
    suite(&Subject::new(&host, nats.subject("a"), nats.stream("a")).with_too_large(TOO_LARGE))
        .await;
    suite(
        &Subject::new(&host, nats.subject("b.>"), nats.consumer("b", "worker"))
            .with_too_large(2 << 20),
    )
    .await;

    for (subject, number) in [("c.one", 1), ("c.two", 2), ("c.one", 3)] {
        let published = context.publish(subject, message("", &book("a", number)).body).await;
        published.expect("sent").await.expect("stored");
    }
    for (inbox, expected) in [
        (Inbox::new(IN, nats.consumer("c", "worker")), &[1, 2, 3][..]),
        (Inbox::new(IN, nats.stream("c").filter("c.one")), &[1, 3]),
    ] {
        let node = ledger().take(inbox.command::<Book>()).start().await.expect("it starts");
        assert_eq!(wait_until_counted(&node, expected.len()).await, expected, "without headers");
    }
    // As two outboxes with the same event, each of which repeats it.
    for subject in ["c.json", "c.csv", "c.json", "c.csv"] {
        let mut publisher = nats.subject(subject).connect().await.expect("connected");
        assert_eq!(publisher.publish(&[message("event", &1)]).await, [Ok(())]);
    }
    assert_eq!(context.get_stream("c").await.expect("a stream").cached_info().state.messages, 5);
    let stream = nats.stream("c");
    let mut entries = stream.read("c", 4).await.expect("it is read");
    let entry = entries.next().await.expect("an entry").expect("read");
    assert_eq!(entry.message.id.as_deref(), Some("event"));
    expect_outage(nats.subject("none"), "create one with the subjects `none.>`").await;
    expect_outage(JetStream::new(options.user("shop", "no secret")).subject("a"), "\"shop\"").await;
}

#[tokio::test(flavor = "multi_thread")]
async fn each_message_counts_once_although_the_server_is_killed() {
    let mut server = Nats::start("").expect("a server");
    create(&jetstream::new(async_nats::connect(server.url()).await.expect("connected")), "relay")
        .await;
    let nats = JetStream::new(server.url());
    let sources =
        vec![(nats.stream("relay").into(), true), (nats.consumer("relay", "worker").into(), false)];
    let relay = Relay::start(nats.subject("relay"), sources).await;
    server.kill().expect("killed");
    relay.during_outage().await;
    server.restart().expect("it starts again");
    relay.finish().await;
}
