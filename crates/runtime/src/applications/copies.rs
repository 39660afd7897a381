//! Copies events from the journal of one application, the *source*, into the journal of another, the *importer*.
//!
//! For example, `orders` imports the event `PaymentMade` of `payments`. The leader of `orders` asks `payments` for the
//! events after its *cursor*, and the request waits at `payments` until there are some. Each effect of the source
//! becomes one effect of the importer, which also moves the cursor. So each event is copied exactly once, and in order.
//!
//! # Modules
//!
//! Both sides use:
//! - [`event_type`], a type of events that is exported or imported;
//! - [`page`], the request for events and its reply.
//!
//! In the source:
//! - [`source`] answers each request with a page of the history;
//! - [`importers`](crate::maintenance::retention::importers) records how far each importer has copied, so that no event
//!   is forgotten too early.
//!
//! In the importer:
//! - [`copier`] is the task that copies one page after another;
//! - [`reader`] fetches one page;
//! - [`effects`] turns a page into local effects;
//! - [`cursor`] stores how far the copy has come;
//! - [`resumption`] finds where the copy goes on after the source has lost events.

pub(crate) mod copier;
pub(crate) mod cursor;
mod effects;
pub(crate) mod event_type;
#[cfg(test)]
mod fuzz;
pub(crate) mod page;
mod reader;
pub(crate) mod resumption;
pub(crate) mod source;
