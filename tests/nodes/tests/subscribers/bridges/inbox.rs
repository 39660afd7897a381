use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use catga::Limits;
use catga::bridges::{BrokerMessage, CommandRow, Inbox, MemoryBroker, Outbox};
use catga::host::Host;
use catga::prelude::*;
use catga::status::SubscriberState;
use catga_tests::ledger::*;

use crate::subscribers::bridges::outbox::TRACE;

fn booking(number: u64) -> BrokerMessage {
    message(&format!("m-{number}"), &book("a", number))
}

fn typed(name: &str, mut message: BrokerMessage) -> BrokerMessage {
    message.attributes.insert("type".to_owned(), name.to_owned());
    message
}

#[test]
fn a_message_of_a_queue_counts_once_and_is_acknowledged_also_after_an_ignored_rejection() {
    catga_testkit::run(1, async |host| {
        let queue = MemoryBroker::new().queue("commands");
        let mut of_another_source = booking(1);
        of_another_source.attributes.insert("source".to_owned(), "/other".to_owned());
        for message in [booking(1), booking(0), booking(1), booking(2), of_another_source] {
            queue.push(message);
        }
        let inbox = Inbox::new(IN, queue.clone()).command::<Book>().ignore_rejection();
        let builder = ledger().host(host).take(inbox);
        let node = builder.start().await.expect("it starts");
        wait_until(&node, "all are acknowledged", async || queue.messages().is_empty()).await;
        assert_eq!(numbers(&node).await, [1, 2, 1]);
        assert_eq!(node.letters().with_source(IN).all().await, Ok(Vec::new()));
    });
}

#[test]
fn a_message_that_its_queue_would_soon_drop_is_a_dead_letter() {
    catga_testkit::run(1, async |host| {
        let queue = MemoryBroker::new().queue("commands");
        for (number, deliveries) in [(1, "14"), (1, "15"), (2, "15")] {
            let mut message = booking(number);
            message.headers.insert("x-delivery-count".to_owned(), deliveries.to_owned());
            queue.push(message);
        }
        let builder = ledger().host(host).take(Inbox::new(IN, queue.clone()).command::<Book>());
        let node = builder.start().await.expect("it starts");
        wait_until(&node, "all are acknowledged", async || queue.messages().is_empty()).await;
        assert_eq!(numbers(&node).await, [1]);
        let letters = wait_until_letters(&node, IN, 1).await;
        assert!(letters.len() == 1 && letters[0].error.contains("15 times"), "{letters:?}");
    });
}

#[test]
fn poison_messages_are_dead_letters_once_and_can_be_retried() {
    catga_testkit::run(2, async |host| {
        let (queue, is_repaired) =
            (MemoryBroker::new().queue("commands"), Arc::new(AtomicBool::new(false)));
        let mut without_id = booking(4);
        without_id.id = None;
        let failing = message("failing", &Book { note: "fail".to_owned(), ..book("a", 5) });
        let (garbage, reused) = (message("garbage", &"no command"), message("m-1", &book("a", 6)));
        let huge = message("huge", &Book { note: "x".repeat(5 << 20), ..book("a", 7) });
        let poison = [garbage, typed("other", booking(3)), failing, reused, huge];
        // Each is delivered twice.
        let all = [booking(1), without_id].into_iter().chain(poison.clone()).chain(poison);
        all.chain([booking(2)]).for_each(|message| queue.push(message));
        let inbox = Inbox::new(IN, queue.clone()).command::<Book>();
        let node =
            repairable(&is_repaired).host(host).take(inbox).start().await.expect("it starts");
        assert_eq!(wait_until_counted(&node, 2).await, [1, 2]);
        let letters = wait_until_letters(&node, IN, 6).await;
        let expected = [
            (1, "it has no id"),
            (1, "message `garbage`: cannot read it as `ledger.book`"),
            (1, "no command for the type `other`"),
            (10, "the handler has a bug"),
            (1, "an earlier message had its id and another body"),
            (1, "command-too-large"),
        ];
        for (letter, (attempts, error)) in letters.iter().zip(expected) {
            assert!(letter.attempts == attempts && letter.error.contains(error), "{letter:?}");
        }
        assert!(queue.messages().is_empty() && is_degraded_by(&node, "`in` has 6 dead letters"));

        is_repaired.store(true, Ordering::Relaxed);
        for letter in letters.iter().rev() {
            retry(&node, letter).await;
        }
        let left = wait_until_letters(&node, IN, 3).await;
        assert_eq!(numbers(&node).await, [1, 2, 6, 5, 4]);
        assert!(left[2].error.contains("too large to keep") && left[0].attempts == 2, "{left:?}");
        discard(&node, &left[0]).await;
        wait_until_letters(&node, IN, 2).await;
    });
}

