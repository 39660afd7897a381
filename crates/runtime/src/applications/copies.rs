//! Copies events from the journal of one application, the *source*, into the journal of another, the *importer*.
//!
//! For example, `orders` imports the event `PaymentMade` of `payments`. The leader of `orders` asks `payments` for the
//! events after its *cursor*, the point up to which it has copied. If there are none yet, `payments` waits a few
//! seconds for new ones before it replies. Each effect of the source becomes one effect of the importer, which also
//! moves the cursor. Since the events and the cursor are committed together, each event is copied exactly once, and in
//! order. This ongoing process is called *the copy* of an import.
//!
//! # Modules
//!
//! Both sides use:
//! - [`event_type`], an event type that is exported or imported;
//! - [`page`], the request for events and its reply.
//!
//! In the source:
//! - [`source`] answers each request with a page of the history;
//! - [`importers`](crate::maintenance::retention::importers) records how far each importer has copied, so that the
//!   source does not forget (delete) an event that an importer still needs.
//!
//! In the importer:
//! - [`copier`] is the task that copies one page after another;
//! - [`reader`] fetches one page;
//! - [`effects`] turns a page into local effects;
//! - [`cursor`] stores how far the copy has come;
//! - [`resumption`] finds where to continue copying after the source has lost events.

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
