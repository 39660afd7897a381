//! `node.letters()`, the one interface for dead letters. Those of tables are tested with the tables.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering::Relaxed};
use std::time::Duration;

use catga::admin::{Letter, LetterKind, Letters, Pausable};
use catga::bridges::{Inbox, MemoryBroker, Outbox};
use catga::host::Host;
use catga::prelude::*;
use catga::tools::{Which, restore_on};
use catga::{Builder, FaultCode, Limits};
use catga_testkit::{VirtualHost, run};
use catga_tests::ledger::{
    Book, Booked, IN, OUT, book, message, numbers, repairable, status, wait_until,
};

/// Sends a booking under the name `later/NUMBER`.
#[derive(Command, Serialize, Deserialize)]
#[command(name = "ledger.plan")]
struct Plan {
    number: u64,
    note: String,
    after_s: u64,
}

struct Office(Arc<AtomicBool>);

#[service]
impl Office {
    async fn plan(&self, cmd: Plan, tx: &mut Tx) -> Answer<()> {
        let booking = Book { note: cmd.note, ..book("planned", cmd.number) };
        tx.send(booking).named(&("later", cmd.number)).after(Duration::from_secs(cmd.after_s));
        Ok(())
    }

    /// Its name has the separator of ids.
    #[subscriber(name = "mail:eu", each = "cluster", from = "start")]
    async fn mail(&self, event: &Booked) -> Result<(), String> {
        if self.0.load(Relaxed) {
            Ok(())
        } else {
            Err(format!("mail {} was refused", event.number))
        }
    }
}

fn office(host: &Arc<VirtualHost>, is_repaired: &Arc<AtomicBool>) -> Builder {
    let mut limits = Limits::default();
    limits.delivery_attempts = 1;
    limits.retry_period = Duration::from_millis(1);
    let office = Office(is_repaired.clone());
    repairable(is_repaired).host(host.clone()).limits(limits).service(|_| office)
}

async fn plan(node: &Node, number: u64, note: &str, after_s: u64) {
    node.send(Plan { number, note: note.to_owned(), after_s }).await.expect("planned");
}

async fn listed(letters: Letters<'_>) -> Vec<Letter> {
    letters.list("", 1000).await.expect("listed").items
}

async fn wait_for_letters(node: &Node, count: usize) -> Vec<Letter> {
    wait_until(node, "the dead letters", async || listed(node.letters()).await.len() == count)
        .await;
    listed(node.letters()).await
}

fn code(result: Result<(), Fault>) -> FaultCode {
    result.expect_err("it is refused").code()
}

#[test]
fn letters_of_all_kinds_are_listed_counted_and_retried_alike() {
    run(1, async |host| {
        let is_repaired = Arc::new(AtomicBool::new(false));
        let broker = MemoryBroker::new();
        let queue = broker.queue("commands");
        queue.push(message("m-1", &Book { note: "fail".to_owned(), ..book("taken", 5) }));
        let is_mapped = is_repaired.clone();
        let outbox =
            Outbox::new(OUT, broker.topic("events")).map(move |event: &Booked, message| {
                assert!(is_mapped.load(Relaxed), "a bug of the mapping");
                Ok(message.set_json(event)?)
            });
        let builder = office(&host, &is_repaired).take(Inbox::new(IN, queue).command::<Book>());
        let node = builder.publish(outbox).start().await.expect("it starts");
        for number in [1, 2] {
            node.send(book("ann", number)).await.expect("booked");
            plan(&node, 10 + number, "fail", 0).await;
        }
        plan(&node, 10, "", 3600).await;
        // A subscriber records the events behind a dead letter a little later.
        host.sleep(Duration::from_secs(5)).await;

        let all = wait_for_letters(&node, 5).await;
        let sources = Vec::from_iter(all.iter().map(|letter| (letter.kind, &*letter.source)));
        let send = (LetterKind::Send, "ledger.book");
        let events = [
            (LetterKind::Inbox, IN),
            (LetterKind::Subscriber, "mail:eu"),
            (LetterKind::Outbox, OUT),
        ];
        assert_eq!(sources, [&events[..], &[send, send]].concat());
        let position = all[1].position.expect("of an event");
        assert_eq!(all[1].id, format!("subscriber:mail:eu:{position}.0"));
        assert_eq!((&*all[1].message, all[1].waiting), ("ledger.booked", 1));
        assert_eq!(all[1].cause(), "mail # was refused");
        assert_eq!(all[3].id, "send:later/11");
        assert!(all[3].error.contains("has a bug") && all[3].at.is_some(), "{all:?}");

        let mut from = Some(String::new());
        for letter in &all {
            let page =
                node.letters().list(&from.expect("a further page"), 1).await.expect("a page");
            assert_eq!(page.items, std::slice::from_ref(letter));
            assert_eq!(node.letters().get(&letter.id).await, Ok(Some(letter.clone())));
            from = page.next;
        }
        assert_eq!(from, None);
        assert_eq!(listed(node.letters().with_source("ledger.book")).await, all[3..]);
        assert_eq!(listed(node.letters().with_cause("# WAS refused")).await, all[1..2]);
        assert_eq!(listed(node.letters().with_kinds(&[LetterKind::Inbox])).await, all[..1]);
        let groups = node.letters().groups().await.expect("counted");
        let counts = Vec::from_iter(groups.iter().map(|group| (&*group.source, group.count)));
        assert_eq!(counts, [("ledger.book", 2), (IN, 1), ("mail:eu", 1), (OUT, 1)]);

        is_repaired.store(true, Relaxed);
        for letter in &all {
            let stale = node.letters().retry_version(&letter.id, letter.version + 1).await;
            assert_eq!(code(stale), FaultCode::WrongState);
            node.letters().retry(&letter.id).await.expect("requested");
        }
        wait_for_letters(&node, 0).await;
        wait_until(&node, "all are booked", async || numbers(&node).await.len() == 5).await;
        for letter in &all {
            assert_eq!(code(node.letters().retry(&letter.id).await), FaultCode::NotFound);
        }
    });
}

