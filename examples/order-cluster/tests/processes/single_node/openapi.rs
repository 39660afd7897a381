use catga_servers::{ApiCheck, Example, run_typescript_client};

use crate::program::PROGRAM;

#[test]
fn the_validator_and_schemathesis_agree_with_the_api() {
    let node = Example::start(&[PROGRAM, "--nodes", "1"]).expect("it starts");
    ApiCheck::of(node.port()).run().unwrap_or_else(|report| panic!("{report}"));
}

#[test]
fn a_generated_typescript_client_compiles_and_orders() {
    let node = Example::start(&[PROGRAM, "--nodes", "1"]).expect("it starts");
    run_typescript_client(node.port(), include_str!("client.mts"))
        .unwrap_or_else(|report| panic!("{report}"));
}
