use std::collections::HashMap;

use serde::{Deserialize, Serialize};
use serde_json::Value;

use crate::ParseError;

/// The journal of a node, as written by `order-cluster dump`.
#[derive(Clone, Debug, Default, PartialEq)]
pub struct Journal {
    /// Name of the node.
    pub node: String,
    /// All effects that counted, in order.
    pub records: Vec<Record>,
}

/// An effect that counted.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct Record {
    /// Offset in the journal: from 1, without gaps.
    pub offset: u64,
    /// Id of the command.
    pub id: String,
    /// Time of recording.
    pub at: String,
    /// `reply`, `refusal` (a rejection) or `none`.
    pub answered: String,
    /// The answer.
    pub answer: Value,
    /// Its events.
    pub events: Vec<Event>,
}

/// An event of an effect.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct Event {
    /// Name of the stream.
    pub stream: String,
    /// Version in the stream.
    pub version: u64,
    /// Name of the event.
    pub name: String,
    /// Payload.
    pub data: Value,
}

impl Journal {
    /// Reads a dump: one record per line.
    ///
    /// # Errors
    /// If a line cannot be decoded.
    pub fn read(node: impl Into<String>, text: &str) -> Result<Self, ParseError> {
        let records = text.lines().enumerate().map(|(number, line)| {
            serde_json::from_str(line).map_err(|source| ParseError { line: number + 1, source })
        });
        Ok(Self { node: node.into(), records: records.collect::<Result<_, _>>()? })
    }

    /// Returns the record at `offset`.
    pub fn at(&self, offset: u64) -> Option<&Record> {
        let first = self.records.first()?.offset;
        let index = usize::try_from(offset.checked_sub(first)?).ok()?;
        self.records.get(index).filter(|record| record.offset == offset)
    }

    /// Returns the offsets at which each command was recorded.
    pub(crate) fn command_offsets(&self) -> HashMap<Fingerprint<'_>, Vec<u64>> {
        let mut offsets = HashMap::<_, Vec<u64>>::new();
        for record in &self.records {
            for fingerprint in record.events.iter().filter_map(Event::fingerprint) {
                offsets.entry(fingerprint).or_default().push(record.offset);
            }
        }
        offsets
    }
}

/// Identifies a command in a journal, which does not contain idempotency keys: by product or by
/// reason, both of which are unique.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub(crate) enum Fingerprint<'a> {
    Created(&'a str),
    Cancelled(&'a str),
}

impl Event {
    pub(crate) fn fingerprint(&self) -> Option<Fingerprint<'_>> {
        match &*self.name {
            "order.created" => self.text("product_id").map(Fingerprint::Created),
            "order.cancelled" => self.text("reason").map(Fingerprint::Cancelled),
            _ => None,
        }
    }

    pub(crate) fn text(&self, field: &str) -> Option<&str> {
        self.data.get(field)?.as_str()
    }
}

impl Record {
    /// Returns the order's id if the record rejects a second cancellation.
    pub(crate) fn already_cancelled(&self) -> Option<&str> {
        if self.answered != "refusal" {
            return None;
        }
        self.answer.get("AlreadyCancelled")?.as_str()
    }
}

/// Removes the hyphens of an id, which dumps omit.
pub(crate) fn bare(id: &str) -> String {
    id.replace('-', "")
}
