//! Records on both sides of a call which work item has run, so that a restore of one side can be compared with the
//! other.
//!
//! A [`Receipt`] names an item (a job, a step or a compensation), and has a position of the *other* side's journal:
//!
//! | side | key of the record | written by | its position |
//! |---|---|---|---|
//! | callee | `catga.agenda/receipt/CALLER/from/INCARNATION` | the item's first effect | the caller's, at the attempt |
//! | caller | `catga.agenda/receipt/CALLEE/to/INCARNATION` | the effect that ends a job | the callee's effect |
//!
//! A step needs no receipt at the caller, since its event `Settled` has the position of the answer.
//!
//! Each receipt overwrites the one before it, so the state of the journal does not grow with the items. The history
//! keeps the overwritten values, and [`ReceiptScan`] reads them from there. The current records tell with which
//! incarnations of the other journal there were calls, and where the last of those calls is.

use std::sync::Arc;

use base64::prelude::{BASE64_STANDARD, Engine};
use catga_calls::{Headers, header};
use catga_engine::RecordWrite;
use catga_journal::{EffectOutline, EffectSearch, Journal, Survives};
use catga_vocabulary::{Fault, Offset, Position, ReceiptRecord, StreamName};
use prost::Message;

use crate::base::race::yield_now;
use crate::command::stored::{decode, encode};
use crate::scheduler::listing::{RecordScan, ScannedRecord};

const PREFIX: &str = "catga.agenda/receipt/";

/// A callee ignores a longer header. The longest names of sagas and jobs fit several times.
const HEADER_BYTES_MAX: usize = 8192;

/// The incarnation in the receipts of a caller whose journal is in memory. Such a journal has no backup to be compared
/// with, and each of its starts would otherwise leave another record at the callee.
pub(crate) const IN_MEMORY: u64 = 0;

/// Names a work item between two applications. It is stored, and is the value of the header `SENDER`.
#[derive(Clone, PartialEq, Message)]
pub(crate) struct Receipt {
    /// This field and `offset` form a position in the journal of the other application.
    #[prost(fixed64, tag = "1")]
    pub(crate) incarnation: u64,
    #[prost(uint64, tag = "2")]
    pub(crate) offset: u64,
    /// The name of the job, or that of the saga as `COMMAND/KEY[/PRINCIPAL]`.
    #[prost(string, tag = "3")]
    pub(crate) name: String,
    /// The command that the work item has called.
    #[prost(string, tag = "4")]
    pub(crate) command: String,
    /// The number of the step within its run; `None` for a job.
    #[prost(uint32, optional, tag = "5")]
    pub(crate) step: Option<u32>,
    #[prost(bool, tag = "6")]
    pub(crate) is_compensation: bool,
    /// The run of the saga, which `saga.again` raises.
    #[prost(uint64, tag = "7")]
    pub(crate) run: u64,
    /// The hash of the work item's [origin](super::WorkCall::origin). An item that is repeated after a restore has the
    /// same.
    #[prost(fixed64, tag = "8")]
    pub(crate) origin: u64,
}

/// Whether a receipt is about a work item of the other application, or about a job to it.
#[derive(Clone, Copy)]
pub(crate) enum Direction {
    From,
    To,
}

/// A receipt, with the effect that has recorded it. Applications exchange these after a restore.
#[derive(Clone, PartialEq, Message)]
pub(crate) struct FoundReceipt {
    #[prost(message, required, tag = "1")]
    pub(crate) receipt: Receipt,
    #[prost(uint64, tag = "2")]
    pub(crate) offset: u64,
    /// The wall time of the effect; zero if only the current record was read.
    #[prost(uint64, tag = "3")]
    pub(crate) at_ms: u64,
}

/// Reads receipts from the history.
pub(crate) struct ReceiptScan<'a> {
    journal: &'a dyn Journal,
    /// Its offsets say which effects are left.
    pub(crate) search: EffectSearch,
    /// The scan ends early once it has examined this many effects.
    pub(crate) effects_max: u64,
}

/// The prefix of all receipts about `application`.
pub(crate) fn prefix_of(application: &str) -> String {
    format!("{PREFIX}{application}/")
}

impl Direction {
    /// The prefix of the receipts about `application` in this direction.
    pub(crate) fn prefix(self, application: &str) -> String {
        let word = match self {
            Self::From => "from/",
            Self::To => "to/",
        };
        prefix_of(application) + word
    }

