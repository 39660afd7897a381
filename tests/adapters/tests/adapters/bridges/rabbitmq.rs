use catga::bridges::{Destination, Inbox, Queue, RabbitMq};
use catga::host::TokioHost;
use catga_broker::PublishError;
use catga_broker::conformance::{Subject, suite};
use catga_servers::{Certificates, Port};
use futures_util::StreamExt;
use lapin::options::{ExchangeDeclareOptions, QueueDeclareOptions};
use lapin::types::{AMQPValue, FieldTable};
use lapin::{BasicProperties, Channel, Connection, ExchangeKind};

use crate::bridges::ledger::*;
use crate::bridges::relay::{Relay, TOO_LARGE, expect_outage};

/// Declares an exchange and a queue, both called `name`, that are bound by `routing_key`.
async fn declare(channel: &Channel, name: &str, queue_type: &str, routing_key: &str) {
    let durable = ExchangeDeclareOptions { durable: true, ..Default::default() };
    let declared =
        channel.exchange_declare(name.into(), ExchangeKind::Topic, durable, FieldTable::default());
    declared.await.expect("an exchange");
    let mut arguments = FieldTable::default();
    arguments.insert("x-queue-type".into(), AMQPValue::LongString(queue_type.into()));
    let durable = QueueDeclareOptions { durable: true, ..Default::default() };
    channel.queue_declare(name.into(), durable, arguments).await.expect("a queue");
    let bound = channel.queue_bind(
        name.into(),
        name.into(),
        routing_key.into(),
        Default::default(),
        Default::default(),
    );
    bound.await.expect("a binding");
}

/// The returned messages are rejected, although others are confirmed before them.
async fn check_returned_messages(rabbit: &RabbitMq) {
    let mut messages = Vec::from_iter((0..40).map(|number| message(&number.to_string(), &number)));
    for (number, message) in messages.iter_mut().enumerate() {
        message.route = Some(if number % 8 == 7 { "unbound" } else { "bound" }.to_owned());
    }
    let mut publisher = rabbit.exchange("routed").connect().await.expect("connected");
    for (number, result) in publisher.publish(&messages).await.into_iter().enumerate() {
        match result {
            Err(PublishError::Rejected(why)) if number % 8 == 7 => {
                assert!(why.contains("`unbound`"), "{why}")
            }
            result => assert!(result.is_ok() && number % 8 != 7, "{number}: {result:?}"),
        }
    }
}

async fn check_messages_of_other_producers(rabbit: &RabbitMq, channel: &Channel) {
    let properties = BasicProperties::default().with_message_id("1".into());
    for (name, number) in [("ledger.book", 1), ("ledger.book", 1), ("other", 2)] {
        let (body, properties) =
            (message("", &book("a", number)).body, properties.clone().with_type(name.into()));
        let published =
            channel.basic_publish("".into(), "plain".into(), Default::default(), &body, properties);
        published.await.expect("sent");
    }
    let node = ledger().take(Inbox::new(IN, rabbit.queue("plain")).command::<Book>());
    let node = node.start().await.expect("it starts");
    wait_until_letters(&node, IN, 1).await;
    assert_eq!(numbers(&node).await, [1]);
    node.shutdown().await;
}

async fn check_stream_is_refused(rabbit: &RabbitMq) {
    let stream = rabbit.queue("stream");
    let mut deliveries = stream.consume().await.expect("a consumer");
    let mut publisher = stream.connect().await.expect("connected");
    assert_eq!(publisher.publish(&[message("1", &book("a", 1))]).await, [Ok(())]);
    let error = deliveries.next().await.expect("an error").expect_err("no message");
    assert!(error.to_string().contains("it is a stream"), "{error}");
    assert!(stream.consume().await.is_err(), "it is refused at once from now on");
}

/// All checks are one test, since the server takes seconds to start.
#[tokio::test(flavor = "multi_thread")]
async fn queues_conform_and_each_message_counts_once_although_the_server_is_killed() {
    let (files, tls_port) = (Certificates::generate(), Port::reserve().expect("a port"));
    let ([ca, certificate, key], port) = (files.of_server(), tls_port.number());
    let settings = format!(
        "max_message_size = 65536\nlisteners.ssl.1 = 127.0.0.1:{port}\nssl_options.cacertfile = {ca}\n\
         ssl_options.certfile = {certificate}\nssl_options.keyfile = {key}\nssl_options.verify = verify_peer\n\
         ssl_options.fail_if_no_peer_cert = true"
    );
    let mut server = catga_servers::RabbitMq::start(&settings).expect("a server");
    let admin = Connection::connect(&server.url(), Default::default()).await.expect("connected");
    let channel = admin.create_channel().await.expect("a channel");
    for (name, queue_type, routing_key) in [
        ("checked", "quorum", "checked"),
        ("direct", "classic", "none"),
        ("routed", "quorum", "bound"),
        ("plain", "classic", "none"),
        ("relay", "quorum", "ledger.*"),
        ("stream", "stream", "none"),
    ] {
        declare(&channel, name, queue_type, routing_key).await;
    }
    let (rabbit, host) = (RabbitMq::new(server.url()), TokioHost::current());
    suite(
        &Subject::new(&host, rabbit.exchange("checked"), rabbit.queue("checked"))
            .with_too_large(TOO_LARGE),
    )
    .await;
    check_returned_messages(&rabbit).await;
    check_messages_of_other_producers(&rabbit, &channel).await;
    check_stream_is_refused(&rabbit).await;

    let untrusting = RabbitMq::new(format!("amqps://127.0.0.1:{port}/"))
        .user(catga_servers::RabbitMq::USER, catga_servers::RabbitMq::PASSWORD)
        .tls_identity(files.path("client.pem"), files.path("client.key"));
    let secure = untrusting.clone().tls_ca(ca);
    suite(&Subject::new(&host, secure.queue("direct"), secure.queue("direct"))).await;
    expect_outage(untrusting.queue("direct"), "certificate").await;
    expect_outage(rabbit.clone().user("catga", "no secret").queue("direct"), "ACCESS_REFUSED")
        .await;
    expect_outage(rabbit.exchange("none"), "no exchange 'none'").await;
    drop((channel, admin));
    server.wait_until_queues_are_saved().expect("saved");

    let relay =
        Relay::start(rabbit.exchange("relay"), vec![(rabbit.queue("relay").into(), false)]).await;
    server.kill().expect("killed");
    relay.during_outage().await;
    server.restart().expect("it starts again");
    relay.finish().await;
}
