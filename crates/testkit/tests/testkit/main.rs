//! Tests of the test kit.

mod failures;
mod given_when_then;
mod golden;
mod golden_contracts;
mod next_all;
mod orders;
mod planted_bugs;
mod sagas;
mod shards;
mod states;
mod tenants;
mod virtual_host;
