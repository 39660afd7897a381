//! Opens `tests/golden/paused-sagas`. One saga waits in `next_all`, and the others are paused for an event or a step in
//! doubt, or were repaired after such a pause.

use std::path::Path;
use std::pin::pin;
use std::time::Duration;

use catga::admin::SagaHandle;
use catga::prelude::*;
use catga::status::SagaState;
use catga::{DataDir, Limits};
use catga_testkit::Wait;
use catga_tests::copy_dir;
use futures_util::future::{join, select};

/// The time of each timer. All have fired before the directory is stored.
const PATIENCE: Duration = Duration::from_secs(2);

#[derive(Event, Serialize, Deserialize)]
#[event(name = "posted", stream = Account, key = account)]
struct Posted {
    account: String,
    number: u32,
}

struct Account;

impl catga::Stream for Account {
    const CATEGORY: &'static str = "account";
}

/// The stored sagas. Each has its variant as its key, and replies with the number that it has got.
#[derive(Clone, Copy, Debug, Command, Serialize, Deserialize)]
#[command(name = "order", reply = u32)]
enum Order {
    AwaitsBoth,
    DropsEvent,
    DropsEventAndIsAccepted,
    DropsEventAndIsSkipped,
    DropsReply,
    DropsChild,
    IsPostponed,
    IsFirstRound,
    IsSecondRound,
    GetsInstalment,
    AwaitsInstalment,
    GainsStep,
    GainsStepAndIsSkipped,
    ChangesId,
}

/// The sagas that are stored as paused, each with a part of its reason.
const PAUSED: [(Order, &str); 7] = [
    (Order::DropsEvent, "has dropped it with its future"),
    (Order::DropsReply, "has dropped its reply"),
    (Order::DropsChild, "is a child that is paused"),
    (Order::IsPostponed, "was postponed by such an event"),
    (Order::IsFirstRound, "has asked for it first"),
    (Order::GainsStep, "has not asked for the recorded step `charge`"),
    (Order::ChangesId, "with the new name `new`"),
];

#[derive(Command, Serialize, Deserialize)]
#[command(name = "begin")]
struct Begin(Order);

#[derive(Command, Serialize, Deserialize)]
#[command(name = "begin-rounds")]
struct BeginRounds {}

#[derive(Command, Serialize, Deserialize)]
#[command(name = "begin-instalments")]
struct BeginInstalments {}

/// Records this number, and postpones a saga.
#[derive(Command, Serialize, Deserialize)]
#[command(name = "edit")]
struct Edit(u32);

/// A child that waits for a payment.
#[derive(Command, Serialize, Deserialize)]
#[command(name = "pay", reply = u32)]
struct Pay {}

/// A child that waits for a payment, and then for a parcel.
#[derive(Command, Serialize, Deserialize)]
#[command(name = "ship", reply = u32)]
struct Ship {}

fn posted(account: &str, number: u32) -> Posted {
    Posted { account: account.to_owned(), number }
}

async fn number_in(saga: &Saga, account: &str) -> Answer<u32> {
    Ok(saga.next::<Posted>(account).await?.number)
}

/// Replies with 7 once the later release runs.
async fn charge(saga: &Saga) -> Answer<u32> {
    let number = saga.run("charge", || async { Answer::<u32>::Ok(7) }).await?;
    number_in(saga, "released").await?;
    Ok(number)
}

struct Shop {
    is_later_release: bool,
}

#[service]
impl Shop {
    async fn begin(&self, Begin(order): Begin, tx: &mut Tx) -> Answer<()> {
        tx.send(order).key(format!("{order:?}"));
        Ok(())
    }

    async fn begin_rounds(&self, _: BeginRounds, tx: &mut Tx) -> Answer<()> {
        tx.append(posted("billed", 6));
        tx.send(Begin(Order::IsFirstRound));
        tx.send(Begin(Order::IsSecondRound)).after(PATIENCE);
        Ok(())
    }

    async fn begin_instalments(&self, _: BeginInstalments, tx: &mut Tx) -> Answer<()> {
        tx.append(posted("due", 8));
        tx.send(Begin(Order::GetsInstalment));
        tx.send(Begin(Order::AwaitsInstalment)).after(PATIENCE);
        Ok(())
    }

