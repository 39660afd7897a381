//! An inbox that cannot go on says so, and an operator gets past the stop.

use std::fmt;
use std::sync::Arc;
use std::sync::atomic::{AtomicU32, Ordering};
use std::time::Duration;

use catga::admin::Pausable;
use catga::bridges::{Inbox, MemoryBroker, MemoryTopic, Outbox, Queue, Source};
use catga::host::{BoxFuture, Host};
use catga::prelude::*;
use catga::{DataDir, FaultCode, Limits};
use catga_broker::{Deliveries, Unavailable};
use catga_tests::ledger::*;
use futures_util::{StreamExt, stream};

fn topic_of(numbers: impl IntoIterator<Item = u64>) -> MemoryTopic {
    let topic = MemoryBroker::new().topic("commands");
    for number in numbers {
        topic.push(message(&number.to_string(), &book("a", number)));
    }
    topic
}

#[test]
fn a_topic_that_begins_again_waits_for_the_choice_of_an_operator() {
    for (second, is_retried, expected) in [
        (11..=13, true, &[1, 2, 11, 12, 13, 20][..]),
        (11..=13, false, &[1, 2, 13, 20]),
        (11..=11, true, &[1, 2, 11, 20]),
        (11..=11, false, &[1, 2, 20]),
    ] {
        catga_testkit::run(1, async |host| {
            let start = async |topic| {
                let inbox = Inbox::new(IN, topic).command::<Book>();
                let builder = ledger().host(host.clone()).take(inbox).data_dir("/data");
                builder.start().await.expect("it starts")
            };
            let node = start(topic_of(1..=2)).await;
            wait_until_counted(&node, 2).await;
            node.shutdown().await;
            let topic = topic_of(second.clone());
            let node = start(topic.clone()).await;
            wait_until_letters(&node, IN, 1).await;
            node.shutdown().await;

            topic.push(message("20", &book("a", 20)));
            let node = start(topic).await;
            host.sleep(Duration::from_secs(60)).await;
            assert_eq!(numbers(&node).await, [1, 2], "the stop outlasts a restart");
            let letter = &wait_until_letters(&node, IN, 1).await[0];
            match is_retried {
                true => retry(&node, letter).await,
                false => discard(&node, letter).await,
            }
            host.sleep(Duration::from_secs(60)).await;
            assert_eq!(numbers(&node).await, expected);
            assert_eq!(node.health().degraded, [""; 0]);
        });
    }
}

/// Accepts each consumer, and fails after a silence.
struct SilentQueue(Arc<dyn Host>);

impl Queue for SilentQueue {
    fn consume(&self) -> BoxFuture<'_, Result<Deliveries, Unavailable>> {
        let host = self.0.clone();
        let silence = async move {
            host.sleep(Duration::from_secs(15)).await;
            Err(Unavailable::new("no answer"))
        };
        Box::pin(async { Ok(stream::once(silence).boxed()) })
    }
}

impl fmt::Display for SilentQueue {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("a silent queue")
    }
}

#[test]
fn a_broker_that_fails_only_after_a_silence_stays_a_finding() {
    catga_testkit::run(2, async |host| {
        let source = Source::Queue(Arc::new(SilentQueue(host.clone())));
        let builder = ledger().host(host.clone()).take(Inbox::new(IN, source).command::<Book>());
        let node = builder.start().await.expect("it starts");
        host.sleep(Duration::from_secs(40)).await;
        for _ in 0..60 {
            assert!(is_degraded_by(&node, "no answer"));
            host.sleep(Duration::from_secs(1)).await;
        }
    });
}

#[test]
fn a_message_whose_command_keeps_failing_is_a_finding_before_it_is_a_dead_letter() {
    catga_testkit::run(3, async |host| {
        let (queue, mut limits) = (MemoryBroker::new().queue("commands"), Limits::default());
        limits.delivery_attempts = 1000;
        queue.push(message("1", &Book { note: "fail".to_owned(), ..book("a", 1) }));
        let builder = ledger().host(host).limits(limits);
        let node = builder.take(Inbox::new(IN, queue).command::<Book>()).start().await;
        let node = node.expect("it starts");
        wait_until(&node, "it is a finding", async || is_degraded_by(&node, "inbox `in`")).await;
    });
}

#[test]
fn a_command_that_hangs_or_always_asks_for_a_retry_ends_as_a_dead_letter() {
    for note in ["hang", "busy"] {
        catga_testkit::run(4, async |host| {
            let (topic, mut limits) = (topic_of([]), Limits::default());
            (limits.delivery_attempts, limits.retry_period) = (1, Duration::from_secs(600));
            topic.push(message("1", &Book { note: note.to_owned(), ..book("a", 1) }));
            let builder = ledger().host(host.clone()).limits(limits);
            let node = builder.take(Inbox::new(IN, topic.clone()).command::<Book>()).start().await;
            let node = node.expect("it starts");
            host.sleep(Duration::from_secs(1)).await;
            topic.push(message("2", &book("a", 2)));
            host.sleep(Duration::from_secs(60)).await;
            if numbers(&node).await.is_empty() {
                assert!(status(&node, IN).behind == 2 && is_degraded_by(&node, "inbox `in/"));
            }
            host.sleep(Duration::from_secs(600)).await;
            assert_eq!(numbers(&node).await, [2], "{note}");
            wait_until_letters(&node, IN, 1).await;
        });
    }
}

