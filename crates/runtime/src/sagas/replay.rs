//! Runs the function of a saga against its recorded steps, to find out where the saga stands.
//!
//! A node does not store the state of the function. It starts the function from its beginning, and gives it the
//! recorded result of each step that it asks for. The requests that are left over are the steps to run next.
//!
//! A release may have changed the function since the steps were recorded. So most of this module decides whether a
//! request is a recorded step or a new one. A wrong decision could run a step twice, or give a step the result of
//! another, so in doubt the saga pauses. `docs/guide/sagas.md` has the rules under "New releases".
//!
//! The words of this module:
//! - A **request** is a step as the function asks for it. When a request is matched to a recorded step, it **claims**
//!   that step.
//! - A request is **new** if it has claimed no step. A recorded step is **unclaimed** until a request claims it.
//! - A **stand-in** is a recorded step that a request has claimed although their inputs differ.
//! - A **trial** is an extra replay with an early timer or a withheld result. It shows what the function would do then,
//!   and neither runs nor records a step.
//!
//! The modules:
//! - [`function`] is the replay itself.
//! - [`unclaimed`] finds the recorded step with the name or the input of a request.
//! - [`stand_ins`] decides whether a timer, deadline or compensation with another input was changed or added.
//! - [`id_names`] tracks the names in `saga.id(…)`.
//! - [`check`] replays a saga without running a step, for the **rehearsal**: the test whether a release can continue
//!   the open sagas.

pub(crate) mod check;
pub(crate) mod function;
pub(crate) mod id_names;
pub(crate) mod stand_ins;
pub(crate) mod unclaimed;
