//! Lists the restores that have led to a journal. They distinguish its backups and erasures from those of other
//! services.

use catga_vocabulary::{Fault, FaultCode, StreamName};
use prost::Message;

use super::RestorePoint;
use crate::Journal;

/// A journal, and the journals that it was restored from.
#[doc(hidden)]
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Ancestry {
    /// The incarnation of the journal.
    pub incarnation: u64,
    /// Oldest first.
    restores: Vec<RestorePoint>,
}

#[derive(Clone, PartialEq, Message)]
struct RestoresMessage {
    #[prost(message, repeated, tag = "1")]
    restores: Vec<RestorePoint>,
}

impl Ancestry {
    /// The key of the record in which a restored node lists the restores.
    pub const RECORD: &str = "catga.subscriber/restores";

    /// Reads the ancestry of `journal`.
    ///
    /// # Errors
    /// When the record cannot be read.
    pub async fn read(journal: &dyn Journal) -> Result<Self, Fault> {
        let record = journal.record(&StreamName::from_stored(Self::RECORD)).await?;
        let value = record.map(|record| record.value).unwrap_or_default();
        let message = RestoresMessage::decode(value).map_err(|error| {
            Fault::new(FaultCode::Unreadable, format!("cannot decode {}: {error}", Self::RECORD))
        })?;
        Ok(Self { incarnation: journal.incarnation(), restores: message.restores })
    }

    /// Adds the restore that a data directory names until its first start has recorded it.
    #[must_use]
    pub fn with_pending(mut self, point: Option<RestorePoint>) -> Self {
        if let Some(point) = point
            && point.to == self.incarnation
            && self.restore().is_none()
        {
            self.restores.push(point);
        }
        self
    }

    /// The restore that has created this journal, if one has.
    pub fn restore(&self) -> Option<RestorePoint> {
        self.restores.last().copied().filter(|point| point.to == self.incarnation)
    }

    /// The incarnation of the first journal. All journals that descend from it have the same *family*.
    pub fn family(&self) -> u64 {
        self.restores.first().map_or(self.incarnation, |point| point.from)
    }

    /// True for this journal, and for each that it descends from.
    pub fn includes(&self, incarnation: u64) -> bool {
        incarnation == self.incarnation || self.ancestors().any(|other| other == incarnation)
    }

    pub(super) fn ancestors(&self) -> impl Iterator<Item = u64> {
        self.restores.iter().map(|point| point.from)
    }
}
