//! Helpers for fuzz targets.
//!
//! A target is a test in a file or a folder called `fuzz` that consists of [`target!`], and must not panic
//! for any input. `cargo test` runs it on its corpus, in `__fuzz__/<target>/corpus` beside its file, and on
//! a bounded number of seeded inputs. `cargo xtask fuzz` runs it for any length of time.
//!
//! Random bytes never match a checksum, and rarely a tag. So a target reads its input as [`Choices`]: what
//! to write, where to mutate it, and whether to correct the checksum.
//!
//! Other random tests choose their number of seeds with [`by_tier`]. This crate is only for tests.
//!
//! The target of a decoder also checks these rules:
//! - The decoder reads what the encoder has written.
//! - A changed input is never accepted as another valid one, and the error names the problem.
//! - No allocation is larger than the input justifies (`catga_fuzz::allocated`).

mod allocations;
mod choices;
mod inputs;
mod segments;
mod target;
mod tier;
mod trials;

pub use allocations::{Allocated, CountingAllocator, allocated, take_heap_peak};
#[doc(hidden)]
pub use bolero;
pub use choices::Choices;
#[doc(hidden)]
pub use inputs::{FILE_MAX, Inputs};
pub use segments::write_checksums;
pub use tier::by_tier;
#[doc(hidden)]
pub use trials::Trials;
