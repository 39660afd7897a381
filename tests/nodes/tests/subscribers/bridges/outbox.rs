use std::collections::BTreeSet;
use std::fmt;
use std::sync::atomic::{AtomicBool, AtomicUsize, Ordering};
use std::sync::{Arc, Mutex};
use std::time::Duration;

use catga::bridges::{BrokerMessage, Inbox, MemoryBroker, MemoryTopic, Outbox};
use catga::host::{BoxFuture, Host};
use catga::prelude::*;
use catga::status::SubscriberState;
use catga::tools::{Which, restore_on};
use catga::{Past, Personal, RootKeys, TraceContext};
use catga_broker::{Destination, PublishError, Publisher, Unavailable};
use catga_tests::ledger::*;
use futures_util::future::join_all;
use serde_json::{Value, json};

pub(crate) const TRACE: &str = "00-4bf92f3577b34da6a3ce929d0e0e4736-00f067aa0ba902b7-01";

async fn wait_until_published(
    node: &Node,
    topic: &MemoryTopic,
    count: usize,
) -> Vec<BrokerMessage> {
    wait_until(node, "all are published", async || topic.messages().len() >= count).await;
    topic.messages()
}

#[test]
fn events_are_published_as_cloud_events() {
    catga_testkit::run(1, async |host| {
        host.set_wall(catga_testkit::time("2027-03-04T05:06:07Z"));
        let topic = MemoryBroker::new().topic("events");
        let outbox = Outbox::new(OUT, topic.clone()).app("shop").events::<(Booked,)>();
        let node = ledger().host(host).publish(outbox).start().await.expect("it starts");
        let sending = node.send(book("ann", 7)).correlation("c-1");
        let replied = sending.trace(TraceContext::parse(TRACE).expect("valid")).reported().await;
        let message = wait_until_published(&node, &topic, 1).await.remove(0);
        let mut attributes = json!(message.attributes);
        assert!(
            attributes["time"].take().as_str().expect("text").starts_with("2027-03-04T05:06:07.")
        );
        let expected = json!({
            "specversion": "1.0", "id": message.id, "type": "ledger.booked", "source": "/shop/account",
            "subject": "ann", "time": null, "streamversion": "1", "correlationid": "c-1", "traceparent": TRACE,
            "causationid": replied.report.expect("a report").message_id.to_string(),
        });
        assert_eq!(attributes, expected);
        assert_eq!(
            message.json::<Value>().expect("JSON"),
            json!({"account": "ann", "number": 7, "note": ""})
        );
        assert_eq!(
            (message.key.as_deref(), message.header("traceparent")),
            (Some("ann"), Some(TRACE))
        );
    });
}

#[test]
fn an_outage_makes_no_dead_letters_and_shows_in_health_and_lag() {
    catga_testkit::run(2, async |host| {
        let (broker, builder) = (MemoryBroker::new(), ledger().host(host.clone()));
        let topic = broker.topic("events");
        let builder = builder.publish(Outbox::new(OUT, topic.clone()).event::<Booked>());
        let node = builder.start().await.expect("it starts");
        node.send(book("a", 1)).await.expect("booked");
        wait_until_published(&node, &topic, 1).await;
        broker.stop();
        for number in 2..=9 {
            node.send(book(&number.to_string(), number)).await.expect("booked");
        }
        host.sleep(Duration::from_secs(3600)).await;
        let during = status(&node, OUT);
        assert!(matches!(during.state, SubscriberState::Retrying { .. }), "{during:?}");
        assert!(during.behind >= 8 && during.dead_letters == 0, "{during:?}");
        assert!(is_degraded_by(&node, "outbox `out` cannot continue: topic events in memory"));
        assert!(
            node.metrics_text()
                .contains(&format!("subscriber_behind{{name=\"out\"}} {}", during.behind))
        );
        broker.resume();
        assert_eq!(
            numbers_of(&wait_until_published(&node, &topic, 9).await),
            Vec::from_iter(1..=9)
        );
        wait_until(&node, "it has caught up", async || status(&node, OUT).behind == 0).await;
        assert_eq!(node.health().degraded, [""; 0]);
    });
}

