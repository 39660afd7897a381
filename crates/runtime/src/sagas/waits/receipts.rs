//! Records which events the later rounds of a chain and the sagas of a series have got. Other sagas write nothing.
//!
//! A **receipt** is written in the effect that records the result of the wait. No saga knows when its chain ends, so the
//! receipt is removed when its event is forgotten. Below `catga.agenda/receipt/STREAM/CHAIN/` there are:
//!
//! - `VERSION`: a round has got this event, which came before that round. No other family gets it.
//! - `last/NAME`: the last event of that name that a round has got. That round has checked all earlier ones.
//!
//! A series has a `CHAIN` of its own, with a `VERSION` for each event that one of its sagas has got.

use catga_core::{Fault, StreamName, payload_hash};
use catga_journal::{Journal, KeptFrom};
use prost::Message;

use crate::command::sends::Chain;
use crate::command::stored::{derived_key, encode, read};
use crate::sagas::records::event::{EventCursor, Plan};
use crate::sagas::records::instance::Instance;
use crate::scheduler::listing::RecordScan;
use crate::scheduler::pointer::PREFIX;

#[derive(Clone, PartialEq, Message)]
pub(crate) struct Receipt {
    #[prost(message, required, tag = "1")]
    pub(crate) event: EventCursor,
    /// The hash of the family that has got it.
    #[prost(fixed64, tag = "2")]
    pub(crate) family: u64,
}

impl Instance {
    /// Adds the receipts for the event that the wait `step` has just got.
    pub(crate) fn write_receipts(&mut self, step: u32, event: EventCursor) {
        let round = self.chain().filter(|(chain, round)| chain.offset < *round);
        if round.is_none() && self.series().is_none() {
            return;
        }
        let plan = &self.history.step(step).plan;
        let receipt = encode(&Receipt { event, family: payload_hash(self.family().as_bytes()) });
        let early = round.filter(|(_, round)| event.offset < *round).map(|(chain, _)| chain);
        let own =
            early.into_iter().chain(self.series()).map(|it| early_key(it, plan, event.version));
        for key in own.chain(round.map(|(chain, _)| last_key(chain, plan))) {
            self.pending_bytes += key.as_str().len() + receipt.len();
            self.pending.put(key, receipt.clone());
        }
    }

    /// The series to which this saga or its first ancestor belongs.
    pub(crate) fn series(&self) -> Option<Chain> {
        let series = self.history.began.series;
        (series != 0).then_some(Chain::of_series(series))
    }

    /// The event of the receipt `key`, if another family has written that.
    pub(crate) async fn foreign_receipt(
        &self,
        journal: &dyn Journal,
        key: StreamName,
    ) -> Result<Option<EventCursor>, Fault> {
        let own = payload_hash(self.family().as_bytes());
        let receipt = read::<Receipt>(journal, &key).await?;
        Ok(receipt.filter(|(_, it)| it.family != own).map(|(_, it)| it.event))
    }
}

/// The keys of the receipts for the events of `stream` before `kept`.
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

pub(crate) fn early_key(chain: Chain, wait: &Plan, version: u64) -> StreamName {
    StreamName::from_stored(format!("{}{}/{version}", prefix_of(&wait.target), chain.key()))
}

pub(crate) fn last_key(chain: Chain, wait: &Plan) -> StreamName {
    let prefix = prefix_of(&wait.target);
    let name = &wait.operation;
    StreamName::from_stored(format!("{prefix}{}/last/{name}", chain.key()))
}

fn prefix_of(stream: &str) -> String {
    format!("{PREFIX}receipt/{}/", derived_key(stream))
}
