//! Deprecated aliases of renamed types.

/// The former name of [`CheckpointStatus`](crate::CheckpointStatus).
#[deprecated(note = "renamed to `CheckpointStatus`")]
pub type Foundation = crate::CheckpointStatus;

/// The former name of [`FillLevel`](crate::FillLevel).
#[deprecated(note = "renamed to `FillLevel`")]
pub type Held = crate::FillLevel;

/// The former name of [`PieceOffset`](crate::PieceOffset).
#[deprecated(note = "renamed to `PieceOffset`")]
pub type PiecePlace = crate::PieceOffset;
