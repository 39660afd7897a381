//! A `cancel` of a saga that is still a row, or the send of one.

use std::time::Duration;

use catga::admin::Pausable;
use catga::prelude::*;
use catga::{FaultCode, Limits};

use super::{Database, IN, Inbox, WAIT};

#[derive(Command, Serialize, Deserialize)]
#[command(name = "ship")]
struct Ship {}

struct Shipping;

#[service]
impl Shipping {
    async fn ship(&self, _cmd: Ship, saga: &Saga) -> Answer<()> {
        saga.sleep(Duration::from_hours(24)).await;
        Ok(())
    }
}

async fn start(db: &Database, limits: Limits) -> Node {
    let inbox = Inbox::new(IN, db.commands()).command::<Ship>();
    let builder = Catga::builder().service(|_| Shipping).limits(limits).take(inbox);
    builder.start().await.expect("it starts")
}

#[tokio::test]
async fn a_cancel_right_after_the_commit_stops_the_saga() {
    let db = Database::start().await;
    let node = start(&db, Limits::default()).await;
    for key in ["a", "b", "c"] {
        db.run(&format!("select catga.send('ship', '{key}', '{{}}')")).await;
        let saga = node.saga::<Ship>(key);
        saga.cancel("the customer has called").await.expect("cancelled");
        let has_answered = async || saga.status().await.expect("a status").answer.is_some();
        WAIT.until_async("the saga has answered", has_answered).await;
    }
    let unknown = node.saga::<Ship>(r"it's \ unknown").cancel("").await.expect_err("no saga");
    assert_eq!(unknown.code(), FaultCode::NotFound);
}

#[tokio::test]
async fn a_cancel_finds_the_saga_of_a_row_only_in_its_tenant() {
    let db = Database::start().await;
    let inbox = Inbox::new(IN, db.commands()).command::<Ship>();
    let builder = Catga::builder().service(|_| Shipping).separate_tenants().take(inbox);
    let node = builder.start().await.expect("it starts");
    // The second cancel would fail if both rows had begun one saga.
    for tenant in ["north", "south (2)"] {
        db.run(&format!("select catga.send('ship', 'a', '{{}}', tenant => '{tenant}')")).await;
        let saga = node.saga::<Ship>("a").tenant(tenant);
        saga.cancel("the customer has called").await.expect("cancelled");
        let has_answered = async || saga.status().await.expect("a status").answer.is_some();
        WAIT.until_async("the saga has answered", has_answered).await;
    }
    let unknown = node.saga::<Ship>("a").tenant("west").cancel("").await.expect_err("no saga");
    assert_eq!(unknown.code(), FaultCode::NotFound);
}

#[tokio::test]
async fn a_cancel_can_be_retried_while_the_row_or_its_send_waits() {
    let db = Database::start().await;
    let mut limits = Limits::default();
    limits.deadline = Duration::from_secs(2);
    let node = start(&db, limits).await;
    let pauses = node.pauses();
    pauses.pause(Pausable::Subscriber, IN, "ann", "").await.expect("paused");
    pauses.pause(Pausable::Sends, "ship", "ann", "").await.expect("paused");
    db.run("select catga.send('ship', 'a', '{}')").await;
    let saga = node.saga::<Ship>("a");

    let of_row = saga.cancel("").await.expect_err("the row waits");
    assert!(of_row.is_retryable(), "{of_row}");
    pauses.resume(Pausable::Subscriber, IN).await.expect("resumed");
    db.wait_until_taken().await;
    let of_send = saga.cancel("").await.expect_err("the send waits");
    assert!(of_send.is_retryable(), "{of_send}");
    pauses.resume(Pausable::Sends, "ship").await.expect("resumed");
    saga.cancel("").await.expect("cancelled");
}
