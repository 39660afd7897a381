//! Searches the history for operators. It owns only a small cache of the trees that were read last.
//!
//! A position, a category or any id goes in, with the budget of a [scan](crate::Scans). A tree of causes, the streams
//! that changed last, or the things with that id come out. `walk` finds the effects of a tree, and `placement` gives
//! each its place.

mod find;
mod find_cursor;
mod job;
mod placement;
mod streams;
mod walk;

pub use self::find::find_id;
pub use self::job::job_at;
pub use self::streams::recent_streams;
pub use self::walk::{CauseTrees, WrongPosition};
