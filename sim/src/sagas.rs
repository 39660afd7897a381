//! The program of the scenario `--sagas`: a shop whose orders are sagas, alarms that are named sends, and a schedule.

pub(crate) mod bank;
pub(crate) mod client;
pub(crate) mod coverage;
pub(crate) mod messages;
pub(crate) mod payment;
pub(crate) mod shop;
