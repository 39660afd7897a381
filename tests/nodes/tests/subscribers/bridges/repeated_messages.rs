//! The sends and sagas of a broker message that an inbox runs more than once.

use catga::Builder;
use catga::bridges::{Inbox, MemoryBroker, MemoryQueue, MemoryTopic};
use catga_tests::ledger::{message, retry, wait_until_letters};
use catga_tests::office::*;

thread_local! {
    static QUEUE: MemoryQueue = MemoryBroker::new().queue("orders");
    static TOPIC: MemoryTopic = MemoryBroker::new().topic("orders");
}

/// Sends the saga.
#[derive(Command, Serialize, Deserialize)]
#[command(name = "relay")]
struct Relay {}

struct Relays;

#[service]
impl Relays {
    async fn relay(&self, _cmd: Relay, tx: &mut Tx) -> Answer<()> {
        tx.send(Flow { number: 0 });
        Ok(())
    }
}

const CHARGES: Function =
    function!(|saga, _, _| saga.send(tell(&saga.id::<Uuid>("payment").to_string())).await);

fn with_inboxes(builder: Builder) -> Builder {
    let queue = Inbox::new("queue", QUEUE.with(Clone::clone)).remembered(MINUTE);
    let topic = Inbox::new("topic", TOPIC.with(Clone::clone));
    builder.service(|_| Relays).take(queue.command::<Transact>()).take(topic.command::<Transact>())
}

fn order_sends(app: &TestApp, send: fn(&mut Tx)) {
    app.partner.set_transaction(move |tx| {
        tx.append(noted("notes", "ordered"));
        send(tx);
        ok("")
    });
}

fn push_to_queue() {
    QUEUE.with(|queue| queue.push(message("m", &Transact {})));
}

async fn deliver_twice(app: &TestApp) {
    for _ in 0..2 {
        push_to_queue();
        app.pass(10 * MINUTE).await;
        app.publish("other", "keys expire with an effect").await;
    }
}

async fn retry_letter(app: &TestApp, inbox: &str) {
    retry(app.node(), &wait_until_letters(app.node(), inbox, 1).await[0]).await;
}

#[test]
fn a_late_message_whose_saga_or_send_exists_is_a_dead_letter() {
    let saga: fn(&mut Tx) = |tx| _ = tx.send(Flow { number: 0 });
    for send in [saga, |tx| _ = tx.send(tell("reminder")).after(HOUR)] {
        run(1, async |host| {
            let app = TestApp::start_with(&host, CHARGES, with_inboxes).await;
            order_sends(&app, send);
            deliver_twice(&app).await;
            assert_eq!(app.notes().await, ["ordered"]);
            retry_letter(&app, "queue").await;
            app.pass(2 * HOUR).await;
            assert_eq!((app.notes().await.len(), app.partner.calls().len()), (2, 2));
        });
    }
}

#[test]
fn a_late_message_whose_named_send_waits_is_a_dead_letter() {
    run(1, async |host| {
        let app = TestApp::start_with(&host, CHARGES, with_inboxes).await;
        order_sends(&app, |tx| _ = tx.send(tell("reminder")).after(HOUR).named("remind"));
        deliver_twice(&app).await;
        assert_eq!(app.notes().await, ["ordered"]);
        wait_until_letters(app.node(), "queue", 1).await;
    });
}

#[test]
fn a_send_whose_saga_exists_is_a_dead_letter_and_a_retry_begins_another_saga() {
    run(1, async |host| {
        let app = TestApp::start_with(&host, CHARGES, with_inboxes).await;
        order_sends(&app, |tx| _ = tx.send(Relay {}));
        deliver_twice(&app).await;
        let letters = app.node().letters().all().await.expect("listed");
        assert_eq!((letters.len(), app.partner.calls().len()), (1, 1));
        app.node().letters().retry(&letters[0].id).await.expect("retried");
        app.pass(SECOND).await;
        let payments = app.partner.calls();
        assert_ne!(payments[0], payments[1]);
    });
}

/// The ids of the saga of one message in a new journal, as after a restore.
fn payments(inbox: &'static str, fails_first: bool) -> Vec<String> {
    run(1, async |host| {
        let mut app = TestApp::start(&host, CHARGES).await;
        let mend = |app: &TestApp| order_sends(app, |tx| _ = tx.send(Flow { number: 0 }));
        match fails_first {
            true => app.partner.set_transaction(|_| Err(Fault::invalid("a bug").into())),
            false => mend(&app),
        }
        app.configure = with_inboxes;
        app.restart().await;
        if inbox == "queue" {
            push_to_queue();
        }
        if fails_first {
            wait_until_letters(app.node(), inbox, 1).await;
            mend(&app);
            retry_letter(&app, inbox).await;
        }
        app.pass(MINUTE).await;
        assert_eq!(app.partner.calls().len(), 1);
        app.partner.calls()
    })
}

#[test]
fn a_retried_message_of_a_queue_keeps_the_ids_of_its_saga() {
    assert_eq!(payments("queue", true), payments("queue", false));
}

#[test]
fn a_retried_message_of_a_topic_keeps_the_ids_of_its_saga() {
    TOPIC.with(|topic| topic.push(message("m", &Transact {})));
    assert_eq!(payments("topic", true), payments("topic", false));
}