#[test]
fn an_inbox_pauses_while_its_dead_letters_are_at_their_limit() {
    catga_testkit::run(3, async |host| {
        let (queue, mut limits) = (MemoryBroker::new().queue("commands"), Limits::default());
        limits.dead_letters = 1;
        let inbox = Inbox::new(IN, queue.clone()).command::<Book>();
        let node = ledger()
            .host(host.clone())
            .limits(limits)
            .take(inbox)
            .start()
            .await
            .expect("it starts");
        queue.push(message("garbage", &1));
        let is_paused = || matches!(status(&node, IN).state, SubscriberState::Paused { .. });
        wait_until(&node, "it pauses", async || is_paused()).await;
        assert!(is_degraded_by(&node, "`in` holds 1 of 1 failed events"));
        queue.push(booking(1));
        host.sleep(Duration::from_secs(60)).await;
        assert_eq!((numbers(&node).await.len(), queue.messages().len()), (0, 1));
        discard(&node, &wait_until_letters(&node, IN, 1).await[0]).await;
        assert_eq!(wait_until_counted(&node, 1).await, [1]);
    });
}

#[test]
fn an_inbox_waits_when_keys_run_out_and_forgets_an_id_with_its_key() {
    catga_testkit::run(4, async |host| {
        let (queue, mut limits) = (MemoryBroker::new().queue("commands"), Limits::default());
        limits.keys = 2;
        let inbox = Inbox::new(IN, queue.clone()).command::<Book>();
        let node = ledger()
            .host(host.clone())
            .limits(limits)
            .take(inbox)
            .start()
            .await
            .expect("it starts");
        [1, 2, 2, 3].into_iter().for_each(|number| queue.push(booking(number)));
        host.sleep(Duration::from_secs(3600)).await;
        assert_eq!((numbers(&node).await, queue.messages().len()), (vec![1, 2], 1));
        assert!(is_degraded_by(&node, "all idempotency keys are in use"));
        host.sleep(Duration::from_hours(24)).await;
        queue.push(booking(1));
        assert_eq!(wait_until_counted(&node, 4).await, [1, 2, 3, 1]);
        assert_eq!(node.letters().with_source(IN).all().await, Ok(Vec::new()));
    });
}

#[test]
fn an_inbox_remembers_ids_for_the_time_that_it_names() {
    catga_testkit::run(4, async |host| {
        let queue = MemoryBroker::new().queue("commands");
        let inbox = |time| Inbox::new(IN, queue.clone()).command::<Book>().remembered(time);
        let refused = ledger().host(host.clone()).take(inbox(Duration::ZERO)).start().await;
        assert!(refused.is_err_and(|error| error.to_string().contains("from 1 ms to 30 days")));
        let builder = ledger().host(host.clone()).take(inbox(Duration::from_secs(60)));
        let node = builder.start().await.expect("it starts");
        for (first, second) in [(1, 2), (1, 3), (4, 1)] {
            [first, second].into_iter().for_each(|number| queue.push(booking(number)));
            host.sleep(Duration::from_secs(40)).await;
        }
        assert_eq!(numbers(&node).await, [1, 2, 3, 4, 1]);
    });
}