    async fn edit(&self, Edit(number): Edit, tx: &mut Tx) -> Answer<()> {
        tx.append(posted("edited", number));
        tx.send(Order::IsPostponed).key("IsPostponed").after(PATIENCE).named("review");
        Ok(())
    }

    async fn pay(&self, _: Pay, saga: &Saga) -> Answer<u32> {
        number_in(saga, "paid").await
    }

    async fn ship(&self, _: Ship, saga: &Saga) -> Answer<u32> {
        let number = number_in(saga, "paid").await?;
        number_in(saga, "packed").await?;
        Ok(number)
    }

    async fn order(&self, order: Order, saga: &Saga) -> Answer<u32> {
        let number = match order {
            Order::AwaitsBoth => {
                let both = (saga.next::<Posted>("paid"), saga.next::<Posted>("packed"));
                let (paid, packed) = saga.next_all(both).await?;
                10 * paid.number + packed.number
            }
            Order::DropsEvent | Order::DropsEventAndIsAccepted | Order::DropsEventAndIsSkipped => {
                let both = join(saga.next::<Posted>("paid"), saga.next::<Posted>("packed"));
                select(pin!(both), saga.sleep(PATIENCE)).await;
                number_in(saga, "paid").await?
            }
            Order::DropsReply => {
                let both = join(saga.send(Pay {}), saga.next::<Posted>("packed"));
                select(pin!(both), saga.sleep(PATIENCE)).await;
                saga.send(Pay {}).await?
            }
            Order::DropsChild => {
                _ = saga.send(Ship {}).within(PATIENCE).await;
                saga.send(Ship {}).within(PATIENCE).await?
            }
            Order::IsPostponed => number_in(saga, "edited").await?,
            Order::IsFirstRound => {
                saga.sleep(2 * PATIENCE).await;
                number_in(saga, "billed").await?
            }
            Order::IsSecondRound => number_in(saga, "billed").await?,
            Order::GetsInstalment => number_in(saga, "due").await?,
            Order::AwaitsInstalment => {
                number_in(saga, "packed").await?;
                number_in(saga, "due").await?
            }
            Order::GainsStep | Order::GainsStepAndIsSkipped => {
                if self.is_later_release {
                    saga.run("check", || async { Answer::<u32>::Ok(0) }).await?;
                }
                charge(saga).await?
            }
            Order::ChangesId => {
                _ = saga.id::<Uuid>(if self.is_later_release { "new" } else { "old" });
                charge(saga).await?
            }
        };
        number_in(saga, "closed").await?;
        Ok(number)
    }
}

async fn start(dir: &Path, is_later_release: bool) -> Node {
    // The ended children must not depend on today's date.
    let mut limits = Limits::default();
    limits.ended_sagas = Duration::MAX;
    let builder = Catga::builder().name("golden").limits(limits);
    let builder = builder.service(move |_| Shop { is_later_release });
    let builder = builder.data_dir(DataDir::new(dir).segment_bytes(4096));
    Box::pin(builder.start()).await.expect("starts")
}

fn saga_of(node: &Node, order: Order) -> SagaHandle<'_> {
    node.saga::<Order>(&format!("{order:?}"))
}

async fn until_paused(saga: &SagaHandle<'_>, why: &str) {
    let is_paused = async || {
        let Ok(status) = saga.status().await else { return false };
        let reason = status.summary.reason.unwrap_or_default();
        status.summary.state == SagaState::Paused && reason.contains(why)
    };
    Wait::secs(30).until_async(why, is_paused).await;
}

async fn until_in(saga: &SagaHandle<'_>, state: SagaState) {
    let is_there = async || saga.status().await.is_ok_and(|it| it.summary.state == state);
    Wait::secs(30).until_async(&format!("{state:?}"), is_there).await;
}

// A node that starts retries most paused sagas. So a repair may have to wait until its saga has paused again.

async fn accept(saga: &SagaHandle<'_>) {
    Wait::secs(30).until_async("an accept", async || saga.accept().await.is_ok()).await;
}

async fn skip(saga: &SagaHandle<'_>) {
    Wait::secs(30).until_async("a skip", async || saga.skip().await.is_ok()).await;
}

