//! Work that the journal keeps for later, on whole nodes: sagas, sends, schedules and retention.

mod agenda;
mod sagas;
mod wrapped_errors;
