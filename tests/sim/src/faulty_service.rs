//! A service whose handlers panic or never return, with a projection and subscribers that panic at
//! some events. It runs beside the order service.

mod client;
mod node_deliveries;
mod observations;
mod service;

pub(crate) use self::client::{FILLING_BYTES, FaultyServiceClient};
pub use self::node_deliveries::{FROM_NOW, FROM_START, NodeDeliveries};
pub(crate) use self::observations::{Observations, ObservedState};
pub(crate) use self::service::{FaultyService, GetBrittle, GetNoted, Panic};

use catga::prelude::*;

/// What a command triggers in the service.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Mode {
    /// Nothing.
    Behave,
    /// The event contains this many additional bytes.
    Fill(usize),
    /// The handler always panics.
    Panic,
    /// The handler panics on the first attempt.
    PanicOnce,
    /// The handler never returns.
    Hang,
    /// One projection panics at the event.
    BreakFold,
    /// The subscriber always panics at the event.
    BreakDelivery,
    /// The subscriber panics on the first attempt.
    BreakDeliveryOnce,
}

/// Triggers a failure, or none.
#[derive(Command, Clone, Debug, Serialize, Deserialize)]
#[command(name = "faulty.act", reply = String)]
pub struct Trigger {
    /// Unique; also the reply.
    pub nonce: String,
    /// The failure.
    pub mode: Mode,
}

/// A command succeeded.
#[derive(Event, Clone, Debug, Serialize, Deserialize)]
#[event(name = "faulty.noted", stream = Lane, key = lane)]
pub(crate) struct Noted {
    pub(crate) lane: String,
    pub(crate) nonce: String,
    pub(crate) mode: Mode,
    pub(crate) filling: String,
}

/// Events are delivered in order per lane, so a dead letter blocks its own lane only.
#[derive(Clone, Debug, Default)]
pub(crate) struct Lane;

#[aggregate(name = "faulty")]
impl Lane {
    fn noted(&mut self, _event: &Noted) {}
}

/// Panics without printing to standard error, where the message would look like a failure of the run.
pub(crate) fn panic_quietly(what: &str) -> ! {
    std::panic::resume_unwind(Box::new(format!("on purpose: {what}")))
}
