//! Records which events the sagas of repeated work have received, so that one event does not count twice.
//!
//! Suppose a command sends itself each month, and begins a saga that waits for a payment. All these sagas belong to one
//! **chain**, and each month is a **round** of that chain. April's saga may take a payment from March only if no
//! earlier saga has taken it. So a saga writes a **receipt** when it receives an event. The first round does that too,
//! since it cannot know whether others follow, and its steps may be forgotten by then.
//!
//! The receipts of a chain are records below `catga.agenda/receipt/STREAM/CHAIN/`:
//!
//! - `own/VERSION` says that a saga has received the event with this version within its own round. Other sagas of that
//!   round may get it too, but no later round does.
//! - `VERSION` says that a saga has received the event although it is older than the saga's round. Within the chain,
//!   that event then belongs to this saga's [family](super::cursors) alone. A family is a saga without a parent, with
//!   its descendants.
//! - `last/NAME` has the last `NAME` event that a **later round** (any but the first) has received. That round has
//!   already checked all earlier events, so the next round can begin its search there.
//!
//! A receipt is written in the effect that records the result of the wait. No saga knows when its chain ends, so a
//! receipt stays until its event is forgotten.

use catga_journal::{Journal, KeptFrom};
use catga_vocabulary::{Fault, StreamName, payload_hash};
use prost::Message;

use super::causes::ChainRound;
use crate::command::jobs::Chain;
use crate::command::stored::{derived_key, encode, read};
use crate::sagas::records::event::{EventCursor, Plan};
use crate::sagas::records::instance::Instance;
use crate::scheduler::listing::RecordScan;
use crate::scheduler::pointer::PREFIX;

/// The record which says that a saga has received an event.
#[derive(Clone, PartialEq, Message)]
pub(crate) struct Receipt {
    #[prost(message, required, tag = "1")]
    pub(crate) event: EventCursor,
    /// The hash of the name of the family that has received the event.
    #[prost(fixed64, tag = "2")]
    pub(crate) family: u64,
}

/// Adds to the next effect the receipts for the `event` that the wait `step` has just received.
pub(crate) fn write_receipts(saga: &mut Instance, step: u32, event: EventCursor) {
    let Some(ChainRound { chain, start: round_start }) = saga.chain() else { return };

    let plan = &saga.history.step(step).plan;
    let receipt = encode(&Receipt { event, family: family_hash(saga) });
    let mut put = |key: StreamName| {
        saga.pending_bytes += key.as_str().len() + receipt.len();
        saga.pending.put(key, receipt.clone());
    };
    if event.offset < round_start {
        put(key_of_event(chain, plan, event.version));
    } else {
        put(key_of_own_event(chain, plan, event.version));
    }
    // The first round starts at the chain's own offset.
    if chain.offset < round_start {
        put(last_key(chain, plan));
    }
}

/// Reads the receipt `key`, and returns its event. `None` if there is no receipt, or if the family of `saga` wrote
/// it.
pub(crate) async fn foreign_receipt(
    saga: &Instance,
    journal: &dyn Journal,
    key: StreamName,
) -> Result<Option<EventCursor>, Fault> {
    let own_family = family_hash(saga);
    let Some((_, receipt)) = read::<Receipt>(journal, &key).await? else { return Ok(None) };
    Ok((receipt.family != own_family).then_some(receipt.event))
}

fn family_hash(saga: &Instance) -> u64 {
    payload_hash(saga.family().as_bytes())
}

/// The keys of the receipts to remove when retention forgets the events of `stream` before `kept`.
pub(crate) async fn receipts_before(
    journal: &dyn Journal,
    stream: &StreamName,
    kept: KeptFrom,
) -> Result<Vec<StreamName>, Fault> {
    let prefix = prefix_of(stream.as_str());
    let mut keys = Vec::new();
    let mut scan = RecordScan::new(journal, &prefix, "");
    while let Some(found) = scan.next::<Receipt>().await? {
        if found.record.event.version < kept.version {
            keys.push(StreamName::from_stored(format!("{prefix}{}", found.name)));
        }
    }
    Ok(keys)
}

/// The key `…/CHAIN/VERSION` of the receipt for an event in the stream of `wait` that precedes its receiver's round.
pub(crate) fn key_of_event(chain: Chain, wait: &Plan, version: u64) -> StreamName {
    StreamName::from_stored(format!("{}{}/{version}", prefix_of(&wait.target), chain.key()))
}

/// The key `…/CHAIN/own/VERSION` of the receipt for an event within its receiver's round.
pub(crate) fn key_of_own_event(chain: Chain, wait: &Plan, version: u64) -> StreamName {
    StreamName::from_stored(format!("{}{}/own/{version}", prefix_of(&wait.target), chain.key()))
}

/// The key `…/CHAIN/last/NAME` of the receipt that has the chain's last received event. `NAME` is the event name that
/// `wait` awaits.
pub(crate) fn last_key(chain: Chain, wait: &Plan) -> StreamName {
    let prefix = prefix_of(&wait.target);
    let name = &wait.operation;
    StreamName::from_stored(format!("{prefix}{}/last/{name}", chain.key()))
}

/// `catga.agenda/receipt/STREAM/`.
fn prefix_of(stream: &str) -> String {
    format!("{PREFIX}receipt/{}/", derived_key(stream))
}
