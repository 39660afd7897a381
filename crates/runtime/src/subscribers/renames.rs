//! Keeps a subscriber from repeating or losing events when a release renames it, drops it, joins it with others, or
//! changes its types of events.
//!
//! The cursor and the dead letters of a subscriber are stored under its name, and the idempotency keys of its
//! deliveries derive from that name. To the journal, a renamed subscriber therefore looks like two unrelated ones.
//!
//! # Example
//!
//! The subscriber `mail` sends a mail for each event `order.placed`. A release renames it to `confirmations`.
//!
//! 1. The start is refused, since `mail` is gone and `confirmations` is new. The program declares the rename.
//! 2. `confirmations` takes over. In this *handover*, `mail` is the *predecessor* and `confirmations` is the
//!    *successor*.
//! 3. `confirmations` continues at the cursor of `mail`, with the dead letters of `mail`. An event that `mail` may have
//!    attempted keeps the idempotency key that it had then.
//! 4. If a rollback runs `mail` again, `mail` takes the cursor and the dead letters back.
//!
//! If a release drops `mail` instead, its cursor stays in the journal. Such a subscriber is *ownerless*, and the health
//! reports it until an operator removes it or hands it over.
//!
//! After a rollback, a retired subscriber continues at its own cursor. A removed one gets no event from before its
//! removal, or begins anew with `each = "node"`. If an operator has handed over a subscriber with `each = "node"`, it
//! pauses until its successor is handed back to it.
//!
//! The guide for users is `docs/guide/subscribers.md`.
//!
//! # Modules
//!
//! What releases know of each other:
//!
//! - [`declarations`] has the renames and retirements that the program declares.
//! - [`releases`] records the subscribers of each release in the journal.
//! - [`start_check`] compares a starting release with those, and records it.
//! - [`awaited_events`] keeps a subscriber from passing an event that only another release can deliver.
//! - [`event_names`] records up to which offset a subscriber took each type of event.
//!
//! The handover:
//!
//! - [`ownerless`] finds and reports ownerless subscribers.
//! - [`admin`] checks and records an operator's request to hand over or to remove a subscriber.
//! - [`handover`] carries out such a request or a declared rename, and reverses it after a rollback.
//! - [`inheritance`] merges the progress of `mail` into that of `confirmations`.
//! - [`former_names`] remembers which events keep `mail` in their idempotency keys.
//! - [`turns`] records which of the two names has delivered last.
//! - [`ownerless_files`] hands over or removes a subscriber with `each = "node"`, whose cursor is a file.
//!
//! Joining several subscribers into one, which a handover cannot do:
//!
//! - [`past_cursors`] lets a method with `past_name = "mail"` continue at the cursor of `mail`.

mod admin;
pub(crate) mod awaited_events;
pub(crate) mod declarations;
pub(crate) mod event_names;
pub(crate) mod former_names;
pub(crate) mod handover;
pub(crate) mod inheritance;
pub(crate) mod ownerless;
pub(crate) mod ownerless_files;
pub(crate) mod past_cursors;
mod releases;
mod start_check;
pub(crate) mod turns;
