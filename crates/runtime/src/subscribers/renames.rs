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
//! 1. The cursor of `mail` stays in the journal, but no node runs `mail`. Such a subscriber is *ownerless*, and the
//!    health reports it.
//! 2. `confirmations` starts as a new subscriber. It pauses if it would get an event that `mail` may have processed.
//! 3. An operator runs `subscribers hand-over mail confirmations`. In this *handover*, `mail` is the *predecessor* and
//!    `confirmations` is the *successor*.
//! 4. `confirmations` continues at the cursor of `mail`, with the dead letters of `mail`. An event that `mail` may have
//!    attempted keeps the idempotency key that it had then.
//! 5. If a rollback runs `mail` again, `mail` takes the cursor and the dead letters back.
//!
//! `docs/reference/subscriber-rules.md` has the rules as users see them.
//!
//! # Modules
//!
//! The types of events that a subscriber takes:
//!
//! - [`event_names`] records these types in the journal, where other releases can read them.
//! - [`added_events`] warns when events of a new type are skipped, because the delivering node runs an older release.
//!
//! Before a handover (steps 1 and 2):
//!
//! - [`ownerless`] finds and reports ownerless subscribers.
//! - [`other_names`] pauses `confirmations` until an operator has decided about `mail`.
//! - [`overlap`] reports repeated work under balanced execution, where subscribers run on any node and the pause cannot
//!   always prevent it.
//!
//! The handover (steps 3 to 5):
//!
//! - [`admin`] checks and records an operator's request to hand over or to remove a subscriber.
//! - [`handover`] carries the request out, and reverses it after a rollback.
//! - [`inheritance`] merges the progress of `mail` into that of `confirmations`.
//! - [`former_names`] remembers which events keep `mail` in their idempotency keys.
//! - [`turns`] records which of the two names has delivered last.
//! - [`ownerless_files`] hands over or removes a subscriber with `each = "node"`, whose cursor is a file.
//!
//! Joining several subscribers into one, which a handover cannot do:
//!
//! - [`past_cursors`] lets a method with `past_name = "mail"` continue at the cursor of `mail`.
//! - [`undeclared_join`] pauses a joined subscriber that lacks the option `past_name`.

pub(crate) mod added_events;
mod admin;
pub(crate) mod event_names;
pub(crate) mod former_names;
pub(crate) mod handover;
pub(crate) mod inheritance;
pub(crate) mod other_names;
pub(crate) mod overlap;
pub(crate) mod ownerless;
pub(crate) mod ownerless_files;
pub(crate) mod past_cursors;
pub(crate) mod turns;
pub(crate) mod undeclared_join;
