//! The delivery.

pub(crate) mod attempt;
pub(crate) mod ephemeral;
pub(crate) mod interruption;
pub(crate) mod lineage;
pub(crate) mod methods;
pub(crate) mod outcome;
pub(crate) mod owner;
pub(crate) mod ownership_epoch;
pub(crate) mod pause;
pub(crate) mod processing;
pub(crate) mod run;
pub(crate) mod target;
pub(crate) mod window;
