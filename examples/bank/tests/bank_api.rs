//! Other people's tools judge the HTTP interface of the program.

use catga_servers::{ApiCheck, Example};

const KEY: &str = "000102030405060708090a0b0c0d0e0f101112131415161718191a1b1c1d1e1f";

#[test]
fn the_validator_and_schemathesis_agree_with_the_api() {
    let dir = tempfile::tempdir().expect("a directory");
    let keys = dir.path().join("people.keys");
    std::fs::write(&keys, KEY).expect("written");
    let keys = format!("PEOPLE_KEYS={}", keys.display());
    let bank = Example::start(&[&keys, env!("CARGO_BIN_EXE_bank")]).expect("it starts");
    // A transfer needs two different accounts.
    ApiCheck::of(bank.port())
        .with_own_rules("Transfer")
        .run()
        .unwrap_or_else(|report| panic!("{report}"));
}
