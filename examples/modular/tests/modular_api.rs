//! Other people's tools judge the HTTP interface of the program.

use catga_servers::{ApiCheck, Example};

#[test]
fn the_validator_and_schemathesis_agree_with_the_api() {
    let shop = Example::start(&[env!("CARGO_BIN_EXE_modular")]).expect("it starts");
    ApiCheck::of(shop.port()).run().unwrap_or_else(|report| panic!("{report}"));
}
