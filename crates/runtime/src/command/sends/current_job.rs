//! Passes the cause of a delivery, a send or a step on to the sagas and commands that its handler calls.

use std::cell::RefCell;

use catga_core::{Fault, RecordedEvent};
use catga_journal::Journal;

use super::Cause;

tokio::task_local! {
    static CURRENT: RefCell<CurrentJob>;
}

/// The attempt that this task is polling.
#[derive(Clone)]
#[allow(clippy::large_enum_variant, reason = "a box would cost each delivery an allocation")]
pub(crate) enum CurrentJob {
    /// A subscriber and its event. Few need their cause, which may take a read of the journal.
    Delivery(&'static str, RecordedEvent),
    Caused(Cause),
}

impl CurrentJob {
    pub(crate) fn scope<F: Future>(self, attempt: F) -> impl Future<Output = F::Output> {
        CURRENT.scope(RefCell::new(self), attempt)
    }

    pub(crate) fn get() -> Option<Self> {
        CURRENT.try_with(|job| job.borrow().clone()).ok()
    }

    /// Finds the cause, and keeps it for the rest of the attempt.
    pub(crate) async fn cause(self, journal: &dyn Journal) -> Result<Cause, Fault> {
        let cause = match self {
            Self::Caused(cause) => return Ok(cause),
            Self::Delivery(name, event) => Cause::of_delivery(journal, name, &event).await?,
        };
        CURRENT.with(|job| {
            // Another call of the attempt may have been faster.
            if let job @ Self::Delivery(..) = &mut *job.borrow_mut() {
                *job = Self::Caused(cause.clone());
            }
        });
        Ok(cause)
    }

    /// The cause as far as it is known without a read.
    pub(crate) fn known_cause(self) -> Cause {
        match self {
            Self::Delivery(name, event) => Cause::of_event(name, &event.meta),
            Self::Caused(cause) => cause,
        }
    }

    /// Changes the [`cause`](Self::cause) that was found, for the later calls of the attempt.
    pub(crate) fn change_cause(change: impl FnOnce(&mut Cause)) {
        CURRENT.with(|job| {
            if let Self::Caused(cause) = &mut *job.borrow_mut() {
                change(cause);
            }
        });
    }
}