    /// The key of the receipts about one `incarnation` of the journal of `application`.
    pub(crate) fn key(self, application: &str, incarnation: u64) -> String {
        format!("{}{incarnation:016x}", self.prefix(application))
    }

    /// The last receipt for each incarnation of the journal of `application`.
    pub(crate) async fn latest(
        self,
        journal: &dyn Journal,
        application: &str,
    ) -> Result<Vec<FoundReceipt>, Fault> {
        let prefix = self.prefix(application);
        let mut scan = RecordScan::new(journal, &prefix, "");
        let mut latest = Vec::new();
        while let Some(ScannedRecord { offset, record, .. }) = scan.next().await? {
            latest.push(FoundReceipt { receipt: record, offset: offset.0, at_ms: 0 });
        }
        Ok(latest)
    }
}

impl Receipt {
    /// The position in the journal of the other application.
    pub(crate) fn position(&self) -> Position {
        Position { incarnation: self.incarnation, partition: 0, offset: Offset(self.offset) }
    }

    /// The record that stores this receipt about `application`.
    pub(crate) fn record(&self, direction: Direction, application: &str) -> ReceiptRecord {
        let key = StreamName::from_stored(direction.key(application, self.incarnation));
        ReceiptRecord { key, value: encode(self) }
    }

    /// Adds this receipt to the `headers` of an attempt, with the present position of the caller's `journal`.
    pub(super) fn set_header(mut self, journal: &dyn Journal, headers: &mut Headers) {
        let is_in_memory = journal.guarantees().survives == Survives::Nothing;
        self.incarnation = if is_in_memory { IN_MEMORY } else { journal.incarnation() };
        self.offset = journal.applied().get().0;
        headers.set(header::SENDER, self.to_text());
    }

    /// The record for the work item of `caller` that has these `headers`. `None` if the caller names no sender. A
    /// malformed header does not fail the item, since a receipt is only for operators.
    pub(crate) fn of_request(caller: &str, headers: &Headers) -> Option<Arc<ReceiptRecord>> {
        let text = headers.get(header::SENDER).filter(|text| text.len() <= HEADER_BYTES_MAX)?;
        Some(Arc::new(Self::from_text(text)?.record(Direction::From, caller)))
    }

    /// If `effect` is the first one of another application's work item, returns that application and the receipt. The
    /// search for the effect must have used [`label`](Self::label).
    pub(crate) fn of_caller(effect: &EffectOutline) -> Option<(&str, Self)> {
        effect.records.iter().find_map(|record| {
            let (caller, _) = record.key.as_str().strip_prefix(PREFIX)?.split_once("/from/")?;
            Some((caller, Self::from_text(&record.label)?))
        })
    }

    /// The label of `write` for a search of the history; `None` unless it is a receipt. The label has the whole
    /// receipt, which also makes a compaction keep the value.
    pub(crate) fn label(write: &RecordWrite) -> Option<String> {
        if !write.key.as_str().starts_with(PREFIX) {
            return None;
        }
        let receipt: Self = decode(&write.key, write.value.as_ref()?).ok()?;
        Some(receipt.to_text())
    }

    fn to_text(&self) -> String {
        BASE64_STANDARD.encode(self.encode_to_vec())
    }

    fn from_text(text: &str) -> Option<Self> {
        Self::decode(&*BASE64_STANDARD.decode(text).ok()?).ok()
    }
}

impl<'a> ReceiptScan<'a> {
    /// Reads the receipts whose keys begin with `prefix`, from the effects in `(after, upto]`, oldest first.
    pub(crate) fn new(journal: &'a dyn Journal, prefix: String, after: u64, upto: u64) -> Self {
        let mut search = EffectSearch::between(Offset(after), Offset(upto));
        search.record_prefix = Some(prefix);
        search.label = Receipt::label;
        Self { journal, search, effects_max: u64::MAX }
    }

    /// The next receipt; `None` at the end of the scan. It skips rejected work items, which have changed nothing.
    pub(crate) async fn next(&mut self) -> Result<Option<FoundReceipt>, Fault> {
        while !self.search.is_done() && self.search.examined < self.effects_max {
            // The scan may cover the whole journal, and must not keep other tasks from running.
            yield_now().await;
            if let Some(effect) = self.journal.find_effect(&mut self.search).await?
                && !effect.is_rejection
                && let Some(record) = effect.records.first()
                && let Some(receipt) = Receipt::from_text(&record.label)
            {
                let at_ms = effect.at.as_millis();
                return Ok(Some(FoundReceipt { receipt, offset: effect.offset.0, at_ms }));
            }
        }
        Ok(None)
    }
}