#[test]
fn a_topic_goes_on_after_a_restart_and_needs_no_ids_and_keys() {
    catga_testkit::run(5, async |host| {
        let (broker, mut limits) = (MemoryBroker::new(), Limits::default());
        let topic = broker.topic("commands");
        limits.keys = 1;
        let start = async |topic| {
            let inbox = Inbox::new(IN, topic).command::<Book>().ignore_ids().ignore_rejection();
            let builder = ledger().host(host.clone()).limits(limits.clone()).take(inbox);
            builder.data_dir("/data").start().await.expect("it starts")
        };
        let mut without_id = booking(2);
        without_id.id = None;
        for message in [booking(1), without_id, booking(1), booking(0), message("garbage", &1)] {
            topic.push(message);
        }
        let node = start(topic.clone()).await;
        wait_until_letters(&node, IN, 1).await;
        node.shutdown().await;
        topic.push(booking(3));
        let node = start(topic).await;
        assert_eq!(wait_until_counted(&node, 4).await, [1, 2, 1, 3]);
        let letters = wait_until_letters(&node, IN, 1).await;
        assert!(letters[0].error.starts_with("message `topic commands@4`"), "{letters:?}");
        node.shutdown().await;

        let node = start(MemoryBroker::new().topic("commands")).await;
        wait_until(&node, "it tells", async || is_degraded_by(&node, "it was created again")).await;
    });
}

#[test]
fn a_message_that_a_topic_has_twice_counts_once_also_across_a_restart() {
    catga_testkit::run(5, async |host| {
        let topic = MemoryBroker::new().topic("commands");
        let start = async || {
            let inbox = Inbox::new(IN, topic.clone()).command::<Book>();
            let builder = ledger().host(host.clone()).take(inbox);
            builder.data_dir("/data").start().await.expect("it starts")
        };
        let mut without_id = booking(2);
        without_id.id = None;
        for message in [booking(1), booking(1), without_id] {
            topic.push(message);
        }
        let node = start().await;
        assert_eq!(wait_until_counted(&node, 2).await, [1, 2]);
        node.shutdown().await;

        let with_known_id = message("m-1", &book("a", 3));
        for message in [booking(1), with_known_id, booking(4)] {
            topic.push(message);
        }
        let node = start().await;
        assert_eq!(wait_until_counted(&node, 3).await, [1, 2, 4]);
        let letters = wait_until_letters(&node, IN, 1).await;
        assert!(letters[0].error.contains("an earlier message had its id"), "{letters:?}");
        assert!(letters[0].error.contains("add `.ignore_ids()`"), "{letters:?}");
        retry(&node, &letters[0]).await;
        assert_eq!(wait_until_counted(&node, 4).await, [1, 2, 4, 3]);
    });
}

#[test]
fn an_inbox_of_a_queue_cannot_ignore_ids() {
    catga_testkit::run(5, async |host| {
        let inbox = Inbox::new(IN, MemoryBroker::new().queue("commands")).command::<Book>();
        let started = ledger().host(host).take(inbox.ignore_ids()).start().await;
        let error = started.expect_err("a redelivery would run again");
        assert!(error.to_string().contains("remove `.ignore_ids()`"), "{error}");
    });
}

#[test]
fn messages_go_to_the_first_mapping_that_takes_them() {
    catga_testkit::run(6, async |host| {
        let topic = MemoryBroker::new().topic("all");
        let inbox = Inbox::new(IN, topic.clone()).command::<Book>().command::<Transfer>();
        let inbox = inbox.map(|message| match message.attribute("type") {
            Some("counted") => Ok(Some(book("a", message.json()?))),
            _ => Ok(None),
        });
        let mut without_id = typed("counted", message("", &3));
        without_id.id = None;
        let (first, saga) =
            (typed("ledger.book", booking(1)), message("saga", &Transfer { number: 4 }));
        let saga = typed("ledger.transfer", saga);
        for message in [
            first.clone(),
            first,
            booking(9),
            typed("other", booking(9)),
            without_id,
            saga.clone(),
            saga,
        ] {
            topic.push(message);
        }
        let inbox = inbox.ignore_others().deduplicate().allow_missing_ids();
        let node = ledger().host(host.clone()).take(inbox).start().await.expect("it starts");
        host.sleep(Duration::from_secs(60)).await;
        assert_eq!(numbers(&node).await, [1, 3, 4]);
        assert_eq!((status(&node, IN).behind, status(&node, IN).dead_letters), (0, 0));
    });
}

