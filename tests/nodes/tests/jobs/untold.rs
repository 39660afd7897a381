//! Mistakes of ordinary programs of which no caller would learn.

use std::sync::atomic::{AtomicBool, Ordering};

use catga::bridges::{Inbox, MemoryBroker};
use catga::{Builder, Context};
use catga_tests::ledger::message;
use catga_tests::office::*;

#[derive(Debug, DomainError, Serialize, Deserialize, thiserror::Error)]
enum Denied {
    #[error("a refund needs the grant")]
    #[rejection(code = "refund.denied", kind = Forbidden)]
    Refund,
    #[error("nobody is logged in")]
    #[rejection(kind = Unauthenticated)]
    Stranger,
}

#[derive(Command, Serialize, Deserialize)]
#[command(name = "withdraw", error = Denied)]
struct Withdraw {}

#[derive(Command, Serialize, Deserialize)]
#[command(name = "refund", error = Denied)]
struct Refund {}

#[derive(Command, Serialize, Deserialize)]
#[command(name = "credit", error = Denied)]
struct Credit {}

#[derive(Command, Serialize, Deserialize)]
#[command(name = "recall", error = Denied)]
struct Recall {}

/// Its decoder panics once [`IS_WITHDRAWN`] is set.
#[derive(Command, Serialize, Deserialize)]
#[command(name = "restock")]
#[serde(from = "u64")]
struct Restock(u64);

static IS_WITHDRAWN: AtomicBool = AtomicBool::new(false);

impl From<u64> for Restock {
    fn from(article: u64) -> Self {
        assert!(!IS_WITHDRAWN.load(Ordering::Relaxed), "no such article");
        Self(article)
    }
}

struct Shop;

#[service]
impl Shop {
    async fn refund(&self, _cmd: Refund) -> Answer<(), Denied> {
        Err(Denied::Refund.into())
    }

    async fn credit(&self, _cmd: Credit, _tx: &mut Tx) -> Answer<(), Denied> {
        Err(Denied::Refund.into())
    }

    async fn withdraw(&self, _cmd: Withdraw, _tx: &mut Tx) -> Answer<(), Denied> {
        Err(Denied::Stranger.into())
    }

    async fn recall(&self, _cmd: Recall, saga: &Saga) -> Answer<(), Denied> {
        saga.send(Refund {}).await
    }

    async fn restock(&self, _cmd: Restock) -> Answer<()> {
        Ok(())
    }
}

fn with_shop(builder: Builder) -> Builder {
    builder.service(|_| Shop)
}

const NO_SAGA: Function = function!(|_, _, _| ok(""));

#[test]
fn a_context_keeps_the_key_that_was_set_before_it() {
    run(1, async |host| {
        let app = TestApp::start(&host, NO_SAGA).await;
        for _ in 0..2 {
            let call = app.node().send(note("once")).key("k").context(Context::default());
            call.await.expect("noted");
        }
        assert_eq!(app.notes().await, ["once"]);
    });
}

#[test]
fn the_dead_letter_of_a_forbidden_send_says_that_a_job_has_no_grants() {
    let sends: [fn(&mut Tx); 3] =
        [|tx| _ = tx.send(Refund {}), |tx| _ = tx.send(Credit {}), |tx| _ = tx.send(Withdraw {})];
    for send in sends {
        run(1, async |host| {
            let app = TestApp::start_with(&host, NO_SAGA, with_shop).await;
            app.transact(send).await.expect("sent");
            app.pass(SECOND).await;
            let letters = app.node().letters().list("", 10).await.expect("listed").items;
            assert!(letters[0].error.contains("a job has no grants"), "{letters:?}");
        });
    }
}

#[test]
fn a_forbidden_saga_that_a_send_has_begun_is_a_finding() {
    run(1, async |host| {
        let app = TestApp::start_with(&host, NO_SAGA, with_shop).await;
        app.transact(|tx| _ = tx.send(Recall {})).await.expect("sent");
        app.pass(SECOND).await;
        assert!(app.finds("sent-saga-failed"));
    });
}

#[test]
fn a_forbidden_inbox_message_is_a_dead_letter_that_says_why() {
    run(1, async |host| {
        let with_inbox = |builder| {
            let queue = MemoryBroker::new().queue("credits");
            queue.push(message("1", &Credit {}));
            with_shop(builder).take(Inbox::new("credits", queue).command::<Credit>())
        };
        let app = TestApp::start_with(&host, NO_SAGA, with_inbox).await;
        app.pass(MINUTE).await;
        let letters = app.node().letters().list("", 9).await.expect("listed").items;
        assert!(letters[0].error.contains("a message has no grants"), "{letters:?}");
    });
}

#[test]
fn a_waiting_send_whose_decoder_panics_prevents_no_start() {
    run(1, async |host| {
        let mut app = TestApp::start_with(&host, NO_SAGA, with_shop).await;
        app.transact(|tx| _ = tx.send(Restock(7)).after(HOUR)).await.expect("sent");
        IS_WITHDRAWN.store(true, Ordering::Relaxed);
        app.release(NO_SAGA).await;
        app.assert_warns("no such article").await;
    });
}

#[test]
fn a_saga_that_fails_by_a_fault_is_a_finding_only_if_a_send_has_begun_it() {
    let function = function!(|saga, _, number| {
        saga.sleep(MINUTE).await;
        match number {
            0 => Err(Fault::internal("a bug").into()),
            1 => saga.again(Flow { number: 0 }).await,
            _ => saga.send(Flow { number: 0 }).await.or(REFUSED),
        }
    });
    for (number, is_found) in [(0, true), (1, true), (2, false)] {
        run(1, async |host| {
            let mut app = TestApp::start(&host, function).await;
            app.node().send(Flow { number }).deadline(HOUR).await.expect_err("it fails");
            app.pass(SECOND).await;
            assert!(!app.finds("sent-saga-failed"), "its caller has the answer");
            app.transact(move |tx| _ = tx.send(Flow { number })).await.expect("sent");
            app.pass(SECOND).await;
            app.restart().await;
            app.pass(5 * MINUTE).await;
            assert_eq!(app.finds("sent-saga-failed"), is_found, "{number}");
        });
    }
}
