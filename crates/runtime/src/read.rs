//! Everything that follows the history. Recorded events go in; views, rows, deliveries and messages for brokers come out.

pub(crate) mod bridge;
pub(crate) mod events;
mod panics;
pub(crate) mod projector;
pub(crate) mod provenance;
mod search;
pub(crate) mod stored_view;
pub(crate) mod subscription;
pub(crate) mod tables;
pub(crate) mod view_store;
