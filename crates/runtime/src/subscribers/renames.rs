//! The renames.

pub(crate) mod added_events;
pub(crate) mod event_names;
pub(crate) mod former_names;
pub(crate) mod handover;
pub(crate) mod inheritance;
pub(crate) mod other_names;
pub(crate) mod overlap;
pub(crate) mod ownerless;
pub(crate) mod ownerless_files;
pub(crate) mod past_cursors;
pub(crate) mod turns;
pub(crate) mod undeclared_join;
