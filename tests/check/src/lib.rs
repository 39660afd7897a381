//! Checks histories of the order cluster.
//!
//! A [`History`] consists of one [`Operation`] per request. A [`RunData`] is a history with the
//! [`Journal`]s of all nodes and the clusters [`Restored`] from backups. Seven checkers examine it:
//! [`witness`], [`linearizable`], [`session`], [`once`], [`answers`], [`readback`] and
//! [`restored`]. The module of each names what it cannot detect. They share no code with the
//! service: [`OrderModel`] defines the expected behaviour of an order.
//!
//! Checkers are pure functions, so recorded runs can be checked again when a checker changes.

mod answers;
mod command;
mod commit;
mod history;
mod journal;
mod linearizable;
mod model;
mod once;
mod operation;
mod order_model;
mod outcome;
mod readback;
mod recorder;
mod restored;
mod run_data;
mod session;
mod verdict;
mod wgl;
mod witness;

pub use self::answers::answers;
pub use self::commit::current_commit;
pub use self::history::History;
pub use self::history::ParseError;
pub use self::journal::{Event, Journal, Record};
pub use self::linearizable::linearizable;
pub use self::model::Model;
pub use self::once::once;
pub use self::operation::{Action, Level, Operation};
pub use self::order_model::{DetailsId, OrderAnswer, OrderCall, OrderModel, OrderState};
pub use self::outcome::{Outcome, Rejection, Reply, ReturnedOrder, Status};
pub use self::readback::readback;
pub use self::recorder::Recorder;
pub use self::restored::{Backup, Restored, restored};
pub use self::run_data::{BACKUPS, HISTORY, JOURNAL_PREFIX, RunData};
pub use self::session::session;
pub use self::verdict::{Anomaly, Finding, Verdict};
pub use self::wgl::{Search, TimedCall, search};
pub use self::witness::witness;
