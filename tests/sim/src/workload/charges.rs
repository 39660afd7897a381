//! Charges: jobs that may end badly. Some have an `or_else` that marks them as failed. The others become dead letters,
//! which the operator writes off. So the history shows how each charge has ended.

use std::time::Duration;

use catga::Message;
use catga::admin::Letter;
use catga::prelude::*;
use catga::resilience::Retry;
use fastrand::Rng;

use super::coverage::Case;
use super::world::World;
use crate::Invariant;
use crate::cluster::Endpoints;

/// The first part of the name of a charge's job. The second is its number.
const SEND: &str = "charge";

const TWICE: Retry = Retry::fixed(2, Duration::from_millis(60));
const ENDLESS: Retry = Retry::fixed(1_000, Duration::from_millis(100));
const EXPIRY: Duration = Duration::from_millis(300);
const DEADLINE: Duration = Duration::from_secs(1);

/// What the handler of a charge does.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
enum Fate {
    Succeeds,
    Rejects,
    Fails,
    /// Fails until the job expires.
    Expires,
}

#[derive(Clone, Copy, Debug, Command, Serialize, Deserialize)]
#[command(name = "dues.order")]
struct OrderCharge {
    number: u64,
    fate: Fate,
    has_tx: bool,
    has_follow_up: bool,
}

#[derive(Command, Serialize, Deserialize)]
#[command(name = "dues.book", error = Declined)]
struct BookCharge(OrderCharge);

/// Its handler takes no `Tx`, and never succeeds.
#[derive(Command, Serialize, Deserialize)]
#[command(name = "dues.post", error = Declined)]
struct PostCharge(OrderCharge);

#[derive(Command, Serialize, Deserialize)]
#[command(name = "dues.mark-failed")]
struct MarkFailed(u64);

/// The operator's command that removes a dead letter.
#[derive(Command, Serialize, Deserialize)]
#[command(name = "dues.write-off")]
struct WriteOff(u64);

#[derive(Debug, DomainError, Serialize, Deserialize, thiserror::Error)]
#[error("the card is declined")]
struct Declined;

#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) enum ChargeStep {
    Ordered,
    Booked,
    MarkedFailed,
    WrittenOff,
}

#[derive(Clone, Debug, Event, Serialize, Deserialize)]
#[event(name = "dues.stepped", stream = ChargeLog, key = number)]
pub(crate) struct ChargeStepped {
    pub(crate) number: u64,
    pub(crate) step: ChargeStep,
}

#[derive(Clone, Default)]
pub(crate) struct ChargeLog;

#[aggregate(name = "dues")]
impl ChargeLog {
    fn stepped(&mut self, _event: &ChargeStepped) {}
}

pub(super) struct Charges;

#[service]
impl Charges {
    async fn order(&self, order: OrderCharge, tx: &mut Tx) -> Answer<()> {
        let number = order.number;
        tx.append(ChargeStepped { number, step: ChargeStep::Ordered });
        let send =
            if order.has_tx { tx.send(BookCharge(order)) } else { tx.send(PostCharge(order)) };
        let mut send = send.named(&(SEND, number)).retry(TWICE);
        if order.fate == Fate::Expires {
            send = send.retry(ENDLESS).expires_after(EXPIRY);
        }
        if order.has_follow_up {
            send.or_else(MarkFailed(number));
        }
        Ok(())
    }

    async fn book(&self, BookCharge(order): BookCharge, tx: &mut Tx) -> Answer<(), Declined> {
        tx.append(ChargeStepped { number: order.number, step: ChargeStep::Booked });
        answer(order.fate)
    }

    async fn post(&self, PostCharge(order): PostCharge) -> Answer<(), Declined> {
        answer(order.fate)
    }

    async fn mark_failed(&self, MarkFailed(number): MarkFailed, tx: &mut Tx) -> Answer<()> {
        tx.append(ChargeStepped { number, step: ChargeStep::MarkedFailed });
        Ok(())
    }

    async fn write_off(&self, WriteOff(number): WriteOff, tx: &mut Tx) -> Answer<()> {
        tx.unsend(&(SEND, number));
        tx.append(ChargeStepped { number, step: ChargeStep::WrittenOff });
        Ok(())
    }
}

fn answer(fate: Fate) -> Answer<(), Declined> {
    match fate {
        Fate::Succeeds => Ok(()),
        Fate::Rejects => Err(Declined.into()),
        Fate::Fails | Fate::Expires => Err(Fault::internal("the acquirer is down").into()),
    }
}

/// Orders the charge `number`.
pub(crate) async fn order(number: u64, nodes: Endpoints<'_>, mut rng: Rng) {
    let fate = [Fate::Succeeds, Fate::Rejects, Fate::Fails, Fate::Expires][rng.usize(..4)];
    // Without these, a success or an expiry would leave nothing in the history.
    let has_tx = fate == Fate::Succeeds || rng.bool();
    let has_follow_up = fate == Fate::Expires || rng.bool();
    let order = OrderCharge { number, fate, has_tx, has_follow_up };
    let send = |node: Node, _| async move {
        node.send(order).key(number.to_string()).deadline(DEADLINE).await.ok()
    };
    nodes.retry(send).await;
}

/// What the operator does with the dead `letter`, if it is of a charge.
pub(crate) async fn settle(node: &Node, world: &World, letter: &Letter) -> Result<(), Fault> {
    if letter.source == MarkFailed::NAME {
        return node.letters().retry_version(&letter.id, letter.version).await;
    }
    if letter.source != BookCharge::NAME && letter.source != PostCharge::NAME {
        return Ok(());
    }

    let name = letter.id.strip_prefix("send:").expect("of a send");
    let payload = node.sends().get(name).await?.payload.expect("it has the payload");
    let order: OrderCharge = serde_json::from_value(payload).expect("the payload is an order");
    let error = &letter.error;
    if order.has_follow_up && error.contains("rejected as") {
        let what = format!("{order:?} is a dead letter in spite of its `or_else`: {error}");
        world.oracle.report_violation(Invariant::ExactlyOnce.broken(what));
    }
    world.count(Case::RejectedDeadLetter, usize::from(error.contains("rejected as")));
    node.send(WriteOff(order.number)).deadline(DEADLINE).await.map_err(Failure::into_fault)
}
