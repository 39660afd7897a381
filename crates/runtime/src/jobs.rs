//! Work that is due now or later. Records in the journal go in; sends, saga steps, scheduled commands and leases come out.

pub(crate) mod agenda;
pub(crate) mod calls;
pub(crate) mod incident;
pub(crate) mod leases;
pub(crate) mod outside;
pub(crate) mod saga;
pub(crate) mod schedule;
pub(crate) mod sends;