#[test]
fn a_rejected_event_holds_its_stream_until_it_is_retried_or_discarded() {
    catga_testkit::run(3, async |host| {
        let (broker, is_repaired) = (MemoryBroker::new(), Arc::new(AtomicBool::new(false)));
        let (topic, repaired) = (broker.topic("events"), is_repaired.clone());
        let outbox = Outbox::new(OUT, topic.clone()).map(move |event: &Booked, message| {
            assert!(event.number != 4 || repaired.load(Ordering::Relaxed), "a bug of the program");
            message.set_json(event)?;
            if event.number == 1 {
                message.body = vec![0; 2 << 20].into();
            }
            Ok(())
        });
        // So that all are in one window.
        broker.stop();
        let node = ledger().host(host).publish(outbox).start().await.expect("it starts");
        for (account, number) in
            [("a", 1), ("a", 2), ("b", 3), ("c", 4), ("c", 5), ("a", 6), ("b", 7)]
        {
            node.send(book(account, number)).await.expect("booked");
        }
        broker.resume();
        wait_until(&node, "three are parked", async || status(&node, OUT).parked == 3).await;
        let letters = wait_until_letters(&node, OUT, 2).await;
        assert!(letters[0].error.contains("the broker rejects it: its body has"), "{letters:?}");
        assert!(letters[1].error.contains("a bug of the program"), "{letters:?}");
        assert_eq!(numbers_of(&wait_until_published(&node, &topic, 2).await), [3, 7]);

        is_repaired.store(true, Ordering::Relaxed);
        retry(&node, &letters[0]).await;
        retry(&node, &letters[1]).await;
        assert_eq!(wait_until_letters(&node, OUT, 1).await[0].attempts, 2);
        discard(&node, &letters[0]).await;
        assert_eq!(numbers_of(&wait_until_published(&node, &topic, 6).await), [3, 7, 4, 5, 2, 6]);
    });
}

/// Loses some messages and some confirmations of each third batch.
#[derive(Clone)]
struct LossyBroker {
    host: Arc<dyn Host>,
    stored: Arc<Mutex<Vec<BrokerMessage>>>,
    largest_batch: Arc<AtomicUsize>,
}

impl Destination for LossyBroker {
    fn connect(&self) -> BoxFuture<'_, Result<Box<dyn Publisher>, Unavailable>> {
        Box::pin(async { Ok(Box::new(self.clone()) as _) })
    }
}

impl Publisher for LossyBroker {
    fn publish<'a>(
        &'a mut self,
        batch: &'a [BrokerMessage],
    ) -> BoxFuture<'a, Vec<Result<(), PublishError>>> {
        Box::pin(async move {
            self.host.sleep(Duration::from_millis(50)).await;
            self.largest_batch.fetch_max(batch.len(), Ordering::Relaxed);
            let is_lossy = self.host.random().is_multiple_of(3);
            let publish = |message: &BrokerMessage| {
                let fate = if is_lossy { self.host.random() % 4 } else { 3 };
                self.stored.lock().expect("a lock").extend((fate > 0).then(|| message.clone()));
                if fate > 1 { Ok(()) } else { Err(Unavailable::new("lost").into()) }
            };
            batch.iter().map(publish).collect()
        })
    }
}

impl fmt::Display for LossyBroker {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("a lossy broker")
    }
}

#[test]
fn a_window_is_in_flight_and_no_event_overtakes_one_with_its_key() {
    catga_testkit::run(4, async |host| {
        let broker = LossyBroker {
            host: host.clone(),
            stored: Arc::default(),
            largest_batch: Arc::default(),
        };
        // The first 600 have streams and keys of their own. The others share streams, and other keys.
        let key =
            |number: u64, shared: u64| if number <= 600 { number + 10 } else { number % shared };
        let outbox = Outbox::new(OUT, broker.clone()).map(move |event: &Booked, message| {
            message.key = Some(key(event.number, 7).to_string());
            Ok(message.set_json(event)?)
        });
        let node = ledger().host(host).publish(outbox).start().await.expect("it starts");
        join_all((1..=800).map(|number| node.send(book(&key(number, 5).to_string(), number))))
            .await;
        wait_until(&node, "it has caught up", async || status(&node, OUT).behind == 0).await;
        let (mut seen, recorded) = (BTreeSet::new(), numbers(&node).await);
        let mut firsts = broker.stored.lock().expect("a lock").clone();
        firsts.retain(|message| seen.insert(message.id.clone()));
        let firsts = numbers_of(&firsts);
        assert_eq!(firsts.len(), 800, "each has one id");
        for (shared, rest) in
            [5, 7].into_iter().flat_map(|shared| (0..shared).map(move |it| (shared, it)))
        {
            let of_key = |all: &[u64]| {
                Vec::from_iter(all.iter().copied().filter(|it| key(*it, shared) == rest))
            };
            assert_eq!(of_key(&firsts), of_key(&recorded));
        }
        assert_eq!(broker.largest_batch.load(Ordering::Relaxed), 256);
    });
}

