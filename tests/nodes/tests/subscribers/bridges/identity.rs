//! Which messages an inbox takes for the same one, and for which command.

use std::sync::atomic::{AtomicU64, Ordering};

use catga::bridges::{BrokerMessage, Inbox, MemoryBroker};
use catga_tests::ledger::*;
use serde_json::json;

/// Returns the numbers that `messages` book, and the errors of their dead letters.
fn take(messages: Vec<BrokerMessage>) -> (Vec<u64>, Vec<String>) {
    take_as(|inbox| inbox.command::<Book>().ignore_unknown_fields(), messages)
}

fn take_as(read: fn(Inbox) -> Inbox, messages: Vec<BrokerMessage>) -> (Vec<u64>, Vec<String>) {
    catga_testkit::run(1, async |host| {
        let queue = MemoryBroker::new().queue("commands");
        messages.iter().for_each(|message| queue.push(message.clone()));
        let builder = ledger().host(host).take(read(Inbox::new(IN, queue.clone())));
        let node = builder.start().await.expect("it starts");
        wait_until(&node, "all are acknowledged", async || queue.messages().is_empty()).await;
        node.host().sleep(std::time::Duration::from_secs(1)).await;
        let letters = node.letters().with_source(IN).all().await.expect("the dead letters");
        (numbers(&node).await, letters.into_iter().map(|letter| letter.error).collect())
    })
}

fn booking(change: impl FnOnce(&mut BrokerMessage)) -> BrokerMessage {
    let mut message = message("m", &book("a", 1));
    change(&mut message);
    message
}

/// A booking with one more field, whose JSON is `value`.
fn booking_with(value: &str) -> BrokerMessage {
    booking(|it| it.body = format!(r#"{{"account":"a","number":1,"more":{value}}}"#).into())
}

#[test]
fn a_message_that_shares_only_its_id_is_a_dead_letter() {
    let typed = |name: &str| booking(|it| drop(it.attributes.insert("type".into(), name.into())));
    let keyed = |key: &str| booking(|it| it.key = Some(key.into()));
    let routed = |route: &str| booking(|it| it.route = Some(route.into()));
    for (first, second) in [
        (typed("ledger.book"), typed("ledger.reserve")),
        (keyed("ann"), keyed("bob")),
        (routed("book"), routed("reserve")),
        (booking_with(r#"["rome","oslo"]"#), booking_with(r#"["oslo","rome"]"#)),
        (booking_with("100000000000000000001"), booking_with("100000000000000000002")),
    ] {
        let (numbers, letters) = take(vec![first.clone(), second.clone(), first, second.clone()]);
        assert_eq!((numbers, letters.len()), (vec![1], 1), "{second:?}");
        assert!(letters[0].contains("an earlier message had its id"), "{letters:?}");
    }
}

#[test]
fn a_blank_id_is_no_id() {
    let (numbers, letters) = take(vec![booking(|it| it.id = Some(String::new())); 2]);
    assert_eq!((numbers, letters.len()), (vec![], 2), "{letters:?}");
}

#[test]
fn fields_in_another_order_and_the_sets_of_an_outbox_are_duplicates() {
    let fields = vec![booking_with(r#"{"a":1,"b":2}"#), booking_with(r#"{"b":2, "a":1}"#)];
    assert_eq!(take(fields), (vec![1], Vec::new()));
    let published = |set| {
        let mut message = booking_with(set);
        message.attributes.insert("streamversion".into(), "1".into());
        message.attributes.insert("causationid".into(), "7-1".into());
        message
    };
    assert_eq!(take(vec![published("[1,2]"), published("[2,1]")]), (vec![1], Vec::new()));
}

#[test]
fn attributes_with_the_prefix_of_another_binding_are_read() {
    for prefix in ["ce-", "CE_", "cloudEvents_", "cloudEvents:"] {
        let event = |id: &str, name: &str| {
            booking(|it| {
                it.id = None;
                it.headers.insert(format!("{prefix}id"), id.into());
                it.headers.insert(format!("{prefix}type"), name.into());
            })
        };
        let (booked, other) = (event("1", "ledger.book"), event("2", "ledger.cancel"));
        let (numbers, letters) = take(vec![booked.clone(), booked, other]);
        assert_eq!((numbers, letters.len()), (vec![1], 1), "{prefix}");
        assert!(letters[0].contains("no command for the type `ledger.cancel`"), "{letters:?}");
    }
}

#[test]
fn a_structured_event_without_its_content_type_has_its_type() {
    let event = |name: &str| {
        let (data, source) = (book("a", 1), "/shop");
        // The last two fields would make it a booking.
        let event = json!({"specversion": "1.0", "id": name, "source": source, "type": name,
            "data": data, "account": "a", "number": 9});
        message(name, &event)
    };
    let (numbers, letters) = take(vec![event("ledger.book"), event("ledger.cancel")]);
    assert_eq!((numbers, letters.len()), (vec![1], 1));
}

#[test]
fn a_header_counts_if_it_changes_the_command() {
    let with = |name: &str, values: [&str; 4]| {
        values.map(|value| booking(|it| drop(it.headers.insert(name.into(), value.into())))).into()
    };
    let by_header =
        |inbox: Inbox| inbox.map(|it| Ok(Some(book(it.header("account").unwrap_or("a"), 1))));
    let (numbers, letters) = take_as(by_header, with("account", ["ann", "bob", "ann", "bob"]));
    assert_eq!((numbers, letters.len()), (vec![1], 1));
    assert_eq!(take_as(by_header, with("attempt", ["1", "2", "3", "4"])), (vec![1], vec![]));
    let after_none = [vec![booking(|_| ())], with("account", ["bob"; 4])].concat();
    assert_eq!(take_as(by_header, after_none).1.len(), 1);
    let changing = |inbox: Inbox| {
        let calls = AtomicU64::new(1);
        inbox.map(move |_| Ok(Some(book("a", calls.fetch_add(1, Ordering::Relaxed)))))
    };
    assert_eq!(take_as(changing, with("account", ["ann"; 4])), (vec![1], vec![]));
}
