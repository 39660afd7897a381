//! The application of the scenario `--sagas`: a shop with sagas for orders, named sends for alarms, and a schedule.

pub(crate) mod bank;
pub(crate) mod client;
pub(crate) mod coverage;
pub(crate) mod messages;
pub(crate) mod payment;
pub(crate) mod shop;