/// An exchange with two queues: one stores each message, and the other is full.
#[derive(Clone, Default)]
struct HalfFull {
    has_room: Arc<AtomicBool>,
    stored: Arc<AtomicUsize>,
}

impl Destination for HalfFull {
    fn connect(&self) -> BoxFuture<'_, Result<Box<dyn Publisher>, Unavailable>> {
        Box::pin(async { Ok(Box::new(self.clone()) as _) })
    }
}

impl Publisher for HalfFull {
    fn publish<'a>(
        &'a mut self,
        batch: &'a [BrokerMessage],
    ) -> BoxFuture<'a, Vec<Result<(), PublishError>>> {
        self.stored.fetch_add(batch.len(), Ordering::Relaxed);
        let has_room = self.has_room.load(Ordering::Relaxed);
        let result = if has_room { Ok(()) } else { Err(Unavailable::new("it is full").into()) };
        Box::pin(async { vec![result; batch.len()] })
    }
}

impl fmt::Display for HalfFull {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("an exchange")
    }
}

#[test]
fn each_attempt_of_an_outage_repeats_one_message() {
    catga_testkit::run(4, async |host| {
        let broker = HalfFull::default();
        let builder = || ledger().host(host.clone()).data_dir("/data");
        let outbox = || Outbox::new(OUT, broker.clone()).event::<Booked>();
        let node = builder().publish(outbox()).start().await.expect("it starts");
        join_all((1..=200).map(|number| node.send(book(&number.to_string(), number)))).await;
        node.shutdown().await;
        broker.stored.store(0, Ordering::Relaxed);

        let node = builder().publish(outbox()).start().await.expect("it starts");
        host.sleep(Duration::from_secs(120)).await;
        let stored = broker.stored.load(Ordering::Relaxed);
        assert!((201..300).contains(&stored), "{stored}");
        broker.has_room.store(true, Ordering::Relaxed);
        wait_until(&node, "it has caught up", async || status(&node, OUT).behind == 0).await;
    });
}

#[test]
fn a_restore_changes_no_id_and_uses_none_twice() {
    catga_testkit::run(5, async |host| {
        let (broker, host) = (MemoryBroker::new(), host as Arc<dyn Host>);
        let topic = broker.topic("events");
        let start = async |dir: &str| {
            let outbox = Outbox::new(OUT, topic.clone()).event::<Booked>();
            ledger()
                .host(host.clone())
                .publish(outbox)
                .data_dir(dir)
                .start()
                .await
                .expect("it starts")
        };
        broker.stop();
        let node = start("/original").await;
        node.send(book("a", 1)).await.expect("booked");
        node.backup("/backups").await.expect("a backup");
        node.shutdown().await;
        // The same history goes on in three ways.
        let mut offsets = BTreeSet::new();
        for (run, dir) in ["/original", "/first", "/second"].into_iter().enumerate() {
            if run > 0 {
                restore_on(&host, "/backups", Which::Latest, dir, "node1").await.expect("restored");
            }
            broker.stop();
            let node = start(dir).await;
            node.resume_restored().await.expect("resumed");
            node.send(book("a", 2)).await.expect("booked");
            offsets.insert(node.position().offset);
            broker.resume();
            wait_until_published(&node, &topic, 2 * run + 2).await;
            node.shutdown().await;
            host.sleep(Duration::from_secs(1)).await;
        }
        assert!(offsets.len() < 3, "different events have the same offset");
        let messages = topic.messages();
        assert_eq!(numbers_of(&messages), [1, 2, 1, 2, 1, 2]);
        let ids = |first| BTreeSet::from_iter(messages[first..].iter().step_by(2).map(|it| &it.id));
        assert_eq!((ids(0).len(), ids(1).len()), (1, 3));
    });
}

