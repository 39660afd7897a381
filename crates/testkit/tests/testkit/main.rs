//! Tests of the test kit.

mod failures;
mod given_when_then;
mod golden;
mod golden_contracts;
mod orders;
mod sagas;
mod shards;
mod shop;
mod states;
mod virtual_host;