#[test]
fn a_repeated_discard_succeeds_and_spares_the_send_that_has_taken_the_name() {
    run(2, async |host| {
        let node = office(&host, &Arc::default()).start().await.expect("it starts");
        node.send(book("ann", 1)).await.expect("booked");
        plan(&node, 2, "fail", 0).await;
        let all = wait_for_letters(&node, 2).await;
        for letter in all.iter().chain(&all) {
            node.letters().discard(&letter.id).await.expect("it is gone");
        }
        wait_for_letters(&node, 0).await;

        plan(&node, 2, "", 3600).await;
        for letter in &all {
            node.letters().discard(&letter.id).await.expect("it is gone");
            assert_eq!(code(node.letters().force_discard(&letter.id).await), FaultCode::NotFound);
        }
        node.sends().get("later/2").await.expect("it still waits");

        let of_removed = all[0].id.replace("mail:eu", "removed");
        assert_eq!(node.letters().discard(&of_removed).await, Ok(()));
        for id in ["", "later/2", "subscriber:mail", "table:sales:1-0-1.0"] {
            assert_eq!(code(node.letters().discard(id).await), FaultCode::InvalidMessage, "{id}");
        }
    });
}

#[test]
fn a_program_can_discard_during_an_outage_but_not_during_a_retry() {
    run(3, async |host| {
        let node = office(&host, &Arc::default()).start().await.expect("it starts");
        for account in ["ann", "bo", "cy", "di"] {
            node.send(book(account, 1)).await.expect("booked");
        }
        let all = wait_for_letters(&node, 4).await;
        let probed = all.iter().find(|letter| letter.running).expect("an outage");
        let careful = node.letters().discard_version(&probed.id, probed.version).await;
        assert_eq!(code(careful), FaultCode::WrongState);
        node.letters().discard(&probed.id).await.expect("an outage is no obstacle");
        let id = &wait_for_letters(&node, 3).await[0].id;

        // The pause keeps the retry unfinished.
        node.pauses().pause(Pausable::Subscriber, "mail:eu", "ann", "").await.expect("paused");
        host.sleep(Duration::from_secs(1)).await;
        node.letters().retry(id).await.expect("requested");
        assert!(listed(node.letters()).await[0].held);
        assert_eq!(code(node.letters().retry(id).await), FaultCode::WrongState);
        let refused = node.letters().discard(id).await.expect_err("it is being retried");
        assert!(refused.is_retryable(), "{refused}");
        node.letters().force_discard(id).await.expect("requested");
    });
}

#[test]
fn an_id_from_before_a_restore_names_its_own_event_or_none() {
    run(4, async |host| {
        let start = async |dir: &str| {
            office(&host, &Arc::default()).data_dir(dir).start().await.expect("it starts")
        };
        let node = start("/original").await;
        node.send(book("ann", 1)).await.expect("booked");
        let saved = wait_for_letters(&node, 1).await.remove(0);
        node.backup("/backups").await.expect("a backup");
        node.shutdown().await;

        let any_host = host.clone() as Arc<dyn Host>;
        restore_on(&any_host, "/backups", Which::Latest, "/restored", "node1")
            .await
            .expect("restored");
        let node = start("/restored").await;
        node.resume_restored().await.expect("resumed");
        node.send(book("bo", 2)).await.expect("booked");
        let all = wait_for_letters(&node, 2).await;
        assert_ne!(all[0].id, saved.id);

        // The id of an event that the restore has lost, whose offset a new event has now.
        let (incarnation, _) = saved.id.split_once('-').expect("a position");
        let (_, offset) = all[1].id.split_once('-').expect("a position");
        for id in [&format!("{incarnation}-{offset}"), &saved.id] {
            node.letters().discard(id).await.expect("it is gone");
        }
        host.sleep(Duration::from_secs(5)).await;
        assert_eq!(listed(node.letters()).await, all[1..]);
    });
}

#[test]
fn a_nearly_full_subscriber_is_sent_to_its_letters_only_if_it_has_some() {
    run(5, async |host| {
        let mut limits = Limits::default();
        limits.dead_letters = 2;
        let node = office(&host, &Arc::default()).limits(limits).start().await.expect("it starts");
        let advice = || {
            let found =
                node.health().findings.into_iter().find(|finding| finding.code == "nearly-full");
            found.expect("it is nearly full").message
        };
        for account in ["ann", "bo"] {
            node.send(book(account, 1)).await.expect("booked");
        }
        wait_until(&node, "both are deferred", async || status(&node, "mail:eu").deferred == 2)
            .await;
        let text = advice();
        assert!(text.contains("`subscribers run mail:eu`") && !text.contains("`letters"), "{text}");

        wait_until(&node, "both are dead", async || status(&node, "mail:eu").dead_letters == 2)
            .await;
        let text = advice();
        assert!(
            text.contains("`letters list --source mail:eu`") && !text.contains("subscribers run"),
            "{text}"
        );
    });
}