#[derive(Event, Serialize, Deserialize)]
#[event(name = "ledger.entered", stream = Account, key = account, past = FormerEntry)]
struct Entered {
    account: String,
    cents: u64,
}

#[derive(Past, Deserialize)]
#[past(name = "ledger.booked", version = 1, retired = ["note"])]
struct FormerEntry {
    account: String,
    number: u64,
}

impl From<FormerEntry> for Entered {
    fn from(past: FormerEntry) -> Self {
        Self { account: past.account, cents: past.number * 100 }
    }
}

#[test]
fn past_events_are_published_in_their_current_shape() {
    catga_testkit::run(6, async |host| {
        let node = ledger().host(host.clone()).data_dir("/data").start().await.expect("it starts");
        node.send(book("a", 3)).await.expect("booked");
        node.shutdown().await;
        let broker = MemoryBroker::new();
        let (all, new) = (broker.topic("all"), broker.topic("new"));
        let builder = Catga::builder().host(host).data_dir("/data");
        let builder = builder.publish(Outbox::new("new", new.clone()).event::<Entered>());
        let builder =
            builder.publish(Outbox::new("all", all.clone()).event::<Entered>().from_start());
        let node = builder.start().await.expect("it starts");
        let message = wait_until_published(&node, &all, 1).await.remove(0);
        assert_eq!(message.attribute("type"), Some("ledger.entered"));
        assert_eq!(&message.body[..], br#"{"account":"a","cents":300}"#);
        assert_eq!(new.messages(), []);
    });
}

#[derive(Command, Serialize, Deserialize)]
#[command(name = "account.name")]
struct Name {
    name: String,
}

#[derive(Event, Serialize, Deserialize)]
#[event(name = "account.named", stream = Account, key = account)]
struct Named {
    account: u64,
    name: Personal<String>,
}

struct Names;

#[service]
impl Names {
    async fn name(&self, cmd: Name, tx: &mut Tx) -> Answer<()> {
        let name = tx.numbered_person(&1).await?.encrypt(&cmd.name)?;
        tx.append(Named { account: 1, name });
        Ok(())
    }
}

#[test]
fn personal_data_stays_encrypted_unless_the_program_decrypts_it() {
    catga_testkit::run(7, async |host| {
        let broker = MemoryBroker::new();
        let (sealed, opened) = (broker.topic("sealed"), broker.topic("opened"));
        let opening = Outbox::new("opened", opened.clone()).map_personal(
            async |event: Named, mut message, people| {
                message.set_json(&people.decrypt(&event.name).await?)?;
                Ok(message)
            },
        );
        let keys = RootKeys::random();
        let builder =
            Catga::builder().host(host).personal_data(keys).service(|_| Names).publish(opening);
        let builder = builder.publish(Outbox::new("sealed", sealed.clone()).event::<Named>());
        let node = builder.start().await.expect("it starts");
        node.send(Name { name: "Annabella".to_owned() }).await.expect("named");
        assert_eq!(&wait_until_published(&node, &opened, 1).await[0].body[..], b"\"Annabella\"");
        let sealed = format!("{:?}", wait_until_published(&node, &sealed, 1).await);
        assert!(sealed.contains("encrypted") && !sealed.contains("Annabella"), "{sealed}");
    });
}

#[test]
fn the_start_reports_all_wrong_options() {
    catga_testkit::run(8, async |host| {
        let topic = MemoryBroker::new().topic("events");
        let twice =
            Outbox::new("a", topic.clone()).event::<Booked>().event::<Booked>().app("my shop");
        let builder =
            Catga::builder().host(host).publish(twice).publish(Outbox::new("b", topic.clone()));
        let builder = builder.take(Inbox::new("b", topic.clone()).command::<Book>());
        let builder = builder
            .take(Inbox::new(" ", catga::bridges::RabbitMq::new("amqp://127.0.0.1").queue("")));
        let error = builder.start().await.expect_err("it is wrong").to_string();
        for expected in [
            "`a` is invalid: it has the event `ledger.booked` twice",
            "its app \"my shop\"",
            "`b` is invalid: it has no events",
            "no service of this node handles the command `ledger.book`",
            "two subscribers are called `b`",
            "must have 1 to 255 bytes",
            "it has no commands",
            "it needs a name",
        ] {
            assert!(error.contains(expected), "{expected}: {error}");
        }
    });
}
