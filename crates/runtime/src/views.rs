//! The views.

pub(crate) mod copies;
pub(crate) mod panics;
pub(crate) mod projections;
pub(crate) mod provenance;
pub(crate) mod stored_view;
pub(crate) mod tables;
