//! Corrupt checkpoints, manifests and records, and corrupt pieces from another node.

mod directory;
pub(super) mod formats;
mod pieces;
