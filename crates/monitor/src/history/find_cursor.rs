//! Where the next page of a search for an id begins.
//!
//! The text is `SAGAS_EVENTS`, followed by `/` and the name of a job until all jobs are read.

use catga_vocabulary::{Fault, Offset};

/// The three scans of a search, each at its own place. An offset of 1 or less means that its scan has ended.
pub(super) struct FindCursor {
    /// The sagas before this offset are left.
    pub(super) sagas: Offset,
    /// The other events before this offset are left.
    pub(super) events: Offset,
    /// The jobs from this name on are left.
    pub(super) job: Option<String>,
}

impl FindCursor {
    /// The beginning of a search that reads back from `applied`.
    pub(super) fn start(applied: Offset) -> Self {
        Self { sagas: applied.next(), events: applied.next(), job: Some(String::new()) }
    }

    pub(super) fn parse(text: &str) -> Result<Self, Fault> {
        let (offsets, job) = match text.split_once('/') {
            Some((offsets, job)) => (offsets, Some(job.to_owned())),
            None => (text, None),
        };
        let (sagas, events) = offsets.split_once('_').unwrap_or_default();
        match (sagas.parse(), events.parse()) {
            (Ok(sagas), Ok(events)) => {
                Ok(Self { sagas: Offset(sagas), events: Offset(events), job })
            }
            _ => {
                Err(Fault::invalid(format!("`{text}` is not the `next` of a page of this search")))
            }
        }
    }

    pub(super) fn has_sagas(&self) -> bool {
        self.sagas > Offset(1)
    }

    pub(super) fn has_events(&self) -> bool {
        self.events > Offset(1)
    }

    /// The `next` of a page; none if all scans have ended.
    pub(super) fn text(&self) -> Option<String> {
        let offsets = format!("{}_{}", self.sagas.0, self.events.0);
        match &self.job {
            Some(job) => Some(format!("{offsets}/{job}")),
            None => (self.has_sagas() || self.has_events()).then_some(offsets),
        }
    }
}
