//! Searches the history for operators. It owns only a small cache of the trees that were read last.
//!
//! A position, a category or any id goes in, with the budget of a [scan](crate::Scans). A tree of causes, the streams
//! that changed last, or the things with that id come out. `walk` finds the effects of a tree, and `placement` gives
//! each its place.

mod cause_tree;
mod find;
mod find_cursor;
mod job;
mod placement;
mod streams;
mod walk;

pub use self::cause_tree::{Cause, CauseKind, CauseState, CauseTree, WrongPosition};
pub use self::find::{FoundIds, find_id};
pub use self::job::EffectJob;
pub use self::streams::{RecentStreams, recent_streams};
pub use self::walk::CauseTrees;
