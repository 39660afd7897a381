//! The replay.

pub(crate) mod function;
pub(crate) mod guard;
pub(crate) mod id_names;
pub(crate) mod rehearsal;
pub(crate) mod stand_ins;
pub(crate) mod unclaimed;