async fn write_with_first_release(dir: &Path) {
    let node = start(dir, false).await;
    for order in [
        Order::AwaitsBoth,
        Order::DropsEvent,
        Order::DropsEventAndIsAccepted,
        Order::DropsEventAndIsSkipped,
        Order::DropsReply,
        Order::DropsChild,
        Order::GainsStep,
        Order::GainsStepAndIsSkipped,
        Order::ChangesId,
    ] {
        node.send(Begin(order)).await.expect("sent");
    }
    node.publish(posted("paid", 1)).await.expect("recorded");
    node.send(Edit(4)).await.expect("sent");
    node.send(Edit(5)).await.expect("postponed");
    node.send(BeginRounds {}).await.expect("sent");
    node.send(BeginInstalments {}).await.expect("sent");

    accept(&saga_of(&node, Order::DropsEventAndIsAccepted)).await;
    skip(&saga_of(&node, Order::DropsEventAndIsSkipped)).await;
    for order in [Order::DropsChild, Order::IsFirstRound] {
        until_in(&saga_of(&node, order), SagaState::Paused).await;
    }
    until_in(&saga_of(&node, Order::AwaitsInstalment), SagaState::Waiting).await;
    node.shutdown().await;
}

async fn write_with_later_release(dir: &Path) {
    let node = start(dir, true).await;
    node.publish(posted("released", 0)).await.expect("recorded");
    // Both releases are one executable. A retry makes the saga forget which one has planned its steps.
    for order in [Order::GainsStep, Order::GainsStepAndIsSkipped] {
        let saga = saga_of(&node, order);
        until_in(&saga, SagaState::Paused).await;
        Wait::secs(30).until_async("a retry", async || saga.retry().await.is_ok()).await;
    }
    let skipped = saga_of(&node, Order::GainsStepAndIsSkipped);
    skip(&skipped).await;
    until_in(&skipped, SagaState::Waiting).await;

    for (order, why) in PAUSED {
        until_paused(&saga_of(&node, order), why).await;
    }
    node.shutdown().await;
}

/// `GOLDEN_PAUSED_SAGAS=DIR` writes such a directory.
#[tokio::test]
async fn stored_sagas_keep_their_pauses_their_repairs_and_the_events_of_next_all() {
    if let Some(dir) = std::env::var_os("GOLDEN_PAUSED_SAGAS") {
        write_with_first_release(dir.as_ref()).await;
        write_with_later_release(dir.as_ref()).await;
    }
    let dir = tempfile::tempdir().expect("a directory");
    copy_dir(&Path::new(env!("CARGO_MANIFEST_DIR")).join("../golden/paused-sagas"), dir.path());
    let node = start(dir.path(), true).await;
    for (order, why) in PAUSED {
        until_paused(&saga_of(&node, order), why).await;
    }
    for event in [posted("packed", 2), posted("paid", 3), posted("due", 9), posted("closed", 0)] {
        node.publish(event).await.expect("recorded");
    }

    for order in [Order::DropsEvent, Order::IsFirstRound, Order::ChangesId] {
        accept(&saga_of(&node, order)).await;
    }
    for order in [Order::DropsReply, Order::IsPostponed, Order::GainsStep] {
        skip(&saga_of(&node, order)).await;
    }
    let paused = node.sagas().list(Some(SagaState::Paused), "", 10).await.expect("listed");
    let child = paused.items.iter().find(|saga| saga.command == "ship").expect("a paused child");
    let child = node.sagas().get(&child.command, &child.key, child.principal.as_deref());
    until_paused(&child, "an earlier child has received it").await;
    accept(&child).await;
    until_in(&child, SagaState::Ended).await;
    saga_of(&node, Order::DropsChild).retry().await.expect("paused");

    for (order, number) in [
        (Order::AwaitsBoth, 12),
        (Order::DropsEvent, 1),
        (Order::DropsEventAndIsAccepted, 1),
        (Order::DropsEventAndIsSkipped, 3),
        (Order::DropsReply, 3),
        (Order::DropsChild, 1),
        (Order::IsPostponed, 5),
        (Order::IsFirstRound, 6),
        (Order::IsSecondRound, 6),
        (Order::GetsInstalment, 8),
        (Order::AwaitsInstalment, 9),
        (Order::GainsStep, 7),
        (Order::GainsStepAndIsSkipped, 7),
        (Order::ChangesId, 7),
    ] {
        let saga = saga_of(&node, order);
        until_in(&saga, SagaState::Ended).await;
        let status = saga.status().await.expect("it exists");
        assert_eq!(status.answer_of::<Order>(), Some(Ok(number)), "{order:?}");
    }
    node.shutdown().await;
}
