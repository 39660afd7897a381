//! The scheduled work: sagas for orders and tickets, named sends for alarms, and a schedule.

pub(crate) mod bank;
pub(crate) mod client;
pub(crate) mod messages;
pub(crate) mod payment;
pub(crate) mod service;