#[test]
fn an_operator_skips_what_a_bridge_retries_and_a_permanent_fault_is_not_retried() {
    catga_testkit::run(5, async |host| {
        let (topic, events) = (topic_of([]), MemoryBroker::new().topic("events"));
        for (note, number) in ["erased", "busy", "", ""].into_iter().zip(1..) {
            let command = Book { note: note.to_owned(), ..book(&number.to_string(), number) };
            topic.push(message(&command.account, &command));
        }
        let outbox = Outbox::new(OUT, events.clone()).map(|event: &Booked, message| {
            if event.number == 3 {
                return Err(Fault::new(FaultCode::Overloaded, "not now").into());
            }
            Ok(message.set_json(event)?)
        });
        let builder = ledger().host(host.clone()).take(Inbox::new(IN, topic).command::<Book>());
        let node = builder.publish(outbox.from_start()).start().await.expect("it starts");
        assert_eq!(wait_until_letters(&node, IN, 1).await[0].attempts, 1);
        for (bridge, letters) in [(IN, 2), (OUT, 1)] {
            host.sleep(Duration::from_secs(10)).await;
            assert!(events.messages().is_empty() && node.skip_event(bridge));
            wait_until_letters(&node, bridge, letters).await;
            assert!(!node.skip_event(bridge), "it retries nothing");
        }
        host.sleep(Duration::from_secs(10)).await;
        assert_eq!((numbers(&node).await, numbers_of(&events.messages())), (vec![3, 4], vec![4]));
    });
}

/// Each start gets the files as they were while the former one mapped the message, as after a crash at that moment.
#[tokio::test]
async fn a_message_that_ends_each_process_is_a_dead_letter() {
    let root = tempfile::tempdir().expect("a directory");
    for start in 0..10 {
        let [dir, next] = [start, start + 1].map(|it| root.path().join(it.to_string()));
        let data = DataDir::new(&dir).segment_bytes(4096);
        let inbox = Inbox::new(IN, topic_of([1, 2])).map(move |message| {
            let command = message.json::<Book>()?;
            if command.number == 1 {
                catga_tests::copy_dir(&dir, &next);
            }
            Ok(Some(command))
        });
        let node = ledger().take(inbox).data_dir(data).start().await.expect("it starts");
        wait_until(&node, "it ends", async || numbers(&node).await.contains(&2)).await;
        if numbers(&node).await == [2] {
            let letters = wait_until_letters(&node, IN, 1).await;
            return assert!(letters[0].error.contains("process has ended"), "{letters:?}");
        }
        node.shutdown().await;
    }
    panic!("the message is attempted at each start");
}

#[test]
fn an_inbox_does_not_wait_after_its_last_attempt() {
    catga_testkit::run(4, async |host| {
        let (topic, mut limits) = (topic_of([]), Limits::default());
        limits.retry_period = Duration::from_secs(30);
        topic.push(message("1", &Book { note: "later".to_owned(), ..book("a", 1) }));
        topic.push(message("2", &book("a", 2)));
        let builder = ledger().host(host.clone()).limits(limits);
        let node = builder.take(Inbox::new(IN, topic).command::<Book>()).start().await;
        host.sleep(Duration::from_secs(70)).await;
        assert_eq!(numbers(&node.expect("it starts")).await, [2]);
    });
}

#[test]
fn a_pause_restarts_the_retry_period_of_an_inbox() {
    catga_testkit::run(4, async |host| {
        let topic = topic_of([]);
        let mut limits = Limits::default();
        limits.retry_period = Duration::from_mins(5);
        topic.push(message("1", &Book { note: "busy".to_owned(), ..book("a", 1) }));
        let builder = ledger().host(host.clone()).limits(limits);
        let node = builder.take(Inbox::new(IN, topic).command::<Book>()).start().await;
        let node = node.expect("it starts");
        host.sleep(Duration::from_mins(1)).await;
        node.pauses().pause(Pausable::Subscriber, IN, "ann", "an outage").await.expect("paused");
        host.sleep(Duration::from_mins(10)).await;
        node.pauses().resume(Pausable::Subscriber, IN).await.expect("resumed");
        for (minutes, letters) in [(4, 0), (2, 1)] {
            host.sleep(Duration::from_mins(minutes)).await;
            assert_eq!(node.letters().with_source(IN).all().await.expect("listed").len(), letters);
        }
    });
}

#[test]
fn an_outbox_waits_as_long_as_the_fault_of_its_mapping_asks() {
    catga_testkit::run(4, async |host| {
        let calls = Arc::new(AtomicU32::new(0));
        let counted = calls.clone();
        let events = MemoryBroker::new().topic("events");
        let outbox = Outbox::new(OUT, events).map(move |_: &Booked, _| {
            counted.fetch_add(1, Ordering::Relaxed);
            let fault = Fault::new(FaultCode::Overloaded, "not now");
            Err(fault.with_retry_after(Duration::from_mins(1)).into())
        });
        let node = ledger().host(host.clone()).publish(outbox.from_start()).start().await;
        let node = node.expect("it starts");
        node.send(book("a", 1)).await.expect("booked");
        host.sleep(Duration::from_secs(90)).await;
        assert_eq!(calls.load(Ordering::Relaxed), 2);
    });
}