#[test]
fn structured_cloud_events_are_read_and_never_ignored() {
    catga_testkit::run(8, async |host| {
        let queue = MemoryBroker::new().queue("commands");
        let event = serde_json::json!({"id": "1", "type": "ledger.book", "data": book("a", 1)});
        let batch = serde_json::json!([event]);
        for (id, format, body) in [("a", "", &event), ("b", "", &event), ("c", "-batch", &batch)] {
            let mut message = message(id, body);
            message.content_type = Some(format!("application/cloudevents{format}+json"));
            queue.push(message);
        }
        let inbox = Inbox::new(IN, queue).command::<Book>().command::<Transfer>().ignore_others();
        let node = ledger().host(host).take(inbox).start().await.expect("it starts");
        assert!(wait_until_letters(&node, IN, 1).await[0].error.starts_with("message `c`"));
        assert_eq!(numbers(&node).await, [1]);
    });
}

#[test]
fn trace_and_correlation_pass_through_a_node() {
    catga_testkit::run(7, async |host| {
        let broker = MemoryBroker::new();
        let (queue, topic) = (broker.queue("commands"), broker.topic("events"));
        let mut message = booking(1);
        message.headers.insert("Traceparent".to_owned(), TRACE.to_owned());
        message.attributes.insert("correlationid".to_owned(), "c-1".to_owned());
        message.attributes.insert(CommandRow::PRINCIPAL.to_owned(), "admin".to_owned());
        queue.push(message);
        let builder =
            ledger().host(host).take(Inbox::new(IN, queue).command::<Book>().principal("shop"));
        let builder = builder.publish(Outbox::new(OUT, topic.clone()).event::<Booked>());
        let node = builder.start().await.expect("it starts");
        wait_until(&node, "it is published", async || !topic.messages().is_empty()).await;
        let published = topic.messages().remove(0);
        assert_eq!(published.attribute("traceparent"), Some(TRACE));
        assert_eq!(published.attribute("correlationid"), Some("c-1"));
        let events = node.events().page(10).await.expect("the history").events;
        assert_eq!(events[0].meta.principal.as_deref(), Some("shop"));
    });
}

#[test]
fn the_key_of_a_message_names_its_saga_only_on_request_and_also_in_a_retry() {
    for is_keyed in [false, true] {
        catga_testkit::run(1, async |host| {
            let (queue, is_repaired) =
                (MemoryBroker::new().queue("commands"), AtomicBool::new(false));
            for number in [1, 2] {
                let mut message = message(&format!("m-{number}"), &Transfer { number });
                message.key = Some(format!("order-{number}"));
                queue.push(message);
            }
            let inbox = Inbox::new(IN, queue).map(move |message| {
                match is_repaired.swap(true, Ordering::Relaxed) {
                    true => Ok(Some(message.json::<Transfer>()?)),
                    false => Err("a bug".into()),
                }
            });
            let inbox = if is_keyed { inbox.keyed_sagas() } else { inbox };
            let node = ledger().host(host).take(inbox).start().await.expect("it starts");
            retry(&node, &wait_until_letters(&node, IN, 1).await[0]).await;
            wait_until_counted(&node, 2).await;
            for key in ["order-1", "order-2"] {
                assert_eq!(node.saga::<Transfer>(key).status().await.is_ok(), is_keyed);
            }
        });
    }
}
