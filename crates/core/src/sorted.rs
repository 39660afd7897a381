//! Owns the ordered collections and the sorts that take little time to compile.
//!
//! The compiler generates about 35 kB of code for each pair of types in a `BTreeMap`, and 14 kB for
//! each closure of a sort, also of the one in each `collect` into a B-tree. Here, searching and
//! sorting work on indexes, so they are compiled once.
//!
//! This module is for the crates of Catga. It is no part of the interface for programs.

mod map;
mod set;
mod sort;
#[cfg(test)]
mod tests;

pub use map::{Entry, Iter, VecMap};
pub use set::VecSet;
pub use sort::{sort, sort_by, sort_by_key};
