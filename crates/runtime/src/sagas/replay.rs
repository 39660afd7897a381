//! The replay.

pub(crate) mod check;
pub(crate) mod function;
pub(crate) mod id_names;
pub(crate) mod stand_ins;
pub(crate) mod unclaimed;
